/* Questions about processes and threads, which mostly /proc answers. Of 0, one of another pid namespace, nothing is known.
 * [any thread] */
#ifndef FUSEFS_PROCESS_H
#define FUSEFS_PROCESS_H

#include <stdbool.h>
#include <stddef.h>
#include <sys/stat.h>
#include <sys/types.h>

/* The process that the thread belongs to; the thread itself, if that cannot be told. */
pid_t fsd_process_of(pid_t tid);
/* Its parent; 0 if that cannot be told. */
pid_t fsd_process_parent(pid_t pid);
/* Its name, as ps tells it; "" if that cannot be told. */
void fsd_process_name(pid_t pid, char *out, size_t size);
/* Has the process of that thread started after this one? In doubt it has not. */
bool fsd_process_is_younger(pid_t tid);
/* Is it ending because of a signal? */
bool fsd_process_is_killed(pid_t tid);
/* 1: that thread is ending, with `*status` as of wait(2); 0: it is not; -ESRCH: /proc does not tell. */
int fsd_process_ends(pid_t tid, int *status);
/* Is it in the middle of exec? Most of its files in /proc then block until the daemon has answered its FLUSH. */
bool fsd_process_execs(pid_t tid);
/* The thread waits for an answer of the daemon. Is it certain that a signal has interrupted this very thread? */
bool fsd_process_has_signal(pid_t tid);
/* Has it one that ends the process? */
bool fsd_process_has_fatal_signal(pid_t tid);
/* What it does, as the letter that /proc/PID/stat has for it; '\0': it is gone. */
char fsd_process_state(pid_t pid);
/* The main thread has ended, but the process has not. */
bool fsd_process_is_dying(pid_t pid);
/* The thread waits for an answer of the daemon. False if it is certain to be in another system call than a rename. Waits up to
 * 100 ms for the thread to go to sleep. */
bool fsd_process_may_be_renaming(pid_t tid);
/* What the system call of a thread that waits for a lookup will do with the name. In doubt it reads. Waits as the last one. */
enum fsd_intent { FSD_READS_NAME, FSD_MAY_CREATE_NAME, FSD_CHANGES_NAME };
enum fsd_intent fsd_process_intent(pid_t tid);
/* Does the thread sleep in a stat, an fchdir or an open without O_CREAT? In doubt it does not. Waits as the last one. */
bool fsd_process_only_reads(pid_t tid);
/* The same for an unlink. */
bool fsd_process_is_unlinking(pid_t tid);
/* The thread waits for a file's attributes. False if it is certain to be in another call than fstat(2), or an equivalent with
 * AT_EMPTY_PATH. Waits as the last one. */
bool fsd_process_may_be_in_fstat(pid_t tid);
/* Does the thread sleep in lseek(2) with SEEK_END? In doubt it does not. */
bool fsd_process_seeks_end(pid_t tid);
/* The thread waits for a write to inode `ino`, opened with `open_flags`. Does it append? O_APPEND decides, unless /proc shows
 * pwritev2(2) with RWF_APPEND or RWF_NOAPPEND. 1 or 0; -ETIMEDOUT: the thread has not gone to sleep in 10 s. */
int fsd_process_appends(pid_t tid, ino_t ino, int open_flags);

/* What decides whether a thread may change a file, and whether that leaves its set-ID bits. All false where /proc does not tell. */
struct fsd_rights {
	bool keeps_set_id; /* CAP_FSETID, in the daemon's user namespace */
	bool is_owner;	   /* of the file, or CAP_FOWNER */
	bool is_in_group;  /* of the file */
	bool may_write;	   /* by the file's mode, or CAP_DAC_OVERRIDE */
	bool is_complete;  /* its capabilities count: it is in the daemon's user namespace */
};
struct fsd_rights fsd_process_rights(pid_t tid, const struct stat *file);

#endif

/* Lock files: the local files NAME.lock and NAME.lck. They exclude only programs of this node, so their holder may have
 * read a NAME that another node has changed since. Each lock file therefore remembers what NAME was when it was made,
 * and these requests fail with -ESTALE if another node has made, replaced, written or removed their target since then:
 *
 *  - the rename of the lock file to a replicated name (git's refs and index);
 *  - a rename over NAME, its exchange or its removal, by the process that made the lock file with O_EXCL (git's packed-refs,
 *    and its deletion of a ref).
 *
 * Changes that this node made do not count, as on a local disk.
 *
 * This node judges the entries that it has been delivered. The condition of the RENAME entry, and the precondition of
 * the UNLINK, cover those that are still to come before it (state/state.c).
 *
 * Any thread, holding no lock of a database or of a table.
 */
#ifndef WALREPL_LOCAL_LOCK_FILE_H
#define WALREPL_LOCAL_LOCK_FILE_H

#include "db/db.h"
#include "record/entry.h"

struct wrep_lock_files;

struct wrep_lock_files *wrep_lock_files_new(void); /* NULL: out of memory */
void wrep_lock_files_free(struct wrep_lock_files *all);

bool wrep_is_lock_file(const char *path);

/* If the new local name `path` is a lock file's, records the present state of its NAME. `creator`
 * is the open that made it with O_EXCL, or NULL. */
void wrep_lock_file_made(struct wrep *w, const char *path, const struct wrep_op *creator);
/* Forget the lock file `path`, or those below a directory, when they are gone. Any lock may be held. */
void wrep_lock_file_gone(struct wrep *w, const char *path);
void wrep_lock_files_gone_below(struct wrep *w, const char *dir);

/* Does the process of thread `tid` hold a lock file of `target`? Then `path` gets its name. */
bool wrep_lock_file_is_held(struct wrep *w, const char *target, pid_t tid,
			    char path[WREP_PATH_MAX + 1]);

/* May the holder of the lock file `path` replace or remove `target`? 0, and `*out` is the condition for a RENAME entry;
 * or -ESTALE, with a line in the daemon log. */
int wrep_lock_file_admit(struct wrep *w, const char *path, const char *target,
			 struct wrep_rename_condition *out);

/* The names that an entry may change, and the files that had them before. */
struct wrep_lock_watch {
	unsigned count;
	struct {
		uint64_t id;
		char path[WREP_PATH_MAX + 1];
	} names[2];
};
/* Call these before and after entry `e` is applied to the replicated state. They update the lock files whose target it
 * changes. [raftlog's thread, w->delivery.lock held] */
void wrep_lock_files_before(struct wrep *w, const struct wrep_entry *e,
			    struct wrep_lock_watch *watch);
void wrep_lock_files_after(struct wrep *w, const struct wrep_lock_watch *watch, uint64_t index,
			   bool is_own);

#endif

/* Which files the processes of this machine have open: by a descriptor, a mapping, or as their working directory.
 *
 * /proc and the kernel's cached attributes tell that. No file system is asked, so a dead or hung mount does no harm. A process
 * that the caller may not inspect has no files, and one in a PID namespace that /proc does not show is missing.
 * [any thread, holding no lock]
 */
#ifndef FUSEFS_OPEN_FILES_H
#define FUSEFS_OPEN_FILES_H

#include <dirent.h>
#include <stdint.h>
#include <sys/types.h>

#ifndef STATX_MNT_ID_UNIQUE /* Linux 6.8 */
#define STATX_MNT_ID_UNIQUE 0x4000U
#endif

#define FSD_PROCESS_NAME_SIZE 16

struct fsd_process {
	/* Its directory in /proc. It is a pidfd too: it never refers to a later process with the same pid. */
	int fd;
	pid_t pid, parent, group;
	uint64_t started_ticks; /* with `pid`, identifies the process */
	char state;		/* as in proc_pid_stat(5) */
	bool has_terminal, is_exiting;
	int exit_status;		  /* as of wait(2), once it is exiting */
	char name[FSD_PROCESS_NAME_SIZE]; /* any bytes */
};

struct fsd_open_file {
	unsigned major,
		device; /* `device` is the minor number; `major` is 0 without a disk, as for FUSE */
	uint64_t inode;
	uint64_t mount_id;	       /* never used again; 0 for a mapping, and before Linux 6.8 */
	bool is_directory, is_regular; /* false for a mapping */
	bool is_path; /* a regular file's descriptor with O_PATH, which has no handle */
	bool is_readable, is_writable; /* by this descriptor; false for a mapping */
	int dir_fd;
	const char *
		link; /* the file's link below `dir_fd`, such as "cwd"; NULL for a private mapping */
	const char *rights, *path; /* of a mapping, such as "rw-s"; else NULL */
};

/* Returns the next process in the open directory /proc, or 0 after the last. `proc` may be NULL. It never blocks. */
pid_t fsd_process_next(DIR *proc);

/* Opens /proc/PID/NAME for reading. Returns as open(2). */
int fsd_process_open(pid_t pid, const char *name);

/* Reads the start of /proc/PID/NAME into `text`, and ends it with NUL. Returns its length, which is 0 if it cannot be read. */
size_t fsd_process_read(pid_t pid, const char *name, char *text, size_t size);

/* Reads all of /proc/PID/NAME, and returns its length. The caller frees `*text`, which stays NULL if the file cannot be read. */
size_t fsd_process_read_all(pid_t pid, const char *name, char **text);

/* In the text of a file like /proc/PID/status, returns what follows "LABEL:" and its blanks, up to the end of the text; or "". `text`
 * may be NULL. */
const char *fsd_process_field(const char *text, const char *label);

/* Reads /proc/PID/stat, which waits while the process is in exec. `fd` is -1. If it is gone, all other fields are 0. */
struct fsd_process fsd_process_stat(pid_t pid);

/* Sets `out` to the ID of this boot and a newline, or to "". Returns its length. */
#define FSD_BOOT_ID_SIZE 64
size_t fsd_boot_id(char out[FSD_BOOT_ID_SIZE]);

/* `process` is valid during the call. Returns 0, or -errno to end the walk. */
typedef int fsd_process_visitor(const struct fsd_process *process, void *arg);

/* These visit one process, if it exists, and all processes. They return 0, the visitor's error, or -errno if descriptors or
 * memory ran out. */
int fsd_process_visit(pid_t pid, fsd_process_visitor *visit, void *arg);
int fsd_process_visit_all(fsd_process_visitor *visit, void *arg);

/* Call `note` for each open file that lies on no disk, perhaps repeatedly. They return 0, or -errno if descriptors or memory ran out.
 *
 * The list of mappings needs the process's memory lock, which a process can hold while it waits for a hung mount. Such a
 * process is skipped, but one that just begins to wait blocks the caller. */
typedef void fsd_file_visitor(const struct fsd_open_file *file, void *arg);
int fsd_process_descriptors(const struct fsd_process *process, fsd_file_visitor *note, void *arg);
int fsd_process_mappings(const struct fsd_process *process, fsd_file_visitor *note, void *arg);

/* As the two above, but also for files on disks, and for a process that waits in the kernel. `which` has these flags. */
enum { FSD_DESCRIPTORS = 1, FSD_MAPPINGS = 2 };
int fsd_process_files(pid_t pid, unsigned which, fsd_file_visitor *note, void *arg);

/* Sends the signal to the process. 0 or -errno; -ESRCH: it has ended. */
int fsd_process_signal(const struct fsd_process *process, int signal);

#endif

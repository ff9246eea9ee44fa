/* Local files, which are not in the Raft log. */
#ifndef WALREPL_LOCALS_H
#define WALREPL_LOCALS_H

#include "walrepl.h"

/* dpkg's temporary files. As one of `local_names`, this pattern alone makes no rename or fsync of a directory slower. */
#define WREP_DPKG_GLOB "*.dpkg-new"

/* fsync of the directory `path` ("": the top): makes the names of the local files in it durable. Waits for the disk if they
 * have changed. 0 or -errno; -ENOSYS: the only local files of this mount are those of running programs, such as sockets, so
 * it never has anything to do. [any thread, no lock held] */
int wrep_locals_sync(struct wrep *w, const char *path);

/* The S_IFMT bits of any file, for a listing. Only a local one can be a socket or a named pipe. [any thread] */
mode_t wrep_file_type(struct wrep_file *f);

/* As wrep_lookup(), for the daemon's own SQLite, which must not find an orphaned side file. [any thread] */
int wrep_lookup_internal(struct wrep *w, const char *name, struct wrep_file **out);
/* Notes an application's lookup or stat of `f`. False: it is a hidden side file of the daemon's own. [any thread] */
bool wrep_file_look(struct wrep_file *f);
/* The attributes of the data directory, with times that ignore the daemon's hidden side files. 0 or -errno. [any thread] */
int wrep_top_stat(struct wrep *w, struct stat *st);

/* Creates the directory of the local files again if another program has removed it. Returns whether it was missing. [any
 * thread] */
bool wrep_locals_keep_directory(struct wrep *w);

/* Replicates the files that wrep_open() has set aside because no option keeps them local any more. `mount_fd` is the top of the
 * mount, and the calls through it may wait as an application's do. A file stays aside if its name is taken or this node cannot
 * write: `report` then gets one line about all of them. [a thread that the mount does not wait for] */
void wrep_locals_replicate(struct wrep *w, int mount_fd,
			   void (*report)(void *arg, const char *line), void *arg);

struct wrep_migration {
	int data_fd, state_fd; /* DATA and DATA/.dqlitefs; they stay the caller's */
	bool only_checks;      /* changes and reports nothing, and fails for what it can foresee */
	bool only_side_files;  /* does not read the tree of local files, which may be large */
	/* Gets a line for the operator, which names a file and what to do with it. */
	void (*report)(void *arg, const char *line);
	/* Does an option keep this file local? Then it is not reported. NULL: the options are unknown. */
	bool (*stays_local)(void *arg, const char *path);
	void *arg;
};

/* Takes over the local files that earlier releases have left in a data directory, at any format level. The caller has locked
 * the directory, and no replica is open on it.
 *
 * Moves each side file that was copied into the mount to .dqlitefs/overwritten-K/, with its owner. Reports all files there,
 * and the local databases and side files that would be replicated now. After a kill or an error nothing is lost, and the call
 * can be repeated. 0, or -errno with `errmsg`. [any thread] */
[[nodiscard]] int wrep_locals_migrate(const struct wrep_migration *m,
				      char errmsg[RLOG_ERRMSG_SIZE]);

#endif

/* Writes entries (walk.h) into a mount or any other directory.
 *
 * Root runs these functions where other users can write. So they reach every name from the descriptor of its directory, and
 * follow no symbolic link. A file is written as `cp` writes it: in a mount, others see all of a database or nothing.
 */
#ifndef COMMANDS_SINK_H
#define COMMANDS_SINK_H

#include <jansson.h>
#include "backup/tree/walk.h"
#include "client/cli.h"
#include "client/progress.h"
#include "mount/mountinfo.h"

/* The place of one entry. */
struct fsd_sink {
	int dir_fd;
	char name[NAME_MAX + 1];
	bool overwrites;   /* also a link */
	bool checks_owner; /* an entry for which fsd_sink_is_foreign() holds gives -EEXIST */
	bool keeps_directory_time;     /* of `dir_fd`; in a mount that would cost a commit */
	struct fsd_progress *progress; /* gets the position in a file; or NULL */
	bool finishes_links;	       /* an equal link that exists gets the owner and the time */
};

/* Sets to->name to the last part of `path`, and opens the directory that holds it, beneath `root_fd`. Enters no other file
 * system. With `create`, a missing directory is made, with the owner and the mode of the one above. Returns to->dir_fd, which the
 * caller closes: a descriptor; -ENOTDIR if something else is in the place of a directory; -EXDEV; or -errno. */
int fsd_sink_find(struct fsd_sink *to, int root_fd, const char *path, bool create);

/* Stores a directory, or an open file or link, with its owner, mode and times. A file or a directory that exists is reused, unless the
 * file has other names, and an equal link stays.
 * A directory gets its time only with `keeps_directory_time`; else call fsd_sink_time() when it is filled.
 * Returns 0 or -errno. After an error a new file is removed, unless it got content. */
int fsd_sink_store(const struct fsd_sink *to, struct fsd_entry *e);

/* Does the file `there` belong to a user other than root and the owner in `wanted`? That user could keep it open, and so read and
 * change what is written into it. */
bool fsd_sink_is_foreign(const struct stat *there, const struct stat *wanted);

/* Gives an open file or directory the owner, mode and times in `st`. 0 or -errno. */
int fsd_sink_metadata(int fd, const struct stat *st);

/* Gives a stored entry its modification time again, as a directory needs when it is filled. 0 or -errno. */
int fsd_sink_time(const struct fsd_sink *to, struct timespec mtime);

/* Opens a directory. A missing one is made with the owner and the mode in `st`; so is one that an interrupted call has left
 * unfinished. Any other stays as it is. Returns a descriptor, or -errno. */
int fsd_sink_directory(const struct fsd_sink *to, const struct stat *st);

/* Writes an open file into the empty regular file `fd`, whose position stays. Blocks of zeros become holes, except in a database
 * and its side files. `progress` may be NULL. 0 or -errno. */
int fsd_sink_content(int fd, struct fsd_entry *e, struct fsd_progress *progress);

/* Gives the stored entry its extended attributes; with `overwrites`, it loses its others. A failure is a loss. */
void fsd_sink_xattrs(const struct fsd_sink *to, const struct fsd_entry *e);
/* Notes and prints that `path` has lost its extended attributes; only once for a file system that has none. `result` is -errno. */
void fsd_sink_lost_xattrs(const char *path, int result);

/* Notes that a copy lacks something of its source, although the command continues. The caller has printed what. */
void fsd_sink_note_loss(void);
/* Has this process noted such a loss? Then its command must not exit with 0. */
bool fsd_sink_has_lost(void);

/* Runs SQLite's check on a stored database. False after an error message, which says that `path` was `done` ("copied")
 * unchanged; `done` may be NULL. A part that only the application can check gets a line too, and is no failure. */
bool fsd_sink_check_database(const struct fsd_sink *to, const char *path, const char *done);

/* Makes the calls by which a mount recognizes a query, which a database needs after its copied side file was applied, before it can
 * be replaced. `access` is O_RDONLY, or O_RDWR, which first applies such a file. Reports no failure. */
void fsd_mimic_query(int dir_fd, const char *path, int access);

/* Has a program on any node the database `path` open? `data` is this node's data directory. True also if its daemon does not
 * answer. Another node that does not answer counts as unused, after a warning: a restore must work while a machine is down. */
bool fsd_sink_may_be_open(const char *data, const char *path);

/* A new array with the reply (daemon/app/file_users.h) of each other node that has `database` open, or with NULL any file. */
json_t *fsd_sink_users_elsewhere(const char *data, const char *database);
/* Words such a reply as "sqlite3 (pid 34) on 10.0.0.2:7000". Returns `out`. */
const char *fsd_sink_users_text(const json_t *node, char out[FSD_SHOWN_SIZE]);

/* What the -errno of a mount means for a file that is stored there. */
const char *fsd_sink_why_not(int result, bool is_database);

/* As fsd_sink_why_not() for -EBUSY, with what to stop. `path` starts at `mount_fd`. Valid until the next call. */
const char *fsd_sink_why_busy(const struct fsd_mountinfo *mount, int mount_fd, const char *path);

/* Removes `name` from the directory `dir_fd`, with everything beneath it on the same file system. Returns 0, also if it is
 * missing, or the first -errno. */
int fsd_tree_remove(int dir_fd, const char *name);

#endif

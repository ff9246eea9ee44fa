/* The work of the commands backup (take/), archive (archiver.c), restore (restore/), import and export (copy/).
 * point_in_time.c says which files of an archive a restore reads. */
#ifndef COMMANDS_BACKUP_BACKUP_H
#define COMMANDS_BACKUP_BACKUP_H

#include <limits.h>
#include <stddef.h>
#include "client/progress.h"
#include "mount/mountinfo.h"

struct fsd_backup_request {
	struct fsd_mountinfo mount;
	char mountpoint[PATH_MAX]; /* without symbolic links */
	const char *file;	   /* as in fsd_output_open() */
	char **wanted; /* names of databases, then NULL; none: all, and the other files */
	uint64_t rate; /* in bytes a second; 0: no limit */
	bool wants_progress;
};

struct fsd_backed_up {
	uint64_t index; /* of the Raft log */
	uint64_t bytes; /* before compression */
	size_t databases, files;
	bool is_stdout; /* then no message may go to standard output */
};

/* Backs up all databases and files as of one moment, or the named databases. If the node is stale, a restore is unfinished or a
 * file is damaged, it writes a marked rescue copy and fails; that copy replaces no backup that may be better. Returns 0 and fills
 * `out`, or -errno after an error message. */
int fsd_backup(const struct fsd_backup_request *request, struct fsd_backed_up *out);

struct fsd_archiver_options {
	const char *dir;	   /* the archive, as the user gave it */
	const char *command;	   /* uploads a file (remote.h), or NULL */
	const char *list, *delete; /* list and expire the uploaded files; or NULL */
	uint64_t interval_ms, base_every_ms;
	uint64_t keep_ms; /* 0: forever */
};

/* Archives into `dir`, the absolute path of o->dir, until SIGTERM or SIGINT. Logs to stderr, and returns the exit code. */
int fsd_archiver_run(const struct fsd_archiver_options *o, const struct fsd_mountinfo *mount,
		     const char *dir);

/* Without a line, the moment is in the line that continues all others. A time may also be in that line's ancestors. */
struct fsd_moment {
	enum { FSD_MOMENT_LAST, FSD_MOMENT_INDEX, FSD_MOMENT_TIME } kind;
	uint64_t index; /* of the log */
	int64_t ms;	/* since 1970 */
	bool has_line;
	uint32_t line;
};

struct fsd_source_place {
	const char *dir;	  /* or NULL */
	const char *list, *fetch; /* the commands of a remote; both or neither NULL */
};

/* Parses the value of an `option` such as --to: an index, or a time as base/parse.h takes it. A line shows what a relative time means. False
 * after an error message. */
bool fsd_moment_parse(const char *option, const char *text, struct fsd_moment *out);
/* Parses the name of a line of history. False after an error message. */
bool fsd_moment_parse_line(const char *text, struct fsd_moment *out);

struct fsd_restore_request {
	struct fsd_source_place from;
	struct fsd_moment moment;
	struct fsd_progress *progress; /* or NULL */
	const char *only;	       /* the one path to restore, or NULL */
	const char *target_data;       /* the data directory of a target that is a mount, or NULL */
	const char *empty_data;	       /* the data directory of a target without files, or NULL */
	bool may_be_empty;	       /* an archive without any file gives -ENODATA, and no line */
};

enum fsd_restore_mode {
	FSD_RESTORE_PLAIN,
	FSD_RESTORE_FORCE,
	FSD_RESTORE_IF_EMPTY,
	FSD_RESTORE_CHECK,
	FSD_RESTORE_SPANS
};

struct fsd_restore_options {
	struct fsd_restore_request request; /* `from.dir` is also the FILE of a backup */
	const char *target; /* a mount point or a directory; NULL with --check and --spans */
	enum fsd_restore_mode mode;
	bool is_exact; /* with FSD_RESTORE_FORCE: also remove what the source lacks */
	bool if_exists, wants_progress;
};

/* What an import or an export copies of a mount. */
struct fsd_part {
	const char *below; /* a relative folder with a final slash, or "" */
	bool is_for_setup; /* which has stopped the application, and copies each bound directory by itself */
};

/* The commands `restore`, `import` and `export`. Each prints its result, and returns its exit code. */
int fsd_restore(struct fsd_restore_options a);
int fsd_import(const char *dir, const struct fsd_mountinfo *mount, struct fsd_part part);
int fsd_export(const struct fsd_mountinfo *mount, const char *dir, struct fsd_part part);

/* While this file in the mount has content, `restore --if-empty` continues an unfinished restore. */
#define FSD_RESTORE_MARKER "dqlitefs-restore.unfinished"

/* Is a restore or an import unfinished in that mount, whose data directory is `data`? If neither can be read, it is. Prints
 * nothing. */
bool fsd_restore_is_unfinished(const char *mountpoint, const char *data);

/* Removes FSD_RESTORE_MARKER, if it exists, from the mount whose directory is `mount_fd`. Returns 0, or -errno after an
 * error message. */
int fsd_restore_abandon_marked(int mount_fd);

#endif

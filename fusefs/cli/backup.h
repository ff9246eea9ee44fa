/* The state of one backup, and its databases as of one moment. cmd_backup.c describes the two ways to take a backup. */
#ifndef FUSEFS_BACKUP_H
#define FUSEFS_BACKUP_H

#include <errno.h>
#include <jansson.h>
#include <limits.h>
#include <sys/stat.h>
#include "cli/output.h"
#include "cli/progress.h"
#include "copies.h"

/* A result without a line on stderr: reading through the mount cannot give a correct backup. `why` has the reason. */
#define FSD_DISTURBED (-ERESTART)

struct fsd_backup_database {
	char *name;
	struct wrep_view *view;
	struct stat st;
	bool listed; /* it was there when all stood still */
};

struct fsd_backup {
	const char *mountpoint, *data;
	int root_fd;	    /* of the mount, or of the temporary copy */
	bool is_via_copy;   /* the second way */
	char why[PATH_MAX]; /* the first way was given up; or "" */
	char **wanted; /* names of databases, NULL behind the last; none: all, and the other files */
	json_t *wanted_set; /* the same names */
	struct fsd_output output;
	struct fsd_tar *tar;
	struct fsd_backup_database *databases; /* by name */
	size_t count;
	json_t *directories; /* those that are written: a set of paths */
	json_t *owed; /* what was there at the start and is not written yet: a set of paths and inode_key()s */
	int result;    /* for which a walk was stopped */
	json_t *local; /* globs of files that are a node's alone */
	uint64_t index, rate, begun_ms;
	uint64_t file_bytes, database_bytes; /* at the start */
	size_t databases_written, files;
	struct fsd_progress progress;
};

/* Opens the wanted databases, and begins a read transaction in each, all as of b->index. `listed`: the databases in the node's
 * status. 0, FSD_DISTURBED, or -errno after a line. Close them in every case. */
int fsd_backup_begin(struct fsd_backup *b, const json_t *listed);
void fsd_backup_close_databases(struct fsd_backup *b);

/* The open database of that name, or NULL. */
struct fsd_backup_database *fsd_backup_find(const struct fsd_backup *b, const char *name);
bool fsd_backup_is_wanted(const struct fsd_backup *b, const char *name);

/* Notes the reason, and returns FSD_DISTURBED. */
int fsd_backup_disturbed(struct fsd_backup *b, const char *format, ...)
	__attribute__((format(printf, 2, 3)));
/* The second way reads every database that is not damaged. Returns FSD_DISTURBED, or -EBADMSG after a line. */
int fsd_backup_cannot_read(struct fsd_backup *b, const char *name, const char *problem);
/* Returns -ENOENT after a line. */
int fsd_backup_no_such_database(const struct fsd_backup *b, const char *name);

#endif

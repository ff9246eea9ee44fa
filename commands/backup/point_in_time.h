/* Point-in-time restore: the files of a mount as they were at a moment, from an archive (archive.h). */
#ifndef COMMANDS_BACKUP_POINT_IN_TIME_H
#define COMMANDS_BACKUP_POINT_IN_TIME_H

#include "backup/backup.h"
#include "backup/tree/staging.h"
#include "backup/tree/top.h"
#include "base/origin.h"

/* Ends the error message if --only names a directory. */
#define FSD_ONLY_IS_DIRECTORY \
	": it is a directory. Restore without --only into a new directory, and copy it from there with 'cp -a'"

struct fsd_restored {
	uint64_t index;	 /* as of this entry */
	int64_t from_ms; /* when it had been committed, and no later one */
	size_t databases, files;
	struct fsd_origin origin; /* for a cluster that gets these files */
	bool has_torn_database;	  /* else each file that lacks pages was a regular file */
	struct fsd_saved_top top;
	uint64_t restore_began_s; /* the moment lies within a restore that began then; or 0 */
	/* The set of paths that the archive lacks, because the node could not repair them; or NULL. After a success, the caller
	 * frees it. */
	json_t *omitted;
};

/* Restores into `dir`, which is empty or missing. Returns 0, or -errno after an error message; then nothing is left in
 * `dir`. */
int fsd_restore_moment(const struct fsd_restore_request *request, const char *dir,
		       struct fsd_restored *out);

/* Like fsd_restore_moment(), into a staging directory, which the caller begins and ends. */
int fsd_restore_moment_in(const struct fsd_restore_request *request,
			  const struct fsd_staging *staging, struct fsd_restored *out);

/* Records that the cluster of the data directory `data` has got all restored files. Returns 0, or -errno after an error
 * message. */
int fsd_restored_record(const struct fsd_restored *restored, const char *data);

/* Is `path` the path `only`, or a directory above it? */
bool fsd_leads_to(const char *path, const char *only);

/* Gets the root of a restored tree. Returns 0, or something else after an error message. */
typedef int fsd_inspect_fn(void *ctx, int root_fd, const struct fsd_restored *restored);

/* Restores the request's moment into a temporary tree, and inspects that. FSD_MOMENT_LAST stands for the whole archive here,
 * or the whole line: each base is restored with the entries up to the next base, and the last one with all others. Returns 0, or -errno after a
 * line. */
int fsd_archive_check(const struct fsd_restore_request *request, fsd_inspect_fn *inspect,
		      void *ctx);

/* Prints a table of the spans of time that the archive can restore, and the origins of its lines.
 * Returns 0, or -errno after an error message. */
int fsd_archive_print_spans(const struct fsd_restore_request *request);

#endif

/* The files from which an archive is restored: those of a directory, those of a remote (remote.h), or both. The directory may be
 * that of a running archiver, which holds the files that are not uploaded yet. It is only read.
 *
 * Functions that return int give 0, or -errno after an error message.
 */
#ifndef COMMANDS_BACKUP_SOURCE_H
#define COMMANDS_BACKUP_SOURCE_H

#include "backup/archive/remote.h"
#include "backup/backup.h"

struct fsd_source {
	struct fsd_catalog catalog;
	int dir_fd; /* -1 without a directory */
	bool has_remote;

	/* private */
	struct fsd_source_place place;
	struct fsd_remote remote;
	struct fsd_log_part part;
};

/* Fills the catalog. Unless `until_ms` is 0, it first waits up to 30 seconds for a running archiver to pass that time of day.
 * Close the source also after a failure. */
int fsd_source_open(struct fsd_source *s, const struct fsd_source_place *place, int64_t until_ms);
void fsd_source_close(struct fsd_source *s);

/* Downloads those of the files that the directory lacks. Reorders the array. */
int fsd_source_prefetch(struct fsd_source *s, struct fsd_archived *files, size_t count,
			struct fsd_progress *progress);
void fsd_source_drop_downloads(struct fsd_source *s);

/* Returns a directory that holds the file, after a download if needed; or -errno. The descriptor stays the source's. */
int fsd_source_directory_of(struct fsd_source *s, const struct fsd_archived *file);
/* Reads and checks a part of the log. `*out` lasts until the next call. */
int fsd_source_read_part(void *source, const struct fsd_archived *file,
			 const struct fsd_log_part **out);

#endif

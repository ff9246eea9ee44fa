/* The files from which an archive is restored: those of a directory, those of a remote (remote.h), or both. The directory
 * may be that of a running archiver, which holds the files that are not uploaded yet. It is only read.
 */
#ifndef FUSEFS_SOURCE_H
#define FUSEFS_SOURCE_H

#include "cli/archive.h"
#include "cli/progress.h"
#include "cli/remote.h"

struct fsd_source_place {
	const char *dir;	  /* or NULL */
	const char *list, *fetch; /* the commands of a remote; both or neither NULL */
};

struct fsd_source {
	int dir_fd;		  /* -1 without a directory */
	struct fsd_archived *all; /* sorted as by fsd_archive_list(), each once */
	size_t count;
	struct fsd_archived last_sent; /* the newest .sent file left out of `all`; or zeros */

	/* private */
	const char *dir;
	bool has_remote;
	struct fsd_remote remote;
};

/* Functions that return int give 0, or -errno after a line on stderr. Close also after a failed open. */
int fsd_source_open(struct fsd_source *s, const struct fsd_source_place *place);
void fsd_source_close(struct fsd_source *s);

/* Fills `all` again. With `is_final`, it runs the remote's list command. */
int fsd_source_list(struct fsd_source *s, bool is_final);

/* Downloads those of the files that the directory lacks. Reorders the array. */
int fsd_source_prefetch(struct fsd_source *s, struct fsd_archived *files, size_t count,
			struct fsd_progress *progress);

/* Returns a directory that holds the file, after a download if needed; or -errno. The descriptor stays the source's. */
int fsd_source_directory_of(struct fsd_source *s, const struct fsd_archived *file);

/* Reads the cluster's newest idle mark. Returns 1; 0 with zeros in `mark` if there is no readable one; or -errno if the
 * directory has none and the download of the remote's fails. */
int fsd_source_idle_mark(struct fsd_source *s, uint32_t cluster, struct fsd_mark *mark);

#endif

/* The place to which `archive --command` has sent an archive, reached through the commands of `restore --list` and `--fetch`.
 * Downloads go to a private temporary directory, which is removed however the process ends (staging.h).
 */
#ifndef FUSEFS_REMOTE_H
#define FUSEFS_REMOTE_H

#include <limits.h>
#include "cli/archive.h"
#include "cli/progress.h"
#include "cli/staging.h"

struct fsd_remote {
	struct fsd_staging downloads; /* `downloads.fd` is the directory */

	/* private */
	const char *list, *fetch;
	char path[PATH_MAX]; /* of the downloads, valid in other processes too */
	char *listing;	     /* the output of the list command */
};

/* All but close return 0, or -errno after a line on stderr. The commands must outlive the struct. */
int fsd_remote_open(struct fsd_remote *r, const char *list, const char *fetch);
void fsd_remote_close(struct fsd_remote *r);

/* Runs the list command, and appends the archive's files to the malloc'd array `*all`, unsorted. A file's name may stand
 * anywhere in the output, between blanks or quotes or after a slash. */
int fsd_remote_list(struct fsd_remote *r, struct fsd_archived **all, size_t *count);

/* Downloads those of the files that are not there yet, several at a time. Each gets three attempts. */
int fsd_remote_fetch(struct fsd_remote *r, const struct fsd_archived *files, size_t count,
		     struct fsd_progress *progress);

/* Downloads the cluster's idle mark, if the listing has one. */
int fsd_remote_fetch_idle_mark(struct fsd_remote *r, uint32_t cluster);

#endif

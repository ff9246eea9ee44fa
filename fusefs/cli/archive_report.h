/* The archiver's reports to its daemon, which shows them in its status and metrics (daemon/archives.h).
 *
 * The central figure is the time up to which every commit is at the archive's destination. With a command, that is after
 * the upload. An archiver that hangs, fails or is killed stops advancing it.
 */
#ifndef FUSEFS_ARCHIVE_REPORT_H
#define FUSEFS_ARCHIVE_REPORT_H

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>
#include "cli/courier.h"

/* The files up to entry `index` restore every commit made until `until_ms`, since 1970. */
struct fsd_coverage {
	uint64_t index;
	int64_t until_ms;
};

struct fsd_archive_report {
	const char *data, *dir; /* the node's data directory, and the archive's; absolute */
	uint64_t interval_ms;
	struct fsd_coverage written; /* by the files in `dir`; the archiver advances it */
	int64_t base_at_ms;	     /* 0: there is no usable base */
	const char *problem;	     /* or NULL */

	/* private; zeros at first */
	struct fsd_coverage uploading, safe;
	uint64_t due_ms;
};

/* Reports, at most once a second unless `is_last`. A daemon that is away or too old is no error. */
void fsd_archive_report_send(struct fsd_archive_report *r, const struct fsd_courier *courier,
			     bool is_last);

/* Makes the daemon stop watching the archive in `dir`. 0, or -errno after a line on stderr. */
int fsd_archive_report_forget(const char *data, const char *dir);

/* Prints the lines of `dqlitefs status` for the array "archives", which may be NULL. */
void fsd_archive_reports_print(json_t *archives);

#endif

/* The archiver's reports to its daemon, which shows them in its status and metrics (monitor/archives.c).
 *
 * The central figure is the time up to which every commit is at the archive's destination. With a command, that is after
 * the upload. An archiver that hangs, fails or is killed stops advancing it.
 */
#ifndef COMMANDS_BACKUP_ARCHIVE_REPORT_H
#define COMMANDS_BACKUP_ARCHIVE_REPORT_H

#include "backup/archive/remote.h"

/* The files up to entry `index` restore every commit made until `until_ms`, since 1970. */
struct fsd_coverage {
	uint64_t index;
	int64_t until_ms;
	uint64_t seen_ms; /* the same moment on the monotonic clock */
};

struct fsd_archive_report {
	const char *data, *dir; /* the node's data directory, and the archive's; absolute */
	uint64_t interval_ms;
	struct fsd_coverage written; /* by the files in `dir`; the archiver advances it */
	int64_t base_at_ms;	     /* 0: there is no usable base */
	const char *problem;	     /* or NULL */
	bool is_damaged;	     /* the last commits cannot be restored */
	bool has_lost_history;	     /* some earlier moments cannot */
	bool is_unchecked;	     /* neither is known */
	uint32_t line;
	unsigned rivals; /* of that line (lines.h) */

	/* private; zeros at first */
	struct fsd_coverage uploading, safe;
	uint64_t due_ms;
};

/* Sends the archiver's report to its daemon, at most once a second unless `is_last`. A daemon that is away is no
 * error. */
void fsd_archive_report_send(struct fsd_archive_report *r, const struct fsd_uploader *uploader,
			     bool is_last);

#endif

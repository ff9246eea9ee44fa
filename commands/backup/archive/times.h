/* Finds the points of a line at which the archiving node's clock showed a time: pure rules.
 *
 * The log index orders, and a time is only a label. A clock that was set back shows a time twice, and one that jumped ahead never.
 */
#ifndef COMMANDS_BACKUP_ARCHIVE_TIMES_H
#define COMMANDS_BACKUP_ARCHIVE_TIMES_H

#include "backup/archive/catalog.h"

struct fsd_part_reader {
	/* Sets `*out` until the next call. Returns 0, or -errno after an error message. */
	int (*read)(void *ctx, const struct fsd_archived *file, const struct fsd_log_part **out);
	void *ctx;
};

struct fsd_point {
	uint32_t cluster;
	bool is_sure;		/* the state is that of `index`; otherwise it may be up to `next` */
	uint64_t index, next;	/* `index` 0: there is no such point */
	int64_t from_ms, to_ms; /* the times around the wanted one */
};

struct fsd_time_search {
	const struct fsd_catalog *catalog;
	const struct fsd_part_reader *reader;
	int64_t ms;

	/* The results; zeros at first. */
	size_t count;
	struct fsd_point first, last;
	struct fsd_point step; /* at which the clock stepped over the time; it does not count */
};

/* Adds the cluster's points up to entry `limit`. Reads only the parts of the log whose names allow the time. Returns 0, -ENOMEM,
 * or the reader's error. */
int fsd_time_search(struct fsd_time_search *s, uint32_t cluster, uint64_t limit);

#endif

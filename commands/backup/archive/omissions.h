/* The files that the newest base lacks, because the node could not repair them.
 *
 * The base before the loss may have their last copies. So it is *spared*: it does not expire, and a restore prefers it. A new base
 * is due when one of the files is back or removed. The file CLUSTER-omissions keeps all that through a restart.
 */
#ifndef COMMANDS_BACKUP_ARCHIVE_OMISSIONS_H
#define COMMANDS_BACKUP_ARCHIVE_OMISSIONS_H

#include "backup/archive/archive.h"
#include "feed.h"

/* In the list of a base that lacks files: the time of the spared base, in ms since 1970, or 0. */
#define FSD_BASE_SPARED "spared_base"

/* Zeros: the newest base lacks nothing. */
struct fsd_omissions {
	json_t *ids; /* a set of the files' IDs, in decimal */
	/* `last` and `at_ms` of the spared base; zeros if no base had one of the files. */
	uint64_t spared_last;
	int64_t spared_ms;
};

/* Replaces `o` by what the archive's directory has for that cluster. */
void fsd_omissions_load(struct fsd_omissions *o, int dir_fd, uint32_t cluster);
/* Makes `o` durable. 0 or -errno. */
int fsd_omissions_save(const struct fsd_omissions *o, int dir_fd, uint32_t cluster);
void fsd_omissions_clear(struct fsd_omissions *o);

/* Fills `out`, which the caller clears, for a `base` that follows `previous` and its omissions `o`. 0 or -ENOMEM. */
int fsd_omissions_follow(const struct fsd_omissions *o, const struct fsd_archived *previous,
			 const struct wrep_feed_base *base, struct fsd_omissions *out);
/* Is one of the files repaired or removed by now? False also if the daemon does not answer. */
bool fsd_omissions_are_outdated(const struct fsd_omissions *o, struct wrep_feed *feed);

#endif

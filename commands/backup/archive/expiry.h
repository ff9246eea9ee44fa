/* Decides which files of an archive have expired: pure rules.
 *
 * The time of day has no say. A base is as old as the time for which an archiver has run since, on the monotonic clock. That is
 * never more than its true age.
 */
#ifndef COMMANDS_BACKUP_ARCHIVE_EXPIRY_H
#define COMMANDS_BACKUP_ARCHIVE_EXPIRY_H

#include "backup/archive/catalog.h"

#define FSD_AGES_MAX 512

/* Entry `index` was committed at least `ms` ago. The oldest comes first. Zeros are an empty list. */
struct fsd_ages {
	struct fsd_age {
		uint64_t index, ms;
	} all[FSD_AGES_MAX];
	size_t count;
};

/* The newest base ends at entry `index`. Returns whether that is new. A full list forgets an age, which only delays an expiry. */
bool fsd_ages_add(struct fsd_ages *ages, uint64_t index);
void fsd_ages_advance(struct fsd_ages *ages, uint64_t elapsed_ms);
/* Returns the last entry that is at least `keep_ms` old, or 0. Forgets the ages before it. */
uint64_t fsd_ages_horizon(struct fsd_ages *ages, uint64_t keep_ms);

/* Returns 0 to continue. */
typedef int fsd_remove_fn(void *ctx, const char *name);

/* Calls `remove` for each file of the cluster that no state from entry `horizon` on needs, and no other line. The bases come
 * first, so that an interruption leaves no base without its log. Superseded idle marks follow. Returns the first result that
 * is not 0. */
int fsd_expire(const struct fsd_catalog *c, uint32_t cluster, uint64_t horizon,
	       fsd_remove_fn *remove, void *ctx);

struct fsd_retention {
	uint64_t horizon; /* as for fsd_expire() */
	/* The base that is complete at this entry stays too, with the log after it; or 0. */
	uint64_t spared;
};

/* Like fsd_expire(), for an archive that may have a spared base (omissions.h). */
int fsd_expire_sparing(const struct fsd_catalog *c, uint32_t cluster, struct fsd_retention keep,
		       fsd_remove_fn *remove, void *ctx);

#endif

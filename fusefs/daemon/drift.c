#include "daemon/drift.h"

/* The entries that the member has submitted in this period. 0 if it is new, or was added again. */
static uint64_t entries_of(const struct fsd_drift *d, const struct rlog_member *m)
{
	for (unsigned i = 0; i < d->count; i++)
		if (d->began[i].id == m->id && d->began[i].submitted <= m->submitted)
			return m->submitted - d->began[i].submitted;
	return 0;
}

/* The ID of the member with a clear majority of the period's entries. 0 if there is none, or it is slow, or has too few. */
static uint64_t find_busiest(const struct fsd_drift *d, const struct rlog_status *status)
{
	uint64_t id = 0, most = 0, all = 0;

	for (unsigned i = 0; i < status->member_count; i++) {
		const uint64_t entries = entries_of(d, &status->members[i]);

		all += entries;
		if (entries > most && !status->members[i].is_slow) {
			most = entries;
			id = status->members[i].id;
		}
	}
	return most >= FSD_DRIFT_ENTRIES && 4 * most >= 3 * all ? id : 0;
}

uint64_t fsd_drift_end_period(struct fsd_drift *d, const struct rlog_status *status,
			      uint64_t now_ms)
{
	const uint64_t busiest = find_busiest(d, status);

	d->periods = busiest == d->busiest ? d->periods + 1 : 1;
	d->busiest = busiest;
	d->until_ms = now_ms + FSD_DRIFT_PERIOD_MS;
	d->count = status->member_count;
	for (unsigned i = 0; i < d->count; i++) {
		d->began[i].id = status->members[i].id;
		d->began[i].submitted = status->members[i].submitted;
	}
	if (busiest == status->view.leader_id || d->periods < FSD_DRIFT_PERIODS)
		return 0;
	d->periods = 0;
	return busiest;
}

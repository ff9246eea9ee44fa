/* Why a node is stale, in the words of the status, the events and /readyz. */
#include "monitor/internal.h"

const char *fsd_freshness_reason(enum wrep_staleness staleness)
{
	static const char *const reasons[] = {
		[WREP_NOT_STALE] = NULL,
		[WREP_STALE_BY_OPTION] = "it is mounted with --reads=eventual",
		[WREP_STALE_NO_LEADER] = "it knows no leader",
		[WREP_STALE_CATCHING_UP] = "it is catching up",
		[WREP_STALE_NO_SPACE] = "its disk is full",
		[WREP_STALE_LATE] = "it has not confirmed a commit in time",
		[WREP_STALE_NO_LEASE] = "the leader has not renewed its read lease",
		[WREP_STALE_GAVE_UP] = "a request has given up waiting for the cluster",
		[WREP_STALE_LOCKED] = "an application's lock keeps a change out",
		[WREP_STALE_STOPPING] = "it is stopping",
	};

	return reasons[staleness];
}

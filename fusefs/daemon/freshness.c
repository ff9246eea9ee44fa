#include "daemon/freshness.h"

#include "node/values.h"

const char *fsd_freshness_reason(enum wrep_staleness staleness)
{
	static const char *const reasons[] = {
		[WREP_NOT_STALE] = NULL,
		[WREP_STALE_BY_OPTION] = "it is mounted with --reads=eventual",
		[WREP_STALE_NO_LEADER] = "it knows no leader",
		[WREP_STALE_CATCHING_UP] = "it is catching up",
		[WREP_STALE_OLD_FORMAT] = "the cluster is below format level 6",
		[WREP_STALE_NO_SPACE] = "its disk is full",
		[WREP_STALE_LATE] = "it has not confirmed a commit in time",
		[WREP_STALE_NO_LEASE] = "the leader has not renewed its read lease",
		[WREP_STALE_GAVE_UP] = "a request has given up waiting for the cluster",
		[WREP_STALE_LOCKED] = "an application's lock keeps a change out",
		[WREP_STALE_STOPPING] = "it is stopping",
		[WREP_STALE_NO_LEASES] =
			"--reads=strict needs format level 7; see dqlitefs upgrade",
	};

	return reasons[staleness];
}

bool fsd_freshness_is_lost(enum wrep_staleness staleness)
{
	return staleness != WREP_NOT_STALE && staleness != WREP_STALE_BY_OPTION &&
	       staleness != WREP_STALE_OLD_FORMAT;
}

json_t *fsd_freshness_json(struct fsd *fs)
{
	struct wrep_reads_status reads;
	json_t *late = json_array();
	const char *mode;

	wrep_reads_status(fs->wrep, &reads);
	mode = reads.staleness == WREP_STALE_BY_OPTION ? "eventual" : "fresh";
	for (unsigned i = 0; i < reads.late_count; i++)
		json_array_append_new(late, fsd_hex_json(8, reads.late[i]));
	return json_pack("{s:s, s:b, s:s?, s:o, s:o, s:o, s:o, s:o}", "mode",
			 fs->strict_reads ? "strict" : mode, "fresh",
			 (int)(reads.staleness == WREP_NOT_STALE), "stale_because",
			 fsd_freshness_reason(reads.staleness), "stale_periods",
			 fsd_number_json(reads.stale_periods), "stale_ms",
			 fsd_number_json(reads.stale_ms), "late_nodes", late, "waits",
			 fsd_number_json(reads.waits), "timeouts", fsd_number_json(reads.timeouts));
}

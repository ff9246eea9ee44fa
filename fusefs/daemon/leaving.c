/* Keeps the time until which the node is leaving; see leaving.h. */
#include "daemon/leaving.h"

#include "base/json.h"
#include "base/values.h"
#include "core/handle.h"
#include "daemon/app/runs.h"
#include "daemon/daemon.h"
#include "mount/place.h"
#include "rest.h"

#define LEASE_MS 3000

json_t *fsd_leaving_answer(struct fsd *fs, const json_t *request)
{
	if (fsd_flag_at(request, "on") && fs->daemon->leaves_until_ms != UINT64_MAX) {
		fs->daemon->leaves_until_ms = rlog_clock_ms() + LEASE_MS;
		rlog_stay_awake(wrep_log(fs->wrep), LEASE_MS);
	}
	return json_pack("{s:I, s:b, s:o, s:b}", "open_files", (json_int_t)fsd_app_opens(fs),
			 "runs_command", (int)fsd_runs_state().runs_command, "mountpoint",
			 fsd_bytes_json(fs->mountpoint), "mounted", !fsd_place_is_detached(fs));
}

void fsd_leaving_begin(struct fsd *fs)
{
	fs->daemon->leaves_until_ms = UINT64_MAX;
	rlog_stay_awake(wrep_log(fs->wrep), UINT_MAX);
}

/* Keeps the times until which the node is out of service; see leaving.h. */
#include "daemon/leaving.h"

#include <sys/param.h>
#include <unistd.h>
#include "base/json.h"
#include "base/log.h"
#include "base/parse.h"
#include "base/stop.h"
#include "base/values.h"
#include "core/handle.h"
#include "daemon/daemon.h"
#include "monitor/balancers.h"
#include "mount/place.h"
#include "rest.h"

#define LEASE_MS 3000
#define LOOK_MS 50

static _Atomic uint64_t aside_until_ms;
static _Atomic enum fsd_stop_order aside_order;

/* In the mode single, clients follow the leader, and a wait would only lengthen their outage. */
static bool has_clients(const struct fsd *fs)
{
	return fs->follow_writer && !fs->daemon->identity.is_tiebreaker &&
	       fsd_balancers_send_clients();
}

/* A drained server serves again while it leads beside tiebreakers alone, because nothing else could. */
static bool is_drained(const struct fsd *fs)
{
	struct rlog_status status;

	if (!fs->daemon->drained || fs->daemon->identity.is_tiebreaker)
		return false;
	rlog_status(wrep_log(fs->wrep), &status);
	for (const struct rlog_member *m = status.members; m < status.members + status.member_count;
	     m++)
		if (!m->is_self && m->connected && m->role == RLOG_VOTER &&
		    !m->profile.is_tiebreaker)
			return true;
	return status.view.role != RLOG_LEADER;
}

json_t *fsd_leaving_answer(struct fsd *fs, const json_t *request)
{
	if (fsd_at(request, "aside_ms")) {
		const unsigned ms = (unsigned)MIN(fsd_number_at(request, "aside_ms"), FSD_DAY_MS);

		aside_order = !fsd_flag_at(request, "stops")  ? FSD_STOPS_NOTHING
			      : fsd_flag_at(request, "crash") ? FSD_KILLS_INSTANCE
							      : FSD_STOPS_INSTANCE;
		aside_until_ms = rlog_clock_ms() + ms;
		rlog_stay_awake(wrep_log(fs->wrep), LEASE_MS);
	}
	if (fsd_flag_at(request, "on") && fs->daemon->leaves_until_ms != UINT64_MAX) {
		fs->daemon->leaves_until_ms = rlog_clock_ms() + LEASE_MS;
		rlog_stay_awake(wrep_log(fs->wrep), LEASE_MS);
	}
	/* The order to stop holds once the clients have gone, so the state that follows misses no start. */
	const bool clients = has_clients(fs);
	const struct fsd_runs_state runs = fsd_runs_state();

	return json_pack("{s:I, s:b, s:o, s:b, s:b, s:b, s:b}", "open_files",
			 (json_int_t)fsd_app_opens(fs), "runs_command", (int)runs.runs_command,
			 "mountpoint", fsd_bytes_json(fs->mountpoint), "mounted",
			 !fsd_place_is_detached(fs), "has_clients", (int)clients, "runs_instance",
			 fs->follow_writer && runs.runs_everywhere, "has_leaders_run",
			 (int)runs.has_leaders_run);
}

void fsd_leaving_begin(struct fsd *fs)
{
	fs->daemon->leaves_until_ms = UINT64_MAX;
	rlog_stay_awake(wrep_log(fs->wrep), UINT_MAX);
	if (has_clients(fs))
		fsd_log('I', "waiting for the load balancer to notice that /readyz fails");
	while (has_clients(fs) && !fsd_stop_exit_code(fs->stop))
		usleep(LOOK_MS * 1000);
}

const char *fsd_leaving_reason(const struct fsd *fs)
{
	if (is_drained(fs))
		return "drained: 'dqlitefs drain --undo' ends that\n";
	return fs->daemon->unmounted ||
			       rlog_clock_ms() < MAX(fs->daemon->leaves_until_ms, aside_until_ms)
		       ? "leaving: the node is about to stop, or in a drill\n"
		       : NULL;
}

enum fsd_stop_order fsd_leaving_order(const struct fsd *fs)
{
	if (!fsd_leaving_reason(fs) || has_clients(fs))
		return FSD_STOPS_NOTHING;
	if (rlog_clock_ms() < fs->daemon->leaves_until_ms)
		return FSD_STOPS_ALL;
	if (!fs->follow_writer)
		return FSD_STOPS_NOTHING;
	if (is_drained(fs))
		return FSD_STOPS_INSTANCE;
	return rlog_clock_ms() < aside_until_ms ? aside_order : FSD_STOPS_NOTHING;
}

/* See move.h. */
#include "daemon/app/move.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>
#include "base/instance.h"
#include "base/log.h"
#include "base/text.h"
#include "base/values.h"
#include "conditions/inquiry.h"
#include "conditions/takeover.h"
#include "daemon/app/application.h"
#include "daemon/app/clients.h"
#include "daemon/app/maintenance.h"
#include "daemon/app/runs.h"
#include "daemon/daemon.h"
#include "daemon/handover.h"
#include "daemon/questions.h"
#include "rest.h"

#define LEASE_MS 2000
#define HALT_MAX_MS 20000
#define STANDBY_WAIT_MS 1000 /* several heartbeats, also of a node that rests */

static _Atomic uint64_t chosen; /* the target of the current move, if its caller has named none */

/* Returns the message that refuses a move, as a new string. `m` may be NULL. `is_last`: no other member could take over either. */
static json_t *refusal(const struct fsd *fs, const struct rlog_member *m, const char *why,
		       bool is_last)
{
	char text[FSD_ERRMSG_SIZE];

	snprintf(text, sizeof(text),
		 "%s%s%s%.1023s; to go on without the application, first run: dqlitefs app stop %s",
		 is_last ? "no other node could start the application, so it stays here: " : "",
		 m ? m->address : "", m ? " cannot take over: " : "", why,
		 FSD_DIRECTORY_WORD(fs->mountpoint));
	return fsd_bytes_json(text);
}

static bool is_other_server(const struct rlog_member *m)
{
	return !m->is_self && m->role == RLOG_VOTER && !m->profile.is_tiebreaker;
}

/* Has this leader a `run --failover-after`, while no other voter could start the application? False in maintenance. */
static bool lacks_standby(const struct fsd *fs, const struct rlog_status *status)
{
	struct fsd_placement_view view;

	fsd_application_view(fs, status, &view);
	return view.self.report.failover && !view.is_in_maintenance &&
	       !fsd_placement_standby(&view);
}

/* Has this leader no standby yet, although a member's `run` accepts the application? */
static bool expects_standby(const struct fsd *fs, const struct rlog_status *status)
{
	struct fsd_placement_view view;
	bool accepts = false;

	fsd_application_view(fs, status, &view);
	for (const struct fsd_candidate *c = view.others; c < view.others + view.other_count; c++)
		accepts |= c->is_connected && c->report.failover == FSD_FAILOVER_ACCEPTS;
	return accepts && !fsd_placement_standby(&view);
}

/* Returns the refusal of a move for which no server is ready, with the reason of each. */
static json_t *refusal_of_all(const struct fsd *fs, const struct rlog_status *status,
			      const json_t *candidates)
{
	char why[FSD_ERRMSG_SIZE] =
		"that needs a server that has its 'dqlitefs run' and is not drained "
		"('dqlitefs drain --undo' there ends a drain)";

	for (unsigned i = 0; i < status->member_count; i++) {
		const struct rlog_member *m = &status->members[i];
		const struct fsd_candidate c =
			fsd_takeover_candidate(candidates,
					       json_array_get(fsd_at(candidates, "members"), i));

		if (is_other_server(m))
			FSD_APPEND(why, "; %s %s", m->address,
				   !c.is_connected		       ? "is not connected"
				   : c.report.is_drained	       ? "is drained"
				   : c.report.state == FSD_APP_STOPPED ? "has no 'dqlitefs run'"
								       : "cannot serve now");
	}
	return refusal(fs, NULL, why, true);
}

void fsd_move_await_standby(const struct fsd *fs, struct rlog_status *status)
{
	const uint64_t until_ms = rlog_clock_ms() + STANDBY_WAIT_MS;

	while (status->view.role == RLOG_LEADER && rlog_clock_ms() < until_ms &&
	       (fs->daemon->leaves_until_ms == UINT64_MAX ? expects_standby(fs, status)
							  : lacks_standby(fs, status))) {
		usleep(FSD_MOVE_LOOK_MS * 1000);
		rlog_status(wrep_log(fs->wrep), status);
	}
}

json_t *fsd_move_refusal(const struct fsd *fs, const struct rlog_status *status,
			 const struct rlog_member *to, uint64_t keep_ms)
{
	json_auto_t *candidates = fsd_application_candidates(fs, status);
	json_t *busy = fsd_maintenance_exec_refusal(status, to);

	if (busy)
		return busy;
	if (to ? fsd_maintenance_reason(fs) != NULL : !lacks_standby(fs, status))
		return NULL;
	for (unsigned i = 0; i < status->member_count; i++) {
		const struct rlog_member *m = &status->members[i];
		const char *lack =
			fsd_takeover_lack(candidates,
					  json_array_get(fsd_at(candidates, "members"), i));

		if (lack && m->connected && (to ? m->id == to->id : is_other_server(m)))
			return refusal(fs, m, lack, !to);
	}
	if (!to)
		return refusal_of_all(fs, status, candidates);
	if (keep_ms <= FSD_APP_ABSENT_MS && fsd_application_needs_run_on(fs, status, to))
		return refusal(fs, to, "it has no 'dqlitefs run': start that service there", false);
	return NULL;
}

/* Asks member `m` whether it could lead now, because a frozen node keeps its connections. Returns 0, -EHOSTUNREACH or -EAGAIN. */
static int check_target(struct fsd *fs, const struct rlog_member *m, bool may_be_drained)
{
	const uint32_t unfit = FSD_IS_FULL | FSD_IS_STUCK | FSD_IS_CATCHING_UP |
			       (may_be_drained ? 0 : FSD_IS_DRAINED);
	struct fsd_member_state state;

	fsd_ask_states(fs->daemon->questions, m, 1, &state);
	if (!state.replied)
		return -EHOSTUNREACH;
	return state.bits & unfit ? -EAGAIN : 0;
}

/* Checks node `to`, or the other servers if that is 0, until one could lead. Returns as check_target(), or -ENOENT. */
static int check_servers(struct fsd *fs, const struct rlog_status *status, uint64_t to,
			 bool may_be_drained)
{
	int rv = -ENOENT;

	for (const struct rlog_member *m = status->members;
	     rv && m < status->members + status->member_count; m++)
		if (is_other_server(m) && (!to || m->id == to))
			rv = check_target(fs, m, may_be_drained);
	return rv;
}

/* Checks node `to`, or if that is 0, the policy's standbys from the best on. Sets `chosen`, which stays 0 if any voter will do. */
static int find_target(struct fsd *fs, const struct rlog_status *status, uint64_t to)
{
	struct fsd_placement_view view;
	const struct fsd_candidate *best;
	int rv = -ENOENT;

	fsd_application_view(fs, status, &view);
	if (to || !fsd_placement_standby(&view))
		return check_servers(fs, status, to, true);
	while (rv && (best = fsd_placement_standby(&view))) {
		rv = check_servers(fs, status, best->id, false);
		chosen = rv ? 0 : best->id;
		view.others[best - view.others].cannot_serve = true;
	}
	return rv;
}

/* Returns as fsd_clients_try_claim(), and 0 if a move needs no claim or has begun already. */
static int try_claim(struct fsd *fs, struct rlog_status *status)
{
	struct fsd_placement_view view;

	rlog_status(wrep_log(fs->wrep), status);
	if (fsd_runs_are_moving(status->view.term))
		return 0;
	fsd_application_view(fs, status, &view);
	return fsd_placement_needs_claim(&view) ? fsd_clients_try_claim(fs, status) : 0;
}

json_t *fsd_move_try_claim(struct fsd *fs, const json_t *call)
{
	struct rlog_status status;
	const int rv = try_claim(fs, &status);
	const char *to = fsd_string_at(call, "to");

	return json_pack("{s:b, s:o?}", "is_pending", rv == -EINPROGRESS, "refusal",
			 rv == -ENETUNREACH ? fsd_clients_refusal(fs, &status)
			 : !rv && to	    ? fsd_clients_doubt(fs, &status, strtoull(to, NULL, 16))
					    : NULL);
}

int fsd_move(struct fsd *fs, uint64_t to, unsigned timeout_ms, const char *why)
{
	struct rlog_status status;
	const int rv = try_claim(fs, &status);

	return rv ? rv : fsd_move_without_clients(fs, to, timeout_ms, why);
}

int fsd_move_without_clients(struct fsd *fs, uint64_t to, unsigned timeout_ms, const char *why)
{
	struct rlog_status status;
	int rv;

	rlog_status(wrep_log(fs->wrep), &status);
	if (status.view.role != RLOG_LEADER)
		return -EALREADY;
	if (!fsd_runs_are_moving(status.view.term)) {
		chosen = 0;
		rv = fsd_runs_state().runs_moving_command ||
				     (to && fs->daemon->identity.is_tiebreaker)
			     ? find_target(fs, &status, to)
			     : 0;
		if (rv)
			return rv;
	}
	fsd_runs_order_move(status.view.term, LEASE_MS);
	rlog_stay_awake(wrep_log(fs->wrep), LEASE_MS); /* that wakes `run` */
	if (fsd_runs_state().runs_moving_command)
		return -EINPROGRESS;
	fsd_runs_order_move(status.view.term, timeout_ms + LEASE_MS);
	rv = fsd_transfer(fs, to ? to : chosen, timeout_ms, why);
	if (rv)
		fsd_runs_order_move(0, 0);
	return rv;
}

json_t *fsd_move_halt(struct fsd *fs, const json_t *call)
{
	const unsigned lasts_ms = (unsigned)MIN(fsd_number_at(call, "ms"), HALT_MAX_MS);
	struct rlog_status status;

	rlog_status(wrep_log(fs->wrep), &status);
	if (status.view.role != RLOG_LEADER)
		return json_pack("{s:s}", "error", "not the leader");
	chosen = 0;
	fsd_runs_order_move(lasts_ms ? status.view.term : 0, lasts_ms);
	rlog_stay_awake(wrep_log(fs->wrep), LEASE_MS); /* that wakes `run` */
	return json_pack("{s:b}", "is_stopped", !fsd_runs_state().runs_moving_command);
}

/* See move.h. */
#include "daemon/move.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>
#include "daemon/application.h"
#include "daemon/handover.h"
#include "daemon/maintenance.h"
#include "daemon/questions.h"
#include "daemon/runs.h"
#include "daemon/tiebreaker.h"
#include "node/escape.h"
#include "node/log.h"
#include "node/values.h"
#include "rest.h"

#define LEASE_MS 2000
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
		 FSD_SHELL_WORD(fs->mountpoint));
	return fsd_bytes_json(text);
}

void fsd_move_await_standby(const struct fsd *fs, struct rlog_status *status)
{
	const uint64_t until_ms = rlog_clock_ms() + STANDBY_WAIT_MS;

	while (status->view.role == RLOG_LEADER && rlog_clock_ms() < until_ms) {
		json_auto_t *candidates = fsd_application_candidates(fs, status);

		if (!fsd_application_would_be_stranded(fs, status, candidates))
			return;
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
	if (to ? fsd_maintenance_reason(fs) != NULL
	       : !fsd_application_would_be_stranded(fs, status, candidates))
		return NULL;
	for (unsigned i = 0; i < status->member_count; i++) {
		const struct rlog_member *m = &status->members[i];
		const char *lack = fsd_application_lack_on(candidates, m);

		if (lack && (!to || m->id == to->id))
			return refusal(fs, m, lack, !to);
	}
	if (!to)
		return refusal(fs, NULL,
			       "that needs a server that has its 'dqlitefs run' and is not drained "
			       "('dqlitefs drain --undo' there ends a drain)",
			       true);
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

/* Checks node `to`, or looks for a target if that is 0. Sets `chosen`, which stays 0 if any voter will do. */
static int find_target(struct fsd *fs, const struct rlog_status *status, uint64_t to)
{
	json_auto_t *candidates = fsd_application_candidates(fs, status);
	const bool needs_run = !to && fsd_application_has_standby(status, candidates);
	int rv = -ENOENT;

	for (unsigned i = 0; i < status->member_count; i++) {
		const struct rlog_member *m = &status->members[i];

		if (m->is_self || !fsd_member_is_voting_server(m) || (to && m->id != to) ||
		    (needs_run && !fsd_application_can_start_on(candidates, m)))
			continue;
		rv = check_target(fs, m, !needs_run);
		if (!rv && needs_run)
			chosen = m->id;
		if (!rv && (!needs_run || fsd_application_may_move_to(m->id)))
			break;
	}
	return chosen ? 0 : rv;
}

int fsd_move(struct fsd *fs, uint64_t to, unsigned timeout_ms, const char *why)
{
	struct rlog_status status;
	int rv;

	rlog_status(wrep_log(fs->wrep), &status);
	if (status.view.role != RLOG_LEADER)
		return -EALREADY;
	if (!fsd_runs_are_moving(status.view.term)) {
		chosen = 0;
		rv = fsd_runs_state().runs_moving_command ? find_target(fs, &status, to) : 0;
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

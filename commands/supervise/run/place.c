/* See place.h. */
#include "supervise/run/place.h"

#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "base/systemd.h"
#include "client/health.h"
#include "conditions/inquiry.h"
#include "raftlog.h"

#define SILENT_ELECTIONS 2
#define SILENT_MIN_MS 2000
#define SILENT_MS 30000	    /* where leadership does not matter */
#define RESUME_MS 1000	    /* for a daemon that was silent, to learn that it leads no longer */
#define ALARM_PAUSE_MS 1000 /* a daemon with too many alarms sounds each further one at once */

static const char not_serving[] = "this node serves no databases";
static const char no_network[] = "this machine has no interface for the floating address";

/* How long the daemon may be silent. `role` is its answer at `place`. */
static unsigned patience_ms(const struct fsd_run_options *o, enum fsd_run_place place,
			    const json_t *role)
{
	const uint64_t ms = SILENT_ELECTIONS * fsd_number_at(role, "election_timeout_ms");

	if (place != FSD_RUN_LEADER || (!o->on_leader && !o->on_change) || ms > SILENT_MS)
		return SILENT_MS;
	return ms > SILENT_MIN_MS ? (unsigned)ms : SILENT_MIN_MS;
}

static bool holds_address(const struct fsd_run_options *o)
{
	return o->words >= 2 && !strcmp(basename(o->command[0]), "dqlitefs") &&
	       !strcmp(o->command[1], "address");
}

static json_t *ask_role(struct fsd_run_node *n, enum fsd_run_activity activity, bool ends)
{
	const struct fsd_run_options *o = n->options;
	json_t *answer =
		fsd_query_ask(&n->query,
			      json_pack("{s:s, s:o, s:b, s:b, s:b, s:b, s:o, s:b, s:O*, s:b, s:b}",
					"command", "role", "run", fsd_number_json(n->id),
					"on_leader", (int)(o->on_leader && !o->on_change), "last",
					(int)holds_address(o), "active", activity != FSD_RUN_IDLE,
					"stuck", activity == FSD_RUN_STUCK, "busy_ms",
					fsd_number_json(o->grace_ms), "ends", (int)ends, "address",
					n->address.report, "keep_connection", 1, "can_crash", 1));

	fsd_systemd_reset_watchdog();
	if (answer)
		n->activity = fsd_number_at(answer, "activity");
	return answer;
}

static enum fsd_run_order order_of(const json_t *answer)
{
	if (json_is_string(json_object_get(answer, "maintenance")))
		return FSD_ORDER_MAINTENANCE;
	if (fsd_flag_at(answer, "leaving"))
		return FSD_ORDER_UNMOUNT;
	return fsd_flag_at(answer, "moving") ? FSD_ORDER_MOVE : FSD_ORDER_NONE;
}

static const char *why_down(const struct fsd_run_node *n, const json_t *answer)
{
	if (!answer)
		return fsd_query_why_silent(&n->query);
	if (fsd_says_at(answer, "maintenance", "restore"))
		return "a restore or an import is running or did not finish; see 'dqlitefs status'";
	if (n->order == FSD_ORDER_MAINTENANCE)
		return "the cluster is in maintenance, which 'dqlitefs app start' ends";
	if (n->order == FSD_ORDER_UNMOUNT)
		return fsd_flag_at(answer, "aside") ? "the node is drained, or in a drill"
						    : "the node is being unmounted";
	return rlog_clock_ms() >= n->believe_from_ms ? not_serving : n->why_down;
}

enum fsd_run_place fsd_run_node_ask(struct fsd_run_node *n, enum fsd_run_activity activity)
{
	json_auto_t *answer = NULL;
	enum fsd_run_place place = FSD_RUN_DOWN;

	if (holds_address(n->options))
		fsd_run_address_update(&n->address, n->options, activity == FSD_RUN_IDLE);
	if (!n->query.is_unmounted || fsd_query_is_mounted(&n->query))
		answer = ask_role(n, activity, false);
	n->order = order_of(answer);
	n->is_crash = fsd_flag_at(answer, "crash");
	n->awaits_claim = fsd_flag_at(answer, "claim");
	n->rests = n->query.uses_control && fsd_flag_at(answer, "rests");
	if (fsd_flag_at(answer, "leads") || n->order == FSD_ORDER_MOVE)
		place = FSD_RUN_LEADER;
	else if (fsd_flag_at(answer, "serves"))
		place = FSD_RUN_FOLLOWER;
	if (answer) {
		fsd_query_set_patience(&n->query, patience_ms(n->options, place, answer));
		n->is_single = fsd_flag_at(answer, "single");
		if (fsd_number_at(answer, "led_term"))
			n->led_term = fsd_number_at(answer, "led_term");
		n->start_order = fsd_number_at(answer, "start_order");
		snprintf(n->outdated, sizeof(n->outdated), "%s",
			 n->order == FSD_ORDER_MAINTENANCE ? "" : fsd_text_at(answer, "outdated"));
	} else if (!n->query.is_unmounted) {
		fsd_query_is_mounted(&n->query);
	}
	n->why_down = why_down(n, answer);
	/* The command would fail and end `run`, which has to go on reporting. */
	if (place == FSD_RUN_LEADER && n->address.survey.lacks_network && !n->address.survey.held) {
		place = FSD_RUN_DOWN;
		n->why_down = no_network;
	}
	if (fsd_query_is_overdue(&n->query))
		n->believe_from_ms = rlog_clock_ms() + RESUME_MS;
	return rlog_clock_ms() < n->believe_from_ms ? FSD_RUN_DOWN : place;
}

int fsd_run_node_alarm(struct fsd_run_node *n)
{
	struct pollfd alarm = {.fd = n->alarm_fd, .events = POLLIN};

	if (n->alarm_fd && poll(&alarm, 1, 0)) {
		close(n->alarm_fd);
		n->alarm_fd = 0;
		n->alarm_from_ms = rlog_clock_ms() + ALARM_PAUSE_MS;
	}
	if (n->rests && !n->alarm_fd && rlog_clock_ms() >= n->alarm_from_ms) {
		const int fd = fsd_client_begin(n->query.mount.source,
						json_pack("{s:s, s:b}", "command", "role",
							  "await_waking", 1));

		n->alarm_fd = fd > 0 ? fd : 0;
	}
	return n->rests && n->alarm_fd ? n->alarm_fd : -1;
}

static bool must_fence(struct fsd_run_node *n, struct fsd_run_fence *fence)
{
	json_auto_t *answer = NULL;
	uint64_t term;

	if (!n->is_single || !n->options->on_leader || n->options->on_change ||
	    holds_address(n->options))
		return false;
	answer = ask_role(n, FSD_RUN_ACTIVE, false);
	term = fsd_number_at(answer, "led_term");
	/* Another node may have led in between. A restarted daemon does not know that. */
	if (fsd_flag_at(answer, "deposed") || term > n->led_term + 1)
		return true;
	if (term) {
		n->led_term = term;
		fence->is_planned |= !fence->deposed_ms;
	}
	if (term && fence->is_planned) {
		fence->deposed_ms = 0;
		return false;
	}
	if (!fence->deposed_ms)
		fence->deposed_ms = rlog_clock_ms();
	return rlog_clock_ms() >= fence->deposed_ms + n->options->grace_ms;
}

bool fsd_run_node_must_fence(struct fsd_run_node *n, struct fsd_run_fence *fence, const char *name)
{
	const bool must = must_fence(n, fence);

	if (must && !fence->is_announced)
		fsd_log('W',
			"dqlitefs: killing %s: it has not ended since this node lost leadership, and its state is outdated",
			name);
	fence->is_announced |= must;
	return must;
}

void fsd_run_node_tell(struct fsd_run_node *n, enum fsd_run_activity activity)
{
	json_decref(ask_role(n, activity, false));
}

void fsd_run_node_close(struct fsd_run_node *n)
{
	fsd_query_set_patience(&n->query, SILENT_MIN_MS);
	json_decref(ask_role(n, FSD_RUN_IDLE, true));
	fsd_query_close(&n->query);
	if (n->alarm_fd)
		close(n->alarm_fd);
	fsd_run_address_close(&n->address);
}

void fsd_run_node_explain(struct fsd_run_node *n, enum fsd_run_place place, const char *name)
{
	char why[FSD_SHOWN_SIZE];
	json_auto_t *status = NULL;

	if (n->explained == n->why_down)
		return;
	n->explained = n->why_down;
	if (place == FSD_RUN_FOLLOWER) {
		fsd_log('I', "dqlitefs: %s starts when this node becomes the leader", name);
		return;
	}
	if (n->order == FSD_ORDER_MAINTENANCE || n->why_down == no_network) {
		fsd_log('I', "dqlitefs: %s stays stopped: %s", name, n->why_down);
		return;
	}
	if (n->why_down == not_serving)
		status = fsd_query_ask(&n->query,
				       json_pack("{s:s, s:b}", "command", "status", "partial", 1));
	if (!status)
		snprintf(why, sizeof(why), "%s", n->why_down);
	else if (fsd_health_of(status, why) == FSD_HEALTHY)
		snprintf(why, sizeof(why), "the node is almost ready");
	fsd_log('I', "dqlitefs: %s starts when %s serves databases: %s", name,
		n->query.is_unmounted ? n->query.mount.mountpoint : "this node", why);
}

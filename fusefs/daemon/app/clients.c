/* See clients.h. */
#include "daemon/app/clients.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include "base/instance.h"
#include "base/json.h"
#include "base/reach.h"
#include "base/task.h"
#include "base/values.h"
#include "conditions/uses.h"
#include "daemon/app/reach.h"
#include "daemon/facts.h"
#include "daemon/settings.h"
#include "rest.h"
#include "scope.h"

#define SETTING "clients"
#define UNCLAIMED "unclaimed"
#define BLIND_MS 60000
#define RELEASED_MS 4000 /* after a start; the previous leader keeps the address for 3 s at most */
#define REMOVED_MS \
	15000	      /* of an application that runs without the command; `run` looks every 5 s */
#define FRESH_MS 3000 /* for which the outcome of a call decides a move */
#define ORDER_MS 1000

static struct fsd_task task;
static _Atomic uint64_t tried_term; /* in which the task may try the floating address */
static _Atomic uint64_t ordered_until_ms;
static _Atomic bool is_writing;

/* One topic of the leader's facts as a new reference, or NULL. */
static json_t *leaders_fact(const struct rlog_status *status, const char *topic)
{
	json_auto_t *facts = NULL;

	for (unsigned i = 0; i < status->member_count; i++)
		if (status->members[i].id == status->view.leader_id)
			facts = fsd_facts_of(&status->members[i]);
	return json_incref(fsd_at(facts, topic));
}

uint64_t fsd_clients_machine(const struct fsd *fs)
{
	char text[FSD_SETTING_SIZE];

	return fsd_setting_get(fs, SETTING, text) ? strtoull(text, NULL, 16) : 0;
}

int fsd_clients_place(struct fsd *fs, uint64_t id)
{
	const uint64_t before = fsd_clients_machine(fs);
	json_auto_t *node = fsd_hex_json(8, id);

	return before && before != id ? fsd_setting_set(fs, SETTING, json_string_value(node)) : 0;
}

static json_t *stored_unclaimed(const struct fsd *fs)
{
	char text[FSD_SETTING_SIZE];
	json_t *stored = fsd_setting_get(fs, UNCLAIMED, text) ? json_loads(text, 0, NULL) : NULL;

	return stored ? stored : json_object();
}

void fsd_clients_note_claim(json_t *unclaimed, const json_t *claim, uint64_t leader, uint64_t home)
{
	json_auto_t *id = fsd_hex_json(8, leader);
	const char *own = json_string_value(id), *node;
	const bool ends_outage = fsd_flag_at(unclaimed, own) || fsd_flag_at(claim, "failed_first");
	json_t *mark;
	void *next;

	if (fsd_string_at(claim, "failure") && home != leader) {
		if (!fsd_at(unclaimed, own))
			json_object_set_new(unclaimed, own, json_true());
		json_object_set_new(unclaimed, "home", fsd_hex_json(8, home));
	}
	if (!fsd_flag_at(claim, "succeeded"))
		return;
	if (ends_outage || !fsd_says_at(unclaimed, "home", own))
		json_object_del(unclaimed, "home");
	json_object_del(unclaimed, own);
	json_object_foreach_safe(unclaimed, next, node, mark)
	{
		if (json_is_true(mark) && ends_outage)
			json_object_del(unclaimed, node);
		else if (json_is_true(mark))
			json_object_set_new(unclaimed, node, json_string("alone"));
	}
}

json_t *fsd_clients_unclaimed(const struct fsd *fs, const struct rlog_status *status)
{
	const uint64_t home = fsd_clients_machine(fs);
	json_auto_t *claim = home ? leaders_fact(status, "claim") : NULL;
	json_t *all = stored_unclaimed(fs);

	fsd_clients_note_claim(all, claim, status->view.leader_id, home);
	return all;
}

/* Is it known that clients reach the leader? If nothing can show that, an operator who has had time to act is believed to have
 * brought them there. */
static bool is_leader_reached(const struct rlog_status *status, const json_t *claim,
			      const json_t *url)
{
	json_auto_t *addresses = claim ? leaders_fact(status, "address.addresses") : NULL;

	if (!claim || fsd_flag_at(claim, "succeeded"))
		return claim;
	if (fsd_says_at(url, "state", "answers"))
		return fsd_number_at(url, "term") == status->view.term &&
		       fsd_flag_at(url, "has_answered_here");
	return status->view.role == RLOG_LEADER && !json_array_size(addresses) &&
	       !fsd_says_at(url, "state", "fails") &&
	       fsd_number_at(claim, "failing_ms") >= BLIND_MS;
}

void fsd_clients_view(const struct fsd *fs, const struct rlog_status *status, const json_t *url,
		      struct fsd_placement_view *view)
{
	json_auto_t *claim = leaders_fact(status, "claim");
	json_auto_t *doubt = fsd_clients_doubt(fs, status, 0);
	const uint64_t id = is_leader_reached(status, claim, url) ? status->view.leader_id
								  : fsd_clients_machine(fs);

	view->claim = !claim				? FSD_CLAIM_NONE
		      : fsd_flag_at(claim, "succeeded") ? FSD_CLAIM_WORKS
		      : fsd_string_at(claim, "failure") ? FSD_CLAIM_FAILS
							: FSD_CLAIM_PENDING;
	view->is_claim_doubted = doubt;
	view->is_url_down = fsd_flag_at(url, "is_lasting");
	view->self.has_clients = view->self.id == id;
	for (unsigned i = 0; i < view->other_count; i++)
		view->others[i].has_clients = view->others[i].id == id;
}

/* The TCP ports on which the application or its proxy may accept clients, as a new array. */
static json_t *likely_ports(const struct rlog_status *status)
{
	json_auto_t *all = json_pack("{s:o}", "facts", fsd_facts_json(status));
	json_auto_t *leader = json_pack("{s:o}", "node", fsd_hex_json(8, status->view.leader_id));
	json_auto_t *used = fsd_uses_ports(all, leader);
	json_t *ports = json_pack("[i, i]", 80, 443);

	FSD_EACH(port, used)
		if (fsd_says_at(port, "protocol", "tcp"))
			json_array_append(ports, fsd_at(port, "port"));
	return ports;
}

/* The task: connects to the floating address. Only the leader holds that, so a connection shows where the provider sends it. */
static int try_address(void *arg)
{
	struct fsd *fs = arg;
	json_auto_t *addresses = NULL, *call = NULL, *answer = NULL;
	struct rlog_status before, after;
	bool is_reached = false;

	rlog_status(wrep_log(fs->wrep), &before);
	addresses = leaders_fact(&before, "address.addresses");
	if (!json_array_size(addresses) || before.view.term != tried_term)
		return FSD_TASK_IDLE;
	call = json_pack("{s:O, s:o}", "host", json_array_get(addresses, 0), "ports",
			 likely_ports(&before));
	answer = fsd_reach_perform(fs, call);
	FSD_EACH(outcome, fsd_at(answer, "outcomes"))
		is_reached |= fsd_number_of(outcome) >= FSD_REACH_HUNG_UP;
	rlog_status(wrep_log(fs->wrep), &after);
	if (is_reached && after.view.term == before.view.term)
		fsd_clients_place(fs, before.view.leader_id); /* after a failure, it tries again */
	return FSD_TASK_IDLE;
}

void fsd_clients_start(struct fsd *fs)
{
	fsd_task_start(&task, FSD_ON_WORKER, try_address, fs, FSD_TASK_IDLE);
}

void fsd_clients_stop(void)
{
	fsd_task_stop(&task);
}

static void written(struct wrep_op *op, int result)
{
	(void)op;
	(void)result; /* the task tries again */
	is_writing = false;
}

static void write_soon(struct fsd *fs, const char *name, const char *value)
{
	static struct wrep_op op;

	if (!value || !wrep_is_ready(fs->wrep) || atomic_exchange(&is_writing, true))
		return;
	op = (struct wrep_op){.done = written};
	if (wrep_setting_set(fs->wrep, name, value, &op) != WREP_PENDING)
		is_writing = false;
}

/* Has an operator removed --claim? No success would end "unclaimed" then. */
static bool is_claim_removed(const struct fsd_placement_view *view, bool runs)
{
	static _Atomic uint64_t expected_ms;

	if (!runs || view->claim != FSD_CLAIM_NONE || !expected_ms)
		expected_ms = rlog_clock_ms();
	return rlog_clock_ms() >= expected_ms + REMOVED_MS;
}

void fsd_clients_remember(struct fsd *fs, const struct rlog_status *status,
			  const struct fsd_placement_view *view, uint64_t running_since_ms)
{
	const struct fsd_candidate *leader = &view->self;
	json_auto_t *id = NULL, *stored = NULL, *unclaimed = NULL;
	AUTO_FREE char *text = NULL;

	for (unsigned i = 0; i < view->other_count; i++)
		if (view->others[i].is_leader)
			leader = &view->others[i];
	stored = stored_unclaimed(fs);
	if (is_claim_removed(view, running_since_ms) && json_object_size(stored))
		write_soon(fs, UNCLAIMED, "{}");
	if (!leader->is_leader || view->claim == FSD_CLAIM_NONE)
		return;
	id = fsd_hex_json(8, leader->id);
	if (leader->has_clients && leader->id != fsd_clients_machine(fs))
		write_soon(fs, SETTING, json_string_value(id));
	unclaimed = fsd_clients_unclaimed(fs, status);
	text = json_equal(stored, unclaimed) ? NULL : json_dumps(unclaimed, JSON_COMPACT);
	write_soon(fs, UNCLAIMED, text);
	if (!leader->has_clients && !view->self.is_leader && running_since_ms &&
	    rlog_clock_ms() >= running_since_ms + RELEASED_MS) {
		tried_term = status->view.term;
		fsd_task_schedule(&task, 0);
	}
}

bool fsd_clients_are_claimed(const struct rlog_status *status)
{
	json_auto_t *claim = leaders_fact(status, "claim");

	return claim;
}

int fsd_clients_try_claim(struct fsd *fs, const struct rlog_status *status)
{
	json_auto_t *claim = leaders_fact(status, "claim");
	const uint64_t now_ms = rlog_clock_ms();
	const bool is_known = !claim || now_ms < fsd_number_at(claim, "ended_ms") + FRESH_MS;

	ordered_until_ms = is_known ? 0 : now_ms + ORDER_MS;
	if (is_known)
		return !claim || fsd_flag_at(claim, "succeeded") ? 0 : -ENETUNREACH;
	rlog_stay_awake(wrep_log(fs->wrep), ORDER_MS); /* that wakes `run` */
	return -EINPROGRESS;
}

bool fsd_clients_await_claim(void)
{
	return rlog_clock_ms() < ordered_until_ms;
}

json_t *fsd_clients_refusal(const struct fsd *fs, const struct rlog_status *status)
{
	json_auto_t *claim = leaders_fact(status, "claim");
	const char *failure = fsd_string_at(claim, "last_failure");
	json_auto_t *directory = fsd_bytes_json(FSD_DIRECTORY_WORD(fs->mountpoint));

	return json_sprintf(
		"the --claim command %s on the leader, so clients would not follow a move: check the "
		"provider and the token; to move without the clients, run there: dqlitefs drain %s --force; "
		"if you have moved the address by hand, follow it with: dqlitefs transfer %s --to NODE --keep 1",
		failure ? failure : "has failed", json_string_value(directory),
		json_string_value(directory));
}

json_t *fsd_clients_doubt(const struct fsd *fs, const struct rlog_status *status, uint64_t to)
{
	json_auto_t *all = fsd_clients_unclaimed(fs, status);
	json_auto_t *leader = fsd_hex_json(8, status->view.leader_id);
	const bool is_home = fsd_says_at(all, "home", json_string_value(leader));
	char text[FSD_ERRMSG_SIZE];

	for (const struct rlog_member *m = status->members;
	     json_object_size(all) && m < status->members + status->member_count; m++) {
		json_auto_t *id = fsd_hex_json(8, m->id);
		const char *directory;

		if (!fsd_at(all, json_string_value(id)) || (!is_home && m->id != to) ||
		    !fsd_clients_are_claimed(status))
			continue;
		directory = FSD_DIRECTORY_WORD(fs->mountpoint);
		snprintf(
			text, sizeof(text),
			"the --claim command failed on %s when that last led, so clients may not follow a move: "
			"check the provider and the token there, and prove the repair with 'dqlitefs drill %.300s "
			"--all'; if only that machine is at fault, 'dqlitefs drill %.300s' moves the application to "
			"another; to move without the clients, run on the leader: dqlitefs drain %.300s --force",
			m->address, directory, directory, directory);
		return fsd_bytes_json(text);
	}
	return NULL;
}

/* See clients.h. */
#include "daemon/app/clients.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include "daemon/facts.h"
#include "daemon/settings.h"
#include "node/instance.h"
#include "node/json.h"
#include "node/values.h"
#include "rest.h"

#define SETTING "clients"
#define FRESH_MS 3000 /* for which the outcome of a call decides a move */
#define ORDER_MS 1000

static _Atomic uint64_t ordered_until_ms;
static _Atomic bool is_writing;

/* The leader's fact "claim" as a new object, or NULL. */
static json_t *leaders_claim(const struct rlog_status *status)
{
	json_auto_t *facts = NULL;

	for (unsigned i = 0; i < status->member_count; i++)
		if (status->members[i].id == status->view.leader_id)
			facts = fsd_facts_of(&status->members[i]);
	return json_incref(fsd_at(facts, "claim"));
}

uint64_t fsd_clients_machine(const struct fsd *fs)
{
	char text[FSD_SETTING_SIZE];

	return fsd_setting_get(fs, SETTING, text) ? strtoull(text, NULL, 16) : 0;
}

void fsd_clients_view(const struct fsd *fs, const struct rlog_status *status, const json_t *url,
		      struct fsd_placement_view *view)
{
	json_auto_t *claim = leaders_claim(status);
	const bool answers = fsd_says_at(url, "state", "answers") &&
			     fsd_number_at(url, "term") == status->view.term &&
			     fsd_flag_at(url, "has_answered_here");
	const uint64_t id = fsd_flag_at(claim, "succeeded") || (claim && answers)
				    ? status->view.leader_id
				    : fsd_clients_machine(fs);

	view->claim = !claim				? FSD_CLAIM_NONE
		      : fsd_flag_at(claim, "succeeded") ? FSD_CLAIM_WORKS
		      : fsd_string_at(claim, "failure") ? FSD_CLAIM_FAILS
							: FSD_CLAIM_PENDING;
	view->is_url_down = fsd_flag_at(url, "is_lasting");
	view->self.has_clients = view->self.id == id;
	for (unsigned i = 0; i < view->other_count; i++)
		view->others[i].has_clients = view->others[i].id == id;
}

static void written(struct wrep_op *op, int result)
{
	(void)op;
	(void)result; /* the task tries again */
	is_writing = false;
}

void fsd_clients_remember(struct fsd *fs, const struct fsd_placement_view *view)
{
	static struct wrep_op op;
	const struct fsd_candidate *leader = &view->self;
	json_auto_t *id = NULL;

	for (unsigned i = 0; i < view->other_count; i++)
		if (view->others[i].is_leader)
			leader = &view->others[i];
	if (!leader->is_leader || !leader->has_clients || leader->id == fsd_clients_machine(fs) ||
	    !wrep_is_ready(fs->wrep) || atomic_exchange(&is_writing, true))
		return;
	id = fsd_hex_json(8, leader->id);
	op = (struct wrep_op){.done = written};
	if (wrep_setting_set(fs->wrep, SETTING, json_string_value(id), &op) != WREP_PENDING)
		is_writing = false;
}

int fsd_clients_try_claim(struct fsd *fs, const struct rlog_status *status)
{
	json_auto_t *claim = leaders_claim(status);
	const uint64_t now_ms = rlog_clock_ms();
	/* The `run` of release 0.9.0 takes no order, so its last call counts. */
	const bool is_known =
		!fsd_at(claim, "ended_ms") || now_ms < fsd_number_at(claim, "ended_ms") + FRESH_MS;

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
	json_auto_t *claim = leaders_claim(status);
	const char *failure = fsd_string_at(claim, "last_failure");
	json_auto_t *directory = fsd_bytes_json(FSD_DIRECTORY_WORD(fs->mountpoint));

	return json_sprintf(
		"the --claim command %s on the leader, so clients would not follow a move: check the "
		"provider and the token; to move without the clients, run there: dqlitefs drain %s --force; "
		"if you have moved the address by hand, follow it with: dqlitefs transfer %s --to NODE --keep SECONDS",
		failure ? failure : "has failed", json_string_value(directory),
		json_string_value(directory));
}

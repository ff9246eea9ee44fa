/* See simforward.h. simcheck.c checks that a submission is applied at most once, and never if it was refused. Checked
 * here: the submissions of a node are applied in their order; the origin gets an open request back with its entry; and
 * after a sync a node has delivered what any node had applied before it, unless a later term has begun elsewhere. */
#include "simforward.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>

#define SYNC_ROUNDS 100	   /* between two syncs of a node, on average */
#define SWITCH_ROUNDS 8000 /* forwarding is off for about a twentieth of that */
#define URGENT_PERCENT 30
#define SINGLE_TERM_PERCENT 5

struct simforward_submission {
	unsigned origin;
	uint64_t term; /* of the origin when it submitted */
	bool is_open;
};

struct call {
	struct rlog_sync sync; /* first */
	struct node *node;
	struct wrep_log_position applied; /* the newest entry that any node had applied */
};

void simforward_start(struct node *n)
{
	if (n->sim->forwards)
		rlog_server_forward(n->server, !n->refuses_forwarded);
}

void simforward_submit(struct node *n, uint64_t number, struct rlog_request *req)
{
	struct sim *sim = n->sim;

	if (number >= sim->submission_room) {
		sim->submission_room = 2 * (number + 512);
		sim->submissions = reallocarray(sim->submissions, sim->submission_room,
						sizeof *sim->submissions);
		assert(sim->submissions != NULL);
	}
	sim->submissions[number] =
		(struct simforward_submission){n->number, n->server->raft.current_term, true};
	if (!sim->forwards || sim->quiet_time)
		return;
	req->urgent = sim_chance(&sim->random, URGENT_PERCENT);
	req->single_term = sim_chance(&sim->random, SINGLE_TERM_PERCENT);
}

void simforward_applied(struct node *n, uint64_t number, struct wrep_log_position at,
			const struct rlog_request *req)
{
	struct sim *sim = n->sim;
	struct simforward_submission *s = &sim->submissions[number];
	struct node *origin = &sim->nodes[s->origin];

	if (at.index > sim->newest.index) {
		if (number < origin->newest_submission)
			simcheck_fail(sim->check, "submission %llu of node %u comes after its %llu",
				      (unsigned long long)number, s->origin + 1,
				      (unsigned long long)origin->newest_submission);
		origin->newest_submission = number;
		sim->newest = at;
		sim->counts->delivered_first += n->led_term != at.term;
	}
	if (origin != n || !s->is_open)
		return;
	if (req == NULL)
		simcheck_fail(sim->check, "node %u applies its submission %llu without the request",
			      n->number + 1, (unsigned long long)number);
	s->is_open = false;
	sim->counts->forwarded += n->led_term != at.term;
	sim->counts->outlived += at.term > s->term;
}

void simforward_done(struct sim *sim, uint64_t number, const struct rlog_request *req)
{
	sim->submissions[number].is_open = false;
	sim->counts->unwanted += req->error == -EROFS;
	sim->ended++;
}

static void synced(struct rlog_sync *sync, int result)
{
	struct call *call = (struct call *)sync;
	const struct node *n = call->node;

	if (result == 0 && n->server->raft.current_term >= call->applied.term) {
		n->sim->counts->syncs++;
		if (n->server->delivery.index < call->applied.index)
			simcheck_fail(n->sim->check,
				      "node %u has synced to %llu, but %llu was applied",
				      n->number + 1, (unsigned long long)n->server->delivery.index,
				      (unsigned long long)call->applied.index);
	}
	n->sim->ended += result != 0;
	free(call);
}

void simforward_round(struct node *n)
{
	struct sim *sim = n->sim;
	struct call *call;

	if (!sim->forwards)
		return;
	if (!n->refuses_forwarded && !n->server->forward.is_on)
		rlog_server_forward(n->server, sim_below(&sim->random, SWITCH_ROUNDS / 20) == 0);
	else if (!sim->quiet_time && sim_below(&sim->random, SWITCH_ROUNDS) == 0)
		rlog_server_forward(n->server, false);
	if (sim_below(&sim->random, SYNC_ROUNDS) != 0)
		return;
	call = malloc(sizeof *call);
	assert(call != NULL);
	*call = (struct call){.sync.done = synced, .node = n, .applied = sim->newest};
	if (sim->now < rlog_server_synced_until(n->server))
		synced(&call->sync, 0);
	else
		rlog_server_sync(n->server, &call->sync);
}

void simforward_free(struct sim *sim)
{
	free(sim->submissions);
}

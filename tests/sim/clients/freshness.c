/* See freshness.h. The linker redirects the product's calls that decide an exception. */
#include "clients/freshness.h"

#include "base/report.h"
#include "clients/history.h"
#include "delegation/claims.h"
#include "fresh/confirmations.h"
#include "fresh/reader.h"
#include "world/fiber.h"

/* After an exception ends, the other nodes need a few messages to learn that. */
#define RETURN_NS SIM_S
#define OPEN_PATIENCE_NS (800 * SIM_MS) /* the least for which an open waits for the leader */

static struct {
	uint64_t gave_up_at;
	uint64_t apart_until_ns; /* it had no session with the leader */
	uint64_t full_at_ns;	 /* when its disk last refused a write */
	uint64_t unbarred_at_ns; /* when it last gave up a bar */
	/* As a writer: until when it has not waited for each reader, and what the product does about that. */
	uint64_t unawaited_until_ns[SIM_NODES_MAX];
	void (*changed)(void *ctx, uint64_t node, bool is_late);
} of_node[SIM_NODES_MAX];

static unsigned here(void)
{
	return sim_fiber_node(sim_self())->index;
}

void change_begin(struct change *c, bool is_pushed)
{
	*c = (struct change){.began_ns = sim_now(), .is_pushed = is_pushed};
	for (unsigned i = 0; i < sim_node_count; i++)
		c->readers |= (unsigned)sim_node_reads_fresh(&sim_nodes[i]) << i;
}

void change_acknowledge(struct change *c)
{
	c->acknowledged_at = history_now();
	c->node = here();
	for (unsigned i = 0; i < sim_node_count && c->is_pushed; i++)
		if (of_node[c->node].unawaited_until_ns[i] >= c->began_ns)
			c->readers &= ~(1U << i);
}

bool change_is_due(const struct change *c, uint64_t read_at)
{
	const unsigned node = here();

	if (!c->acknowledged_at || c->acknowledged_at > read_at || !(c->readers >> node & 1) ||
	    of_node[node].gave_up_at > read_at)
		return false;
	if (of_node[node].full_at_ns >= c->began_ns) /* the commit may wait in a backlog */
		return false;
	if (of_node[node].unbarred_at_ns >= c->began_ns)
		return false;
	return !c->is_pushed || (of_node[node].apart_until_ns < c->began_ns &&
				 of_node[c->node].apart_until_ns < c->began_ns);
}

void freshness_gave_up(void)
{
	if (sim_node_reads_fresh(&sim_nodes[here()]))
		sim_count("lookups that gave up catching up");
	of_node[here()].gave_up_at = history_now();
}

/* ---- sessions ---- */

static void note_apart(unsigned node)
{
	of_node[node].apart_until_ns = sim_now() + RETURN_NS;
}

SIM_WRAPS(wrep_sessions_tick);
uint32_t __wrap_wrep_sessions_tick(struct wrep_sessions *s, const struct rlog_contact *members,
				   unsigned count, uint64_t now_ms)
{
	const uint32_t lost = __real_wrep_sessions_tick(s, members, count, now_ms);

	for (unsigned slot = 0; slot < RLOG_MEMBERS_MAX; slot++) {
		const struct wrep_peer *p = &s->peers[slot];

		if (lost >> slot & 1)
			sim_trace("has lost the session of node %08llx",
				  (unsigned long long)p->node);
		for (unsigned i = 0; i < sim_node_count; i++)
			if (p->node == sim_nodes[i].id &&
			    (p->state == WREP_PEER_LOST || lost >> slot & 1))
				note_apart(i);
	}
	return lost;
}

/* An open does not wait while no leader answers, and waits for a limited time otherwise. */
SIM_WRAPS(wrep_claims_tick);
void __wrap_wrep_claims_tick(struct wrep_claims *c)
{
	const uint64_t heard_ms = c->session->heard_ms;

	if (!heard_ms || c->now_ms + RLOG_TICK_MS >= heard_ms + c->timeout_ms ||
	    of_node[here()].apart_until_ns == SIM_NEVER)
		note_apart(here());
	__real_wrep_claims_tick(c);
}

void freshness_opened(uint64_t waited_ns)
{
	if (waited_ns >= OPEN_PATIENCE_NS)
		note_apart(here());
}

SIM_WRAPS(wrep_space_missed);
void __wrap_wrep_space_missed(struct wrep *w)
{
	note_apart(here());
	of_node[here()].full_at_ns = sim_now();
	__real_wrep_space_missed(w);
}

/* A bar that is given up: for want of space, or for a reader of several databases. */
SIM_WRAPS(wrep_reader_unbar);
void __wrap_wrep_reader_unbar(struct wrep_db *db, bool gives_up)
{
	if (gives_up && db->is_barred)
		of_node[here()].unbarred_at_ns = sim_now();
	__real_wrep_reader_unbar(db, gives_up);
}

/* ---- late readers ---- */

static void on_changed(void *ctx, uint64_t node, bool is_late)
{
	for (unsigned i = 0; i < sim_node_count; i++)
		if (sim_nodes[i].id == node)
			of_node[here()].unawaited_until_ns[i] = is_late ? SIM_NEVER : sim_now();
	if (is_late)
		sim_count("readers that a writer gave up waiting for");
	of_node[here()].changed(ctx, node, is_late);
}

SIM_WRAPS(wrep_confirmations_new);
struct wrep_confirmations *__wrap_wrep_confirmations_new(
	unsigned patience_ms, const struct wrep_confirmation_effects *effects)
{
	struct wrep_confirmation_effects watched = *effects;

	for (unsigned i = 0; i < sim_node_count; i++)
		of_node[here()].unawaited_until_ns[i] = 0;
	of_node[here()].apart_until_ns = SIM_NEVER; /* the daemon starts, and has no session yet */
	of_node[here()].changed = effects->changed;
	watched.changed = on_changed;
	return __real_wrep_confirmations_new(patience_ms, &watched);
}

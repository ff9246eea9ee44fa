/* See freshness.h. The daemon's tick serves as the poller's clock. Besides that, only the veils' turn is watched. */
#include "clients/freshness.h"

#include <stdarg.h>
#include <stdio.h>
#include "clients/history.h"
#include "fresh/fresh.h"
#include "fresh/veil.h"
#include "reads.h"
#include "world/fiber.h"

struct suspicion {
	uint64_t at; /* 0: there is none */
	char text[512];
};

static struct watched {
	unsigned life;
	uint64_t election_ns;
	/* The last status. */
	uint64_t polled_ns, periods;
	uint64_t
		fresh_since_at; /* the first status that was fresh with these `periods`; 0: it is stale */
	/* When statuses have shown a new stale period, or one that goes on. */
	uint64_t *stale_ns;
	size_t stale_count;
	uint64_t excused_at;
	unsigned suspended_life;
	struct suspicion suspicion;
	/* The veils' last turn, and the last freeze that they have had a turn after. */
	uint64_t settled_ns, thawed_ns;
	uint64_t paused_ns, resumed_at; /* their turns before and after that freeze */
} of_node[SIM_NODES_MAX];

static unsigned here(void)
{
	return sim_fiber_node(sim_self())->index;
}

void change_begin(struct change *c)
{
	*c = (struct change){.began_ns = sim_now()};
}

void change_acknowledge(struct change *c)
{
	c->acknowledged_at = history_now();
	c->acknowledged_ns = sim_now();
	c->node = here();
	c->is_slow = c->acknowledged_ns - c->began_ns > of_node[c->node].election_ns;
}

/* A writer's node that has given no status since may have been stale too. */
static bool is_excused_by_writer(const struct change *c)
{
	const struct watched *writer = &of_node[c->node];

	if (!c->is_slow)
		return false;
	for (size_t i = writer->stale_count; i-- > 0 && writer->stale_ns[i] >= c->began_ns;)
		if (writer->stale_ns[i] <= c->acknowledged_ns + writer->election_ns)
			return true;
	return writer->polled_ns <= c->acknowledged_ns;
}

bool change_is_due(const struct change *c, uint64_t read_at)
{
	const struct watched *n = &of_node[here()];

	if (!c->acknowledged_at || c->acknowledged_at >= read_at || n->excused_at >= read_at)
		return false;
	return sim_has_strict_reads() || (n->life == sim_nodes[here()].life && n->fresh_since_at &&
					  n->fresh_since_at < read_at && !is_excused_by_writer(c));
}

void change_missed(const char *format, ...)
{
	struct suspicion *s = &of_node[here()].suspicion;
	va_list arguments;

	if (s->at)
		return;
	s->at = history_now();
	va_start(arguments, format);
	vsnprintf(s->text, sizeof(s->text), format, arguments);
	va_end(arguments);
	if (sim_has_strict_reads())
		sim_finding("with strict reads, %s", s->text);
	sim_trace("suspects: %s", s->text);
}

bool freshness_is_paused(const struct change *c, uint64_t read_at)
{
	const struct watched *n = &of_node[here()];
	const uint64_t thawed_ns = sim_thaw_time(&sim_nodes[here()]);

	if (!thawed_ns || !sim_has_strict_reads() || sim_has_cluster_locks())
		return false;
	if (n->thawed_ns != thawed_ns)
		return c->acknowledged_ns > n->settled_ns;
	return read_at < n->resumed_at && c->acknowledged_ns > n->paused_ns;
}

SIM_WRAPS(wrep_veils_settle);
int __wrap_wrep_veils_settle(struct wrep *w, bool *has_lifted)
{
	struct watched *n = &of_node[here()];
	const uint64_t began_ns = sim_now(), thawed_ns = sim_thaw_time(&sim_nodes[here()]);
	const int again_ms = __real_wrep_veils_settle(w, has_lifted);

	if (n->thawed_ns != thawed_ns) {
		n->thawed_ns = thawed_ns;
		n->paused_ns = n->settled_ns;
		n->resumed_at = history_now();
	}
	n->settled_ns = began_ns;
	return again_ms;
}

bool freshness_was_suspended(void)
{
	return of_node[here()].suspended_life == sim_nodes[here()].life;
}

void freshness_excuse(void)
{
	if (!sim_has_strict_reads())
		of_node[here()].excused_at = history_now();
}

static void poll_status(struct wrep *w)
{
	struct watched *n = &of_node[here()];
	const uint64_t asked_at = history_now(), asked_ns = sim_now();
	const unsigned election_ms = w->config.log.election_timeout_ms;
	struct wrep_reads_status status;
	bool is_same;

	wrep_reads_status(w, &status);
	if (status.last_cause == WREP_STALE_LATE)
		n->suspended_life = sim_nodes[here()].life;
	if (status.staleness == WREP_STALE_NO_SPACE && !sim_nodes[here()].full_since)
		sim_finding("node %u is stale for a full disk, but has always had space", here());
	is_same = n->life == sim_nodes[here()].life && n->periods == status.stale_periods;
	if (!is_same || status.staleness) {
		if (n->fresh_since_at) {
			sim_trace("has become stale: cause %d", status.last_cause);
			sim_count("nodes that declared themselves stale");
		}
		if (n->stale_count % 256 == 0)
			n->stale_ns = sim_realloc(n->stale_ns,
						  (n->stale_count + 256) * sizeof(*n->stale_ns));
		n->stale_ns[n->stale_count++] = sim_now();
		n->fresh_since_at = n->suspicion.at = 0;
	}
	if (!status.staleness && !n->fresh_since_at) {
		sim_trace("is fresh");
		n->fresh_since_at = history_now();
	}
	n->life = sim_nodes[here()].life;
	n->election_ns = (election_ms ? election_ms : RLOG_ELECTION_TIMEOUT_MS) * SIM_MS;
	n->periods = status.stale_periods;
	n->polled_ns = asked_ns;
	if (n->suspicion.at && n->suspicion.at < asked_at)
		sim_finding("%s", n->suspicion.text);
}

SIM_WRAPS(wrep_fresh_tick);
void __wrap_wrep_fresh_tick(struct wrep *w)
{
	__real_wrep_fresh_tick(w);
	if (sim_nodes[here()].wrep == w)
		poll_status(w);
}

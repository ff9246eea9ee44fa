/* Half of the runs change settings (../seeds.h). `--set settings=1` or `=0` forces that.
 *
 * A model follows the committed entries, and keeps every revision of the settings. Each value begins with the number of its
 * change, so it is unique. The values can outgrow their room. Checked against the model:
 *
 *  - An acknowledged change has taken effect, and its node's host has been told. A refused change never takes effect. No change
 *    is committed twice.
 *  - A node that has delivered an entry shows the settings of that index or later ones, also after a restart or a snapshot transfer.
 *  - A host is never told an older value than before, even while its restarted node replays the log.
 *  - After the faults, every member can change a setting. All end with the last values, and so do a recovered node and a
 *    restored archive.
 */
#include "world/settings.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include "cluster_settings.h"
#include "record/entry.h"
#include "seeds.h"
#include "world/node.h"

#define NAMES 6
#define SETTERS 2
#define HEAD_BYTES 16 /* of the room, for each name */
#define LOOK_NS (100 * SIM_MS)
#define COMMIT_TIMEOUT_NS (10 * SIM_S - SIM_MS) /* of a gentle run, less the clock's rounding */
#define AGREEMENT_NS (30 * SIM_S)

static const char *const names[NAMES] = {"a", "ab", "b", "top.mode", "top.owner", "maintenance"};

struct change {
	struct wrep_op op; /* first */
	struct change *older;
	unsigned name;
	char value[WREP_SETTING_SIZE]; /* empty: a removal */
	int result;		       /* WREP_PENDING until it is answered */
	bool is_committed, took_effect;
	uint64_t
		follows; /* the entry before it; until it is committed, the last one at its submission */
	uint64_t submitted_ns;
};

struct revision {
	uint64_t index;
	const char *values[NAMES]; /* NULL: never set */
};

static struct change *last_change;
static struct revision *revisions; /* the first is empty; NULL in a run without settings */
static size_t revision_count;
static uint64_t last_index;
static struct sim_fiber *setters[SETTERS];

/* What each node's host was last told. */
static struct host {
	uint64_t id;
	unsigned life;
	size_t revision_of[NAMES]; /* the earliest that explains it */
	uint64_t delivered;	   /* its node's last entry */
} hosts[SIM_NODES_MAX];

/* ---- the model ---- */

static const char *value_in(size_t revision, unsigned name)
{
	return revisions[revision].values[name] ? revisions[revision].values[name] : "";
}

static void add_revision(const struct revision *r)
{
	revisions = sim_realloc(revisions, (revision_count + 1) * sizeof *revisions);
	revisions[revision_count++] = *r;
}

static bool fits(const struct revision *r)
{
	size_t bytes = 0;

	for (unsigned i = 0; i < NAMES; i++)
		if (r->values[i])
			bytes += HEAD_BYTES + strlen(names[i]) + strlen(r->values[i]);
	return bytes <= WREP_XATTR_ROOM;
}

static bool is_refused(const struct change *c)
{
	return c->result < 0 && c->result != -EIO;
}

/* The change of this name and value that may still be committed, or NULL. */
static struct change *find_open(const char *name, const void *value, size_t len)
{
	for (struct change *c = last_change; c; c = c->older)
		if (!c->is_committed && !is_refused(c) && !strcmp(names[c->name], name) &&
		    strlen(c->value) == len && (!len || !memcmp(c->value, value, len)))
			return c;
	return NULL;
}

void sim_settings_committed(uint64_t index, const struct rlog_buf *buf)
{
	const uint64_t previous = last_index;
	struct revision next;
	struct wrep_entry e;
	struct change *c;

	if (!revisions || index <= last_index)
		return;
	last_index = index;
	if (wrep_entry_decode(buf, &e) || !wrep_entry_is_setting(&e))
		return;
	c = find_open(e.name, e.xattr.value, e.xattr.bytes);
	if (!c)
		sim_finding("entry %" PRIu64 " has a refused or repeated change of the setting %s",
			    index, e.name);
	next = revisions[revision_count - 1];
	next.index = index;
	next.values[c->name] = c->value;
	c->is_committed = true;
	c->follows = previous;
	c->took_effect = fits(&next);
	if (c->took_effect)
		add_revision(&next);
	else
		sim_count("settings: changes without room");
}

/* ---- what the nodes show ---- */

/* The first revision from `least` on that has this value. A finding if there is none. */
static size_t explain(const char *who, unsigned name, const char *value, size_t least)
{
	for (size_t r = least; r < revision_count; r++)
		if (!strcmp(value_in(r, name), value))
			return r;
	sim_finding("%s has the setting %s=\"%.8s\", but needs \"%.8s\" of index %" PRIu64
		    " or a later value",
		    who, names[name], value, value_in(least, name), revisions[least].index);
}

static size_t read_setting(const char *who, struct wrep *w, unsigned name, size_t least)
{
	char value[WREP_SETTING_SIZE];

	wrep_setting_get(w, names[name], value);
	return explain(who, name, value, least);
}

void sim_settings_delivered(struct wrep *w, uint64_t index)
{
	size_t due = revision_count - 1;

	hosts[sim_machine()->node->index].delivered = index;
	if (!revisions)
		return;
	while (revisions[due].index > index)
		due--;
	read_setting("the node", w, (unsigned)sim_below(NAMES), due);
}

void sim_settings_announced(void *ctx, struct wrep *w)
{
	const struct sim_node *node = sim_machine()->node;
	struct host *host = &hosts[node->index];

	if (!revisions)
		return;
	if (host->id != node->id)
		*host = (struct host){.id = node->id};
	for (unsigned i = 0; i < NAMES; i++) {
		const size_t seen = read_setting("the host", w, i, host->revision_of[i]);

		/* Another thread may have been told meanwhile. */
		host->revision_of[i] = MAX(host->revision_of[i], seen);
	}
	host->life = node->life;
}

static const char *told_value(const struct sim_node *node, unsigned name)
{
	const struct host *host = &hosts[node->index];

	return value_in(host->life == node->life ? host->revision_of[name] : 0, name);
}

static void read_last_values(struct sim_node *node, void *last)
{
	for (unsigned i = 0; i < NAMES; i++)
		read_setting("at the end, the node", node->wrep, i, ((size_t *)last)[i]);
}

void sim_settings_check(struct sim_node *node)
{
	const uint64_t until = sim_now() + AGREEMENT_NS;
	size_t last[NAMES]; /* a change with an unknown outcome may still commit during the check */

	if (!revisions)
		return;
	for (unsigned i = 0; i < NAMES; i++) {
		while (sim_now() < until &&
		       strcmp(told_value(node, i), value_in(revision_count - 1, i)) != 0)
			sim_sleep(LOOK_NS);
		last[i] = revision_count - 1;
		explain("at the end, a host", i, told_value(node, i), last[i]);
	}
	while (!sim_node_visit(node, read_last_values, last))
		sim_sleep(LOOK_NS);
}

/* ---- changes ---- */

static void answered(struct wrep_op *op, int result)
{
	((struct change *)op)->result = result;
	sim_wake(op);
}

/* The limit in cluster_settings.h: the node has got a snapshot, or has waited in vain for the entries before the change. */
static bool has_lagged(const struct sim_node *node, const struct change *c)
{
	const struct sim_daemon *d = &sim_daemons[node->index];

	return d->installed_ns >= c->submitted_ns ||
	       (hosts[node->index].delivered < c->follows &&
		sim_now() - c->submitted_ns >= COMMIT_TIMEOUT_NS);
}

static void check_answer(const struct sim_node *node, const struct change *c)
{
	const bool lacked_room = c->result == -ENOSPC && c->is_committed;
	const bool missed_outcome = c->result == -EIO && has_lagged(node, c);
	/* A node that installs a snapshot refuses what it has not sent yet. */
	const bool met_snapshot =
		c->result == -EROFS && sim_daemons[node->index].installed_ns >= c->submitted_ns;

	sim_trace("the setting %s=\"%.8s\": %s", names[c->name], c->value, strerror(-c->result));
	if (c->took_effect ? is_refused(c) : !c->result)
		sim_finding("a change of the setting %s has %s effect, but its answer is: %s",
			    names[c->name], c->took_effect ? "taken" : "no", strerror(-c->result));
	if (c->result && !lacked_room && !missed_outcome && !met_snapshot &&
	    sim_node_is_undisturbed(node))
		sim_finding("a setting cannot be changed on a node that has a majority: %s",
			    strerror(-c->result));
	sim_count(c->result ? "settings: changes that failed" : "settings: changes acknowledged");
}

static void submit(struct sim_node *node, void *arg)
{
	struct change *c = arg;
	const bool had_caught_up = hosts[node->index].life == node->life;
	size_t own = revision_count;
	int rv;

	/* Removals look alike, so the model could not tell two open ones apart. */
	if (find_open(names[c->name], c->value, strlen(c->value)))
		return;
	c->submitted_ns = sim_now();
	c->follows = last_index;
	c->older = last_change;
	last_change = c;
	rv = wrep_setting_set(node->wrep, names[c->name], c->value, &c->op);
	if (rv != WREP_PENDING)
		c->result = rv;
	while (c->result == WREP_PENDING)
		sim_block(c, SIM_NEVER);
	check_answer(node, c);
	if (c->result)
		return;
	while (revisions[own].values[c->name] != c->value)
		own++;
	read_setting("after its change, the node", node->wrep, c->name, own);
	if (had_caught_up && sim_node_is_undisturbed(node))
		explain("after its change, the host", c->name, told_value(node, c->name), own);
}

/* Returns the answer, or WREP_PENDING if there was none. */
static int change_any(struct sim_node *node)
{
	static unsigned number;
	struct change *c = sim_alloc(sizeof *c);
	const int len = sim_one_in(3) ? (int)sim_below(40) : WREP_SETTING_SIZE - 1;

	c->op.done = answered;
	c->name = (unsigned)sim_below(NAMES);
	c->result = WREP_PENDING;
	if (!sim_one_in(6))
		snprintf(c->value, sizeof c->value, "%-*u", len, ++number);
	sim_node_visit(node, submit, c);
	return c->result;
}

static void setter_main(void *unused)
{
	const uint64_t pause_ns = (50 * SIM_MS) << sim_below(7);

	for (; sim_in_trouble(); sim_sleep(sim_below(pause_ns)))
		change_any(&sim_nodes[sim_below(sim_node_count)]);
}

void sim_settings_begin(void)
{
	if (!sim_setting("settings", sim_seed() >= SIM_FIRST_SETTINGS_SEED && sim_one_in(2)))
		return;
	add_revision(&(struct revision){0});
	for (unsigned i = 0; i < SETTERS; i++)
		setters[i] = sim_spawn(NULL, "setter", setter_main, NULL);
}

void sim_settings_finish(void)
{
	if (!revisions)
		return;
	for (unsigned i = 0; i < SETTERS; i++)
		sim_join(setters[i]);
	/* First, because another change would tell each host what it has missed. */
	for (unsigned i = 0; i < sim_node_count; i++)
		sim_settings_check(&sim_nodes[i]);
	for (unsigned i = 0; i < sim_node_count; i++)
		while (change_any(&sim_nodes[i]))
			sim_sleep(LOOK_NS);
}

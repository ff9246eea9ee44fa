/* The rules are in history.h. */
#include "clients/history.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include "clients/sys.h"

static const char *const outcome_words[] = {
	[OUTCOME_OPEN] = "not committed",
	[OUTCOME_UNKNOWN] = "unknown",
	[OUTCOME_ACKNOWLEDGED] = "acknowledged",
	[OUTCOME_REFUSED] = "refused",
};

static struct version **versions; /* by id */
static uint32_t last_id;

uint64_t history_now(void)
{
	static uint64_t now;

	return ++now;
}

enum outcome outcome_of_errno(int rv)
{
	if (!rv)
		return OUTCOME_ACKNOWLEDGED;
	return rv == -EIO || rv == -ENOTCONN || rv == -EINTR || rv == -ETIMEDOUT ? OUTCOME_UNKNOWN
										 : OUTCOME_REFUSED;
}

static bool may_have_happened(enum outcome outcome)
{
	return outcome == OUTCOME_UNKNOWN || outcome == OUTCOME_ACKNOWLEDGED;
}

static bool is_before(uint64_t moment, uint64_t other)
{
	return moment && moment < other;
}

/* ---- names ---- */

void timeline_init(struct timeline *t, const char *path)
{
	snprintf(t->path, sizeof(t->path), "%s", path);
	t->known = generation_begin(t, true);
	t->known->outcome = OUTCOME_ACKNOWLEDGED;
}

struct generation *timeline_find(const struct timeline *t, unsigned serial)
{
	struct generation *g = t->newest;

	while (g && g->serial != serial)
		g = g->previous;
	return g;
}

static struct generation *newest_void(const struct timeline *t)
{
	struct generation *g = t->newest;

	while (!g->is_void || !may_have_happened(g->outcome))
		g = g->previous;
	return g;
}

bool timeline_may_be_void(const struct timeline *t)
{
	return newest_void(t)->serial >= t->known->serial;
}

struct generation *generation_begin(struct timeline *t, bool is_void)
{
	struct generation *g = sim_alloc(sizeof(*g));

	g->previous = t->newest;
	g->timeline = t;
	g->serial = t->newest ? t->newest->serial + 1 : 0;
	g->is_void = is_void;
	change_begin(&g->change);
	return t->newest = g;
}

static void generation_show(struct generation *g)
{
	const unsigned node = process_node()->index;

	if (g->serial > g->timeline->known->serial)
		g->timeline->known = g;
	for (g = g->previous; g && !g->superseded_at[node]; g = g->previous)
		g->superseded_at[node] = history_now();
}

void generation_end(struct generation *g, enum outcome outcome)
{
	sim_trace("%s: generation %u is %s", g->timeline->path, g->serial, outcome_words[outcome]);
	g->outcome = outcome;
	if (outcome == OUTCOME_REFUSED && g->was_seen)
		sim_finding("%s: generation %u was refused, but has been seen", g->timeline->path,
			    g->serial);
	if (outcome != OUTCOME_ACKNOWLEDGED)
		return;
	sim_count("creations, replacements and removals acknowledged");
	change_acknowledge(&g->change);
	generation_show(g);
	for (g = g->previous; g && !g->replaced_at; g = g->previous)
		g->replaced_at = history_now();
}

/* A node that lags then skips what was committed before, also an overwrite (docs/reference/consistency.md). */
static bool is_replaced_since(const struct generation *g, uint64_t opened_at)
{
	for (const struct generation *later = g->timeline->newest; later != g;
	     later = later->previous)
		if (later->outcome == OUTCOME_UNKNOWN || later->change.acknowledged_at >= opened_at)
			return true;
	return false;
}

static void check_generation_is_fresh(const struct generation *g, uint64_t opened_at)
{
	const struct timeline *t = g->timeline;

	if (!sim_has_strict_reads() && !t->is_regular && is_replaced_since(g, opened_at))
		return;
	for (const struct generation *later = t->newest; later != g; later = later->previous)
		if (change_is_due(&later->change, opened_at))
			change_missed(
				"%s is stale on node %u: it shows generation %u, after node %u "
				"has acknowledged %u",
				t->path, process_node()->index, g->serial, later->change.node,
				later->serial);
}

bool generation_may_show(const struct generation *g, uint64_t opened_at)
{
	return !is_before(g->superseded_at[process_node()->index], opened_at);
}

void generation_seen(struct generation *g, uint64_t opened_at)
{
	const unsigned node = process_node()->index;

	if (!may_have_happened(g->outcome))
		sim_finding("%s: node %u shows generation %u, which is %s", g->timeline->path, node,
			    g->serial, outcome_words[g->outcome]);
	if (!generation_may_show(g, opened_at))
		sim_finding("%s: node %u has gone back to generation %u", g->timeline->path, node,
			    g->serial);
	check_generation_is_fresh(g, opened_at);
	g->was_seen = true;
	generation_show(g);
}

bool timeline_may_show_void(const struct timeline *t, uint64_t opened_at)
{
	return generation_may_show(newest_void(t), opened_at);
}

void void_seen(struct timeline *t, uint64_t opened_at)
{
	if (!timeline_may_show_void(t, opened_at))
		sim_finding("%s is absent or empty on node %u, which had shown its content",
			    t->path, process_node()->index);
	check_generation_is_fresh(newest_void(t), opened_at);
}

/* ---- versions ---- */

static const char *path_of(const struct version *v)
{
	return v->generation->timeline->path;
}

struct version *version_begin(struct generation *g, struct version *parent, uint64_t began_at)
{
	struct version *v = sim_alloc(sizeof(*v));

	v->id = ++last_id;
	v->generation = g;
	v->parent = parent;
	v->began_at = began_at;
	change_begin(&v->change);
	v->node = process_node()->index;
	v->life = process_node()->life;
	if (parent)
		memcpy(v->rows, parent->rows, sizeof(v->rows));
	if (v->id % 1024 == 1)
		versions = sim_realloc(versions, (v->id + 1024) * sizeof(*versions));
	sim_trace("%s: version %u begins, on %u", path_of(v), v->id, parent ? parent->id : 0);
	return versions[v->id] = v;
}

struct version *version_find(int64_t id)
{
	return id > 0 && id <= last_id ? versions[id] : NULL;
}

void version_confirm(struct version *v)
{
	struct generation *g;

	if (!v || v->is_confirmed)
		return;
	g = v->generation;
	version_confirm(v->parent);
	if (v->is_confirmed) /* through the partner of an ancestor */
		return;
	if (!may_have_happened(v->outcome))
		sim_finding("%s: version %u has taken effect, but is %s", path_of(v), v->id,
			    outcome_words[v->outcome]);
	if (g->tip != v->parent)
		sim_finding("%s: a transaction is lost: versions %u and %u both follow version %u",
			    path_of(v), v->parent ? v->parent->next->id : g->tip->id, v->id,
			    v->parent ? v->parent->id : 0);
	v->is_confirmed = true;
	if (v->parent)
		v->parent->next = v;
	g->tip = v;
	version_confirm(v->partner);
}

static bool may_be_replaced(const struct generation *g)
{
	const struct generation *later = g->timeline->newest;

	while (later != g && !may_have_happened(later->outcome))
		later = later->previous;
	return later != g;
}

/* A node that lags skips the transactions of a database that the log has replaced since. Until the replacement is applied, it
 * shows the other half of such a transaction alone (docs/reference/sqlite.md). */
static void version_show(struct version *v, unsigned node)
{
	for (; v && !v->seen_at[node]; v = v->parent) {
		v->seen_at[node] = history_now();
		if (v->partner && !may_be_replaced(v->partner->generation))
			version_show(v->partner, node);
	}
}

/* May the node show `v` without having learned that it is replicated? */
static bool is_early_on(const struct version *v, const struct sim_node *node)
{
	return (v->is_early || (v->committer && process_is_killed(v->committer))) &&
	       v->node == node->index && v->life == node->life;
}

/* Does seeing `v` on this node prove that it is replicated? */
static bool is_proved(const struct version *v, const struct sim_node *node)
{
	return v->is_confirmed || !(v->is_revocable || is_early_on(v, node));
}

/* The rename that may have taken the generation's file away, before anything else has surely replaced it; or NULL. */
static struct generation *rename_of(const struct generation *g)
{
	struct generation *found = NULL;

	for (struct generation *later = g->timeline->newest; later != g; later = later->previous)
		if (later->renamed_to ? may_have_happened(later->outcome)
				      : later->outcome == OUTCOME_ACKNOWLEDGED)
			found = later->renamed_to ? later : NULL;
	return found;
}

/* Only a node that lacks the rename can commit to a database that has lost its name. */
static void judge_late_commit(const struct version *v)
{
	struct generation *rename = rename_of(v->generation);

	if (!rename || !generation_may_show(v->generation, v->began_at))
		sim_finding("%s: version %u was acknowledged in a database that had been replaced",
			    path_of(v), v->id);
	if (change_is_due(&rename->change, v->began_at))
		change_missed("%s: version %u was acknowledged on a fresh node after a rename",
			      path_of(v), v->id);
	rename->has_late_commit = true;
	sim_count("commits that followed a renamed database");
}

void version_end(struct version *v, enum outcome outcome)
{
	sim_trace("%s: version %u is %s", path_of(v), v->id, outcome_words[outcome]);
	v->outcome = outcome;
	if (outcome == OUTCOME_REFUSED && v->is_confirmed)
		sim_finding("%s: version %u was refused, but has been seen", path_of(v), v->id);
	if (outcome != OUTCOME_ACKNOWLEDGED)
		return;
	v->is_revocable = false;
	if (v->is_early)
		return;
	if (is_before(v->generation->replaced_at, v->began_at))
		judge_late_commit(v);
	version_confirm(v);
	change_acknowledge(&v->change);
	/* A database that was removed during the commit keeps its previous content for old connections (docs/reference/sqlite.md). */
	if (!v->generation->replaced_at)
		version_show(v, v->node);
}

static void check_version_is_fresh(const struct version *v, uint64_t began_at, const char *remark)
{
	if (!sim_has_strict_reads() && may_be_replaced(v->generation))
		return;
	for (const struct version *later = v->next; later; later = later->next) {
		if (!change_is_due(&later->change, began_at))
			continue;
		if (freshness_is_paused(&later->change, began_at))
			sim_count("known limit: a read came before its paused daemon");
		else
			change_missed(
				"%s is stale on node %u: it shows version %u, after node %u has "
				"acknowledged %u%s",
				path_of(v), process_node()->index, v->id, later->node, later->id,
				remark);
	}
	if (v->change.node != process_node()->index && change_is_due(&v->change, began_at))
		sim_count("fresh reads of another node's commit");
}

/* A connection that shares the read lock of its process makes no lock call (docs/reference/consistency.md). It may read old rows
 * on a disturbed node in the mode `single`, or once the applier has hung on its disk. `--set shared-locks=1` excuses neither. */
static void check_under_shared_lock(const struct version *v, uint64_t began_at)
{
	const struct sim_node *node = process_node();
	const bool is_healthy = sim_node_is_undisturbed(node) && !sim_has_sickness();

	if (sim_setting("shared-locks",
			is_healthy || (!sim_only_leader_writes() && !sim_node_disk_has_hung(node))))
		check_version_is_fresh(v, began_at,
				       "; the read may share an older lock of its process");
	else if (v->next && change_is_due(&v->next->change, began_at))
		sim_count("known limit: a stale read under an older lock of its process");
}

void version_seen(struct version *v, uint64_t began_at)
{
	version_seen_under_lock(v, began_at, began_at);
}

void version_seen_under_lock(struct version *v, uint64_t began_at, uint64_t locked_at)
{
	const struct sim_node *node = process_node();
	const struct version *seen = v;

	sim_trace("%s: sees version %u", path_of(v), v->id);
	if (!may_have_happened(v->outcome))
		sim_finding("%s: node %u shows version %u, which is %s", path_of(v), node->index,
			    v->id, outcome_words[v->outcome]);
	while (v && !is_proved(v, node))
		v = v->parent;
	if (!v)
		return;
	version_confirm(v);
	if (v->next && is_before(v->next->seen_at[node->index], began_at))
		sim_finding("%s: node %u shows version %u, but had shown the later version %u",
			    path_of(v), node->index, seen->id, v->next->id);
	check_version_is_fresh(v, locked_at, "");
	if (sim_has_strict_reads() && locked_at < began_at)
		check_under_shared_lock(v, began_at);
	/* If the outcome stays unknown, its node shows the previous state again until it learns more (docs/reference/sqlite.md). */
	while (v && is_early_on(v, node) && !sim_is_gentle())
		v = v->parent;
	version_show(v, node->index);
}

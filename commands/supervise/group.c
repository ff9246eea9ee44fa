/* See group.h. The memory has "containers" as in engine.c: those of all members. */
#include "supervise/group.h"

#include <errno.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include "scope.h"
#include "supervise/base/step.h"
#include "supervise/containers/engine.h"
#include "supervise/systemd/unit.h"

#define MEMBERS_MAX FSD_INSTANCE_PIDS

/* Gives the member the group's current settings, and returns it. */
static struct fsd_workload *briefed(const struct fsd_workload *w, struct fsd_workload *member)
{
	const size_t from = offsetof(struct fsd_workload, engine);

	memcpy((char *)member + from, (const char *)w + from,
	       offsetof(struct fsd_workload, is_found) - from);
	member->traits = NULL;
	return member;
}

/* Returns `rv`. After a failure, the group has the member's error. */
static int pass_up(struct fsd_workload *w, const struct fsd_workload *member, int rv)
{
	return rv ? fsd_step_fail_as(w, rv, member) : 0;
}

/* Calls `act` for each member, the last first. Continues after a failure, so that one member cannot keep the others running. */
static int for_all_in_reverse(struct fsd_workload *w, int (*act)(struct fsd_workload *member))
{
	int result = 0;

	for (size_t i = w->member_count; i-- > 0;) {
		const int rv = act(briefed(w, &w->members[i]));

		if (rv)
			result = pass_up(w, &w->members[i], rv);
	}
	return result;
}

static void collect_containers(struct fsd_workload *w)
{
	json_t *all = json_array();

	FSD_EACH_MEMBER(member, w)
		json_array_extend(all, fsd_engine_containers(member));
	json_object_set_new(w->memory, "containers", all);
}

/* ---- finding ------------------------------------------------------------------------------------ */

void fsd_group_close(struct fsd_workload *w)
{
	for (size_t i = 0; i < w->member_count; i++)
		fsd_kind_forget(&w->members[i]);
	fsd_strv_clear(&w->names);
	free(w->members);
	w->members = NULL;
	w->member_count = 0;
}

/* Is `found` a member already? Then it is merged: a service with its socket, or two names of one unit or container. */
static bool is_absorbed(struct fsd_workload *w, const struct fsd_workload *found)
{
	FSD_EACH_MEMBER(member, w)
		if (w->kind->is_container ? !strcmp(member->id, found->id)
					  : fsd_unit_absorb(member, found))
			return true;
	return false;
}

static int add_member(struct fsd_workload *w, const char *name, enum fsd_membership membership)
{
	struct fsd_workload *member = &w->members[w->member_count];
	int rv;

	if (w->member_count == MEMBERS_MAX)
		return fsd_step_fail(w, -EINVAL,
				     "an application can have at most %d units or containers",
				     MEMBERS_MAX);
	*member = (struct fsd_workload){.kind = w->kind->is_container ? &fsd_kind_container
								      : &fsd_kind_unit,
					.name = name,
					.membership = membership};
	rv = pass_up(w, member, fsd_kind_find(briefed(w, member)));
	member->name = member->id;
	w->engine = member->engine;
	if (!rv && membership == FSD_NAMED)
		fsd_strv_add_once(&w->names, member->id);
	if (rv || is_absorbed(w, member))
		fsd_kind_forget(member);
	else
		w->member_count++;
	return rv;
}

static int add_named(struct fsd_workload *w, const char *name)
{
	AUTO_STRV const char **parts = NULL;
	int rv = !w->kind->is_container && fsd_unit_is(name, ".target")
			 ? fsd_unit_parts(w, name, &parts)
			 : 0;

	for (size_t i = 0; !rv && parts && parts[i]; i++)
		rv = add_member(w, parts[i], FSD_PART_OF_TARGET);
	return rv ? rv : add_member(w, name, FSD_NAMED);
}

static void describe(struct fsd_workload *w)
{
	AUTO_FREE char *id = fsd_strv_join(w->names, " + ");

	snprintf(w->id, sizeof(w->id), "%s", id);
	FSD_EACH_MEMBER(member, w) {
		w->user = member == w->members || w->user == member->user ? member->user
									  : FSD_UNKNOWN_USER;
		w->has_dynamic_user |= member->has_dynamic_user;
	}
	collect_containers(w);
}

static int find(struct fsd_workload *w)
{
	AUTO_STRV const char **names = fsd_strv_split(w->name, "\n");
	int rv = 0;

	fsd_group_close(w);
	if (fsd_strv_length(names) < 2 && strchr(w->name, '\n'))
		return fsd_step_fail(w, -EINVAL, "'' is no name of an application");
	w->members = calloc(MEMBERS_MAX, sizeof(*w->members));
	if (!w->members)
		return fsd_step_fail(w, -ENOMEM, "out of memory");

	for (size_t i = 0; !rv && names && names[i]; i++) {
		rv = add_named(w, names[i]);
		if (rv == -ENOENT && w->skips_missing) {
			fsd_step_warn(w, "continuing without %s, which this machine lacks.",
				      names[i]);
			rv = 0;
		}
	}
	if (rv || !w->member_count) {
		fsd_group_close(w);
		return rv ? rv : -ENOENT;
	}
	describe(w);
	return 0;
}

/* ---- judging ------------------------------------------------------------------------------------ */

static int survey_containers(struct fsd_workload *w)
{
	return fsd_kind_container.survey(w);
}

/* Checks each member. Not every container needs the directory, so their binds are judged together. */
static int check(struct fsd_workload *w)
{
	FSD_EACH_MEMBER(member, w) {
		const int rv = member->kind->check ? member->kind->check(briefed(w, member)) : 0;

		if (rv)
			return pass_up(w, member, rv);
	}
	return w->kind->is_container ? fsd_kind_container.check(w) : 0;
}

static int prove(struct fsd_workload *w, struct fsd_fingerprint *f)
{
	int rv = check(w);

	for (size_t i = 0; !rv && i < w->member_count; i++) {
		struct fsd_workload *member = briefed(w, &w->members[i]);

		if (!json_object_get(w->answers, member->id))
			json_object_set_new(w->answers, member->id, json_object());
		member->answers = json_object_get(w->answers, member->id);
		rv = pass_up(w, member, member->kind->prove(member, f));
	}
	return rv;
}

/* Merges a member's state into the group's. The cause names only the member, because it is too short for the reason too. */
static void add_sight(struct fsd_instance_state *all, const struct fsd_instance_state *one,
		      const char *id)
{
	struct fsd_part_state *part = &all->parts[all->part_count++];

	*part = (struct fsd_part_state){.phase = one->phase,
					.instance = one->instance,
					.is_brief = one->is_brief,
					.restarts_itself = one->restarts_itself,
					.was_restarted = one->was_restarted,
					.is_overdue = one->is_overdue};
	snprintf(part->name, sizeof(part->name), "%.*s", NAME_MAX, id);
	all->is_overdue |= one->is_overdue;
	if (one->phase > all->phase) {
		all->phase = one->phase;
		snprintf(all->cause, sizeof(all->cause), "%.25s failed", id);
	}
	all->is_gone &= one->is_gone;
	all->is_held &= one->is_held;
	all->is_timed |= one->is_timed;
	all->instance += one->instance;
	for (unsigned i = 0; i < one->pid_count && all->pid_count < FSD_INSTANCE_PIDS; i++)
		all->pids[all->pid_count++] = one->pids[i];
}

static int look(struct fsd_workload *w, struct fsd_instance_state *out)
{
	*out = (struct fsd_instance_state){.is_gone = true, .is_held = true, .instance = 1};
	FSD_EACH_MEMBER(member, w) {
		struct fsd_instance_state observed;
		const int rv = fsd_workload_look(briefed(w, member), &observed);

		if (rv)
			return pass_up(w, member, rv);
		add_sight(out, &observed, member->id);
	}
	collect_containers(w);
	return 0;
}

/* ---- changing ----------------------------------------------------------------------------------- */

/* Starts the members. For a proxy, only a job's failure keeps the later ones down: it restarts the others. */
static int start(struct fsd_workload *w)
{
	int rv = check(w);

	for (size_t i = 0; !rv && i < w->member_count; i++) {
		struct fsd_workload *member = briefed(w, &w->members[i]);

		rv = pass_up(w, member, member->kind->start(member));
		if (rv == -EIO && w->cancel_fd && !fsd_unit_is_oneshot(member)) {
			fsd_log('W', "dqlitefs: %s", w->error);
			rv = 0;
		}
	}
	return rv;
}

static int start_part(struct fsd_workload *w, const char *name)
{
	FSD_EACH_MEMBER(member, w)
		if (!strcmp(member->id, name))
			return pass_up(w, member,
				       member->kind->start_part(briefed(w, member), name));
	return 0;
}

static int stop(struct fsd_workload *w)
{
	return for_all_in_reverse(w, fsd_workload_stop);
}

static int kill_all(struct fsd_workload *w)
{
	return for_all_in_reverse(w, w->members->kind->kill);
}

static int hold(struct fsd_workload *w)
{
	return for_all_in_reverse(w, w->members->kind->hold);
}

static int release(struct fsd_workload *w)
{
	return for_all_in_reverse(w, w->members->kind->release);
}

#define OF_EVERY_GROUP                                                                            \
	.find = find, .check = check, .prove = prove, .look = look, .start = start, .stop = stop, \
	.start_part = start_part, .kill = kill_all, .hold = hold, .release = release

static const struct fsd_workload_kind units = {OF_EVERY_GROUP};
static const struct fsd_workload_kind containers = {OF_EVERY_GROUP, .is_container = true,
						    .survey = survey_containers};

const struct fsd_workload_kind *fsd_group_kind_for(const struct fsd_workload *w)
{
	const bool has_several = strchr(w->name, '\n');

	if (w->kind == &fsd_kind_unit && (has_several || fsd_unit_is(w->name, ".target")))
		return &units;
	return w->kind == &fsd_kind_container && has_several ? &containers : w->kind;
}

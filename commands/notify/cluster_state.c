/* See cluster_state.h. */
#include "notify/cluster_state.h"

#include <string.h>
#include <sys/param.h>
#include <xxhash.h>
#include "base/strv.h"
#include "client/client.h"
#include "conditions/inquiry.h"

#define FAILED "notify-failed"
#define UNKNOWN "verdict-unknown"
/* A notifier without facts cannot know that the others have reported its node. It waits longer, to spare a second message. */
#define BLIND_DELAYS 3

static uint64_t node_of(const json_t *object)
{
	return strtoull(fsd_text_at(object, "node"), NULL, 16);
}

static json_t *facts_of(const json_t *status, const json_t *subject)
{
	return json_object_get(json_object_get(status, "facts"), fsd_text_at(subject, "node"));
}

json_t *fsd_notify_own_fact(const json_t *status, const char *topic)
{
	return json_object_get(facts_of(status, status), topic);
}

/* ---- conditions --------------------------------------------------------------------------------- */

json_t *fsd_notify_conditions(const json_t *status, const char *mountpoint)
{
	const json_t *all = json_object_get(status, "conditions");
	json_t *list = json_array(), *c;
	size_t i;

	/* This machine's own failure is left out, because a message that arrives has ended it. */
	json_array_foreach(all, i, c)
	{
		if (!fsd_says_at(c, "name", FAILED) || node_of(c) != node_of(status))
			json_array_append(list, c);
	}
	if (!json_array_size(list) && (!status || fsd_says_at(status, "verdict", "unknown")))
		fsd_found_if(&(struct fsd_inquiry){.mountpoint = mountpoint,
						   .row = fsd_condition_named(
							   status ? UNKNOWN : "daemon-silent"),
						   .found = list},
			     true);
	return list;
}

static bool is_critical(const json_t *condition)
{
	return fsd_says_at(condition, "severity", "critical");
}

enum fsd_notify_level fsd_notify_level(const json_t *conditions)
{
	json_t *c;
	size_t i;

	/* Failed commands do not count, so that their machines try to send the good news. */
	json_array_foreach(conditions, i, c)
	{
		if (!fsd_says_at(c, "name", FAILED))
			return is_critical(c) ? FSD_NOTIFY_CRITICAL : FSD_NOTIFY_WARNING;
	}
	return FSD_NOTIFY_OK;
}

/* How many delays a condition must last before it is sent. A rolling upgrade hides the verdict for a while. A failed command gets
 * time to succeed with the next message. */
static unsigned delays_of(const json_t *status, const json_t *c)
{
	if (fsd_says_at(c, "name", UNKNOWN))
		return FSD_NOTIFY_REBOOT_DELAYS;
	return !facts_of(status, status) || fsd_says_at(c, "name", FAILED) ? BLIND_DELAYS : 1;
}

/* Does an `app exec` explain the condition, because it runs now, or has yet to be repeated on the condition's machine? */
static bool follows_upgrade(const json_t *status, const json_t *c)
{
	const char *name = fsd_text_at(c, "name");
	const bool is_of_standbys =
		fsd_strv_contains(FSD_STRV("no-standby", "standby-unfit", "standby-differs",
					   "configuration-differs"),
				  name);

	if (fsd_member_in_exec(status))
		return is_of_standbys ||
		       fsd_strv_contains(FSD_STRV("maintenance", "leader-unfit"), name);
	FSD_EACH(member, fsd_at(status, "members")) {
		const json_t *proof = fsd_member_facts(status, member, "application");

		if ((fsd_flag_at(proof, "banned") || fsd_at(proof, "behind")) &&
		    (!node_of(c) || fsd_is_same_node(c, member)))
			return is_of_standbys;
	}
	return false;
}

/* The problem that a condition belongs to. All conditions about an unreachable machine are one problem. */
static struct fsd_notify_problem problem_of(const json_t *status, const json_t *c)
{
	const uint64_t node = node_of(c);
	const struct fsd_condition *row = fsd_condition_row(c);
	const char *name =
		row && row->same_problem_as ? row->same_problem_as : fsd_text_at(c, "name");

	if (node && !facts_of(status, c))
		name = "";
	return (struct fsd_notify_problem){.key = (uint32_t)XXH64(name, strlen(name), node) << 1 |
						  is_critical(c),
					   .node = node,
					   .delays = delays_of(status, c),
					   .follows_absence = row && row->is_consequence,
					   .follows_upgrade = follows_upgrade(status, c)};
}

/* ---- the other notifiers ------------------------------------------------------------------------ */

static enum fsd_notify_level level_in(const json_t *object)
{
	return (enum fsd_notify_level)MIN(fsd_number_at(object, "level"), FSD_NOTIFY_CRITICAL);
}

json_t *fsd_notify_told_json(const struct fsd_notify_told *told)
{
	json_t *keys = json_array();

	for (unsigned i = 0; i < told->key_count; i++)
		json_array_append_new(keys, json_integer(told->keys[i]));
	return json_pack("{s:o, s:o, s:i, s:o}", "serial", fsd_number_json(told->serial), "age_ms",
			 fsd_number_json(told->age_ms), "level", (int)told->level, "keys", keys);
}

static void take_if_later(const json_t *told, struct fsd_notify_told *out)
{
	const json_t *keys = json_object_get(told, "keys");

	if (fsd_number_at(told, "serial") <= out->serial)
		return;
	out->serial = fsd_number_at(told, "serial");
	out->age_ms = fsd_number_at(told, "age_ms");
	out->level = level_in(told);
	out->key_count = (unsigned)MIN(json_array_size(keys), FSD_NOTIFY_PROBLEMS);
	for (unsigned i = 0; i < out->key_count; i++)
		out->keys[i] = (uint32_t)fsd_number_of(json_array_get(keys, i));
}

static void see_member(const json_t *status, const json_t *member, const json_t *last,
		       struct fsd_notify_cluster_state *out)
{
	const json_t *live = json_object_get(facts_of(status, member), FSD_NOTIFY_TOPIC);
	const json_t *known = live ? live : json_object_get(last, fsd_text_at(member, "node"));
	const uint64_t turn = fsd_number_at(live, "turn");

	take_if_later(json_object_get(known, "told"), &out->told);
	if (fsd_flag_at(known, "away"))
		out->away[out->away_count++] = node_of(member);
	if (node_of(member) == node_of(status) || !fsd_flag_at(live, "running"))
		return;
	out->others_level = MAX(out->others_level, level_in(live));
	out->other_claims |= turn != FSD_NOTIFY_IDLE;
	out->other_wins |= turn == FSD_NOTIFY_SENDS ||
			   (turn == FSD_NOTIFY_CLAIMS && node_of(member) < node_of(status));
}

void fsd_notify_see(const json_t *status, const json_t *conditions, const json_t *last,
		    struct fsd_notify_cluster_state *out)
{
	const json_t *members = json_object_get(status, "members");

	*out = (struct fsd_notify_cluster_state){.is_touring =
							 fsd_flag_at(status, "tour.under_way")};
	for (size_t i = 0; i < MIN(json_array_size(conditions), FSD_NOTIFY_PROBLEMS); i++)
		out->problems[out->problem_count++] =
			problem_of(status, json_array_get(conditions, i));
	for (size_t i = 0; i < MIN(json_array_size(members), RLOG_MEMBERS_MAX); i++)
		see_member(status, json_array_get(members, i), last, out);
}

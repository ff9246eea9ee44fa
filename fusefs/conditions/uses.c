/* See uses.h. Also has the predicates that compare each standby with what the leader's instance uses. */
#include "conditions/uses.h"

#include <stdio.h>
#include <string.h>
#include "base/outdated.h"
#include "base/text.h"
#include "conditions/predicates.h"

#define NAMES_SIZE 400

/* The values of `key` in all of the member's topics, as a new array. */
static json_t *values_of(const json_t *status, const json_t *member, const char *key)
{
	json_t *values = json_array(), *uses;
	const char *topic;

	json_object_foreach(json_object_get(fsd_at(status, "facts"), fsd_text_at(member, "node")),
			    topic, uses)
	{
		if (!strncmp(topic, FSD_USES_TOPIC, strlen(FSD_USES_TOPIC)))
			json_array_append(values, json_object_get(uses, key));
	}
	return values;
}

json_t *fsd_uses_at(const json_t *status, const json_t *member, const char *key)
{
	json_auto_t *values = values_of(status, member, key);

	return json_array_get(values, 0);
}

static json_t *port_of(const json_t *brief)
{
	const char *kind = json_string_value(json_array_get(brief, 3));

	return json_pack("{s:O, s:O, s:O, s:b, s:b}", "protocol", json_array_get(brief, 0),
			 "address", json_array_get(brief, 1), "port", json_array_get(brief, 2),
			 "shared", kind && !strcmp(kind, "shared"), "published",
			 kind && !strcmp(kind, "published"));
}

json_t *fsd_uses_ports(const json_t *status, const json_t *member)
{
	json_auto_t *lists = values_of(status, member, "ports");
	json_t *ports = json_array_size(lists) ? json_array() : NULL;

	FSD_EACH(list, lists) {
		FSD_EACH(brief, list)
			json_array_append_new(ports, port_of(brief));
	}
	return ports;
}

bool fsd_uses_has_digest(const char *all, const char *digests)
{
	const size_t all_len = strlen(all), len = strlen(digests);

	for (size_t i = 0; i < len; i += FSD_USES_DIGEST_LEN)
		for (size_t j = 0; j < all_len; j += FSD_USES_DIGEST_LEN)
			if (!strncmp(all + j, digests + i, FSD_USES_DIGEST_LEN))
				return true;
	return false;
}

/* ---- the predicates ----------------------------------------------------------------------------- */

/* Is the member a follower whose `run` stands by or has failed? Observations outlast their `run` by a minute or two. */
static bool is_standby(const struct fsd_inquiry *q, const json_t *member)
{
	const json_t *report = fsd_entry_about(fsd_at(q->status, "application"), member);

	return fsd_text_at(q->status, "leader.node")[0] &&
	       !fsd_is_same_node(fsd_at(q->status, "leader"), member) &&
	       (fsd_says_at(report, "state", "standby") || fsd_says_at(report, "state", "failed"));
}

/* Appends `name` to a list with commas, unless it is there. A list that is full ends with "...". */
static void add_name(char names[NAMES_SIZE], const char *name)
{
	const size_t used = strlen(names), len = strlen(name);
	const bool fits = used + len + sizeof(", , ...") <= NAMES_SIZE;

	for (const char *at = names; len && (at = strstr(at, name)); at += len)
		if ((at == names || at[-1] == ' ') && (!at[len] || at[len] == ','))
			return;
	if (len && (used < strlen("...") || strcmp(names + used - strlen("..."), "...") != 0))
		fsd_text_append(names, NAMES_SIZE, "%s%s", used ? ", " : "", fits ? name : "...");
}

void fsd_find_standby_port_taken(struct fsd_inquiry *q)
{
	FSD_EACH(member, fsd_at(q->status, "members")) {
		char names[NAMES_SIZE] = "";

		FSD_EACH(taken, fsd_uses_at(q->status, member, "taken")) {
			const char *holder = fsd_text_at(taken, "holder");
			json_auto_t *name =
				json_sprintf("%s port %" PRIu64 "%s%s",
					     fsd_says_at(taken, "protocol", "udp") ? "UDP" : "TCP",
					     fsd_number_at(taken, "port"), holder[0] ? " by " : "",
					     holder);

			add_name(names, name ? json_string_value(name) : "");
		}
		if (names[0] && is_standby(q, member))
			fsd_found(q, member, "a port of the application is taken on %s (%s)",
				  fsd_text_at(member, "address"), names);
	}
}

/* Adds an entry for each standby that lacks a path of the unit. One that the leader lacks too is evidently not needed. */
void fsd_find_standby_lacks_path(struct fsd_inquiry *q)
{
	const json_t *of_leader = fsd_uses_at(q->status, fsd_at(q->status, "leader"), "absent");

	FSD_EACH(member, fsd_at(q->status, "members")) {
		char names[NAMES_SIZE] = "";
		const char *path;
		json_t *unused;

		json_object_foreach(fsd_uses_at(q->status, member, "absent"), path, unused)
		{
			if (!json_object_get(of_leader, path))
				add_name(names, path);
		}
		if (names[0] && of_leader && is_standby(q, member))
			fsd_found(q, member,
				  "%s lacks a path that the application's unit names (%s)",
				  fsd_text_at(member, "address"), names);
	}
}

/* Adds the files of one machine's `configuration` that the `other` machine has not. */
static void add_unmatched(char names[NAMES_SIZE], const json_t *configuration, const json_t *other)
{
	const char *path;
	json_t *digests;

	json_object_foreach(fsd_at(configuration, "unmatched"), path, digests)
	{
		if (json_is_string(digests) &&
		    !fsd_uses_has_digest(fsd_text_at(other, "digests"), json_string_value(digests)))
			add_name(names, path);
	}
}

/* The topic with the member's configuration, or "". Its name depends on the units that were observed. */
static const char *topic_of(const json_t *status, const json_t *member)
{
	const char *topic;
	json_t *uses;

	json_object_foreach(json_object_get(fsd_at(status, "facts"), fsd_text_at(member, "node")),
			    topic, uses)
	{
		if (fsd_at(uses, "configuration"))
			return topic;
	}
	return "";
}

/* Has the member the leader's units, options and version? Otherwise its files may differ anyway, and another condition
 * reports that. */
static bool is_comparable(const struct fsd_inquiry *q, const json_t *member)
{
	const json_t *leader = fsd_at(q->status, "leader");

	return !strcmp(topic_of(q->status, member), topic_of(q->status, leader)) &&
	       fsd_says_at(fsd_member_facts(q->status, member, "options"), "digest",
			   fsd_text_at(fsd_member_facts(q->status, leader, "options"), "digest")) &&
	       !fsd_versions_differ(fsd_member_facts(q->status, member, "application"),
				    fsd_member_facts(q->status, leader, "application"));
}

void fsd_find_configuration_differs(struct fsd_inquiry *q)
{
	const json_t *of_leader =
		fsd_uses_at(q->status, fsd_at(q->status, "leader"), "configuration");
	const char *suspicion =
		fsd_string_at(fsd_member_facts(q->status, fsd_at(q->status, "leader"), "claim"),
			      "last_failure")
			? "; the leader's may be the wrong one, as its --claim command fails"
			: "";

	FSD_EACH(member, fsd_at(q->status, "members")) {
		const json_t *its = fsd_uses_at(q->status, member, "configuration");
		char names[NAMES_SIZE] = "";

		if (!its || !of_leader || !is_standby(q, member) ||
		    !fsd_says_at(its, "key", fsd_text_at(of_leader, "key")) ||
		    !is_comparable(q, member))
			continue;
		add_unmatched(names, of_leader, its);
		add_unmatched(names, its, of_leader);
		if (names[0])
			fsd_found(q, member,
				  "the configuration on %s differs from the leader's (%s)%s",
				  fsd_text_at(member, "address"), names, suspicion);
	}
}

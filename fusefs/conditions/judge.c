/* See conditions.h. Runs each row's predicate, adds what the other members tell of themselves, and sums it up. */
#include <string.h>
#include "conditions/inquiry.h"
#include "conditions/labels.h"
#include "conditions/url.h"

#define NAME_BYTES 64

const struct fsd_condition *fsd_condition_named(const char *name)
{
	for (const struct fsd_condition *row = fsd_conditions; row->name; row++)
		if (!strcmp(row->name, name))
			return row;
	return NULL;
}

const struct fsd_condition *fsd_condition_row(const json_t *entry)
{
	return fsd_condition_named(fsd_text_at(entry, "name"));
}

json_t *fsd_conditions_find(const json_t *status, const char *name, const char *node)
{
	FSD_EACH(entry, fsd_at(status, "conditions"))
		if (fsd_says_at(entry, "name", name) && (!node || fsd_says_at(entry, "node", node)))
			return entry;
	return NULL;
}

bool fsd_condition_is_own(const json_t *status, const json_t *entry)
{
	return fsd_is_same_node(status, entry);
}

/* Is `text` a valid name of a condition? It becomes a metric's label. */
static bool is_name(const char *text)
{
	const size_t length = strspn(text, "abcdefghijklmnopqrstuvwxyz0123456789-");

	return length && length <= NAME_BYTES && !text[length];
}

/* Adds an entry for each condition that another member reports of itself. */
static void add_told(const struct fsd_inquiry *q, const json_t *member)
{
	json_t *all = fsd_member_facts(q->status, member, FSD_CONDITIONS_TOPIC), *told;
	const char *name;

	json_object_foreach(all, name, told)
	{
		const char *message = fsd_text_at(told, "message");
		const struct fsd_condition later =
			{.name = name,
			 .severity = fsd_flag_at(told, "critical") ? FSD_CRITICAL : FSD_WARNING,
			 .summary = "the node reports a condition of a later release",
			 .remedy = "read the status on that machine",
			 .command = "dqlitefs status {dir}"};
		struct fsd_inquiry about = *q;

		about.row = fsd_condition_named(name) ? fsd_condition_named(name) : &later;
		if (is_name(name) && about.row->scope == FSD_OF_NODE &&
		    (about.row->find || about.row == &later) && about.row->severity != FSD_NOTICE)
			fsd_found(&about, member, "%s", message[0] ? message : about.row->summary);
	}
}

/* The entries as a new array, by severity and then in the table's order. */
static json_t *sorted(const json_t *found)
{
	json_auto_t *warnings = json_array();
	json_t *list = json_array();
	const struct fsd_condition *row = fsd_conditions;

	do {
		FSD_EACH(entry, found)
			if (row->name ? fsd_says_at(entry, "name", row->name)
				      : !fsd_condition_row(entry))
				json_array_append(fsd_says_at(entry, "severity", "critical")
							  ? list
							  : warnings,
						  entry);
	} while (row++->name);
	json_array_extend(list, warnings);
	return list;
}

/* Returns the value of "unknown_because": which report the node still lacks for a verdict, or null. */
static json_t *why_unknown(const json_t *status)
{
	if (fsd_says_at(status, "application_state", "unknown"))
		return json_string("this node has not heard yet whether the application runs");
	FSD_EACH(archiver, fsd_at(status, "archivers"))
		if (fsd_says_at(archiver, "state", "unknown"))
			return json_string("this node has not heard yet whether the archivers run");
	if (!fsd_at(status, "facts"))
		return json_string(
			"this node's daemon is stuck, and does not know the other members' conditions");
	FSD_EACH(member, fsd_at(status, "members"))
		if (!fsd_is_same_node(status, member) && fsd_flag_at(member, "connected") &&
		    !fsd_member_facts(status, member, FSD_CONDITIONS_TOPIC))
			return json_sprintf("%s has not reported its conditions yet",
					    fsd_text_at(member, "address"));
	FSD_EACH(member, fsd_at(status, "members"))
		if (fsd_at(fsd_member_facts(status, member, "application"), "checked") ==
		    json_false())
			return json_sprintf(
				"%s is still checking whether it could start the application",
				fsd_text_at(member, "address"));
	FSD_EACH(member, fsd_at(status, "members"))
		if (fsd_member_owes_report(status, member))
			return json_sprintf("%s has not reported on the application yet",
					    fsd_text_at(member, "address"));
	return json_null();
}

/* Returns the value of "failover_ready": true, false, or null without an application or a complete verdict. */
static json_t *readiness(const json_t *status)
{
	if (!fsd_text_at(status, "application_state")[0] || fsd_flag_at(status, "removed"))
		return json_null();
	FSD_EACH(entry, fsd_at(status, "conditions"))
		if (fsd_flag_at(entry, "blocks_failover"))
			return json_false();
	return fsd_text_at(status, "unknown_because")[0] ? json_null() : json_true();
}

/* Adds "machine" to an entry, and the machines' names to its message, unless the node passes that message on. */
static void add_names(const json_t *status, json_t *entry)
{
	json_t *name = fsd_label_name(status, fsd_text_at(entry, "address"));

	json_object_set(entry, "machine", name ? name : json_null());
	if (!fsd_says_at(entry, "scope", "node"))
		json_object_set_new(entry, "message",
				    fsd_label_addresses(status, fsd_text_at(entry, "message")));
}

void fsd_conditions_judge(json_t *status, const char *mountpoint)
{
	json_auto_t *found = json_array(), *notices = json_array();
	json_auto_t *before = json_pack("{s:O?}", "conditions", fsd_at(status, "conditions"));
	struct fsd_inquiry q = {.status = status, .mountpoint = mountpoint, .found = found};
	const json_t *worst;

	json_object_set(status, "conditions",
			found); /* the last row reads the others' entries there */
	FSD_EACH(member, fsd_at(status, "members"))
		if (!fsd_is_same_node(status, member))
			add_told(&q, member);
	for (q.row = fsd_conditions; q.row->name; q.row++) {
		q.found = q.row->severity == FSD_NOTICE ? notices : found;
		if (q.row->find)
			q.row->find(&q);
	}
	FSD_EACH(entry, found) {
		const json_t *old = fsd_conditions_find(before, fsd_text_at(entry, "name"),
							fsd_text_at(entry, "node"));

		if (old)
			json_object_set(entry, "since", fsd_at(old, "since"));
		add_names(status, entry);
	}
	json_object_set_new(status, "conditions", sorted(found));
	json_object_set(status, "notices", notices);
	json_object_set_new(status, "unknown_because", why_unknown(status));
	json_object_set(status, "url",
			fsd_url_outcome(status) ? fsd_url_outcome(status) : json_null());
	json_object_set_new(status, "failover_ready", readiness(status));
	worst = json_array_get(fsd_at(status, "conditions"), 0);
	json_object_set_new(status, "verdict",
			    json_string(worst ? fsd_text_at(worst, "severity")
					: fsd_text_at(status, "unknown_because")[0] ? "unknown"
										    : "ok"));
}

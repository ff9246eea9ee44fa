/* The predicates about the floating address, from the members' topic "address" (daemon/app/address.h). */
#include <string.h>
#include "conditions/predicates.h"

#define LIST_SIZE 1024

/* Returns the report of the member's address holder, or NULL. */
static json_t *report_of(const json_t *status, const json_t *member)
{
	return fsd_flag_at(member, "tiebreaker") ? NULL
						 : fsd_member_facts(status, member, "address");
}

/* Is the member a server whose facts have arrived? Any other server may well hold the address. */
static bool is_known_server(const json_t *status, const json_t *member)
{
	return !fsd_flag_at(member, "tiebreaker") &&
	       fsd_member_facts(status, member, FSD_CONDITIONS_TOPIC);
}

static json_t *leader_of(const json_t *status)
{
	return fsd_entry_about(fsd_at(status, "members"), fsd_at(status, "leader"));
}

static bool names_addresses(const json_t *report)
{
	return json_array_size(fsd_at(report, "addresses"));
}

/* Is a floating address set up on the member, whether or not it holds it now? */
static bool has_address(const json_t *status, const json_t *member)
{
	const json_t *held = fsd_at(report_of(status, member), "held");

	return json_is_boolean(held);
}

/* The member whose floating addresses the others should have too: the leader, unless only others name any. NULL: there are
 * none. */
static json_t *model_of(const json_t *status)
{
	json_t *model = leader_of(status);

	FSD_EACH(member, fsd_at(status, "members"))
		if (!names_addresses(report_of(status, model)) && has_address(status, member))
			model = member;
	return has_address(status, model) ? model : NULL;
}

/* Returns `out` with " 10.0.0.100, fd00::100", or with "". */
static const char *text_of(const json_t *addresses, char out[LIST_SIZE])
{
	char *end = stpcpy(out, "");

	FSD_EACH(address, addresses)
		if (json_is_string(address) &&
		    json_string_length(address) + sizeof(", ") <= (size_t)(out + LIST_SIZE - end))
			end = stpcpy(stpcpy(end, end > out ? ", " : " "),
				     json_string_value(address));
	return out;
}

static const char *list_of(const json_t *report, char out[LIST_SIZE])
{
	return text_of(fsd_at(report, "addresses"), out);
}

void fsd_find_address_missing(struct fsd_inquiry *q)
{
	const json_t *s = q->status, *leader = leader_of(s), *report = report_of(s, leader),
		     *model = model_of(s);
	const char *problem =
		report ? fsd_text_at(report, "problem") : "nothing runs that holds it";
	const json_t *unusable = fsd_at(report, "unusable");
	char list[LIST_SIZE];
	json_t *entry;

	if (!model || !is_known_server(s, leader) || json_is_object(fsd_at(s, "maintenance")) ||
	    fsd_says_at(s, "application_state", "down") ||
	    (!problem[0] && !json_is_false(fsd_at(report, "held"))))
		return;
	entry = fsd_found(q, leader, "no machine has the floating address%s: on the leader %s, %s",
			  fsd_flag_at(report, "held_any") && json_array_size(unusable)
				  ? text_of(unusable, list)
				  : list_of(report_of(s, model), list),
			  fsd_text_at(leader, "address"),
			  problem[0] ? problem : "its holder has not added it");
	if (fsd_flag_at(report, "stopped"))
		fsd_found_remedy(q, entry, "start that unit",
				 "systemctl enable --now dqlitefs-address@{instance}");
	else if (!report)
		fsd_found_remedy(q, entry, "set the address up on every server, or on none", NULL);
}

void fsd_find_address_unusable(struct fsd_inquiry *q)
{
	FSD_EACH(member, fsd_at(q->status, "members")) {
		const json_t *report = report_of(q->status, member);

		if (fsd_text_at(report, "problem")[0] && !fsd_flag_at(report, "stopped"))
			fsd_found(q, member, "%s cannot hold the floating address: %s",
				  fsd_text_at(member, "address"), fsd_text_at(report, "problem"));
	}
}

void fsd_find_address_taken(struct fsd_inquiry *q)
{
	FSD_EACH(member, fsd_at(q->status, "members")) {
		const char *address =
			fsd_string_at(fsd_member_facts(q->status, member, "address-taken"),
				      "address");

		if (address)
			fsd_found(q, member,
				  "another machine than %s has the floating address %s too",
				  fsd_text_at(member, "address"), address);
	}
}

void fsd_find_address_unit_stopped(struct fsd_inquiry *q)
{
	FSD_EACH(member, fsd_at(q->status, "members"))
		if (fsd_flag_at(report_of(q->status, member), "stopped"))
			fsd_found(q, member, "the unit for the floating address does not run on %s",
				  fsd_text_at(member, "address"));
}

/* Might clients have to reach this member? Where there is an application, a node without its `run` needs no address. */
static bool may_get_clients(const json_t *status, const json_t *member)
{
	const json_t *run = fsd_entry_about(fsd_at(status, "application"), member);

	if (!fsd_text_at(status, "application_state")[0])
		return fsd_says_at(member, "role", "voter");
	return run && !fsd_says_at(run, "state", "stopped");
}

void fsd_find_address_holder_missing(struct fsd_inquiry *q)
{
	const json_t *s = q->status, *model = model_of(s);
	char list[LIST_SIZE];

	FSD_EACH(member, fsd_at(s, "members"))
		if (model && is_known_server(s, member) && !report_of(s, member) &&
		    may_get_clients(s, member))
			fsd_found(
				q, member,
				"nothing on %s would hold the floating address%s, which is set up on %s",
				fsd_text_at(member, "address"), list_of(report_of(s, model), list),
				fsd_text_at(model, "address"));
}

void fsd_find_addresses_differ(struct fsd_inquiry *q)
{
	const json_t *model = model_of(q->status), *expected = report_of(q->status, model);
	char own[LIST_SIZE], other[LIST_SIZE];

	FSD_EACH(member, fsd_at(q->status, "members")) {
		const json_t *report = report_of(q->status, member);

		if (names_addresses(report) &&
		    !json_equal(fsd_at(report, "addresses"), fsd_at(expected, "addresses")))
			fsd_found(q, member, "the floating address is%s on %s, but%s on %s",
				  list_of(report, own), fsd_text_at(member, "address"),
				  list_of(expected, other), fsd_text_at(model, "address"));
	}
}

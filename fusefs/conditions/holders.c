/* See holders.h. */
#include "conditions/holders.h"

#include "base/values.h"
#include "conditions/labels.h"
#include "conditions/predicates.h"

#define TROUBLE_SECONDS 5 /* a common busy timeout */

/* With a rollback journal, a writer that waits for a reader keeps others out. That reader is the cause. */
static bool awaits_reader(const json_t *all, const json_t *holder)
{
	FSD_EACH(other, all)
		if (fsd_says_at(holder, "lock", "write") && fsd_says_at(other, "lock", "read") &&
		    fsd_flag_at(other, "blocks") &&
		    json_equal(fsd_at(other, "database"), fsd_at(holder, "database")))
			return true;
	return false;
}

json_t *fsd_lock_holders_of(const json_t *status)
{
	json_t *all = json_array();

	FSD_EACH(member, fsd_at(status, "members"))
		FSD_EACH(told, fsd_member_facts(status, member, FSD_HOLDERS_TOPIC)) {
			const uint64_t pid = fsd_number_at(told, "pid");

			json_array_append_new(
				all, json_pack("{s:s, s:O, s:O, s:O?, s:o, s:s?, s:s, s:o, s:b}",
					       "database", fsd_text_at(told, "database"), "node",
					       fsd_at(member, "node"), "address",
					       fsd_at(member, "address"), "machine",
					       fsd_at(member, "machine"), "pid",
					       pid ? fsd_number_json(pid) : json_null(), "program",
					       fsd_string_at(told, "program"), "lock",
					       fsd_flag_at(told, "writes") ? "write" : "read",
					       "held_seconds",
					       fsd_number_json(fsd_number_at(told, "held_seconds")),
					       "blocks", (int)fsd_flag_at(told, "blocks")));
		}
	FSD_EACH(holder, all)
		if (awaits_reader(all, holder))
			json_object_set_new(holder, "blocks", json_false());
	return all;
}

bool fsd_holder_is_trouble(const json_t *holder)
{
	return fsd_flag_at(holder, "blocks") &&
	       fsd_number_at(holder, "held_seconds") >= TROUBLE_SECONDS;
}

json_t *fsd_holder_text(const json_t *status, const json_t *holder)
{
	const char *database = fsd_string_at(holder, "database");
	json_auto_t *place = fsd_label_addresses(status, fsd_text_at(holder, "address"));
	json_auto_t *process =
		fsd_number_at(holder, "pid")
			? json_sprintf("process %" PRIu64 " (%s)", fsd_number_at(holder, "pid"),
				       fsd_text_at(holder, "program"))
			: json_string(database ? "a process of another container" : "a process");

	if (!place || !process)
		return NULL;
	return json_sprintf("%s on %s has held %s lock of %s for %" PRIu64 " s",
			    json_string_value(process), json_string_value(place),
			    fsd_says_at(holder, "lock", "write") ? "the write" : "a read",
			    database ? database : "a private database",
			    fsd_number_at(holder, "held_seconds"));
}

void fsd_find_lock_blocks(struct fsd_inquiry *q)
{
	FSD_EACH(holder, fsd_at(q->status, "lock_holders")) {
		json_auto_t *text =
			fsd_holder_is_trouble(holder) ? fsd_holder_text(q->status, holder) : NULL;

		if (text)
			fsd_found(q, holder, "%s, and blocks others", json_string_value(text));
	}
}

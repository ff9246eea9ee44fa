/* The predicate about the application's data outside of the cluster: supervise/base/state.h. */
#include <stdio.h>
#include <string.h>
#include "base/text.h"
#include "conditions/predicates.h"

/* Adds an entry if the member's proof names undecided data. Returns whether it did. */
static bool find_on(struct fsd_inquiry *q, const json_t *member)
{
	const json_t *proof = fsd_member_facts(q->status, member, "application");
	bool has_more = fsd_flag_at(proof, "more_undecided");
	char names[512] = "";

	FSD_EACH(item, fsd_at(proof, "undecided")) {
		const char *name = json_string_value(item);
		const size_t used = strlen(names);

		if (name && used + strlen(", ") + strlen(name) < sizeof(names))
			FSD_APPEND(names, "%s%s", used ? ", " : "", name);
		else
			has_more = true;
	}
	return (names[0] || has_more) &&
	       fsd_found(q, member, "%s has data on %s that a failover leaves behind (%s%s)",
			 fsd_text_at(proof, "name"), fsd_text_at(member, "address"), names,
			 has_more ? ", ..." : "");
}

/* Returns the digest of the member's options of setup, or "". */
static const char *options_of(const struct fsd_inquiry *q, const json_t *member)
{
	return fsd_text_at(fsd_member_facts(q->status, member, "options"), "digest");
}

/* Adds one entry about undecided data: one decision serves all machines. A standby with other options may merely lack it. */
void fsd_find_state_undecided(struct fsd_inquiry *q)
{
	const json_t *leader = fsd_at(q->status, "leader");

	if (find_on(q, leader))
		return;
	FSD_EACH(member, fsd_at(q->status, "members")) {
		if (!strcmp(options_of(q, member), options_of(q, leader)) && find_on(q, member))
			return;
	}
}

#include "client/health.h"

#include <stdio.h>
#include <string.h>
#include "client/cli.h"
#include "client/client.h"
#include "conditions/conditions.h"
#include "scope.h"

json_t *fsd_status_database(json_t *status, const char *name)
{
	json_t *db, *found = NULL;
	size_t i;

	json_array_foreach(json_object_get(status, "databases"), i, db)
	{
		AUTO_FREE char *bytes = fsd_bytes_of(json_object_get(db, "name"));

		if (bytes && !strcmp(bytes, name))
			found = db;
	}
	return found;
}

void fsd_status_print_split(json_t *status)
{
	json_t *split = json_object_get(status, "split"), *choice;
	char text[FSD_SHOWN_SIZE], command[FSD_SHOWN_SIZE];
	size_t i;

	if (json_is_object(split))
		printf("SPLIT    %s\n", fsd_client_text(split, "message", text));
	json_array_foreach(json_object_get(split, "choices"), i, choice)
	{
		printf("         %s:\n           %s\n", fsd_client_text(choice, "purpose", text),
		       fsd_client_text(choice, "command", command));
	}
}

enum fsd_health fsd_health_of(json_t *status, char line[FSD_SHOWN_SIZE])
{
	json_auto_t *judged = status ? json_copy(status) : json_object();
	const json_t *failure;

	fsd_conditions_of(judged, "/");
	failure = fsd_conditions_failure(judged, FSD_CHECK_NODE);
	if (!failure || fsd_says_at(failure, "name", "reads-stale")) {
		snprintf(line, FSD_SHOWN_SIZE, "ok");
		return FSD_HEALTHY;
	}
	fsd_condition_line(judged, failure, line);
	return fsd_condition_row(failure)->code;
}

bool fsd_status_is_in_maintenance(json_t *status, const char *mountpoint, char line[FSD_SHOWN_SIZE])
{
	char text[FSD_SHOWN_SIZE], command[FSD_SHOWN_SIZE];

	FSD_EACH(entry, fsd_conditions_of(status, mountpoint)) {
		if (!fsd_says_at(entry, "name", "maintenance") &&
		    !fsd_says_at(entry, "name", "restore-unfinished"))
			continue;
		snprintf(line, FSD_SHOWN_SIZE, "%.2000s: %.5000s",
			 fsd_condition_line(status, entry, text),
			 fsd_client_text(entry, "command", command));
		return true;
	}
	return false;
}

static bool awaits_proof(const json_t *status, char why[FSD_SHOWN_SIZE])
{
	const char *node;
	json_t *facts;

	json_object_foreach(fsd_at(status, "facts"), node, facts)
	{
		if (fsd_at(facts, "application.checked") != json_false())
			continue;
		snprintf(
			why, FSD_SHOWN_SIZE,
			"a machine is still checking whether it could start the application: see 'dqlitefs status'");
		return true;
	}
	return false;
}

bool fsd_failover_is_missing(json_t *status, const char *mountpoint, char why[FSD_SHOWN_SIZE])
{
	json_auto_t *judged = json_copy(status);

	snprintf(why, FSD_SHOWN_SIZE, "the node does not answer");
	if (!json_array_size(fsd_at(judged, "members")))
		return true;
	json_object_del(judged, "maintenance");
	json_object_del(judged, "application_expected"); /* so that a missing report counts */
	json_object_set_new(judged, "application_state", json_string("unknown"));
	fsd_conditions_judge(judged, mountpoint);
	/* `setup` reports these itself: the status may not show its decision yet, and the remedy for the name depends on the options. */
	json_object_del(fsd_conditions_find(judged, "name-stays", NULL), "blocks_failover");
	json_object_del(fsd_conditions_find(judged, "state-undecided", NULL), "blocks_failover");
	if (!fsd_conditions_blocker(judged))
		return awaits_proof(judged, why);
	fsd_condition_line(judged, fsd_conditions_blocker(judged), why);
	return true;
}

/* ---- before a copy ------------------------------------------------------------------------------ */

bool fsd_is_in_touch(const char *data)
{
	json_auto_t *role = fsd_client_ask(data, fsd_client_role());

	return fsd_flag_at(role, "serves") && fsd_flag_at(role, "has_leader");
}

/* ---- before a node leaves ----------------------------------------------------------------------- */

bool fsd_leave_stops_others(json_t *status, const char *remedy)
{
	const char *own = fsd_string_at(status, "node");
	unsigned voters = 0, answering = 0, needed;
	char full[FSD_SHOWN_SIZE] = "";
	bool votes = false;
	json_t *member;
	size_t i;

	/* A voter counts if this node has a connection to it and its disk is not full. A standby may always leave, and so
	 * may any node of a cluster that has no majority anyway. */
	json_array_foreach(json_object_get(status, "members"), i, member)
	{
		const char *role = fsd_string_at(member, "role");
		const char *node = fsd_string_at(member, "node");

		if (!own || !role || !node || strcmp(role, "voter"))
			continue;
		voters++;
		if (!strcmp(node, own))
			votes = true;
		else if (fsd_flag_at(member, "disk_full"))
			fsd_client_text(member, "address", full);
		else if (fsd_flag_at(member, "connected"))
			answering++;
	}
	needed = fsd_majority_of(voters);
	if (fsd_flag_at(status, "removed") ||
	    (fsd_flag_at(status, "disk_full") && !fsd_lacks_only_inodes(status)) || !votes ||
	    !answering || answering >= needed || answering + 1 < needed)
		return false;
	fsd_complain("without this node the cluster has %u of %u voters%s%s%s, and %u are needed: "
		     "no application could write any more; %s",
		     answering, voters, full[0] ? " (the disk of " : "", full,
		     full[0] ? " is full)" : "", needed, remedy);
	return true;
}

/* A node counts those voters that it has a connection to, and whose disks are not full: these store no commit. A standby that goes costs nothing, and where there is no majority
 * nothing is lost any more. */
#include "cli/leave.h"

#include <string.h>
#include "cli/cli.h"
#include "cli/client.h"

bool fsd_leave_stops_others(json_t *status, const char *remedy)
{
	const char *own = json_string_value(json_object_get(status, "node"));
	unsigned voters = 0, answering = 0, needed;
	char full[FSD_SHOWN_SIZE] = "";
	bool votes = false;
	json_t *member;
	size_t i;

	json_array_foreach(json_object_get(status, "members"), i, member)
	{
		const char *role = json_string_value(json_object_get(member, "role"));
		const char *node = json_string_value(json_object_get(member, "node"));

		if (!own || !role || !node || strcmp(role, "voter"))
			continue;
		voters++;
		if (!strcmp(node, own))
			votes = true;
		else if (json_is_true(json_object_get(member, "disk_full")))
			fsd_client_text(member, "address", full);
		else if (json_is_true(json_object_get(member, "connected")))
			answering++;
	}
	needed = voters / 2 + 1;
	if (json_is_true(json_object_get(status, "removed")) ||
	    json_is_true(json_object_get(status, "disk_full")) || !votes || !answering ||
	    answering >= needed || answering + 1 < needed)
		return false;
	fsd_complain("without this node the cluster has %u of %u voters%s%s%s, and %u are needed: "
		     "no application could write any more; %s",
		     answering, voters, full[0] ? " (the disk of " : "", full,
		     full[0] ? " is full)" : "", needed, remedy);
	return true;
}

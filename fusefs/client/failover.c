/* See failover.h. A failover needs a majority without the lost machine, and a second voter whose `run` can start the
 * application. */
#include "client/failover.h"

#include <stdio.h>
#include <string.h>
#include "client/client.h"

#define LIST_SIZE 1024

struct voters {
	size_t count, connected, supervised, tiebreakers;
	char absent[LIST_SIZE], unsupervised[LIST_SIZE]; /* their addresses */
};

static void append(char list[LIST_SIZE], json_t *member)
{
	const size_t len = strlen(list);
	char address[FSD_SHOWN_SIZE];

	snprintf(list + len, LIST_SIZE - len, "%s%.300s", len ? ", " : "",
		 fsd_client_text(member, "address", address));
}

static bool is_same_node(const json_t *a, const json_t *b)
{
	return json_equal(json_object_get(a, "node"), json_object_get(b, "node"));
}

static bool has_supervisor(const json_t *status, const json_t *member)
{
	const json_t *reports = json_object_get(status, "application");

	for (size_t i = 0; i < json_array_size(reports); i++)
		if (is_same_node(json_array_get(reports, i), member))
			return !fsd_client_says(json_array_get(reports, i), "state", "stopped");
	return false;
}

static void count_voters(const json_t *status, struct voters *v)
{
	const json_t *members = json_object_get(status, "members");

	for (size_t i = 0; i < json_array_size(members); i++) {
		json_t *member = json_array_get(members, i);

		if (!fsd_client_says(member, "role", "voter"))
			continue;
		v->count++;
		v->tiebreakers += fsd_client_flag(member, "tiebreaker");
		if (!is_same_node(status, member) && !fsd_client_flag(member, "connected")) {
			append(v->absent, member);
			continue;
		}
		v->connected++;
		if (has_supervisor(status, member))
			v->supervised++;
		else if (!fsd_client_flag(member, "tiebreaker"))
			append(v->unsupervised, member);
	}
}

bool fsd_failover_is_missing(json_t *status, char why[FSD_SHOWN_SIZE])
{
	const size_t members = json_array_size(json_object_get(status, "members"));
	struct voters v = {0};

	count_voters(status, &v);
	if (!members)
		snprintf(why, FSD_SHOWN_SIZE, "the node does not answer");
	else if (members < 3 && v.tiebreakers == members)
		snprintf(why, FSD_SHOWN_SIZE,
			 "the cluster has no server, and needs two: add them with 'dqlitefs setup "
			 "--join'");
	else if (members == 2 && v.tiebreakers)
		snprintf(why, FSD_SHOWN_SIZE,
			 "a tiebreaker cannot run the application: add a second server with "
			 "'dqlitefs setup --join'");
	else if (members == 1)
		snprintf(why, FSD_SHOWN_SIZE,
			 "the cluster has one machine, and needs three: add two with 'dqlitefs "
			 "setup --join'");
	else if (members == 2)
		snprintf(
			why, FSD_SHOWN_SIZE,
			"the cluster has two machines, and stops if either fails: add a third (a small "
			"one can join with --role=tiebreaker)");
	else if (v.count < 3)
		snprintf(
			why, FSD_SHOWN_SIZE,
			"only %zu of the members vote%s: wait until a new one has caught up, or run "
			"'dqlitefs member promote' on a standby",
			v.count, v.count == 1 ? "s" : "");
	else if (v.connected <= v.count / 2 + 1 || (v.supervised < 2 && v.absent[0]))
		snprintf(why, FSD_SHOWN_SIZE, "there is no connection to %s: bring that back",
			 v.absent);
	else if (v.supervised < 2 && v.unsupervised[0])
		snprintf(why, FSD_SHOWN_SIZE,
			 "no 'dqlitefs run' for the application reports from %s: start its service "
			 "there, or run 'dqlitefs setup' there",
			 v.unsupervised);
	else if (v.supervised < 2)
		snprintf(why, FSD_SHOWN_SIZE,
			 "all other voters are tiebreakers: add a server that has the application");
	else
		return false;
	return true;
}

#include "cli/delegation_report.h"

#include <inttypes.h>
#include <stdio.h>
#include "cli/client.h"
#include "node/values.h"

static uint64_t number_at(json_t *object, const char *key)
{
	return fsd_number_of(json_object_get(object, key));
}

bool fsd_delegations_are_on(json_t *status)
{
	return json_is_true(json_object_get(json_object_get(status, "delegations"), "on"));
}

static void print_waits(json_t *db)
{
	json_t *d = json_object_get(db, "delegation"), *node;
	char name[FSD_SHOWN_SIZE], text[FSD_SHOWN_SIZE];
	size_t i;

	fsd_client_text(db, "name", name);
	if (number_at(d, "waits_ms"))
		printf("writes   an application on this node has waited %" PRIu64
		       " ms to write %s: %s\n",
		       number_at(d, "waits_ms"), name, fsd_client_text(d, "waits_for", text));
	else if (json_is_true(json_object_get(d, "recalled")))
		printf("writes   another node waits for %s, which this node is writing\n", name);
	json_array_foreach(json_object_get(d, "waiting"), i, node)
	{
		if (json_is_string(node))
			printf("writes   %s waits for %s\n",
			       fsd_shown(json_string_value(node), text), name);
	}
}

void fsd_delegations_print(json_t *status)
{
	json_t *all = json_object_get(status, "delegations"), *db;
	size_t i;

	if (!fsd_delegations_are_on(status))
		return;
	printf("writes   by delegation: this node holds %" PRIu64 ", and has received %" PRIu64
	       "\n",
	       number_at(all, "held"), number_at(all, "grants"));
	if (json_is_true(json_object_get(all, "recovering")))
		printf("writes   no delegation moves until all members have reported what they hold\n");
	json_array_foreach(json_object_get(status, "databases"), i, db) print_waits(db);
}

void fsd_delegation_print_holder(json_t *db)
{
	json_t *d = json_object_get(db, "delegation");
	char holder[FSD_SHOWN_SIZE];

	if (json_is_string(json_object_get(d, "holder")))
		printf(" delegated to %s", fsd_client_text(d, "holder", holder));
}

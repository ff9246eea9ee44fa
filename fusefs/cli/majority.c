#include "cli/majority.h"

#include <string.h>
#include "cli/cli.h"
#include "cli/client.h"

static bool has_text(const json_t *object, const char *key, const char *text)
{
	const char *value = json_string_value(json_object_get(object, key));

	return value && !strcmp(value, text);
}

/* A leader that has lost its majority keeps its role for an election timeout. */
static bool reaches_majority(const json_t *status)
{
	const json_t *members = json_object_get(status, "members");
	size_t voters = 0, connected = 0;

	if (!has_text(status, "role", "leader"))
		return json_is_object(json_object_get(status, "leader"));
	for (size_t i = 0; i < json_array_size(members); i++) {
		const json_t *member = json_array_get(members, i);

		if (!has_text(member, "role", "voter"))
			continue;
		voters++;
		connected += json_is_true(json_object_get(member, "connected"));
	}
	return 2 * connected > voters;
}

void fsd_warn_without_majority(const char *data)
{
	json_t *status = fsd_client_ask(data, fsd_client_brief_status());

	if (status && !reaches_majority(status))
		fsd_complain(
			"this node does not reach a majority of the voters: the copy holds what "
			"this node has, and other nodes may have committed more");
	json_decref(status);
}

bool fsd_is_in_touch(const char *data)
{
	json_t *role = fsd_client_ask(data, json_pack("{s:s}", "command", "role"));
	/* A daemon of the first release does not report "has_leader". */
	const bool is = json_is_true(json_object_get(role, "serves")) &&
			!json_is_false(json_object_get(role, "has_leader"));

	json_decref(role);
	return is;
}

void fsd_warn_of_hidden_xattrs(const char *data)
{
	json_auto_t *status = fsd_client_call(data, fsd_client_brief_status());

	if (json_is_true(json_object_get(status, "hidden_xattrs")))
		fsd_complain("extended attributes are left out: this node is mounted without "
			     "--xattrs; run the command on a node that has that option");
}

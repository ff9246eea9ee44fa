/* See repairs.h. */
#include "backup/repairs.h"

#include <errno.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>
#include "backup/tree/walk.h"
#include "base/json.h"
#include "base/values.h"
#include "client/cli.h"
#include "client/client.h"
#include "scope.h"

#define RUNNING "running"
#define PAUSE_MIN_US 50000u
#define PAUSE_MAX_US 800000u /* a status costs the daemon a look at each file */

/* The text for a state of `repair`; NULL for none, and while the repair runs. */
static const char *obstacle(const char *state)
{
	if (!state || !strcmp(state, RUNNING))
		return NULL;
	if (!strcmp(state, "no-copy"))
		return "no other node has a copy: restore it or remove it; "
		       "'dqlitefs restore --force --only NAME' changes no other file";
	if (!strcmp(state, "member-silent"))
		return "a node that may have a copy does not answer: start the other "
		       "nodes, and repeat the command";
	if (!strcmp(state, "disk-full"))
		return "this node has no room for its repair: free some space, or "
		       "repeat the command on another node";
	return FSD_UNREPAIRED_TEXT;
}

static const char *state_of(const struct fsd_repairs *r, const char *path)
{
	return json_string_value(json_object_get(r->states, path));
}

/* Renews r->states. Returns whether the repair of `path` may be running. The status lists a file with hard links under only one
 * name, so any repair counts for a path that it does not list. */
static bool ask(struct fsd_repairs *r, const char *path)
{
	json_auto_t *status = fsd_client_ask(r->data, json_pack("{s:s}", "command", "status"));
	bool is_any_running = false;

	json_decref(r->states);
	r->states = json_object();
	FSD_EACH(item, json_object_get(status, "databases")) {
		AUTO_FREE char *name = fsd_bytes_of(json_object_get(item, "name"));
		const char *state = fsd_string_at(item, "repair");

		if (!name || !state)
			continue;
		json_object_set_new_nocheck(r->states, name, json_string(state));
		is_any_running |= !strcmp(state, RUNNING);
	}
	return is_any_running && !obstacle(state_of(r, path));
}

static bool is_out_of_service(int dir_fd, const char *name)
{
	struct stat st;
	AUTO_CLOSE const int fd = fsd_name_open_file(dir_fd, name, &st);

	return fd == -EBADMSG;
}

const char *fsd_repairs_await(struct fsd_repairs *r, int dir_fd, const char *name, const char *path)
{
	bool may_run = true, has_told = false;

	/* The status precedes the last open, so a repair that ends between the two is noticed. */
	for (unsigned pause_us = PAUSE_MIN_US; is_out_of_service(dir_fd, name);
	     pause_us = MIN(2 * pause_us, PAUSE_MAX_US)) {
		if (obstacle(state_of(r, path)))
			return obstacle(state_of(r, path));
		if (!may_run)
			return FSD_UNREPAIRED_TEXT;
		may_run = ask(r, path);
		if (may_run && !has_told)
			fsd_complain("waiting for the repair of %s", path);
		has_told |= may_run;
		if (may_run)
			usleep(pause_us);
	}
	return NULL;
}

void fsd_repairs_clear(struct fsd_repairs *r)
{
	json_decref(TAKE_POINTER(r->states));
}

/* Does what the cluster expects really run: its application and its archivers? Each change becomes an event.
 *
 * Other nodes report once a second, and the settings come with the Raft log. So silence means "down" only on a node that is
 * *informed*: it has served, with a leader, for a few seconds. On any other node it means "unknown".
 */
#include <stdlib.h>
#include <string.h>
#include "base/contact.h"
#include "base/json.h"
#include "base/values.h"
#include "monitor/internal.h"
#include "scope.h"

#define INFORMED_LOOKS 3
#define DOWN_LOOKS 15 /* an ordinary failover or start takes fewer */

struct fsd_expectations {
	const struct fsd_monitor *m;
	_Atomic unsigned informed_looks, down_looks; /* in a row */
	/* Private to fsd_expectations_look(). */
	struct fsd_expected told;
	bool has_told_down;
};

struct fsd_expectations *fsd_expectations_new(const struct fsd_monitor *m)
{
	struct fsd_expectations *x = calloc(1, sizeof(*x));

	if (x)
		x->m = m;
	return x;
}

static size_t count_in_state(const json_t *list, const char *state)
{
	size_t count = 0;

	for (size_t i = 0; i < json_array_size(list); i++)
		count += fsd_says_at(json_array_get(list, i), "state", state);
	return count;
}

static size_t count_servers(const struct rlog_status *status)
{
	size_t count = 0;

	for (unsigned i = 0; i < status->member_count; i++)
		count += !status->members[i].profile.is_tiebreaker;
	return count;
}

/* The application's state, or NULL if there is none. A report "stopped" stands for a `run` that has ended, or
 * for a node that has not reported. It implies no application. */
static const char *state_of(const struct fsd_expected *e, const struct rlog_status *status)
{
	const size_t listed = json_array_size(e->application);
	const size_t reports = listed - count_in_state(e->application, "stopped");
	const bool has_heard_all = status->member_count == 1 || reports == count_servers(status);

	if (count_in_state(e->application, "running"))
		return "running";
	if (json_is_object(e->maintenance))
		return "maintenance";
	if (!e->is_application_expected && !reports)
		return NULL;
	return e->is_informed || has_heard_all ? "down" : "unknown";
}

static bool is_in_touch(const struct rlog_status *status, const struct wrep_health *health)
{
	return health->state == WREP_SERVING && !status->removed && fsd_contact_has_leader(status);
}

void fsd_expected_read(const struct fsd_monitor *m, const struct rlog_status *status,
		       const struct wrep_health *health, struct fsd_expected *e)
{
	const struct fsd_expectations *x = m->expectations;

	*e = (struct fsd_expected){.is_informed = x->informed_looks >= INFORMED_LOOKS &&
						  is_in_touch(status, health)};
	m->read_expected(m->fs, status, e);
	e->application_state = state_of(e, status);
	e->is_down = e->application_state && !strcmp(e->application_state, "down");
	e->down_seconds = e->is_down ? x->down_looks : 0;
}

void fsd_expected_clear(struct fsd_expected *e)
{
	json_decref(e->application);
	json_decref(e->maintenance);
	json_decref(e->archivers);
}

/* ---- events ------------------------------------------------------------------------------------- */

static void tell(struct fsd_expectations *x, const char *kind, const char *text)
{
	fsd_events_add(x->m->events, &(struct fsd_event){.kind = kind}, "%s", text);
}

static void tell_maintenance(struct fsd_expectations *x, const json_t *now)
{
	if (json_equal(json_object_get(now, "reason"),
		       json_object_get(x->told.maintenance, "reason")))
		return;
	if (fsd_says_at(now, "reason", "restore"))
		tell(x, "maintenance-on",
		     "the application is stopped until a restore has finished");
	else if (json_is_object(now))
		tell(x, "maintenance-on",
		     "the application is stopped for maintenance until 'dqlitefs app start'");
	else if (json_is_object(x->told.maintenance))
		tell(x, "maintenance-off", "the maintenance has ended");
}

static void tell_application(struct fsd_expectations *x, const struct fsd_expected *now)
{
	if (x->down_looks >= DOWN_LOOKS && !x->has_told_down) {
		x->has_told_down = true;
		tell(x, "application-down",
		     "the application runs on no node: see 'dqlitefs status'");
	} else if (x->has_told_down && !now->is_down) {
		x->has_told_down = false;
		if (count_in_state(now->application, "running"))
			tell(x, "application-back", "the application runs again");
	}
}

static bool was_stopped(const json_t *before, const json_t *archiver)
{
	for (size_t i = 0; i < json_array_size(before); i++)
		if (json_equal(json_object_get(json_array_get(before, i), "directory"),
			       json_object_get(archiver, "directory")))
			return fsd_says_at(json_array_get(before, i), "state", "stopped");
	return false;
}

static void tell_archivers(struct fsd_expectations *x, const json_t *now)
{
	FSD_EACH(archiver, now) {
		const bool is_stopped = fsd_says_at(archiver, "state", "stopped");
		const struct fsd_event event = {.kind = is_stopped ? "archiver-gone"
								   : "archiver-back"};
		AUTO_FREE char *directory = NULL;

		if (is_stopped == was_stopped(x->told.archivers, archiver))
			continue;
		directory = fsd_bytes_of(json_object_get(archiver, "directory"));
		fsd_events_add(x->m->events, &event, "the archiver of %s %s",
			       directory ? directory : "?",
			       is_stopped ? "runs on no connected node" : "runs again");
	}
}

void fsd_expectations_look(struct fsd_expectations *x, const struct rlog_status *status,
			   const struct wrep_health *health)
{
	struct fsd_expected now;

	x->informed_looks = is_in_touch(status, health) ? x->informed_looks + 1 : 0;
	fsd_expected_read(x->m, status, health, &now);
	x->down_looks = now.is_down ? x->down_looks + 1 : 0;
	if (!now.is_informed) {
		fsd_expected_clear(&now);
		return;
	}
	tell_maintenance(x, now.maintenance);
	tell_application(x, &now);
	tell_archivers(x, now.archivers);
	fsd_archives_follow(x->m->state_fd, now.archivers);
	fsd_expected_clear(&x->told);
	x->told = now;
}

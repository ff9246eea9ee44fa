/* dqlitefs wait: waits until the node serves, leads, or has a version of a database. */
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>
#include "base/process.h"
#include "cli/command.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/clusters.h"
#include "client/health.h"
#include "client/layout.h"
#include "client/programs.h"
#include "client/progress.h"
#include "client/units.h"
#include "scope.h"
#include "setup/base/machine.h"

/* ---- progress ----------------------------------------------------------------------------------- */

static void show(struct fsd_progress *p, const char *doing, const char *unit, uint64_t done,
		 uint64_t total)
{
	if (total)
		fsd_progress_set(p, doing, unit, done, total);
}

/* Shows the snapshot transfer or the replay of the Raft log that `status`, an answer to "status", reports. Shows nothing for a
 * node that serves, or whose goal is not known yet. */
static void show_catching_up(struct fsd_progress *p, const json_t *status)
{
	const char *state = fsd_string_at(status, "state");
	const json_t *fetch = json_object_get(status, "fetch");

	if (!state)
		return;
	if (!strcmp(state, "catching up"))
		show(p, "catching up", "entries", fsd_number_at(status, "applied_index"),
		     fsd_number_at(status, "commit_index"));
	else if (!strcmp(state, "fetching") && fsd_number_at(fetch, "of_bytes"))
		show(p, "snapshot transfer", NULL, fsd_number_at(fetch, "compared_bytes"),
		     fsd_number_at(fetch, "of_bytes"));
}

/* ---- a node that starts ------------------------------------------------------------------------- */

#define START_LOOK_MS 250
#define DOUBT_LOOKS 8

/* Is the node at `path` mounted, or running as a tiebreaker? Then fsd_query_open() gives its final answer. */
static bool has_started(const char *path)
{
	struct fsd_query q = {.fd = -1, .overdue_fd = -1};
	struct fsd_mountinfo node;

	if (fsd_client_names_tiebreaker(path, &node))
		return fsd_client_pid(node.source) >= 0;
	snprintf(q.mount.mountpoint, sizeof(q.mount.mountpoint), "%s", path);
	return fsd_query_is_mounted(&q) || q.is_tiebreaker;
}

/* Is a node about to mount? `*pid` keeps the `dqlitefs mount` that was found. One that has the FUSE device is about to mount or
 * was unmounted, so it counts only for the first looks. It also opens the device briefly to probe it, hence the second search. */
static bool is_starting(const char *path, unsigned looks, pid_t *pid)
{
	const char state = *pid ? fsd_process_state(*pid) : '\0';
	AUTO_FREE char *start = NULL;
	char unit[FSD_UNITS_INSTANCE_SIZE + 32];

	if (!state || state == 'Z')
		*pid = fsd_programs_mounting(path);
	if (*pid ||
	    (looks < DOUBT_LOOKS && (fsd_programs_serving(path) || fsd_programs_mounting(path))))
		return true;
	start = fsd_units_command("start", path);
	snprintf(unit, sizeof(unit), "dqlitefs@%s.service", FSD_UNITS_INSTANCE(path));
	return start && fsd_machine_has_systemd() && fsd_machine_unit_is_starting(unit);
}

/* Waits until the node is mounted, unless nothing is about to start it. False if it is still starting at `until_ms`. */
static bool await_start(const char *mountpoint, uint64_t until_ms)
{
	char path[PATH_MAX];
	pid_t pid = 0;

	if (fsd_layout_resolve(mountpoint, path))
		return true;
	for (unsigned looks = 0; !has_started(path) && is_starting(path, looks, &pid); looks++) {
		if (rlog_clock_ms() >= until_ms)
			return false;
		usleep(START_LOOK_MS * 1000);
	}
	return true;
}

/* ---- the command -------------------------------------------------------------------------------- */

#define LOOK_MS 50
#define TIMEOUT_MS 30000

struct wish {
	bool leader, progress;
	char *database; /* NULL: any version will do */
	uint64_t version;
	uint64_t timeout_ms;
};

static bool parse_version(char *text, struct wish *w)
{
	char *equals = strrchr(text, '='), *end = NULL;

	if (equals && equals != text && equals[1] >= '0' && equals[1] <= '9')
		w->version = strtoull(equals + 1, &end, 10);
	if (!end || *end) {
		fsd_complain(
			"--version %s: give DATABASE=NUMBER, such as app.db=17; 'dqlitefs status' prints both",
			text);
		return false;
	}
	*equals = '\0';
	w->database = text;
	return true;
}

/* Does `status` show all that the command waits for? Otherwise `line` says why not. */
static bool is_so(const struct wish *w, json_t *status, char line[FSD_SHOWN_SIZE])
{
	enum fsd_health health = fsd_health_of(status, line);
	json_t *db;

	if (health == FSD_NO_LEADER || health == FSD_NOT_READY || health == FSD_REMOVED ||
	    health == FSD_CANNOT_OPEN || health == FSD_STUCK)
		return false;
	if (w->leader && fsd_flag_at(status, "tiebreaker")) {
		snprintf(line, FSD_SHOWN_SIZE,
			 "this node is a tiebreaker, and never stays the leader");
		return false;
	}
	if (w->leader && !fsd_says_at(status, "role", "leader")) {
		snprintf(line, FSD_SHOWN_SIZE, "another node is the leader");
		return false;
	}
	if (w->leader && !fsd_flag_at(status, "leads")) {
		snprintf(line, FSD_SHOWN_SIZE, "this node is the leader, but cannot write yet");
		return false;
	}
	if (!w->database)
		return true;
	db = fsd_status_database(status, w->database);
	snprintf(line, FSD_SHOWN_SIZE,
		 "the database is missing, unreadable for this user, or at an earlier version");
	return db && fsd_number_at(db, "version") >= w->version + fsd_number_at(db, "behind");
}

/* The request for a status that may be partial. One that waited for a hung disk would block the status socket for other users. */
static json_t *status_request(const struct wish *w, bool is_brief)
{
	return json_pack("{s:s, s:b, s:b, s:o*}", "command", "status", "partial", 1, "brief",
			 (int)is_brief, "database",
			 w->database ? fsd_bytes_json(w->database) : NULL);
}

/* Has the node a leader, and is it ready? Until then the databases do not matter, and listing them often would slow it down. */
static bool serves(json_t *status)
{
	char line[FSD_SHOWN_SIZE];
	const enum fsd_health health = fsd_health_of(status, line);

	return health != FSD_NO_LEADER && health != FSD_NOT_READY;
}

static int time_out(const struct wish *w, const char *why)
{
	fsd_complain("timed out after %g s: %s", (double)w->timeout_ms / 1000, why);
	return FSD_EXIT_FAILED;
}

static int wait_until(const struct wish *w, struct fsd_query *q, uint64_t until_ms)
{
	struct fsd_progress progress;
	char line[FSD_SHOWN_SIZE];
	bool is_brief = false;

	fsd_progress_init(&progress, w->progress);
	for (;;) {
		json_t *status = fsd_query_call(q, status_request(w, is_brief));
		bool so = status && is_so(w, status, line);

		is_brief = status && !w->database && !serves(status);
		show_catching_up(&progress, status);
		json_decref(status);
		if (so)
			return 0;
		if (!status)
			return FSD_EXIT_FAILED;
		if (rlog_clock_ms() >= until_ms)
			break;
		usleep(LOOK_MS * 1000);
	}
	return time_out(w, line);
}

/* Does the control socket stay silent until `until_ms`? A tiebreaker, or the successor of a killed daemon, looks started while it
 * still opens its files. Any daemon gets TIMEOUT_MS. */
static bool stays_silent(const struct wish *w, struct fsd_query *q, uint64_t until_ms)
{
	const uint64_t now_ms = rlog_clock_ms();

	if (!q->uses_control)
		return false;
	until_ms = MAX(until_ms, now_ms + TIMEOUT_MS);
	fsd_query_set_patience(q, (unsigned)MIN(until_ms - now_ms, UINT_MAX));
	json_decref(fsd_query_ask(q, status_request(w, true)));
	return fsd_query_is_overdue(q);
}

static int wait_for(const struct wish *w, const char *mountpoint, uint64_t until_ms)
{
	struct fsd_query query;
	int code;

	if (!await_start(mountpoint, until_ms))
		return time_out(w, "the node is still starting: see the daemon log");
	if (fsd_query_open(&query, mountpoint))
		return FSD_EXIT_FAILED;
	if (stays_silent(w, &query, until_ms))
		code = time_out(w, "the node is still starting, or hangs: see the daemon log");
	else
		code = wait_until(w, &query, until_ms);
	fsd_query_close(&query);
	return code;
}

/* Waits for the node of each cluster, and returns the exit code. It continues after a failure, so that each node gets its line. */
static int wait_for_all(const struct wish *w, uint64_t until_ms)
{
	AUTO_STRV const char **all = NULL;
	int code = 0;

	if (fsd_clusters_find(&all))
		return FSD_EXIT_FAILED;
	if (!all) {
		fsd_clusters_complain_of_none();
		return FSD_EXIT_USAGE;
	}
	FSD_EACH_STRING(path, all) {
		fsd_complain_of_mount(path);
		if (wait_for(w, path, until_ms))
			code = FSD_EXIT_FAILED;
	}
	fsd_complain_of(NULL);
	return code;
}

int fsd_cmd_wait(int argc, char **argv)
{
	struct wish w = {.timeout_ms = TIMEOUT_MS};
	const char *mountpoint;
	uint64_t until_ms;
	int c;

	while ((c = fsd_next_option(argc, argv)) != -1) {
		if (c == '?' || (c == FSD_OPT_VERSION && !parse_version(optarg, &w)) ||
		    (c == FSD_OPT_TIMEOUT && !fsd_option_timeout(optarg, &w.timeout_ms)))
			return FSD_EXIT_USAGE;
		w.leader = w.leader || c == FSD_OPT_LEADER;
		w.progress = w.progress || c == FSD_OPT_PROGRESS;
	}
	until_ms = rlog_clock_ms() + w.timeout_ms;
	if (optind == argc && !w.database)
		return wait_for_all(&w, until_ms);
	mountpoint = fsd_only_argument(argc, argv, "MOUNTPOINT");
	return mountpoint ? wait_for(&w, mountpoint, until_ms) : FSD_EXIT_USAGE;
}

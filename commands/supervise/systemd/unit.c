/* A service of systemd, with the sockets, timers and paths that trigger it. In a group, a target can stand for the service.
 *
 * The hold is a drop-in with a condition that only a running supervisor meets. systemd skips such a unit without an error, so a
 * boot and a package's scripts succeed. Masking would fail those scripts, and disabling would not stop them.
 * systemd starts what a skipped unit wants, so the `wanted` units get the same drop-in, and stop with the service.
 * A Quadlet gets one more drop-in, so that its start pulls no image.
 *
 * A package's upgrade may stop its unit, and then starts it only if it is enabled. So between our start and our stop, the units have a
 * link in WANTED. That makes them "enabled-runtime", and has no other effect, because no such target exists.
 *
 * The memory has "is_oneshot" for the type of the service, and a Quadlet's "source".
 * "should_run" is set between our start and our stop. "stop" has the time of the last stop that was judged, and "blamed" whether a
 * dependency's failure caused it. "restarts" is the number of automatic restarts that looks have accounted for, and "invocation"
 * the last one that a look has seen.
 */
#include "supervise/systemd/unit.h"

#include <glob.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include "base/escape.h"
#include "base/json.h"
#include "base/text.h"
#include "base/values.h"
#include "scope.h"
#include "supervise/base/proof.h"
#include "supervise/base/state.h"
#include "supervise/base/step.h"
#include "supervise/systemd/timers.h"

#define UNITS "/etc/systemd/system"
#define WANTED "/run/systemd/system/dqlitefs-running.target.wants"
#define NOTICE                                                                                   \
	"# Written by dqlitefs. To undo it: dqlitefs run MOUNTPOINT --service %s --release\n"    \
	"# Without dqlitefs, first check that the application's directory has its data. Then:\n" \
	"#   %s\n"
#define FIND_PROPERTIES \
	"Id,LoadState,ActiveState,Type,User,DynamicUser,Triggers,TriggeredBy,WantedBy,RequiredBy,DropInPaths,SourcePath"
#define NO_PULL \
	"# Written by dqlitefs: a failover starts the image that this machine has.\n[Container]\nPull=never\n"
#define UNIT_SUCCEEDED "MESSAGE_ID=7ad2d189f7e94e70a38c781354912448" /* in systemd's catalog */
#define TEXT_SIZE 16384
#define STOPPED_UNITS_MAX 16 /* dependencies can form a cycle */

bool fsd_unit_is_oneshot(const struct fsd_workload *w)
{
	return fsd_flag_at(w->memory, "is_oneshot");
}

/* Should only its triggers start the service? */
static bool is_job(const struct fsd_workload *w)
{
	return fsd_strv_length(w->units) > 1 && fsd_unit_is_oneshot(w);
}

/* Is this a proxy of `run`, between its start and its stop of the units? Only a proxy has a `cancel_fd`. */
static bool is_supervised(const struct fsd_workload *w)
{
	return w->cancel_fd && fsd_flag_at(w->memory, "should_run");
}

/* Runs `call` with the workload's `units`, from the last down to index `first`, as further words. That order matters because a
 * socket refuses to start after its service. */
static int run_on_units(struct fsd_workload *w, struct fsd_call call, size_t first)
{
	AUTO_STRV const char **words = fsd_strv_copy(call.words);

	for (size_t i = fsd_strv_length(w->units); i-- > first;)
		fsd_strv_add(&words, w->units[i]);
	call.words = words;
	return fsd_step_run(w, call);
}

/* Sets `*out` to the properties of the unit `name`. -ENOENT: this machine lacks it; -EINVAL: it cannot be used; -errno. */
static int find_one(struct fsd_workload *w, const char *name, json_t **out)
{
	json_auto_t *found = NULL;
	int rv;

	if (strpbrk(name, "*?[/ \t\n"))
		return fsd_step_fail(w, -EINVAL, "'%s' is no name of a unit, such as app.service",
				     name);
	rv = fsd_unit_show(w, FIND_PROPERTIES, FSD_STRV(name), &found);
	if (rv)
		return rv;
	*out = json_incref(json_array_get(found, 0));
	if (fsd_says_at(*out, "LoadState", "loaded"))
		return 0;
	if (fsd_says_at(*out, "LoadState", "not-found"))
		return fsd_step_fail(w, -ENOENT,
				     "this machine has no unit %s: check the name, or %s",
				     fsd_text_at(*out, "Id"), fsd_step_install_it(w));
	/* Debian masks the unit of a removed package. */
	return fsd_step_fail(w,
			     w->skips_missing && fsd_says_at(*out, "LoadState", "masked") ? -ENOENT
											  : -EINVAL,
			     "the unit %s is %s: see 'systemctl status'", fsd_text_at(*out, "Id"),
			     fsd_text_at(*out, "LoadState"));
}

/* Adds the service's triggers to the workload's units. One that is neither enabled nor running is not part of the application. */
static int find_triggers(struct fsd_workload *w, const json_t *service, const char *named)
{
	AUTO_STRV const char **names = fsd_unit_names(service, "TriggeredBy");
	json_auto_t *found = NULL;
	const int rv = fsd_unit_show(w, FIND_PROPERTIES, names, &found);

	for (size_t i = 0; !rv && i < json_array_size(found); i++) {
		const json_t *unit = json_array_get(found, i);

		if (!fsd_says_at(unit, "Id", named) &&
		    (!fsd_says_at(unit, "WantedBy", "") || !fsd_says_at(unit, "RequiredBy", "") ||
		     fsd_says_at(unit, "ActiveState", "active") ||
		     strstr(fsd_text_at(unit, "DropInPaths"), FSD_UNIT_DROP_IN)))
			fsd_strv_add(&w->units, fsd_text_at(unit, "Id"));
	}
	return rv;
}

static uid_t user_of(const json_t *service)
{
	const char *name = fsd_text_at(service, "User");
	const struct passwd *entry;

	if (!name[strspn(name, "0123456789")])
		return (uid_t)strtoul(name, NULL, 10);
	entry = getpwnam(name);
	return entry ? entry->pw_uid : FSD_UNKNOWN_USER;
}

static int find(struct fsd_workload *w)
{
	json_auto_t *named = NULL;
	json_auto_t *service = NULL;
	AUTO_STRV const char **triggered = NULL;
	const char *id;
	int rv;

	if (access("/run/systemd/system", F_OK))
		return fsd_step_fail(w, -ENOENT, "systemd does not run on this machine");
	rv = find_one(w, w->name, &named);
	if (rv)
		return rv;
	triggered = fsd_unit_names(named, "Triggers");
	if (triggered)
		rv = find_one(w, triggered[0], &service);
	else
		service = json_incref(named);
	if (rv)
		return rv;
	id = fsd_text_at(service, "Id");
	snprintf(w->id, sizeof(w->id), "%s", fsd_text_at(named, "Id"));
	if (!fsd_unit_is(id, ".service") && !fsd_unit_is(w->id, ".target"))
		return fsd_step_fail(
			w, -EINVAL,
			"%s is no service, and starts no single one: name the application's service",
			w->id);
	snprintf(w->service, sizeof(w->service), "%s", id);
	w->user = user_of(service);
	w->has_dynamic_user = fsd_says_at(service, "DynamicUser", "yes");
	fsd_strv_clear(&w->units);
	fsd_strv_extend(&w->units, FSD_STRV(id, service == named ? NULL : w->id));
	json_object_set_new(w->memory, "is_oneshot",
			    json_boolean(fsd_says_at(service, "Type", "oneshot")));
	if (fsd_unit_is(fsd_text_at(service, "SourcePath"), ".container"))
		json_object_set(w->memory, "source", json_object_get(service, "SourcePath"));
	rv = find_triggers(w, service, w->id);
	return rv || !fsd_unit_is(id, ".service") ? rv : fsd_unit_find_wanted(w);
}

bool fsd_unit_absorb(struct fsd_workload *w, const struct fsd_workload *other)
{
	if (strcmp(w->service, other->service) != 0)
		return false;
	fsd_strv_add_once(&w->units, other->id);
	if (other->membership == FSD_NAMED)
		w->membership = FSD_NAMED;
	return true;
}

/* Corrects `observed` if a dependency of the stopped `unit` has failed. Adds those that were stopped too to `stopped`. */
static int blame_dependencies(struct fsd_workload *w, const json_t *unit, json_t *stopped,
			      struct fsd_instance_state *observed)
{
	static const char *const kinds[] = {"BindsTo", "Requires", "Requisite", "PartOf"};
	int rv = 0;

	for (size_t kind = 0; !rv && kind < sizeof(kinds) / sizeof(kinds[0]); kind++) {
		AUTO_STRV const char **names = fsd_unit_names(unit, kinds[kind]);
		json_auto_t *found = NULL;

		rv = fsd_unit_show(w, FSD_UNIT_STATE_PROPERTIES, names, &found);
		for (size_t i = 0; !rv && i < json_array_size(found); i++) {
			const enum fsd_phase phase =
				fsd_unit_blame(unit, json_array_get(found, i), kind == 0);

			if (phase == FSD_PHASE_STOPPED)
				json_array_append(stopped, json_array_get(found, i));
			if (phase != FSD_PHASE_ENDED && phase != FSD_PHASE_STOPPING)
				continue;
			observed->phase = phase;
			snprintf(observed->cause, sizeof(observed->cause), "%.25s failed",
				 names[i]);
			return 0;
		}
	}
	return rv;
}

/* Corrects `observed` if a dependency has stopped the service. It judges each stop once, so no later failure ends an
 * operator's stop, and no later restart makes one. */
static int judge_stop(struct fsd_workload *w, json_t *service, struct fsd_instance_state *observed)
{
	json_t *stop = json_object_get(service, "ActiveExitTimestampMonotonic");
	json_auto_t *stopped = json_pack("[O]", service);

	if (json_equal(stop, json_object_get(w->memory, "stop"))) {
		if (fsd_flag_at(w->memory, "blamed"))
			observed->phase = FSD_PHASE_ENDED;
		return 0;
	}
	for (size_t i = 0; i < json_array_size(stopped) && i < STOPPED_UNITS_MAX &&
			   observed->phase == FSD_PHASE_STOPPED;
	     i++) {
		const int rv = blame_dependencies(w, json_array_get(stopped, i), stopped, observed);

		if (rv || observed->phase == FSD_PHASE_STOPPING)
			return rv;
	}
	json_object_set(w->memory, "stop", stop);
	json_object_set_new(w->memory, "blamed", json_boolean(observed->phase == FSD_PHASE_ENDED));
	return 0;
}

/* Did the invocation that a look has seen last end with success? systemd forgets that at a restart, but logs it. */
static bool has_succeeded(struct fsd_workload *w)
{
	AUTO_FREE char *lines = NULL;
	char which[64];

	snprintf(which, sizeof(which), "INVOCATION_ID=%s", fsd_text_at(w->memory, "invocation"));
	fsd_step_ask(w, FSD_CALL("journalctl", "--sync"), NULL);
	return !fsd_step_ask(w, FSD_CALL("journalctl", "--quiet", "--boot", UNIT_SUCCEEDED, which),
			     &lines) &&
	       lines[0];
}

/* Sets the service's "NRestarts" to whether it has failed and was restarted between two looks of a proxy. */
static void account_for_restarts(struct fsd_workload *w, json_t *service)
{
	const uint64_t count = fsd_number_at(service, "NRestarts");
	const uint64_t known = fsd_number_at(w->memory, "restarts");
	const bool has_failed =
		is_supervised(w) && count > known && (count > known + 1 || !has_succeeded(w));

	json_object_set_new(w->memory, "restarts",
			    fsd_number_json(count + fsd_unit_awaits_restart(service)));
	json_object_set(w->memory, "invocation", json_object_get(service, "InvocationID"));
	json_object_set_new(service, "NRestarts", json_string(has_failed ? "1" : "0"));
}

/* Corrects `observed` for the wanted units, which systemd alone watches. */
static int look_at_wanted(struct fsd_workload *w, struct fsd_instance_state *observed)
{
	json_auto_t *found = NULL;
	const int rv = fsd_unit_show(w, "LoadState," FSD_UNIT_STATE_PROPERTIES, w->wanted, &found);

	FSD_EACH(unit, found) {
		json_auto_t *alone = json_pack("[O]", unit);
		const struct fsd_instance_state its = fsd_unit_judge(alone);

		observed->is_gone &= its.is_gone;
		observed->is_held &= its.is_held || !fsd_says_at(unit, "LoadState", "loaded");
	}
	return rv;
}

/* Corrects `observed` for a group's member, which need not have a lasting process. A job's run is no new instance, which would begin
 * the health check's start period. */
static void judge_member(const struct fsd_workload *w, const json_t *unit,
			 struct fsd_instance_state *observed)
{
	const bool is_brief =
		fsd_says_at(unit, "Type", "oneshot") && fsd_says_at(unit, "RemainAfterExit", "no");

	if (is_brief)
		observed->instance = 0;
	if (observed->phase != FSD_PHASE_ENDED)
		return;
	if (is_job(w) || fsd_unit_is(w->service, ".target"))
		observed->phase = FSD_PHASE_STOPPED;
	else if (is_brief && fsd_says_at(unit, "Result", "success"))
		observed->phase = FSD_PHASE_UP;
}

static int look(struct fsd_workload *w, struct fsd_instance_state *out)
{
	json_auto_t *found = NULL;
	int rv = fsd_unit_show(w, FSD_UNIT_STATE_PROPERTIES, w->units, &found);

	if (rv)
		return rv;
	account_for_restarts(w, json_array_get(found, 0));
	*out = fsd_unit_judge(found);
	out->was_restarted = fsd_number_at(w->memory, "restarts");
	rv = look_at_wanted(w, out);
	if (is_supervised(w))
		fsd_timers_share(w, w->units);
	if (w->membership != FSD_ALONE)
		judge_member(w, json_array_get(found, 0), out);
	if (rv || out->phase != FSD_PHASE_STOPPED || !fsd_flag_at(w->memory, "should_run"))
		return rv;
	return judge_stop(w, json_array_get(found, 0), out);
}

bool fsd_unit_has_stop_job(struct fsd_workload *w)
{
	FSD_EACH_MEMBER(member, w) {
		AUTO_FREE char *jobs = NULL;

		if (!fsd_step_ask(w, FSD_CALL("systemctl", "list-jobs", member->service), &jobs) &&
		    strstr(jobs, " stop "))
			return true;
	}
	return false;
}

/* Clears the units' failed state, start limit and count of restarts. It fails for a unit that is not loaded, which has none. */
static void reset_failed(struct fsd_workload *w)
{
	AUTO_STRV const char **words =
		fsd_strv_concat(FSD_STRV("systemctl", "reset-failed"), w->units);

	if (!w->is_dry_run)
		fsd_step_ask(w, (struct fsd_call){.words = words}, NULL);
}

static int reload(struct fsd_workload *w)
{
	return fsd_step_run(w, (struct fsd_call){.words = FSD_STRV("systemctl", "daemon-reload"),
						 .limit_ms = FSD_STALL_MS});
}

/* The path of a Quadlet's own drop-in; NULL for another unit. */
static const char *quadlet_drop_in(const struct fsd_workload *w, char out[PATH_MAX])
{
	const char *source = fsd_string_at(w->memory, "source");

	if (source)
		snprintf(out, PATH_MAX, FSD_QUADLET_DROP_IN, basename(source));
	return source ? out : NULL;
}

/* Holds a Quadlet again if it lacks its drop-in, as after the hold of an earlier release. */
static int complete_hold(struct fsd_workload *w)
{
	char path[PATH_MAX];

	if (!quadlet_drop_in(w, path) || fsd_step_file_has(path, NO_PULL))
		return 0;
	return w->kind->hold(w);
}

static int start(struct fsd_workload *w)
{
	const size_t first = is_job(w) || w->membership == FSD_PART_OF_TARGET;

	reset_failed(w);
	json_object_set_new(w->memory, "should_run", json_true());
	if (is_supervised(w))
		fsd_timers_adopt(w, w->units);
	if (is_supervised(w) && complete_hold(w))
		return -EIO;
	for (size_t i = is_job(w); is_supervised(w) && i < fsd_strv_length(w->units); i++)
		fsd_mark_set(WANTED, w->units[i]);
	if (fsd_strv_length(w->units) <= first)
		return 0;
	return run_on_units(w,
			    (struct fsd_call){.words = FSD_STRV("systemctl", "start"),
					      .limit_ms = FSD_STEP_NO_LIMIT,
					      .is_cancellable = true},
			    first);
}

static int start_part(struct fsd_workload *w, const char *name)
{
	(void)name;
	reset_failed(w);
	return run_on_units(w, FSD_CALL("systemctl", "start", "--no-block"), is_job(w));
}

/* Has systemd killed the stopped service, or has the engine killed the container that it stands for? */
static bool was_killed(struct fsd_workload *w)
{
	json_auto_t *found = NULL;

	return !fsd_unit_show(w, "Result,ExecMainStatus", FSD_STRV(w->service), &found) &&
	       (fsd_says_at(json_array_get(found, 0), "Result", "timeout") ||
		fsd_number_at(json_array_get(found, 0), "ExecMainStatus") == FSD_KILLED_CODE);
}

static int stop(struct fsd_workload *w)
{
	const uint64_t slow_ms = rlog_clock_ms() + FSD_SLOW_STOP_MS;
	AUTO_STRV const char **words = fsd_strv_concat(FSD_STRV("systemctl", "stop"), w->wanted);
	const bool was_supervised = is_supervised(w);
	int rv;

	json_object_del(w->memory, "should_run");
	if (!w->is_dry_run)
		fsd_marks_clear(WANTED);
	rv = run_on_units(w,
			  (struct fsd_call){.words = words,
					    .limit_ms = w->grace_ms ? w->grace_ms : FSD_STOP_MS},
			  0);
	w->stop_has_timed_out =
		!rv && was_supervised && rlog_clock_ms() >= slow_ms && was_killed(w);
	if (!rv) /* many programs answer SIGTERM with a code that leaves their unit failed */
		reset_failed(w);
	if (was_supervised)
		fsd_timers_share(w, w->units);
	return rv == -ETIMEDOUT ? -EINPROGRESS : rv;
}

static int kill_all(struct fsd_workload *w)
{
	AUTO_STRV const char **words =
		fsd_strv_concat(FSD_STRV("systemctl", "stop", "--no-block"), w->units);

	fsd_strv_extend(&words, w->wanted);
	fsd_step_run(w, (struct fsd_call){.words = words});
	FSD_EACH_STRING(unit, w->wanted)
		fsd_step_run(w, FSD_CALL("systemctl", "kill", "--signal=KILL", unit));
	return fsd_step_run(w, FSD_CALL("systemctl", "kill", "--signal=KILL", w->service));
}

/* How many units have a drop-in. */
static size_t count_held(const struct fsd_workload *w)
{
	return fsd_strv_length(w->units) + fsd_strv_length(w->wanted);
}

/* Writes the path of the drop-in that holds unit `i` to `out`, and returns it. After the last unit, it is that of the slice. */
static const char *drop_in(const struct fsd_workload *w, size_t i, char out[PATH_MAX])
{
	const size_t own = fsd_strv_length(w->units);
	const char *unit = i < own ? w->units[i] : fsd_strv_get(w->wanted, i - own);

	if (unit[0])
		snprintf(out, PATH_MAX, UNITS "/%s.d/" FSD_UNIT_DROP_IN, unit);
	else
		snprintf(out, PATH_MAX, UNITS "/system.slice.d/dqlitefs-%s.conf", w->service);
	return out;
}

const char *fsd_unit_release_command(const struct fsd_workload *w,
				     char out[FSD_RELEASE_COMMAND_SIZE])
{
	char path[PATH_MAX];

	strcpy(out, "rm");
	FSD_EACH_MEMBER(member, w) {
		for (size_t i = 0; i <= count_held(member); i++)
			fsd_text_append(out, FSD_RELEASE_COMMAND_SIZE, " %s",
					FSD_SHELL_WORD(drop_in(member, i, path)));
		if (quadlet_drop_in(member, path))
			fsd_text_append(out, FSD_RELEASE_COMMAND_SIZE, " %s", FSD_SHELL_WORD(path));
	}
	fsd_text_append(out, FSD_RELEASE_COMMAND_SIZE, " && systemctl daemon-reload");
	return out;
}

static int hold(struct fsd_workload *w)
{
	const size_t count = count_held(w);
	char path[PATH_MAX], text[TEXT_SIZE], by_hand[FSD_RELEASE_COMMAND_SIZE];
	AUTO_STRV const char **lines = NULL;
	AUTO_FREE char *reference = NULL;
	int rv = 0;

	snprintf(
		text, sizeof(text),
		NOTICE
		"[Unit]\n# The unit starts only where 'dqlitefs run' has started it.\n"
		"ConditionPathExists=" FSD_PERMITS "/%.255s\n"
		"# At shutdown, it stops after its clients have gone.\nBefore=dqlitefs-clients.service\n",
		FSD_SHELL_WORD(w->id), fsd_unit_release_command(w, by_hand), w->id);
	for (size_t i = 0; i < count && !rv; i++)
		rv = fsd_step_write(w, drop_in(w, i, path), text);
	fsd_strv_addf(
		&lines,
		NOTICE
		"[Unit]\n# This reference keeps a stopped unit loaded, so that systemd remembers how it ended.\n",
		FSD_SHELL_WORD(w->id), by_hand);
	FSD_EACH_STRING(unit, w->units)
		fsd_strv_addf(&lines, "Before=%s\n", unit);
	reference = fsd_strv_join(lines, "");
	if (!rv)
		rv = fsd_step_write(w, drop_in(w, count, path), reference);
	if (!rv && quadlet_drop_in(w, path))
		rv = fsd_step_write(w, path, NO_PULL);
	return rv ? rv : reload(w);
}

/* Removes each drop-in that awaits the workload's permit: a unit may have ceased to be wanted since the hold. */
static int release_strays(struct fsd_workload *w)
{
	char condition[PATH_MAX];
	glob_t found;
	int rv = 0;

	snprintf(condition, sizeof(condition), "=" FSD_PERMITS "/%.255s\n", w->id);
	if (w->is_dry_run || glob(UNITS "/*.d/" FSD_UNIT_DROP_IN, 0, NULL, &found))
		return 0;
	for (size_t i = 0; i < found.gl_pathc && !rv; i++) {
		AUTO_FREE char *text = NULL;

		if (!fsd_text_read_file(found.gl_pathv[i], TEXT_SIZE, &text) &&
		    strstr(text, condition))
			rv = fsd_step_remove(w, found.gl_pathv[i]);
	}
	globfree(&found);
	return rv;
}

static int release(struct fsd_workload *w)
{
	char path[PATH_MAX];
	int rv = 0;

	for (size_t i = 0; i <= count_held(w) && !rv; i++)
		rv = fsd_step_remove(w, drop_in(w, i, path));
	if (!rv)
		rv = release_strays(w);
	if (!rv && quadlet_drop_in(w, path))
		rv = fsd_step_remove(w, path);
	return rv ? rv : reload(w);
}

const struct fsd_workload_kind fsd_kind_unit = {.find = find,
						.prove = fsd_unit_prove,
						.places = fsd_unit_places,
						.look = look,
						.start = start,
						.start_part = start_part,
						.stop = stop,
						.kill = kill_all,
						.hold = hold,
						.release = release};

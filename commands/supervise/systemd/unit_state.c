#include "supervise/systemd/unit_state.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <xxhash.h>
#include "base/json.h"

#define EXIT_SIGNAL 128

bool fsd_unit_is(const char *name, const char *suffix)
{
	const char *dot = strrchr(name, '.');

	return dot && !strcmp(dot, suffix);
}

static void add_property(json_t *unit, const char *key, const char *value)
{
	const char *before = json_string_value(json_object_get(unit, key));

	json_object_set_new(unit, key,
			    before ? json_sprintf("%s\n%s", before, value)
				   : json_string_nocheck(value));
}

json_t *fsd_unit_parse(char *text)
{
	json_t *units = json_array(), *unit = NULL;

	for (char *line; (line = strsep(&text, "\n"));) {
		const char *key = strsep(&line, "=");

		if (!line) {
			unit = NULL;
			continue;
		}
		if (!unit && json_array_append_new(units, unit = json_object()))
			break;
		add_property(unit, key, line);
	}
	return units;
}

const char **fsd_unit_names(const json_t *unit, const char *property)
{
	const char **names = fsd_strv_split(fsd_text_at(unit, property), " \"");

	/* systemctl quotes a name that has a backslash, and doubles that. */
	FSD_EACH_STRING(name, names)
		for (char *at = (char *)name; (at = strstr(at, "\\\\")); at++)
			memmove(at, at + 1, strlen(at));
	return names;
}

const char **fsd_unit_related(const json_t *unit, const char *properties)
{
	const char **all = NULL;

	FSD_EACH_PART(property, properties, " ,")
		FSD_EACH_OWNED(name, fsd_unit_names(unit, property))
			fsd_strv_add_sorted(&all, name);
	return all;
}

static bool is_down(const json_t *unit)
{
	return fsd_says_at(unit, "ActiveState", "inactive") ||
	       fsd_says_at(unit, "ActiveState", "failed");
}

static int exit_code(const json_t *service)
{
	const uint64_t how = fsd_number_at(service, "ExecMainCode");

	return (int)fsd_number_at(service, "ExecMainStatus") +
	       (how == CLD_KILLED || how == CLD_DUMPED ? EXIT_SIGNAL : 0);
}

/* Was the service stopped on an order? Then it leaves the active state before its main process ends, which may answer SIGTERM
 * with any code, or be killed. A service can also leave that state by STOPPING=1, or by dropping its bus name: then the code
 * matters.
 *
 * systemd may know no main process of a forking service. Its crash then looks like a stop, and in doubt it is restarted.
 * Each start tests the unit's conditions first. So their time tells of a start after the stop, as in a restart. */
static bool was_stopped(const json_t *service)
{
	const uint64_t left = fsd_number_at(service, "ActiveExitTimestampMonotonic");
	const uint64_t ended = fsd_number_at(service, "ExecMainExitTimestampMonotonic");
	const bool leaves_by_itself = strstr(fsd_text_at(service, "Type"), "notify") ||
				      fsd_says_at(service, "Type", "dbus");
	const bool has_failed_start =
		fsd_number_at(service, "ConditionTimestampMonotonic") > left &&
		(fsd_says_at(service, "ConditionResult", "no") ||
		 (!fsd_says_at(service, "Result", "success") &&
		  exit_code(service) != EXIT_SIGNAL + SIGTERM));

	if (!left || has_failed_start ||
	    (ended && ended <= left && !fsd_says_at(service, "Type", "oneshot")) ||
	    (!ended && fsd_says_at(service, "Type", "forking") &&
	     fsd_says_at(service, "RemainAfterExit", "no")))
		return false;
	return fsd_says_at(service, "Result", "success") ||
	       (fsd_says_at(service, "Result", "exit-code") &&
		(!leaves_by_itself || exit_code(service) == EXIT_SIGNAL + SIGTERM)) ||
	       (fsd_says_at(service, "Result", "timeout") &&
		exit_code(service) == EXIT_SIGNAL + SIGKILL);
}

bool fsd_unit_awaits_restart(const json_t *service)
{
	return strstr(fsd_text_at(service, "SubState"), "auto-restart");
}

/* Has an order to stop ended the wait for an automatic restart? Without one, the service would be failed, or restarted. */
static bool was_kept_from_restart(const json_t *service)
{
	if (!fsd_says_at(service, "ActiveState", "inactive") ||
	    fsd_says_at(service, "ConditionResult", "no") ||
	    strstr(fsd_text_at(service, "Result"), "condition"))
		return false;
	if (!fsd_says_at(service, "Result", "success"))
		return !fsd_says_at(service, "Result", "");
	return fsd_number_at(service, "ExecMainCode") &&
	       fsd_says_at(service, "RestartPreventExitStatus", "") &&
	       (fsd_says_at(service, "Restart", "always") ||
		fsd_says_at(service, "Restart", "on-success"));
}

static enum fsd_phase phase_of(const json_t *service, bool can_be_triggered)
{
	/* A job that a timer starts may fail without harm. */
	if (can_be_triggered && fsd_says_at(service, "Type", "oneshot"))
		return FSD_PHASE_UP;
	if (fsd_unit_awaits_restart(service))
		return FSD_PHASE_ENDED;
	if (fsd_says_at(service, "ActiveState", "deactivating"))
		return FSD_PHASE_STOPPING;
	if (!is_down(service) && fsd_number_at(service, "NRestarts"))
		return FSD_PHASE_ENDED;
	if (!is_down(service))
		return fsd_says_at(service, "ActiveState", "activating") ? FSD_PHASE_STARTING
									 : FSD_PHASE_UP;
	if (fsd_number_at(service, "Job"))
		return FSD_PHASE_STARTING;
	if (can_be_triggered && (fsd_says_at(service, "Result", "success") || was_stopped(service)))
		return FSD_PHASE_UP;
	return was_stopped(service) || was_kept_from_restart(service) ? FSD_PHASE_STOPPED
								      : FSD_PHASE_ENDED;
}

enum fsd_phase fsd_unit_blame(const json_t *service, const json_t *dependency, bool is_bound)
{
	/* Only BindsTo= passes an exit on. The other dependencies pass on the restart that follows it, which stops the
	 * service first. */
	const bool is_related = (is_bound && !fsd_says_at(dependency, "ActiveState", "active")) ||
				fsd_number_at(dependency, "StateChangeTimestampMonotonic") >=
					fsd_number_at(service, "ActiveExitTimestampMonotonic");

	/* A target or a slice has no result, and cannot crash. */
	return is_related && !fsd_says_at(dependency, "Result", "") ? phase_of(dependency, false)
								    : FSD_PHASE_UP;
}

static void name_cause(const json_t *service, char out[FSD_APP_CAUSE_SIZE])
{
	if (!is_down(service) && fsd_number_at(service, "MainPID"))
		snprintf(out, FSD_APP_CAUSE_SIZE, "it exited");
	else if (fsd_says_at(service, "ConditionResult", "no"))
		snprintf(out, FSD_APP_CAUSE_SIZE, "a condition of its unit is unmet");
	else if (fsd_says_at(service, "Result", "watchdog"))
		snprintf(out, FSD_APP_CAUSE_SIZE, "its watchdog expired");
	else
		snprintf(out, FSD_APP_CAUSE_SIZE, "it exited with code %d", exit_code(service));
}

/* No timeout of the service counts while its job waits for another unit. */
static bool is_timed(const json_t *service)
{
	if (fsd_says_at(service, "ActiveState", "activating"))
		return !fsd_says_at(service, "TimeoutStartUSec", "infinity");
	return fsd_says_at(service, "ActiveState", "deactivating") &&
	       !fsd_says_at(service, "TimeoutStopUSec", "infinity");
}

struct fsd_instance_state fsd_unit_judge(const json_t *units)
{
	const json_t *service = json_array_get(units, 0);
	const char *invocation = fsd_text_at(service, "InvocationID");
	struct fsd_instance_state observed = {.is_gone = true,
					      .is_held = true,
					      .instance = XXH64(invocation, strlen(invocation), 0),
					      .pids = {(pid_t)fsd_number_at(service, "MainPID")},
					      .pid_count = fsd_number_at(service, "MainPID") != 0};
	bool can_be_triggered = false;

	for (size_t i = 0; i < json_array_size(units); i++) {
		const json_t *unit = json_array_get(units, i);

		can_be_triggered |= i && fsd_says_at(unit, "ActiveState", "active");
		/* A stopped unit keeps its control group while processes are left, as with KillMode=process. */
		observed.is_gone &= is_down(unit) && !fsd_number_at(unit, "Job") &&
				    fsd_says_at(unit, "ControlGroup", "");
		observed.is_held &=
			strstr(fsd_text_at(unit, "DropInPaths"), FSD_UNIT_DROP_IN) != NULL;
	}
	observed.phase = phase_of(service, can_be_triggered);
	if (observed.phase == FSD_PHASE_ENDED && fsd_unit_awaits_restart(service) &&
	    fsd_says_at(service, "Result", "success"))
		observed.phase = FSD_PHASE_STARTING; /* its own Restart= expects that exit */
	observed.is_timed = is_timed(service);
	observed.is_brief =
		fsd_says_at(service, "Type", "oneshot") || fsd_says_at(service, "Type", "");
	observed.restarts_itself = !is_down(service);
	observed.is_overdue = observed.phase == FSD_PHASE_ENDED &&
			      fsd_says_at(service, "Result", "timeout") &&
			      fsd_number_at(service, "ConditionTimestampMonotonic") >
				      fsd_number_at(service, "ActiveExitTimestampMonotonic");
	name_cause(service, observed.cause);
	return observed;
}

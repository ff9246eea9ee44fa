/* See machine.h. */
#include "setup/base/machine.h"

#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include "base/child.h"
#include "base/json.h"
#include "base/parse.h"
#include "scope.h"
#include "setup/base/interrupt.h"
#include "setup/base/say.h"
#include "supervise/base/step.h"
#include "supervise/systemd/unit.h"

/* systemd and dqlitefs limit their own waits, and a node may need hours to catch up. This ends only what hangs. */
#define CHANGE_TIMEOUT_MS FSD_DAY_MS

static bool needs_reload;

/* Runs a program, and sets `*output`, which has its errors too unless they are redirected. Returns its exit code, or -1.
 * A program never gets our own stdout, because it would fail there after a lost connection. */
static int call(struct fsd_child request, const char **output)
{
	FSD_AUTO_CHILD struct fsd_child child = request;
	int rv;

	child.program = strcmp(child.argv[0], "dqlitefs") ? NULL : "/proc/self/exe";
	child.death_signal = SIGKILL;
	child.errors_fd = child.errors_fd ? child.errors_fd : STDOUT_FILENO;
	fflush(stdout);
	rv = fsd_child_start(&child);
	fsd_interrupt_watch(child.has_own_session ? child.pid : 0);
	rv = rv ? rv : fsd_child_wait(&child);
	fsd_interrupt_watch(0);
	*output = fsd_setup_text("%s", child.output);
	if (child.code < 0 && !fsd_interrupt_is_pending())
		fsd_setup_fail("%s %s", child.argv[0], child.failure);
	return !rv ? 0 : child.code > 0 ? child.code : -1;
}

int fsd_machine_exit_code(const char *const *words, const char **output)
{
	return call((struct fsd_child){.argv = words, .timeout_ms = 5 * FSD_MINUTE_MS}, output);
}

bool fsd_machine_capture(const char *const *words, const char **output)
{
	return !call((struct fsd_child){.argv = words, .timeout_ms = FSD_STEP_QUICK_MS}, output);
}

bool fsd_machine_run_interruptibly(const char *const *words, const char **output)
{
	/* In its own session, or Ctrl-C would reach it twice: from the terminal, and from setup. */
	return !call((struct fsd_child){.argv = words,
					.errors_fd = STDERR_FILENO,
					.timeout_ms = CHANGE_TIMEOUT_MS,
					.has_own_session = true},
		     output);
}

bool fsd_machine_run(enum fsd_machine_output output, const char *const *words)
{
	const char *text;
	const bool is_good =
		!call((struct fsd_child){.argv = words,
					 .errors_fd =
						 output == FSD_OUTPUT_SHOWN ? STDERR_FILENO : 0,
					 .timeout_ms = CHANGE_TIMEOUT_MS},
		      &text);

	if (output == FSD_OUTPUT_SHOWN && text[0])
		fsd_setup_detail("%.*s", (int)strlen(text) - (text[strlen(text) - 1] == '\n'),
				 text);
	if (!is_good && output == FSD_OUTPUT_ON_FAILURE)
		fputs(text, stderr);
	return is_good;
}

const char *fsd_machine_ask(const char *const *words)
{
	const char *text;

	return fsd_machine_capture(words, &text) ? text : "";
}

bool fsd_machine_has_systemd(void)
{
	return !access("/run/systemd/system", F_OK); /* as sd_booted(3) */
}

json_t *fsd_machine_unit(const char *unit, const char *properties)
{
	struct fsd_workload w = {0};
	json_auto_t *found = NULL;
	const int rv =
		fsd_unit_show(&w, fsd_setup_text("Id,%s", properties), FSD_STRV(unit), &found);

	if (rv && rv != -EIO)
		fsd_setup_fail("%s", w.error);
	return json_incref(json_array_get(found, 0));
}

const char *fsd_machine_unit_property(const char *unit, const char *property)
{
	json_auto_t *found = fsd_machine_unit(unit, property);

	return fsd_setup_text("%s", fsd_text_at(found, property));
}

/* Is the unit enabled? This reads the links on the disk, so it needs no reload. */
static bool is_enabled(const char *unit)
{
	return fsd_machine_run(FSD_OUTPUT_DROPPED, FSD_STRV("systemctl", "is-enabled", "--", unit));
}

bool fsd_machine_unit_exists(const char *unit)
{
	return !strcmp(fsd_machine_unit_property(unit, "LoadState"), "loaded");
}

pid_t fsd_machine_unit_pid(const char *unit)
{
	return (pid_t)strtol(fsd_machine_unit_property(unit, "MainPID"), NULL, 10);
}

bool fsd_machine_unit_is_on(const char *unit)
{
	return !strcmp(fsd_machine_unit_property(unit, "ActiveState"), "active") &&
	       is_enabled(unit);
}

bool fsd_machine_unit_is_off(const char *unit)
{
	const char *state = fsd_machine_unit_property(unit, "ActiveState");

	return (!strcmp(state, "inactive") || !strcmp(state, "failed")) && !is_enabled(unit);
}

bool fsd_machine_unit_is_starting(const char *unit)
{
	json_auto_t *found = fsd_machine_unit(unit, "ActiveState,Job");

	return fsd_says_at(found, "ActiveState", "activating") || fsd_text_at(found, "Job")[0];
}

/* Enables or disables a unit. That matters only at a boot, so one reload does, when the application is up again. */
static bool change_links(const char *verb, const char *unit)
{
	needs_reload = true;
	if (!fsd_machine_run(FSD_OUTPUT_ON_FAILURE,
			     FSD_STRV("systemctl", verb, "--no-reload", "--", unit)))
		return fsd_setup_fail("cannot %s %s", verb, unit);
	fsd_machine_sync();
	return true;
}

void fsd_machine_reload(void)
{
	if (needs_reload)
		fsd_machine_run(FSD_OUTPUT_ON_FAILURE, FSD_STRV("systemctl", "daemon-reload"));
	needs_reload = false;
}

static bool systemctl(const char *verb, const char *unit)
{
	return fsd_machine_run(FSD_OUTPUT_ON_FAILURE, FSD_STRV("systemctl", verb, "--", unit));
}

void fsd_machine_show_journal(const char *unit)
{
	const char *text;

	fsd_machine_capture(FSD_STRV("journalctl", "--sync"), &text);
	if (fsd_machine_capture(FSD_STRV("journalctl", "--quiet", "--lines=10", "--output=cat",
					 "--unit", unit),
				&text))
		fputs(text, stderr);
}

bool fsd_machine_unit_turn_on(const char *unit, bool restarts)
{
	return change_links("enable", unit) && fsd_machine_unit_start(unit, restarts);
}

bool fsd_machine_unit_start(const char *unit, bool restarts)
{
	if (systemctl(restarts ? "restart" : "start", unit))
		return true;
	fsd_machine_show_journal(unit);
	return fsd_setup_fail("%s has not started: the lines above are from its journal", unit);
}

bool fsd_machine_unit_turn_off(const char *unit)
{
	return change_links("disable", unit) && fsd_machine_unit_stop(unit);
}

bool fsd_machine_unit_stop(const char *unit)
{
	if (!systemctl("stop", unit))
		return fsd_setup_fail("cannot stop %s", unit);
	fsd_machine_run(FSD_OUTPUT_DROPPED, FSD_STRV("systemctl", "reset-failed", "--", unit));
	return true;
}

void fsd_machine_sync(void)
{
	AUTO_CLOSE const int fd = open("/etc/systemd/system", O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	if (fd >= 0)
		syncfs(fd);
}

/* See machine.h. */
#include "setup/machine.h"

#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include "scope.h"
#include "setup/interrupt.h"
#include "setup/say.h"

static bool needs_reload;

static _Noreturn void execute(const char *const *words, int output_fd, bool shows_errors)
{
	const int input_fd = open("/dev/null", O_RDONLY | O_CLOEXEC);

	prctl(PR_SET_PDEATHSIG, SIGKILL);
	dup2(input_fd, STDIN_FILENO);
	dup2(output_fd, STDOUT_FILENO);
	if (!shows_errors)
		dup2(output_fd, STDERR_FILENO);
	execvp(strcmp(words[0], "dqlitefs") ? words[0] : "/proc/self/exe", (char *const *)words);
	fsd_setup_fail("cannot run %s: %s", words[0], strerror(errno));
	_exit(127);
}

/* Returns whether the program has exited with 0. `*output` gets what it has printed. A program never gets our own stdout, because
 * it would fail there after a lost connection. */
static bool capture(const char *const *words, bool shows_errors, bool is_interruptible,
		    const char **output)
{
	AUTO_CLOSE const int fd = memfd_create("output", MFD_CLOEXEC);
	int status = -1;
	size_t size;
	pid_t child;
	char *text;

	fflush(stdout);
	child = fork();
	if (!child && is_interruptible)
		setsid(); /* or Ctrl-C would reach it twice: from the terminal, and from setup */
	if (!child)
		execute(words, fd, shows_errors);
	fsd_interrupt_watch(is_interruptible ? child : 0);
	if (child < 0)
		fsd_setup_fail("cannot run %s: %s", words[0], strerror(errno));
	else
		TEMP_FAILURE_RETRY(waitpid(child, &status, 0));
	fsd_interrupt_watch(0);
	size = fd < 0 ? 0 : (size_t)lseek(fd, 0, SEEK_END);
	*output = text = fsd_setup_memory(size + 1);
	return pread(fd, text, size, 0) >= 0 && !status;
}

bool fsd_machine_capture(const char *const *words, const char **output)
{
	return capture(words, false, false, output);
}

bool fsd_machine_run_interruptibly(const char *const *words, const char **output)
{
	return capture(words, true, true, output);
}

static void show_warnings(const char *text)
{
	for (; (text = strstr(text, "dqlitefs: warning: ")); text += strcspn(text, "\n"))
		fprintf(stderr, "%.*s\n", (int)strcspn(text, "\n"), text);
}

bool fsd_machine_run(enum fsd_machine_output output, const char *const *words)
{
	const char *text;
	const bool is_good = capture(words, output == FSD_OUTPUT_SHOWN, false, &text);

	if (output == FSD_OUTPUT_SHOWN && text[0])
		fsd_setup_detail("%.*s", (int)strlen(text) - (text[strlen(text) - 1] == '\n'),
				 text);
	if (!is_good && (output == FSD_OUTPUT_ON_FAILURE || output == FSD_OUTPUT_WARNINGS))
		fputs(text, stderr);
	else if (output == FSD_OUTPUT_WARNINGS)
		show_warnings(text);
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

static const char *states_of(const char *unit)
{
	const char *text;

	fsd_machine_capture(FSD_WORDS("systemctl", "show", "--property=LoadState,ActiveState", "--",
				      unit),
			    &text);
	return text;
}

/* Is the unit enabled? This reads the links on the disk, so it needs no reload. */
static bool is_enabled(const char *unit)
{
	return fsd_machine_run(FSD_OUTPUT_DROPPED,
			       FSD_WORDS("systemctl", "is-enabled", "--", unit));
}

bool fsd_machine_unit_exists(const char *unit)
{
	return strstr(states_of(unit), "LoadState=loaded\n");
}

pid_t fsd_machine_unit_pid(const char *unit)
{
	const char *text;

	fsd_machine_capture(FSD_WORDS("systemctl", "show", "--property=MainPID", "--value", "--",
				      unit),
			    &text);
	return (pid_t)strtol(text, NULL, 10);
}

bool fsd_machine_unit_is_on(const char *unit)
{
	return strstr(states_of(unit), "ActiveState=active\n") && is_enabled(unit);
}

bool fsd_machine_unit_is_off(const char *unit)
{
	const char *states = states_of(unit);

	return (strstr(states, "ActiveState=inactive\n") ||
		strstr(states, "ActiveState=failed\n")) &&
	       !is_enabled(unit);
}

bool fsd_machine_unit_is_starting(const char *unit)
{
	const char *text;

	fsd_machine_capture(FSD_WORDS("systemctl", "show", "--property=ActiveState,Job", "--",
				      unit),
			    &text);
	return strstr(text, "ActiveState=activating\n") ||
	       (strstr(text, "Job=") && !strstr(text, "Job=\n"));
}

/* Enables or disables a unit. That matters only at a boot, so one reload does, when the application is up again. */
static bool change_links(const char *verb, const char *unit)
{
	needs_reload = true;
	if (!fsd_machine_run(FSD_OUTPUT_ON_FAILURE,
			     FSD_WORDS("systemctl", verb, "--no-reload", "--", unit)))
		return fsd_setup_fail("cannot %s %s", verb, unit);
	fsd_machine_sync();
	return true;
}

void fsd_machine_reload(void)
{
	if (needs_reload)
		fsd_machine_run(FSD_OUTPUT_ON_FAILURE, FSD_WORDS("systemctl", "daemon-reload"));
	needs_reload = false;
}

static bool systemctl(const char *verb, const char *unit)
{
	return fsd_machine_run(FSD_OUTPUT_ON_FAILURE, FSD_WORDS("systemctl", verb, "--", unit));
}

void fsd_machine_show_journal(const char *unit)
{
	const char *text;

	fsd_machine_capture(FSD_WORDS("journalctl", "--sync"), &text);
	if (fsd_machine_capture(FSD_WORDS("journalctl", "--quiet", "--lines=10", "--output=cat",
					  "--unit", unit),
				&text))
		fputs(text, stderr);
}

bool fsd_machine_unit_turn_on(const char *unit, bool restarts)
{
	if (!change_links("enable", unit))
		return false;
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
	fsd_machine_run(FSD_OUTPUT_DROPPED, FSD_WORDS("systemctl", "reset-failed", "--", unit));
	return true;
}

void fsd_machine_sync(void)
{
	AUTO_CLOSE const int fd = open("/etc/systemd/system", O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	if (fd >= 0)
		syncfs(fd);
}

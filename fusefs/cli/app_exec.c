/* See app_exec.h.
 *
 * Maintenance stops the application, and also every failover. The fact "exec" makes the nodes refuse planned moves, `app start`
 * and a second `app exec`. It lapses if this process is killed, but maintenance stays: the data may be half migrated.
 *
 * This machine's version of the application counts as outdated (daemon/outdated.h) before the command starts. Afterwards, the
 * version that it has then counts as current.
 */
#include "cli/app_exec.h"

#include <errno.h>
#include <signal.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>
#include "client/bindings.h"
#include "client/facts.h"
#include "client/maintenance.h"
#include "client/move.h"
#include "conditions/inquiry.h"
#include "node/identity.h"
#include "node/outdated.h"
#include "supervise/replicated_volumes.h"

#define LOOK_US 50000
#define CLAIM_MS 5000 /* it is renewed each second */
#define LEAD_MS 30000
#define PROOF_MS 60000
#define EXIT_NOT_RUNNABLE 126
#define EXIT_NOT_FOUND 127
#define EXIT_SIGNALLED 128

struct exec {
	const char *path; /* as typed */
	struct fsd_query query;
	json_t *first;		/* the status before any change */
	json_t *before, *after; /* this machine's proofs; NULL without a unit or container */
	uint64_t term;		/* in which this node leads */
	char outdated[FSD_OUTDATED_SIZE]; /* before any change */
	bool has_claim, has_run;
};

/* ---- leadership --------------------------------------------------------------------------------- */

static json_t *status_of(struct exec *e)
{
	return fsd_query_call(&e->query, fsd_client_brief_status());
}

/* 0: this node does not lead. */
static uint64_t led_term(struct exec *e)
{
	json_auto_t *role = fsd_query_ask(&e->query, fsd_client_role());

	return fsd_number_at(role, "led_term");
}

static bool is_alone(const struct exec *e, const json_t *status)
{
	FSD_EACH(member, fsd_at(status, "members")) {
		char address[FSD_SHOWN_SIZE];

		if (!fsd_member_facts(status, member, "exec") ||
		    (e->has_claim && fsd_is_same_node(status, member)))
			continue;
		fsd_complain("another 'dqlitefs app exec' runs on %s: wait until it has ended",
			     fsd_client_text(member, "address", address));
		return false;
	}
	return status;
}

static bool claim(struct exec *e)
{
	json_auto_t *fact = json_object();

	e->has_claim = true;
	return fsd_facts_report(&e->query, "exec", fact, CLAIM_MS);
}

/* It also keeps leadership from following another node's writers. */
static json_t *transfer_request(const struct exec *e)
{
	return json_pack("{s:s, s:s, s:i, s:b}", "command", "transfer", "to",
			 fsd_text_at(e->first, "node"), "keep_ms", CLAIM_MS, "proved", 1);
}

static bool lead(struct exec *e)
{
	json_auto_t *answer = fsd_client_move(e->query.mount.source, transfer_request(e));
	const uint64_t until_ms = rlog_clock_ms() + LEAD_MS;

	while (answer && !(e->term = led_term(e)) && rlog_clock_ms() < until_ms)
		usleep(LOOK_US);
	if (answer && !e->term)
		fsd_complain("this node has not become the leader: see 'dqlitefs status'");
	return e->term;
}

/* ---- versions ----------------------------------------------------------------------------------- */

static const char *version_of(const json_t *proof)
{
	return fsd_text_at(proof, "version");
}

static const json_t *previous_leaders_proof(const struct exec *e)
{
	return fsd_member_facts(e->first, fsd_at(e->first, "leader"), "application");
}

/* Orders a new proof from this node's `run`, which a package may have restarted, and waits for it. */
static bool prove(struct exec *e, json_t **out)
{
	const uint64_t until_ms = rlog_clock_ms() + PROOF_MS;
	const uint32_t ticket = fsd_identity_random32();

	if (!fsd_member_facts(e->first, e->first, "application"))
		return true;
	for (; rlog_clock_ms() < until_ms; usleep(LOOK_US)) {
		json_auto_t *status = fsd_query_ask(&e->query, fsd_client_brief_status());
		json_t *proof = fsd_member_facts(status, status, "application");

		if (proof && fsd_number_at(proof, "ticket") == ticket) {
			*out = json_incref(proof);
			return true;
		}
		claim(e);
		json_decref(
			fsd_query_ask(&e->query, json_pack("{s:s, s:o}", "command", "maintenance",
							   "ticket", fsd_number_json(ticket))));
	}
	fsd_complain("'dqlitefs run' does not report on this machine: see 'dqlitefs status'");
	return false;
}

/* `as` is "outdated" or "current". */
static bool count_version(struct exec *e, const json_t *proof, const char *as)
{
	json_auto_t *answer = NULL;

	if (!version_of(proof)[0])
		return true;
	answer = fsd_query_call(&e->query, json_pack("{s:s, s:s}", "command", "maintenance", as,
						     version_of(proof)));
	return answer;
}

static bool has_new_version(const struct exec *e)
{
	return version_of(e->after)[0] && strcmp(version_of(e->before), version_of(e->after)) != 0;
}

static bool was_outdated(const struct exec *e, const json_t *proof)
{
	return fsd_outdated_has(e->outdated, version_of(proof));
}

/* Has this machine had another version than the previous leader, both before and after the command? Versions have no order, so it
 * may be an older one. */
static bool stays_different(const struct exec *e)
{
	const json_t *its = previous_leaders_proof(e);
	char mark[FSD_OUTDATED_MARK_LEN + 1]; /* which ignores plug-ins */

	fsd_outdated_mark(version_of(its), mark);
	return version_of(its)[0] && !fsd_is_same_node(e->first, fsd_at(e->first, "leader")) &&
	       fsd_says_at(its, "platform", fsd_text_at(e->after, "platform")) &&
	       !fsd_outdated_has(mark, version_of(e->before)) &&
	       !fsd_outdated_has(mark, version_of(e->after));
}

/* Did the command put an outdated version in the place of a current one? */
static bool has_rolled_back(const struct exec *e)
{
	return version_of(e->before)[0] && !was_outdated(e, e->before) && was_outdated(e, e->after);
}

/* A repair of an outdated machine does not make its version current. */
static bool record_version(struct exec *e)
{
	return prove(e, &e->after) && ((was_outdated(e, e->after) && !has_rolled_back(e)) ||
				       count_version(e, e->after, "current"));
}

static void name_machines_behind(struct exec *e)
{
	json_auto_t *status = has_new_version(e) ? status_of(e) : NULL;
	char address[FSD_SHOWN_SIZE], version[FSD_SHOWN_SIZE];

	FSD_EACH(member, fsd_at(status, "members")) {
		json_t *proof = fsd_member_facts(status, member, "application");

		fsd_client_text(member, "address", address);
		if (version_of(proof)[0] && !strcmp(version_of(proof), version_of(e->before)))
			fsd_complain(
				"%s still has %s, and cannot take over: repeat this command there",
				address, fsd_client_text(proof, "version", version));
		else if (!version_of(proof)[0] &&
			 fsd_entry_about(fsd_at(status, "application"), member))
			fsd_complain(
				"warning: %s reports no version, and may start an old one: repeat this command there",
				address);
		else if (version_of(proof)[0] &&
			 !fsd_says_at(proof, "version", version_of(e->after)) &&
			 !was_outdated(e, proof))
			fsd_complain(
				"warning: %s has %s, and may start it: if that is old, repeat this command there",
				address, fsd_client_text(proof, "version", version));
	}
}

/* ---- the command -------------------------------------------------------------------------------- */

/* The terminal signals the command by itself. A lost connection does not end this process, so a command that survives it is followed
 * to its end. Returns an exit code. */
static int await_command(struct exec *e, pid_t child, const sigset_t *signals)
{
	int status = 0;

	while (!waitpid(child, &status, WNOHANG)) {
		siginfo_t info;
		const int number = sigtimedwait(signals, &info, &(struct timespec){.tv_sec = 1});

		if (number == SIGTERM || (number == SIGINT && info.si_code != SI_KERNEL))
			kill(child, number);
		claim(e);
		json_decref(fsd_query_ask(&e->query, transfer_request(e)));
	}
	return WIFEXITED(status) ? WEXITSTATUS(status) : EXIT_SIGNALLED + WTERMSIG(status);
}

static int run(struct exec *e, char *const *command)
{
	static const int numbers[] = {SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM};
	posix_spawnattr_t attributes;
	sigset_t signals, previous;
	pid_t child;
	int error, code;

	sigemptyset(&signals);
	for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
		sigaddset(&signals, numbers[i]);
	signal(SIGCHLD, SIG_DFL);
	sigprocmask(SIG_BLOCK, &signals, &previous);
	posix_spawnattr_init(&attributes);
	posix_spawnattr_setsigmask(&attributes, &previous);
	posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK);
	error = posix_spawnp(&child, command[0], NULL, &attributes, command, environ);
	posix_spawnattr_destroy(&attributes);
	signal(SIGHUP, SIG_IGN);
	signal(SIGPIPE, SIG_IGN);
	e->has_run = !error;
	if (error) {
		fsd_complain("cannot run %s: %s", command[0], strerror(error));
		code = error == ENOENT ? EXIT_NOT_FOUND : EXIT_NOT_RUNNABLE;
	} else {
		code = await_command(e, child, &signals);
	}
	sigprocmask(SIG_SETMASK, &previous, NULL);
	return code;
}

/* ---- the steps ---------------------------------------------------------------------------------- */

static bool has_directories(const struct exec *e)
{
	char error[FSD_ERRMSG_SIZE];
	const int rv = fsd_bindings_ensure(e->query.mount.mountpoint, error);

	if (rv)
		fsd_complain("%s", error);
	return !rv;
}

/* Changes nothing but the claim. */
static bool may_begin(struct exec *e)
{
	json_auto_t *role = NULL;
	const char *obstacle = NULL;

	e->first = status_of(e);
	if (!is_alone(e, e->first))
		return false;
	role = fsd_query_ask(&e->query, fsd_client_role());
	if (geteuid())
		obstacle = "only root can move leadership: use sudo";
	else if (getenv(FSD_UNDER_RUN))
		obstacle = "a command of 'dqlitefs run' would stop itself: run this in a shell";
	else if (fsd_client_is_tiebreaker(&e->query.mount))
		obstacle = "a tiebreaker cannot lead: run this on a server";
	else if (fsd_flag_at(e->first, "follow_writer.drained"))
		obstacle =
			"this node is drained, so it cannot lead: first run 'dqlitefs drain --undo'";
	else if (!fsd_at(role, "outdated"))
		obstacle = "the daemon is older than this program: restart it first";
	if (obstacle)
		fsd_complain("%s", obstacle);
	if (obstacle || !has_directories(e) || !prove(e, &e->before))
		return false;
	snprintf(e->outdated, sizeof(e->outdated), "%s", fsd_text_at(role, "outdated"));
	return true;
}

/* Two commands that began at the same moment have heard of each other by now. */
static bool is_still_alone(struct exec *e)
{
	json_auto_t *status = NULL;

	claim(e);
	status = status_of(e);
	return is_alone(e, status);
}

/* After a command that has succeeded. */
static bool may_start(struct exec *e, bool has_led)
{
	char text[FSD_SHOWN_SIZE];

	if (!has_led)
		fsd_complain(
			"this node lost leadership while the command ran, so some writes may have failed");
	else if (fsd_text_at(e->after, "missing")[0])
		fsd_complain("the application cannot start here: %s",
			     fsd_client_text(e->after, "missing", text));
	else if (has_rolled_back(e) && !json_is_object(fsd_at(e->first, "maintenance")))
		fsd_complain(
			"%s is the earlier version, and may need its earlier data: restore that first",
			fsd_client_text(e->after, "version", text));
	else if (!was_outdated(e, e->after) && stays_different(e))
		fsd_complain(
			"this machine has %s, but the application last ran with another version",
			fsd_client_text(e->after, "version", text));
	else
		return true;
	return false;
}

static int work(struct exec *e, char *const *command)
{
	bool has_led, is_recorded;
	int code;

	if (!count_version(e, e->before, "outdated"))
		return FSD_EXIT_FAILED;
	fsd_complain("maintenance is on, and this node is the leader: running %s", command[0]);
	fsd_replicated_volumes_unfill(e->query.mount.mountpoint);
	code = run(e, command);
	has_led = led_term(e) == e->term;
	is_recorded = record_version(e);
	if (code && e->has_run)
		fsd_complain("%s has ended with code %d, and may have done only a part of its work",
			     command[0], code);
	if (code)
		return code;
	if (!is_recorded || !may_start(e, has_led))
		return FSD_EXIT_FAILED;
	name_machines_behind(e);
	return 0;
}

static int stop_and_work(struct exec *e, char *const *command, bool *resumes)
{
	unsigned previous;
	int code;

	if (!may_begin(e) || !is_still_alone(e) ||
	    fsd_maintenance_begin(e->path, FSD_MAINTENANCE_OPERATOR, &previous))
		return FSD_EXIT_FAILED;
	code = is_still_alone(e) && lead(e) ? work(e, command) : FSD_EXIT_FAILED;
	*resumes = !(previous & FSD_MAINTENANCE_OPERATOR) && (!code || !e->has_run);
	if (!*resumes)
		fsd_complain(
			"the application stays stopped%s; resume it with: dqlitefs app start %s",
			code ? " on all machines until you have checked that"
			     : ", because maintenance was on before",
			FSD_SHELL_WORD(e->path));
	return code;
}

int fsd_app_exec(const char *mountpoint, char *const *command, bool *resumes)
{
	struct exec e = {.path = mountpoint};
	int code = FSD_EXIT_FAILED;

	*resumes = false;
	if (!fsd_query_open(&e.query, mountpoint))
		code = stop_and_work(&e, command, resumes);
	if (e.has_claim)
		fsd_facts_report(&e.query, "exec", NULL, 0);
	fsd_query_close(&e.query);
	json_decref(e.first);
	json_decref(e.before);
	json_decref(e.after);
	return code;
}

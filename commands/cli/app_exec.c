/* See app_exec.h.
 *
 * Maintenance stops the application, and also every failover. The fact "exec" makes the nodes refuse planned moves, `app start`
 * and a second `app exec`. It lapses if this process is killed, but maintenance stays: the data may be half migrated.
 *
 * This machine's version of the application counts as outdated (daemon/app/outdated.h) before the command starts. Afterwards, the
 * version that it has then counts as current, and each package, image or program that the command has exchanged counts as replaced.
 * Meanwhile the file RECORD has the state before the command, so that a later process can make that comparison.
 */
#include "cli/app_exec.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "base/child.h"
#include "base/identity.h"
#include "base/marks.h"
#include "client/bindings.h"
#include "client/facts.h"
#include "client/maintenance.h"
#include "client/members.h"
#include "client/move.h"
#include "client/units.h"
#include "conditions/inquiry.h"
#include "durable.h"
#include "scope.h"
#include "supervise/containers/replicated_volumes.h"
#include "supervise/run/claim.h"
#include "supervise/run/replaced.h"
#include "supervise/run/schemas.h"

#define NO_PACKAGES \
	"'rpm -qa' fails or hangs, so no change of a package can be noted: run that to see why"
#define EXECS FSD_RUNTIME_DIR "/execs"
#define RECORD FSD_STATE_DIR "/exec.json" /* in the data directory */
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
	struct fsd_software software;	  /* this machine's, before the command */
	bool was_current; /* this machine had a known version, and the list allowed it */
	char replaced[FSD_REPLACED_SIZE]; /* after the command */
	struct fsd_replacement change;
	bool is_turn, has_claim, has_run, was_interrupted;
	bool was_killed; /* the command alone, so its children may continue */
	bool has_same_packages;
	bool is_harmless; /* the command has changed neither a version nor the data */
};

/* ---- leadership --------------------------------------------------------------------------------- */

static json_t *status_of(struct exec *e)
{
	return fsd_query_call(&e->query, fsd_client_brief_status());
}

static json_t *ask_maintenance(struct exec *e)
{
	return fsd_query_call(&e->query, json_pack("{s:s}", "command", "maintenance"));
}

/* The term in which this node leads, or 0. */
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

/* The request that moves leadership to this node, and keeps it from following another node's writers. */
static json_t *transfer_request(const struct exec *e, int keep_ms)
{
	return json_pack("{s:s, s:s, s:i, s:b}", "command", "transfer", "to",
			 fsd_text_at(e->first, "node"), "keep_ms", keep_ms, "proved", 1);
}

static bool lead(struct exec *e)
{
	json_auto_t *answer = fsd_client_move(e->query.mount.source, transfer_request(e, CLAIM_MS));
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

/* Tells the cluster to count the proof's version of the application `as` "outdated" or "current". False after an error
 * message. */
static bool count_version(struct exec *e, const json_t *proof, const char *as)
{
	json_auto_t *answer = NULL;

	if (!version_of(proof)[0])
		return true;
	answer = fsd_query_call(&e->query, json_pack("{s:s, s:s}", "command", "maintenance", as,
						     version_of(proof)));
	return answer;
}

static bool was_outdated(const struct exec *e, const json_t *proof)
{
	return fsd_outdated_has(e->outdated, version_of(proof));
}

/* Do two proofs name the same version, apart from plug-ins? */
static bool are_alike(const json_t *a, const json_t *b)
{
	const char *key = fsd_versions_key(a, b);
	char mark[FSD_OUTDATED_MARK_LEN + 1];

	return fsd_outdated_has(fsd_outdated_mark(fsd_text_at(a, key), mark), fsd_text_at(b, key));
}

/* Has this machine had another version than the previous leader, both before and after the command? Versions have no order, so it
 * may be an older one. */
static bool stays_different(const struct exec *e)
{
	const json_t *its = previous_leaders_proof(e);

	return version_of(its)[0] && !fsd_is_same_node(e->first, fsd_at(e->first, "leader")) &&
	       fsd_says_at(its, "platform", fsd_text_at(e->after, "platform")) &&
	       !are_alike(its, e->before) && !are_alike(its, e->after);
}

static bool has_new_version(const struct exec *e)
{
	return version_of(e->after)[0] && strcmp(version_of(e->before), version_of(e->after)) != 0;
}

static bool record_replaced(struct exec *e)
{
	struct fsd_software now = fsd_software_read(e->after);
	json_auto_t *known = ask_maintenance(e);
	json_auto_t *answer = NULL;

	if (!now.packages) {
		fsd_complain(NO_PACKAGES);
		fsd_software_close(&now);
		return false;
	}
	snprintf(e->replaced, sizeof(e->replaced), "%s",
		 fsd_outdated_replaced(fsd_text_at(known, "outdated")));
	e->has_same_packages = json_equal(e->software.packages, now.packages);
	e->change = fsd_replaced_update(e->replaced, &e->software, &now, e->was_current,
					was_outdated(e, e->after));
	fsd_software_close(&now);
	if (known)
		answer = fsd_query_call(&e->query, json_pack("{s:s, s:s}", "command", "maintenance",
							     "replaced", e->replaced));
	return answer;
}

/* Should the cluster count this machine's version as current now? Not after the repair of an outdated machine. It should after a
 * rollback, and after an upgrade that only the release shows, because the replaced parts then bar the other machines. */
static bool makes_version_current(const struct exec *e)
{
	const struct fsd_replacement *c = &e->change;

	return !was_outdated(e, e->after) || c->is_rollback || c->follows_rollback ||
	       (e->was_current && has_new_version(e)) ||
	       (version_of(e->before)[0] && !has_new_version(e) && !c->stays_outdated &&
		!are_alike(e->before, e->after));
}

/* Waits for a new proof of `run`, and tells the cluster which version the command has replaced, and which it has left. A
 * plain command has no version. False after an error message. */
static bool record_version(struct exec *e)
{
	if (!prove(e, &e->after))
		return false;
	return !e->after || (record_replaced(e) &&
			     (!makes_version_current(e) || count_version(e, e->after, "current")));
}

static bool stays_outdated(const struct exec *e)
{
	return e->change.stays_outdated || !makes_version_current(e);
}

/* Says what the command means for another machine, as far as its proof shows. */
static void describe_machine(const struct exec *e, const char *address, json_t *proof)
{
	json_auto_t *parts = fsd_version_parts(proof);
	const char *key = fsd_versions_key(proof, e->after);
	char version[FSD_SHOWN_SIZE];

	fsd_client_text(proof, key, version);
	if (!version_of(proof)[0] && !fsd_at(proof, "release"))
		fsd_complain(
			"warning: %s reports no version, and may start an old one: repeat this command there",
			address);
	else if (fsd_replaced_find(e->replaced, parts) ||
		 (has_new_version(e) && !strcmp(version_of(proof), version_of(e->before))))
		fsd_complain("%s still has %s, and cannot take over: repeat this command there",
			     address, version);
	else if (!fsd_says_at(proof, key, fsd_text_at(e->after, key)) && !was_outdated(e, proof))
		fsd_complain(
			"warning: %s has %s, and may start it: if that is old, repeat this command there",
			address, version);
}

static void describe_failed_repair(const struct exec *e)
{
	const char *part = fsd_replaced_here(e->outdated, e->after);
	char text[FSD_SHOWN_SIZE];

	fsd_complain(
		"warning: this machine still has %s, and cannot take over: run 'dqlitefs app exec' with a command that replaces it",
		fsd_shown(part ? part : version_of(e->after), text));
}

static void describe_change(struct exec *e)
{
	const bool has_changed = json_object_size(e->change.old) || has_new_version(e);
	json_auto_t *status = has_changed ? status_of(e) : NULL;
	char text[FSD_SHOWN_SIZE];

	if (stays_outdated(e))
		describe_failed_repair(e);
	else if (!has_changed && fsd_flag_at(e->after, "lacks_packages"))
		fsd_complain(
			"warning: the program has not changed, and this machine has neither dpkg nor rpm, so " FSD_UNCOMPARED
			": " FSD_UNCOMPARED_REMEDY);
	else if (!has_changed)
		fsd_complain(
			"%s, so the other machines may still start their version; if you have upgraded the application, do so there too",
			e->after ? "no package, image or program has changed its version"
				 : "'dqlitefs run' knows no version of this application");
	FSD_EACH(member, fsd_at(status, "members"))
		if (!fsd_is_same_node(status, member) &&
		    fsd_entry_about(fsd_at(status, "application"), member))
			describe_machine(e, fsd_client_text(member, "address", text),
					 fsd_member_facts(status, member, "application"));
	if (e->change.minor)
		fsd_complain(
			"a machine that still has %s%s cannot take over once a database's schema has changed: repeat this command there",
			fsd_shown(e->change.minor, text),
			json_object_size(e->change.old) > 1 ? ", or another replaced package,"
							    : "");
}

/* ---- the record --------------------------------------------------------------------------------- */

static int open_data_directory(const struct exec *e)
{
	return open(e->query.mount.source, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

/* A number that changes with each `app start`. */
static uint64_t start_order(struct exec *e)
{
	json_auto_t *role = fsd_query_ask(&e->query, fsd_client_role());

	return fsd_number_at(role, "start_order");
}

/* Writes RECORD. A failure only warns, because the command may be the repair of a full disk. */
static void save_record(struct exec *e)
{
	json_auto_t *record =
		json_pack("{s:O, s:O, s:I, s:s, s:b, s:o}", "proof", e->before, "packages",
			  e->software.packages, "schemas", (json_int_t)e->software.schemas,
			  "outdated", e->outdated, "was_current", (int)e->was_current,
			  "start_order", fsd_number_json(start_order(e)));
	AUTO_FREE char *text = json_dumps(record, JSON_COMPACT);
	AUTO_CLOSE const int fd = open_data_directory(e);
	const int rv =
		text ? rlog_replace_file(fd, RECORD ".new", RECORD, text, strlen(text)) : -ENOMEM;

	if (rv)
		fsd_complain("warning: cannot write %s/" RECORD
			     " (%s), so a crash would leave replaced packages unnoticed",
			     e->query.mount.source, strerror(-rv));
}

/* Reads RECORD into `e`. False: there is none, or the operator has started the application since. */
static bool load_record(struct exec *e)
{
	AUTO_CLOSE const int dir_fd = open_data_directory(e);
	AUTO_CLOSE const int fd = openat(dir_fd, RECORD, O_RDONLY | O_CLOEXEC);
	json_auto_t *record = fd < 0 ? NULL : json_loadfd(fd, 0, NULL);

	if (!record || fsd_number_at(record, "start_order") != start_order(e))
		return false;
	e->before = json_incref(fsd_at(record, "proof"));
	e->software = (struct fsd_software){fsd_version_parts(e->before),
					    json_incref(fsd_at(record, "packages")),
					    (uint32_t)fsd_number_at(record, "schemas")};
	snprintf(e->outdated, sizeof(e->outdated), "%s", fsd_text_at(record, "outdated"));
	e->was_current = fsd_flag_at(record, "was_current");
	return true;
}

/* Does record_version(), and then removes RECORD. */
static bool finish_record(struct exec *e)
{
	AUTO_CLOSE const int fd = open_data_directory(e);
	const bool is_recorded = record_version(e);
	const int rv = is_recorded && e->after ? rlog_remove_file(fd, RECORD) : 0;

	if (rv)
		fsd_complain("warning: cannot remove %s/" RECORD " (%s): remove it by hand",
			     e->query.mount.source, strerror(-rv));
	return is_recorded;
}

/* ---- the command -------------------------------------------------------------------------------- */

/* The terminal signals the command by itself. A lost connection does not end this process, so a command that survives it is followed
 * to its end. Returns as fsd_child_wait(). */
static int await_command(struct exec *e, struct fsd_child *child, const sigset_t *signals)
{
	int rv;

	while ((rv = fsd_child_poll(child)) == -EINPROGRESS) {
		siginfo_t info;
		const int number = sigtimedwait(signals, &info, &(struct timespec){.tv_sec = 1});

		e->was_interrupted |= number == SIGINT || number == SIGTERM;
		if (number == SIGTERM || (number == SIGINT && info.si_code != SI_KERNEL))
			kill(child->pid, number);
		claim(e);
		json_decref(fsd_query_ask(&e->query, transfer_request(e, CLAIM_MS)));
	}
	/* A signal that has come during the last requests would end this process when it is unblocked. */
	for (int number; (number = sigtimedwait(signals, NULL, &(struct timespec){0})) > 0;)
		e->was_interrupted |= number == SIGINT || number == SIGTERM;
	return rv;
}

/* At the end of apt, needrestart would restart this node, which has to lead until the command has ended. The variable does not pass
 * sudo, so packaging/needrestart.conf looks for the mark. */
static void suspend_needrestart(void)
{
	char name[16];

	setenv("NEEDRESTART_SUSPEND", "1", 0);
	snprintf(name, sizeof(name), "%d", getpid());
	fsd_mark_set(EXECS, name);
}

/* Runs the operator's command in the foreground. Returns its exit code, as a shell gives it. */
static int run(struct exec *e, char *const *command)
{
	static const int numbers[] = {SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM};
	struct fsd_child child = {.argv = (const char *const *)command,
				  .output_fd = STDOUT_FILENO,
				  .errors_fd = STDERR_FILENO,
				  .timeout_ms = FSD_CHILD_NO_TIMEOUT,
				  .keeps_input = true};
	sigset_t signals, previous;
	int rv;

	suspend_needrestart();
	sigemptyset(&signals);
	for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
		sigaddset(&signals, numbers[i]);
	sigprocmask(SIG_BLOCK, &signals, &previous);
	rv = fsd_child_start(&child);
	signal(SIGHUP, SIG_IGN);
	signal(SIGPIPE, SIG_IGN);
	rv = rv ? rv : await_command(e, &child, &signals);
	fsd_marks_clear(EXECS);
	sigprocmask(SIG_SETMASK, &previous, NULL);
	e->has_run = child.code >= 0 || child.signal;
	e->was_killed = child.signal && child.signal != SIGINT;
	if (e->has_run)
		return child.signal ? EXIT_SIGNALLED + child.signal : child.code;
	fsd_complain("cannot run %s: %s", command[0], strerror(-rv));
	return rv == -ENOENT ? EXIT_NOT_FOUND : EXIT_NOT_RUNNABLE;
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

/* May the command run here? Notes the version before it, and changes nothing but the fact "exec". False after an error
 * message. */
static bool may_begin(struct exec *e)
{
	json_auto_t *known = NULL;
	const char *obstacle = NULL;

	e->first = status_of(e);
	if (!is_alone(e, e->first))
		return false;
	known = fsd_query_ask(&e->query, json_pack("{s:s}", "command", "maintenance"));
	if (geteuid())
		obstacle = "only root can move leadership: use sudo";
	else if (getenv(FSD_UNDER_RUN))
		obstacle = "a command of 'dqlitefs run' would stop itself: run this in a shell";
	else if (fsd_client_is_tiebreaker(&e->query.mount))
		obstacle = "a tiebreaker cannot lead: run this on a server";
	else if (fsd_flag_at(e->first, "follow_writer.drained") && !led_term(e))
		obstacle =
			"this node is drained, so it cannot lead: first run 'dqlitefs drain --undo'";
	else if (!fsd_at(known, "outdated"))
		obstacle = "the daemon does not answer: see 'dqlitefs status'";
	if (obstacle)
		fsd_complain("%s", obstacle);
	if (obstacle || !has_directories(e) || !prove(e, &e->before))
		return false;
	snprintf(e->outdated, sizeof(e->outdated), "%s", fsd_text_at(known, "outdated"));
	e->software = fsd_software_read(e->before);
	if (!e->software.packages) {
		fsd_complain(NO_PACKAGES);
		return false;
	}
	e->was_current = (version_of(e->before)[0] || fsd_at(e->before, "release")) &&
			 !fsd_replaced_here(e->outdated, e->before);
	return true;
}

/* Runs the --claim command of this machine, if it has one. False after an error message. */
static bool bring_clients_here(const struct exec *e)
{
	json_auto_t *record = fsd_units_record(e->query.mount.mountpoint);
	FSD_AUTO_CHILD struct fsd_child child = {.argv = FSD_CLAIM_WORDS,
						 .input = fsd_string_at(record, "claim"),
						 .errors_fd = STDOUT_FILENO,
						 .timeout_ms = FSD_CLAIM_TIMEOUT_MS,
						 .death_signal = SIGKILL,
						 .has_own_session = true};

	if (!child.input || !fsd_child_run(&child))
		return true;
	fputs(child.output, stderr);
	fsd_complain(
		"'app exec' would move the application here, but the --claim command %s, so clients "
		"would not follow: check the provider and the token, or run it on the leader, %s",
		child.failure, FSD_MEMBER_SHOWN(e->first, fsd_at(e->first, "leader")));
	return false;
}

/* Would clients follow the application to this machine? The leader tries its --claim command now, because a move in maintenance
 * tries none. If the application is stopped already, no client loses by a call from here. False after an error message. */
static bool would_clients_follow(struct exec *e)
{
	const json_t *leader = fsd_at(e->first, "leader");
	json_auto_t *reply = NULL;
	const char *refusal;

	if (fsd_is_same_node(e->first, leader))
		return true;
	if (!fsd_member_facts(e->first, leader, "claim"))
		return e->is_turn || !json_is_object(fsd_at(e->first, "maintenance")) ||
		       fsd_flag_at(fsd_entry_about(fsd_at(e->first, "application"), e->first),
				   "has_clients") ||
		       bring_clients_here(e);
	reply = fsd_client_try_claim(&e->query, fsd_text_at(leader, "node"),
				     fsd_text_at(e->first, "node"));
	refusal = fsd_string_at(reply, "refusal");
	if (refusal)
		fsd_complain(
			"'app exec' would move the application here, so run it on the leader, %s: %s",
			FSD_MEMBER_SHOWN(e->first, leader), refusal);
	else if (json_is_null(reply))
		fsd_complain(
			"the leader does not say whether clients would follow a move: try again");
	return json_is_object(reply) && !refusal;
}

/* Renews the fact "exec", and checks again for another `app exec`. Two that began at once have heard of each other by now. */
static bool is_still_alone(struct exec *e)
{
	json_auto_t *status = NULL;

	claim(e);
	status = status_of(e);
	return is_alone(e, status);
}

/* May the application start, now that the command has succeeded? False after an error message if the node has not led
 * throughout, something is missing, or the version may not fit the data. */
static bool may_start(struct exec *e, bool has_led)
{
	char text[FSD_SHOWN_SIZE];

	if (!has_led)
		fsd_complain(
			"this node lost leadership while the command ran, so some writes may have failed");
	else if (fsd_text_at(e->after, "missing")[0])
		fsd_complain("the application cannot start here: %s",
			     fsd_client_text(e->after, "missing", text));
	else if (e->change.is_rollback && !json_is_object(fsd_at(e->first, "maintenance")))
		fsd_complain(
			"the command has installed an earlier version, which may need its earlier data: restore that first");
	else if (!stays_outdated(e) && stays_different(e))
		fsd_complain(
			"this machine has %s, but the application last ran with another version",
			fsd_client_text(e->after, fsd_versions_key(e->after, e->after), text));
	else
		return true;
	return false;
}

/* Is this machine's software as before the command? A plain command has no proof, and so no version. */
static bool has_same_software(const struct exec *e)
{
	return !e->before || (e->has_same_packages &&
			      fsd_says_at(e->before, "release", fsd_text_at(e->after, "release")) &&
			      fsd_says_at(e->before, "version", version_of(e->after)));
}

/* Runs the command, and notes what it has changed. Returns the exit code. */
static int work(struct exec *e, char *const *command)
{
	json_auto_t *earlier = NULL, *later = NULL;
	bool has_led, is_recorded;
	int code;

	if (e->before) {
		fsd_schemas_hash(&e->query,
				 &e->software.schemas); /* else any schema counts as changed */
		save_record(e);
		claim(e);
	}
	if (!count_version(e, e->before, "outdated"))
		return FSD_EXIT_FAILED;
	fsd_complain("maintenance is on, and this node is the leader: running %s", command[0]);
	fsd_replicated_volumes_unfill(e->query.mount.mountpoint);
	earlier = ask_maintenance(e);
	code = run(e, command);
	later = ask_maintenance(e);
	has_led = led_term(e) == e->term;
	is_recorded = finish_record(e);
	e->is_harmless = has_led && is_recorded && !e->was_killed && has_same_software(e) &&
			 json_equal(fsd_at(earlier, "last_change"), fsd_at(later, "last_change"));
	if (code && e->has_run)
		fsd_complain("%s has ended with code %d, and %s", command[0], code,
			     e->is_harmless ? "has changed neither a version nor the data"
					    : "may have done only a part of its work");
	if (code)
		return code;
	if (!is_recorded || (!e->is_harmless && !may_start(e, has_led)))
		return FSD_EXIT_FAILED;
	if (!e->is_turn)
		describe_change(e);
	return 0;
}

static int stop_and_work(struct exec *e, char *const *command, bool *resumes)
{
	unsigned previous;
	int code;

	if (!may_begin(e) || !would_clients_follow(e) || !is_still_alone(e))
		return FSD_EXIT_FAILED;
	/* A drained leader would hand over as soon as the application has stopped. */
	if (fsd_flag_at(e->first, "follow_writer.drained"))
		json_decref(fsd_query_ask(&e->query, transfer_request(e, LEAD_MS)));
	if (fsd_maintenance_begin(e->path, FSD_MAINTENANCE_OPERATOR, &previous))
		return FSD_EXIT_FAILED;
	code = is_still_alone(e) && lead(e) ? work(e, command) : FSD_EXIT_FAILED;
	*resumes =
		!(previous & FSD_MAINTENANCE_OPERATOR) && (!code || !e->has_run || e->is_harmless);
	if (!*resumes && !e->is_turn)
		fsd_complain(
			"the application stays stopped%s; resume it with: dqlitefs app start %s",
			code ? " on all machines until you have checked that"
			     : ", because maintenance was on before",
			FSD_SHELL_WORD(e->path));
	return code;
}

static void release_claim(struct exec *e)
{
	if (e->has_claim)
		fsd_facts_report(&e->query, "exec", NULL, 0);
	e->has_claim = false;
}

/* Returns leadership to the previous leader. If that fails, this machine takes over, as it would in a failover. */
static void hand_back(struct exec *e)
{
	release_claim(e);
	json_decref(fsd_client_move(e->query.mount.source,
				    json_pack("{s:s, s:s, s:b}", "command", "transfer", "to",
					      fsd_text_at(e->first, "leader.node"), "proved", 1)));
}

static void close_exec(struct exec *e)
{
	release_claim(e);
	fsd_query_close(&e->query);
	json_decref(e->first);
	json_decref(e->before);
	json_decref(e->after);
	json_decref(e->change.old);
	fsd_software_close(&e->software);
}

bool fsd_app_exec_finish_killed(const char *mountpoint)
{
	struct exec e = {.path = mountpoint};
	bool is_done = !fsd_query_open(&e.query, mountpoint);

	if (is_done && load_record(&e)) {
		e.first = status_of(&e);
		is_done = is_alone(&e, e.first) && finish_record(&e);
	}
	close_exec(&e);
	return is_done;
}

bool fsd_app_exec_lead(const char *mountpoint)
{
	struct exec e = {.path = mountpoint};
	bool leads;

	if (!fsd_query_open(&e.query, mountpoint))
		e.first = status_of(&e);
	leads = e.first && lead(&e);
	close_exec(&e);
	return leads;
}

int fsd_app_exec(const char *mountpoint, char *const *command, bool is_turn, bool *resumes)
{
	struct exec e = {.path = mountpoint, .is_turn = is_turn};
	int code = FSD_EXIT_FAILED;

	*resumes = false;
	if (!fsd_app_exec_finish_killed(mountpoint))
		return code;
	if (!fsd_query_open(&e.query, mountpoint))
		code = stop_and_work(&e, command, resumes);
	if (*resumes && e.is_harmless && stays_different(&e))
		hand_back(&e);
	close_exec(&e);
	if (is_turn && code == FSD_EXEC_DONE_BUT_INTERRUPTED) /* the command's own failure */
		return FSD_EXIT_FAILED;
	return is_turn && !code && e.was_interrupted ? FSD_EXEC_DONE_BUT_INTERRUPTED : code;
}

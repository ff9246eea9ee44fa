/* See app_exec_all.h.
 *
 * Each server runs an ordinary `app exec`, so the cluster is safe wherever this process ends. This machine goes first, and its
 * maintenance stays on. The others find it on, and so start nothing. Then leadership returns, and the application starts here.
 */
#include "cli/app_exec_all.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>
#include "base/instance.h"
#include "cli/app_exec.h"
#include "client/client.h"
#include "client/members.h"
#include "conditions/inquiry.h"
#include "scope.h"
#include "setup/base/interrupt.h"
#include "setup/base/say.h"
#include "setup/servers.h"
#include "supervise/run/replaced.h"

#define LOOK_US 50000
#define NEWS_MS 30000 /* for a node to hear of the previous step */
#define EXPLAIN_MS 1000

struct round {
	struct fsd_query query;
	const char *directory; /* the mount point, quoted for a shell */
	json_t *status;
	struct fsd_server *servers;
	struct fsd_server
		*unfinished;  /* the first one where the command has not succeeded, or NULL */
	uint64_t last_change; /* of the data, before the latest server's turn */
	bool is_interrupted;  /* during a turn that has succeeded */
	bool is_input_idle;   /* at its last check: open, with nothing to read */
};

/* ---- the cluster -------------------------------------------------------------------------------- */

/* Renews `r->status`. False after an error message. */
static bool look(struct round *r)
{
	json_decref(r->status);
	r->status = fsd_query_call(&r->query, fsd_client_brief_status());
	return r->status;
}

static json_t *ask_maintenance(struct round *r)
{
	return fsd_query_call(&r->query, json_pack("{s:s}", "command", "maintenance"));
}

static json_t *member_of(const struct round *r, const struct fsd_server *server)
{
	json_auto_t *key = json_pack("{s:s}", "node", server->node);

	return fsd_entry_about(fsd_at(r->status, "members"), key);
}

static const json_t *proof_of(const struct round *r, const struct fsd_server *server)
{
	return fsd_member_facts(r->status, member_of(r, server), "application");
}

static bool can_lead(const struct round *r, const struct fsd_server *server)
{
	return server->is_here || fsd_says_at(member_of(r, server), "role", "voter");
}

/* Checks that the server could lead now, and logs in. False after an error message. */
static bool is_ready(struct round *r, struct fsd_server *server)
{
	const json_t *member = member_of(r, server);

	if (!fsd_member_is_present(r->status, member))
		fsd_complain("%s is not connected: start that machine, or its node", server->name);
	else if (fsd_conditions_find(r->status, "drained", server->node))
		fsd_complain("%s is drained: run 'dqlitefs drain %s --undo' there", server->name,
			     FSD_DIRECTORY_WORD(r->query.mount.mountpoint));
	else
		return fsd_server_reach(server, r->query.mount.mountpoint);
	return false;
}

static bool reach_servers(struct round *r)
{
	bool are_ready = true;

	r->servers = fsd_servers_list(r->query.mount.mountpoint, r->status);
	if (geteuid() || !r->servers || !r->servers->is_here) {
		fsd_complain("run this as root, on a server of the cluster that is no tiebreaker");
		return false;
	}
	for (struct fsd_server *s = r->servers; s; s = s->next)
		are_ready &= !can_lead(r, s) || is_ready(r, s);
	if (!are_ready)
		fsd_complain(
			"nothing has changed: repair that, or run this command without --all on each server that is available");
	return are_ready;
}

/* ---- the turns ---------------------------------------------------------------------------------- */

/* Refuses input from a file or a pipe. Only the first turn would get it, so `tee FILE` would empty the other servers' files.
 * An idle pipe passes, because `ssh` gives one to every command. If it has ended by the next call, the first turn may have read from
 * it. False after an error message. */
static bool check_input(struct round *r)
{
	const bool was_idle = r->is_input_idle;
	int bytes = 0;

	r->is_input_idle = !poll(&(struct pollfd){.fd = STDIN_FILENO, .events = POLLIN}, 1, 0);
	if (isatty(STDIN_FILENO) || r->is_input_idle || ioctl(STDIN_FILENO, FIONREAD, &bytes) ||
	    (!bytes && !was_idle))
		return true;
	fsd_complain(
		"--all cannot pass its input to the other servers: let the command read a file that each server has; or, if it needs no input, add </dev/null");
	return false;
}

/* Could the application start here after this machine's turn? Otherwise the command might downgrade the other servers unnoticed. */
static bool is_current_here(struct round *r)
{
	json_auto_t *known = ask_maintenance(r);

	if (look(r) && fsd_is_same_node(r->status, fsd_at(r->status, "leader")) &&
	    !fsd_replaced_here(fsd_text_at(known, "outdated"), proof_of(r, r->servers)))
		return true;
	fsd_complain(
		"this machine still lacks the version that the application last ran with: correct the command, or run it on the leader");
	return false;
}

/* Has the operator interrupted, or gone? A command could then get no answer, or die halfway at a line of output. */
static bool is_abandoned(const struct round *r)
{
	struct pollfd outputs[] = {{.fd = STDOUT_FILENO}, {.fd = STDERR_FILENO}};

	return r->is_interrupted || fsd_interrupt_is_pending() || poll(outputs, 2, 0) > 0;
}

/* Waits until the server's node knows of the maintenance, and of the end of the previous turn. False after an error message. */
static bool await_turn(const struct round *r, struct fsd_server *server)
{
	const char *ask = fsd_setup_text("status %s --json", r->directory);
	const uint64_t until_ms = rlog_clock_ms() + NEWS_MS;

	for (; !is_abandoned(r) && rlog_clock_ms() < until_ms; usleep(LOOK_US)) {
		json_auto_t *status = NULL;

		fsd_ssh_run(&server->ssh, ask, "");
		status = fsd_ssh_json(&server->ssh);
		if (!status)
			break;
		if (json_is_object(fsd_at(status, "maintenance")) && !fsd_member_in_exec(status))
			return true;
	}
	fsd_server_show_errors(server);
	fsd_complain(
		"the command has not begun on %s: %s", server->name,
		is_abandoned(r)
			? "interrupted"
			: "its node does not answer, or another 'dqlitefs app' has intervened");
	return false;
}

/* As fsd_setup_word(), which is for paths, but also for an empty word and for a script of any length. A backslash and an
 * exclamation mark stand outside the quotes, inside which fish and tcsh would interpret them. */
static const char *quoted(const char *word)
{
	char *text = fsd_setup_memory(4 * strlen(word) + 1), *at = text;

	for (; *word; word++)
		at += sprintf(at, strchr("'\\!", *word) ? "'\\%c'" : "%c", *word);
	return fsd_setup_text("'%s'", text);
}

/* Notes an interrupt in the exit code of a turn, and returns the code without it. */
static int take_interrupt(struct round *r, int code)
{
	r->is_interrupted = code == FSD_EXEC_DONE_BUT_INTERRUPTED;
	return r->is_interrupted ? 0 : code;
}

/* Returns the exit code of `app exec` on another server. */
static int run_there(struct round *r, struct fsd_server *server, char *const *command)
{
	struct fsd_ssh *ssh = &server->ssh;
	AUTO_FREE char *here = getcwd(NULL, 0);
	const char *words = fsd_setup_text("app exec %s --turn %s --", r->directory,
					   quoted(here ? here : "/nonexistent"));
	json_auto_t *known = ask_maintenance(r);

	r->last_change = fsd_number_at(known, "last_change");
	if (!await_turn(r, server) || !check_input(r))
		return FSD_EXIT_FAILED;
	for (char *const *word = command; *word; word++)
		words = fsd_setup_text("%s %s", words, quoted(*word));
	fsd_complain("on %s:", server->name);
	fsd_ssh_attend(ssh, words);
	fsd_server_show_errors(server);
	if (ssh->code < 0)
		return FSD_EXIT_FAILED;
	return take_interrupt(r, ssh->code);
}

static int run_on_others(struct round *r, char *const *command)
{
	int code = 0;

	fsd_interrupt_catch();
	while (!code && (r->unfinished = r->unfinished->next))
		if (can_lead(r, r->unfinished))
			code = run_there(r, r->unfinished, command);
	fsd_servers_close(r->servers);
	signal(SIGINT, SIG_DFL);
	signal(SIGTERM, SIG_DFL);
	return code;
}

/* ---- the end ------------------------------------------------------------------------------------ */

/* Waits for the last command, which may have outlived its connection, and makes this node the leader. False after an error message. */
static bool lead_again(struct round *r)
{
	const uint64_t explain_ms = rlog_clock_ms() + EXPLAIN_MS;

	for (bool is_explained = false; look(r) && fsd_member_in_exec(r->status); usleep(LOOK_US))
		if (!is_explained && rlog_clock_ms() >= explain_ms) {
			fsd_complain("waiting for the command to end on %s",
				     FSD_MEMBER_LABEL(r->status, fsd_member_in_exec(r->status)));
			is_explained = true;
		}
	return r->status && fsd_app_exec_lead(r->query.mount.mountpoint);
}

/* Does this machine's version still fit the data, after the other servers' turns? False after an error message. */
static bool may_start(struct round *r)
{
	json_auto_t *known = ask_maintenance(r);
	const char *list = fsd_text_at(known, "outdated");
	const char *old = fsd_replaced_here(list, proof_of(r, r->servers));

	if (r->unfinished && fsd_number_at(known, "last_change") != r->last_change)
		fsd_complain("the command has changed the data on %s, which may be half migrated",
			     r->unfinished->name);
	else if (old && (r->unfinished || fsd_replaced_standing(fsd_outdated_replaced(list), old) ==
						  FSD_PART_WITHDRAWN))
		fsd_complain("the command has replaced this machine's version on another server");
	else
		return known;
	return false;
}

/* Prints a line for each server. Returns whether all that report a version have this machine's. */
static bool list_servers(const struct round *r)
{
	const char *result = "done";
	bool are_alike = true;

	for (const struct fsd_server *s = r->servers; s; s = s->next) {
		const json_t *proof = proof_of(r, s);
		const char *key = fsd_versions_key(proof, proof);
		char version[FSD_SHOWN_SIZE] = "no known version";

		if (fsd_text_at(proof, key)[0])
			fsd_client_text(proof, key, version);
		if (s == r->unfinished)
			result = "not begun";
		fprintf(stderr, "  %s: %s, has %s\n", s->name,
			s == r->unfinished ? "FAILED"
			: can_lead(r, s)   ? result
					   : "is no voter (upgrade it without 'app exec')",
			version);
		are_alike &= !fsd_versions_differ(proof, proof_of(r, r->servers));
	}
	return are_alike;
}

static int run_everywhere(struct round *r, char *const *command, bool *resumes)
{
	int code;

	r->unfinished = r->servers;
	fsd_complain("on %s:", r->servers->name);
	code = take_interrupt(r, fsd_app_exec(r->query.mount.mountpoint, command, true, resumes));
	if (!code && !is_current_here(r))
		code = FSD_EXIT_FAILED;
	if (!code) {
		code = run_on_others(r, command);
		if (!lead_again(r) || !may_start(r)) {
			*resumes = false;
			code = code ? code : FSD_EXIT_FAILED;
		}
	}
	if ((!look(r) || !list_servers(r)) && !code) {
		fsd_complain("the servers do not all report the same version");
		code = FSD_EXIT_FAILED;
	}
	if (code)
		fsd_complain(
			"to continue, repair the cause; then repeat this command, or run it without --all on each server that needs it");
	if (!*resumes && json_is_object(fsd_at(r->status, "maintenance")))
		fsd_complain(
			"the application stays stopped on all machines; when the work is done, resume it with: dqlitefs app start %s",
			FSD_DIRECTORY_WORD(r->query.mount.mountpoint));
	return code;
}

int fsd_app_exec_all(const char *mountpoint, char *const *command, bool *resumes)
{
	struct round r = {0};
	int code = FSD_EXIT_FAILED;

	*resumes = false;
	if (!fsd_query_open(&r.query, mountpoint) && look(&r)) {
		r.directory = fsd_setup_word(r.query.mount.mountpoint);
		if (reach_servers(&r) && check_input(&r))
			code = run_everywhere(&r, command, resumes);
	}
	fsd_servers_close(r.servers);
	fsd_query_close(&r.query);
	json_decref(r.status);
	return code;
}

int fsd_app_exec_turn(const char *mountpoint, char *const *command, const char *directory,
		      bool *resumes)
{
	char empty[] = "/run/dqlitefs-exec.XXXXXX";
	int code;

	*resumes = false;
	if (chdir(directory)) {
		fsd_complain(
			"warning: cannot enter %s (%s), so the command runs in an empty directory",
			directory, strerror(errno));
		directory = mkdtemp(empty);
		if (!directory || chdir(directory)) {
			fsd_complain("cannot write in /run: %s", strerror(errno));
			return FSD_EXIT_FAILED;
		}
	}
	setenv("PWD", directory, 1);
	code = fsd_app_exec(mountpoint, command, true, resumes);
	if (directory == empty)
		rmdir(empty);
	return code;
}

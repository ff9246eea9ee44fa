/* dqlitefs run MOUNTPOINT -- COMMAND: a program that runs where the databases are, or where they are written.
 *
 * It is a process of its own, so what it starts has the rights of whoever called it, not those of the daemon. It asks the
 * daemon ten times a second; one that does not answer serves nothing. The other nodes replace a silent leader after one or
 * two election timeouts, so `run` does not wait much longer for a leader's answer.
 *
 * The daemon may not see the command, which can be in another PID namespace. So `run` asks which files are revoked, and
 * searches the command's processes itself.
 */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
#include "cli/command.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/health.h"
#include "mount/numbers.h"
#include "node/open_files.h"
#include "node/paths.h"
#include "scope.h"

#define LOOK_MS 100
#define SILENT_ELECTIONS 2
#define SILENT_MIN_MS 2000
#define SILENT_MS 30000 /* where leadership does not matter */
#define RESUME_MS 1000	/* for a daemon that was silent, to learn that it leads no longer */
#define HANDLES_LOOK_MS 500
#define SEARCH_AGAIN_MS 10000 /* for the same files, which another program may hold for days */
#define ANCESTORS_MAX 64
#define EXIT_NOT_FOUND 127
#define EXIT_SIGNAL 128

enum place { PLACE_DOWN, PLACE_FOLLOWER, PLACE_LEADER };

struct run {
	struct fsd_query query;
	char **command; /* with room for a word behind it */
	size_t words;
	enum place from; /* it runs there, and above */
	bool on_change;	 /* or at each change */
	uint64_t settle_ms, grace_ms;
	pid_t child;	/* 0: none */
	bool is_to_end; /* it was told so by a signal */
	sigset_t signals;
	char *directory;  /* the working directory, if it is in the mount; else NULL */
	uint64_t mount;	  /* the daemon's number for the child's mount; 0: not known */
	json_t *searched; /* the daemon's answer at the last search for revoked files */
	uint64_t next_handles_look_ms, search_again_ms;
	uint64_t believe_from_ms; /* by rlog_clock_ms() */
};

/* `role` is the answer of a daemon at `place`. That of an older daemon lacks the election timeout. */
static unsigned patience_ms(const struct run *r, enum place place, const json_t *role)
{
	const uint64_t ms = SILENT_ELECTIONS * fsd_client_number(role, "election_timeout_ms");

	if (place != PLACE_LEADER || (r->from != PLACE_LEADER && !r->on_change) || ms > SILENT_MS)
		return SILENT_MS;
	return ms > SILENT_MIN_MS ? (unsigned)ms : SILENT_MIN_MS;
}

static enum place look(struct run *r)
{
	json_auto_t *answer = fsd_query_ask(&r->query, json_pack("{s:s}", "command", "role"));
	enum place place = json_is_true(json_object_get(answer, "leads"))    ? PLACE_LEADER
			   : json_is_true(json_object_get(answer, "serves")) ? PLACE_FOLLOWER
									     : PLACE_DOWN;

	if (answer)
		fsd_query_set_patience(&r->query, patience_ms(r, place, answer));
	if (fsd_query_is_overdue(&r->query))
		r->believe_from_ms = rlog_clock_ms() + RESUME_MS;
	return rlog_clock_ms() < r->believe_from_ms ? PLACE_DOWN : place;
}

/* Until there is a signal, or so long. */
static void take_signal(struct run *r, unsigned ms)
{
	const struct timespec patience = {.tv_sec = ms / 1000, .tv_nsec = ms % 1000 * 1000000L};
	int signal = sigtimedwait(&r->signals, NULL, &patience);

	r->is_to_end |= signal == SIGTERM || signal == SIGINT;
	if (signal == SIGHUP && r->child)
		kill(r->child, SIGHUP);
}

/* ---- revoked file handles ----------------------------------------------------------------------- */

struct search {
	pid_t child;
	unsigned device;
	json_t *inodes, *readable;
	bool is_own, is_found;
};

/* daemon/revoked.h describes the answer. An older daemon's has none of the keys. */
static json_t *ask_revoked(struct run *r)
{
	return fsd_query_ask(&r->query, json_pack("{s:s}", "command", "revoked"));
}

/* The size of the array if it lacks the file. */
static size_t index_of(const json_t *inodes, const struct fsd_open_file *file)
{
	size_t i = 0;

	while (i < json_array_size(inodes) &&
	       fsd_number_of(json_array_get(inodes, i)) != (file->inode & ~FSD_LOST_ITS_NAME))
		i++;
	return i;
}

/* A file that `run` holds itself does not count: the next child would inherit it again. */
static void note_file(const struct fsd_open_file *file, void *arg)
{
	struct search *s = arg;
	const size_t at = index_of(s->inodes, file);

	if (file->device != s->device || at == json_array_size(s->inodes))
		return;
	if (s->is_own)
		json_array_remove(s->inodes, at);
	else if (file->is_writable || index_of(s->readable, file) == json_array_size(s->readable))
		s->is_found = true;
}

static int note_own_files(const struct fsd_process *process, void *arg)
{
	return fsd_process_descriptors(process, note_file, arg);
}

static int note_parent(const struct fsd_process *process, void *arg)
{
	*(pid_t *)arg = process->parent;
	return 0;
}

static int search_if_of_command(const struct fsd_process *process, void *arg)
{
	struct search *s = arg;
	pid_t ancestor = process->group == s->child ? s->child : process->pid;

	for (int i = 0; i < ANCESTORS_MAX && ancestor > 1 && ancestor != s->child; i++) {
		const pid_t pid = ancestor;

		ancestor = 0;
		fsd_process_visit(pid, note_parent, &ancestor);
	}
	if (ancestor != s->child)
		return 0;
	fsd_process_descriptors(process, note_file, s);
	fsd_process_mappings(process, note_file, s);
	return 0;
}

static bool holds_revoked(const struct run *r, json_t *answer)
{
	struct search s = {.child = r->child,
			   .device = (unsigned)fsd_client_number(answer, "device"),
			   .inodes = json_object_get(answer, "inodes"),
			   .readable = json_object_get(answer, "readable"),
			   .is_own = true};

	if (json_array_size(s.inodes))
		fsd_process_visit(getpid(), note_own_files, &s);
	s.is_own = false;
	if (json_array_size(s.inodes))
		fsd_process_visit_all(search_if_of_command, &s);
	return s.is_found;
}

/* `answer` is that of ask_revoked(). */
static bool is_of_later_mount(const struct run *r, const json_t *answer)
{
	const uint64_t mount = fsd_client_number(answer, "mount");

	return r->mount && mount && r->mount != mount;
}

/* Why the command has to start again now; NULL: it need not. */
static const char *look_at_handles(struct run *r)
{
	const uint64_t now_ms = rlog_clock_ms();
	json_auto_t *answer = NULL;
	uint64_t mount;

	if (!r->child || r->on_change || now_ms < r->next_handles_look_ms)
		return NULL;
	r->next_handles_look_ms = now_ms + HANDLES_LOOK_MS;
	answer = ask_revoked(r);
	mount = fsd_client_number(answer, "mount");
	if (!mount)
		return NULL;
	if (is_of_later_mount(r, answer))
		return "the daemon was restarted";
	r->mount = mount;
	if (now_ms < r->search_again_ms && json_equal(answer, r->searched))
		return NULL;
	r->search_again_ms = now_ms + SEARCH_AGAIN_MS;
	json_decref(r->searched);
	r->searched = json_deep_copy(answer);
	return holds_revoked(r, answer) ? "its file handles were revoked" : NULL;
}

/* ---- the command -------------------------------------------------------------------------------- */

/* With `word`, or NULL, behind it. */
static void start(struct run *r, const char *word)
{
	json_auto_t *answer = word ? NULL : ask_revoked(r);
	sigset_t none;

	r->mount = fsd_client_number(answer, "mount");
	r->command[r->words] = (char *)word;
	r->child = fork();
	if (r->child < 0) {
		fsd_complain("cannot start a process: %s", strerror(errno));
		r->child = 0; /* it is tried again */
	} else if (!r->child) {
		sigemptyset(&none);
		sigprocmask(SIG_SETMASK, &none, NULL);
		setpgid(0, 0);
		prctl(PR_SET_PDEATHSIG, SIGTERM);
		/* The working directory may lie in a previous mount. */
		if (!word && r->directory && chdir(r->directory))
			fsd_complain("cannot change to %s: %s", r->directory, strerror(errno));
		execvp(r->command[0], r->command);
		fsd_complain("cannot run %s: %s", r->command[0], strerror(errno));
		_exit(EXIT_NOT_FOUND);
	}
}

/* Has it ended? Then `*code` is what a shell would say of it. */
static bool has_ended(struct run *r, int *code)
{
	int status;

	if (!r->child || waitpid(r->child, &status, WNOHANG) != r->child)
		return false;
	*code = WIFSIGNALED(status) ? EXIT_SIGNAL + WTERMSIG(status) : WEXITSTATUS(status);
	r->child = 0;
	return true;
}

/* Ends the command, if it still runs, and the processes of its `group` that outlive it. They would keep their handles, and
 * write beside the next instance on this node. */
static int stop(struct run *r, pid_t group)
{
	const uint64_t until_ms = rlog_clock_ms() + r->grace_ms;
	int code = 0;

	if (!group)
		return 0;
	kill(-group, SIGTERM);
	while (r->child && !has_ended(r, &code)) {
		if (rlog_clock_ms() >= until_ms)
			kill(-group, SIGKILL);
		take_signal(r, LOOK_MS);
	}
	while (!kill(-group, 0)) {
		if (rlog_clock_ms() >= until_ms) {
			kill(-group, SIGKILL);
			break;
		}
		take_signal(r, LOOK_MS);
		while (waitpid(-group, NULL, WNOHANG) >
		       0) /* as process 1, `run` inherits orphans */
			;
	}
	return code;
}

/* ---- following the node -------------------------------------------------------------------------- */

/* Prints why the command does not run while the node is at `place`. */
static void explain_wait(struct run *r, enum place place)
{
	char why[FSD_SHOWN_SIZE] = "the daemon does not answer";
	json_t *status;

	if (place == PLACE_FOLLOWER) {
		fsd_complain("%s starts when this node becomes the leader", r->command[0]);
		return;
	}
	status = fsd_query_ask(&r->query, json_pack("{s:s}", "command", "status"));
	if (status && fsd_health_of(status, why) == FSD_HEALTHY)
		snprintf(why, sizeof(why), "the node is almost ready");
	json_decref(status);
	fsd_complain("%s starts when this node serves databases: %s", r->command[0], why);
}

/* False: not now. */
static bool act(struct run *r, enum place place)
{
	static const char *const words[] = {"down", "follower", "leader"};
	const bool wanted = place >= r->from;

	if (r->on_change) {
		if (!r->child) /* one after the other */
			start(r, words[place]);
		else
			return false;
	} else if (wanted && !r->child) {
		start(r, NULL);
	} else if (!wanted) {
		if (r->child && fsd_query_is_overdue(&r->query))
			fsd_complain("stopping %s: the daemon does not answer", r->command[0]);
		stop(r, r->child);
	}
	return !wanted || r->child;
}

/* A busy command often fails from a fault of its node before `run` has noticed that. Returns the fault; NULL: there is none. */
static const char *cause_of_failure(struct run *r)
{
	const enum place place = look(r);
	json_auto_t *answer = NULL;

	if (place == PLACE_DOWN)
		return "it failed while this node served no databases";
	if (place < r->from)
		return "it failed after this node lost leadership";
	answer = ask_revoked(r);
	return is_of_later_mount(r, answer) ? "it failed after the daemon was restarted" : NULL;
}

static int follow(struct run *r)
{
	enum place seen = PLACE_DOWN, acted = PLACE_DOWN;
	uint64_t since_ms = 0;
	bool is_explained = false;
	int code;

	for (;;) {
		enum place now = look(r);
		const char *why;
		pid_t group;

		if (now != seen) {
			since_ms = rlog_clock_ms();
			is_explained = false;
		}
		seen = now;
		if (seen != acted && rlog_clock_ms() - since_ms >= r->settle_ms && act(r, seen))
			acted = seen;
		if (!is_explained && !r->child &&
		    seen < (r->on_change ? PLACE_FOLLOWER : r->from)) {
			explain_wait(r, seen);
			is_explained = true;
		}
		take_signal(r, LOOK_MS);
		group = r->child;
		if (has_ended(r, &code) && !r->on_change) {
			why = code && !r->is_to_end ? cause_of_failure(r) : NULL;
			if (!why)
				return code;
		} else {
			why = seen == PLACE_DOWN || r->is_to_end ? NULL : look_at_handles(r);
		}
		if (why) {
			fsd_complain("restarting %s: %s", r->command[0], why);
			stop(r, group);
			acted = PLACE_DOWN;
		}
		if (r->is_to_end)
			return stop(r, r->child);
	}
}

/* ---- the call ------------------------------------------------------------------------------------ */

static bool parse_seconds(const char *option, const char *text, uint64_t *out_ms)
{
	static const struct fsd_duration_range range = {.bare_unit_ms = FSD_SECOND_MS,
							.max_ms = FSD_DAY_MS};

	return fsd_option_duration(option, text, &range, out_ms);
}

static bool take_command(struct run *r, int argc, char **argv)
{
	if (optind + 1 >= argc || !argv[optind][0]) {
		fsd_complain("run needs a MOUNTPOINT and a COMMAND: see 'dqlitefs help run'");
		return false;
	}
	r->words = (size_t)(argc - optind - 1);
	r->command = calloc(r->words + 2, sizeof(*r->command));
	if (r->command)
		memcpy(r->command, argv + optind + 1, r->words * sizeof(*r->command));
	return r->command;
}

/* The working directory, to be freed, if it lies in `mountpoint`; else NULL. */
static char *directory_within(const char *mountpoint)
{
	AUTO_FREE char *directory = getcwd(NULL, 0);

	return directory && fsd_path_within(directory, mountpoint) ? TAKE_POINTER(directory) : NULL;
}

int fsd_cmd_run(int argc, char **argv)
{
	struct run r = {.from = PLACE_FOLLOWER, .settle_ms = 1000, .grace_ms = 10000};
	int c, code;

	while ((c = fsd_next_option(argc, argv)) != -1) {
		if (c == '?' ||
		    (c == FSD_OPT_SETTLE && !parse_seconds("settle", optarg, &r.settle_ms)) ||
		    (c == FSD_OPT_GRACE && !parse_seconds("grace", optarg, &r.grace_ms)))
			return FSD_EXIT_USAGE;
		if (c == FSD_OPT_ON_LEADER)
			r.from = PLACE_LEADER;
		r.on_change |= c == FSD_OPT_ON_CHANGE;
	}
	if (!take_command(&r, argc, argv))
		return FSD_EXIT_USAGE;
	code = FSD_EXIT_FAILED;
	if (!fsd_query_open(&r.query, argv[optind])) {
		sigemptyset(&r.signals);
		sigaddset(&r.signals, SIGCHLD);
		sigaddset(&r.signals, SIGTERM);
		sigaddset(&r.signals, SIGINT);
		sigaddset(&r.signals, SIGHUP);
		sigprocmask(SIG_BLOCK, &r.signals, NULL);
		r.directory = directory_within(r.query.mount.mountpoint);
		code = follow(&r);
		free(r.directory);
		json_decref(r.searched);
		fsd_query_close(&r.query);
	}
	free(r.command);
	return code;
}

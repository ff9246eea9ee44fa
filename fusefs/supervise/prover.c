/* See prover.h. */
#include "supervise/prover.h"

#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/utsname.h>
#include "client/units.h"
#include "node/values.h"
#include "raftlog.h"
#include "scope.h"
#include "supervise/group.h"
#include "supervise/proof.h"
#include "supervise/state.h"
#include "supervise/step.h"

#define PERIOD_MS 45000	  /* so that a notification follows a fault within two minutes */
#define RETRY_MIN_MS 1000 /* while something is missing, so that a remedy soon shows */
#define RETRY_MAX_MS 15000
#define LIMIT_MS (FSD_STEP_QUICK_MS + 10000)
#define FORGET_MS 1800000 /* in case a change has touched no file that the stamp covers */
#define MISSING_SIZE 512
#define OUTDATED                                                                                            \
	"'dqlitefs app exec' has replaced its version of the application, and may have migrated the data: " \
	"install the new version, or allow the old one with 'dqlitefs app start --force'"

struct fsd_prover_board {
	struct result {
		bool is_found, needs_sweep;
		char error[FSD_ERRMSG_SIZE];
		struct fsd_fingerprint fingerprint;
	} result;
	char undecided[512]; /* a line for each name; kept from one proof to the next */
	bool has_more_undecided;
	char answers[1 << 20]; /* the workload's, as JSON */
};

/* ---- the child ---------------------------------------------------------------------------------- */

/* Checks only the first word of a shell command, and accepts a builtin. */
static int need_health_program(struct fsd_workload *w, char *const *argv)
{
	const bool is_shell =
		!strcmp(argv[0], "/bin/sh") && argv[1] && !strcmp(argv[1], "-c") && argv[2];
	json_auto_t *words =
		is_shell ? fsd_words_of(argv[2], " \t\n;|&") : fsd_words(argv[0], NULL);
	const char *name = fsd_word(words, 0);

	if (is_shell && (strpbrk(name, "=$`'\"\\(<>*?~#") || strstr(argv[2], "||")))
		return 0;
	if (is_shell && !strchr(name, '/') &&
	    !fsd_step_ask(w,
			  (struct fsd_call){.words = fsd_words("/bin/sh", "-c", "command -v \"$0\"",
							       name, NULL)},
			  NULL))
		return 0;
	return fsd_proof_need_program(w, "health check's program", name);
}

static void note_undecided(struct fsd_workload *w, struct fsd_prover_board *board)
{
	json_auto_t *earlier = fsd_words_of(board->undecided, "\n");
	json_auto_t *names = fsd_state_undecided(w, earlier);
	char *end = board->undecided;

	*end = '\0';
	board->has_more_undecided = false;
	for (size_t i = 0; i < json_array_size(names); i++)
		if (strlen(board->undecided) + strlen(fsd_word(names, i)) + 1 <
		    sizeof(board->undecided))
			end = stpcpy(stpcpy(end, fsd_word(names, i)), "\n");
		else
			board->has_more_undecided = true;
}

static void prove(const struct fsd_run_options *o, struct fsd_prover_board *board)
{
	struct fsd_workload *w = o->workload;
	struct result *result = &board->result;
	struct fsd_sight sight;
	size_t len;
	int rv;

	prctl(PR_SET_NAME, "fsd-prover");
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	rv = w->is_found ? 0 : fsd_workload_find(w);
	result->is_found = !rv;
	w->answers = json_loads(board->answers, 0, NULL);
	if (!w->answers)
		w->answers = json_object();
	if (!rv && w->kind->is_container) {
		rv = fsd_workload_look(w, &sight);
		result->needs_sweep = !rv && (!sight.is_gone || !sight.is_held);
	}
	if (!rv)
		rv = fsd_workload_prove(w, &result->fingerprint);
	if (!rv && o->health.argv)
		rv = need_health_program(w, o->health.argv);
	snprintf(result->error, sizeof(result->error), "%s", rv ? w->error : "");
	if (result->is_found)
		note_undecided(w, board);
	len = json_dumpb(w->answers, board->answers, sizeof(board->answers) - 1, JSON_COMPACT);
	board->answers[len < sizeof(board->answers) ? len : 0] = '\0';
}

/* ---- the fact ----------------------------------------------------------------------------------- */

/* Without setup, another unit may be meant to start them. */
static json_t *disabled_units(const char *mountpoint)
{
	static const char *const kinds[] = {"dqlitefs",		"dqlitefs-run",
					    "dqlitefs-address", "dqlitefs-archive",
					    "dqlitefs-notify",	NULL};
	char running[FSD_UNITS_INSTANCE_SIZE + 64];
	json_t *disabled = json_object();
	struct stat unused;

	for (const char *const *kind = kinds; mountpoint[0] && *kind; kind++) {
		AUTO_FREE char *enabled = fsd_units_enabled(*kind, mountpoint);

		snprintf(running, sizeof(running), "/run/systemd/units/invocation:%s@%s.service",
			 *kind, FSD_UNITS_INSTANCE(mountpoint));
		if (!enabled && !lstat(running, &unused) && fsd_units_is_set_up(mountpoint))
			json_object_set_new(disabled, *kind, json_true());
	}
	return disabled;
}

/* A client's own words may quote a secret of the application's files, so only the log gets them. */
static json_t *public_text(const char *error)
{
	const char *said = strstr(error, "' failed: ");
	char text[MISSING_SIZE];

	snprintf(text, sizeof(text), "%.*s%s", (int)(said ? (size_t)(said - error) : strlen(error)),
		 error, said ? "' fails or hangs: run that to see why" : "");
	return fsd_bytes_json(text);
}

static const char *name_of(const struct fsd_workload *w)
{
	return w->is_found ? w->id : strchr(w->name, '\n') ? "the application" : w->name;
}

/* `f` NULL: the proof has failed with `error`, or without that has not ended. */
static json_t *fact_of(const struct fsd_workload *w, const char *error,
		       const struct fsd_fingerprint *f)
{
	struct utsname system = {0};

	uname(&system);
	return json_pack("{s:o, s:b, s:o?, s:o?, s:s, s:o?, s:o?, s:o*, s:o}", "name",
			 fsd_bytes_json(name_of(w)), "checked", f || error[0], "missing",
			 error[0] ? public_text(error) : NULL, "version",
			 f && f->version[0] ? fsd_bytes_json(f->version) : NULL, "platform",
			 system.machine, "checksum", f ? fsd_hex_json(4, f->checksum) : NULL,
			 "nameless_checksum", f ? fsd_hex_json(4, f->nameless_checksum) : NULL,
			 "id_map", f && f->id_map[0] ? fsd_bytes_json(f->id_map) : NULL, "disabled",
			 disabled_units(w->mountpoint));
}

static bool is_outdated(const struct fsd_prover *p)
{
	return fsd_outdated_has(p->outdated,
				json_string_value(json_object_get(p->fact, "version")));
}

static void add_undecided(json_t *fact, const struct fsd_prover_board *board)
{
	json_t *names = fsd_words_of(board->undecided, "\n");

	for (size_t i = 0; i < json_array_size(names); i++)
		json_array_set_new(names, i, fsd_bytes_json(fsd_word(names, i)));
	json_object_set_new(fact, "undecided", names);
	json_object_set_new(fact, "more_undecided", json_boolean(board->has_more_undecided));
}

static void publish(struct fsd_prover *p, const char *error)
{
	const struct fsd_workload *w = p->options->workload;
	json_auto_t *before = p->fact;

	p->fact = fact_of(w, error, error[0] ? NULL : &p->board->result.fingerprint);
	if (is_outdated(p)) {
		error = OUTDATED;
		json_object_set_new(p->fact, "missing", json_string(error));
	}
	p->is_unfit = error[0];
	json_object_set(p->fact, "members", fsd_group_names(w));
	json_object_set_new(p->fact, "ticket", fsd_number_json(p->ticket));
	add_undecided(p->fact, p->board);
	if (p->is_unfit || json_object_size(json_object_get(p->fact, "disabled"))) {
		p->retry_ms = MIN(MAX(2 * p->retry_ms, RETRY_MIN_MS), RETRY_MAX_MS);
		p->next_ms = MIN(p->next_ms, rlog_clock_ms() + p->retry_ms);
	} else {
		p->retry_ms = 0;
	}
	if (json_equal(json_object_get(before, "missing"), json_object_get(p->fact, "missing")))
		return;
	if (p->is_unfit)
		fsd_log('W', "dqlitefs: %s cannot start on this machine: %s", name_of(w), error);
	else
		fsd_log('I', "dqlitefs: %s can start on this machine again", name_of(w));
}

/* ---- the schedule ------------------------------------------------------------------------------- */

bool fsd_prover_open(struct fsd_prover *p, const struct fsd_run_options *options)
{
	const struct fsd_workload *w = options->workload;

	p->options = options;
	p->board = mmap(NULL, sizeof(*p->board), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS,
			-1, 0);
	if (p->board == MAP_FAILED)
		return false;
	p->fact = fact_of(w, "", NULL);
	json_object_set(p->fact, "members", fsd_group_names(w));
	json_object_set_new(p->fact, "ticket", json_integer(0));
	if (!w->is_found)
		publish(p, w->error);
	return true;
}

void fsd_prover_hurry(struct fsd_prover *p)
{
	p->next_ms = 0;
}

void fsd_prover_exclude(struct fsd_prover *p, const char *outdated)
{
	if (!strcmp(p->outdated, outdated))
		return;
	snprintf(p->outdated, sizeof(p->outdated), "%s", outdated);
	fsd_prover_hurry(p);
}

bool fsd_prover_forbids_start(const struct fsd_prover *p)
{
	return p->board && p->outdated[0] &&
	       (p->is_unfit || is_outdated(p) ||
		!json_is_true(json_object_get(p->fact, "checked")));
}

static void begin(struct fsd_prover *p, struct fsd_run_child *child)
{
	pid_t pid;

	p->began_ms = rlog_clock_ms();
	p->next_ms = p->began_ms + PERIOD_MS;
	p->board->result = (struct result){0};
	if (p->began_ms >= p->forget_ms) {
		p->board->answers[0] = '\0';
		p->forget_ms = p->began_ms + FORGET_MS;
	}
	pid = fsd_run_fork(child);
	if (!pid) {
		prove(p->options, p->board);
		_exit(0);
	}
	if (pid < 0)
		publish(p,
			"no process can be started: free some memory, or raise the limit on tasks");
}

/* A child that hangs in the kernel keeps its place, so such children do not pile up. */
bool fsd_prover_advance(struct fsd_prover *p, struct fsd_run_child *child, bool is_down,
			uint32_t ticket)
{
	const struct result *result = &p->board->result;
	const char *error = "its check does not finish: look for a disk or a share that hangs";

	if (!child->group) {
		if (rlog_clock_ms() >= p->next_ms || ticket != p->ticket ||
		    (p->is_void && !is_down)) {
			p->is_void = is_down;
			p->ticket = ticket;
			begin(p, child);
		}
		return false;
	}
	p->is_void |= is_down;
	if (child->pid && rlog_clock_ms() - p->began_ms < LIMIT_MS)
		return false;
	if (child->pid) {
		kill(child->pid, SIGKILL);
		p->began_ms = rlog_clock_ms();
	} else {
		child->group = 0;
		error = child->code ? error : result->error;
	}
	p->is_found = result->is_found;
	p->needs_sweep = result->needs_sweep;
	p->is_void &= error[0] != '\0';
	if (!p->is_void)
		publish(p, error);
	return true;
}

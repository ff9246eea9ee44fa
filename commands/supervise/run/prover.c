/* See prover.h. */
#include "supervise/run/prover.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/utsname.h>
#include "base/instance.h"
#include "base/paths.h"
#include "base/values.h"
#include "client/units.h"
#include "conditions/inquiry.h"
#include "mount/mountinfo.h"
#include "raftlog.h"
#include "scope.h"
#include "supervise/base/packages.h"
#include "supervise/base/proof.h"
#include "supervise/base/state.h"
#include "supervise/base/step.h"
#include "supervise/last_lines.h"
#include "supervise/run/replaced.h"
#include "supervise/run/schemas.h"
#include "supervise/run/uses.h"
#include "supervise/workload.h"

#define PERIOD_MS 45000	  /* so that a notification follows a fault within two minutes */
#define RETRY_MIN_MS 1000 /* while something is missing, so that a remedy soon shows */
#define RETRY_MAX_MS 15000
#define RETURN_MS \
	3000 /* after the node was down: a restarted daemon has forgotten the observation */
#define LIMIT_MS (FSD_STEP_QUICK_MS + 10000)
#define FORGET_MS 1800000 /* in case a change has touched no file that the stamp covers */
#define NO_PROCESS "no process can be started: free some memory, or raise the limit on tasks"
#define HANGS "its check does not finish: look for a disk or a share that hangs"
#define COVERED \
	"another file system is mounted over %.400s, and hides the cluster's files: unmount that"
#define OUTDATED                                                                                                     \
	"'dqlitefs app exec' has replaced its version of the application (%.100s), and may have migrated the data: " \
	"install the new version through 'dqlitefs app exec', or allow the old one with 'dqlitefs app start %s --force'"

struct fsd_prover_board {
	struct result {
		bool is_found, needs_sweep, is_covered;
		bool has_fingerprint; /* even if a command's program is missing */
		bool is_obstructed;   /* by what the observation has found */
		uint64_t instance;    /* 0: none runs */
		char error[FSD_ERRMSG_SIZE], public_error[FSD_PUBLIC_ERROR_SIZE]; /* workload.h */
		struct fsd_fingerprint fingerprint;
		bool has_judged_minors;
		char banned_minor[101];	      /* or "" */
		struct fsd_fingerprint known; /* also of a proof that then fails or hangs */
		bool knows_version;
	} result;
	char undecided[512]; /* a line for each name; kept from one proof to the next */
	bool has_more_undecided;
	char memory[1 << 16];	/* of the observations, as JSON */
	char answers[1 << 20];	/* the workload's, as JSON */
	char packages[1 << 20]; /* a new list of rpm's, as JSON; or "" */
};

/* ---- the child ---------------------------------------------------------------------------------- */

/* Fails if the program of a command is missing. Checks only the first word of a shell command, and accepts a builtin. */
static int need_program_of(struct fsd_workload *w, const char *what, const char *const *argv)
{
	const bool is_shell =
		!strcmp(argv[0], "/bin/sh") && argv[1] && !strcmp(argv[1], "-c") && argv[2];
	AUTO_STRV const char **words =
		is_shell ? fsd_strv_split(argv[2], " \t\n;|&") : fsd_strv_copy(FSD_STRV(argv[0]));
	const char *name = fsd_strv_get(words, 0);

	if (is_shell && (strpbrk(name, "=$`'\"\\(<>*?~#") || strstr(argv[2], "||")))
		return 0;
	if (is_shell && !strchr(name, '/') &&
	    !fsd_step_ask(w, FSD_CALL("/bin/sh", "-c", "command -v \"$0\"", name), NULL))
		return 0;
	return fsd_proof_need_program(w, what, name);
}

static int need_claim_program(struct fsd_workload *w)
{
	json_auto_t *record = fsd_units_record(w->mountpoint);
	const char *command = fsd_string_at(record, "claim");
	const int rv = command ? need_program_of(w, "program of --claim",
						 FSD_STRV("/bin/sh", "-c", command))
			       : 0;

	if (!rv || !fsd_path_within(command, "/etc") || fsd_path_within(command, FSD_UNITS_ETC))
		return rv;
	/* Such a script counts as configuration, so its repair needs no outage. */
	return fsd_step_fail(
		w, rv,
		"the program of --claim %.*s is missing or not executable: run 'dqlitefs app sync %s' on a machine that has it",
		(int)strcspn(command, " \t\n;|&"), command, FSD_DIRECTORY_WORD(w->mountpoint));
}

static void note_undecided(struct fsd_workload *w, struct fsd_prover_board *board)
{
	AUTO_STRV const char **earlier = fsd_strv_split(board->undecided, "\n");
	AUTO_STRV const char **names = fsd_state_undecided(w, earlier);
	char *end = board->undecided;

	*end = '\0';
	board->has_more_undecided = false;
	FSD_EACH_STRING(name, names)
		if (strlen(board->undecided) + strlen(name) + 1 < sizeof(board->undecided))
			end = stpcpy(stpcpy(end, name), "\n");
		else
			board->has_more_undecided = true;
}

static json_t *load(const char *text)
{
	json_t *object = json_loads(text, 0, NULL);

	return object ? object : json_object();
}

/* Writes `object` to `text` as JSON, or "" if it does not fit. */
static void store(const json_t *object, char *text, size_t size)
{
	const size_t len = json_dumpb(object, text, size - 1, JSON_COMPACT);

	text[len < size ? len : 0] = '\0';
}

static const char *mountpoint_of(const struct fsd_prover *p)
{
	return p->options->workload ? p->options->workload->mountpoint : p->mountpoint;
}

struct cover {
	const char *mountpoint;
	unsigned device; /* that the path leads to; 0 for a disk */
	bool is_mounted, is_visible;
};

static void find_mount(void *arg, const struct fsd_mountinfo *mount)
{
	struct cover *c = arg;

	if (strcmp(mount->mountpoint, c->mountpoint) != 0)
		return;
	c->is_mounted = true;
	c->is_visible |= mount->device == c->device;
}

/* Does another mount, on the mount point or above it, hide the node's? This asks no daemon. */
static bool is_covered(const char *mountpoint)
{
	struct cover c = {.mountpoint = mountpoint};
	struct statx about = {0};

	if (statx(AT_FDCWD, mountpoint, AT_STATX_DONT_SYNC | AT_NO_AUTOMOUNT, STATX_INO, &about) &&
	    errno != ENOENT)
		return false;
	c.device = about.stx_dev_major ? 0 : about.stx_dev_minor;
	fsd_mountinfo_each(find_mount, &c);
	return c.is_mounted && !c.is_visible;
}

/* Must the workload be stopped or held? Only a container can start while it is held. A unit that is lost here cannot be held. */
static bool needs_sweep(const struct fsd_workload *w, const struct fsd_instance_state *observed,
			bool is_fit)
{
	if (w->kind->is_container)
		return !observed->is_gone || !observed->is_held;
	return !observed->is_held && (!observed->is_gone || is_fit);
}

static void note_version(struct fsd_prover_board *board, const struct fsd_fingerprint *f)
{
	board->result.known = *f;
	board->result.knows_version = true;
}

/* Reads just the version, so that a proof that then fails or hangs leaves no doubt about a ban. */
static void read_version(struct fsd_workload *w, struct fsd_prover_board *board)
{
	struct fsd_fingerprint f = {.is_version_only = true};
	struct fsd_mentions *mentions = TAKE_POINTER(w->mentions);

	if (!w->kind->prove(w, &f))
		note_version(board, &f);
	w->mentions = mentions;
}

/* Does the ban depend on packages that this process does not know? Only a child may wait for rpm. */
static bool lacks_packages(const struct fsd_prover *p)
{
	return fsd_outdated_replaced(p->outdated)[0] &&
	       fsd_packages_manager() == FSD_PACKAGES_RPM &&
	       !fsd_packages_are_current(fsd_packages_installed());
}

static void prove(const struct fsd_prover *p)
{
	const struct fsd_run_options *o = p->options;
	struct fsd_prover_board *board = p->board;
	struct fsd_workload *w = o->workload;
	struct result *result = &board->result;
	const json_t *packages = p->wants_packages ? fsd_packages_read() : NULL;
	struct fsd_instance_state observed;
	int rv = w->is_found ? 0 : fsd_workload_find(w);

	result->is_found = !rv;
	w->answers = load(board->answers);
	if (!rv)
		rv = fsd_workload_look(w, &observed);
	if (packages)
		store(packages, board->packages, sizeof(board->packages));
	else if (p->wants_packages && !rv)
		rv = fsd_step_fail(w, -EIO, "'rpm -qa' fails or hangs: run that to see why");
	if (fsd_replaced_package(p->outdated) && !fsd_replaced_here(p->outdated, NULL))
		result->has_judged_minors =
			fsd_schemas_find_ban(w->mountpoint, p->outdated,
					     !rv && !observed.is_gone && p->command->pid,
					     result->banned_minor, sizeof(result->banned_minor));
	if (!rv && fsd_outdated_has_own(p->outdated) && (p->is_unfit || !p->knows_version))
		read_version(w, board);
	if (!rv) {
		rv = fsd_workload_prove(w, &result->fingerprint);
		result->has_fingerprint = !rv;
		if (!rv)
			note_version(board, &result->fingerprint);
		result->needs_sweep = needs_sweep(w, &observed, !rv);
		result->instance = observed.is_gone ? 0 : observed.instance | 1;
	}
	if (!rv && o->health.argv)
		rv = need_program_of(w, "health check's program", o->health.argv);
	if (!rv)
		rv = need_claim_program(w);
	snprintf(result->error, sizeof(result->error), "%s", rv ? w->error : "");
	memcpy(result->public_error, w->public_error, sizeof(result->public_error));
	if (result->is_found)
		note_undecided(w, board);
	store(w->answers, board->answers, sizeof(board->answers));
}

static void prove_and_observe(const struct fsd_prover *p)
{
	static struct fsd_mentions mentions; /* the workload refers to it until the child exits */
	struct fsd_workload *w = p->options->workload;
	struct result *result = &p->board->result;
	json_auto_t *memory = load(p->board->memory);

	prctl(PR_SET_NAME, "fsd-prover");
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	if (w) {
		mentions = (struct fsd_mentions){.packages = json_array()};
		w->mentions = &mentions;
		prove(p);
		if (p->is_ordered && result->is_found)
			fsd_last_lines_deliver(w);
	}
	result->is_covered = is_covered(mountpoint_of(p));
	if (result->is_covered) {
		snprintf(result->error, sizeof(result->error), COVERED, mountpoint_of(p));
		snprintf(result->public_error, sizeof(result->public_error), COVERED,
			 mountpoint_of(p));
		return;
	}
	result->is_obstructed =
		fsd_uses_observe(&(struct fsd_observation){.options = p->options,
							   .mountpoint = mountpoint_of(p),
							   .runs = result->instance,
							   .command = w ? 0 : p->command->pid,
							   .is_proved = w && !result->error[0],
							   .memory = memory});
	store(memory, p->board->memory, sizeof(p->board->memory));
}

/* ---- the fact ----------------------------------------------------------------------------------- */

/* Our units that run but are not enabled, as keys of a new object. None without setup, where another unit may start them. */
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

static const char *name_of(const struct fsd_workload *w)
{
	if (!w)
		return "the command";
	return w->is_found ? w->id : strchr(w->name, '\n') ? "the application" : w->name;
}

/* A proof's fact, as a new object. A proof that has passed has `f`, and one that has failed has `missing`; else they are NULL. */
static json_t *fact_of(const struct fsd_workload *w, const char *missing,
		       const struct fsd_fingerprint *f)
{
	struct utsname system = {0};

	uname(&system);
	return json_pack("{s:o, s:b, s:o?, s:o?, s:s, s:o?, s:o?, s:o*, s:o}", "name",
			 fsd_bytes_json(name_of(w)), "checked", f || missing, "missing",
			 missing ? fsd_bytes_json(missing) : NULL, "version",
			 f && f->version[0] ? fsd_bytes_json(f->version) : NULL, "platform",
			 system.machine, "checksum", f ? fsd_hex_json(4, f->checksum) : NULL,
			 "nameless_checksum", f ? fsd_hex_json(4, f->nameless_checksum) : NULL,
			 "id_map", f && f->id_map[0] ? fsd_bytes_json(f->id_map) : NULL, "disabled",
			 disabled_units(w->mountpoint));
}

static void add_undecided(json_t *fact, const struct fsd_prover_board *board)
{
	json_t *names = json_array();

	FSD_EACH_PART(name, board->undecided, "\n")
		json_array_append_new(names, fsd_bytes_json(name));
	json_object_set_new(fact, "undecided", names);
	json_object_set_new(fact, "more_undecided", json_boolean(board->has_more_undecided));
}

/* The application's own version or part for which the list bans this machine; or NULL. */
static const char *own_ban(const struct fsd_prover *p)
{
	json_auto_t *known = json_pack("{s:o, s:o}", "version", fsd_bytes_json(p->known.version),
				       "release", fsd_bytes_json(p->known.release));

	return fsd_replaced_here(p->outdated, known);
}

/* Does the list ban this machine, or has a proof yet to tell, by the packages that this process knows? */
static bool may_be_banned(const struct fsd_prover *p)
{
	return own_ban(p) || (fsd_outdated_has_own(p->outdated) && !p->knows_version) ||
	       (fsd_replaced_package(p->outdated) && p->cleared_round != p->round);
}

/* Sets the fact of a workload; `missing` is NULL if its proof has passed. Returns why its version must not start, in `barred`;
 * or NULL. */
static const char *describe(struct fsd_prover *p, const char *missing,
			    char barred[FSD_PUBLIC_ERROR_SIZE])
{
	const struct fsd_workload *w = p->options->workload;
	const struct result *result = &p->board->result;
	const struct fsd_fingerprint *f =
		missing && !result->has_fingerprint ? NULL : &result->fingerprint;
	const char *old;

	p->fact = fact_of(w, missing, f);
	if (f && f->release[0])
		json_object_set_new(p->fact, "release", fsd_bytes_json(f->release));
	if (f && f->lacks_packages)
		json_object_set_new(p->fact, "lacks_packages", json_true());
	old = own_ban(p);
	if (!old && p->proof_round == p->round && p->board->result.banned_minor[0])
		old = p->board->result.banned_minor;
	if (!old && fsd_replaced_package(p->outdated))
		json_object_set_new(p->fact, "behind",
				    fsd_bytes_json(fsd_replaced_package(p->outdated)));
	if (old) {
		snprintf(barred, FSD_PUBLIC_ERROR_SIZE, OUTDATED, old,
			 FSD_DIRECTORY_WORD(p->mountpoint));
		json_object_set_new(p->fact, "missing", fsd_bytes_json(barred));
	}
	if (w->members)
		json_object_set_new(p->fact, "members", fsd_strv_json(w->names));
	json_object_set_new(p->fact, "ticket", fsd_number_json(p->ticket));
	json_object_set_new(p->fact, "has_health", json_boolean(p->options->health.argv));
	add_undecided(p->fact, p->board);
	return old ? barred : NULL;
}

/* Makes a proof's outcome the fact, and logs a change. `error` is "" after a success. The node gets only `public_error`. */
static void publish(struct fsd_prover *p, const char *error, const char *public_error)
{
	const struct fsd_workload *w = p->options->workload;
	const struct result *result = &p->board->result;
	json_auto_t *before = TAKE_POINTER(p->fact);
	char barred[FSD_PUBLIC_ERROR_SIZE];

	if (w && describe(p, error[0] ? public_error : NULL, barred))
		error = barred;
	else if (!w && result->is_covered)
		p->fact = json_pack("{s:s, s:o}", "name", name_of(w), "missing",
				    fsd_bytes_json(public_error));
	p->is_unfit = w ? error[0] : result->is_covered;
	/* A list of packages that is merely out of date bans nobody: a start awaits the next one. */
	p->is_banned =
		error == barred ||
		(p->is_unfit && p->is_found && p->proof_round == p->round && p->outdated[0] &&
		 (may_be_banned(p) || (p->wants_packages && !p->board->packages[0])));
	json_object_set_new(p->fact, "banned", json_boolean(p->is_banned));
	if (p->is_unfit || result->is_obstructed ||
	    (fsd_at(p->fact, "behind") && !result->instance) ||
	    json_object_size(json_object_get(p->fact, "disabled"))) {
		p->retry_ms = MIN(MAX(2 * p->retry_ms, RETRY_MIN_MS), RETRY_MAX_MS);
		p->next_ms = MIN(p->next_ms, rlog_clock_ms() + p->retry_ms);
	} else {
		p->retry_ms = 0;
	}
	if (fsd_says_at(before, "missing", fsd_text_at(p->fact, "missing")))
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
	fsd_packages_adopt(NULL);
	p->board = mmap(NULL, sizeof(*p->board), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS,
			-1, 0);
	if (p->board == MAP_FAILED)
		return false;
	if (!w)
		return true;
	p->fact = fact_of(w, NULL, NULL);
	if (w->members)
		json_object_set_new(p->fact, "members", fsd_strv_json(w->names));
	json_object_set_new(p->fact, "ticket", json_integer(0));
	if (!w->is_found)
		publish(p, w->error, w->public_error);
	return true;
}

void fsd_prover_hurry(struct fsd_prover *p)
{
	p->next_ms = 0;
}

void fsd_prover_exclude(struct fsd_prover *p, const char *outdated, uint64_t led_term)
{
	const bool is_new = strcmp(p->outdated, outdated) != 0;

	if (!is_new && led_term == p->led_term)
		return;
	snprintf(p->outdated, sizeof(p->outdated), "%s", outdated);
	p->led_term = led_term;
	p->round++;
	if (p->is_banned) /* any other ban awaits the next proof */
		p->is_banned = own_ban(p);
	if (is_new || fsd_prover_forbids_start(p))
		fsd_prover_hurry(p);
}

bool fsd_prover_forbids_start(const struct fsd_prover *p)
{
	if (!p->board || !p->options->workload || !p->outdated[0])
		return false;
	return may_be_banned(p) || lacks_packages(p);
}

static void begin(struct fsd_prover *p, struct fsd_run_child *child)
{
	pid_t pid;

	p->began_ms = rlog_clock_ms();
	p->next_ms = p->began_ms + PERIOD_MS;
	p->proof_round = p->round;
	p->board->result = (struct result){0};
	p->board->packages[0] = '\0';
	p->wants_packages = lacks_packages(p);
	if (!p->options->workload)
		p->board->result.instance = (uint64_t)p->command->pid;
	if (p->began_ms >= p->forget_ms) {
		p->board->answers[0] = '\0';
		p->forget_ms = p->began_ms + FORGET_MS;
	}
	pid = fsd_run_fork(child);
	if (!pid) {
		prove_and_observe(p);
		_exit(0);
	}
	if (pid < 0)
		publish(p, NO_PROCESS, NO_PROCESS);
}

/* Brings the next proof forward while the instance is young, because a new one opens its ports one by one. */
static void follow_instance(struct fsd_prover *p, uint64_t instance)
{
	const uint64_t now_ms = rlog_clock_ms();

	if (instance != p->instance)
		p->instance_ms = now_ms;
	p->instance = instance;
	if (instance)
		p->next_ms =
			MIN(p->next_ms, now_ms + MAX(2 * (now_ms - p->instance_ms), RETRY_MIN_MS));
}

/* Brings the next proof forward when the node is back, or is down with its mount covered, as a start may have found. */
static void follow_node(struct fsd_prover *p, bool is_down)
{
	if (is_down && !p->was_down && is_covered(mountpoint_of(p)))
		fsd_prover_hurry(p);
	else if (!is_down && p->was_down)
		p->next_ms = MIN(p->next_ms, rlog_clock_ms() + RETURN_MS);
	p->was_down = is_down;
}

/* Takes the list of packages that the child has read. */
static void adopt_packages(const struct fsd_prover *p)
{
	json_auto_t *installed = load(p->board->packages);

	fsd_packages_adopt(installed);
}

bool fsd_prover_advance(struct fsd_prover *p, struct fsd_run_child *child, bool is_down,
			uint32_t ticket)
{
	const struct result *result = &p->board->result;
	const bool has_hung = child->pid || child->code;

	follow_node(p, is_down);
	if (!child->group) {
		if (!p->options->workload && (uint64_t)p->command->pid != p->instance)
			fsd_prover_hurry(p);
		if (p->options->workload && !p->is_unfit && lacks_packages(p))
			p->next_ms = MIN(p->next_ms, p->began_ms + RETURN_MS);
		if (rlog_clock_ms() >= p->next_ms || ticket != p->ticket ||
		    (p->is_void && !is_down)) {
			p->is_void = is_down;
			p->is_ordered = ticket != p->ticket;
			p->ticket = ticket;
			begin(p, child);
		}
		return false;
	}
	p->is_void |= is_down;
	if (child->pid && rlog_clock_ms() - p->began_ms < LIMIT_MS)
		return false;
	/* A child that hangs in the kernel keeps its place, so such children do not pile up. */
	if (child->pid) {
		kill(child->pid, SIGKILL);
		p->began_ms = rlog_clock_ms();
	} else {
		child->group = 0;
	}
	adopt_packages(p);
	p->is_found = result->is_found;
	if (result->knows_version) {
		p->known = result->known;
		p->knows_version = true;
	}
	if (result->has_judged_minors)
		p->cleared_round = result->banned_minor[0] ? 0 : p->proof_round;
	p->needs_sweep = result->needs_sweep;
	follow_instance(p, result->instance);
	p->is_void &= (has_hung || result->error[0]) && !result->is_covered;
	if (!p->is_void)
		publish(p, has_hung ? HANGS : result->error,
			has_hung ? HANGS : result->public_error);
	return true;
}

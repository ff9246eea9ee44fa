/* See reload.h. */
#include "daemon/reload.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/carry.h"
#include "base/child.h"
#include "base/json.h"
#include "base/owners.h"
#include "base/stop.h"
#include "base/strv.h"
#include "base/values.h"
#include "base/version.h"
#include "daemon/app/move.h"
#include "daemon/app/runs.h"
#include "daemon/daemon.h"
#include "daemon/handover.h"
#include "daemon/last_mount.h"
#include "format.h"
#include "guarded.h"
#include "mount/connection.h"
#include "mount/guard.h"
#include "mount/numbers.h"
#include "mount/place.h"
#include "placement/leader.h"
#include "reload/reload.h"
#include "scope.h"

#define CHECK_MS 30000
#define TRANSFER_MS 2000
#define WHY "handed over because this node reloads"

/* A request holds it, and the main thread from its loop's end on. It guards `due`. */
static pthread_mutex_t turn = PTHREAD_MUTEX_INITIALIZER;
static _Atomic bool is_due;
static struct {
	const char **argv;
	int client_fd; /* the command's connection */
} due = {.client_fd = -1};

/* What the kernel's side of the mount, or what it has cached, depends on. The keys name the options. */
static json_t *fixed_options(const struct fsd *fs, const struct fsd_options *o)
{
	json_auto_t *status = json_object();

	fsd_owners_add_to_status(&fsd_node_owners, status);
	return json_pack("{s:b, s:b, s:[b, b], s:o, s:i, s:i, s:b, s:O?}", "--mode",
			 fs->follow_writer, "--xattrs", fs->xattrs, "--reads",
			 o->replica.strict_reads, o->replica.eventual_reads, "-o",
			 fsd_bytes_json(o->mount_options ? o->mount_options : ""), "--passthrough",
			 o->passthrough, "--fuse-uring", o->uring, "--role",
			 o->member.role == FSD_ROLE_TIEBREAKER, "--map-user or --map-group",
			 fsd_at(status, "owners"));
}

/* Consumes `answer`, and closes the connection. */
static void tell(int client_fd, json_t *answer)
{
	json_dumpfd(answer, client_fd, JSON_COMPACT);
	json_decref(answer);
	close(client_fd);
}

static json_t *outcome(const char *name, const char *error)
{
	return json_pack("{s:s, s:o*, s:s, s:o}", "outcome", name, "error",
			 error ? fsd_bytes_json(error) : NULL, "version", FSD_VERSION, "program",
			 fsd_bytes_json(fsd_installed_path()));
}

void fsd_reload_fail(const char *why)
{
	fsd_log('E', "the reload has failed, and the mount is dead: %s", why);
	tell(due.client_fd >= 0 ? due.client_fd : fsd_carried_fd("client"), outcome("failed", why));
	_exit(1);
}

/* ---- the predecessor ---------------------------------------------------------------------------- */

/* A successor can catch up only with a leader, and applications wait until it has. */
static int check_node(struct fsd *fs, char errmsg[FSD_ERRMSG_SIZE])
{
	struct rlog_status status;

	if (fs->daemon->identity.is_tiebreaker)
		return fsd_fail(errmsg, FSD_NEEDS_RESTART,
				"a tiebreaker has no files to keep open");
	if (!fs->follow_writer)
		return fsd_fail(
			errmsg, FSD_NEEDS_RESTART,
			"in the mode 'single' the daemon cannot tell when transactions end");
	if (fs->daemon->unmounted || fsd_stop_is_asked(fs->stop) ||
	    rlog_clock_ms() < fs->daemon->leaves_until_ms)
		return fsd_fail(errmsg, -ESHUTDOWN, "the node is being unmounted: mount it again");
	rlog_status(wrep_log(fs->wrep), &status);
	if (!status.view.leader_id || status.removed || fs->awaits_mode || !wrep_is_ready(fs->wrep))
		return fsd_fail(errmsg, -EAGAIN,
				"this node has no leader or is not current, so programs would wait "
				"for the new daemon: try again after 'dqlitefs wait'");
	return 0;
}

/* The unit's own command line reads its file again. Any other start has left its options in the data directory. */
static const char **command_line(const struct fsd *fs, const json_t *request)
{
	const struct fsd_options *o = fs->daemon->options;
	json_auto_t *words = json_array();
	const char **argv = NULL;

	if (o->starter == FSD_BY_UNIT) {
		json_array_extend(words, o->words);
	} else {
		fsd_words_add(words, "", "mount");
		fsd_words_add(words, "", fs->mountpoint);
		fsd_words_add(words, "--data=", fs->data_path);
		if (o->foreground)
			fsd_words_add(words, "", "--foreground");
	}
	json_array_extend(words, fsd_at(request, "options"));
	fsd_strv_add(&argv, "dqlitefs");
	FSD_EACH(word, words) {
		AUTO_FREE char *bytes = fsd_bytes_of(word);

		fsd_strv_add(&argv, bytes ? bytes : "");
	}
	return argv;
}

static void describe(const struct fsd *fs)
{
	const struct fsd_daemon *d = fs->daemon;
	json_t *peers = json_array();
	struct rlog_status status;

	rlog_status(wrep_log(fs->wrep), &status);
	for (unsigned i = 0; i < status.member_count; i++)
		if (status.members[i].id != d->identity.node && status.members[i].connected)
			json_array_append_new(peers, json_string(status.members[i].address));
	fsd_carry("peers", peers);
	fsd_carry("formats", json_pack("{s:i, s:i, s:i}", "carry", FSD_CARRY_VERSION, "record",
				       FSD_RECORD_VERSION, "level", (int)status.format_needed));
	fsd_carry("fixed", fixed_options(fs, d->options));
	fsd_carry("node",
		  json_pack("{s:s, s:s, s:o, s:o, s:s?, s:b, s:b, s:b, s:b, s:i}", "version",
			    FSD_VERSION, "starter", fsd_starter_name(d->starter), "mountpoint",
			    fsd_bytes_json(fs->mountpoint), "data", fsd_bytes_json(fs->data_path),
			    "http", d->options->http, "uring", fs->uring, "cached_shm",
			    fs->cached_shm, "drained", (int)d->drained, "stands_by",
			    (int)d->stands_by, "role", d->options->member.role));
}

/* In the child: all that the successor will get to see of the options, it gets too. */
static int become_check(void *arg)
{
	const char **argv = arg;

	fsd_strv_add(&argv, "--check");
	return fsd_carry_exec(fsd_installed_path(), argv);
}

/* Lets the installed program judge. A program without reloads passes its ordinary check, but prints no JSON. */
static int check_successor(struct fsd *fs, const char **argv, json_t *answer,
			   char errmsg[FSD_ERRMSG_SIZE])
{
	FSD_AUTO_CHILD struct fsd_child child = {.prepare = become_check,
						 .arg = argv,
						 .timeout_ms = CHECK_MS};
	AUTO_CLOSE const int fd = memfd_create("connection", MFD_CLOEXEC);
	json_auto_t *said = NULL;
	int rv = fd < 0 ? -errno : fsd_connection_describe(fs, fd);

	if (rv || lseek(fd, 0, SEEK_SET))
		return fsd_fail(errmsg, -EIO, "cannot describe the mount: %s", strerror(-rv));
	describe(fs);
	fsd_carry_fd("connection", fd);
	rv = fsd_child_run(&child);
	said = json_loads(child.output, 0, NULL);
	json_object_set_new(answer, "output", fsd_bytes_json(child.errors));
	if (fsd_string_at(said, "needs_restart"))
		return fsd_fail(errmsg, FSD_NEEDS_RESTART, "%s",
				fsd_text_at(said, "needs_restart"));
	if (rv)
		return fsd_fail(errmsg, -EINVAL, "the check by %s %s: correct %s",
				fsd_installed_path(), child.failure,
				child.code > 0 ? "the options" : "the installation");
	if (!fsd_string_at(said, "version"))
		return fsd_fail(errmsg, FSD_NEEDS_RESTART, "%s is a release without reloads",
				fsd_installed_path());
	return json_object_set(answer, "version", fsd_at(said, "version"));
}

/* Leadership moves before the gate closes, so a leader first tries whether it would close. A refusal then has moved nothing. */
static int try_gate(struct fsd *fs, unsigned timeout_ms, char errmsg[FSD_ERRMSG_SIZE])
{
	int rv;

	if (!fsd_leads_others(fs))
		return 0;
	rv = fsd_gate_close(fs, timeout_ms, &(uint64_t){0}, errmsg);
	if (rv)
		return rv;
	fsd_gate_open(fs);
	return fsd_connection_prepare(fs, errmsg);
}

/* A command that runs on the leader only stops first, as for `transfer`. */
static int give_lead_up(struct fsd *fs, char errmsg[FSD_ERRMSG_SIZE])
{
	const uint64_t until_ms = rlog_clock_ms() + FSD_MOVE_PATIENCE_MS;
	struct rlog_status status;
	int rv = 0;

	rlog_status(wrep_log(fs->wrep), &status);
	if (status.member_count > 1 && fsd_runs_state().runs_moving_command)
		while ((rv = fsd_move(fs, 0, TRANSFER_MS, WHY)) == -EINPROGRESS &&
		       rlog_clock_ms() < until_ms && !fsd_stop_is_asked(fs->stop))
			usleep(FSD_MOVE_LOOK_MS * 1000);
	if (rv && rv != -EALREADY)
		return fsd_fail(
			errmsg, rv,
			"a command runs on the leader only, and cannot move to another node "
			"now: 'dqlitefs transfer' tells why");
	fsd_hand_over(fs, WHY);
	return 0;
}

/* Root runs the file. Once it is gone from a directory such as /tmp, anybody can put another in its place. */
static int check_owner(const struct stat *program, char errmsg[FSD_ERRMSG_SIZE])
{
	struct stat own;

	if (!program->st_uid || (!stat("/proc/self/exe", &own) && own.st_uid == program->st_uid))
		return 0;
	return fsd_fail(errmsg, -EPERM,
			"%s belongs to another user than the running program: install it as root",
			fsd_installed_path());
}

static bool is_unchanged(const struct stat *before)
{
	struct stat now;

	return !stat(fsd_installed_path(), &now) && now.st_ino == before->st_ino &&
	       now.st_ctim.tv_sec == before->st_ctim.tv_sec &&
	       now.st_ctim.tv_nsec == before->st_ctim.tv_nsec;
}

/* Closes the gate, and writes the record. After a failure the gate is open. */
static int close_gate(struct fsd *fs, unsigned timeout_ms, const struct stat *program,
		      char errmsg[FSD_ERRMSG_SIZE])
{
	AUTO_CLOSE int fd = memfd_create("record", MFD_CLOEXEC);
	uint64_t began_ms = 0;
	int rv = fd < 0 ? fsd_fail(errmsg, -errno, "cannot make the record: %s", strerror(errno))
			: fsd_gate_close(fs, timeout_ms, &began_ms, errmsg);

	if (rv)
		return rv;
	rv = fsd_record_write(fs, fd, errmsg);
	if (!rv && !is_unchanged(program))
		rv = fsd_fail(errmsg, -ESTALE, "%s has changed since its check: try again",
			      fsd_installed_path());
	if (rv) {
		fsd_gate_open(fs);
		return rv;
	}
	describe(fs); /* a command may have drained the node since the check */
	fsd_carry("paused_ms", fsd_number_json(began_ms));
	fsd_carry_fd("record", TAKE_FD(fd));
	return 0;
}

static int attempt(struct fsd *fs, const json_t *request, int client_fd, json_t *answer,
		   char errmsg[FSD_ERRMSG_SIZE])
{
	AUTO_STRV const char **argv = command_line(fs, request);
	AUTO_CLOSE int copy = fcntl(client_fd, F_DUPFD_CLOEXEC, 0);
	const unsigned timeout_ms = (unsigned)fsd_number_at(request, "timeout_ms");
	struct stat program = {0};
	int rv = check_node(fs, errmsg);

	if (!rv && copy < 0)
		rv = fsd_fail(errmsg, -EMFILE,
			      "the daemon has no descriptor left: raise its limit");
	if (!rv && (rv = fsd_connection_prepare(fs, errmsg)) == -EOPNOTSUPP)
		rv = FSD_NEEDS_RESTART;
	if (rv)
		return rv;
	stat(fsd_installed_path(), &program); /* the check reports a missing one */
	if ((rv = check_owner(&program, errmsg)) ||
	    (rv = check_successor(fs, argv, answer, errmsg)) || fsd_flag_at(request, "check") ||
	    (rv = check_node(fs, errmsg)) || (rv = try_gate(fs, timeout_ms, errmsg)) ||
	    (rv = give_lead_up(fs, errmsg)) ||
	    (rv = close_gate(fs, timeout_ms, &program, errmsg))) {
		fsd_connection_filter(fs, NULL, NULL);
		return rv;
	}
	fsd_carry("output", json_incref(fsd_at(answer, "output")));
	due.argv = TAKE_POINTER(argv);
	due.client_fd = TAKE_FD(copy);
	is_due = true;
	fsd_stop_wake(fs->stop);
	return 0;
}

json_t *fsd_reload_answer(struct fsd *fs, const json_t *request, const struct fsd_caller *caller)
{
	char errmsg[FSD_ERRMSG_SIZE] = "the daemon is reloading or stopping already: try again";
	json_auto_t *answer = outcome("possible", NULL);
	int rv = -EBUSY;

	if (!pthread_mutex_trylock(&turn)) {
		rv = is_due ? -EBUSY : attempt(fs, request, caller->fd, answer, errmsg);
		pthread_mutex_unlock(&turn);
	}
	if (rv)
		json_object_update_new(answer, outcome(rv == FSD_NEEDS_RESTART ? "needs-restart"
									       : "refused",
						       errmsg));
	if (rv && !fsd_flag_at(request, "check"))
		fsd_log('W', "refused a reload: %s", errmsg);
	return rv || fsd_flag_at(request, "check") ? json_incref(answer) : NULL;
}

bool fsd_reload_is_due(void)
{
	return is_due;
}

bool fsd_reload_settle(struct fsd *fs) UNCHECKED /* it keeps the turn for good */
{
	pthread_mutex_lock(&turn);
	if (!is_due)
		return false;
	if (!fsd_stop_is_asked(fs->stop))
		return true;
	fsd_gate_open(fs);
	tell(due.client_fd, outcome("refused", "the daemon was asked to stop: mount it again"));
	return false;
}

void fsd_reload_exec(struct fsd *fs)
{
	const int fd = memfd_create("connection", MFD_CLOEXEC);
	char errmsg[FSD_ERRMSG_SIZE];
	int rv;

	fsd_carry_fd("client", due.client_fd);
	fsd_carry_fd("connection", fd);
	fsd_carry_fd("data", fs->data_fd);
	fsd_carry_fd("state", fs->daemon->state_fd);
	fsd_carry_fd("lock", fs->daemon->lock_fd);
	fsd_carry_fd("shm", fs->shm_fd);
	fsd_numbers_carry(fs->numbers);
	fsd_place_carry(fs);
	if (fsd_connection_save(fs, fd, errmsg))
		fsd_reload_fail(errmsg);
	lseek(fd, 0, SEEK_SET);
	fsd_guard_carry(fs->guard);
	rv = fsd_carry_exec(fsd_installed_path(), due.argv);
	fsd_fail(errmsg, rv, "cannot execute %s: %s", fsd_installed_path(), strerror(-rv));
	fsd_reload_fail(errmsg);
}

/* ---- the successor ------------------------------------------------------------------------------ */

static bool keeps_address(const struct fsd_member_options *m, const struct fsd_identity *identity)
{
	const char *bound = identity->listen[0] ? identity->listen : identity->address;
	const char *dialled = m->advertise ? m->advertise : m->listen;

	return !m->listen ||
	       ((!strcmp(m->listen, bound) || fsd_addr_same(m->listen, bound)) &&
		(!strcmp(dialled, identity->address) || fsd_addr_same(dialled, identity->address)));
}

int fsd_reload_check(struct fsd_start *st)
{
	json_auto_t *fixed = fixed_options(st->fs, st->options);
	const json_t *formats = fsd_carried("formats");
	const char *name;
	json_t *value;

	if (fsd_number_at(formats, "carry") != FSD_CARRY_VERSION ||
	    fsd_number_at(formats, "record") != FSD_RECORD_VERSION)
		return fsd_fail(st->errmsg, FSD_NEEDS_RESTART,
				"the installed version " FSD_VERSION
				" cannot read the record of the running one");
	if (fsd_number_at(formats, "level") > RLOG_FORMAT_LEVEL)
		return fsd_fail(st->errmsg, -EPROTO,
				"version " FSD_VERSION
				" cannot read this cluster's format level: install a later one");
	json_object_foreach(fixed, name, value)
	{
		if (!json_equal(value, json_object_get(fsd_carried("fixed"), name)))
			return fsd_fail(st->errmsg, FSD_NEEDS_RESTART,
					"a change of %s needs a new mount", name);
	}
	if (!keeps_address(&st->options->member, &st->fs->daemon->identity))
		return fsd_fail(st->errmsg, FSD_NEEDS_RESTART,
				"a change of --listen or --advertise needs a new mount");
	return 0;
}

void fsd_reload_done(struct fsd *fs)
{
	const char *previous = fsd_text_at(fsd_carried("node"), "version");
	json_t *answer;

	if (!fsd_is_successor())
		return;
	fsd_events_add(fs->daemon->events, &(struct fsd_event){.kind = "reloaded"},
		       "the daemon was reloaded: version " FSD_VERSION " follows %s", previous);
	answer = outcome("done", NULL);
	json_object_set(answer, "output", fsd_carried("output"));
	tell(fsd_carried_fd("client"), answer);
}

/* A proxy sleeps on the workload's main processes. It asks the manager when one ends, and otherwise rarely. */
#include "supervise/run/proxy.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <xxhash.h>
#include "client/bindings.h"
#include "client/cli.h"
#include "conditions/inquiry.h"
#include "conditions/takeover.h"
#include "mount/mountinfo.h"
#include "raftlog.h"
#include "scope.h"
#include "supervise/base/step.h"
#include "supervise/containers/engine.h"
#include "supervise/containers/restart_policy.h"
#include "supervise/family.h"
#include "supervise/systemd/unit.h"
#include "supervise/workload.h"

#define LOCK_LOOK_MS 20
#define LOCK_QUIET_MS 5000
#define LOOK_MIN_MS 50
#define LOOK_MAX_MS 5000   /* while no process tells of a change */
#define LOOK_CALM_MS 60000 /* while one does */
#define ORPHAN_GRACE_MS 10000
#define START_GRACE_MS 5000 /* for a start of containers that a stop has overtaken */
#define REEXEC_MS 10000
#define REEXEC_LOOK_MS 250

#define SAY(level, ...) fsd_log(level, "dqlitefs: " __VA_ARGS__)

struct proxy {
	struct fsd_workload *w;
	struct fsd_proxy_board *board;
	struct fsd_instance_state observed; /* of the last look that succeeded */
	/* SIGTERM, the observed processes, and a place for `order_fd`. A process that has ended has the descriptor -1. */
	struct pollfd fds[1 + FSD_INSTANCE_PIDS + 1];
	int order_fd; /* SIGUSR1: start the parts that are down */
	struct fsd_parts parts;
	bool are_parts_up;
	unsigned living;
	uint64_t changed_ms;
};

struct fsd_proxy_board *fsd_proxy_board_new(void)
{
	struct fsd_proxy_board *board = mmap(NULL, sizeof(*board), PROT_READ | PROT_WRITE,
					     MAP_SHARED | MAP_ANONYMOUS, -1, 0);

	if (board == MAP_FAILED)
		return NULL;
	board->may_run = true;
	return board;
}

/* ---- waiting ------------------------------------------------------------------------------------ */

static bool is_ordered_to_stop(struct proxy *p, int wait_ms)
{
	return poll(p->fds, 1, wait_ms) > 0;
}

/* Waits for `wait_ms`, or until a process of the workload ends, or until a signal if it `is_cancellable`. */
static void await_change(struct proxy *p, uint64_t wait_ms, bool is_cancellable)
{
	const unsigned first = !is_cancellable;

	p->fds[1 + p->observed.pid_count] =
		(struct pollfd){.fd = is_cancellable ? p->order_fd : -1, .events = POLLIN};
	poll(p->fds + first, 2 + p->observed.pid_count - first, (int)wait_ms);
	for (unsigned i = 1; i <= p->observed.pid_count; i++)
		if (p->fds[i].fd >= 0 && p->fds[i].revents) {
			close(TAKE_FD(p->fds[i].fd));
			p->living--;
			p->changed_ms = rlog_clock_ms();
		}
}

static int open_lock(const struct fsd_workload *w)
{
	char path[64];

	mkdir(FSD_RUNTIME_DIR, 0755);
	snprintf(path, sizeof(path), FSD_RUNTIME_DIR "/%016llx.lock",
		 (unsigned long long)XXH64(w->id, strlen(w->id), 0));
	return open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
}

bool fsd_proxy_is_present(const struct fsd_workload *w)
{
	FSD_EACH_MEMBER(member, w) {
		AUTO_CLOSE const int fd = open_lock(member);

		if (fd >= 0 && flock(fd, LOCK_EX | LOCK_NB))
			return true;
	}
	return false;
}

/* Takes the member's lock until this process ends. It waits, because a killed `run`'s proxy may still be stopping the workload. */
static int lock(struct proxy *p, const struct fsd_workload *member)
{
	const int fd = open_lock(member);

	if (fd < 0)
		return fsd_step_fail(p->w, -errno, "cannot create a lock in %s: %s",
				     FSD_RUNTIME_DIR, strerror(errno));
	for (unsigned waited_ms = 0; flock(fd, LOCK_EX | LOCK_NB); waited_ms += LOCK_LOOK_MS) {
		if (waited_ms == LOCK_QUIET_MS)
			SAY('W', "waiting for another 'dqlitefs run', which supervises %s",
			    member->id);
		if (is_ordered_to_stop(p, LOCK_LOOK_MS)) {
			p->board->may_run = false; /* that is the other one's duty */
			return -ECANCELED;
		}
	}
	return 0;
}

/* ---- the workload ------------------------------------------------------------------------------- */

static int look(struct proxy *p)
{
	struct fsd_instance_state now;
	const int rv = fsd_workload_look(p->w, &now);

	if (rv)
		return rv;
	for (unsigned i = 1; i <= p->observed.pid_count; i++)
		if (p->fds[i].fd >= 0)
			close(p->fds[i].fd);
	p->living = 0;
	for (unsigned i = 0; i < now.pid_count; i++) {
		struct pollfd *fd = &p->fds[1 + i];

		*fd = (struct pollfd){(int)syscall(SYS_pidfd_open, now.pids[i], 0), POLLIN, 0};
		if (fd->fd >= 0 && poll(fd, 1, 0))
			close(TAKE_FD(fd->fd));
		p->living += fd->fd >= 0;
	}
	if (now.phase != p->observed.phase || now.instance != p->observed.instance)
		p->changed_ms = rlog_clock_ms();
	p->observed = now;
	return 0;
}

static int hold(struct proxy *p)
{
	if (p->observed.is_held)
		return 0;
	SAY('I', "%s no longer starts by itself; 'dqlitefs run --release' undoes that", p->w->id);
	return fsd_workload_hold(p->w);
}

/* Signals the main processes, and returns whether all have ended. A container outlives its engine, but not that process. */
static bool end_without_engine(struct proxy *p)
{
	const int signals[] = {SIGTERM, SIGKILL};

	for (size_t s = 0; s < sizeof(signals) / sizeof(signals[0]); s++) {
		const uint64_t until_ms =
			rlog_clock_ms() + (!s && p->w->grace_ms ? p->w->grace_ms : ORPHAN_GRACE_MS);

		for (unsigned i = 1; i <= p->observed.pid_count; i++)
			if (p->fds[i].fd >= 0)
				syscall(SYS_pidfd_send_signal, p->fds[i].fd, signals[s], NULL, 0);
		while (p->living && rlog_clock_ms() < until_ms)
			await_change(p, LOOK_MIN_MS, false);
	}
	return p->observed.pid_count && !p->living;
}

static bool was_killed(const struct fsd_workload *w)
{
	bool is_killed = false;

	FSD_EACH_MEMBER(member, w) {
		is_killed |= member->stop_has_timed_out;
		FSD_EACH(container, fsd_engine_containers(member))
			is_killed |= fsd_number_at(container, "State.ExitCode") == FSD_KILLED_CODE;
	}
	return is_killed;
}

static int stop(struct proxy *p)
{
	const uint64_t slow_ms = rlog_clock_ms() + FSD_SLOW_STOP_MS;
	int rv = fsd_workload_stop(p->w);

	p->board->stop_has_timed_out =
		!p->board->crashes && rlog_clock_ms() >= slow_ms && was_killed(p->w);
	if (rv && p->w->kind->is_container && end_without_engine(p)) {
		SAY('W', "%s was ended without its engine: %s", p->w->id, p->w->error);
		rv = 0;
	}
	p->board->may_run = rv != 0;
	return rv;
}

static int clear_the_way(struct proxy *p)
{
	int rv = 0, held;

	FSD_EACH_MEMBER(member, p->w)
		if (!rv)
			rv = lock(p, member);
	if (!rv)
		rv = look(p);
	if (rv)
		return rv;
	p->board->may_run = !p->observed.is_gone;
	held = hold(p);
	if (p->observed.is_gone)
		return held;
	if (held)
		SAY('W', "%s", p->w->error);
	SAY('W', "stopping %s: this 'dqlitefs run' has not started it", p->w->id);
	rv = stop(p);
	return rv ? rv : look(p);
}

static void mark(const struct proxy *p)
{
	char own[FSD_NAMESPACE_SIZE], its[FSD_NAMESPACE_SIZE];

	if (!p->w->kind->is_container) {
		FSD_EACH_MEMBER(member, p->w)
			fsd_mark_set(FSD_MARKS, member->service);
		return;
	}
	fsd_marks_clear(FSD_MARKS); /* the number of a namespace is soon used again */
	for (unsigned i = 0; i < p->observed.pid_count; i++)
		if (fsd_mark_namespace(p->observed.pids[i], its) &&
		    fsd_mark_namespace(getpid(), own) && strcmp(its, own) != 0)
			fsd_mark_set(FSD_MARKS, its);
}

static void publish(struct proxy *p)
{
	enum fsd_proxy_state state =
		p->observed.phase == FSD_PHASE_UP ? FSD_PROXY_UP : FSD_PROXY_STARTING;

	if (p->observed.phase == FSD_PHASE_STOPPED && p->parts.is_halted &&
	    (p->board->state == FSD_PROXY_PAUSED ||
	     rlog_clock_ms() - p->changed_ms >= FSD_PAUSE_AFTER_MS))
		state = FSD_PROXY_PAUSED;
	p->board->is_partly_new = p->observed.part_count || p->observed.was_restarted;
	p->board->was_restarted = p->parts.was_restarted || p->observed.was_restarted;
	p->board->instance = p->observed.instance;
	p->board->state = state;
	kill(getppid(), SIGCHLD);
}

/* Will the end of each main process wake the proxy? An engine calls a container running for a moment after that end. */
static bool watches_all(const struct proxy *p)
{
	unsigned running = 0;

	for (unsigned i = 0; p->w->kind->is_container && i < p->observed.part_count; i++)
		running += !p->observed.parts[i].is_brief;
	return p->living && p->living == p->observed.pid_count && p->living >= running;
}

static uint64_t pause_ms(const struct proxy *p)
{
	const uint64_t ms = LOOK_MIN_MS + (rlog_clock_ms() - p->changed_ms) / 4;

	if (p->observed.phase == FSD_PHASE_UP && p->are_parts_up && watches_all(p))
		return LOOK_CALM_MS;
	return ms < LOOK_MAX_MS ? ms : LOOK_MAX_MS;
}

/* As look(), but outlasts the moment in which systemd executes itself again, as after an upgrade of libc. */
static int look_patiently(struct proxy *p)
{
	const uint64_t until_ms = rlog_clock_ms() + (p->w->kind->is_container ? 0 : REEXEC_MS);
	int rv = look(p);

	while (rv && rlog_clock_ms() < until_ms && !is_ordered_to_stop(p, REEXEC_LOOK_MS))
		rv = look(p);
	return rv;
}

/* Has the container `name` exited with code 0, under a restart policy that the hold has replaced? */
static bool has_finished(const struct fsd_workload *w, const char *name)
{
	FSD_EACH(c, fsd_engine_containers(w))
		if (!strcmp(fsd_engine_name(c), name))
			return fsd_engine_is_down(c) &&
			       !json_integer_value(fsd_at(c, "State.ExitCode")) &&
			       fsd_policy_was_always(w, c);
	return false;
}

/* Makes sure that what starts now finds the cluster's files, and does not write beneath the mount or a bind. */
static int ensure_directories(struct fsd_workload *w)
{
	struct fsd_mountinfo mount;

	if (fsd_mountinfo_at(w->mountpoint, &mount) || strcmp(mount.fstype, FSD_FSTYPE) != 0)
		return fsd_step_fail(w, -EXDEV, "%s does not show the cluster's files",
				     w->mountpoint);
	return fsd_bindings_ensure(w->mountpoint, w->error);
}

/* Follows the parts after a look, and restarts those that are due. Fails if they must not start on this machine. */
static int tend_parts(struct proxy *p, bool is_ordered)
{
	const bool were_up = p->are_parts_up;
	int rv;

	for (unsigned i = 0; i < p->observed.part_count; i++) {
		struct fsd_part_state *part = &p->observed.parts[i];

		part->has_finished = p->w->kind->is_project && part->phase == FSD_PHASE_ENDED &&
				     has_finished(p->w, part->name);
	}
	p->are_parts_up = fsd_parts_observe(&p->parts, &p->observed, &p->board->parts);
	if (were_up != p->are_parts_up)
		p->changed_ms = rlog_clock_ms();
	if (!fsd_parts_are_due(&p->parts, is_ordered))
		return 0;
	rv = ensure_directories(p->w);
	if (!rv)
		fsd_parts_restart(&p->parts, p->w, is_ordered);
	p->changed_ms = rlog_clock_ms();
	return rv;
}

/* Waits until the workload ends, and returns why; NULL after SIGTERM. An operator's stop outlasts a silent manager. */
static const char *watch(struct proxy *p)
{
	for (bool is_first = true;; is_first = false) {
		struct signalfd_siginfo order;
		const bool is_ordered = read(p->order_fd, &order, sizeof(order)) > 0;

		if (look_patiently(p)) {
			SAY('W', "%s", p->w->error);
			if (is_first || (p->observed.phase != FSD_PHASE_STOPPED &&
					 (p->living < p->observed.pid_count || !p->living)))
				return "its manager does not answer";
		} else if (p->observed.phase == FSD_PHASE_ENDED) {
			p->board->is_overdue = p->observed.is_overdue;
			return p->observed.cause;
		} else if (is_first && p->observed.phase == FSD_PHASE_STOPPED) {
			return "it did not start";
		} else {
			mark(p);
			if (tend_parts(p, is_ordered)) {
				SAY('W', "%s", p->w->error);
				return "a part could not start";
			}
			publish(p);
			if (hold(p))
				SAY('W', "%s", p->w->error);
		}
		await_change(p, pause_ms(p), true);
		if (is_ordered_to_stop(p, 0))
			return NULL;
	}
}

/* Permits all held units to start, at once because one may start another. An earlier hold may know a service by any trigger. */
static int permit(const struct fsd_workload *w)
{
	int rv = 0;

	FSD_EACH_MEMBER(member, w)
		FSD_EACH_STRING(unit, member->units)
			rv = rv ? rv : fsd_mark_set(FSD_PERMITS, unit);
	return rv;
}

static const char *start_and_watch(struct proxy *p)
{
	int rv = permit(p->w);

	if (rv)
		fsd_step_fail(p->w, rv, "cannot write in %s: %s", FSD_PERMITS, strerror(-rv));
	mark(p);
	p->board->may_run = true;
	if (!rv)
		rv = fsd_bindings_ensure(p->w->mountpoint, p->w->error);
	if (!rv)
		rv = fsd_workload_start(p->w);
	if (rv == -ECANCELED)
		return NULL;
	if (!rv)
		return watch(p);
	SAY('W', "%s", p->w->error);
	p->board->is_overdue = rv == -ETIMEDOUT ||
			       (!p->w->kind->is_container && !look(p) && p->observed.is_overdue);
	return "it could not start";
}

/* ---- the child's main functions, which return its exit code ------------------------------------- */

static void begin(struct proxy *p)
{
	sigset_t signals;

	sigfillset(&signals);
	sigprocmask(SIG_BLOCK, &signals, NULL);
	sigemptyset(&signals);
	sigaddset(&signals, SIGTERM);
	sigaddset(&signals, SIGINT);
	p->w->cancel_fd = signalfd(-1, &signals, SFD_CLOEXEC);
	p->fds[0] = (struct pollfd){.fd = p->w->cancel_fd, .events = POLLIN};
	sigemptyset(&signals);
	sigaddset(&signals, SIGUSR1);
	p->order_fd = signalfd(-1, &signals, SFD_CLOEXEC | SFD_NONBLOCK);
	sigemptyset(&signals);
	sigaddset(&signals, SIGUSR2);
	p->w->overdue_fd = signalfd(-1, &signals, SFD_CLOEXEC);
}

static int sweep(struct fsd_workload *w, struct fsd_proxy_board *board)
{
	struct proxy p = {.w = w, .board = board};
	int rv;

	begin(&p);
	rv = clear_the_way(&p);
	if (rv && rv != -ECANCELED && !board->has_complained)
		SAY('W', "%s", w->error);
	board->has_complained = rv != 0;
	return rv ? FSD_EXIT_FAILED : 0;
}

static int run(struct fsd_workload *w, struct fsd_proxy_board *board)
{
	struct proxy p = {.w = w, .board = board};
	const char *cause = "it could not start";
	int rv;

	begin(&p);
	rv = clear_the_way(&p);
	if (rv == -ECANCELED || (!rv && is_ordered_to_stop(&p, 0)))
		return 0;
	if (!rv) {
		cause = start_and_watch(&p);
		fsd_marks_clear(FSD_PERMITS);
		if (board->crashes)
			fsd_family_crash(w, 0);
		if (board->stop_is_planned)
			w->progress_ms = &board->progress_ms;
		rv = stop(&p);
		fsd_marks_clear(FSD_MARKS);
	}
	if (rv)
		SAY('W', "%s", w->error);
	snprintf(board->cause, sizeof(board->cause), "%s", cause ? cause : "it was stopped");
	return rv || cause ? FSD_EXIT_FAILED : 0;
}

/* ---- in `run` itself ---------------------------------------------------------------------------- */

bool fsd_proxy_start(struct fsd_workload *w, struct fsd_proxy_board *board,
		     struct fsd_run_child *child)
{
	pid_t pid;

	board->state = FSD_PROXY_STARTING;
	board->instance = 0;
	board->stop_is_planned = board->crashes = board->is_overdue = false;
	board->stop_has_timed_out = board->is_extended = false;
	memset(&board->parts, 0, sizeof(board->parts));
	board->progress_ms = rlog_clock_ms();
	snprintf(board->cause, sizeof(board->cause), "its supervisor was killed");
	pid = fsd_run_fork(child);
	if (!pid)
		_exit(run(w, board));
	return pid > 0;
}

bool fsd_proxy_sweep(struct fsd_workload *w, struct fsd_proxy_board *board,
		     struct fsd_run_child *child)
{
	const pid_t pid = fsd_run_fork(child);

	if (!pid)
		_exit(sweep(w, board));
	return pid > 0;
}

void fsd_proxy_start_parts(const struct fsd_proxy_board *board, const struct fsd_run_child *child)
{
	if (board->instance && child->pid)
		kill(child->pid, SIGUSR1);
}

void fsd_proxy_observe(struct fsd_proxy_board *board, uint64_t activity)
{
	if (activity != board->activity)
		board->progress_ms = rlog_clock_ms();
	board->activity = activity;
}

bool fsd_proxy_start_has_stalled(struct fsd_workload *w, struct fsd_proxy_board *board,
				 const struct fsd_run_health *health)
{
	const uint64_t limit_ms = MAX(FSD_STALL_MS, health->options->start_period_ms);
	const bool is_starting =
		(board->state == FSD_PROXY_STARTING || board->parts.has_starting_part) &&
		!(w->kind->is_container && board->instance) &&
		!(health->options->argv && health->has_passed);

	fsd_proxy_observe(board, health->activity);
	if (is_starting && rlog_clock_ms() < board->progress_ms + limit_ms)
		return false;
	board->progress_ms = rlog_clock_ms();
	return is_starting &&
	       (w->kind->is_container || (!fsd_workload_is_timed(w) && !fsd_unit_has_stop_job(w)));
}

/* Could another machine take the application over and start it sooner? After one stalled start, it is probably slow everywhere. */
static bool has_successor(const json_t *status)
{
	bool has_any = false;

	FSD_EACH(member, fsd_at(status, "members")) {
		const struct fsd_candidate c = fsd_takeover_candidate(status, member);

		if (fsd_flag_at(fsd_member_facts(status, member, "application"), "has_timed_out"))
			return false;
		has_any |= !fsd_is_same_node(member, status) && c.report.failover &&
			   fsd_rank_of(&c) <= FSD_RANK_RESTING;
	}
	return has_any;
}

bool fsd_proxy_extend_start(const struct fsd_workload *w, struct fsd_proxy_board *board,
			    const json_t *status)
{
	if (!w->kind->is_container || board->is_extended || !fsd_at(status, "members"))
		return false;
	board->is_extended = !has_successor(status);
	return board->is_extended;
}

static void await_proxies(struct fsd_run_processes *p, void (*meanwhile)(void *arg), void *arg)
{
	const uint64_t overdue_ms = rlog_clock_ms() + START_GRACE_MS;

	while (p->command.pid || p->sweep.pid) {
		if (p->command.pid && rlog_clock_ms() >= overdue_ms)
			kill(p->command.pid, SIGUSR2);
		meanwhile(arg);
		fsd_run_wait(p, FSD_RUN_LOOK_MS);
	}
}

int fsd_proxy_stop(struct fsd_workload *w, struct fsd_proxy_board *board,
		   struct fsd_run_processes *p, void (*meanwhile)(void *arg), void *arg)
{
	fsd_run_kill_check(p);
	board->progress_ms = rlog_clock_ms();
	if (p->command.pid)
		kill(p->command.pid, SIGTERM);
	if (p->sweep.pid) /* that ends only its wait for the lock */
		kill(p->sweep.pid, SIGTERM);
	await_proxies(p, meanwhile, arg);
	if (board->may_run && fsd_proxy_sweep(w, board, &p->sweep))
		await_proxies(p, meanwhile, arg);
	p->command.group = 0;
	return board->may_run ? FSD_EXIT_FAILED : 0;
}

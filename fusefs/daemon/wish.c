/* In the good case this node leads, or nobody has a file open here, and the task is idle. Listening is left on for a while
 * then, unread: to switch it on and off takes the kernel some ms, and a lead that was here may come again soon.
 *
 * All attempts of a node are one wish, which lasts until the node leads or no program tries any more.
 */
#include "daemon/wish.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>
#include <unistd.h>
#include "base/log.h"
#include "base/task.h"
#include "core/handle.h"
#include "core/inode.h"
#include "daemon/daemon.h"
#include "daemon/hasty.h"
#include "daemon/refused_writers.h"
#include "guarded.h"
#include "mount/locktrace.h"
#include "mount/place.h"

#define LINGER_MS 10000
#define DEAF_MS 60000	  /* until it is tried again whether the kernel tells */
#define FORGET_MS 2000	  /* who tries again later begins anew */
#define PAUSE_MIN_MS 100u /* the longest of SQLite's busy handler */
#define LATER_MS 250u	  /* the most by which a program's next sleep exceeds its last */
#define WAITS_MS 1250u	  /* for who waits in the lock */
#define LATE_MS 50u
#define RESEND_MS 10u
#define FLOOD_ATTEMPTS 8u
/* Until it is known whether it was a reader (mount/locktrace.h); and where somebody tries without a pause */
#define SETTLE_NS 200000
#define SETTLE_LONG_NS 2000000

#define ANSWER_LEADER_ONLY 6 /* on the wire: `a` of FSD_NOTE_ANSWER */

/* Why no program may write on this node. */
enum obstacle {
	NONE,
	CANNOT_SERVE,
	NO_LEADER,
	/* These last, so a request does not wait for their end. */
	DRAINED,
	UNMOUNTED,
	NO_VOTE,
	LEADER_ONLY,
};

static const char *const obstacle_texts[] = {
	[NONE] = "no answer yet",
	[CANNOT_SERVE] = "this node's files are behind, or its disk is full",
	[NO_LEADER] = "there is no leader: 'dqlitefs status' shows why",
	[DRAINED] = "this node is drained",
	[UNMOUNTED] = "this node is unmounted",
	[NO_VOTE] = "this node is a standby, and cannot become the leader (--role=standby)",
	[LEADER_ONLY] = "the leader was mounted without --follow-writer=on, or with off",
};

struct fsd_wish {
	struct fsd *fs;
	struct fsd_task task;
	bool leads; /* raftlog's thread only */

	/* the task's own */
	struct fsd_locktrace *trace;
	struct fsd_attempts attempts;
	bool is_on, logged;
	bool is_flooded; /* the last read brought many attempts */
	uint64_t unread_since_ms; /* it does not listen since then; 0: it does */
	uint64_t hasty_due_ms;	  /* the next sample of hasty.h */

	pthread_mutex_t lock; /* nothing is called while it is held */
	bool stop GUARDED_BY(lock);
	/* The wish: since when, 0: there is none; the last attempt; and the time within which the next comes. */
	uint64_t since_ms GUARDED_BY(lock), last_ms GUARDED_BY(lock);
	unsigned pause_ms GUARDED_BY(lock);
	enum obstacle obstacle GUARDED_BY(lock);
	uint64_t sent_ms GUARDED_BY(lock);     /* of the last FSD_NOTE_WISH */
	uint64_t sole_writer GUARDED_BY(lock); /* the leader that has answered that; or 0 */
	bool is_deaf GUARDED_BY(lock);
};

struct fsd_wish *fsd_wish_new(struct fsd *fs)
{
	struct fsd_wish *w = calloc(1, sizeof(*w));

	if (!w)
		return NULL;
	w->fs = fs;
	w->attempts.own = getpid();
	w->trace = fsd_locktrace_new();
	pthread_mutex_init(&w->lock, NULL);
	if (w->trace)
		return w;
	free(w);
	return NULL;
}

/* ---- what it is told ---------------------------------------------------------------------------- */

static void wake(struct fsd_wish *w) REQUIRES(w->lock)
{
	if (!w->fs->follow_writer)
		return;
	fsd_task_schedule(&w->task, 0);
	fsd_locktrace_wake(w->trace);
}

void fsd_wish_wake(struct fsd_wish *w)
{
	pthread_mutex_lock(&w->lock);
	wake(w);
	pthread_mutex_unlock(&w->lock);
}

/* `waits`: somebody does not try again, but waits for the lock. */
static void add(struct fsd_wish *w, bool waits) REQUIRES(w->lock)
{
	const uint64_t now = rlog_clock_ms(), gap = now - w->last_ms;

	if (!w->since_ms || gap > FORGET_MS) {
		w->since_ms = now;
		w->pause_ms = PAUSE_MIN_MS;
		w->obstacle = NONE;
		w->sole_writer = 0;
	} else {
		w->pause_ms = (unsigned)MAX(gap + MIN(gap / 4, LATER_MS), PAUSE_MIN_MS);
	}
	if (waits)
		w->pause_ms = WAITS_MS;
	w->last_ms = now;
}

bool fsd_wish_add(struct fsd *fs)
{
	struct fsd_wish *w = fs->daemon->wish;
	bool may_end;

	pthread_mutex_lock(&w->lock);
	add(w, false);
	may_end = w->obstacle < DRAINED;
	wake(w);
	pthread_mutex_unlock(&w->lock);
	return may_end;
}

static bool lasts(const struct fsd_wish *w, uint64_t now) REQUIRES(w->lock)
{
	return w->since_ms && now < w->last_ms + w->pause_ms + LATE_MS;
}

void fsd_wish_viewed(struct fsd_wish *w, const struct rlog_view *view)
{
	w->leads = view->role == RLOG_LEADER && view->ready;
	pthread_mutex_lock(&w->lock);
	if (w->leads)
		w->since_ms = 0;
	wake(w);
	pthread_mutex_unlock(&w->lock);
}

void fsd_wish_told(struct fsd_wish *w, uint64_t from, const struct fsd_note *note)
{
	const struct fsd_note answer = {.kind = FSD_NOTE_ANSWER, .a = ANSWER_LEADER_ONLY};

	if (note->kind == FSD_NOTE_WISH && !w->fs->follow_writer && w->leads)
		fsd_note_post(wrep_log(w->fs->wrep), from, &answer, "");
	if (note->kind != answer.kind || note->a != answer.a)
		return;
	pthread_mutex_lock(&w->lock);
	w->sole_writer = from;
	wake(w);
	pthread_mutex_unlock(&w->lock);
}

/* ---- why a writer waits ------------------------------------------------------------------------- */

/* The obstacle of a follower, as far as it knows by itself. */
static enum obstacle judge_self(const struct fsd *fs, const struct rlog_status *status)
{
	unsigned voters = 0;
	bool votes = false;

	for (unsigned i = 0; i < status->member_count; i++) {
		const bool is_voter = status->members[i].role == RLOG_VOTER;

		voters += is_voter;
		votes |= is_voter && status->members[i].id == fs->daemon->identity.node;
	}
	/* Or it will soon. */
	votes |= !fs->daemon->stands_by &&
		 (!status->voters_wanted || voters < status->voters_wanted);
	return !status->view.leader_id ? NO_LEADER
	       : fs->daemon->unmounted ? UNMOUNTED
	       : fs->daemon->drained   ? DRAINED
	       : !votes		       ? NO_VOTE
	       : status->behind	       ? CANNOT_SERVE
				       : NONE;
}

/* Updates the obstacle. A follower without delegations asks its leader whether that lets any other node write. */
static void find_obstacle(struct fsd_wish *w)
{
	const struct fsd_note note = {.kind = FSD_NOTE_WISH, .b = PAUSE_MIN_MS};
	struct rlog *log = wrep_log(w->fs->wrep);
	const uint64_t now = rlog_clock_ms();
	struct rlog_status status;
	enum obstacle own = NONE;
	bool asks = false;

	rlog_status(log, &status);
	if (status.view.leader_id != w->fs->daemon->identity.node) {
		own = judge_self(w->fs, &status);
		asks = !own && !wrep_delegating(w->fs->wrep);
	}
	pthread_mutex_lock(&w->lock);
	w->obstacle = asks && w->sole_writer == status.view.leader_id ? LEADER_ONLY : own;
	asks &= !w->obstacle && lasts(w, now) && now >= w->sent_ms + RESEND_MS;
	if (asks)
		w->sent_ms = now;
	pthread_mutex_unlock(&w->lock);
	if (asks) /* the next attempt repeats a lost note */
		fsd_note_post(log, status.view.leader_id, &note, "");
}

/* ---- listening ---------------------------------------------------------------------------------- */

static void hear(void *ctx, const struct wrep_lock_call *call)
{
	fsd_attempts_call(&((struct fsd_wish *)ctx)->attempts, call);
	fsd_hasty_hear(call);
	fsd_refused_writer_hear(call);
}

/* What it was told while nobody listened. */
static void forget(struct fsd_wish *w)
{
	bool waits;

	fsd_locktrace_read(w->trace);
	fsd_attempts_take(&w->attempts, &waits);
}

static bool switch_on(struct fsd_wish *w)
{
	int rv = w->is_on ? 0
			  : fsd_locktrace_on_attempts(w->trace, fsd_place_device(w->fs->place),
						      hear, w);

	w->is_on = !rv;
	if (!w->fs->follow_writer) {
		if (rv)
			fsd_log('I',
				"the kernel does not report file locks error=\"%s\": programs that "
				"try to write here without a pause are not noticed",
				strerror(-rv));
		return !rv;
	}
	if (rv && !w->logged)
		fsd_log('W',
			"the kernel does not report file locks error=\"%s\": unless this node is "
			"the leader, a program here can write only a database that no other node "
			"had open when the program opened it; use 'dqlitefs settings' for "
			"--locks=cluster, which needs no tracing, or allow perf_event_open() of "
			"filelock:posix_lock_inode (CAP_SYS_ADMIN, and tracefs)",
			strerror(-rv));
	w->logged |= rv != 0;
	wrep_is_blind(w->fs->wrep, rv);
	pthread_mutex_lock(&w->lock);
	w->is_deaf = rv;
	pthread_mutex_unlock(&w->lock);
	return !rv;
}

static void sleep_ns(long ns)
{
	nanosleep(&(struct timespec){.tv_nsec = ns}, NULL);
}

static bool may_be_refused(const struct wrep *wrep)
{
	return !wrep_may_write(wrep) || (wrep_delegating(wrep) && wrep_is_contested(wrep));
}

static void ask_for_delegations(struct fsd_wish *w, unsigned count, bool waits)
{
	for (unsigned i = 0; i < count; i++) {
		struct fsd_inode *inode = fsd_inode_find(w->fs, w->attempts.files[i]);

		if (inode && inode->file)
			wrep_writer_refused(inode->file, waits);
		if (inode)
			fsd_inode_unref(w->fs, inode);
	}
}

/* Until somebody tries to write, or something changes, but at most for `timeout_ms`. */
static void listen_once(struct fsd_wish *w, int timeout_ms)
{
	unsigned count;
	bool waits;

	fsd_locktrace_wait(w->trace, w->attempts.refused_count ? 0 : timeout_ms);
	if (!may_be_refused(w->fs->wrep)) {
		forget(w);
		return;
	}
	if (!w->attempts.refused_count) {
		w->is_flooded = false;
		return;
	}
	sleep_ns(w->is_flooded ? SETTLE_LONG_NS : SETTLE_NS);
	fsd_locktrace_read(w->trace);
	count = fsd_attempts_take(&w->attempts, &waits);
	w->is_flooded = count >= FLOOD_ATTEMPTS;
	for (unsigned i = 0; i < count && !waits; i++)
		fsd_refused_writer_begin(w->fs, w->trace, w->attempts.refused[i],
					 w->attempts.files[i]);
	ask_for_delegations(w, count, waits);
	pthread_mutex_lock(&w->lock);
	if (count && !wrep_may_write(w->fs->wrep))
		add(w, waits);
	pthread_mutex_unlock(&w->lock);
}

static void switch_off(struct fsd_wish *w)
{
	fsd_locktrace_off(w->trace);
	w->is_on = false;
}

/* Steps the samples of hasty.h and refused_writers.h. Returns the delay until the next step; FSD_TASK_IDLE: no sample is on. */
static int step_samples(struct fsd_wish *w, uint64_t now_ns)
{
	const uint64_t now_ms = now_ns / RLOG_NS_PER_MS;
	int hasty_ms, writer_ms;

	fsd_locktrace_read(w->trace);
	if (now_ms >= w->hasty_due_ms) {
		w->hasty_due_ms = now_ms + FSD_HASTY_EVERY_MS;
		if (!wrep_may_write(w->fs->wrep) && fsd_app_opens(w->fs))
			fsd_hasty_begin(now_ns);
	}
	hasty_ms = fsd_hasty_step(now_ns);
	writer_ms = fsd_refused_writer_step(w->fs, w->trace, now_ns);
	return hasty_ms != FSD_TASK_IDLE ? hasty_ms : writer_ms;
}

static int run(void *arg)
{
	struct fsd_wish *w = arg;
	struct fsd *fs = w->fs;
	uint64_t now_ns, now_ms, off_ms;
	bool traces, is_sampling, listens;
	int delay_ms;

	pthread_mutex_lock(&w->lock);
	/* With --locks=cluster, every lock call is a request. */
	traces = !w->stop && !fs->cluster_locks;
	pthread_mutex_unlock(&w->lock);
	if (fs->follow_writer)
		find_obstacle(w);
	if (!traces)
		return FSD_TASK_IDLE;

	now_ns = rlog_clock_ns();
	now_ms = now_ns / RLOG_NS_PER_MS;
	delay_ms = step_samples(w, now_ns);
	is_sampling = delay_ms != FSD_TASK_IDLE;
	if (!is_sampling)
		delay_ms = (int)(w->hasty_due_ms - now_ms);
	listens = fs->follow_writer && may_be_refused(fs->wrep) && fsd_app_opens_watch(fs);
	if ((listens || is_sampling) && !switch_on(w))
		return fs->follow_writer ? DEAF_MS : FSD_TASK_IDLE;
	if (listens) {
		if (w->unread_since_ms)
			forget(w);
		w->unread_since_ms = 0;
		listen_once(w, delay_ms);
		return 0;
	}

	if (!w->unread_since_ms)
		w->unread_since_ms = now_ms;
	off_ms = w->unread_since_ms + (fs->follow_writer ? LINGER_MS : 0);
	if (!w->is_on || is_sampling)
		return delay_ms;
	if (now_ms < off_ms)
		return MIN(delay_ms, (int)(off_ms - now_ms));
	switch_off(w);
	return delay_ms;
}

void fsd_wish_start(struct fsd_wish *w)
{
	w->hasty_due_ms = rlog_clock_ms() + FSD_HASTY_EVERY_MS;
	fsd_task_start(&w->task, FSD_ON_WORKER, run, w, 0);
}

void fsd_wish_stop(struct fsd_wish *w)
{
	pthread_mutex_lock(&w->lock);
	w->stop = true;
	wake(w);
	pthread_mutex_unlock(&w->lock);
	fsd_task_stop(&w->task);
	switch_off(w);
}

void fsd_wish_state(struct fsd_wish *w, struct fsd_wish_state *out)
{
	const uint64_t now = rlog_clock_ms();

	pthread_mutex_lock(&w->lock);
	*out = (struct fsd_wish_state){.is_deaf = w->is_deaf, .waits_for = obstacle_texts[w->obstacle]};
	if (lasts(w, now))
		out->waits_ms = (unsigned)(now - w->since_ms) + 1;
	pthread_mutex_unlock(&w->lock);
}

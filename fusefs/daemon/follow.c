/* The leader's side. Nobody asks in the good case, and the task is idle.
 *
 * Why a lead that moves loses no update, and shows no refused one. Two things hold whoever asks, and whenever:
 *
 *   - What is committed is decided by the log. A transaction names the version of the database that it was built on, and
 *     of two that name the same one at most one takes effect, on every node alike (walrepl/state/). So a lead that moves
 *     at the worst moment can at most have a transaction refused, or its outcome unknown, as any failover can; its writer
 *     is told so, and what is refused never reaches a file.
 *   - A program begins to write when it gets SQLite's writers' lock. On a node that may not write the daemon has that, and
 *     lets go only when the node leads and all that was committed before is in the files (walrepl/apply/fence.c). So who
 *     gets the lock after a move reads, in the same transaction, what the last writer elsewhere has left. One who had read
 *     before holds a snapshot, and SQLite refuses to let him write on an older one (BUSY_SNAPSHOT); with a rollback
 *     journal his SHARED lock keeps what is newer out of the files, and so the fence closed, until he has gone.
 *
 * The third is courtesy: here no transaction is even ended for it. First the writers pause (walrepl/apply/pause.c), each at
 * the end of his transaction, and leadership goes only when all do. Where one does not within some ms they go on, and
 * whoever asks gets SQLITE_BUSY for as long as he would on a local disk. The next attempt comes with the COMMIT of that one,
 * or after a while.
 *
 * Where nodes delegate, nobody asks. Leadership then only drifts (drift.h), and no writer pauses for that.
 */
#include "daemon/follow.h"

#include <errno.h>
#include <limits.h>
#include <pthread.h>
#include <stdlib.h>
#include "daemon/daemon.h"
#include "daemon/drift.h"
#include "daemon/handover.h"
#include "guarded.h"
#include "node/task.h"

#define TRANSFER_MS 1000
#define AGAIN_MS 1000 /* after the other node did not take over */
#define SOON_MS 5

struct fsd_follow {
	struct fsd *fs;
	struct fsd_task task;
	pthread_mutex_t lock;		/* only raftlog's status is read while it is held */
	uint64_t term GUARDED_BY(lock); /* that this node leads, and may write in; 0: none */
	struct fsd_tenure tenure GUARDED_BY(lock);
	struct fsd_drift drift GUARDED_BY(lock);
	struct fsd_asker askers[RLOG_MEMBERS_MAX] GUARDED_BY(lock);
	unsigned asker_count GUARDED_BY(lock);
	uint64_t busy_since_ms GUARDED_BY(lock); /* attempts have failed since then; 0: none */
	uint64_t given GUARDED_BY(lock), last_node GUARDED_BY(lock);
	unsigned last_ms GUARDED_BY(lock);
};

struct fsd_follow *fsd_follow_new(struct fsd *fs)
{
	struct fsd_follow *f = calloc(1, sizeof(*f));

	if (!f)
		return NULL;
	f->fs = fs;
	pthread_mutex_init(&f->lock, NULL);
	return f;
}

/* ---- what it is told ---------------------------------------------------------------------------- */

void fsd_follow_viewed(struct fsd_follow *f, const struct rlog_view *view, uint64_t expects_ms)
{
	const uint64_t term = view->role == RLOG_LEADER && view->ready ? view->term : 0;

	pthread_mutex_lock(&f->lock);
	if (term != f->term) {
		f->term = term;
		f->asker_count = 0; /* they ask the next leader */
		f->busy_since_ms = 0;
		f->tenure.not_before_ms = 0;
		f->tenure.since_ms = rlog_clock_ms();
		f->tenure.expects_until_ms = expects_ms;
		f->drift = (struct fsd_drift){0};
	}
	fsd_task_schedule(&f->task, 0);
	pthread_mutex_unlock(&f->lock);
}

static void take_wish(struct fsd_follow *f, uint64_t from, const struct fsd_note *note)
	REQUIRES(f->lock)
{
	const uint64_t now = rlog_clock_ms();
	struct fsd_asker *asker = NULL;

	f->asker_count = fsd_askers_prune(f->askers, f->asker_count, now);
	for (unsigned i = 0; i < f->asker_count; i++)
		if (f->askers[i].node == from)
			asker = &f->askers[i];
	if (!asker) {
		if (f->asker_count == RLOG_MEMBERS_MAX)
			return;
		asker = &f->askers[f->asker_count++];
		*asker = (struct fsd_asker){.node = from};
	}
	asker->asked_ms = now;
	asker->since_ms = note->a < now ? now - note->a : 1;
	asker->pause_ms = note->b;
	asker->attempts = note->c;
	fsd_task_schedule(&f->task, 0);
}

static void set_pin(struct fsd_follow *f, unsigned ms) REQUIRES(f->lock)
{
	f->tenure.pinned_until_ms = ms ? rlog_clock_ms() + ms : 0;
	fsd_task_schedule(&f->task, 0);
}

void fsd_follow_told(struct fsd_follow *f, uint64_t from, const struct fsd_note *note)
{
	pthread_mutex_lock(&f->lock);
	if (note->kind == FSD_NOTE_WISH && f->term)
		take_wish(f, from, note);
	else if (note->kind == FSD_NOTE_PIN)
		set_pin(f, note->a);
	pthread_mutex_unlock(&f->lock);
}

void fsd_follow_try(struct fsd_follow *f)
{
	pthread_mutex_lock(&f->lock);
	if (f->tenure.not_before_ms && f->tenure.why_not == FSD_ANSWER_TRANSACTION) {
		f->tenure.not_before_ms = 0;
		fsd_task_schedule(&f->task, 0);
	}
	pthread_mutex_unlock(&f->lock);
}

/* ---- what it tells ------------------------------------------------------------------------------ */

static void tell(struct fsd_follow *f, uint64_t node, const struct fsd_note *note)
{
	struct rlog_note bytes;

	fsd_note_write(note, &bytes);
	rlog_tell(wrep_log(f->fs->wrep), node, &bytes); /* who is not reached is told again */
}

void fsd_follow_pin(struct fsd_follow *f, unsigned ms)
{
	const struct fsd_note note = {.kind = FSD_NOTE_PIN, .a = ms};
	struct rlog_status status;

	pthread_mutex_lock(&f->lock);
	set_pin(f, ms);
	pthread_mutex_unlock(&f->lock);
	rlog_status(wrep_log(f->fs->wrep), &status);
	for (unsigned i = 0; i < status.member_count; i++)
		if (status.members[i].id != f->fs->daemon->identity.node)
			tell(f, status.members[i].id, &note);
}

/* Those who do not get it learn why, once for each reason. */
static void answer_all(struct fsd_follow *f, enum fsd_answer answer) REQUIRES(f->lock)
{
	const uint64_t now = rlog_clock_ms();
	struct {
		uint64_t node;
		enum fsd_answer answer;
	} told[RLOG_MEMBERS_MAX];
	unsigned count = 0;

	for (unsigned i = 0; i < f->asker_count; i++) {
		struct fsd_asker *a = &f->askers[i];
		enum fsd_answer its = now < a->not_before_ms ? FSD_ANSWER_CANNOT_SERVE : answer;

		if (a->told == its)
			continue;
		a->told = its;
		told[count].node = a->node;
		told[count++].answer = its;
	}
	pthread_mutex_unlock(&f->lock);
	for (unsigned i = 0; i < count; i++)
		tell(f, told[i].node,
		     &(struct fsd_note){.kind = FSD_NOTE_ANSWER, .a = told[i].answer});
	pthread_mutex_lock(&f->lock);
}

/* ---- giving it ---------------------------------------------------------------------------------- */

/* May it go to that node now? 0; -EALREADY: in a moment; -EHOSTUNREACH: not to this one. */
static int may_go(struct fsd_follow *f, uint64_t node)
{
	struct rlog_status status;

	rlog_status(wrep_log(f->fs->wrep), &status);
	if (status.awaits_change) /* while programs take turns without a pause nobody would lead for long enough */
		return -EALREADY;
	for (unsigned i = 0; i < status.member_count; i++) {
		const struct rlog_member *m = &status.members[i];

		if (m->id == node)
			return m->role == RLOG_VOTER && m->connected && m->missing != 1
				       ? 0
				       : -EHOSTUNREACH;
	}
	return -EHOSTUNREACH;
}

/* 0; -EBUSY: a transaction did not end; other -errno: the node did not take over. `*begun_ms`: nobody could write since. */
static int move(struct fsd_follow *f, uint64_t node, unsigned patience_ms, uint64_t *begun_ms)
{
	int rv = wrep_pause_writers(f->fs->wrep, patience_ms);

	*begun_ms = rlog_clock_ms();
	if (rv)
		return rv;
	rv = fsd_transfer_now(f->fs, node, TRANSFER_MS,
			      "handed over because an application there wants to write");
	wrep_resume_writers(f->fs->wrep);
	return rv;
}

static void note_result(struct fsd_follow *f, uint64_t node, int result, uint64_t begun_ms)
	REQUIRES(f->lock)
{
	const uint64_t now = rlog_clock_ms();

	if (!result) {
		f->given++;
		f->last_node = node;
		f->last_ms = f->tenure.move_ms = (unsigned)(now - begun_ms);
		f->busy_since_ms = 0;
	} else if (result == -EBUSY) {
		fsd_tenure_busy(&f->tenure, f->busy_since_ms, now);
	} else if (result == -EROFS ||
		   result == -EALREADY) { /* leads no more, may not write yet, or has to stay */
		f->tenure.not_before_ms = now + SOON_MS;
		f->tenure.why_not = FSD_ANSWER_IN_USE;
	} else { /* the other one did not take over; the next one may */
		for (unsigned i = 0; i < f->asker_count; i++)
			if (f->askers[i].node == node)
				f->askers[i].not_before_ms = now + AGAIN_MS;
	}
}

static void give(struct fsd_follow *f, uint64_t node) REQUIRES(f->lock)
{
	uint64_t begun = rlog_clock_ms();
	unsigned patience;
	int result;

	if (!f->busy_since_ms)
		f->busy_since_ms = begun;
	patience = fsd_tenure_patience(f->busy_since_ms, begun);
	pthread_mutex_unlock(&f->lock);
	result = may_go(f, node);
	if (!result)
		result = move(f, node, patience, &begun);
	pthread_mutex_lock(&f->lock);
	note_result(f, node, result, begun);
}

/* Returns when to look again. */
static uint64_t drift(struct fsd_follow *f, uint64_t now) REQUIRES(f->lock)
{
	struct rlog *log = wrep_log(f->fs->wrep);
	struct rlog_status status;
	uint64_t node;
	int result;

	if (!f->term || !f->fs->follow_writer || rlog_format_needed(log) < RLOG_FORMAT_DELEGATIONS)
		return FSD_NEVER;
	if (now < f->drift.until_ms)
		return f->drift.until_ms;
	rlog_status(log, &status);
	node = fsd_drift_end_period(&f->drift, &status, now);
	if (!node || now < f->tenure.pinned_until_ms || !wrep_delegating(f->fs->wrep))
		return f->drift.until_ms;
	pthread_mutex_unlock(&f->lock);
	result = may_go(f, node);
	if (!result)
		result = fsd_transfer_now(f->fs, node, TRANSFER_MS,
					  "handed over because that node commits most");
	pthread_mutex_lock(&f->lock);
	if (!result)
		note_result(f, node, 0, now);
	return now;
}

static int decide(void *arg)
{
	struct fsd_follow *f = arg;
	struct fsd_verdict verdict = {.answer = FSD_ANSWER_OFF, .until_ms = FSD_NEVER};
	uint64_t now, drift_ms;

	pthread_mutex_lock(&f->lock);
	drift_ms = drift(f, rlog_clock_ms());
	f->tenure.wrote_ms = wrep_wrote_ms(f->fs->wrep);
	now = rlog_clock_ms();
	f->asker_count = fsd_askers_prune(f->askers, f->asker_count, now);
	if (!f->asker_count)
		f->busy_since_ms = 0;
	if (f->fs->follow_writer)
		verdict = fsd_tenure_judge(&f->tenure, f->askers, f->asker_count, now);
	if (verdict.to)
		give(f, verdict.to->node);
	else
		answer_all(f, verdict.answer);
	pthread_mutex_unlock(&f->lock);
	if (drift_ms < verdict.until_ms)
		verdict.until_ms = drift_ms;
	if (verdict.to || verdict.until_ms <= now)
		return 0;
	if (verdict.until_ms == FSD_NEVER)
		return FSD_TASK_IDLE;
	return verdict.until_ms - now < INT_MAX ? (int)(verdict.until_ms - now) : INT_MAX;
}

void fsd_follow_start(struct fsd_follow *f)
{
	fsd_task_start(&f->task, FSD_ON_WORKER, decide, f, 0);
}

void fsd_follow_stop(struct fsd_follow *f)
{
	fsd_task_stop(&f->task);
}

void fsd_follow_state(struct fsd_follow *f, struct fsd_follow_state *out)
{
	const uint64_t now = rlog_clock_ms();

	pthread_mutex_lock(&f->lock);
	f->asker_count = fsd_askers_prune(f->askers, f->asker_count, now);
	*out = (struct fsd_follow_state){
		.given = f->given,
		.last_node = f->last_node,
		.last_ms = f->last_ms,
		.pinned_ms = now < f->tenure.pinned_until_ms
				     ? (unsigned)(f->tenure.pinned_until_ms - now)
				     : 0,
		.asker_count = f->asker_count,
	};
	for (unsigned i = 0; i < f->asker_count; i++) {
		out->askers[i].node = f->askers[i].node;
		out->askers[i].waits_ms = rlog_clock_ms() - f->askers[i].since_ms;
		out->askers[i].answer = fsd_answer_words(f->askers[i].told);
	}
	pthread_mutex_unlock(&f->lock);
}

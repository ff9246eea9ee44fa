/* One task moves leadership. From format level 6 on, it drifts (drift.h), and no writer pauses for that. Below that level,
 * it goes to a node that asks (leadership/leadership.h). A pin stops both. */
#include "daemon/follow.h"

#include <errno.h>
#include <limits.h>
#include <pthread.h>
#include <stdlib.h>
#include "base/task.h"
#include "daemon/app/application.h"
#include "daemon/app/move.h"
#include "daemon/daemon.h"
#include "daemon/drift.h"
#include "daemon/handover.h"
#include "daemon/leadership/leadership.h"
#include "guarded.h"

#define TRANSFER_MS 1000

struct fsd_follow {
	struct fsd *fs;
	struct fsd_task task;
	pthread_mutex_t lock;		/* only raftlog's status is read while it is held */
	uint64_t term GUARDED_BY(lock); /* that this node leads, and may write in; 0: none */
	struct fsd_leadership requests GUARDED_BY(lock);
	struct fsd_drift drift GUARDED_BY(lock);
	uint64_t drifts_to GUARDED_BY(lock); /* while the application stops for that; or 0 */
	uint64_t pinned_until_ms GUARDED_BY(lock);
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
		fsd_leadership_restart(&f->requests, expects_ms, rlog_clock_ms());
		f->drift = (struct fsd_drift){0};
		f->drifts_to = 0;
	}
	fsd_task_schedule(&f->task, 0);
	pthread_mutex_unlock(&f->lock);
}

static void take_wish(struct fsd_follow *f, uint64_t from, const struct fsd_note *note)
	REQUIRES(f->lock)
{
	const uint64_t now = rlog_clock_ms();
	const struct fsd_asker asker = {.node = from,
					.asked_ms = now,
					.since_ms = note->a < now ? now - note->a : 1,
					.pause_ms = note->b,
					.attempts = note->c};

	if (fsd_leadership_add(&f->requests, asker))
		fsd_task_schedule(&f->task, 0);
}

static void set_pin(struct fsd_follow *f, unsigned ms) REQUIRES(f->lock)
{
	f->pinned_until_ms = ms ? rlog_clock_ms() + ms : 0;
	fsd_application_pin(f->pinned_until_ms);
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
	if (fsd_leadership_retry(&f->requests))
		fsd_task_schedule(&f->task, 0);
	pthread_mutex_unlock(&f->lock);
}

/* ---- what it tells ------------------------------------------------------------------------------ */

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
			fsd_note_send(wrep_log(f->fs->wrep), status.members[i].id, &note);
}

/* Tells the nodes that have asked for leadership why they do not get it, once for each reason. */
static void answer_all(struct fsd_follow *f, enum fsd_answer answer) REQUIRES(f->lock)
{
	struct fsd_asker told[RLOG_MEMBERS_MAX];
	const unsigned count = fsd_leadership_refuse(&f->requests, answer, rlog_clock_ms(), told);

	pthread_mutex_unlock(&f->lock);
	for (unsigned i = 0; i < count; i++)
		fsd_note_send(wrep_log(f->fs->wrep), told[i].node,
			      &(struct fsd_note){.kind = FSD_NOTE_ANSWER, .a = told[i].told});
	pthread_mutex_lock(&f->lock);
}

/* ---- giving it ---------------------------------------------------------------------------------- */

/* May leadership go to that node now? 0; -EALREADY: in a moment; -EHOSTUNREACH: not to this one. */
static int may_go(struct fsd_follow *f, uint64_t node)
{
	struct rlog_status status;

	rlog_status(wrep_log(f->fs->wrep), &status);
	if (status.awaits_change) /* while programs take turns without a pause nobody would lead for long enough */
		return -EALREADY;
	if (!fsd_application_may_move_to(node))
		return -EHOSTUNREACH;
	for (unsigned i = 0; i < status.member_count; i++) {
		const struct rlog_member *m = &status.members[i];

		if (m->id == node)
			return m->role == RLOG_VOTER && m->connected && m->missing != 1
				       ? 0
				       : -EHOSTUNREACH;
	}
	return -EHOSTUNREACH;
}

/* Pauses the writers, from `*begun_ms` on, and hands over. 0; -EBUSY: a transaction did not end; -errno: no takeover. */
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
		f->last_ms = (unsigned)(now - begun_ms);
	}
	fsd_leadership_end(&f->requests, node, result, begun_ms, now);
}

static void give(struct fsd_follow *f, uint64_t node) REQUIRES(f->lock)
{
	uint64_t begun = rlog_clock_ms();
	const unsigned patience = fsd_leadership_begin(&f->requests, begun);
	int result;

	pthread_mutex_unlock(&f->lock);
	result = may_go(f, node);
	if (!result)
		result = move(f, node, patience, &begun);
	pthread_mutex_lock(&f->lock);
	note_result(f, node, result, begun);
}

/* Moves leadership to the node that commits most, if that is due. Returns when to look again. */
static uint64_t drift(struct fsd_follow *f, uint64_t now) REQUIRES(f->lock)
{
	struct rlog *log = wrep_log(f->fs->wrep);
	struct rlog_status status;
	uint64_t node;
	int result;

	if (!f->term || !f->fs->follow_writer || rlog_format_needed(log) < RLOG_FORMAT_DELEGATIONS)
		return FSD_NEVER;
	if (now < f->drift.until_ms && !f->drifts_to)
		return f->drift.until_ms;
	rlog_status(log, &status);
	node = f->drifts_to ? f->drifts_to : fsd_drift_end_period(&f->drift, &status, now);
	f->drifts_to = 0;
	if (!node || now < f->pinned_until_ms || !wrep_delegating(f->fs->wrep))
		return f->drift.until_ms;
	pthread_mutex_unlock(&f->lock);
	result = may_go(f, node);
	if (!result)
		result = fsd_move(f->fs, node, TRANSFER_MS,
				  "handed over because that node commits most");
	pthread_mutex_lock(&f->lock);
	if (result == -EINPROGRESS) {
		f->drifts_to = node;
		return rlog_clock_ms() + FSD_MOVE_LOOK_MS;
	}
	if (!result)
		note_result(f, node, 0, now);
	return now;
}

static int decide(void *arg)
{
	struct fsd_follow *f = arg;
	struct fsd_verdict verdict;
	uint64_t now, wrote_ms, drift_ms;

	pthread_mutex_lock(&f->lock);
	drift_ms = drift(f, rlog_clock_ms());
	wrote_ms = wrep_wrote_ms(f->fs->wrep);
	now = rlog_clock_ms();
	verdict = fsd_leadership_judge(&f->requests, f->fs->follow_writer, wrote_ms,
				       f->pinned_until_ms, now);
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
	struct fsd_leadership l;

	pthread_mutex_lock(&f->lock);
	l = f->requests;
	*out = (struct fsd_follow_state){
		.given = f->given,
		.last_node = f->last_node,
		.last_ms = f->last_ms,
		.pinned_ms = now < f->pinned_until_ms ? (unsigned)(f->pinned_until_ms - now) : 0,
		.asker_count = fsd_askers_prune(l.askers, l.asker_count, now),
	};
	for (unsigned i = 0; i < out->asker_count; i++) {
		out->askers[i].node = l.askers[i].node;
		out->askers[i].waits_ms = rlog_clock_ms() - l.askers[i].since_ms;
		out->askers[i].answer = fsd_answer_words(l.askers[i].told);
	}
	pthread_mutex_unlock(&f->lock);
}

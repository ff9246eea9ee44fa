/* See follow.h. One task carries out the rules of drift.h. No writer pauses for such a move. */
#include "daemon/follow.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include "base/task.h"
#include "daemon/app/application.h"
#include "daemon/app/move.h"
#include "daemon/daemon.h"
#include "daemon/drift.h"
#include "daemon/notes.h"
#include "guarded.h"

#define TRANSFER_MS 1000

struct fsd_follow {
	struct fsd *fs;
	struct fsd_task task;
	pthread_mutex_t lock;		/* only raftlog's status is read while it is held */
	uint64_t term GUARDED_BY(lock); /* that this node leads, and may write in; 0: none */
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

void fsd_follow_viewed(struct fsd_follow *f, const struct rlog_view *view)
{
	const uint64_t term = view->role == RLOG_LEADER && view->ready ? view->term : 0;

	pthread_mutex_lock(&f->lock);
	if (term != f->term) {
		f->term = term;
		f->drift = (struct fsd_drift){0};
		f->drifts_to = 0;
	}
	fsd_task_schedule(&f->task, 0);
	pthread_mutex_unlock(&f->lock);
}

void fsd_follow_pin_here(struct fsd_follow *f, unsigned ms)
{
	pthread_mutex_lock(&f->lock);
	f->pinned_until_ms = ms ? rlog_clock_ms() + ms : 0;
	fsd_application_pin(f->pinned_until_ms);
	fsd_task_schedule(&f->task, 0);
	pthread_mutex_unlock(&f->lock);
}

void fsd_follow_pin(struct fsd_follow *f, unsigned ms)
{
	const struct fsd_note note = {.kind = FSD_NOTE_PIN, .a = ms};
	struct rlog_status status;

	fsd_follow_pin_here(f, ms);
	rlog_status(wrep_log(f->fs->wrep), &status);
	for (unsigned i = 0; i < status.member_count; i++)
		if (status.members[i].id != f->fs->daemon->identity.node)
			fsd_note_send(wrep_log(f->fs->wrep), status.members[i].id, &note);
}

/* Hands over to that node, if it suits. Returns as fsd_move(). */
static int move_to(struct fsd *fs, const struct rlog_status *status, uint64_t node)
{
	for (unsigned i = 0; i < status->member_count; i++) {
		const struct rlog_member *m = &status->members[i];

		if (m->id == node && m->role == RLOG_VOTER && m->connected && m->missing != 1 &&
		    fsd_application_may_move_to(node))
			return fsd_move(fs, node, TRANSFER_MS,
					"handed over because that node commits most");
	}
	return -EHOSTUNREACH;
}

/* Moves leadership to the node that commits most, if that is due. Returns the milliseconds until the next look. */
static int drift(struct fsd_follow *f) REQUIRES(f->lock)
{
	const uint64_t now = rlog_clock_ms();
	struct rlog_status status;
	uint64_t node;
	int result;

	if (!f->term || !f->fs->follow_writer)
		return FSD_TASK_IDLE;
	if (now < f->drift.until_ms && !f->drifts_to)
		return (int)(f->drift.until_ms - now);
	rlog_status(wrep_log(f->fs->wrep), &status);
	node = f->drifts_to ? f->drifts_to : fsd_drift_end_period(&f->drift, &status, now);
	f->drifts_to = 0;
	if (!node || now < f->pinned_until_ms || !wrep_delegating(f->fs->wrep))
		return 0;
	pthread_mutex_unlock(&f->lock);
	result = move_to(f->fs, &status, node);
	pthread_mutex_lock(&f->lock);
	if (result == -EINPROGRESS) {
		f->drifts_to = node;
		return FSD_MOVE_LOOK_MS;
	}
	if (!result) {
		f->given++;
		f->last_node = node;
		f->last_ms = (unsigned)(rlog_clock_ms() - now);
	}
	return 0;
}

static int decide(void *arg)
{
	struct fsd_follow *f = arg;
	int delay_ms;

	pthread_mutex_lock(&f->lock);
	delay_ms = drift(f);
	pthread_mutex_unlock(&f->lock);
	return delay_ms;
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
	*out = (struct fsd_follow_state){
		.given = f->given,
		.last_node = f->last_node,
		.last_ms = f->last_ms,
		.pinned_ms = now < f->pinned_until_ms ? (unsigned)(f->pinned_until_ms - now) : 0,
	};
	pthread_mutex_unlock(&f->lock);
}

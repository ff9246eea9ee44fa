/* See wish.h. All waiting requests of a node are one wish, which lasts until the node leads or none asks any more. */
#include "daemon/wish.h"

#include <pthread.h>
#include <stdlib.h>
#include "clock.h"
#include "daemon/daemon.h"
#include "guarded.h"
#include "scope.h"

#define LASTS_MS 2000u /* a wish lasts this long after a writer's last request */
#define RESEND_MS 10u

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
	[LEADER_ONLY] = "the leader was mounted with --mode=single",
};

struct fsd_wish {
	struct fsd *fs;
	bool leads; /* raftlog's thread only */

	pthread_mutex_t lock;		    /* a leaf */
	uint64_t since_ms GUARDED_BY(lock); /* 0: there is no wish */
	uint64_t last_ms GUARDED_BY(lock);  /* of the last request */
	enum obstacle obstacle GUARDED_BY(lock);
	uint64_t sent_ms GUARDED_BY(lock);     /* of the last FSD_NOTE_WISH */
	uint64_t sole_writer GUARDED_BY(lock); /* the leader that has answered that; or 0 */
};

struct fsd_wish *fsd_wish_new(struct fsd *fs)
{
	struct fsd_wish *w = calloc(1, sizeof(*w));

	if (!w)
		return NULL;
	w->fs = fs;
	pthread_mutex_init(&w->lock, NULL);
	return w;
}

void fsd_wish_viewed(struct fsd_wish *w, const struct rlog_view *view)
{
	w->leads = view->role == RLOG_LEADER && view->ready;
	LOCK_SCOPE(w->lock);
	if (w->leads)
		w->since_ms = 0;
}

void fsd_wish_told(struct fsd_wish *w, uint64_t from, const struct fsd_note *note)
{
	const struct fsd_note answer = {.kind = FSD_NOTE_ANSWER, .a = ANSWER_LEADER_ONLY};

	if (note->kind == FSD_NOTE_WISH && !w->fs->follow_writer && w->leads)
		fsd_note_post(wrep_log(w->fs->wrep), from, &answer, "");
	if (note->kind != answer.kind || note->a != answer.a)
		return;
	LOCK_SCOPE(w->lock);
	w->sole_writer = from;
}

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

/* A follower without delegations asks its leader whether that lets any other node write. */
bool fsd_wish_add(struct fsd *fs)
{
	const struct fsd_note note = {.kind = FSD_NOTE_WISH, .b = LASTS_MS};
	struct fsd_wish *w = fs->daemon->wish;
	const uint64_t now = rlog_clock_ms();
	enum obstacle obstacle = NONE;
	struct rlog_status status;
	bool asks = false;

	rlog_status(wrep_log(fs->wrep), &status);
	if (status.view.leader_id != fs->daemon->identity.node) {
		obstacle = judge_self(fs, &status);
		asks = !obstacle && !wrep_delegating(fs->wrep);
	}
	pthread_mutex_lock(&w->lock);
	if (!w->since_ms || now > w->last_ms + LASTS_MS) {
		w->since_ms = now;
		w->sole_writer = 0;
	}
	w->last_ms = now;
	if (asks && w->sole_writer == status.view.leader_id)
		obstacle = LEADER_ONLY;
	w->obstacle = obstacle;
	asks &= !obstacle && now >= w->sent_ms + RESEND_MS;
	if (asks)
		w->sent_ms = now;
	pthread_mutex_unlock(&w->lock);
	if (asks) /* the next call repeats a lost note */
		fsd_note_post(wrep_log(fs->wrep), status.view.leader_id, &note, "");
	return obstacle < DRAINED;
}

void fsd_wish_state(struct fsd_wish *w, struct fsd_wish_state *out)
{
	LOCK_SCOPE(w->lock);
	*out = (struct fsd_wish_state){.waits_for = obstacle_texts[w->obstacle]};
	if (w->since_ms && rlog_clock_ms() <= w->last_ms + LASTS_MS)
		out->waits_ms = (unsigned)(w->last_ms - w->since_ms) + 1;
}

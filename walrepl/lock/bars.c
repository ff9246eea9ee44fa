/* The entry points that serve both sides of a bar. See bars.h. */
#include <string.h>
#include "base/io.h"
#include "delegation/session.h"
#include "fresh/confirmations.h"
#include "lock/bars_inside.h"
#include "scope.h"

static void receive(struct wrep *w, uint64_t from, const struct rlog_note *bytes)
{
	struct wrep_bar_note note;

	if (!wrep_bar_receive(w, from, bytes, &note))
		return;
	if (note.kind == WREP_BAR_STATE)
		wrep_foreign_bar_told(w, &note);
	else if (note.kind == WREP_BAR_QUERY)
		wrep_own_bar_queried(w, &note);
	else
		wrep_own_bar_answered(w, &note);
}

/* The leader answers an open once the holder has confirmed this verdict. A bar that is posted before that arrives first. */
static void watch_verdict(struct wrep *w, uint64_t leader, const struct wrep_message *m)
{
	struct wrep_bars *all = w->locks->bars;

	LOCK_SCOPE(w->locks->lock);
	all->leader = leader;
	all->arriving.id = m->flags & WREP_VERDICT_CONFIRM ? m->id : 0;
	all->arriving.count = m->reader_count;
	memcpy(all->arriving.nodes, m->readers, m->reader_count * sizeof *m->readers);
	wrep_own_bar_extend(w);
}

static void watch_waiver(struct wrep *w, uint64_t leader, const struct wrep_fresh_note *note)
{
	struct wrep_bar_peer *peer;

	LOCK_SCOPE(w->locks->lock);
	peer = wrep_bar_peer(w, note->subject);
	peer->waived_until_ms = note->version + WREP_SUSPENSION_MS * 15 / 16;
	peer->waived_by = leader;
}

bool wrep_bars_told(struct wrep *w, uint64_t from, const struct rlog_note *bytes)
{
	const bool is_ours = wrep_bar_note_is_ours(bytes);
	struct wrep_fresh_note fresh;
	struct wrep_message m;

	if (!w->config.cluster_locks && !is_ours)
		return false;
	if (!wrep_opened(w))
		return is_ours;
	if (is_ours)
		receive(w, from, bytes);
	else if (wrep_message_decode(bytes, &m) && m.kind == WREP_MSG_VERDICT)
		watch_verdict(w, from, &m);
	else if (wrep_fresh_note_decode(bytes, &fresh) && fresh.kind == WREP_FRESH_SUSPENDED)
		watch_waiver(w, from, &fresh);
	return is_ours;
}

void wrep_bars_review(struct wrep *w, uint64_t number)
{
	wrep_own_bars_review(w, number);
	wrep_foreign_bars_review(w, number);
}

void wrep_bars_tick(struct wrep *w)
{
	struct wrep_bars *all = w->locks->bars;
	uint64_t leader;

	pthread_mutex_lock(&w->lock);
	leader = w->leadership.view.leader_id;
	pthread_mutex_unlock(&w->lock);
	pthread_mutex_lock(&w->locks->lock);
	all->leader = leader;
	all->arriving.id = 0;
	wrep_foreign_bars_forget(all, wrep_now_ms());
	pthread_mutex_unlock(&w->locks->lock);
	wrep_own_bars_tick(w);
}

int wrep_bars_new(struct wrep *w)
{
	w->locks->bars = calloc(1, sizeof *w->locks->bars);
	return w->locks->bars ? 0 : -ENOMEM;
}

void wrep_bars_free(struct wrep *w)
{
	if (!w->locks->bars)
		return;
	wrep_own_bars_free(w->locks->bars);
	wrep_foreign_bars_forget(w->locks->bars, UINT64_MAX);
	free(w->locks->bars);
}

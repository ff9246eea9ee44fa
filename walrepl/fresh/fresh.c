/* See fresh.h. */
#include "fresh/fresh.h"

#include <errno.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include "base/io.h"
#include "fresh/arrival.h"
#include "fresh/confirmations.h"
#include "fresh/gate.h"
#include "fresh/in_doubt.h"
#include "fresh/in_use.h"
#include "fresh/inside.h"
#include "fresh/moves.h"
#include "fresh/reader.h"
#include "fresh/stale.h"
#include "fresh/veil.h"
#include "fresh/watcher.h"
#include "reads.h"

#define GREET_AGAIN_MS 2000U

static void nudged(struct rlog_sync *sync, int result)
{
	(void)result;
	((struct wrep_fresh *)((char *)sync - offsetof(struct wrep_fresh, nudge)))->nudges = false;
}

int wrep_fresh_new(struct wrep *w)
{
	struct wrep_fresh *f = calloc(1, sizeof *f);

	if (!f)
		return -ENOMEM;
	f->w = w;
	f->election_ms = w->config.log.election_timeout_ms ? w->config.log.election_timeout_ms
							   : RLOG_ELECTION_TIMEOUT_MS;
	f->started_ms = wrep_now_ms();
	f->nudge.done = nudged;
	f->gaps = 1;
	pthread_mutex_init(&f->lock, NULL);
	w->fresh = f;
	if (wrep_stale_new(w) || wrep_in_doubt_new(w) || wrep_watcher_new(w))
		return -ENOMEM;
	return wrep_gates_start(f);
}

void wrep_fresh_stop(struct wrep *w)
{
	wrep_gates_stop(w->fresh);
	wrep_in_use_tick(w);
}

void wrep_fresh_free(struct wrep *w)
{
	if (!w->fresh)
		return;
	wrep_gates_stop(w->fresh);
	wrep_watcher_free(w);
	wrep_moves_free(w);
	wrep_in_doubt_free(w);
	wrep_stale_free(w);
	pthread_mutex_destroy(&w->fresh->lock);
	free(w->fresh);
}

/* ---- raftlog's callbacks --------------------------------------------------------------------------- */

/* Updates `has_peers`. Before the replica is opened, the next tick does that. */
void wrep_fresh_opened(struct wrep *w)
{
	struct rlog_contact members[RLOG_MEMBERS_MAX];
	struct wrep_fresh *f = w->fresh;

	if (!wrep_opened(w))
		return;
	atomic_store(&f->has_peers, atomic_load(&f->follows) || rlog_contacts(w->log, members) > 1);
}

void wrep_fresh_viewed(struct wrep *w, const struct rlog_view *view)
{
	atomic_store(&w->fresh->follows, view->leader_id && view->leader_id != w->node_id);
	wrep_fresh_opened(w);
	wrep_stale_viewed(w, view);
	wrep_in_doubt_viewed(w, view);
	wrep_gates_viewed(w->fresh, view);
}

static void say_mode(struct wrep *w, uint64_t node)
{
	if (w->config.eventual_reads)
		wrep_fresh_post(w, node, &(struct wrep_fresh_note){.kind = WREP_FRESH_EVENTUAL});
	else
		wrep_watcher_greet(w, node);
}

/* Tells each member whether to wait for this node: when a connection is up, and again in case that note was lost. */
static void greet(struct wrep_fresh *f, const struct rlog_contact *members, unsigned count)
{
	uint64_t greeted[RLOG_MEMBERS_MAX];
	unsigned greeted_count = 0;

	if (wrep_now_ms() - f->greeted_ms >= GREET_AGAIN_MS) {
		f->greeted_ms = wrep_now_ms();
		f->greeted_count = 0;
	}
	for (unsigned m = 0; m < count; m++) {
		bool is_new = true;

		if (!members[m].connected || members[m].id == f->w->node_id)
			continue;
		for (unsigned i = 0; i < f->greeted_count; i++)
			is_new &= f->greeted[i] != members[m].id;
		if (is_new)
			say_mode(f->w, members[m].id);
		greeted[greeted_count++] = members[m].id;
	}
	memcpy(f->greeted, greeted, greeted_count * sizeof greeted[0]);
	f->greeted_count = greeted_count;
}

void wrep_fresh_tick(struct wrep *w)
{
	struct rlog_contact members[RLOG_MEMBERS_MAX];
	struct wrep_fresh *f = w->fresh;
	unsigned count;

	if (!wrep_opened(w))
		return;
	wrep_fresh_opened(w);
	wrep_stale_tick(w);
	wrep_veils_tick(w);
	wrep_in_use_tick(w);
	count = rlog_contacts(w->log, members);
	greet(f, members, count);
	wrep_gates_tick(f, members, count);
	wrep_arrivals_tick(f);
	wrep_in_doubt_tick(w);
	wrep_watcher_tick(w);
}

/* Asks for a read index, to learn now of a commit that was not urgent, instead of with the next heartbeat. */
static void nudge(struct wrep_fresh *f)
{
	if (f->nudges)
		return;
	f->nudges = true;
	if (rlog_sync(f->w->log, &f->nudge))
		f->nudges = false;
}

static void asked(struct wrep *w, uint64_t from, const struct wrep_fresh_note *note)
{
	const bool is_committed = note->flags & WREP_CONFIRM_COMMITTED;

	if (w->config.eventual_reads) {
		say_mode(w, from);
		return;
	}
	if (note->flags & WREP_CONFIRM_REPEATED)
		wrep_reader_excuse(w, from, note);
	if (!wrep_is_ready(w)) {
		/* An open waits until the node is ready, and then catches up. */
		const struct wrep_fresh_note answer = {
			.kind = is_committed ? WREP_FRESH_SHOWN : WREP_FRESH_ASK_AGAIN,
			.subject = note->subject,
			.version = note->version,
		};

		wrep_stale_declare(w, WREP_STALE_CATCHING_UP);
		wrep_fresh_post(w, from, &answer);
	} else if (note->subject & WREP_SUBJECT_NAMES) {
		wrep_fresh_names_asked(w, from, note);
	} else if (!wrep_reader_asked(w, from, note) && is_committed) {
		nudge(w->fresh);
	}
}

static bool is_about_watches(const struct wrep *w, const struct wrep_fresh_note *note)
{
	if (note->kind == WREP_FRESH_CONFIRM)
		return wrep_subject_is_recall(note->subject) && !w->config.eventual_reads;
	return note->kind == WREP_FRESH_WATCH || note->kind == WREP_FRESH_WATCHED ||
	       note->kind == WREP_FRESH_ASK_MOVE || note->kind == WREP_FRESH_MOVE_ENDED;
}

bool wrep_fresh_told(struct wrep *w, uint64_t from, const struct rlog_note *bytes)
{
	struct wrep_fresh_note note;

	if (!wrep_fresh_note_decode(bytes, &note))
		return wrep_fresh_note_is_ours(bytes);
	if (note.kind == WREP_FRESH_HELLO || note.kind == WREP_FRESH_EVENTUAL)
		wrep_watcher_told(w, from, &note, bytes);
	if (is_about_watches(w, &note)) {
		if (wrep_opened(w))
			wrep_watcher_told(w, from, &note, bytes);
	} else if (note.kind >= WREP_FRESH_ASK_USE && note.kind <= WREP_FRESH_UNUSED) {
		wrep_in_use_told(w, from, &note);
	} else if (note.kind == WREP_FRESH_CONFIRM) {
		if (wrep_opened(w))
			asked(w, from, &note);
	} else if (note.kind < WREP_FRESH_RENEW || note.kind == WREP_FRESH_SUSPENDED) {
		wrep_gates_heard(w->fresh, from, &note);
	} else if (wrep_opened(w)) {
		wrep_stale_told(w, from, &note);
	}
	return true;
}

/* ---- status ---------------------------------------------------------------------------------------- */

void wrep_reads_status(struct wrep *w, struct wrep_reads_status *out)
{
	struct wrep_confirmation_counts counts = {0};
	struct wrep_fresh *f = w->fresh;

	pthread_mutex_lock(&f->lock);
	if (f->confirmations)
		wrep_confirmations_count(f->confirmations, &counts);
	pthread_mutex_unlock(&f->lock);
	*out = (struct wrep_reads_status){.waits = counts.waits,
					  .timeouts = counts.timeouts,
					  .late_count = counts.late_count};
	memcpy(out->late, counts.late, sizeof out->late);
	wrep_stale_describe(w, out);
	if (w->config.eventual_reads) {
		out->staleness = out->last_cause = WREP_STALE_BY_OPTION;
		out->stale_periods = 1;
		out->stale_ms = wrep_now_ms() - f->started_ms;
	}
}

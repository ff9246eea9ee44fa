/* The public functions that leave something for the loop and return at once. Each pushes on a lock-free stack, or sets a
 * flag, and wakes the loop (loop/loop.h). */
#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "loop/loop.h"
#include "plug.h"
#include "rest.h"

static _Thread_local unsigned plugged_count; /* submissions that need not wake the loop */

void rlog_plug(void)
{
	plugged_count = 1;
}

void rlog_plug_many(unsigned count)
{
	plugged_count = count;
}

void rlog_unplug(struct rlog *l)
{
	plugged_count = 0;
	if (atomic_load(&l->inbox.submitted) != NULL)
		rlog_loop_wake(l);
}

void rlog_submit(struct rlog *l, struct rlog_request *req)
{
	struct rlog_request *head = atomic_load_explicit(&l->inbox.submitted, memory_order_relaxed);

	req->submitted_ns = rlog_clock_ns();
	do
		req->next = head;
	while (!atomic_compare_exchange_weak(&l->inbox.submitted, &head, req));
	if (!atomic_load(&l->inbox.dead)) {
		if (plugged_count)
			plugged_count--;
		else
			rlog_loop_wake(l);
		return;
	}
	/* The loop has stopped. The thread that takes a request off the stack ends it. */
	for (req = atomic_exchange(&l->inbox.submitted, NULL); req != NULL; req = head) {
		head = req->next;
		rlog_buf_unref(req->buf);
		req->buf = NULL;
		req->done(req, RLOG_REFUSED);
	}
}

void rlog_resume(struct rlog *l)
{
	atomic_store(&l->inbox.resume, true);
	rlog_loop_wake(l);
}

void rlog_stay_awake(struct rlog *l, unsigned for_ms)
{
	const uint64_t until_ms = rlog_clock_ms() + for_ms;
	uint64_t earlier_ms = atomic_load(&l->rest.awake_until_ms);

	while (earlier_ms < until_ms &&
	       !atomic_compare_exchange_weak(&l->rest.awake_until_ms, &earlier_ms, until_ms))
		;
	if (atomic_load(&l->rest.is_on))
		rlog_loop_wake(l);
}

void rlog_post(struct rlog *l, uint64_t id, const struct rlog_note *note)
{
	rlog_post_naming(l, id, note, 0);
}

void rlog_post_naming(struct rlog *l, uint64_t id, const struct rlog_note *note, uint64_t index)
{
	struct rlog_posted *p;

	assert(note->len <= RLOG_NOTE_MAX);
	if (atomic_load(&l->inbox.dead))
		return;
	p = malloc(sizeof *p);
	if (p != NULL) {
		p->id = id;
		p->index = index;
		p->note.len = note->len;
		memcpy(p->note.bytes, note->bytes, note->len);
		p->next = atomic_load_explicit(&l->inbox.posted, memory_order_relaxed);
		while (!atomic_compare_exchange_weak(&l->inbox.posted, &p->next, p))
			;
	} else if (id == l->self.id) {
		atomic_store(&l->inbox.post_failed, true);
	}
	rlog_loop_wake(l);
}

void rlog_forward(struct rlog *l, bool on)
{
	atomic_store(&l->inbox.forwards, on);
	atomic_store(&l->inbox.switched, true);
	rlog_loop_wake(l);
}

bool rlog_may_have_successor(struct rlog *l)
{
	return atomic_load(&l->sync.may_have_successor);
}

uint64_t rlog_members_index(struct rlog *l)
{
	return atomic_load(&l->sync.members_index);
}

bool rlog_is_synced(struct rlog *l)
{
	const uint64_t until_ms = atomic_load(&l->sync.until_ms);

	return until_ms == UINT64_MAX || (until_ms != 0 && rlog_clock_ms() < until_ms);
}

bool rlog_sync(struct rlog *l, struct rlog_sync *sync)
{
	struct rlog_sync *next;

	if (rlog_is_synced(l))
		return true;
	next = atomic_load_explicit(&l->inbox.syncs, memory_order_relaxed);
	do
		sync->next = next;
	while (!atomic_compare_exchange_weak(&l->inbox.syncs, &next, sync));
	if (!atomic_load(&l->inbox.dead)) {
		rlog_loop_wake(l);
		return false;
	}
	for (sync = atomic_exchange(&l->inbox.syncs, NULL); sync != NULL; sync = next) {
		next = sync->next;
		sync->done(sync, -EIO);
	}
	return false;
}

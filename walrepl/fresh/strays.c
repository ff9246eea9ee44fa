/* See strays.h. */
#include "fresh/strays.h"

#include <errno.h>
#include <stddef.h>
#include <stdlib.h>
#include "base/io.h"
#include "fresh/inside.h"
#include "record/entry.h"

#define SUBMIT_AGAIN_MS 1000U
#define NO_FILE 1U /* an ID is an index, and the first entry lists the members */

struct wrep_strays {
	struct rlog_sync sync; /* first */
	struct rlog_request request;
	_Atomic uint64_t added, decided; /* counts */
	_Atomic uint64_t last_term;	 /* of any stray; written before `added` */

	/* Only raftlog's thread uses these. */
	struct rlog_view view;
	uint64_t deciding; /* so many precede `sync` or `request`; 0: both are idle */
	uint64_t submit_at_ms;
};

void wrep_strays_add(struct wrep *w, uint64_t term)
{
	struct wrep_strays *s = w->fresh->strays;

	if (s->last_term < term)
		s->last_term = term;
	s->added++;
}

bool wrep_strays_may_exist(const struct wrep *w)
{
	const uint64_t decided = w->fresh->strays->decided;

	return decided != w->fresh->strays->added;
}

static void end_attempt(struct wrep_strays *s, bool has_decided)
{
	if (has_decided)
		s->decided = s->deciding;
	s->deciding = 0;
}

static void synced(struct rlog_sync *sync, int result)
{
	end_attempt((struct wrep_strays *)sync, !result);
}

static void failed(struct rlog_request *req, enum rlog_outcome outcome)
{
	(void)outcome;
	end_attempt((struct wrep_strays *)((char *)req - offsetof(struct wrep_strays, request)),
		    false);
}

bool wrep_strays_delivered(struct wrep *w, const struct rlog_request *req)
{
	if (req != &w->fresh->strays->request)
		return false;
	end_attempt(w->fresh->strays, true);
	return true;
}

static void submit(struct wrep *w, struct wrep_strays *s)
{
	const struct wrep_entry e = {.type = WREP_ENTRY_DISCARD, .db_id = NO_FILE};

	s->submit_at_ms = wrep_now_ms() + SUBMIT_AGAIN_MS;
	s->request = (struct rlog_request){.buf = wrep_entry_encode(&e), .done = failed};
	if (!s->request.buf)
		return;
	s->deciding = s->added;
	rlog_submit(w->log, &s->request);
}

void wrep_strays_viewed(struct wrep *w, const struct rlog_view *view)
{
	w->fresh->strays->view = *view;
}

void wrep_strays_tick(struct wrep *w)
{
	struct wrep_strays *s = w->fresh->strays;
	const uint64_t added = s->added;

	if (s->deciding || s->decided == added || !s->view.leader_id)
		return;
	if (s->view.term > s->last_term) {
		s->deciding = added;
		if (rlog_sync(w->log, &s->sync))
			end_attempt(s, true);
	} else if (wrep_now_ms() >= s->submit_at_ms) {
		submit(w, s);
	}
}

int wrep_strays_new(struct wrep *w)
{
	struct wrep_strays *s = calloc(1, sizeof *s);

	if (!s)
		return -ENOMEM;
	s->sync.done = synced;
	s->added = 1;
	w->fresh->strays = s;
	return 0;
}

void wrep_strays_free(struct wrep *w)
{
	free(w->fresh->strays);
}

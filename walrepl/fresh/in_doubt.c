/* See in_doubt.h. */
#include "fresh/in_doubt.h"

#include <errno.h>
#include <stddef.h>
#include <stdlib.h>
#include "base/io.h"
#include "fresh/inside.h"
#include "record/entry.h"

#define SUBMIT_AGAIN_MS 1000U
#define NO_FILE 1U /* an ID is an index, and the first entry lists the members */

struct wrep_in_doubt {
	struct rlog_sync sync; /* first */
	struct rlog_request request;
	_Atomic uint64_t added, decided; /* counts */
	_Atomic uint64_t last_term;	 /* of any change in doubt; written before `added` */

	/* Only raftlog's thread uses these. */
	struct rlog_view view;
	uint64_t deciding; /* so many precede `sync` or `request`; 0: both are idle */
	uint64_t submit_at_ms;
};

void wrep_in_doubt_add(struct wrep *w, uint64_t term)
{
	struct wrep_in_doubt *s = w->fresh->in_doubt;

	if (s->last_term < term)
		s->last_term = term;
	s->added++;
}

bool wrep_in_doubt_may_exist(const struct wrep *w)
{
	const uint64_t decided = w->fresh->in_doubt->decided;

	return decided != w->fresh->in_doubt->added;
}

static void end_attempt(struct wrep_in_doubt *s, bool has_decided)
{
	if (has_decided)
		s->decided = s->deciding;
	s->deciding = 0;
}

static void synced(struct rlog_sync *sync, int result)
{
	end_attempt((struct wrep_in_doubt *)sync, !result);
}

static void failed(struct rlog_request *req, enum rlog_outcome outcome)
{
	(void)outcome;
	end_attempt((struct wrep_in_doubt *)((char *)req - offsetof(struct wrep_in_doubt, request)),
		    false);
}

bool wrep_in_doubt_delivered(struct wrep *w, const struct rlog_request *req)
{
	if (req != &w->fresh->in_doubt->request)
		return false;
	end_attempt(w->fresh->in_doubt, true);
	return true;
}

static void submit(struct wrep *w, struct wrep_in_doubt *s)
{
	const struct wrep_entry e = {.type = WREP_ENTRY_DISCARD, .db_id = NO_FILE};

	s->submit_at_ms = wrep_now_ms() + SUBMIT_AGAIN_MS;
	s->request = (struct rlog_request){.buf = wrep_entry_encode(&e), .done = failed};
	if (!s->request.buf)
		return;
	s->deciding = s->added;
	rlog_submit(w->log, &s->request);
}

void wrep_in_doubt_viewed(struct wrep *w, const struct rlog_view *view)
{
	w->fresh->in_doubt->view = *view;
}

void wrep_in_doubt_tick(struct wrep *w)
{
	struct wrep_in_doubt *s = w->fresh->in_doubt;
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

int wrep_in_doubt_new(struct wrep *w)
{
	struct wrep_in_doubt *s = calloc(1, sizeof *s);

	if (!s)
		return -ENOMEM;
	s->sync.done = synced;
	s->added = 1;
	w->fresh->in_doubt = s;
	return 0;
}

void wrep_in_doubt_free(struct wrep *w)
{
	free(w->fresh->in_doubt);
}

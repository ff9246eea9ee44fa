/* Reading along: for somebody who keeps the committed entries elsewhere.
 *
 * The loop only says where they stand, so no commit waits for a disk that is read. Entries that were delivered are
 * committed, on this disk, and stay as they are until their segment goes: then the loop knows them no more.
 * The callback `restore` may read too, with `until`, although the loop does not run yet.
 */
#include <errno.h>
#include <raft.h>
#include <string.h>
#include "locate.h"
#include "log/log.h"
#include "loop/loop.h"

struct places_call {
	struct rlog_call call;
	uint64_t next, until, delivered;
	struct rlog_places places;
};

static int find_places(struct rlog *l, struct rlog_call *call)
{
	struct places_call *c = (struct places_call *)call;
	uint64_t last;

	c->delivered = rlog_server_delivered(l->server);
	last = c->until ? c->until : c->delivered;
	return c->next > last ? 0 : rlog_places_find(l->log, c->next, last, &c->places);
}

static int hand_over(void *arg, const struct rlog_place *place, const uint8_t *payload)
{
	const struct rlog_kept entry = {place->index, place->term, payload, place->len};
	struct rlog_reading *r = arg;
	int rv = 0;

	if (place->type == RAFT_COMMAND)
		rv = r->entry(r->ctx, &entry);
	if (rv == 0)
		r->next = place->index + 1;
	return rv;
}

struct rescue_call {
	struct rlog_call call;
	const struct rlog_places *places;
	unsigned count;
	struct rlog_record records[RLOG_PLACES_MAX];
};

static int rescue_records(struct rlog *l, struct rlog_call *call)
{
	struct rescue_call *c = (struct rescue_call *)call;

	for (; c->count < c->places->count; c->count++) {
		const int rv = rlog_log_rescue(l->log, c->places->at[c->count].index,
					       &c->records[c->count]);

		if (rv != 0)
			return rv;
	}
	return 0;
}

/* Hands over the delivered entries of a lost segment, which the loop may still have in memory or in its open file. */
static int rescue(struct rlog *l, const struct rlog_places *places, struct rlog_reading *r)
{
	struct rescue_call c = {.call.turn = rescue_records, .places = places};
	int rv = rlog_calls_wait(l->calls, &c.call);

	for (unsigned i = 0; i < c.count; i++) {
		if (rv == 0 && places->at[i].index == r->next)
			rv = hand_over(r, &places->at[i], c.records[i].buf->data);
		rlog_buf_unref(c.records[i].buf);
	}
	return rv;
}

int rlog_read(struct rlog *l, struct rlog_reading *r)
{
	struct places_call c = {.call.turn = find_places, .next = r->next, .until = r->until};
	int rv = l->calls ? rlog_calls_wait(l->calls, &c.call)
			  : rlog_places_find(l->log, r->next, r->until, &c.places);

	r->delivered = c.delivered;
	if (rv != 0 || c.places.count == 0)
		return rv;
	rv = rlog_places_read(l->disk, &c.places, hand_over, r);
	return rlog_log_is_loss(rv) && r->until == 0 ? rescue(l, &c.places, r) : rv;
}

int rlog_locate(struct rlog *l, uint64_t index, struct rlog_location *out)
{
	struct rlog_places places;
	const int rv = rlog_places_find(l->log, index, index, &places);

	if (rv == 0)
		*out = (struct rlog_location){.seq = places.seq,
					      .epoch = places.epoch,
					      .index = index,
					      .term = places.at[0].term,
					      .offset = places.at[0].offset,
					      .len = places.at[0].len};
	return rv;
}

static int copy_out(void *arg, const struct rlog_place *place, const uint8_t *payload)
{
	struct rlog_buf **out = arg;

	*out = rlog_buf_new(place->len);
	if (*out == NULL)
		return -ENOMEM;
	memcpy((*out)->data, payload, place->len);
	return 0;
}

int rlog_read_at(struct rlog *l, const struct rlog_location *at, struct rlog_buf **out)
{
	const struct rlog_places places = {
		.seq = at->seq,
		.epoch = at->epoch,
		.count = 1,
		.at = {{at->index, at->term, at->offset, at->len, RAFT_COMMAND}},
	};

	return rlog_places_read(l->disk, &places, copy_out, out);
}

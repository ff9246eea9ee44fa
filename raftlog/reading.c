/* Reading along: for somebody who keeps the committed entries elsewhere.
 *
 * The loop only says where they stand, so no commit waits for a disk that is read. Entries that were delivered are
 * committed, on this disk, and stay as they are until their segment goes: then the loop knows them no more.
 */
#include <errno.h>
#include <raft.h>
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

int rlog_read(struct rlog *l, struct rlog_reading *r)
{
	struct places_call c = {.call.turn = find_places, .next = r->next, .until = r->until};
	int rv = rlog_calls_wait(l->calls, &c.call);

	r->delivered = c.delivered;
	if (rv == 0 && c.places.count > 0)
		rv = rlog_places_read(l->disk, &c.places, hand_over, r);
	return rv;
}

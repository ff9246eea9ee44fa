/* The notes about bars. See bars_inside.h. */
#include "bytes.h"
#include "lock/bars_inside.h"

#define NOTE_BYTES 50

void wrep_bar_post(struct wrep *w, const struct wrep_bar_note *note)
{
	const uint64_t leader = w->locks->bars->leader;
	struct rlog_note out = {.len = NOTE_BYTES, .bytes = {note->kind, note->flags}};

	rlog_put64(out.bytes + 2, note->id);
	rlog_put64(out.bytes + 10, note->serial);
	rlog_put64(out.bytes + 18, note->number);
	rlog_put64(out.bytes + 26, note->version);
	rlog_put64(out.bytes + 34, w->node_id);
	rlog_put64(out.bytes + 42, note->node);
	rlog_post(w->log, note->node, &out);
	if (note->by_leader && leader && leader != w->node_id && leader != note->node)
		rlog_post(w->log, leader, &out);
}

bool wrep_bar_note_is_ours(const struct rlog_note *bytes)
{
	return bytes->len == NOTE_BYTES && bytes->bytes[0] >= WREP_BAR_STATE &&
	       bytes->bytes[0] <= WREP_BAR_QUERY;
}

bool wrep_bar_receive(struct wrep *w, uint64_t from, const struct rlog_note *bytes,
		      struct wrep_bar_note *out)
{
	const uint8_t *p = bytes->bytes;
	const uint64_t sender = rlog_get64(p + 34), receiver = rlog_get64(p + 42);

	*out = (struct wrep_bar_note){.kind = p[0],
				      .flags = p[1],
				      .id = rlog_get64(p + 2),
				      .serial = rlog_get64(p + 10),
				      .number = rlog_get64(p + 18),
				      .version = rlog_get64(p + 26),
				      .node = sender};
	if (receiver != w->node_id && sender == from)
		rlog_post(w->log, receiver, bytes);
	return receiver == w->node_id;
}

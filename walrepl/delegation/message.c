/* See message.h. */
#include "delegation/message.h"
#include "bytes.h"


#define HEADER_BYTES 56u

_Static_assert(HEADER_BYTES + 8 * RLOG_MEMBERS_MAX <= RLOG_NOTE_MAX, "a message fits a note");

void wrep_message_encode(const struct wrep_message *m, struct rlog_note *out)
{
	uint8_t *p = out->bytes;

	p[0] = (uint8_t)m->kind;
	p[1] = m->flags;
	rlog_put16(p + 2, (uint16_t)m->reader_count);
	rlog_put64(p + 4, m->session);
	rlog_put64(p + 12, m->seq);
	rlog_put64(p + 20, m->ack);
	rlog_put64(p + 28, m->id);
	rlog_put64(p + 36, m->index);
	rlog_put64(p + 44, m->node);
	rlog_put16(p + 52, m->wake_ms);
	rlog_put16(p + 54, m->trip_ms);
	for (size_t i = 0; i < m->reader_count; i++)
		rlog_put64(p + HEADER_BYTES + 8 * i, m->readers[i]);
	out->len = HEADER_BYTES + 8 * m->reader_count;
}

bool wrep_message_decode(const struct rlog_note *note, struct wrep_message *out)
{
	const uint8_t *p = note->bytes;

	if (note->len < HEADER_BYTES || p[0] < WREP_MSG_HELLO || p[0] >= WREP_MSG_END)
		return false;
	out->kind = p[0];
	out->flags = p[1];
	out->reader_count = rlog_get16(p + 2);
	if (out->reader_count > RLOG_MEMBERS_MAX ||
	    note->len != HEADER_BYTES + 8 * out->reader_count)
		return false;
	out->session = rlog_get64(p + 4);
	out->seq = rlog_get64(p + 12);
	out->ack = rlog_get64(p + 20);
	out->id = rlog_get64(p + 28);
	out->index = rlog_get64(p + 36);
	out->node = rlog_get64(p + 44);
	out->wake_ms = rlog_get16(p + 52);
	out->trip_ms = rlog_get16(p + 54);
	for (size_t i = 0; i < out->reader_count; i++)
		out->readers[i] = rlog_get64(p + HEADER_BYTES + 8 * i);
	return true;
}

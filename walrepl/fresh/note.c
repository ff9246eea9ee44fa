#include "fresh/note.h"
#include "bytes.h"


enum { AT_KIND, AT_FLAGS, AT_SUBJECT, AT_VERSION = 10, NOTE_BYTES = 18, KINDS = 0x20 };

bool wrep_fresh_note_is_ours(const struct rlog_note *bytes)
{
	return bytes->len && bytes->bytes[AT_KIND] >= WREP_FRESH_CONFIRM &&
	       bytes->bytes[AT_KIND] < WREP_FRESH_CONFIRM + KINDS;
}

void wrep_fresh_note_encode(const struct wrep_fresh_note *note, struct rlog_note *out)
{
	out->len = NOTE_BYTES;
	out->bytes[AT_KIND] = (uint8_t)note->kind;
	out->bytes[AT_FLAGS] = note->flags;
	rlog_put64(out->bytes + AT_SUBJECT, note->subject);
	rlog_put64(out->bytes + AT_VERSION, note->version);
}

bool wrep_fresh_note_decode(const struct rlog_note *bytes, struct wrep_fresh_note *out)
{
	if (bytes->len < NOTE_BYTES || !wrep_fresh_note_is_ours(bytes) ||
	    bytes->bytes[AT_KIND] >= WREP_FRESH_END)
		return false;
	*out = (struct wrep_fresh_note){
		.kind = (enum wrep_fresh_kind)bytes->bytes[AT_KIND],
		.flags = bytes->bytes[AT_FLAGS],
		.subject = rlog_get64(bytes->bytes + AT_SUBJECT),
		.version = rlog_get64(bytes->bytes + AT_VERSION),
	};
	return true;
}

#include "daemon/notes.h"

#include <string.h>
#include "bytes.h"

#define HEAD_BYTES 16u /* kind, a, b and c; the text follows */

int fsd_note_send(struct rlog *log, uint64_t to, const struct fsd_note *note)
{
	struct rlog_note out = {.len = HEAD_BYTES + (unsigned)strlen(note->text)};

	rlog_put32(out.bytes, note->kind);
	rlog_put32(out.bytes + 4, note->a);
	rlog_put32(out.bytes + 8, note->b);
	rlog_put32(out.bytes + 12, note->c);
	memcpy(out.bytes + HEAD_BYTES, note->text, strlen(note->text));
	return rlog_tell(log, to, &out);
}

bool fsd_note_read(const struct rlog_note *bytes, struct fsd_note *out)
{
	if (bytes->len < HEAD_BYTES)
		return false;
	*out = (struct fsd_note){.kind = rlog_get32(bytes->bytes),
				 .a = rlog_get32(bytes->bytes + 4),
				 .b = rlog_get32(bytes->bytes + 8),
				 .c = rlog_get32(bytes->bytes + 12)};
	memcpy(out->text, bytes->bytes + HEAD_BYTES,
	       bytes->len - HEAD_BYTES < sizeof(out->text) ? bytes->len - HEAD_BYTES
							   : sizeof(out->text) - 1);
	return true;
}

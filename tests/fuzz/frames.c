#include "frames.h"

void frame_append(struct fuzz_bytes *to, enum wrep_wire_type type, const void *body, size_t len)
{
	const uint8_t head[3] = {(uint8_t)(len + 1), (uint8_t)((len + 1) >> 8), (uint8_t)type};

	fuzz_append(to, head, sizeof head);
	fuzz_append(to, body, len);
}

static bool never(void *arg)
{
	return false;
}

void frames_begin(struct wrep_wire *wire, int fd)
{
	wrep_wire_init(wire, fd, never, NULL);
}

int frame_send(struct wrep_wire *wire, const struct rlog_buf *piece)
{
	return piece->len ? wrep_wire_send(wire, piece->data[0], piece->data + 1, piece->len - 1)
			  : 0;
}

/* The frames of a page stream (walrepl/repair/wire.h) as pieces: the type in one byte, and the body. */
#ifndef TESTS_FUZZ_FRAMES_H
#define TESTS_FUZZ_FRAMES_H

#include "fuzz.h"
#include "repair/wire.h"

void frame_append(struct fuzz_bytes *to, enum wrep_wire_type type, const void *body, size_t len);

/* Makes `wire` one side of the socket `fd`. */
void frames_begin(struct wrep_wire *wire, int fd);

/* Sends a piece with a valid head. 0 or -errno. */
int frame_send(struct wrep_wire *wire, const struct rlog_buf *piece);

#endif

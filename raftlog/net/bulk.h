/* Log data on a connection: it waits here, so that other messages can overtake it.
 *
 * Nothing overtakes what the kernel has taken. A connection therefore hands over one *quantum* at a time, and has the
 * kernel refuse more while a quantum is unsent (TCP_NOTSENT_LOWAT). The quantum is half of TCP's congestion window, so a
 * message waits for about two round trips on any link.
 *
 * A frame or envelope that is larger travels in slices. Whole frames may stand between
 * the slices. Integers are little-endian, and the frame's own checksums protect the content.
 *
 *   +---------+-----------+----------------------+-------+
 *   | "dqlS"  | bytes u32 | bytes to follow, u32 | bytes |
 *   +---------+-----------+----------------------+-------+
 *
 * One thread.
 */
#ifndef RAFTLOG_NET_BULK_H
#define RAFTLOG_NET_BULK_H

#include "wire/message.h"

#define RLOG_SLICE_HEADER 12
#define RLOG_QUANTUM_MIN (4u << 10)
#define RLOG_QUANTUM_MAX (2u << 20)

/* ---- sending ------------------------------------------------------------------------------------- */

/* Begins zeroed. */
struct rlog_bulk {
	struct rlog_frame *first, *last;
	size_t sliced;	/* bytes of `first` that have left */
	size_t quantum; /* 0: not measured yet */
	size_t taken;	/* bytes since the last measurement */
};

/* Queues the frame `f`, and takes it over. */
void rlog_bulk_push(struct rlog_bulk *b, struct rlog_frame *f);
/* Adjusts the quantum, the most that is handed to the kernel at once, to the congestion window of the TCP socket `fd`. */
void rlog_bulk_measure(struct rlog_bulk *b, int fd);
/* Returns the next frame or slice to send, when `unsent` bytes are still queued before it; NULL: nothing yet, or out of
 * memory. A slice points into its frame, so the last slice has that frame as its `next`, with no bytes. The caller frees
 * both, in that order. `*growth` is the change in the number of waiting bytes, as rlog_conn.out.bytes counts them. */
struct rlog_frame *rlog_bulk_take(struct rlog_bulk *b, size_t unsent, ssize_t *growth);
void rlog_bulk_clear(struct rlog_bulk *b);

/* ---- receiving ----------------------------------------------------------------------------------- */

/* Begins zeroed. The owner frees `bytes`. */
struct rlog_slices {
	uint8_t *bytes;
	size_t len, room;
	size_t missing; /* 0: no frame is begun, and `bytes` holds the last whole one */
};

/* Are these the first 4 bytes of a slice? */
bool rlog_slice_begins(const uint8_t *bytes);
/* Adds the slice at `at`, of which `have` bytes are there, at least its header. Sets `*need` to its size. Returns 0,
 * -EAGAIN if more bytes are needed, -EPROTO or -ENOMEM. */
int rlog_slices_add(struct rlog_slices *s, const uint8_t *at, size_t have, size_t *need);

#endif

/* Decides which frames travel in an envelope (envelope.h), and compresses a frame once for all its receivers.
 * Belongs to the loop thread. */
#ifndef RAFTLOG_NET_COMPRESSOR_H
#define RAFTLOG_NET_COMPRESSOR_H

#include "net/conn.h"

/* A follower gets a whole queue of frames of about 1 MiB before the next follower gets the same. */
#define RLOG_COMPRESSOR_FRAMES 16

/* All zeros but `mode` is a valid start. */
struct rlog_compressor {
	enum rlog_compression mode;
	unsigned count;
	struct {
		struct rlog_frame *frame;
		struct rlog_buf *envelope;
	} recent[RLOG_COMPRESSOR_FRAMES];
};

/* Compresses `f` for the connection `c`, if that pays. Takes over `f`, and returns the frame to send instead, which may be
 * `f`. */
struct rlog_frame *rlog_compressor_apply(struct rlog_compressor *z, const struct rlog_conn *c,
					 struct rlog_frame *f);
/* Releases the recent frames. Call it in every turn of the loop, and at the end. */
void rlog_compressor_forget(struct rlog_compressor *z);

#endif

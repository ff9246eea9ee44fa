/* A compressed frame on the wire. It stands wherever a frame (wire/message.h) of a
 * member could. Integers are little-endian.
 *
 *   +---------+-------------+-------------+------------------------+-----------+---------+
 *   | "dqlZ"  | block bytes | frame bytes | low half of XXH3-64 of | LZ4 block | zeros   |
 *   | 4 bytes | u32         | u32         | the 12 bytes before    |           |         |
 *   +---------+-------------+-------------+------------------------+-----------+---------+
 *
 * The block (https://github.com/lz4/lz4/blob/dev/doc/lz4_Block_format.md) holds exactly one frame, whose own checksums
 * protect the content. Blocks share no history, so one envelope serves all receivers.
 *
 * Two limits bound the work and the memory that a peer can cause. A frame has at most RLOG_ENVELOPE_FRAME_MAX bytes, and
 * the zeros extend a short block to 1/RLOG_ENVELOPE_RATIO_MAX of the frame.
 *
 * All functions may be called from any thread.
 */
#ifndef RAFTLOG_NET_ENVELOPE_H
#define RAFTLOG_NET_ENVELOPE_H

#include "wire/message.h"

#define RLOG_ENVELOPE_HEADER 16
#define RLOG_ENVELOPE_FRAME_MIN 512u	   /* smaller frames are not worth compressing */
#define RLOG_ENVELOPE_FRAME_MAX (4u << 20) /* about 10 ms to compress */
#define RLOG_ENVELOPE_RATIO_MAX 16u

/* Returns the envelope of `f`. Returns NULL if the size of `f` is out of range, if the envelope would not save an
 * eighth, or when out of memory. A large frame is first judged by samples. */
struct rlog_buf *rlog_envelope_pack(const struct rlog_frame *f);
/* A frame for the queue of a connection, with its own reference to `envelope`. NULL when out of memory. */
struct rlog_frame *rlog_envelope_frame(struct rlog_buf *envelope);
/* The bytes that compression has saved of `f`; 0 for an uncompressed frame. */
size_t rlog_envelope_saved(const struct rlog_frame *f);

/* Are these the first 4 bytes of an envelope? */
bool rlog_envelope_begins(const uint8_t *bytes);
/* Checks a header. Returns the size of the whole envelope in bytes, -EBADMSG or -EPROTO. */
int rlog_envelope_size(const uint8_t header[RLOG_ENVELOPE_HEADER]);
/* Decodes a whole envelope that rlog_envelope_size() has accepted. Returns as rlog_message_read() does. */
int rlog_envelope_read(const uint8_t *envelope, struct rlog_message *out);

#endif

/* What two nodes say to each other while one fetches the other's databases, and a node and its archive. Private to
 * walrepl.
 *
 * One asks, the other answers in the same order; a connection serves one fetch. Several questions may be sent before the
 * first answer is read, as long as they fit into the socket's buffer. Everything is a frame:
 *
 *    0: u32 type | 4: u32 bytes of the body | 8: XXH3-64 of the body | 16: body
 *
 *   question                                       answer
 *   OPEN   0: u64 the oldest index that helps      IMAGE  raftlog's snapshot image, of that index
 *                                                         or a later one
 *   SUMS   0: u64 id | 8: u32 first page           SUMS   0: u32 page_size | 4: u32 page_count
 *                                                         8: u32 mode, uid, gid
 *                                                        20: u16 tail | 22: u16 1: an ordinary file
 *                                                        24: i64 mtime_ns
 *                                                        32: hashes from that page on
 *   PAGES  0: u64 id | 8: u32 page_size            PAGES  the pages, one behind the other
 *         12: u32 flags | 16: page numbers, u32
 *   END    0: u8 1                                 END    0: u64 index | 8: u64 judged_until
 *                                                        16: the verdicts: indices, u64
 *   VERIFY 0: u64 id | 8: u32 page                 VERIFY 0: u32 next page, 0: that was all
 *                                                         4: u32 page_count | 8: u32 1: one is damaged
 *                                                        12: u32 0 | 16: u64 version, checksum
 *   LOG    0: u64 first entry | 8: u32 ms          LOG    0: u64 next entry | 8: u64 the last committed
 *                                                        16: i64 ms since 1970, before that was looked up
 *                                                        24: and after it
 *                                                        32: entries; each: u64 index, term,
 *                                                            u32 bytes, u32 0, these, zeros to 8 bytes
 *
 * SUMS from page WREP_STREAM_ATTRIBUTES gets a u64 in place of hashes: the attributes are of that entry or a later one.
 *
 * LOG is asked by archives on the same machine alone (feed.c). It waits so long, more or less, for something new. GONE:
 * the log has let go of that entry.
 *
 * The verdicts are the list of state/multi_list.h.
 *
 * Instead of an answer: GONE (the database is no more), CHANGED (its page size has), REFUSED (a line).
 * DAMAGED replaces SUMS for a damaged file, with the same body.
 * All numbers are little-endian. What comes from a peer is checked.
 */
#ifndef WALREPL_STREAM_H
#define WALREPL_STREAM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum wrep_wire_type {
	WREP_STREAM_OPEN = 1,
	WREP_STREAM_IMAGE,
	WREP_STREAM_SUMS,
	WREP_STREAM_PAGES,
	WREP_STREAM_END,
	WREP_STREAM_GONE,
	WREP_STREAM_CHANGED,
	WREP_STREAM_REFUSED,
	WREP_STREAM_VERIFY,
	WREP_STREAM_LOG,
	WREP_STREAM_DAMAGED,
};

#define WREP_STREAM_SUMS_HEAD 32u
#define WREP_STREAM_PAGES_HEAD 16u
#define WREP_STREAM_LOG_HEAD 32u
#define WREP_STREAM_ENTRY_HEAD 24u
#define WREP_STREAM_SUMS_MAX 65536u	   /* hashes in one answer */
#define WREP_STREAM_PAGES_BYTES (1u << 20) /* pages in one answer, at least one */
#define WREP_STREAM_BODY_MAX (256u << 20)  /* an image, which holds the names of all databases */
#define WREP_STREAM_ASKED_MAX (16u << 10)  /* a question */
/* The index in an OPEN from this machine, which every snapshot has: the manifest may rely on backlogs. */
#define WREP_STREAM_WITH_BACKLOGS 1u
#define WREP_STREAM_WITH_VERDICTS 1u /* the body of the question END */
#define WREP_STREAM_UNCHECKED 1u /* a flag of PAGES: send damaged pages too, because the receiver checks them */
#define WREP_STREAM_NO_MODE UINT32_MAX /* in DAMAGED: the file's attributes are lost */
#define WREP_STREAM_ATTRIBUTES UINT32_MAX /* no file has this page */
/* After an image, this line of REFUSED asks the peer to let its log go on from that image. */
#define WREP_REFUSAL_NOT_READY "this node has not caught up itself"
/* This line of REFUSED asks an archive to repeat its question. The connection stays. An archive gets DAMAGED only after a
 * failed repair. */
#define WREP_REFUSAL_IN_REPAIR "a file is being repaired"

/* One side of a connection. */
struct wrep_wire {
	int fd;			 /* blocking; the owner's */
	bool (*stop)(void *arg); /* asked every second: give up? */
	void *arg;
	uint8_t *body;		/* of the last frame received */
	size_t len, room, most; /* a longer body is refused */
	enum wrep_wire_type type;
	struct wrep_wire_buffers *buffers; /* wire.c */
};

void wrep_wire_init(struct wrep_wire *s, int fd, bool (*stop)(void *arg), void *arg);
void wrep_wire_clear(struct wrep_wire *s); /* frees; does not close */
/* 0, -ECANCELED (stop said so), -ETIMEDOUT (nothing moved for ten seconds), -EBADMSG, -errno. */
int wrep_wire_send(struct wrep_wire *s, enum wrep_wire_type type, const void *body, size_t len);
/* The same, but the frame may wait for the next send, or until a receive has to read from the socket. */
int wrep_wire_queue(struct wrep_wire *s, enum wrep_wire_type type, const void *body, size_t len);
int wrep_wire_receive(struct wrep_wire *s);

struct wrep_manifest;
/* Answers the received END with `redo_until` of `m`, and with its verdicts. As wrep_wire_send(). */
int wrep_wire_answer_end(struct wrep_wire *s, const struct wrep_manifest *m);
/* Puts the received answer to END into `m`. 0; -EBADMSG, -ENOMEM: `m` is unchanged. */
int wrep_wire_take_end(const struct wrep_wire *s, struct wrep_manifest *m);

#endif

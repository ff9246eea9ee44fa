/* The messages between nodes and their form on the wire.
 *
 * Every message is one frame: a checksummed header, then a checksummed body. All integers are
 * little-endian. Private to raftlog; nothing here knows sockets or threads.
 *
 *   header, 32 bytes
 *   +---------+------+------+----------+-----------+----------+---------------+-----------------+
 *   | "dqlR"  | vers | type | reads    | body      | needs    | XXH3-64 of    | XXH3-64 of the  |
 *   | 4 bytes | u8   | u8   | u16      | bytes u32 | u32      | the body, u64 | 24 bytes before |
 *   +---------+------+------+----------+-----------+----------+---------------+-----------------+
 *
 * `reads` and `needs` are levels (format.h): what the sender reads, and what its log needs. A `needs` of 0 is
 * level 1, at which a new node of the previous release begins.
 *
 * The bodies are described above the function that reads them, in message.c. Bytes from a peer are
 * never trusted: what does not check out is refused with -EBADMSG (damaged) or -EPROTO (does not
 * make sense), and the connection is closed by whoever owns it.
 */
#ifndef RAFTLOG_MESSAGE_H
#define RAFTLOG_MESSAGE_H

#include <raft.h>
#include <sys/uio.h>
#include "banner.h"
#include "base/address.h"
#include "base/record.h"
#include "tls.h"

#define RLOG_WIRE_VERSION 1
#define RLOG_BANNER_LEVEL 11u
#define RLOG_FRAME_HEADER 32
/* The largest body that is accepted: one entry of this size, about. Only APPEND and FORWARD carry entries; whatever
 * else there is fits into RLOG_FRAME_SMALL, but for the secrets in JOINED and the route in ROUTED. */
#define RLOG_FRAME_MAX (64u << 20)
#define RLOG_FRAME_SMALL 512u
#define RLOG_FRAME_JOINED (RLOG_FRAME_SMALL + RLOG_SECRETS_MAX * RLOG_SECRET_SIZE)
/* The most entries in one message. */
#define RLOG_APPEND_MAX 4096
/* No log comes that far: two thousand years with a million entries a second. Whoever took a higher index for
 * possible could be led to where no entry follows. */
#define RLOG_INDEX_MAX ((uint64_t)1 << 56)

enum rlog_message_type {
	RLOG_MSG_HELLO = 1, /* first on a connection between members */
	RLOG_MSG_WELCOME,   /* the answer to it; after it the dialler may send */
	RLOG_MSG_APPEND,
	RLOG_MSG_APPEND_RESULT,
	RLOG_MSG_VOTE,
	RLOG_MSG_VOTE_RESULT,
	RLOG_MSG_TIMEOUT_NOW,
	RLOG_MSG_NEEDS_STATE, /* the leader's log no longer holds what the receiver lacks */
	RLOG_MSG_JOIN, /* first and only on a connection of a node that wants to become a member */
	RLOG_MSG_JOINED, /* the answer to it */
	/* first on a connection that is the owner's from the answer, WELCOME, on; says what HELLO does */
	RLOG_MSG_STREAM,
	RLOG_MSG_NOTE, /* from owner to owner */
	RLOG_MSG_FORWARD,
	RLOG_MSG_FORWARD_RESULT,
	RLOG_MSG_SYNC,
	RLOG_MSG_COMMITTED,
	RLOG_MSG_ROUTED, /* a note that may go through the leader; from level 11 on */
};
#define RLOG_MSG_LAST RLOG_MSG_ROUTED

/* Do these go over a connection between members, after its greeting? */
static inline bool rlog_message_is_for_members(enum rlog_message_type type)
{
	return (type >= RLOG_MSG_APPEND && type <= RLOG_MSG_NEEDS_STATE) || type >= RLOG_MSG_NOTE;
}

/* What WELCOME and JOINED say. On the wire: only append. */
enum rlog_answer {
	RLOG_ANSWER_OK = 0,
	RLOG_ANSWER_OTHER_CLUSTER, /* the cluster ids differ */
	RLOG_ANSWER_OTHER_NODE,	   /* the dialler meant another node than the one that answers */
	RLOG_ANSWER_LEADER,	   /* ask the leader, at `address` */
	RLOG_ANSWER_RETRY,	   /* no leader, or it is busy with another change: ask again */
	RLOG_ANSWER_ADDRESS_USED,  /* another member has this address */
	RLOG_ANSWER_FULL,	   /* RLOG_MEMBERS_MAX members */
	RLOG_ANSWER_NO_MEMBER,	   /* the dialler is none */
	RLOG_ANSWER_TOO_OLD,	   /* the dialler reads less than what the log needs */
	RLOG_ANSWER_NO_TOKEN,	   /* the dialler is new, and uses plain TCP */
	RLOG_ANSWER_TOKEN_USED,
	RLOG_ANSWER_TOKEN_EXPIRED,
	RLOG_ANSWER_TOKEN_VOID,
};

/* FORWARD: an entry for the leader of `term`, or a probe (server/forward.c). */
struct rlog_forward {
	uint64_t term;
	uint64_t stream;   /* random, for the life of the origin's process */
	uint64_t sequence; /* of the entry, from 1 on; in a probe, of the next entry */
	uint64_t first;	   /* the origin waits for no entry below this one */
	uint32_t round;
	unsigned format; /* these two as in struct rlog_request */
	bool urgent;
	struct rlog_buf *buf; /* one reference belongs to the message; NULL in a probe */
};

/* On the wire: only append. */
enum rlog_forward_verdict {
	RLOG_FORWARD_RESUME, /* the leader lacks the entries from `sequence` on */
	/* The leader will never append entry `sequence`: */
	RLOG_FORWARD_NO_SPACE,
	RLOG_FORWARD_UNREADABLE, /* a member does not read its format level */
	RLOG_FORWARD_UNWANTED,	 /* rlog_config.refuses_forwarded */
};

struct rlog_forward_result {
	uint64_t term, stream, sequence;
	uint32_t round; /* of the FORWARD that caused it */
	enum rlog_forward_verdict verdict;
};

/* SYNC: a follower asks the leader of `term` for the read index (server/sync.c). */
struct rlog_question {
	uint64_t term, stream, serial;
};

/* COMMITTED: from the leader of `term` (server/commits.c). */
struct rlog_committed {
	uint64_t term, index;
	uint64_t stored; /* entries up to this one are committed once the receiver has stored them; or 0 */
	uint64_t stream, serial, read_index; /* the answer to a SYNC; serial 0: it is none */
};

/* On the wire: only append. */
enum rlog_route_kind { RLOG_ROUTE_NOTE, RLOG_ROUTE_PING, RLOG_ROUTE_PONG };

/* ROUTED: what precedes the note (server/notes.c). */
#define RLOG_ROUTE_BYTES 33
struct rlog_route {
	enum rlog_route_kind kind;
	uint64_t from, to;
	uint64_t stream, number; /* of a note: its sender's process, and its place among that one's notes */
};

/* The payload of the barrier that precedes a forwarded entry in the log: three u64. Other barriers have 8 bytes. */
#define RLOG_TAG_BYTES 24
struct rlog_tag {
	uint64_t origin, stream, sequence;
};
void rlog_tag_write(const struct rlog_tag *tag, uint8_t out[RLOG_TAG_BYTES]);
struct rlog_tag rlog_tag_read(const uint8_t bytes[RLOG_TAG_BYTES]);

struct rlog_message {
	enum rlog_message_type type;
	unsigned reads, needs; /* levels, of the sender */
	/* APPEND_RESULT: the first entry that the files of the sender's owner lack; 0: it does not say. */
	uint64_t missing;
	/* APPEND_RESULT: the sender wants no vote; where it stands (0: it does not say). */
	bool stands_by;
	uint16_t zone;
	struct rlog_route route; /* ROUTED, beside `note` */
	union {
		struct {
			uint64_t cluster_id, from, to;
			char address[RLOG_ADDRESS_MAX]; /* where `from` listens */
		} hello;
		struct {
			uint64_t cluster_id, from;
			enum rlog_answer answer;
		} welcome;
		struct {
			uint64_t cluster_id; /* 0: not known yet */
			uint64_t id;
			char address[RLOG_ADDRESS_MAX];
			uint64_t claim; /* as in struct rlog_joiner; 0: it has no token */
		} join;
		struct {
			uint64_t cluster_id;
			enum rlog_answer answer;
			char address[RLOG_ADDRESS_MAX]; /* ANSWER_LEADER, ADDRESS_USED */
			char banner[RLOG_BANNER_SIZE];	/* ANSWER_OTHER_CLUSTER; sent unless empty */
			/* As in struct rlog_joiner, or NULL. One reference belongs to the message. */
			struct rlog_buf *secrets;
		} joined;
		struct {
			uint64_t term, prev_index, prev_term, leader_commit;
			/* Contiguous from prev_index + 1 on. The array and one reference to each
			 * buffer belong to the message. */
			struct rlog_record *records;
			unsigned count;
			/* The hash of the payload at prev_index; 0: not given. */
			uint32_t prev_hash;
		} append;
		struct raft_append_entries_result append_result;
		struct raft_request_vote vote;
		struct raft_request_vote_result vote_result;
		struct raft_timeout_now timeout_now;
		struct {
			uint64_t term, index, index_term; /* of the newest snapshot */
		} needs_state;
		struct rlog_note note;
		struct rlog_forward forward;
		struct rlog_forward_result forward_result;
		struct rlog_question question;
		struct rlog_committed committed;
	};
};

/* Release what the message owns. */
void rlog_message_clear(struct rlog_message *m);

/* A message made ready to be sent: `head` holds the header and the fixed part, `iov` all of it in
 * order, with the payloads of entries where they are (the frame holds references to them). */
struct rlog_frame {
	struct rlog_frame *next; /* for the owner's queue */
	size_t bytes;		 /* all of it */
	unsigned iov_count;
	unsigned buf_count;
	struct rlog_buf **bufs;
	struct iovec *iov;
	uint8_t head[];
};

/* NULL when out of memory. Takes its own references; the message stays the caller's. */
struct rlog_frame *rlog_frame_new(const struct rlog_message *m);
void rlog_frame_free(struct rlog_frame *f);

struct rlog_frame_header {
	enum rlog_message_type type;
	unsigned reads, needs;
	uint32_t body_bytes;
	uint64_t body_hash;
};

/* Check a header. 0, -EBADMSG, or -EPROTO for another magic or version. */
int rlog_frame_header_read(const uint8_t header[RLOG_FRAME_HEADER], struct rlog_frame_header *out);

/* Check and decode a body of h->body_bytes bytes. 0, -EBADMSG, -EPROTO, -ENOMEM. After success the
 * caller owns what `out` holds (rlog_message_clear()). */
int rlog_message_read(const struct rlog_frame_header *h, const uint8_t *body,
		      struct rlog_message *out);

#endif

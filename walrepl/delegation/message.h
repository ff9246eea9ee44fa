/* The messages between a node and the leader about delegations and leases. They travel as notes of raftlog.
 *
 *	0     1      2      4        12   20   28  36     44    52       54       56
 *	kind  flags  count  session  seq  ack  id  index  node  wake_ms  trip_ms  readers: count x 8 bytes
 *
 * All numbers are little-endian. Pure.
 */
#ifndef WALREPL_DELEGATION_MESSAGE_H
#define WALREPL_DELEGATION_MESSAGE_H

#include <stdbool.h>
#include <stdint.h>
#include "raftlog.h"

#define WREP_FORMAT_RENEWALS 7u

enum wrep_message_kind {
	/* From a node to the leader. */
	WREP_MSG_HELLO = 0x40, /* begins a session in the term `index` */
	WREP_MSG_READY,	       /* the node has reported everything that it has */
	WREP_MSG_PING,
	WREP_MSG_REPORT, /* all that the node has and wants of the file `id`: WREP_REPORT_* */
	WREP_MSG_FLOCK_REPORT,
	/* From the leader to a node. */
	WREP_MSG_PONG =
		0x50,	  /* WREP_PONG_*; from level 7, `index`: what the leader has delivered */
	WREP_MSG_RESET,	  /* the leader does not know this session */
	WREP_MSG_VERDICT, /* all that the node has to know of the file `id`: WREP_VERDICT_* */
	WREP_MSG_FLOCK_VERDICT,
	WREP_MSG_END = 0x60,
};

#define WREP_PONG_EXCLUSIVE 1u /* the leader lets no other node write */

/* `index` of a report: the node has committed nothing behind this entry. */
#define WREP_REPORT_OPEN 1u	/* applications have the database open */
#define WREP_REPORT_FRESH 2u	/* ... and commits of other nodes are to wait for this one */
#define WREP_REPORT_WRITABLE 4u /* ... and they may want to write */
#define WREP_REPORT_OPENING 8u	/* an open waits for WREP_VERDICT_OPENED */
#define WREP_REPORT_WANTS 16u	/* a writer waits for the delegation */
#define WREP_REPORT_HOLDS 32u
/* These two renew a recalled delegation, and are sent only after WREP_VERDICT_TIMED. */
#define WREP_REPORT_KEEPS 64u	 /* an application is writing, or the recall was withdrawn */
#define WREP_REPORT_COMMITS 128u /* the same, but only if the node keeps up with the Raft log */

/* `index` of a verdict: what the node applies before it writes or opens. `node`: the holder, or 0. */
#define WREP_VERDICT_GRANTED 1u
#define WREP_VERDICT_RECALLED 2u
#define WREP_VERDICT_SHARED 4u /* to the holder: other nodes have the database open */
#define WREP_VERDICT_CONFIRM \
	8u /* to the holder: answer, because opens wait until it knows `readers` */
#define WREP_VERDICT_OPENED 16u
/* These three go only to nodes that read level 7. */
#define WREP_VERDICT_TIMED 32u	  /* the holder must renew a recalled delegation, or it loses it */
#define WREP_VERDICT_RENEWED 64u  /* to a node that waits: the holder has done so */
#define WREP_VERDICT_REVOKED 128u /* to the holder: it has not */

struct wrep_message {
	enum wrep_message_kind kind;
	uint8_t flags;
	uint64_t session;
	uint64_t seq; /* counts the messages of this direction, from 1 */
	uint64_t ack; /* the last `seq` of the other direction that the sender has processed */
	uint64_t id, index, node;
	/* In a report and a recall: the waiting writer is expected to try again in so many milliseconds. */
	uint16_t wake_ms;
	/* From a node: its round trip to the leader. In a recall: the longer one of holder and successor. */
	uint16_t trip_ms;
	unsigned reader_count;
	uint64_t readers[RLOG_MEMBERS_MAX];
};

static inline bool wrep_message_is_for_leader(const struct wrep_message *m)
{
	return m->kind < WREP_MSG_PONG;
}

void wrep_message_encode(const struct wrep_message *m, struct rlog_note *out);
/* False: the note is not such a message. */
bool wrep_message_decode(const struct rlog_note *note, struct wrep_message *out);

/* Where messages go. `send` may lose a message, but keeps the order, and must not call back. */
struct wrep_wire {
	void (*send)(void *ctx, uint64_t to, const struct wrep_message *m);
	void *ctx;
};

#endif

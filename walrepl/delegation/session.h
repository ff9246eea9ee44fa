/* Sessions: an ordered channel without gaps between each node and the leader, the leader itself included.
 *
 * Notes may be lost, so both sides number their messages. After a gap, and with each new leader, the node begins a new
 * session: HELLO, a report of everything that it has, READY. The leader forgets what the node had before. It decides
 * nothing while it *recovers*, which means that a member which may be alive has not finished such a report.
 *
 * Pure: no thread, no lock, no clock. Times are milliseconds of one monotonic clock.
 */
#ifndef WALREPL_DELEGATION_SESSION_H
#define WALREPL_DELEGATION_SESSION_H

#include <stdbool.h>
#include <stdint.h>
#include "raftlog.h"

/* ---- messages ----------------------------------------------------------------------------------- */

/* The messages between a node and the leader about delegations and leases. They travel as notes of raftlog.
 *
 *	0     1      2      4        12   20   28  36     44    52      53       54       56
 *	kind  flags  count  session  seq  ack  id  index  node  unused  dormant  trip_ms  readers: count x 8 bytes
 *
 * All numbers are little-endian. Pure.
 */

enum wrep_message_kind {
	/* From a node to the leader. */
	WREP_MSG_HELLO = 0x40, /* begins a session in the term `index` */
	WREP_MSG_READY,	       /* the node has reported everything that it has */
	WREP_MSG_PING,
	WREP_MSG_REPORT, /* all that the node has and wants of the file `id`: WREP_REPORT_* */
	WREP_MSG_FLOCK_REPORT,
	/* From the leader to a node. */
	WREP_MSG_PONG = 0x50, /* WREP_PONG_*; `index`: what the leader has delivered */
	WREP_MSG_RESET,	      /* the leader does not know this session */
	WREP_MSG_VERDICT,     /* all that the node has to know of the file `id`: WREP_VERDICT_* */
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
	/* From a node: its round trip to the leader. In a recall: the longer one of holder and successor. */
	uint16_t trip_ms;
	/* In a report: 1 if the node is a dormant reader (fresh/dormant.h). In a verdict: so many of `readers`, the last, are. */
	uint8_t dormant;
	unsigned reader_count;
	uint64_t readers[RLOG_MEMBERS_MAX];
};

static inline bool wrep_message_is_for_leader(const struct wrep_message *m)
{
	return m->kind < WREP_MSG_PONG;
}

void wrep_message_encode(const struct wrep_message *m, struct rlog_note *out);
/* Decodes a note. False: it is no message about delegations or locks. */
bool wrep_message_decode(const struct rlog_note *note, struct wrep_message *out);

/* Where messages go. `send` may lose a message, but keeps the order, and must not call back. */
struct wrep_transport {
	void (*send)(void *ctx, uint64_t to, const struct wrep_message *m);
	void *ctx;
};

/* ---- a node's side ------------------------------------------------------------------------------- */

struct wrep_session {
	struct wrep_transport wire;
	uint64_t id;	       /* start it at a random number */
	uint64_t leader, term; /* 0: there is no session */
	uint64_t sent, received;
	uint64_t acked; /* the last `seq` that the leader has processed */
	uint64_t pinged_ms, ping_seq;
	uint16_t trip_ms;  /* the round trip to the leader: it falls at once, and rises slowly */
	uint64_t heard_ms; /* when a leader last answered in a session; 0: never */
	/* The owner keeps these current: for how long the node has lagged behind the leader, and its disk has stalled. */
	uint64_t lag_ms, stalled_ms;
	/* Likewise the shortest session timeout in the cluster; 0: no node has a shorter one than this node. */
	unsigned shorter_ms;
};

/* Begins a session. The caller reports all that it has, and then calls wrep_session_ready(). */
void wrep_session_begin(struct wrep_session *s, uint64_t leader, uint64_t term);
void wrep_session_ready(struct wrep_session *s);
void wrep_session_end(struct wrep_session *s);

/* Fills in the session's fields of `m`, sends it, and returns its `seq`. Without a session nothing is sent. */
uint64_t wrep_session_send(struct wrep_session *s, struct wrep_message *m);

enum wrep_session_event {
	WREP_SESSION_NOTHING,
	WREP_SESSION_MESSAGE, /* process it */
	WREP_SESSION_BROKEN,  /* the node begins a new one; the leader forgets what the node had */
};
enum wrep_session_event wrep_session_receive(struct wrep_session *s, uint64_t from,
					     const struct wrep_message *m, uint64_t now_ms);
/* Sends a PING when one is due. */
void wrep_session_tick(struct wrep_session *s, uint64_t now_ms);

/* ---- the leader's side --------------------------------------------------------------------------- */

enum wrep_peer_state {
	WREP_PEER_FREE,	     /* the slot is unused */
	WREP_PEER_AWAITED,   /* it has no session, but may hold something */
	WREP_PEER_REPORTING, /* between HELLO and READY */
	WREP_PEER_UP,
	WREP_PEER_LOST, /* silent, or its process has ended: it holds nothing */
};

struct wrep_peer {
	enum wrep_peer_state state;
	uint64_t node, session, sent, received, heard_ms;
	uint16_t trip_ms;
};

/* A member keeps its slot, so a set of members is a mask of slots. */
struct wrep_sessions {
	struct wrep_transport wire;
	uint64_t term;
	uint64_t previous_term; /* as in struct rlog_view */
	unsigned timeout_ms;	/* a member that is silent for this long is lost */
	/* The owner keeps these current: the shortest and the longest `timeout_ms` in the cluster, if they differ from this
	 * node's; otherwise 0. A lease of an earlier leader may rest on the longest, so silence ends no session until that has
	 * passed since `began_ms`. */
	unsigned shorter_ms, longer_ms;
	uint64_t began_ms;
	uint8_t pong_flags;
	/* The leader of one of the two previous terms, if only the leader could write then and can now; otherwise 0. */
	uint64_t deposed_writer;
	uint64_t delivered; /* by the leader; the owner keeps this current */
	bool is_behind; /* the leader has yet to deliver the entries of earlier terms: it recovers until then */
	/* No majority has spoken for half the timeout. The fault may be the leader's, so no member loses anything by silence. */
	bool is_isolated;
	struct wrep_peer peers[RLOG_MEMBERS_MAX];
};

/* Processes a message of member `from`, whose slot is stored unless the result is WREP_SESSION_NOTHING. */
enum wrep_session_event wrep_sessions_receive(struct wrep_sessions *s, uint64_t from,
					      const struct wrep_message *m, uint64_t now_ms,
					      unsigned *slot);
/* Fills in the session's fields of `m`, sends it to the member in `slot`, and returns its `seq`. */
uint64_t wrep_sessions_send(struct wrep_sessions *s, unsigned slot, struct wrep_message *m);

/* Takes note of the members and of the time. Returns the slots of those that are lost since the last call. */
uint32_t wrep_sessions_tick(struct wrep_sessions *s, const struct rlog_contact *members,
			    unsigned count, uint64_t now_ms);
/* Counts the silence of the members only from now on, because the leader itself has not run for a while. */
void wrep_sessions_excuse(struct wrep_sessions *s, uint64_t now_ms);
/* Backdates the silence of member `node`, which has no session yet, to `heard_ms`. */
void wrep_sessions_heard(struct wrep_sessions *s, uint64_t node, uint64_t heard_ms);

/* Is `node` the previous leader that was the only writer, and has it ended or been silent for the timeout? */
bool wrep_sessions_is_lost_writer(const struct wrep_sessions *s, uint64_t node);

bool wrep_sessions_recover(const struct wrep_sessions *s);

/* The latest time that a majority of the voters has reached. `times_ms` has one for each voter; 0: there are none. */
uint64_t wrep_majority_ms(const uint64_t *times_ms, unsigned voters);

#endif

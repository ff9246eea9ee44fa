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

#include "delegation/message.h"

/* ---- a node's side ------------------------------------------------------------------------------- */

struct wrep_session {
	struct wrep_wire wire;
	uint64_t id;	       /* start it at a random number */
	uint64_t leader, term; /* 0: there is no session */
	uint64_t sent, received;
	uint64_t acked; /* the last `seq` that the leader has processed */
	uint64_t pinged_ms, ping_seq;
	uint16_t trip_ms;  /* the round trip to the leader: it falls at once, and rises slowly */
	uint64_t heard_ms; /* when a leader last answered in a session; 0: never */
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
	bool renews; /* it reads level 7; the owner keeps this current */
};

/* A member keeps its slot, so a set of members is a mask of slots. */
struct wrep_sessions {
	struct wrep_wire wire;
	uint64_t term;
	unsigned timeout_ms; /* a member that is silent for this long is lost */
	uint8_t pong_flags;
	uint64_t delivered; /* by the leader; the owner keeps this current */
	bool is_behind; /* the leader has yet to deliver the entries of earlier terms: it recovers until then */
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
/* The leader itself has not run for a while, so the silence of the members counts only from now on. */
void wrep_sessions_excuse(struct wrep_sessions *s, uint64_t now_ms);
/* Member `node`, which has no session yet, has been silent since `heard_ms`. */
void wrep_sessions_heard(struct wrep_sessions *s, uint64_t node, uint64_t heard_ms);

bool wrep_sessions_recover(const struct wrep_sessions *s);

#endif

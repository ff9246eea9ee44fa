/* A Raft server without clock, socket or thread.
 *
 * It owns libraft's `struct raft` and drives a `struct rlog_log`. Its owner (the loop thread, or the
 * simulator) tells it what happened: a message came, a write ended, time passed, a request was
 * submitted. It answers through the narrow `struct rlog_server_io` (send this, write this) and
 * through the callbacks of raftlog.h. Given the same events it does the same things: all
 * randomness comes from the seed.
 *
 * A turn of the owner is: rlog_server_now(), any number of events, rlog_server_turn() (which submits
 * what waits to Raft and starts the log write), rlog_server_deliver() (which calls `deliver` and
 * `view`). What was prepared by the turn may be handed to the kernel before delivering.
 *
 * After an error that this node cannot survive rlog_server_failure() tells why, and every function
 * does nothing; the owner stops.
 */
#ifndef RAFTLOG_SERVER_H
#define RAFTLOG_SERVER_H

#include "log/disk.h"
#include "log/log.h"
#include "wire/message.h"

struct rlog_server;

struct rlog_server_io {
	void *ctx;
	/* How many bytes node `id`, at `address`, can be sent now: negative when there is no
	 * connection (what would be sent is dropped; a connection may be started), 0 when enough is
	 * queued; rlog_server_room() tells when that changes. */
	int64_t (*room)(void *ctx, uint64_t id, const char *address);
	/* Queue a message; it may be lost, but messages to one node never overtake each other. The
	 * message and its payloads stay the server's. */
	void (*send)(void *ctx, uint64_t id, const char *address, const struct rlog_message *m);
	/* Perform the write, durably, then call rlog_server_written(), not from within. */
	void (*write)(void *ctx, const struct rlog_log_write *w);
	/* The members, or their addresses, have changed; rlog_server_members() tells them. */
	void (*members)(void *ctx);
	/* Does node `id` answer where it listens? May be NULL. */
	bool (*connected)(void *ctx, uint64_t id);
	/* Read something from the disk, then call rlog_server_probed(), not from within. May be NULL. */
	void (*probe)(void *ctx);
	/* Run rlog_log_segment_make(), then call rlog_server_extended(), not from within. NULL: the server runs it, and waits. */
	void (*extend)(void *ctx, struct rlog_log_next *next);
	/* Has the machine of node `id` acknowledged bytes within that time, whether or not the node has read them? May be NULL. */
	bool (*machine_answers)(void *ctx, uint64_t id, unsigned within_ms);
	/* The packets sent to node `id`, as rlog_machine_packets() counts them. May be NULL. */
	uint32_t (*packets)(void *ctx, uint64_t id, uint32_t *retransmitted);
	/* Is the connection to node `id` up, and not waiting for a lost packet? NULL: no note is sent through the leader. */
	bool (*flows)(void *ctx, uint64_t id);
	/* Must this node neither vote nor ask for votes now? It still follows a leader. May be NULL. */
	bool (*abstains)(void *ctx);
};

struct rlog_server_config {
	uint64_t id;
	const char *address;
	unsigned election_timeout_ms, heartbeat_ms, commit_timeout_ms; /* 0: the default */
	unsigned promise_ms; /* as in struct rlog_config */
	unsigned seed;
	unsigned format_reads;	/* the level that this node reads; 0: RLOG_FORMAT_LEVEL */
	bool stands_by;		/* as of struct rlog_config */
	bool refuses_forwarded; /* the same */
	bool is_tiebreaker;	/* the same */
	unsigned replace_after_ms;
	uint16_t zone; /* 0: it is not known */
	struct rlog_server_io io;
	struct rlog_callbacks cb; /* `fatal` is not called: see rlog_server_failure() */
	void *ctx;
};

/* Creates a server on `log`. The log stays the caller's and must outlive the server. 0 or -errno with `errmsg`. */
int rlog_server_new(struct rlog_server **out, const struct rlog_server_config *config,
		    struct rlog_log *log, uint64_t now_ms, char errmsg[RLOG_ERRMSG_SIZE]);
/* End pending requests as UNKNOWN, those never submitted to Raft as REFUSED. Nothing goes on after. */
void rlog_server_end(struct rlog_server *s);
void rlog_server_free(struct rlog_server *s); /* and that */

/* NULL, or one line that says why the node cannot go on. */
const char *rlog_server_failure(const struct rlog_server *s);
/* Stops the server for good, and records the reason for rlog_server_failure(). For failures outside it, such as a ring that
 * broke. */
void rlog_server_fail(struct rlog_server *s, const char *fmt, ...)
	__attribute__((format(printf, 2, 3)));

/* ---- events ------------------------------------------------------------------------------- */

/* Sets the current time, from a clock that never goes back. */
void rlog_server_now(struct rlog_server *s, uint64_t now_ms);
/* When rlog_server_tick() wants to be called next; may be now. */
uint64_t rlog_server_deadline(const struct rlog_server *s);
void rlog_server_tick(struct rlog_server *s);

/* Sets the shortest election timeout in the cluster (struct rlog_timeouts), which is at most this server's. */
void rlog_server_shortest_timeout(struct rlog_server *s, unsigned shortest_ms);
/* rlog_rest_period_ms() for that timeout. */
unsigned rlog_server_rest_period_ms(const struct rlog_server *s);
/* May this server slow its heartbeats down (rest.h)? Not while it lacks a leader, or leads and a transfer runs or a member
 * lags. */
bool rlog_server_may_rest(const struct rlog_server *s);
/* Begins or ends a rest, in which a leader sends heartbeats only once in rlog_server_rest_period_ms(). Its other timers
 * stay. */
void rlog_server_rest(struct rlog_server *s, bool rests);

/* Handles a message (wire/message.h) of node `from`, which listens at `address`. Consumes what the message owns. */
void rlog_server_receive(struct rlog_server *s, uint64_t from, const char *address,
			 struct rlog_message *m);
/* Counts a partly received message of node `from` as a sign of life. Without this, a large entry on a slow network would
 * cost its leader the leadership, on both sides. */
void rlog_server_hears(struct rlog_server *s, uint64_t from, const char *address);
/* Reports that the process of node `id` has ended. If it led, a campaign begins at once. A wrong report does no harm. */
void rlog_server_gone(struct rlog_server *s, uint64_t id);
/* Reports that the write given to io.write has ended. `result` is its byte count or -errno. */
void rlog_server_written(struct rlog_server *s, int64_t result);
/* Reports that the read which io.probe began has ended, with or without success. */
void rlog_server_probed(struct rlog_server *s);
void rlog_server_extended(struct rlog_server *s);
/* Notes the highest format level that node `id`, at `address`, reads, from its greeting. */
void rlog_server_reads(struct rlog_server *s, uint64_t id, const char *address, unsigned level);
/* As the leader, this node writes no entry above `level`, unless its log already needs that. */
void rlog_server_limit_format(struct rlog_server *s, unsigned level);
/* Notes the address at which member `id` says that it listens. A leader then updates the members' list. */
void rlog_server_listens(struct rlog_server *s, uint64_t id, const char *address);
/* Reports that the connection to node `id` has opened or has room again, so that waiting entries are sent. */
void rlog_server_room(struct rlog_server *s, uint64_t id);

void rlog_server_submit(struct rlog_server *s, struct rlog_request *req);
/* Switches the forwarding of this node's requests to the leader on or off: see rlog_forward(). */
void rlog_server_forward(struct rlog_server *s, bool on);
/* Ends `sync` once everything that was committed before this call is delivered: see rlog_sync(). `done` is always called. */
void rlog_server_sync(struct rlog_server *s, struct rlog_sync *sync);
/* Returns the time until which rlog_sync() has nothing to wait for, unless an event comes first; 0 if it must wait now. */
uint64_t rlog_server_synced_until(const struct rlog_server *s);
bool rlog_server_may_have_successor(
	const struct rlog_server *s);				 /* see rlog_may_have_successor() */
uint64_t rlog_server_members_index(const struct rlog_server *s); /* see rlog_members_index() */
void rlog_server_resume(struct rlog_server *s);
uint64_t rlog_server_delivered(const struct rlog_server *s); /* the last entry */

/* Sets whether this node prefers to be a standby, without a vote: see rlog_stand_by(). */
void rlog_server_stand_by(struct rlog_server *s, bool stands_by);

/* Sends a note to node `id`. Returns as rlog_tell(). */
int rlog_server_tell(struct rlog_server *s, uint64_t id, const struct rlog_note *note);
/* Do notes reach member `id` through the leader, because they may not reach it directly? */
bool rlog_server_is_relayed(const struct rlog_server *s, uint64_t id);
/* Reports that a note makes member `id` wait for entry `index`: see rlog_post_naming(). Only a leader heeds it. */
void rlog_server_named(struct rlog_server *s, uint64_t id, uint64_t index);

/* Begin to hand leadership to `id` (0: the most up-to-date voter). 0, -EALREADY (not the leader),
 * -ENOENT (no such other voter), -EBUSY (a transfer is on its way), -EHOSTUNREACH (it does not answer). It
 * ends when the view says that another node leads, when the target falls silent, or after timeout_ms.
 * Submissions wait for it for an election timeout at a time, and at most half of the time. */
int rlog_server_transfer(struct rlog_server *s, uint64_t id, unsigned timeout_ms);
/* Returns what has ended the last transfer of leadership: -EHOSTUNREACH or -ETIMEDOUT. 0 if it is under way, or has
 * succeeded. */
int rlog_server_transfer_result(const struct rlog_server *s);

/* Make node `id` at `address` a standby (it is promoted by itself later), or change the address of
 * a member. A member that has the address and is gone is removed before. 0: the change is entry `*index` of term
 * `*term`; -EALREADY: it is so, committed; -EAGAIN: not the leader, or busy; -EADDRINUSE; -ENFILE: too many
 * members. */
int rlog_server_add(struct rlog_server *s, uint64_t id, const char *address, uint64_t *index,
		    uint64_t *term);
/* Take member `id` out. 0: by entry `*index` of term `*term`; else as rlog_remove() says, or -EAGAIN: busy. */
int rlog_server_remove(struct rlog_server *s, uint64_t id, struct rlog_quorum *left,
		       uint64_t *index, uint64_t *term);

/* Sets the number of voters that the cluster wants (0: no number), by entry `*index` of term `*term`. Returns 0, -EALREADY
 * (this node does not lead), -EAGAIN (busy) or -EINVAL. */
int rlog_server_want_voters(struct rlog_server *s, unsigned voters, uint64_t *index,
			    uint64_t *term);

/* The image of a snapshot at `index`, to be stored (rlog_snapshot_store(), on any thread) and then given
 * to rlog_server_snapshot(). 0, -EINVAL (not delivered yet, or in front of the newest), -errno. */
int rlog_server_image(struct rlog_server *s, uint64_t index, const struct rlog_buf *payload,
		      struct rlog_buf **image);
/* Makes `image` the log's snapshot, and compacts the log down to `keep_bytes`. The image must be the last that was stored.
 * Returns 0 or -errno. */
int rlog_server_snapshot(struct rlog_server *s, struct rlog_buf *image, uint64_t keep_bytes);
/* Stores and installs the leader's snapshot after a snapshot transfer: see rlog_install(). Not while rlog_server_writing(),
 * nor while a spare segment is being made. */
int rlog_server_install(struct rlog_server *s, struct rlog_disk *d, struct rlog_buf *image,
			const struct rlog_buf *payload);

void rlog_server_turn(struct rlog_server *s);
void rlog_server_deliver(struct rlog_server *s);

/* ---- what is known ------------------------------------------------------------------------ */

bool rlog_server_has_deliveries(const struct rlog_server *s);
bool rlog_server_writing(const struct rlog_server *s);
/* Two hashes that change with rlog_server_status(): the first with its indexes, and the second with the rest. Neither covers
 * which members are connected, or how far behind they are. */
uint64_t rlog_server_advanced(const struct rlog_server *s);
uint64_t rlog_server_moved(const struct rlog_server *s);
void rlog_server_status(struct rlog_server *s, struct rlog_status *out);
/* Updates only what changes with every entry, in a status that is otherwise current. Calls nobody back. */
void rlog_server_progress(const struct rlog_server *s, struct rlog_status *status);
/* The members as of the newest configuration in the log; returns their count. */
unsigned rlog_server_members(const struct rlog_server *s, struct rlog_member out[RLOG_MEMBERS_MAX]);
/* The outcome of the entry of a change: 1 committed and seen here, 0 not known yet, -ECANCELED replaced. */
int rlog_server_outcome_of(const struct rlog_server *s, uint64_t index, uint64_t term);
uint64_t rlog_server_leader(const struct rlog_server *s, const char **address);
/* The level that the log needs: whoever reads less must not become a member, nor be connected to. */
unsigned rlog_server_needs(const struct rlog_server *s);
/* The first returns the format level that the cluster may write, as rlog_format_level() does. The second returns the level
 * that node `id` reads, as rlog_format_of() does. */
unsigned rlog_server_format(const struct rlog_server *s);
unsigned rlog_server_format_of(const struct rlog_server *s, uint64_t id);

#endif

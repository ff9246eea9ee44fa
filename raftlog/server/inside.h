/* A server, as the files of this folder see it, and what all of them stand on. Others (but for tests, which look
 * inside) know server.h. The thread that owns the server owns it all. */
#ifndef RAFTLOG_SERVER_INSIDE_H
#define RAFTLOG_SERVER_INSIDE_H

#include "server/server.h"

#define NEVER UINT64_MAX
#define UNPLACED UINT64_MAX /* the index of a forwarded request, or of a sync, until it is known */

/* Another node, as long as this one leads or talks to it. */
struct peer {
	uint64_t id;
	char address[RLOG_ADDRESS_MAX];
	char listens[RLOG_ADDRESS_MAX]; /* where it says that it does; empty: it said nothing */
	uint64_t heard_ms;		/* when it last sent anything; 0: never */
	uint64_t keepalive_ms;		/* when this node last said "still receiving" to it */
	uint64_t ends;			/* its log, as it said last */
	uint64_t forgot_ms;		/* since when that lacks some; 0: it does not (members.c) */
	unsigned reads;	  /* the format level that it last said it reads; 0: it said nothing */
	uint64_t missing; /* the first entry that its owner's files lack; 0: it said nothing */
	bool stands_by;	  /* it wants no vote, as it said last: members.c */
	uint16_t zone;	  /* the same; 0: it said none */
	/* Entries that libraft believes sent and that wait for room: [prev + 1, prev + count] of
	 * `term`, or one empty message when count is 0. */
	bool pending;
	uint64_t term, prev, count;
	/* while this node leads */
	uint64_t acknowledged_ms; /* when it last answered in this term; 0: never */
	uint64_t submitted;	  /* entries that it forwarded */
	uint64_t awaits, told;	  /* the last entry that it waits for; that it knows about: commits.c */
	struct rlog_question question; /* serial 0: none is open */
	/* see send.c */
	bool is_held;			 /* the pending range waits for a batch */
	uint64_t batch_ms, exempt_ms;	 /* it may wait until the first, but not before the second */
	uint64_t matched, matched_order; /* its match index, and which answer brought that */
};

TAILQ_HEAD(queue, rlog_request);

struct rlog_server {
	struct raft raft;
	struct rlog_log *log;
	struct rlog_server_io io;
	struct rlog_callbacks cb;
	void *ctx;
	char address[RLOG_ADDRESS_MAX];
	uint64_t id, now;
	unsigned seed, heartbeat_ms, election_timeout_ms, commit_timeout_ms;
	char failure[RLOG_ERRMSG_SIZE]; /* empty: none */
	uint64_t raft_rests_until_ms;	/* libraft gets no timeout before; see server.c */

	/* leadership, as last looked at */
	uint64_t led_term;	/* the term this server leads, or 0 */
	uint64_t barrier_index; /* the first entry of led_term */
	uint64_t led_since_ms;
	uint64_t put_off_ms;   /* see rlog_server_awaits_change(); 0: never */
	struct rlog_view view; /* as last told */
	unsigned view_needs;   /* the level that the log needed then */

	/* requests */
	struct queue waiting;	/* not given to Raft yet, in the order of arrival */
	struct queue in_flight; /* given to Raft: terms never fall along the queue */
	uint64_t arrived;	/* the `order` of the latest request */
	uint64_t submitted;	/* entries of this node that it appended as the leader */
	bool has_news;		/* a delivery may have freed requests that wait */
	uint64_t delivered;	/* the last entry handed up */
	bool stalled;		/* `deliver` said -EAGAIN */
	bool caught_up;
	uint64_t catch_up_term, catch_up_index; /* what the leader of that term had committed */

	/* log */
	bool writing, probing;	     /* the disk owes an answer to a write; to leadership.c */
	uint64_t write_ms, probe_ms; /* when that was begun */
	size_t write_bytes;
	bool is_outrun; /* the other voters have long stored what this write holds */
	bool disk_full;
	bool refusing; /* submissions, because the log has no room for them */
	uint64_t disk_retry_ms;

	/* members */
	struct peer peers[RLOG_MEMBERS_MAX + 1];
	unsigned peer_count;
	uint64_t conf_uncommitted, conf_committed; /* libraft's, as last told through io.members */
	uint64_t conf_term;			   /* of the uncommitted one */
	unsigned voters;     /* how many the cluster wants, by the newest; 0: it does not say */
	uint64_t promote_ms; /* next look at standbys */
	uint64_t mark_ms;    /* when `marks` moved last */
	uint64_t marks[2];   /* last index, now-ish and at least a second before */
	bool stands_by;	     /* this node wants no vote */
	uint16_t zone;	     /* where it stands; 0: not known */
	uint64_t replace_after_ms; /* see members.c; 0: never */
	bool transferring, transfer_fired;
	uint64_t transfer_to, transfer_until_ms;
	/* In this term, the target of a failed attempt may still take over until then. */
	uint64_t doubted_term, doubted_until_ms;
	uint64_t hold_until_ms; /* submissions wait for the transfer until then; 0: they do not */
	uint64_t rest_until_ms; /* and then go on at least until then */
	int transfer_result;	/* of the last one that ended */

	uint64_t stream; /* tells this process from earlier ones of the same node */

	/* see forward.c */
	struct {
		bool is_on;
		uint64_t last, cursor; /* sequence numbers: the highest given; the next to send */
		uint32_t round;
		uint64_t probe_ms; /* NEVER: every request of this term has its index */
	} forward;

	/* see forward.c */
	bool refuses_forwarded;
	struct {
		STAILQ_HEAD(, guest) queue;
		size_t bytes;
		struct stream *streams; /* of `term` */
		size_t stream_count;
		uint64_t term;
	} guests;

	/* see commits.c */
	struct {
		uint64_t offered;      /* the highest `stored` that this leader has sent in its term */
		uint64_t term, stored; /* the highest that the leader of `term` has sent here */
	} commits;

	/* see send.c */
	struct {
		uint64_t answers;
		uint64_t commit_index, late_ms; /* when the entry behind it is late; or NEVER */
	} thrift;

	/* see sync.c */
	struct {
		TAILQ_HEAD(, rlog_sync) calls; /* oldest first */
		uint64_t serial;	       /* of the last question */
		uint64_t ask_ms;	       /* NEVER: the last question is answered */
		uint64_t term, leader;	       /* as last looked at */
		uint64_t last, delivered;      /* indexes, as last looked at */
		uint64_t
			arriving_ms; /* since when a message arrives in pieces, after these moved; or 0 */
		bool is_unanswered;	       /* a call timed out, and no leader has answered since */
		bool is_asked;		       /* some peer has a `question` */
	} sync;

	/* see leadership.c */
	struct {
		uint64_t
			at_ms; /* when this node asks for votes; NEVER: when its election timer says so */
		uint64_t term, until_ms;
		unsigned round_ms;
	} campaign;

	/* see leadership.c */
	struct {
		uint64_t term; /* that this node led, and may lead again; 0: none */
		uint64_t since_ms;
	} regain;

	/* see peers.c */
	struct {
		uint64_t missing, asked_ms; /* what the owner said, and when; 0: nothing yet */
		uint64_t marks[2],
			mark_ms; /* `delivered`, at least so many seconds ago; and when */
	} files;

	/* see leadership.c */
	struct {
		bool serves;	   /* since this node leads its files have been up to date */
		uint64_t again_ms; /* no other attempt to hand over before */
	} yield;

	/* see members.c */
	struct {
		uint64_t id, term; /* who was taken out, to be taken in again; 0: nobody */
		char address[RLOG_ADDRESS_MAX];
		uint64_t quiet_until_ms;
	} amnesia;

	/* formats: see format.c */
	unsigned reads;	     /* the level that this node reads */
	unsigned format_limit; /* see rlog_server_limit_format(); 0: none */
	uint64_t too_old_ms; /* no line about that before */

	struct rlog_allowance lead_lines;
	/* see refuse.c */
	struct {
		uint64_t first,
			since_ms;     /* the term when this server was started, and when that was */
		uint64_t led, leader; /* the last term of which it knows who leads it, and who */
	} terms;
	struct {
		uint64_t count, untold; /* messages; of them those that no line tells of yet */
		uint64_t quiet_until_ms;
	} refusals;

	/* scratch, reused */
	struct raft_entry *entries;
	struct rlog_record *records;
	size_t scratch_count;
};

/* Make room for `count` of `entries` and of `records`. 0 or -ENOMEM. */
int rlog_server_scratch(struct rlog_server *s, size_t count);
void rlog_server_log(struct rlog_server *s, char level, const char *fmt, ...)
	__attribute__((format(printf, 3, 4)));
/* The same of who leads, which may change several times a second where it follows the writers. */
void rlog_server_log_lead(struct rlog_server *s, char level, const char *fmt, ...)
	__attribute__((format(printf, 3, 4)));
bool rlog_server_failed(const struct rlog_server *s);
bool rlog_server_leads(const struct rlog_server *s);
bool rlog_server_ready(const struct rlog_server *s); /* leads, and has delivered its barrier */
uint64_t rlog_server_term_of(const struct rlog_server *s, uint64_t index); /* 0: no such entry */

/* ---- peers.c ---- */

/* The peer `id`, made when it is not known; its address follows `address`. NULL when there is no
 * room for one more, which only strangers can bring about. */
struct peer *rlog_server_peer(struct rlog_server *s, uint64_t id, const char *address);
/* The peer that is member `id`, or NULL. */
struct peer *rlog_server_member(struct rlog_server *s, uint64_t id);
/* The leader that this node follows, if that reads RLOG_FORMAT_DELEGATIONS; else NULL. */
const struct peer *rlog_server_followed(const struct rlog_server *s);
/* How much of the log it has; 0 where this node does not lead. */
uint64_t rlog_server_match(const struct rlog_server *s, uint64_t id);
/* Within the election timeout. */
bool rlog_server_heard(const struct rlog_server *s, uint64_t id);
/* Where it listens, by its own word, else by the list; "": it is no member. */
const char *rlog_server_place_of(const struct rlog_server *s, uint64_t id);
/* Has its log lacked for an election timeout what it had acknowledged? See members.c. */
bool rlog_server_forgot(const struct rlog_server *s, uint64_t id);
/* Has this node led for so long that whoever answers its heartbeats was heard? */
bool rlog_server_knows_who_answers(const struct rlog_server *s);
bool rlog_server_sole_voter(const struct rlog_server *s);
/* This follower knows of no leader any more, so it may vote for another. */
void rlog_server_forget_leader(struct rlog_server *s);
/* Called after every step: notices a membership that came with an entry, or left with one. */
void rlog_server_members_changed(struct rlog_server *s);

/* How far the owners' files are. */

/* The first entry that this node's files lack, as of a moment ago; 0: its owner does not say. */
uint64_t rlog_server_missing(struct rlog_server *s);
/* The same of a member, or what its log lacks where it does not say. */
uint64_t rlog_server_missing_of(const struct rlog_server *s, uint64_t id);
/* Have this node's files been behind for a while? */
bool rlog_server_is_behind(struct rlog_server *s);
/* The same, when that was last looked at. */
bool rlog_server_was_behind(const struct rlog_server *s);

/* ---- format.c ---- */

/* May an entry of this level be appended, as far as is known of the members? On the leader. */
bool rlog_server_format_allowed(const struct rlog_server *s, unsigned level);
/* The log gets an entry of this level: it needs the level from now on, durably. False: it could not be noted,
 * and the server has failed. */
bool rlog_server_format_raise(struct rlog_server *s, unsigned level);
/* Should this node raise the log to rlog_server_format() now? */
bool rlog_server_format_is_due(const struct rlog_server *s);
/* Put this node's levels into a message. */
void rlog_server_format_stamp(const struct rlog_server *s, struct rlog_message *m);
/* Can this peer be sent entries? */
bool rlog_server_format_may_send(const struct rlog_server *s, const struct peer *p);
/* A message of `p` has come. False: this node must not look at it. */
bool rlog_server_format_receive(struct rlog_server *s, struct peer *p,
				const struct rlog_message *m);

/* ---- refuse.c ---- */

/* A word on what is wrong with the message of node `from`; NULL: it can be. */
const char *rlog_server_refusal(struct rlog_server *s, uint64_t from, const struct rlog_message *m);
/* Count it; one line a minute says how many there were, and tells of the last. */
void rlog_server_refuse(struct rlog_server *s, uint64_t from, const struct rlog_message *m,
			const char *why);
/* Can elections have led to that term by now? */
bool rlog_server_term_can_be(const struct rlog_server *s, uint64_t term);
/* Node `id` leads the term that this server is in. */
void rlog_server_note_leader(struct rlog_server *s, uint64_t id);

/* ---- send.c ---- */

/* A message as libraft has it, and as it goes over the wire. */

/* False: it is no message that is translated as it is: AppendEntries carries entries (send.c, receive.c), and of a
 * snapshot the receiver hears only that it needs one (snapshot.c). */
bool rlog_server_from_wire(const struct rlog_message *m, struct raft_message *message);

/* Thrifty replication: a busy leader sends each entry at once to the fastest majority, and to the others in batches. */

/* Somebody on `p` waits for entries: nothing is held back from it for a while. */
void rlog_server_thrift_exempt(struct rlog_server *s, struct peer *p);
/* libraft has taken an AppendEntries result of `p`. */
void rlog_server_thrift_answered(struct rlog_server *s, struct peer *p);
/* When the range that is held back from `p` is due, in ms; NEVER: none is held back. */
uint64_t rlog_server_thrift_deadline(const struct rlog_server *s, const struct peer *p);

/* A message of libraft's, to be sent now. */
void rlog_server_send(struct rlog_server *s, const struct raft_message *message);
/* Tell the leader, `from`, that this node lives, and take it for a sign of life too. */
void rlog_server_keepalive(struct rlog_server *s, uint64_t from, const char *address);
/* Stamps a message and queues it, unless this node owes its disk the term or the vote. */
void rlog_server_post(struct rlog_server *s, const struct peer *p, struct rlog_message *m);
/* Sends what send.c has held back from `p`, if anything. */
void rlog_server_send_held(struct rlog_server *s, struct peer *p);
/* The same for all peers whose batch is due. */
void rlog_server_send_turn(struct rlog_server *s);

/* ---- step.c ---- */

/* One event through libraft. `entries` and `records` run in parallel and are what the event carries.
 * Returns libraft's code; `*took_entries` says whether entries were staged. */
int rlog_server_step(struct rlog_server *s, struct raft_event *event,
		     const struct raft_entry *entries, const struct rlog_record *records,
		     bool *took_entries);
/* Submit records[0 .. count) of the scratch, whose type and buf are set. 0, or -EAGAIN when this
 * server may not append now. */
int rlog_server_submit_records(struct rlog_server *s, size_t count, uint64_t *first_index);
/* This follower has learned outside libraft that its log is committed up to `index`. */
void rlog_server_commit(struct rlog_server *s, uint64_t index);
/* Make libraft's term and vote durable. */
void rlog_server_save_meta(struct rlog_server *s);
/* libraft's timer has run out. */
void rlog_server_timeout(struct rlog_server *s);
/* This node, which does not lead and has stored all its entries, asks who would vote for it: now, not when its
 * election timer says so. */
void rlog_server_stand(struct rlog_server *s);

/* ---- commits.c ---- */

/* On the leader: member `id`, or every member if that is 0, waits for entry `index`. */
void rlog_server_await_commit(struct rlog_server *s, uint64_t id, uint64_t index);
/* On the leader: the highest index that any member may have delivered. */
uint64_t rlog_server_read_index(const struct rlog_server *s);
/* On the leader: completes `notice` with how far the log is committed, and sends it. */
void rlog_server_tell_commit(struct rlog_server *s, struct peer *p, struct rlog_committed notice);
/* Handles a COMMITTED of the node that this one follows. */
void rlog_server_commit_told(struct rlog_server *s, const struct rlog_committed *notice);
/* The leader tells the members that wait. A follower commits what it has stored meanwhile. */
void rlog_server_commits_turn(struct rlog_server *s);

/* ---- leadership.c ---- */

/* A disk that does not answer. */

/* Does it owe this node an answer for longer than any that works? */
bool rlog_server_disk_hangs(const struct rlog_server *s);

/* Handing leadership over. */

/* Begin, go on with, or end a transfer. */
void rlog_server_transfer_turn(struct rlog_server *s);
uint64_t rlog_server_transfer_deadline(const struct rlog_server *s); /* of one under way */
bool rlog_server_holds_submissions(const struct rlog_server *s);

/* A leader whose process has ended is succeeded at once. */

/* Ask for votes, if it is time to. */
void rlog_server_campaign_turn(struct rlog_server *s);
/* When rlog_server_campaign_turn() has something to do; NEVER: nothing, or a write has to end before. */
uint64_t rlog_server_campaign_deadline(const struct rlog_server *s);
/* Another node, whose log ends with this entry, has asked for this node's vote. */
void rlog_server_campaign_asked(struct rlog_server *s, uint64_t last_term, uint64_t last_index);

/* A leader that lost its majority leads on when that is back. */

/* Lead the term again that this node led, if it may, and if a majority is heard. */
void rlog_server_regain(struct rlog_server *s);

/* Hand leadership over, if this node has it, cannot serve, and another can. To be called every now and then. */
void rlog_server_yield_tick(struct rlog_server *s);

/* ---- write.c ---- */

void rlog_server_start_write(struct rlog_server *s);
/* The disk is full: somebody with space should lead. */
void rlog_server_disk_full(struct rlog_server *s);

/* ---- requests.c ---- */

/* Takes `req` out of `q` and calls its `done`. */
void rlog_server_end_request(struct queue *q, struct rlog_request *req, enum rlog_outcome outcome);
/* Is forwarding switched on, and does the log's level allow it? */
bool rlog_server_forwards(const struct rlog_server *s);
/* Must new requests wait, because an earlier one of a past term may have to be submitted again? */
bool rlog_server_awaits_old_term(const struct rlog_server *s);
/* Can this leader append records of so many bytes now? Returns 0, -EAGAIN (perhaps later) or -ENOSPC. */
int rlog_server_room_for(struct rlog_server *s, uint64_t bytes);
/* Those that wait go to libraft, or to whoever knows better, or stay until there is a leader. */
void rlog_server_submit_waiting(struct rlog_server *s);
void rlog_server_expire(struct rlog_server *s);
void rlog_server_end_all(struct rlog_server *s);
/* Entries up to `index` will not be delivered: whether they are those of requests nobody will tell. */
void rlog_server_end_passed_over(struct rlog_server *s, uint64_t index);
/* The request that made entry (index, term), unlinked, or NULL. `*behind` is where it was. */
struct rlog_request *rlog_server_take(struct rlog_server *s, uint64_t index, uint64_t term,
				      struct rlog_request **behind);
/* It stays in flight, where it was. */
void rlog_server_put_back(struct rlog_server *s, struct rlog_request *behind,
			  struct rlog_request *req);
/* Entry (index, term) is committed and delivered: end what can never commit any more, or submit it again. */
void rlog_server_refuse_dead(struct rlog_server *s, uint64_t index, uint64_t term);

/* ---- forward.c ---- */

/* Sends the leader what it has lost, and then the requests that wait. */
void rlog_server_forward_turn(struct rlog_server *s);
/* Handles a FORWARD_RESULT of node `from`. */
void rlog_server_forward_answered(struct rlog_server *s, uint64_t from,
				  const struct rlog_forward_result *result);
/* The barrier at `index`, of `len` bytes, is being delivered. If it is the tag of a request of this node, that request
 * learns its index. Returns 0, or -errno if the log cannot be read. */
int rlog_server_forward_barrier(struct rlog_server *s, uint64_t index, size_t len);

/* The leader's side of forwarding: it appends the entries of other members. */

/* Queues a FORWARD of node `from`, with a reference of its own to the entry. */
void rlog_server_guest_arrived(struct rlog_server *s, uint64_t from,
			       const struct rlog_forward *forward);
/* Appends, answers or drops what is queued, as far as that is possible now. */
void rlog_server_guests_turn(struct rlog_server *s);
void rlog_server_guests_free(struct rlog_server *s);

/* ---- sync.c ---- */

/* Handles a SYNC of member `p`. */
void rlog_server_sync_asked(struct rlog_server *s, struct peer *p, const struct rlog_question *q);
/* Handles a COMMITTED of the node that this one follows. */
void rlog_server_sync_answered(struct rlog_server *s, const struct rlog_committed *notice);
/* Asks the leader for the calls that have no index yet. */
void rlog_server_sync_turn(struct rlog_server *s);
/* A piece of a large message has arrived from the leader. The calls wait while the node makes progress. */
void rlog_server_sync_arriving(struct rlog_server *s);
/* Ends the calls whose index is delivered, or whose time is over. */
void rlog_server_sync_settle(struct rlog_server *s);
uint64_t rlog_server_sync_deadline(const struct rlog_server *s);
/* Ends all calls with -EIO. */
void rlog_server_sync_end(struct rlog_server *s);

/* ---- members.c ---- */

/* Which role a member is to have. */

/* This node leads. The RAFT_ role that the member should have by now; its present one, where that is right. */
int rlog_server_role_due(const struct rlog_server *s, const struct raft_server *member);

/* Changes of who belongs to the cluster. */

/* Promote a standby, or follow a node's new address. */
void rlog_server_members_tick(struct rlog_server *s);
/* Was a member's removal put off a moment ago, which this node can make once it has led for long enough? */
bool rlog_server_awaits_change(const struct rlog_server *s);

/* This node leads, and the member `p` has answered so. */
void rlog_server_note_end(struct rlog_server *s, struct peer *p,
			  const struct raft_append_entries_result *result);
/* Take one that forgot out, or in again. True: something of that is still to be done. */
bool rlog_server_amnesia_tick(struct rlog_server *s);

/* ---- start.c ---- */

int rlog_server_core(struct rlog_server *s,
		     char errmsg[RLOG_ERRMSG_SIZE]); /* libraft, before its start */
int rlog_server_start(struct rlog_server *s, char errmsg[RLOG_ERRMSG_SIZE]);

/* ---- snapshot.c ---- */

void rlog_server_needs_state(struct rlog_server *s, uint64_t from, const char *address,
			     const struct rlog_message *m);

/* ---- receive.c ---- */



#endif

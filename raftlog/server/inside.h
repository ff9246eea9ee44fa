/* The inside of a Raft server, for the files of this folder and for tests. Other code uses server.h.
 *
 * The thread that owns the server owns all of it. Each part of the struct names the file that explains it. The functions
 * follow in the order of their files: a file calls only those above it. deliver.c, receive.c and server.c come last.
 */
#ifndef RAFTLOG_SERVER_INSIDE_H
#define RAFTLOG_SERVER_INSIDE_H

#include "server/overrides.h"
#include "server/server.h"

#define NEVER UINT64_MAX
#define UNPLACED UINT64_MAX /* the index of a forwarded request, or of a sync, until it is known */

/* In what a peer's log has differed from this node's (contradiction.c). */
enum contradiction { CONTRADICTS_NOTHING, CONTRADICTS_TERM, CONTRADICTS_PAYLOAD };

/* Another node that this one talks to. */
struct peer {
	uint64_t id;
	char address[RLOG_ADDRESS_MAX];
	uint64_t heard_ms;     /* its last message of any kind; 0: never */
	uint64_t spoke_ms;     /* its last message after a silence; 0: it asks for votes */
	uint64_t voted_ms;     /* its last answer to a request for a vote or pre-vote; 0: never */
	uint64_t keepalive_ms; /* when this node last told it that a message is still arriving */
	enum contradiction contradicts;

	/* The peer's last report about itself. Zero or empty: it has reported nothing. */
	char listens[RLOG_ADDRESS_MAX];
	uint64_t ends;	  /* the last index of its log */
	unsigned reads;	  /* the format level that it reads */
	uint64_t missing; /* the first entry that its files lack */
	bool stands_by;	  /* it wants no vote */
	uint16_t zone;

	/* Entries that libraft believes sent and that wait for room: [prev + 1, prev + count] of
	 * `term`, or one empty message when count is 0. */
	bool pending;
	uint64_t term, prev, count;
	uint64_t
		sent; /* the last entry that the connection has taken in `term`; 0: it may be lost */

	/* While this node leads. */
	uint64_t acknowledged_ms; /* its last answer in this term; 0: none */
	uint64_t forgot_ms;    /* since when its log lacks acknowledged entries; 0: it lacks none */
	uint64_t submitted;    /* entries that it forwarded */
	uint64_t awaits, told; /* the last entry that it waits for; that it knows to be committed */
	struct rlog_question question; /* serial 0: none is open */

	/* Thrifty replication. */
	bool is_held;		      /* the pending range waits for a batch */
	uint64_t batch_ms, exempt_ms; /* it may wait until the first, but not before the second */
	uint64_t matched, matched_order; /* its match index, and which answer brought that */

	/* notes.c */
	uint64_t note_stream, note_number;	 /* of its last note */
	uint64_t former_stream, former_until_ms; /* of its previous process */
	uint64_t relayed_until_ms;

	/* pace.c */
	bool has_echoed; /* since this node's last ping; then the next two are current */
	uint32_t trip_ms, majority_trip_ms; /* from this node to it; from it to a majority */
	uint32_t write_ms; /* its longest write before its last report; 0: it has not reported */
	uint32_t packets, retransmitted; /* sent to it when `is_lossy` was last judged */
	bool is_lossy;			 /* the link to it loses many packets */
	uint64_t avoided_until_ms;	 /* it has been too slow as the leader */
	unsigned yields;		 /* how often */
};

/* The leader's times against those of the other voters, summed over a period. */
struct comparison {
	uint64_t until_ms, own_ms, others_ms;
	unsigned samples, slow_samples;
	unsigned slow_periods; /* in a row, before this one */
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
	uint64_t stream; /* distinguishes this process from earlier ones of the same node */
	char failure[RLOG_ERRMSG_SIZE]; /* empty: none */

	/* server.c */
	struct {
		unsigned seed, heartbeat_ms, election_timeout_ms, commit_timeout_ms;
		unsigned shorter_by_ms;	      /* a member's election timeout is so much shorter */
		uint64_t promised_until_ms;   /* see `promise_ms` of struct rlog_config */
		uint64_t raft_rests_until_ms; /* libraft gets no timeout before this */
		uint64_t woke_ms;	      /* the end of the last long gap between turns, or 0 */
	} timing;
	struct {
		bool is_on;
		uint64_t barred_term; /* in which a member has not waited for the slow heartbeat */
	} rest;

	/* base.c: reused by every step that carries entries */
	struct {
		struct raft_entry *entries;
		struct rlog_record *records;
		size_t count;
	} scratch;
	struct {
		uint64_t index, term;
		uint32_t hash;
	} hashed; /* the last result of rlog_server_hash_of(), which each heartbeat may need */

	/* peers.c */
	struct peer peers[RLOG_MEMBERS_MAX + 1];
	unsigned peer_count;
	struct {
		uint64_t missing;  /* the owner's last answer; 0: none yet */
		uint64_t asked_ms; /* when it was asked */
		uint64_t marks[2]; /* the delivered index: recently, and at least a second before */
		uint64_t mark_ms;
	} files;

	/* format.c */
	struct {
		unsigned reads; /* the level that this node reads */
		unsigned limit; /* see rlog_server_limit_format(); 0: none */
		struct rlog_allowance too_old_lines;
	} format;

	/* refuse.c */
	struct {
		uint64_t first_term, first_ms; /* the term at this server's start, and the time */
		uint64_t count;		       /* of refused messages */
		struct rlog_allowance lines;
	} refusals;

	/* send.c */
	struct {
		uint64_t answers;
		uint64_t commit_index, late_ms; /* when the entry after it is late; or NEVER */
	} thrift;

	/* step.c: leadership, as of the last step */
	struct {
		uint64_t term;		/* that this server leads, or 0 */
		uint64_t barrier_index; /* the first entry of that term */
		uint64_t since_ms;
		uint64_t served_term; /* the last in which its files were up to date */
		uint64_t yield_ms;    /* it makes no other attempt to yield before this */
		uint64_t known_term,
			known_id; /* the last term whose leader is known, and that leader */
		struct rlog_allowance lines;
	} lead;

	/* commits.c */
	struct {
		uint64_t offered; /* the highest `stored` that this leader has sent in its term */
		uint64_t term, stored; /* the highest that the leader of `term` has sent here */
	} commits;

	/* notes.c */
	struct {
		uint64_t sent;	  /* the number of the last note */
		uint64_t ping_ms; /* when the connections are checked next */
	} notes;

	/* pace.c */
	struct pace {
		uint64_t term, last;	  /* as of the last turn */
		uint64_t index, began_ms; /* the entry that is being timed, or 0 */
		uint64_t write_ms; /* a slow write, until the voters have reported theirs; or 0 */
		uint64_t lost_ms; /* by how much the slow writes in a row have exceeded the limit */
		uint64_t stalls_fade_ms; /* when the stalls by lost packets will be forgotten */
		bool owes_survey;
		struct comparison disk, links;
	} pace;

	/* leadership.c */
	struct {
		bool is_on;
		bool fired;  /* the target has been told to start an election */
		uint64_t to; /* 0: any voter */
		uint64_t until_ms;
		uint64_t hold_until_ms; /* submissions wait until then; 0: they do not wait */
		uint64_t rest_until_ms; /* and then continue at least until then */
		int result;		/* of the last transfer that ended */
		/* In this term, the target of a failed attempt may still take over until then. */
		uint64_t doubted_term, doubted_until_ms;
		uint64_t offered_term; /* the term that a leader has last told this node to win */
	} transfer;
	struct {
		uint64_t at_ms; /* when to ask for votes; NEVER: at the election timeout */
		uint64_t term, until_ms;
		unsigned round_ms;
	} campaign;
	struct {
		uint64_t term; /* that this node led, and may lead again; 0: none */
		uint64_t since_ms;
	} regain;

	/* write.c, and the probes of leadership.c */
	struct {
		bool writing, probing;	     /* the disk owes an answer */
		uint64_t write_ms, probe_ms; /* since when */
		size_t write_bytes;
		uint64_t longest_ms; /* of the writes since the last report of pace.c */
		bool is_outrun;	     /* the other voters have long stored what this write holds */
		bool is_full;
		bool refusing; /* submissions, because the log has no room for them */
		uint64_t retry_ms;
		struct rlog_log_next next; /* the segment that `writing` may stand for */
	} disk;

	/* requests.c */
	struct {
		struct queue waiting;	/* not given to Raft yet, in the order of arrival */
		struct queue in_flight; /* given to Raft: terms never fall along the queue */
		uint64_t arrived;	/* the `order` of the latest request */
		uint64_t submitted;	/* entries of this node that it appended as the leader */
		bool has_news;		/* a delivery or a note has left work for a turn */
	} requests;

	/* forward.c: as the origin, and as the leader */
	struct {
		bool is_on;
		uint64_t last, cursor; /* sequence numbers: the highest given; the next to send */
		uint32_t round;
		uint64_t probe_ms; /* NEVER: every request of this term has its index */
	} forward;
	struct {
		bool are_refused;
		STAILQ_HEAD(, guest) queue;
		size_t bytes;
		struct stream *streams; /* of `term` */
		size_t stream_count;
		uint64_t term;
	} guests;

	/* sync.c */
	struct {
		TAILQ_HEAD(, rlog_sync) calls; /* oldest first */
		uint64_t serial;	       /* of the last question */
		uint64_t ask_ms;	       /* NEVER: the last question is answered */
		uint64_t term, leader;	       /* as last seen */
		uint64_t last, delivered;      /* indexes, as last seen */
		uint64_t arriving_ms; /* since when a message arrives without moving them; or 0 */
		bool is_unanswered;   /* a call timed out, and no leader has answered since */
		bool is_asked;	      /* some peer has a `question` */
	} sync;

	/* members.c */
	struct {
		uint64_t uncommitted,
			committed;  /* libraft's indexes, as last told through io.members */
		uint64_t term;	    /* of the uncommitted membership */
		unsigned voters;    /* the configured number; 0: none is configured */
		uint64_t review_ms; /* when the leader next checks roles and addresses */
		uint64_t marks[2];  /* the last index: recently, and at least a second before */
		uint64_t mark_ms;
		bool stands_by;		   /* this node wants no vote */
		bool is_tiebreaker;	   /* it does not keep the lead */
		uint16_t zone;		   /* of this node; 0: unknown */
		uint64_t replace_after_ms; /* 0: a silent voter is never replaced */
		struct {
			uint64_t id,
				term; /* the member that was removed to be added again; 0: none */
			char address[RLOG_ADDRESS_MAX];
			uint64_t quiet_until_ms;
		} amnesia;
	} members;

	/* deliver.c */
	struct {
		uint64_t index; /* the last delivered entry */
		bool stalled;	/* `deliver` returned -EAGAIN */
		bool caught_up;
		uint64_t catch_up_term,
			catch_up_index; /* what the leader of that term had committed */
		struct rlog_view view;	/* as last told */
		uint64_t last_leader;	/* of the last view that had one */
		unsigned view_needs;	/* the level that the log needed then */
	} delivery;
};

/* ---- base.c ---- */

/* Makes room for `count` entries and records in the scratch. Returns 0 or -ENOMEM. */
int rlog_server_scratch(struct rlog_server *s, size_t count);
void rlog_server_log(struct rlog_server *s, char level, const char *fmt, ...)
	__attribute__((format(printf, 3, 4)));
/* Logs a change of leadership. These lines are limited, because leadership may follow the writers. */
void rlog_server_log_lead(struct rlog_server *s, char level, const char *fmt, ...)
	__attribute__((format(printf, 3, 4)));
bool rlog_server_failed(const struct rlog_server *s);
bool rlog_server_leads(const struct rlog_server *s);
bool rlog_server_ready(const struct rlog_server *s); /* leads, and has delivered its barrier */
uint64_t rlog_server_term_of(const struct rlog_server *s, uint64_t index); /* 0: no such entry */
/* The hash of a payload, never 0. It is part of the protocol. */
uint32_t rlog_server_hash(const struct rlog_buf *buf);
/* The hash of the payload of the entry with that index and term; 0 if the log lacks it, or cannot be read. */
uint32_t rlog_server_hash_of(struct rlog_server *s, uint64_t index, uint64_t term);
/* Must this node stay out of elections? See `abstains` in struct rlog_server_io. */
bool rlog_server_abstains(const struct rlog_server *s);

/* ---- peers.c ---- */

/* Finds or adds the peer `id`, and sets its address. Returns NULL if the address is too long or the table is full. */
struct peer *rlog_server_peer(struct rlog_server *s, uint64_t id, const char *address);
/* Returns the peer `id`, or NULL. */
const struct peer *rlog_server_find(const struct rlog_server *s, uint64_t id);
/* Returns the peer `id` if it is a member, else NULL. */
struct peer *rlog_server_member(struct rlog_server *s, uint64_t id);
/* Returns the leader that this node follows, or NULL. */
const struct peer *rlog_server_followed(const struct rlog_server *s);
/* Returns the member's match index; 0 if this node does not lead. */
uint64_t rlog_server_match(const struct rlog_server *s, uint64_t id);
/* Was the node heard within the election timeout? */
bool rlog_server_heard(const struct rlog_server *s, uint64_t id);
/* On a leader: the latest time since which a majority has answered in this term. 0: none has. NEVER: it is alone. */
uint64_t rlog_server_majority_ms(const struct rlog_server *s);
/* Returns the address that the node reported, else the one in the membership, else "". */
const char *rlog_server_place_of(const struct rlog_server *s, uint64_t id);
/* Has the node's log lacked acknowledged entries for an election timeout? */
bool rlog_server_forgot(const struct rlog_server *s, uint64_t id);
/* Has this node led long enough to have heard every member that answers heartbeats? */
bool rlog_server_knows_who_answers(const struct rlog_server *s);
bool rlog_server_sole_voter(const struct rlog_server *s);
/* Call after every step. Notices a membership that an entry has added or a truncation has removed. */
void rlog_server_members_changed(struct rlog_server *s);
/* Returns the first entry that this node's files lacked a moment ago; 0 if the owner does not report it. */
uint64_t rlog_server_missing(struct rlog_server *s);
/* Returns the first entry that the files of member `id` lack. Without a report, returns the first that its log lacks. */
uint64_t rlog_server_missing_of(const struct rlog_server *s, uint64_t id);
/* Does the owner think that member `id` would be a good leader? True if it has no callback `suits_as_leader`. */
bool rlog_server_suits_as_leader(const struct rlog_server *s, uint64_t id);
/* Have this node's files lagged behind its log for a while? rlog_server_was_behind() gives the last answer, without asking
 * the owner again. */
bool rlog_server_is_behind(struct rlog_server *s);
bool rlog_server_was_behind(const struct rlog_server *s);

/* ---- format.c ---- */

/* May the leader append an entry of this level, as far as it knows the members? */
bool rlog_server_format_allowed(const struct rlog_server *s, unsigned level);
/* Records durably that the log needs this level. Returns false if the server has failed to. */
bool rlog_server_format_raise(struct rlog_server *s, unsigned level);
/* Should this node raise the log to rlog_server_format() now? */
bool rlog_server_format_is_due(const struct rlog_server *s);
/* Puts this node's levels into a message. */
void rlog_server_format_stamp(const struct rlog_server *s, struct rlog_message *m);
/* Can this peer read the log's entries? */
bool rlog_server_format_may_send(const struct rlog_server *s, const struct peer *p);

/* ---- format_check.c ---- */

/* Notes the levels in a message of `p`. Returns false if this node must ignore the message. */
bool rlog_server_format_receive(struct rlog_server *s, struct peer *p,
				const struct rlog_message *m);

/* ---- refuse.c ---- */

/* Returns what is wrong with the message of node `from`, or NULL. */
const char *rlog_server_refusal(struct rlog_server *s, uint64_t from, const struct rlog_message *m);
/* Counts a refused message, and logs one a minute. */
void rlog_server_refuse(struct rlog_server *s, uint64_t from, const struct rlog_message *m,
			const char *why);
/* Can elections have led to that term by now? */
bool rlog_server_term_can_be(const struct rlog_server *s, uint64_t term);
/* Records that node `id` leads the current term. */
void rlog_server_note_leader(struct rlog_server *s, uint64_t id);

/* ---- send.c ---- */

/* Sends a message of libraft's. */
void rlog_server_send(struct rlog_server *s, const struct raft_message *message);
/* Resets the election timer, and tells the leader `from` that this node is alive. */
void rlog_server_keepalive(struct rlog_server *s, uint64_t from, const char *address);
/* Stamps a message and queues it, unless this node owes its disk the term or the vote. */
void rlog_server_post(struct rlog_server *s, const struct peer *p, struct rlog_message *m);
/* Sends the entries that thrifty replication has held back from `p`, if any. */
void rlog_server_send_held(struct rlog_server *s, struct peer *p);
/* Sends the held-back entries of every peer whose batch is due. */
void rlog_server_send_turn(struct rlog_server *s);
/* Holds no entries back from `p` for a while, because a program there waits for them. */
void rlog_server_thrift_exempt(struct rlog_server *s, struct peer *p);
/* Notes the order in which members acknowledge new entries, which decides from whom entries are held back. Call it when
 * libraft has taken an AppendEntries result of `p`. */
void rlog_server_thrift_answered(struct rlog_server *s, struct peer *p);
/* Returns when the entries that are held back from `p` are due, or NEVER. */
uint64_t rlog_server_thrift_deadline(const struct rlog_server *s, const struct peer *p);

/* ---- step.c ---- */

/* Passes one event through libraft. `entries` and `records` run in parallel and are what the event carries.
 * Returns libraft's code. Sets `*took_entries`, unless that is NULL, if entries were staged. */
int rlog_server_step(struct rlog_server *s, struct raft_event *event,
		     const struct raft_entry *entries, const struct rlog_record *records,
		     bool *took_entries);
/* Submits the first `count` records of the scratch, whose type and buf are set. Returns 0, or -EAGAIN if this
 * server may not append now. */
int rlog_server_submit_records(struct rlog_server *s, size_t count, uint64_t *first_index);
/* Advances a follower's commit index to `index`, which it has learned outside libraft. */
void rlog_server_commit(struct rlog_server *s, uint64_t index);
/* Passes the end of its timer to libraft, which then sends heartbeats, starts an election or steps down. */
void rlog_server_timeout(struct rlog_server *s);
/* Returns the ID of this follower's leader if it has been silent for too long, or else 0. Only for a follower with fixed
 * election timers: see is_patient() in step.c. */
uint64_t rlog_server_overdue_leader(const struct rlog_server *s);
/* Starts a pre-vote at once. This node must not lead, and must have stored all its entries. */
void rlog_server_stand(struct rlog_server *s);

/* ---- contradiction.c ---- */

/* Returns the commit index, or that from before a restart if it is higher. */
uint64_t rlog_server_committed(const struct rlog_server *s);
/* Must this message be refused, because it or an earlier one of `p` contradicts this node's log? Marks the log then. */
bool rlog_server_contradicts(struct rlog_server *s, struct peer *p, const struct rlog_message *m);
/* Removes the mark once this node has a leader that agrees with it. */
void rlog_server_contradiction_turn(struct rlog_server *s);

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

/* ---- pace.c ---- */

/* Have the voters other than this leader stored entry `index` on a majority of all voters' disks? */
bool rlog_server_others_have(const struct rlog_server *s, uint64_t index);
/* Handles a note of node `from`. Returns false if it is for the owner. */
bool rlog_server_pace_told(struct rlog_server *s, uint64_t from, const struct rlog_note *note);
/* Times the leader's entries. Call it in every turn, after the submissions. */
void rlog_server_pace_turn(struct rlog_server *s);
/* Notes that a write of the Raft log has taken `write_ms`. After a slow one, a leader asks the voters for their times. */
void rlog_server_pace_written(struct rlog_server *s, uint64_t write_ms);
/* If this leader is too slow, tells the voters so, sets `*reason` to a constant, and returns its successor. Otherwise 0. */
uint64_t rlog_server_pace_yield(struct rlog_server *s, const char **reason);

/* ---- notes.c ---- */

/* Handles a note: those about the pace here, and the others, from known nodes, in the owner's callback. */
void rlog_server_take_note(struct rlog_server *s, uint64_t from, const struct rlog_note *note);
/* Handles a ROUTED that has come from node `via`, or passes it on. */
void rlog_server_take_routed(struct rlog_server *s, uint64_t via, const struct rlog_message *m);
/* Looks for a way through the leader to each member whose connection does not flow. */
void rlog_server_notes_turn(struct rlog_server *s);

/* ---- leadership.c ---- */

/* Has the disk owed an answer for longer than a working disk does? */
bool rlog_server_disk_hangs(const struct rlog_server *s);
/* Continues or ends a transfer of leadership. */
void rlog_server_transfer_turn(struct rlog_server *s);
uint64_t rlog_server_transfer_deadline(const struct rlog_server *s); /* of one under way */
bool rlog_server_holds_submissions(const struct rlog_server *s);
/* Begins a campaign if this node is a voter, and its leader is overdue. Returns whether it has. */
bool rlog_server_campaign_if_overdue(struct rlog_server *s);
/* Asks for votes, if the campaign is due. */
void rlog_server_campaign_turn(struct rlog_server *s);
/* Returns when the campaign is due; NEVER if there is none, or a write has to end first. */
uint64_t rlog_server_campaign_deadline(const struct rlog_server *s);
/* Another node, whose log ends with this entry, has asked for this node's vote. */
void rlog_server_campaign_asked(struct rlog_server *s, uint64_t last_term, uint64_t last_index);
/* Resumes the term that this node led, if it may and a majority is heard. */
void rlog_server_regain(struct rlog_server *s);
/* Hands leadership over if this node cannot serve and another can. Call it at every tick. */
void rlog_server_yield_tick(struct rlog_server *s);

/* ---- write.c ---- */

void rlog_server_start_write(struct rlog_server *s);
/* Writes all that is staged, and waits. No write may be in flight. 0, -ENOSPC, -EDQUOT, or -EIO: the server has failed. */
int rlog_server_flush(struct rlog_server *s);
/* Logs that the disk is full, and hands leadership over. */
void rlog_server_disk_full(struct rlog_server *s);

/* ---- requests.c ---- */

/* Takes `req` out of `q` and calls its `done`. */
void rlog_server_end_request(struct queue *q, struct rlog_request *req, enum rlog_outcome outcome);
/* Appends `req`, whose term is set, to the requests in flight. */
void rlog_server_launch(struct rlog_server *s, struct rlog_request *req);
/* May a follower forward `req` to the leader? Forwarding must be on, or the request must ask for it. */
bool rlog_server_forwards(const struct rlog_server *s, const struct rlog_request *req);
/* Must new requests wait, because an earlier one of a past term may have to be submitted again? */
bool rlog_server_awaits_old_term(const struct rlog_server *s);
/* Can this leader append records of so many bytes now? Returns 0, -EAGAIN (perhaps later) or -ENOSPC. */
int rlog_server_room_for(struct rlog_server *s, uint64_t bytes);
/* Gives the waiting requests to libraft. A follower that cannot forward refuses them; without a leader they stay. */
void rlog_server_submit_waiting(struct rlog_server *s);
void rlog_server_expire(struct rlog_server *s);
void rlog_server_end_all(struct rlog_server *s);
/* Ends the requests for entries up to `index` as RLOG_UNKNOWN, because those entries will not be delivered. It also
 * ends the forwarded requests whose index is not known yet. */
void rlog_server_end_passed_over(struct rlog_server *s, uint64_t index);
/* Unlinks and returns the request that made entry (index, term), or NULL. `*behind` is its predecessor. */
struct rlog_request *rlog_server_take(struct rlog_server *s, uint64_t index, uint64_t term,
				      struct rlog_request **behind);
/* Undoes rlog_server_take(). */
void rlog_server_put_back(struct rlog_server *s, struct rlog_request *behind,
			  struct rlog_request *req);
/* Entry (index, term) is delivered. Refuses or resubmits the requests that can no longer commit. */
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
/* Queues a FORWARD of node `from`, with a reference of its own to the entry. */
void rlog_server_guest_arrived(struct rlog_server *s, uint64_t from,
			       const struct rlog_forward *forward);
/* Appends, answers or drops what is queued, as far as that is possible now. */
void rlog_server_guests_turn(struct rlog_server *s);
/* The last entry of this term that member `origin` has sent in another stream than `id`. 0: none; UNPLACED: one is queued. */
uint64_t rlog_server_other_streams_end(const struct rlog_server *s, uint64_t origin, uint64_t id);
void rlog_server_guests_free(struct rlog_server *s);

/* ---- sync.c ---- */

/* Handles a SYNC of member `p`. */
void rlog_server_sync_asked(struct rlog_server *s, struct peer *p, const struct rlog_question *q);
/* Handles a COMMITTED of the node that this one follows. */
void rlog_server_sync_answered(struct rlog_server *s, const struct rlog_committed *notice);
/* Asks the leader for the calls that have no index yet. */
void rlog_server_sync_turn(struct rlog_server *s);
/* Extends the time of the waiting rlog_sync() calls, because a piece of a large message has arrived from the leader. */
void rlog_server_sync_arriving(struct rlog_server *s);
/* Ends the calls whose index is delivered, or whose time is over. */
void rlog_server_sync_settle(struct rlog_server *s);
uint64_t rlog_server_sync_deadline(const struct rlog_server *s);
/* Ends all waiting rlog_sync() calls with -EIO. */
void rlog_server_sync_end(struct rlog_server *s);

/* ---- members.c ---- */

/* On the leader: returns the RAFT_ role that the member should have now. */
int rlog_server_role_due(const struct rlog_server *s, const struct raft_server *member);
/* Gives a member the role that is due, or follows its new address. */
void rlog_server_members_tick(struct rlog_server *s);
/* On the leader: notes where the log of member `p` ends, from its answer. */
void rlog_server_note_end(struct rlog_server *s, struct peer *p,
			  const struct raft_append_entries_result *result);
/* Removes a member that has lost acknowledged entries, or adds it again. Returns true while work remains. */
bool rlog_server_amnesia_tick(struct rlog_server *s);

/* ---- start.c ---- */

/* The first initializes libraft, and the second starts it from the log. Both return 0, or -errno with `errmsg`. */
int rlog_server_core(struct rlog_server *s, char errmsg[RLOG_ERRMSG_SIZE]);
int rlog_server_start(struct rlog_server *s, char errmsg[RLOG_ERRMSG_SIZE]);

/* ---- snapshot.c ---- */

/* Handles a NEEDS_STATE of node `from`. */
void rlog_server_needs_state(struct rlog_server *s, uint64_t from, const char *address,
			     const struct rlog_message *m);

#endif

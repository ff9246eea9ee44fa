/* A server, as the files of this folder see it, and what all of them stand on. Others (but for tests, which look
 * inside) know server.h. The thread that owns the server owns it all. */
#ifndef RAFTLOG_SERVER_BASE_H
#define RAFTLOG_SERVER_BASE_H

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
	uint64_t forgot_ms;		/* since when that lacks some; 0: it does not (amnesia.c) */
	unsigned reads;	  /* the format level that it last said it reads; 0: it said nothing */
	uint64_t missing; /* the first entry that its owner's files lack; 0: it said nothing */
	bool stands_by;	  /* it wants no vote, as it said last: roles.c */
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
	/* see thrift.c */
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
	bool writing, probing;	     /* the disk owes an answer to a write; to hang.c */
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
	uint64_t replace_after_ms; /* see roles.c; 0: never */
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

	/* see guests.c */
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

	/* see thrift.c */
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

	/* see campaign.c */
	struct {
		uint64_t
			at_ms; /* when this node asks for votes; NEVER: when its election timer says so */
		uint64_t term, until_ms;
		unsigned round_ms;
	} campaign;

	/* see regain.c */
	struct {
		uint64_t term; /* that this node led, and may lead again; 0: none */
		uint64_t since_ms;
	} regain;

	/* see files.c */
	struct {
		uint64_t missing, asked_ms; /* what the owner said, and when; 0: nothing yet */
		uint64_t marks[2],
			mark_ms; /* `delivered`, at least so many seconds ago; and when */
	} files;

	/* see yield.c */
	struct {
		bool serves;	   /* since this node leads its files have been up to date */
		uint64_t again_ms; /* no other attempt to hand over before */
	} yield;

	/* see amnesia.c */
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

#endif

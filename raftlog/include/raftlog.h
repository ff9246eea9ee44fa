/* raftlog: a log of opaque entries, replicated by Raft.
 *
 * The only header of this folder that other folders include; with it come allowance.h, clock.h and format.h. A node
 * owns one `struct rlog`. Its loop thread owns libraft, the ring, the segments and the sockets; every callback below is
 * called on that thread, in log order, and must neither block nor call back into rlog except where
 * a function says so. Functions that other threads may call are marked [any thread].
 *
 * What it promises: an entry handed to `deliver` is committed: it is on the disks of a majority and
 * will be handed to `deliver`, at the same index, on every node that ever gets that far. Entries
 * arrive once each per process, without gaps, from index 1 (or from the snapshot) on; again from the
 * snapshot on after rlog_install().
 */
#ifndef RAFTLOG_H
#define RAFTLOG_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>
#include "allowance.h"
#include "clock.h"
#include "format.h"

struct rlog;
struct rlog_tls; /* tls.h; NULL wherever one is wanted: plain TCP */
struct rlog_delays;

/* A reference-counted, immutable byte buffer: the payload of an entry. [any thread] */
struct rlog_buf {
	_Atomic unsigned refs;
	size_t len;
	_Alignas(16) uint8_t data[];
};
struct rlog_buf *rlog_buf_new(size_t len); /* refs = 1; NULL when out of memory */
struct rlog_buf *rlog_buf_ref(struct rlog_buf *buf);
void rlog_buf_unref(struct rlog_buf *buf); /* NULL is allowed */
/* Lets the process keep up to 8 MiB of freed large buffers for reuse. Call it before the first buffer is made. */
void rlog_buf_recycle(void);
/* Frees what is kept, unless a large buffer was made since the previous call. The loop calls it with every tick. */
void rlog_buf_trim(void);

/* How a submission ended. UNKNOWN never turns into REFUSED: it says that the entry may still be
 * committed later, by this node or by another leader. */
enum rlog_outcome {
	RLOG_COMMITTED, /* told through `deliver`, with the request; never through `done` */
	RLOG_REFUSED,	/* the entry is not in the log of any future leader: it never will commit */
	RLOG_UNKNOWN, /* the commit timeout passed, or this node shut down, while it was in flight */
};

/* One submission, owned by the caller, alive until `done` or the `deliver` that carries it. Zero it
 * before its first use. */
struct rlog_request {
	/* The entry, up to 32 MiB; the reference passes to raftlog on submit. */
	struct rlog_buf *buf;
	/* Called for REFUSED and UNKNOWN. `buf` is NULL by then. */
	void (*done)(struct rlog_request *req, enum rlog_outcome outcome);
	/* The level of the entry's form (format.h); 0: every member reads it. */
	unsigned format;
	/* Why it was REFUSED: -ENOSPC (this node leads, but its log has no room for the entry, and the disk
	 * none for more log: it was never appended nor sent), -ENOTSUP (a member does not read the entry's
	 * form: write it in an older one), or 0. A forwarded entry gets the leader's reason, which may also be
	 * -EROFS (rlog_config.refuses_forwarded). */
	int error;
	/* Other members wait for this entry, so the leader tells all of them at once that it is committed. Otherwise
	 * they learn that with the next entry or heartbeat. The submitting node is always told at once. */
	bool urgent;
	/* The entry is useless in a later term: it ends as REFUSED instead of being submitted again (rlog_forward()). */
	bool single_term;
	/* The entry is forwarded even while rlog_forward() is off. See rlog_callbacks.is_always_welcome. */
	bool always_forwards;
	uint64_t submitted_ns; /* when, by rlog_clock_ns() */
	/* private to raftlog; after UNKNOWN, `done` may read `term`, in which the entry was last sent */
	struct rlog_request *next; /* in the inbox */
	TAILQ_ENTRY(rlog_request) entry;
	uint64_t index, term, deadline_ms, order, sequence;
};

enum rlog_role { RLOG_FOLLOWER, RLOG_CANDIDATE, RLOG_LEADER };

/* This node's place in the cluster, as of now. A leader that a majority has not answered for an election timeout is
 * none any more. When that majority is back, and has no other leader, it leads on in the same term. */
struct rlog_view {
	enum rlog_role role;
	/* Leader only: a barrier of this term has been handed to `deliver`, and so has all before it. */
	bool ready;
	uint64_t term;
	uint64_t leader_id; /* 0: none known */
	uint64_t previous_term; /* leader only: of the entry before its first one; 0: not known */
	/* The last leader of an earlier view has answered this node's request for a vote, within an election timeout. */
	bool former_leader_answers;
	bool is_by_transfer; /* leader only: the previous leader has told this node to take over */
};

/* A few bytes from the owner of one member to that of another: rlog_tell(), rlog_post(). */
#define RLOG_NOTE_MAX 512
struct rlog_note {
	unsigned len;
	uint8_t bytes[RLOG_NOTE_MAX];
};

/* The range of the election timeouts in the cluster, which differ while the nodes restart with a new one.
 *
 * A leader grants leases by the shortest, and waits for those of its predecessors by the longest. Some voter has both confirmed
 * the lease and elected the successor, and both leaders know its timeout. So no lease outlasts the wait. A timeout that goes out
 * of use counts for the longest until RLOG_LEASE_TIMEOUTS of it have passed. A node that tells none counts for neither. */
struct rlog_timeouts {
	unsigned shortest_ms, longest_ms;
};

/* A lease of the owner lasts at most so many election timeouts, or else a time that is the same on all nodes. */
#define RLOG_LEASE_TIMEOUTS 4

struct rlog_callbacks {
	/* Committed entry `index`. `req` is the submission of this process that made it, or NULL. The
	 * buffer belongs to raftlog: take a reference to keep it. Returns 0, or -EAGAIN when the
	 * receiver is full: delivery stops and the same entry comes again after rlog_resume(). Barriers
	 * and membership changes are not delivered; `index` may skip their numbers. */
	int (*deliver)(void *ctx, uint64_t index, uint64_t term, struct rlog_buf *buf,
		       struct rlog_request *req);
	/* The view changed. In order with `deliver`: when `ready` becomes true, all committed entries
	 * before the barrier have been handed over. Also called, perhaps with the same view, when rlog_format_needed()
	 * has risen; that precedes the delivery of any entry of the new level. */
	void (*view)(void *ctx, const struct rlog_view *view);
	/* Once: everything that the leader had committed when this node first heard from it (or
	 * became leader itself) has been handed to `deliver`. */
	void (*caught_up)(void *ctx);
	/* The node cannot go on (disk error, damaged log, broken invariant). The loop has stopped.
	 * `msg` is one line that names the remedy. Pending requests end as UNKNOWN after this. */
	void (*fatal)(void *ctx, const char *msg);
	/* One log line: level 'I', 'W' or 'E', text "what happened key=value ...". */
	void (*log)(void *ctx, char level, const char *line);
	/* Called by rlog_open() on its thread, before anything is delivered, when there is a snapshot: the
	 * owner's durable state holds everything up to `index`, and `payload` is what it said of it then.
	 * `last_index` is the last entry of the local log, committed or not. Deliveries go on at
	 * index + 1. 0, or -errno, with which the open fails. May be NULL. */
	int (*restore)(void *ctx, uint64_t index, struct rlog_buf *payload, uint64_t last_index);
	/* This node lacks entries that its leader's log no longer has: the owner shall fetch the leader's
	 * state (rlog_dial()) and call rlog_install(). Told again, every now and then, as long as that is
	 * so. May be NULL. */
	void (*needs_state)(void *ctx, uint64_t leader_id, const char *leader_address);
	/* Another member has called rlog_dial(): `fd` is connected and blocking, and the callee's from now
	 * on. NULL: such dials are refused. */
	void (*stream)(void *ctx, int fd, uint64_t from_id);
	/* The first entry that was delivered and that the owner's files lack; 0: there is none. 1: were this node to
	 * lead, its owner could serve nothing. Asked many times a second. May be NULL. */
	uint64_t (*missing)(void *ctx);
	/* The owner of member `from` has called rlog_tell() or rlog_post(). What it says is as trustworthy as that node.
	 * May be NULL. */
	void (*told)(void *ctx, uint64_t from, const struct rlog_note *note);
	/* Can `deliver` do something with an entry of these bytes? Asked before an entry of another node is stored:
	 * one that it cannot is refused. May be NULL. */
	bool (*understands)(void *ctx, const struct rlog_buf *buf);
	/* On the leader: may this entry of member `from`, which may be this node, enter the log? 0: yes, and it gets `index`.
	 * -EROFS: it is refused with that error. -EAGAIN: it and the member's later entries wait, and the question is repeated
	 * about every heartbeat. May be NULL. */
	int (*admit)(void *ctx, uint64_t from, const struct rlog_buf *buf, uint64_t index);
	/* On the leader: is this forwarded entry exempt from rlog_config.refuses_forwarded? May be NULL. */
	bool (*is_always_welcome)(void *ctx, const struct rlog_buf *buf);
	/* On the leader: would member `id` be a good successor? A transfer without a target prefers such a member, and a slow
	 * leader yields to no other. NULL: every member would. */
	bool (*suits_as_leader)(void *ctx, uint64_t id);
	/* The range has changed; at first it has only this node's timeout. It precedes all messages of the node that has caused
	 * the change. May be NULL. */
	void (*timeouts)(void *ctx, struct rlog_timeouts range);
	/* Called about every RLOG_TICK_MS. May be NULL. */
	void (*tick)(void *ctx);
};

#define RLOG_TICK_MS 50
#define RLOG_ELECTION_TIMEOUT_MS 500
#define RLOG_COMMIT_TIMEOUT_MS 10000
#define RLOG_ERRMSG_SIZE 256

/* How the loop performs its I/O. The backends give the same guarantees, and nodes of one cluster may differ. */
enum rlog_backend {
	RLOG_BACKEND_AUTO,     /* io_uring where it works, else epoll */
	RLOG_BACKEND_IO_URING, /* rlog_open() fails where it does not work */
	RLOG_BACKEND_EPOLL,    /* with a thread for the disk; makes no system call of io_uring */
};

/* "auto", "io_uring" or "epoll". [any thread] */
const char *rlog_backend_name(enum rlog_backend backend);
/* Tests whether this process can use the io_uring backend, by setting up a ring. Returns 0, or -errno with one line in
 * `why`: the cause, a semicolon, and the remedy. [any thread] */
int rlog_io_uring_check(char why[RLOG_ERRMSG_SIZE]);

/* Which connections carry compressed entries. */
enum rlog_compression {
	RLOG_COMPRESS_AUTO, /* unencrypted ones to other machines */
	RLOG_COMPRESS_ON,   /* all; under TLS, message sizes then reveal something about the content */
	RLOG_COMPRESS_OFF,
};

struct rlog_config {
	const char *dir; /* the log's directory, made by rlog_bootstrap() or rlog_init_member() */
	uint64_t id;	 /* this node, not 0 */
	uint64_t cluster_id;
	const char *address; /* HOST:PORT that peers dial */
	int listen_fd;	     /* bound and listening; owned by the rlog after a successful open */
	/* Addresses at which members may listen, beside those that the log knows: needed when all have other ones
	 * than before. NULL-terminated, or NULL; read by rlog_open(). */
	const char *const *peers;
	struct rlog_tls *tls; /* the caller's */
	/* The owner's program version, which the other members are told. NULL: this node tells them nothing,
	 * learns of no hold (policy.h), and therefore never raises the format level by itself. */
	const char *version;
	const char *policy_file; /* where the policy (policy.h) is kept; NULL: in memory only */
	unsigned
		election_timeout_ms; /* 0: RLOG_ELECTION_TIMEOUT_MS; the timer is randomised in [1x, 2x] */
	/* The longer of this node's election timeouts in its previous run and in this one. 0: it tells the others no timeout. */
	unsigned previous_timeout_ms;
	/* A leader's lease may rest on the last answer of this node's previous run. So the node takes no part in an election for
	 * so long after its start, unless it hears a leader. */
	unsigned promise_ms;
	unsigned heartbeat_ms;	    /* 0: the default, 50 */
	unsigned commit_timeout_ms; /* 0: RLOG_COMMIT_TIMEOUT_MS */
	unsigned format_reads;	    /* the level that the owner reads; 0: RLOG_FORMAT_LEVEL */
	size_t segment_bytes;	    /* of the log's next segments; 0: the default, 8 MiB */
	/* This node has the log, but votes only in the place of a voter that has been silent for the leader's
	 * `replace_after_ms` (0: for ever). */
	bool stands_by;
	unsigned replace_after_ms;
	/* As the leader, this node hands over as soon as another voter's files are up to date. Its profile tells the other members.
	 * The owner's `missing` has to return 1, so that they avoid it. */
	bool is_tiebreaker;
	/* Members with the same one may fail together, so voters are spread over these; NULL: it is not known. For clusters
	 * that want a number of voters (rlog_want_voters()). */
	const char *zone;
	bool refuses_forwarded; /* as the leader, this node appends no entries of other nodes */
	enum rlog_backend backend;
	enum rlog_compression compression;
	struct rlog_callbacks cb;
	void *ctx;
};

#define RLOG_ADDRESS_MAX 128 /* with the terminating zero */

/* Split HOST:PORT or [HOST]:PORT at the last colon; the brackets go. Nothing is said of what HOST and PORT are,
 * but that they are not empty. 0 or -EINVAL. [any thread] */
int rlog_address_split(const char *address, char host[RLOG_ADDRESS_MAX],
		       char port[RLOG_ADDRESS_MAX]);

/* The first node of a cluster. */
struct rlog_founder {
	uint64_t id, cluster_id;
	const char *address;
	unsigned voters; /* how many the cluster is to have: rlog_want_voters() */
};

/* Make `dir` (which must not exist) the log of a new cluster whose only voter is this node.
 * Atomic: a crash leaves either nothing or a whole log (made aside, then renamed). 0 or -errno,
 * with a line in `errmsg`. */
int rlog_bootstrap(const char *dir, const struct rlog_founder *self, char errmsg[RLOG_ERRMSG_SIZE]);

/* Make `dir` (which must not exist) the empty log of a node that is about to join. Same atomicity. */
int rlog_init_member(const char *dir, uint64_t id, uint64_t cluster_id,
		     char errmsg[RLOG_ERRMSG_SIZE]);

/* A node that asks to become a member. */
struct rlog_joiner {
	uint64_t id;
	const char *address;
	uint64_t cluster_id; /* 0: not known yet */
	struct rlog_tls *tls;
	/* Only if `tls` has a token (token.h): */
	uint64_t claim;		  /* random, private, and the same in each attempt of this node */
	struct rlog_buf *secrets; /* set on success: one on each line, the oldest first; the caller's */
};

/* Ask the cluster that `peer` (HOST:PORT, any member) belongs to, to add the node.
 * Blocking, up to `timeout_ms`: follows the member's pointer to the leader, returns after the
 * membership change has committed; the leader makes the node a voter by itself once it has caught
 * up. Asking again with the same id and address is harmless. The cluster's id is set on success; when it
 * was not 0 it must match the peer's cluster, else -EXDEV. Errors: -EHOSTUNREACH (nobody
 * answers at `peer`, or no leader in time), -EADDRINUSE (`address` belongs to another node id),
 * -EXDEV, -EPROTO (also for a cluster below RLOG_FORMAT_OLDEST), -EACCES (it wants TLS, or a token that is still
 * valid), -ECONNRESET (it refuses the handshake). `errmsg`
 * says it in one line that names the remedy. [before rlog_open] */
int rlog_join(const char *peer, struct rlog_joiner *self, unsigned timeout_ms,
	      char errmsg[RLOG_ERRMSG_SIZE]);

/* A node that is told of all nodes of its cluster, which may not exist yet. */
struct rlog_gathering {
	uint64_t id;
	const char *address;	/* one of `all` */
	int listen_fd;		/* bound to it, and listening */
	const char *const *all; /* HOST:PORT each; NULL-terminated */
	struct rlog_tls *tls;
	bool (*stop)(void); /* asked now and then: give up? May be NULL. */
	unsigned timeout_ms;
};

/* Find the cluster of these nodes. `*member`: one of `all`, which is of it (rlog_join()); NULL: there is none, all of the
 * nodes are there, and this one is to begin it (rlog_bootstrap()). Blocks until one of the two is so. 0 or -errno with a
 * line in `errmsg`; -EINVAL: another node has another list. [before rlog_open] */
int rlog_gather(const struct rlog_gathering *g, const char **member, char errmsg[RLOG_ERRMSG_SIZE]);

/* Which node of the cluster listens at `address`? `asks`, another one, does. 0: none, or it does not answer in time.
 * Blocking. [any thread] */
uint64_t rlog_who_listens(const char *address, const struct rlog_joiner *asks, unsigned timeout_ms);

/* Read the log (checking all of it) and start the loop thread. 0 or -errno with `errmsg`, and `*out` NULL. All
 * callbacks but `restore` find `*out` set, though this may not have returned yet. -ENOEXEC: the log is below
 * RLOG_FORMAT_OLDEST, and stays as it was. */
int rlog_open(struct rlog **out, const struct rlog_config *config, char errmsg[RLOG_ERRMSG_SIZE]);

/* Stop the loop, end pending requests as UNKNOWN, close the sockets. What other threads do with the log
 * afterwards has no effect: requests end as REFUSED at once, calls that wait return -EIO or what they say
 * themselves, the status stays as it was last. Once. [any thread but the loop] */
void rlog_stop(struct rlog *log);
/* Close the files and free everything: it has been stopped, and no other thread knows it any more. NULL is
 * allowed. */
void rlog_free(struct rlog *log);

/* Submit an entry. Returns at once; the end is told by `deliver` with this request, or by its `done`.
 * Submissions are appended in the order of the calls. On a node that does not lead: REFUSED when
 * another leader is known; otherwise (no leader known) the request waits, unsubmitted, until this
 * node leads again (it is then submitted), another leader appears, or the commit timeout passes
 * (both REFUSED). A leader whose disk is full refuses what its log has no room for, and hands
 * leadership over to another voter, if there is one. [any thread, also from the callbacks and from
 * a request's `done`; `done` of this request may be called before the return when the loop has
 * stopped] */
void rlog_submit(struct rlog *log, struct rlog_request *req);

/* Switches forwarding on or off; it is off at first. While it is on, rlog_submit() works on every member:
 *
 *   - A node that does not lead sends its entries to the leader. Each request comes back through `deliver` as on a
 *     leader: at most once, and in the order of submission.
 *   - An entry that a change of leader has certainly lost is submitted again, in order, until the commit timeout.
 *   - REFUSED and UNKNOWN keep their meaning. rlog_install() ends the requests in flight as UNKNOWN.
 *
 * The switch applies to every request that is submitted after the call. [any thread, under any lock] */
void rlog_forward(struct rlog *log, bool on);

/* One call of rlog_sync(), owned by the caller, alive until `done`. */
struct rlog_sync {
	/* Called on the loop with 0, -ETIMEDOUT or -EIO (the loop has ended; then perhaps before rlog_sync() returns). */
	void (*done)(struct rlog_sync *sync, int result);
	/* private to raftlog */
	struct rlog_sync *next; /* in the inbox */
	TAILQ_ENTRY(rlog_sync) entry;
	uint64_t serial, index, deadline_ms;
};

/* Waits for a read index (Raft dissertation, section 6.4): `done` is called once every entry that any member had
 * delivered before this call has been delivered here. It gets -ETIMEDOUT after an election timeout in which no entry has
 * arrived or been delivered; if no leader has answered by then, later calls get -ETIMEDOUT at once, until a leader answers again.
 * It also gets -ETIMEDOUT at once if it needs an entry that a full or hung disk cannot store.
 * No entry of an earlier process of this node is committed behind that index.
 *
 * Returns true, without calling `done` or waking the loop, if there is nothing to wait for: this node is a ready leader
 * that has delivered all of it. A leader relies on having heard a majority within the election timeout.
 * [any thread, under any lock that `done` does not take] */
bool rlog_sync(struct rlog *log, struct rlog_sync *sync);
/* Would rlog_sync() return true now? [any thread, under any lock] */
bool rlog_is_synced(struct rlog *log);

/* The index of the last entry that has changed the members or their roles, committed or not. [any thread, under any lock] */
uint64_t rlog_members_index(struct rlog *log);

/* Has this leader asked another node to take over, which may have done so unnoticed? [any thread, under any lock] */
bool rlog_may_have_successor(struct rlog *log);

/* Deliver again after `deliver` returned -EAGAIN. [any thread] */
void rlog_resume(struct rlog *log);

/* Hand leadership to `id`, or when 0 to the voter whose owner's files are the most up to date; waits until this node no longer
 * leads and a new leader is known, at most timeout_ms. 0, -EALREADY (this node does not lead), -ENOENT (no
 * other voter, or no such voter), -EHOSTUNREACH (it, or each of them, was not heard within the election
 * timeout; known at once, or as soon as it falls silent), -ETIMEDOUT. Submissions wait meanwhile, for an
 * election timeout at a time. [any thread but the loop] */
int rlog_transfer(struct rlog *log, uint64_t id, unsigned timeout_ms);

/* What rlog_config.stands_by says, from now on. 0 or -EIO (the loop has ended). [any thread but the loop] */
int rlog_stand_by(struct rlog *log, bool stands_by);

/* Have the owner of member `id` told something, soon, once or never: notes may be lost, but those to one member come in
 * their order, and before whatever this node sends it later, a transfer of leadership included. They may overtake
 * entries. Between followers without a link they go through the leader. 0: it is on its way;
 * -EHOSTUNREACH; -ENOENT (no such member); -EIO (the loop has ended). [any thread but the loop] */
int rlog_tell(struct rlog *log, uint64_t id, const struct rlog_note *note);

/* Like rlog_tell(), but it never waits and reports nothing. The notes to one member arrive in the order of the calls, or
 * are lost. `id` may be this node: then `told` runs later on the loop, and the note is lost only if the loop ends. The
 * note is copied. [any thread, also from the callbacks, under any lock] */
void rlog_post(struct rlog *log, uint64_t id, const struct rlog_note *note);
/* Like rlog_post(), for a note that makes its receiver wait for entry `index` (0: for none). A leader then tells that member
 * as soon as the entry is committed, instead of with the next heartbeat. */
void rlog_post_naming(struct rlog *log, uint64_t id, const struct rlog_note *note, uint64_t index);

/* What a change of the members would leave. */
struct rlog_quorum {
	unsigned voters, answering, needed;
};

/* Take member `id` out of the cluster: it gets no entries any more, and counts for nothing. Waits until that is
 * committed, at most timeout_ms. 0; -EALREADY (this node does not lead), -ENOENT (no such member), -EBUSY (it is this
 * node: hand leadership over first), -EHOSTUNREACH (too few of the other voters answer for a majority without it:
 * `left` says how many), -EAGAIN (certain not to happen: another change was not done in time), -ETIMEDOUT (it may
 * still happen). [any thread but the loop] */
int rlog_remove(struct rlog *log, uint64_t id, unsigned timeout_ms, struct rlog_quorum *left);

/* How many voters the cluster is to have, if there are so many nodes: the others stand by, and one of them takes the place
 * of a voter that has been silent for the leader's `replace_after_ms`. 0: all nodes vote that do not stand by. It stands in
 * the log, so it is the cluster's, whoever leads. Waits until that is committed, at most timeout_ms. 0, -EALREADY (this node
 * does not lead), -EAGAIN or -ETIMEDOUT as rlog_remove(). [any thread but the loop] */
int rlog_want_voters(struct rlog *log, unsigned voters, unsigned timeout_ms);

enum rlog_member_role { RLOG_VOTER, RLOG_STANDBY, RLOG_SPARE };

#define RLOG_VERSION_SIZE 24 /* with the terminating zero */

/* What a member last told this node about itself. All zeros: nothing, since this node was started. */
struct rlog_profile {
	char version[RLOG_VERSION_SIZE]; /* of its program, such as "0.10.0" */
	unsigned format_reads;		 /* the level that it reads */
	unsigned format_needed;		 /* the level that its log needed when it told this */
	bool has_policy;		 /* it has stored the same policy as this node */
	bool always_open;		 /* it has no TLS, and admits anybody */
	bool is_tiebreaker;		 /* as in struct rlog_config */
	bool is_contradicted;		 /* as in its struct rlog_status */
};

struct rlog_member {
	uint64_t id;
	char address[RLOG_ADDRESS_MAX];
	enum rlog_member_role role;
	uint64_t match_index;  /* known on the leader, else 0 */
	uint64_t missing;      /* the first entry that its owner's files lack; 0: not known */
	uint64_t submitted;    /* its entries that this node has appended as the leader; never falls within a term */
	bool connected;	       /* this node's connection to it is up; true for itself */
	bool is_slow;	       /* on the leader: it has lately yielded leadership for being slow */
	bool is_gone;	       /* its process has ended: its port refuses connections; in rlog_status() only */
	bool refuses;	       /* it accepts connections and ends each handshake; in rlog_status() only */
	unsigned format_reads; /* the level that it reads, as far as this node has heard */
	struct rlog_profile profile; /* in rlog_status() only */
	/* The rest is in rlog_status() only, too. */
	bool is_self;
	bool is_heard; /* its connection to this node is up; true for this node */
	bool rejects;  /* it answers, but as a node of another cluster or of a version too far apart */
	bool is_recovered; /* it has answered with its own ID, but for another cluster */
	/* If `connected` and `is_heard` differ: from when, by rlog_clock_ms(), that is no passing state. */
	uint64_t one_way_ms;
};

#define RLOG_MEMBERS_MAX 32

/* A member, as in struct rlog_member. One that notes reach through the leader also counts as connected, and not as gone. */
struct rlog_contact {
	uint64_t id;
	enum rlog_member_role role;
	bool connected, is_gone;
};

/* Stores the members of the last published status, this node included, and returns their count. Much cheaper than
 * rlog_status(). [any thread, also from the callbacks, under any lock] */
unsigned rlog_contacts(struct rlog *log, struct rlog_contact out[RLOG_MEMBERS_MAX]);

struct rlog_status {
	struct rlog_view view;
	char leader_address[RLOG_ADDRESS_MAX];
	uint64_t commit_index, delivered_index, first_index, last_index, durable_index;
	uint64_t snapshot_index;  /* 0: none */
	uint64_t log_bytes;	  /* of all segments */
	uint64_t log_bytes_since; /* of entries behind the snapshot, about */
	bool wants_snapshot;	  /* to replace a lost file: log_check.h */
	/* Bytes of entries that the log still takes, where the disk is full; UINT64_MAX: it can grow. */
	uint64_t log_room;
	/* Levels: what this node reads, what its log needs, rlog_format_level(). */
	unsigned format_reads, format_needed, format_level;
	unsigned format_held; /* the level at which an operator holds the cluster; 0: no hold */
	bool removed;	/* this node is no member any more */
	bool disk_full; /* its log cannot grow: what comes is not stored */
	bool behind;	/* its owner's files have lagged for a second or more */
	/* Messages of members, and connections of others, that were refused, since this node was started. */
	uint64_t refused_messages, refused_connections;
	bool is_refused; /* `refuses` is true of some member */
	bool awaits_operator; /* a member `is_recovered`, so this node stays out of elections */
	/* A node of another cluster that has just dialled this one as its member; otherwise empty. */
	char predecessor[RLOG_ADDRESS_MAX];
	/* A leader has contradicted this node's commits, and none has agreed since. The address is empty after a restart, until
	 * that happens again. */
	bool is_contradicted;
	char contradicted_by[RLOG_ADDRESS_MAX];
	bool has_certificates;
	/* While it is refused: why this node's certificates are not valid now; otherwise empty. */
	char invalid_certificate[96];
	enum rlog_backend backend; /* the one in use; never RLOG_BACKEND_AUTO */
	unsigned voters_wanted; /* see rlog_want_voters() */
	unsigned member_count;
	struct rlog_member members[RLOG_MEMBERS_MAX];
};

/* Of the file system that `fd` is on; UINT64_MAX: not known, or without end. [any thread] */
uint64_t rlog_free_bytes(int fd);

/* Tests whether the disk under the directory `dir_fd` can hold a log, by a direct write to an unnamed file. Returns
 * -EOPNOTSUPP with one line in `errmsg` if its sectors are larger than 4096 bytes. Returns 0 otherwise, also where
 * the test cannot be made. [any thread] */
int rlog_sectors_check(int dir_fd, char errmsg[RLOG_ERRMSG_SIZE]);

/* A copy of the loop's last published status. [any thread] */
void rlog_status(struct rlog *log, struct rlog_status *out);
/* Of writes of the log (delays.h), as long as `log` lives. [any thread] */
const struct rlog_delays *rlog_write_delays(const struct rlog *log);

/* The newest level in which an entry may be written now: where this node leads, the lowest of all members, but
 * not below what the log needs; elsewhere what the log needs. It may have fallen when the entry is submitted:
 * see struct rlog_request. [any thread] */
unsigned rlog_format_level(struct rlog *log);
/* The level that the log needs: so does what is kept beside it, or is read with it by others. [any thread] */
unsigned rlog_format_needed(struct rlog *log);
/* The level that member `id` reads, as far as this node has heard; else RLOG_FORMAT_OLDEST. A stream to it is of the
 * lower of this and RLOG_FORMAT_LEVEL. [any thread] */
unsigned rlog_format_of(struct rlog *log, uint64_t id);

/* ---- snapshots ------------------------------------------------------------------------------ */

/* Everything up to `index`, which has been delivered, is in the owner's durable state, as `payload` (the
 * reference stays the caller's) tells: makes that durable, then lets go of the log's oldest segments of
 * which nothing is behind `index`, as long as more than `keep_bytes` of segments stay (for followers that
 * are slow). The index of the newest snapshot again replaces its payload and lets nothing go.
 * Blocks. 0; -EINVAL (not delivered yet, or in front of the newest snapshot); -EFBIG (above 512 MiB);
 * -ENOSPC and other -errno: nothing has changed, or the new payload counts already. [any thread but the
 * loop] */
int rlog_snapshot(struct rlog *log, uint64_t index, struct rlog_buf *payload, uint64_t keep_bytes);

/* The newest snapshot as bytes for another node, checksummed: index, term, membership, payload. 0,
 * -ENOENT (none was taken), -EIO. [any thread but the loop] */
int rlog_snapshot_image(struct rlog *log, struct rlog_buf **out);
/* What an image says; `payload` is a new buffer. 0, -EBADMSG, -EXDEV (of another cluster), -ENOMEM.
 * [any thread] */
int rlog_image_read(struct rlog_buf *image, uint64_t cluster_id, uint64_t *index, uint64_t *term,
		    struct rlog_buf **payload);

/* The owner's durable state is now that of `image`, an image of the leader's, and `payload` tells of it
 * here. If the local log holds the image's last entry with its term, the log stays, and is delivered
 * again from the entry behind it on: a node whose files were damaged loses nothing that it has promised.
 * Otherwise the log holds nothing that is not in the image or conflicts with it, and begins anew.
 * `caught_up` is told again, and requests of entries that are not delivered for this end as UNKNOWN.
 * The node is in the term in which the image was taken afterwards, if its own was earlier. Durable on
 * return. 0; -EAGAIN: the local log begins behind the image, get a newer one; -EALREADY: this node leads;
 * -EBADMSG, -EXDEV; -ENOSPC (nothing has changed) and other -errno. [any thread but the loop] */
int rlog_install(struct rlog *log, struct rlog_buf *image, struct rlog_buf *payload);

/* Connect to member `id` at `address` for a stream of the owner's: a connected, blocking socket, whose
 * other end that node's `stream` gets; or -EXDEV (another node answers there), -EPERM (it does not know this
 * node for a member), -ENOTSUP (this node is too old for its log), or another -errno, with a line in `errmsg`. Blocks, up to timeout_ms.
 * [any thread but the loop] */
int rlog_dial(struct rlog *log, uint64_t id, const char *address, unsigned timeout_ms,
	      char errmsg[RLOG_ERRMSG_SIZE]);

/* ---- keeping the log elsewhere ------------------------------------------------------------------ */

/* What was submitted as entry `index`. */
struct rlog_kept {
	uint64_t index, term;
	const uint8_t *bytes;
	size_t len;
};

struct rlog_reading {
	uint64_t next; /* in: the first that is wanted; out: the first that was not looked at yet */
	uint64_t delivered; /* out: all up to here had been delivered when it was called */
	/* in: 0; or read up to this entry instead, delivered or not. One that is not may be uncommitted, or be replaced
	 * meanwhile: reading it can fail. */
	uint64_t until;
	/* Called for each, in order; barriers and membership changes are left out. A value other than 0 ends it, and is
	 * returned. */
	int (*entry)(void *ctx, const struct rlog_kept *entry);
	void *ctx;
};

/* Read delivered entries, about 1 MiB of them, from the disk, on this thread. 0; -ENOENT: the log has let go of entry
 * `next`; -EIO: the loop has ended; -errno. [any thread but the loop] */
int rlog_read(struct rlog *log, struct rlog_reading *r);

/* A log that is made of what was kept, for a cluster of one that has no past. */
struct rlog_compose_options {
	uint64_t id, cluster_id;
	const char *address;
	uint64_t index, term; /* of the snapshot, which says `payload` */
	struct rlog_buf *payload;
};
struct rlog_composing;

/* Make the directory `dir` such a log. 0 or -errno with a line in `errmsg`. */
int rlog_compose(struct rlog_composing **out, const char *dir,
		 const struct rlog_compose_options *opt, char errmsg[RLOG_ERRMSG_SIZE]);
/* The next entry, behind all before. Where indexes are left out there will be barriers. 0; -EINVAL: it is not behind
 * them; -errno. */
int rlog_compose_add(struct rlog_composing *c, const struct rlog_kept *entry);
/* The log can be opened now. Frees `c`, in any case. 0 or -errno. */
int rlog_compose_end(struct rlog_composing *c);

/* ---- looking at the log of a node that does not run --------------------------------------------- */

/* What `meta` and the snapshot say. */
struct rlog_dump_node {
	uint64_t id, cluster_id;
	uint64_t term, voted_for; /* 0: nobody */
	bool torn;		  /* a later update of the two was torn; the next start drops it */
	uint64_t snapshot_index, snapshot_term; /* 0: there is none */
	struct rlog_buf *snapshot_payload;	/* NULL then */
	/* in force at the snapshot; without match_index and connected */
	const struct rlog_member *snapshot_members;
	unsigned snapshot_member_count;
};

enum rlog_dump_state {
	RLOG_SEGMENT_FULL, /* the log goes on in the next one */
	RLOG_SEGMENT_LAST, /* the log ends in it */
	RLOG_SEGMENT_TORN, /* so it does, before what a torn write left; the next start drops that */
	RLOG_SEGMENT_DAMAGED,
};

struct rlog_dump_segment {
	const char *file;		/* its name in the directory */
	uint64_t first_index;		/* of the next entry when it was begun */
	uint64_t entries;		/* in it */
	uint64_t used_bytes, all_bytes; /* up to the end of its last whole write; of the file */
	enum rlog_dump_state state;
};

enum rlog_dump_type {
	RLOG_DUMP_COMMAND, /* what rlog_submit() was given */
	RLOG_DUMP_BARRIER,
	RLOG_DUMP_MEMBERS,
	RLOG_DUMP_TRUNCATION, /* no entry: those from `index` on are dropped; term 0 */
	RLOG_DUMP_UNKNOWN,
};

struct rlog_dump_entry {
	enum rlog_dump_type type;
	uint64_t index, term;
	bool dropped;	  /* by a later truncation */
	const char *file; /* where it stands */
	uint64_t offset;
	size_t bytes;	      /* of the payload */
	struct rlog_buf *buf; /* COMMAND: the payload; take a reference to keep it */
	/* MEMBERS: without match_index and connected */
	const struct rlog_member *members;
	unsigned member_count;
};

/* Called with what is read; everything they get is valid during the call only. A value other than 0
 * ends the dump and is returned, without a line in `errmsg`. Any may be NULL. */
struct rlog_dump_ops {
	int (*node)(void *arg, const struct rlog_dump_node *node);
	int (*segment)(void *arg, const struct rlog_dump_segment *segment); /* before its entries */
	int (*entry)(void *arg, const struct rlog_dump_entry *entry);
};

struct rlog_dump_end {
	uint64_t torn_bytes;  /* behind the end: of a write that nobody was told of */
	const char *damage;   /* a constant that says what is wrong; NULL when nothing is */
	char damage_file[32]; /* where */
	uint64_t damage_offset;
	uint64_t segments_unread; /* files that were not reached because of it */
};

/* Read the log in `dir` from its first entry to its last, as rlog_open() would, and write nothing at
 * all: it may lie on a read-only file system. No daemon may have it open. The log is read twice, in
 * memory for one segment and its largest entry. Whether the last entries are committed cannot be
 * told from one node's log. 0, or -errno with a line in `errmsg` that names the remedy; -EBADMSG
 * with `end->damage`, after everything in front of it was handed over. */
int rlog_dump(const char *dir, const struct rlog_dump_ops *ops, void *arg,
	      struct rlog_dump_end *end, char errmsg[RLOG_ERRMSG_SIZE]);

/* ---- a cluster that lost its quorum for good ------------------------------------------------------ */

struct rlog_new_cluster_options {
	uint64_t id, cluster_id; /* whose log it is */
	uint64_t new_cluster_id;
	const char *address;
	size_t segment_bytes;  /* of the new log; 0: the default */
	unsigned format_reads; /* the level that this build reads; 0: RLOG_FORMAT_LEVEL */
};

/* Found a new cluster from the log of one survivor, which does not run. Everything in the log counts as
 * committed from then on, and the survivor is the only member. Two halves, and between them the caller
 * notes durably that the first is done: then the second has to be done, and no daemon may open the log
 * before it is.
 *
 * First: make the new log, of cluster `new_cluster_id`, beside `dir`: the snapshot, the entries behind
 * it with their indexes and terms, and a membership of `id` at `address` alone in a new term. Durable on
 * return. `dir` stays as it is, but for what any start drops at its end. What an earlier attempt left
 * is removed. 0, or -errno with a line in `errmsg`: -EBADMSG (damaged), -EXDEV (of another cluster or
 * node), -ENODATA (it holds nothing), ... */
int rlog_new_cluster_prepare(const char *dir, const struct rlog_new_cluster_options *opt,
			     char errmsg[RLOG_ERRMSG_SIZE]);
/* Second: put the new log in the place of `dir`, and remove the old one. Durable on return; done again
 * after a crash, at whatever point, it goes on; once more does nothing. 0, or -errno with a line in
 * `errmsg`; -ENOENT: neither is the log of `new_cluster_id`. */
int rlog_new_cluster_finish(const char *dir, uint64_t new_cluster_id,
			    char errmsg[RLOG_ERRMSG_SIZE]);
/* Remove what the first half left, when the second was not begun and is not to be. 0 or -errno. */
int rlog_new_cluster_forget(const char *dir);

#endif

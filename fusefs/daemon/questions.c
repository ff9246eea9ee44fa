/* Who asks waits for the replies; who is asked has a thread for that, which answers one after the other, since raftlog's
 * thread must not wait. A reply counts from the node that was asked, and for the question whose number it has.
 */
#include "daemon/questions.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/log.h"
#include "conditions/conditions.h"
#include "daemon/app/application.h"
#include "daemon/app/runs.h"
#include "daemon/daemon.h"
#include "guarded.h"
#include "strict_reads.h"
#include "tls.h"

#define STATES_MS 500
#define LEAD_MOVES_US 10000
#define NO_LEADER_MS 2000 /* an election is over by then */
#define REPLY_MS 1000	  /* it takes so much longer to hear of it */
#define WAITING_MAX 16

/* On the wire: only append. */
enum what {
	ASKS_STATE =
		1, /* about: 1 from release 0.10.0 with --locks=cluster; reply: bits, the low half of its durable index, and the zone */
	ASKS_REMOVAL, /* about a member; reply: a place in `results`, and the quorum, a byte for each number */
	ASKS_VOTERS, /* about how many are wanted; the same reply */
	ASKS_ORIGIN, /* reply: see put_origin() */
	ASKS_SETUP, /* reply: see put_setup() */
	ASKS_TRANSFER, /* about the next leader; reply: a place in `results`, and IS_STOPPING */
};

/* The application is stopping. The result is then -EALREADY. */
#define IS_STOPPING (1u << 24)

/* The text of ASKS_TRANSFER for a move that tries no claim. */
#define WITHOUT_CLIENTS "without clients"

static_assert(FSD_NOTE_TEXT == FSD_ZONE_SIZE, "a reply has room for a zone");

/* On the wire, by their places: only append. */
static const int results[] = {0, -EALREADY, -ENOENT, -EBUSY, -EHOSTUNREACH, -EAGAIN, -ETIMEDOUT,
			      -ENETUNREACH};
#define RESULTS (sizeof(results) / sizeof(results[0]))

/* Somebody here asks, and has this on his stack. */
struct asking {
	struct asking *next;
	uint32_t number;
	unsigned count, left; /* nodes; without a reply */
	struct asked {
		uint64_t node;
		bool replied;
		uint32_t result, more;
		char text[FSD_NOTE_TEXT];
	} asked[RLOG_MEMBERS_MAX];
};

struct waiting {
	uint64_t from;
	struct fsd_note question;
};

struct fsd_questions {
	struct fsd *fs;
	fsd_move_fn *move, *move_without_clients;
	pthread_t thread;
	bool running;
	pthread_mutex_t lock; /* nothing is called while it is held */
	pthread_cond_t changed;
	bool stop GUARDED_BY(lock);
	uint32_t number GUARDED_BY(lock); /* of the last question */
	struct asking *askings GUARDED_BY(lock);
	struct waiting waiting[WAITING_MAX] GUARDED_BY(lock); /* for an answer from here */
	unsigned waiting_count GUARDED_BY(lock);
};

struct fsd_questions *fsd_questions_new(struct fsd *fs)
{
	struct fsd_questions *q = calloc(1, sizeof(*q));

	if (!q)
		return NULL;
	q->fs = fs;
	pthread_mutex_init(&q->lock, NULL);
	pthread_cond_init(&q->changed, NULL);
	/* Replies to a former process are no answers to this one. */
	pthread_mutex_lock(&q->lock);
	q->number = fsd_identity_random32();
	pthread_mutex_unlock(&q->lock);
	return q;
}

/* ---- what it is told ---------------------------------------------------------------------------- */

static void take_reply(struct fsd_questions *q, uint64_t from, const struct fsd_note *reply)
	REQUIRES(q->lock)
{
	for (struct asking *a = q->askings; a; a = a->next)
		for (unsigned i = 0; i < a->count && a->number == reply->a; i++) {
			struct asked *asked = &a->asked[i];

			if (asked->node != from || asked->replied)
				continue;
			asked->replied = true;
			asked->result = reply->b;
			asked->more = reply->c;
			memcpy(asked->text, reply->text, sizeof(asked->text));
			a->left--;
		}
}

void fsd_questions_told(struct fsd_questions *q, uint64_t from, const struct fsd_note *note)
{
	pthread_mutex_lock(&q->lock);
	if (note->kind == FSD_NOTE_REPLY)
		take_reply(q, from, note);
	else if (q->waiting_count < WAITING_MAX)
		q->waiting[q->waiting_count++] = (struct waiting){from, *note};
	pthread_cond_broadcast(&q->changed);
	pthread_mutex_unlock(&q->lock);
}

/* ---- asking ------------------------------------------------------------------------------------- */

static void forget(struct fsd_questions *q, const struct asking *a) REQUIRES(q->lock)
{
	struct asking **at = &q->askings;

	while (*at != a)
		at = &(*at)->next;
	*at = a->next;
}

/* Ask the nodes that `a` names, and wait until all of those that are reached have replied, or for so long. Returns how many
 * are not reached. */
static unsigned ask(struct fsd_questions *q, struct asking *a, const struct fsd_note *question,
		    unsigned timeout_ms)
{
	const uint64_t until_ns = rlog_clock_ns() + timeout_ms * RLOG_NS_PER_MS;
	struct fsd_note note = *question;
	unsigned unreached = 0;
	int rv = 0;

	pthread_mutex_lock(&q->lock);
	note.a = a->number = ++q->number;
	a->left = a->count;
	a->next = q->askings;
	q->askings = a;
	pthread_mutex_unlock(&q->lock);
	for (unsigned i = 0; i < a->count; i++)
		unreached += fsd_note_send(wrep_log(q->fs->wrep), a->asked[i].node, &note) != 0;
	pthread_mutex_lock(&q->lock);
	while (a->left > unreached && !q->stop && !rv)
		rv = rlog_cond_wait(&q->changed, &q->lock, until_ns);
	forget(q, a);
	pthread_mutex_unlock(&q->lock);
	return unreached;
}

void fsd_ask_states(struct fsd_questions *q, const struct rlog_member *members, unsigned count,
		    struct fsd_member_state *states)
{
	const struct fsd_note question = {.kind = FSD_NOTE_QUESTION,
					  .b = ASKS_STATE};
	struct asking a = {0};

	for (unsigned i = 0; i < count; i++)
		if (members[i].connected && members[i].id != q->fs->daemon->identity.node)
			a.asked[a.count++].node = members[i].id;
	ask(q, &a, &question, STATES_MS);
	for (unsigned i = 0; i < count; i++) {
		states[i] = (struct fsd_member_state){0};
		if (members[i].id == q->fs->daemon->identity.node)
			strcpy(states[i].zone, q->fs->daemon->zone);
		for (unsigned k = 0; k < a.count; k++) {
			if (a.asked[k].node != members[i].id || !a.asked[k].replied)
				continue;
			states[i].replied = true;
			states[i].bits = a.asked[k].result;
			states[i].durable_low = a.asked[k].more;
			strcpy(states[i].zone, a.asked[k].text);
		}
	}
}

/* The text has the low 40 bits of both indexes, and 48 bits of the serial. `c` has 16 more bits of each index. */
static void put_origin(const struct fsd_origin *origin, struct fsd_note *reply)
{
	reply->b = origin->parent;
	reply->c = (uint32_t)(origin->fork >> 40 << 16 | origin->index >> 40);
	snprintf(reply->text, sizeof(reply->text), "%010" PRIx64 "%010" PRIx64 "%012" PRIx64,
		 origin->fork & 0xffffffffff, origin->index & 0xffffffffff,
		 origin->serial & 0xffffffffffff);
}

static struct fsd_origin get_origin(const struct asked *reply)
{
	struct fsd_origin origin = {.parent = reply->result};

	if (sscanf(reply->text, "%10" SCNx64 "%10" SCNx64 "%12" SCNx64, &origin.fork, &origin.index,
		   &origin.serial) != 3)
		return (struct fsd_origin){0};
	origin.fork |= (uint64_t)(reply->more >> 16) << 40;
	origin.index |= (uint64_t)(reply->more & 0xffff) << 40;
	return origin;
}

struct fsd_origin fsd_ask_origin(struct fsd_questions *q, bool asks_members)
{
	const struct fsd_note question = {.kind = FSD_NOTE_QUESTION, .b = ASKS_ORIGIN};
	const struct fsd_identity *identity = &q->fs->daemon->identity;
	struct fsd_origin origin = fsd_origin_read(q->fs->daemon->state_fd, identity->cluster);
	struct rlog_status status;
	struct asking a = {0};

	if (!asks_members)
		return origin;
	rlog_status(wrep_log(q->fs->wrep), &status);
	for (unsigned i = 0; i < status.member_count; i++)
		if (status.members[i].connected && status.members[i].id != identity->node)
			a.asked[a.count++].node = status.members[i].id;
	ask(q, &a, &question, STATES_MS);
	for (unsigned i = 0; i < a.count; i++) {
		const struct fsd_origin told = get_origin(&a.asked[i]);

		if (fsd_origin_supersedes(&told, &origin))
			origin = told;
	}
	return origin;
}

/* `b` and `c` are the mount point's owner and group. The text has four octal digits of its permissions, and then 1 or 0 for
 * --follow-writer, which only release 0.10.0 reads. It is empty if they are unknown. */
#define SETUP_FOLLOW 4

static void put_setup(const struct fsd *fs, struct fsd_note *reply)
{
	struct statx top;

	if (statx(fs->top_fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC,
		  STATX_UID | STATX_GID | STATX_MODE, &top))
		return;
	reply->b = top.stx_uid;
	reply->c = top.stx_gid;
	snprintf(reply->text, sizeof(reply->text), "%04o%d", top.stx_mode & 07777u,
		 (int)fs->follow_writer);
}

/* Appends an object to `differences`, and consumes `message`. */
static void add_difference(json_t *differences, const char *code, json_t *message,
			   const char *remedy)
{
	json_array_append_new(differences, json_pack("{s:s, s:o, s:s}", "code", code, "message",
						     message, "remedy", remedy));
}

static void compare_setup(const struct fsd_note *own, const struct asked *other,
			  const char *address, json_t *differences)
{
	if (!own->text[0] || strspn(other->text, "01234567") <= SETUP_FOLLOW)
		return;
	if (other->result != own->b || other->more != own->c ||
	    strncmp(other->text, own->text, SETUP_FOLLOW) != 0)
		add_difference(differences, "mount-point",
			       json_sprintf("the mount point has owner %u:%u and permissions %.4s on "
					    "%s, but %u:%u and %.4s here",
					    other->result, other->more, other->text, address, own->b,
					    own->c, own->text),
			       "make them equal with chown and chmod");
}

json_t *fsd_ask_differences(struct fsd_questions *q, const struct rlog_status *status,
			    const struct fsd_member_state *states)
{
	const struct fsd_note question = {.kind = FSD_NOTE_QUESTION, .b = ASKS_SETUP};
	const char *addresses[RLOG_MEMBERS_MAX] = {NULL};
	json_t *differences = json_array();
	struct fsd_note own = {0};
	struct asking a = {0};

	if (q->fs->daemon->identity.is_tiebreaker)
		return differences;
	for (unsigned i = 0; i < status->member_count; i++) {
		const struct rlog_member *m = &status->members[i];

		if (!(states[i].bits & FSD_TELLS_SETUP) || m->id == q->fs->daemon->identity.node)
			continue;
		addresses[a.count] = m->address;
		a.asked[a.count++].node = m->id;
	}
	ask(q, &a, &question, STATES_MS);
	put_setup(q->fs, &own);
	for (unsigned i = 0; i < a.count; i++)
		compare_setup(&own, &a.asked[i], addresses[i], differences);
	return differences;
}

static int change_here(struct fsd *fs, const struct fsd_member_change *change,
		       struct rlog_quorum *left)
{
	const struct fsd_questions *q = fs->daemon->questions;
	fsd_move_fn *move = change->ignores_clients ? q->move_without_clients : q->move;
	struct rlog *log = wrep_log(fs->wrep);

	if (change->next_leader)
		return move(fs, change->next_leader, FSD_CHANGE_MS,
			    "handed over by a command on another node");
	return change->remove ? wrep_remove_member(fs->wrep, change->remove, FSD_CHANGE_MS, left)
			      : rlog_want_voters(log, change->voters, FSD_CHANGE_MS);
}

/* As that, but also -EALREADY where it is not reached, and -ENOMSG: it does not say. */
static int ask_leader(struct fsd_questions *q, uint64_t leader,
		      const struct fsd_member_change *change, struct rlog_quorum *left)
{
	const uint64_t node = change->remove ? change->remove : change->next_leader;
	struct fsd_note question = {
		.kind = FSD_NOTE_QUESTION,
		.b = change->remove ? ASKS_REMOVAL : node ? ASKS_TRANSFER : ASKS_VOTERS,
		.c = node ? (uint32_t)node : change->voters,
	};
	struct asking a = {.count = 1, .asked = {{.node = leader}}};
	const struct asked *reply = &a.asked[0];

	if (change->ignores_clients)
		strcpy(question.text, WITHOUT_CLIENTS);
	if (ask(q, &a, &question, FSD_CHANGE_MS + REPLY_MS))
		return -EALREADY;
	if (!reply->replied || reply->result >= RESULTS)
		return -ENOMSG;
	*left = (struct rlog_quorum){.voters = reply->more & 0xff,
				     .answering = reply->more >> 8 & 0xff,
				     .needed = reply->more >> 16 & 0xff};
	return reply->more & IS_STOPPING ? -EINPROGRESS : results[reply->result];
}

int fsd_change_members(struct fsd *fs, const struct fsd_member_change *change,
		       struct rlog_quorum *left, struct rlog_status *status)
{
	const uint64_t begin_ms = rlog_clock_ms();
	struct rlog *log = wrep_log(fs->wrep);
	uint64_t term = change->term;
	int rv = -EALREADY;

	for (;;) {
		rlog_status(log, status);
		if (term && status->view.term != term)
			return -ESTALE;
		if (change->next_leader && status->view.leader_id == change->next_leader)
			return 0;
		if (status->view.leader_id == fs->daemon->identity.node)
			rv = change_here(fs, change, left);
		else if (status->view.leader_id)
			rv = ask_leader(fs->daemon->questions, status->view.leader_id, change,
					left);
		/* The leader cannot reply to a node that it has removed, but it refuses that node's connections. */
		if (rv == -ENOMSG && change->remove == fs->daemon->identity.node) {
			rlog_status(log, status);
			return status->removed ? 0 : rv;
		}
		if (!rv && change->next_leader) { /* it is done when this node knows the new leader */
			rv = -EALREADY;
			term = 0;
		}
		if (rv != -EALREADY ||
		    rlog_clock_ms() - begin_ms >=
			    (status->view.leader_id ? FSD_CHANGE_MS : NO_LEADER_MS))
			return rv;
		usleep(LEAD_MOVES_US);
	}
}

/* ---- answering ---------------------------------------------------------------------------------- */

static uint32_t new_secret_bits(const struct fsd *fs)
{
	struct rlog_tls_state tls;
	uint32_t bits;

	rlog_tls_state(fs->daemon->tls, &tls);
	if (tls.secret_count < 2)
		return 0;
	bits = tls.fingerprints[tls.secret_count - 1] & FSD_NEW_SECRET;
	return bits ? bits : FSD_NEW_SECRET;
}

void fsd_own_state(const struct fsd *fs, struct fsd_member_state *state)
{
	const struct fsd_runs_state runs = fsd_runs_state();
	unsigned voters = 0, reached = 0;
	struct fsd_trouble trouble;
	struct rlog_status status;
	struct wrep_health health;
	bool has_leader = false;

	rlog_status(wrep_log(fs->wrep), &status);
	wrep_health(fs->wrep, &health);
	fsd_monitor_trouble(&fs->daemon->monitor, &trouble);
	for (const struct rlog_member *m = status.members; m < status.members + status.member_count;
	     m++) {
		voters += m->role == RLOG_VOTER;
		reached += m->role == RLOG_VOTER && m->connected;
		has_leader |= m->id == status.view.leader_id && m->connected;
	}
	state->replied = true;
	state->durable_low = (uint32_t)status.durable_index;
	state->bits =
		FSD_TELLS_INDEX | FSD_TELLS_SETUP | new_secret_bits(fs) | (fs->daemon->drained ? FSD_IS_DRAINED : 0) |
		(health.disk_full ? FSD_IS_FULL : 0) |
		(trouble.stuck_seconds || trouble.disk_hung_seconds ? FSD_IS_STUCK : 0) |
		(health.state != WREP_SERVING ? FSD_IS_CATCHING_UP : 0) |
		(has_leader ? 0 : FSD_HAS_NO_LEADER) | (runs.has_run ? FSD_HAS_RUN : 0) |
		(runs.runs_unawaited_command ? FSD_HAS_RUN | FSD_RUNS_UNAWAITED : 0) |
		(runs.runs_application ? FSD_RUNS_COMMAND : 0) |
		(fsd_application_runs_here() ? FSD_HAS_RUN | FSD_RUNS_COMMAND : 0) |
		(fs->cluster_locks ? FSD_HAS_CLUSTER_LOCKS : 0) |
		(reached <= fsd_majority_of(voters) ? FSD_REACHES_FEW : 0);
}

static void change_members(struct fsd *fs, const struct fsd_member_change *change,
			   struct fsd_note *reply)
{
	struct rlog_quorum left = {0};
	const int rv = change_here(fs, change, &left);

	while (reply->b < RESULTS && results[reply->b] != (rv == -EINPROGRESS ? -EALREADY : rv))
		reply->b++;
	reply->c = left.voters | left.answering << 8 | left.needed << 16 |
		   (rv == -EINPROGRESS ? IS_STOPPING : 0);
}

static void answer(struct fsd_questions *q, const struct waiting *w)
{
	struct fsd_note reply = {.kind = FSD_NOTE_REPLY, .a = w->question.a};

	if (w->question.b == ASKS_STATE) {
		struct fsd_member_state own;

		fsd_own_state(q->fs, &own);
		reply.b = own.bits;
		/* A tiebreaker has no mode and no mount point. So it agrees with every member. */
		if (q->fs->daemon->identity.is_tiebreaker)
			reply.b = (own.bits & ~(FSD_TELLS_SETUP | FSD_HAS_CLUSTER_LOCKS)) |
				  (w->question.c ? FSD_HAS_CLUSTER_LOCKS : 0);
		reply.c = own.durable_low;
		strcpy(reply.text, q->fs->daemon->zone);
	} else if (w->question.b == ASKS_REMOVAL && w->question.c) {
		change_members(q->fs, &(struct fsd_member_change){.remove = w->question.c}, &reply);
	} else if (w->question.b == ASKS_TRANSFER && w->question.c) {
		const struct fsd_member_change change = {
			.next_leader = w->question.c,
			.ignores_clients = !strcmp(w->question.text, WITHOUT_CLIENTS)};

		change_members(q->fs, &change, &reply);
	} else if (w->question.b == ASKS_VOTERS) {
		change_members(q->fs, &(struct fsd_member_change){.voters = w->question.c}, &reply);
	} else if (w->question.b == ASKS_SETUP) {
		put_setup(q->fs, &reply);
	} else if (w->question.b == ASKS_ORIGIN) {
		const struct fsd_origin origin = fsd_ask_origin(q, false);

		put_origin(&origin, &reply);
	} else {
		return; /* a later version's */
	}
	fsd_note_send(wrep_log(q->fs->wrep), w->from, &reply);
}

static void *questions_main(void *arg)
{
	struct fsd_questions *q = arg;

	prctl(PR_SET_NAME, "fsd-questions");
	pthread_mutex_lock(&q->lock);
	while (!q->stop) {
		struct waiting first = q->waiting[0];

		if (!q->waiting_count) {
			pthread_cond_wait(&q->changed, &q->lock);
			continue;
		}
		memmove(q->waiting, q->waiting + 1, --q->waiting_count * sizeof(first));
		pthread_mutex_unlock(&q->lock);
		answer(q, &first);
		pthread_mutex_lock(&q->lock);
	}
	pthread_mutex_unlock(&q->lock);
	return NULL;
}

void fsd_questions_start(struct fsd_questions *q, fsd_move_fn *move,
			 fsd_move_fn *move_without_clients)
{
	int rv;

	q->move = move;
	q->move_without_clients = move_without_clients;
	rv = -pthread_create(&q->thread, NULL, questions_main, q);
	q->running = !rv;
	if (rv)
		fsd_log('W', "this node cannot answer requests of other nodes error=%s",
			strerror(-rv));
}

void fsd_questions_stop(struct fsd_questions *q)
{
	pthread_mutex_lock(&q->lock);
	q->stop = true;
	pthread_cond_broadcast(&q->changed);
	pthread_mutex_unlock(&q->lock);
	if (q->running)
		pthread_join(q->thread, NULL);
	q->running = false;
}

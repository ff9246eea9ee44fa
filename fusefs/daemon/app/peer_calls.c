/* See peer_calls.h. A call is one note, and its reply as many as it needs. One task answers the calls in the order of their arrival. */
#include "daemon/app/peer_calls.h"

#include <pthread.h>
#include <string.h>
#include <sys/param.h>
#include "base/identity.h"
#include "base/task.h"
#include "base/values.h"
#include "conditions/inquiry.h"
#include "core/handle.h"
#include "daemon/app/application.h"
#include "daemon/app/file_users.h"
#include "daemon/app/last_lines.h"
#include "daemon/app/move.h"
#include "daemon/app/reach.h"
#include "daemon/app/runs.h"
#include "daemon/facts.h"
#include "daemon/leaving.h"
#include "daemon/own_files.h"
#include "guarded.h"
#include "scope.h"

#define TOPIC "calls" /* release 0.10.0 calls only the members that have this fact */
#define CALL_BYTES (RLOG_NOTE_MAX - FSD_NOTE_HEAD)
#define REPLY_BYTES 65536
#define QUEUE_MAX 16
#define WAIT_MAX_MS 10000

struct reply {
	uint64_t node;
	char *text; /* NULL until its first piece has arrived */
	uint32_t length, filled;
};

/* A call of this node, on the stack of the thread that waits for its replies. */
struct outgoing {
	struct outgoing *next;
	uint32_t number;
	unsigned count, complete; /* replies */
	struct reply replies[RLOG_MEMBERS_MAX];
};

struct incoming {
	uint64_t from;
	uint32_t number;
	char text[CALL_BYTES + 1];
};

static struct fsd_task task;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* no other lock is taken under it */
static pthread_cond_t has_reply = PTHREAD_COND_INITIALIZER;
static struct outgoing *outgoing GUARDED_BY(lock);
static struct incoming queue[QUEUE_MAX] GUARDED_BY(lock);
static unsigned queue_count GUARDED_BY(lock);

/* ---- receiving ---------------------------------------------------------------------------------- */

/* Returns whether this piece has completed the reply. */
static bool add_piece(struct reply *r, const struct fsd_note *head, const struct rlog_note *bytes)
{
	const uint32_t size = bytes->len - FSD_NOTE_HEAD;

	if (!r->text && head->c <= REPLY_BYTES) {
		r->text = calloc(1, head->c + 1);
		r->length = head->c;
	}
	if (!r->text || !size || head->b != r->filled || size > r->length - r->filled)
		return false;
	memcpy(r->text + r->filled, bytes->bytes + FSD_NOTE_HEAD, size);
	r->filled += size;
	return r->filled == r->length;
}

static void take_reply(uint64_t from, const struct fsd_note *head, const struct rlog_note *bytes)
{
	LOCK_SCOPE(lock);

	for (struct outgoing *o = outgoing; o; o = o->next)
		for (unsigned i = 0; o->number == head->a && i < o->count; i++)
			if (o->replies[i].node == from)
				o->complete += add_piece(&o->replies[i], head, bytes);
	pthread_cond_broadcast(&has_reply);
}

static void enqueue(uint64_t from, const struct fsd_note *head, const struct rlog_note *bytes)
{
	LOCK_SCOPE(lock);

	if (queue_count == QUEUE_MAX)
		return;
	queue[queue_count] = (struct incoming){.from = from, .number = head->a};
	memcpy(queue[queue_count++].text, bytes->bytes + FSD_NOTE_HEAD, bytes->len - FSD_NOTE_HEAD);
}

void fsd_peer_calls_told(uint64_t from, const struct fsd_note *head, const struct rlog_note *bytes)
{
	if (head->kind == FSD_NOTE_RETURN) {
		take_reply(from, head, bytes);
		return;
	}
	enqueue(from, head, bytes);
	fsd_task_schedule(&task, 0);
}

/* ---- answering ---------------------------------------------------------------------------------- */

static bool dequeue(struct incoming *out)
{
	LOCK_SCOPE(lock);

	if (!queue_count)
		return false;
	*out = queue[0];
	memmove(queue, queue + 1, --queue_count * sizeof(*queue));
	return true;
}

static json_t *perform(struct fsd *fs, const json_t *call)
{
	if (fsd_says_at(call, "name", "reach"))
		return fsd_reach_perform(fs, call);
	if (fsd_says_at(call, "name", "last_lines"))
		return fsd_last_lines_perform(call);
	if (fsd_says_at(call, "name", "lease"))
		return fsd_application_lease(call);
	if (fsd_says_at(call, "name", "crash"))
		return fsd_runs_arm_crash(call);
	if (fsd_says_at(call, "name", "claim"))
		return fsd_move_try_claim(fs, call);
	if (fsd_says_at(call, "name", "halt"))
		return fsd_move_halt(fs, call);
	if (fsd_says_at(call, "name", "leave"))
		return fsd_leaving_answer(fs, call);
	if (fsd_says_at(call, "name", "own_files"))
		return fsd_own_files_perform(fs);
	if (fsd_says_at(call, "name", "users"))
		return fsd_file_users_perform(fs, call);
	if (fsd_says_at(call, "name", "use"))
		return json_pack("{s:b}", "is_unsupervised",
				 fsd_app_opens(fs) > 0 && !fsd_runs_state().has_run);
	return json_pack("{s:s}", "error", "unknown call");
}

static int answer_next(void *arg)
{
	struct fsd *fs = arg;
	struct fsd_note head = {.kind = FSD_NOTE_RETURN};
	json_auto_t *call = NULL, *reply = NULL;
	AUTO_FREE char *text = NULL;
	struct incoming in;

	if (!dequeue(&in))
		return FSD_TASK_IDLE;
	call = json_loads(in.text, 0, NULL);
	reply = perform(fs, call);
	text = json_dumps(reply, JSON_COMPACT);
	head.a = in.number;
	head.c = text ? (uint32_t)strlen(text) : 0;
	while (head.b < head.c)
		head.b += fsd_note_post(wrep_log(fs->wrep), in.from, &head, text + head.b);
	return 0;
}

void fsd_peer_calls_start(struct fsd *fs)
{
	json_auto_t *empty = json_object();

	fsd_task_start(&task, FSD_ON_WORKER, answer_next, fs, 0);
	fsd_facts_put(TOPIC, empty, UINT64_MAX / 2);
}

void fsd_peer_calls_stop(void)
{
	fsd_task_stop(&task);
}

/* ---- calling ------------------------------------------------------------------------------------ */

static bool is_meant(const json_t *request, const struct rlog_member *m)
{
	json_auto_t *node = fsd_hex_json(8, m->id);
	const json_t *only = fsd_at(request, "only");

	return (!only || json_equal(only, node)) && !json_equal(fsd_at(request, "except"), node) &&
	       !json_object_get(fsd_at(request, "skip"), m->address);
}

static json_t *list_unanswered(const json_t *request, const struct rlog_status *status,
			       const json_t *replies)
{
	json_t *addresses = json_array();

	for (const struct rlog_member *m = status->members;
	     m < status->members + status->member_count; m++) {
		json_auto_t *node = fsd_hex_json(8, m->id);
		const json_t *reply = json_object_get(replies, json_string_value(node));

		if (is_meant(request, m) && !m->is_gone && !m->profile.is_tiebreaker &&
		    (!json_is_object(reply) || fsd_at(reply, "error")))
			json_array_append_new(addresses, fsd_bytes_json(m->address));
	}
	return addresses;
}

static void enlist(struct outgoing *o)
{
	LOCK_SCOPE(lock);

	o->next = outgoing;
	outgoing = o;
}

static void await_and_delist(struct outgoing *o, uint64_t wait_ms)
{
	const uint64_t until_ns = rlog_clock_ns() + wait_ms * RLOG_NS_PER_MS;
	LOCK_SCOPE(lock);
	struct outgoing **at = &outgoing;

	while (o->complete < o->count && !rlog_cond_wait(&has_reply, &lock, until_ns))
		continue;
	while (*at != o)
		at = &(*at)->next;
	*at = o->next;
}

json_t *fsd_peer_calls_answer(struct fsd *fs, const json_t *request)
{
	AUTO_FREE char *text = json_dumps(fsd_at(request, "call"), JSON_COMPACT);
	struct outgoing o = {.number = fsd_identity_random32()};
	const struct fsd_note head = {.kind = FSD_NOTE_CALL, .a = o.number};
	struct rlog_status status;
	json_t *replies;

	if (!text || strlen(text) > CALL_BYTES)
		return json_pack("{s:s}", "error", "not a request");
	rlog_status(wrep_log(fs->wrep), &status);
	for (const struct rlog_member *m = status.members; m < status.members + status.member_count;
	     m++)
		if ((m->is_self || m->connected) && is_meant(request, m))
			o.replies[o.count++].node = m->id;
	enlist(&o);
	for (unsigned i = 0; i < o.count; i++)
		fsd_note_post(wrep_log(fs->wrep), o.replies[i].node, &head, text);
	await_and_delist(&o, MIN(fsd_number_at(request, "wait_ms"), WAIT_MAX_MS));
	replies = json_object();
	for (const struct reply *r = o.replies; r < o.replies + o.count; r++) {
		json_auto_t *node = fsd_hex_json(8, r->node);
		json_t *reply = r->text ? json_loads(r->text, 0, NULL) : NULL;

		json_object_set_new(replies, json_string_value(node), reply ? reply : json_null());
		free(r->text);
	}
	return json_pack("{s:o, s:o}", "replies", replies, "unanswered",
			 list_unanswered(request, &status, replies));
}

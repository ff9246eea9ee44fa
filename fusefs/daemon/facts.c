/* See facts.h. The object travels as compact JSON, in as many notes as it needs. A lost note costs one round. */
#include "daemon/facts.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include "base/json.h"
#include "base/parse.h"
#include "base/task.h"
#include "base/values.h"
#include "daemon/notes.h"
#include "guarded.h"
#include "mount/mount.h"
#include "scope.h"

#define LOOK_MS 1000
#define REPEAT_MS 5000
#define VALID_MS 16000 /* two rounds may get lost */
#define TEXT_BYTES (FSD_FACT_TOPICS * FSD_FACT_BYTES)

struct topic {
	json_t *object; /* with the topic as its one key */
	uint64_t until_ms;
};

struct peer {
	uint64_t node, heard_ms, until_ms;
	char *text; /* the last complete one, or NULL */
	char *draft;
	uint32_t round, length, filled; /* of the draft */
};

static struct fsd_task task;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* no other lock is taken under it */
static struct topic topics[FSD_FACT_TOPICS] GUARDED_BY(lock);
static struct peer peers[RLOG_MEMBERS_MAX] GUARDED_BY(lock);
static _Atomic bool is_asked; /* a member lacks this node's facts */

/* ---- this node's -------------------------------------------------------------------------------- */

/* The slot of the topic, or a free one. NULL: there is no room. */
static struct topic *topic_named(const char *name) REQUIRES(lock)
{
	struct topic *spare = NULL;

	for (struct topic *t = topics; t < topics + FSD_FACT_TOPICS; t++) {
		if (json_object_get(t->object, name))
			return t;
		if (!spare && t->until_ms <= rlog_clock_ms())
			spare = t;
	}
	return spare;
}

/* Sets the topic to `object`, which it consumes. Returns whether the facts have changed, or -ENOSPC. */
static int store(const char *name, json_t *object, uint64_t valid_ms)
{
	const uint64_t now_ms = rlog_clock_ms();
	LOCK_SCOPE(lock);
	struct topic *t = topic_named(name);
	json_auto_t *dropped = t ? t->object : object;
	bool was_valid;

	if (!t)
		return object ? -ENOSPC : 0;
	was_valid = now_ms < t->until_ms;
	*t = (struct topic){object, object ? now_ms + valid_ms : 0};
	return was_valid ? !json_equal(dropped, object) : object != NULL;
}

int fsd_facts_put(const char *topic, const json_t *value, uint64_t valid_ms)
{
	json_auto_t *object = value ? json_pack("{s:o}", topic, json_deep_copy(value)) : NULL;
	int rv;

	if (value && !object)
		return -ENOMEM;
	if (object && json_dumpb(object, NULL, 0, JSON_COMPACT) > FSD_FACT_BYTES)
		return -E2BIG;
	rv = store(topic, TAKE_POINTER(object), valid_ms);
	if (rv > 0)
		fsd_task_schedule(&task, 0);
	return rv < 0 ? rv : 0;
}

json_t *fsd_facts_last_heard(const char *topic)
{
	json_t *all = json_object();
	LOCK_SCOPE(lock);

	for (const struct peer *p = peers; p < peers + RLOG_MEMBERS_MAX; p++) {
		json_auto_t *node = fsd_hex_json(8, p->node);
		json_auto_t *facts = p->text ? json_loads(p->text, 0, NULL) : NULL;

		if (json_object_get(facts, topic))
			json_object_set(all, json_string_value(node),
					json_object_get(facts, topic));
	}
	return all;
}

json_t *fsd_facts_answer(const json_t *request)
{
	const char *topic = fsd_string_at(request, "topic");
	const json_t *value = json_object_get(request, "value");
	const uint64_t valid_ms = fsd_number_at(request, "valid_ms");

	if (topic && !value)
		return json_pack("{s:o}", "last", fsd_facts_last_heard(topic));
	if (!topic || valid_ms > FSD_DAY_MS || !(json_is_object(value) || json_is_null(value)))
		return json_pack("{s:s}", "error", "not a request");
	if (fsd_facts_put(topic, json_is_null(value) ? NULL : value, valid_ms))
		return json_pack("{s:s}", "error", "the node has no room for these facts");
	return json_object();
}

static json_t *own_facts(void)
{
	json_t *facts = json_object();
	LOCK_SCOPE(lock);

	for (const struct topic *t = topics; t < topics + FSD_FACT_TOPICS; t++)
		if (rlog_clock_ms() < t->until_ms)
			json_object_update_new(facts, json_deep_copy(t->object));
	return facts;
}

/* ---- the other members' ------------------------------------------------------------------------- */

static void clear_peer(struct peer *p) REQUIRES(lock)
{
	free(p->text);
	free(p->draft);
	*p = (struct peer){0};
}

/* The slot of the node. A new node replaces the one that has been silent longest. */
static struct peer *slot_for(uint64_t node) REQUIRES(lock)
{
	struct peer *oldest = peers;

	for (struct peer *p = peers; p < peers + RLOG_MEMBERS_MAX; p++) {
		if (p->node == node)
			return p;
		if (p->heard_ms < oldest->heard_ms)
			oldest = p;
	}
	clear_peer(oldest);
	oldest->node = node;
	return oldest;
}

static void take_piece(uint64_t from, const struct fsd_note *head, const struct rlog_note *bytes)
{
	const uint32_t size = bytes->len - FSD_NOTE_HEAD;
	LOCK_SCOPE(lock);
	struct peer *p = slot_for(from);

	p->heard_ms = rlog_clock_ms();
	if (!head->b) {
		free(p->draft);
		p->draft = head->c <= TEXT_BYTES ? calloc(1, head->c + 1) : NULL;
		p->round = head->a;
		p->length = head->c;
		p->filled = 0;
	}
	if (!p->draft || head->a != p->round || head->b != p->filled ||
	    size > p->length - p->filled)
		return;
	memcpy(p->draft + p->filled, bytes->bytes + FSD_NOTE_HEAD, size);
	p->filled += size;
	if (p->filled < p->length)
		return;
	free(p->text);
	p->text = TAKE_POINTER(p->draft);
	p->until_ms = p->heard_ms + VALID_MS;
}

void fsd_facts_told(uint64_t from, const struct fsd_note *head, const struct rlog_note *bytes)
{
	if (head->c) {
		take_piece(from, head, bytes);
		return;
	}
	is_asked = true;
	fsd_task_schedule(&task, 0);
}

/* A copy of the member's valid facts as JSON text, to be freed; or NULL. */
static char *text_of(const struct rlog_member *m)
{
	LOCK_SCOPE(lock);

	for (const struct peer *p = peers; m->connected && p < peers + RLOG_MEMBERS_MAX; p++)
		if (p->node == m->id && rlog_clock_ms() < p->until_ms)
			return strdup(p->text);
	return NULL;
}

json_t *fsd_facts_of(const struct rlog_member *member)
{
	AUTO_FREE char *text = text_of(member);
	json_auto_t *facts = member->is_self ? own_facts()
			     : text	     ? json_loads(text, 0, NULL)
					     : NULL;

	return json_is_object(facts) ? TAKE_POINTER(facts) : NULL;
}

json_t *fsd_facts_json(const struct rlog_status *status)
{
	json_t *all = json_object();

	for (unsigned i = 0; i < status->member_count; i++) {
		json_auto_t *node = fsd_hex_json(8, status->members[i].id);
		json_auto_t *facts = fsd_facts_of(&status->members[i]);

		if (facts)
			json_object_set(all, json_string_value(node), facts);
	}
	return all;
}

/* ---- the exchange ------------------------------------------------------------------------------- */

/* Private to the task. */
static struct {
	char *text;
	uint64_t at_ms;
	uint32_t round;
} sent;

static void send_text(struct rlog *log, uint64_t to)
{
	struct fsd_note head = {.kind = FSD_NOTE_FACTS,
				.a = sent.round,
				.c = (uint32_t)strlen(sent.text)};

	while (head.b < head.c)
		head.b += fsd_note_post(log, to, &head, sent.text + head.b);
}

static void ask_if_unknown(struct rlog *log, const struct rlog_member *m)
{
	char *text = text_of(m);

	if (!text)
		fsd_note_post(log, m->id, &(struct fsd_note){.kind = FSD_NOTE_FACTS}, "");
	free(text);
}

/* Expires the member's facts, which may be wrong when it returns. They stay for fsd_facts_last_heard(). */
static void expire(uint64_t node)
{
	LOCK_SCOPE(lock);

	for (struct peer *p = peers; p < peers + RLOG_MEMBERS_MAX; p++)
		if (p->node == node)
			p->until_ms = 0;
}

static int exchange(void *arg)
{
	struct rlog *log = arg;
	json_auto_t *facts = own_facts();
	char *text = json_dumps(facts, JSON_COMPACT);
	struct rlog_status status;
	bool is_due;

	if (!text)
		return LOOK_MS;
	is_due = atomic_exchange(&is_asked, false) || !sent.text || strcmp(text, sent.text) != 0 ||
		 rlog_clock_ms() - sent.at_ms >= REPEAT_MS;
	free(sent.text);
	sent.text = text;
	if (is_due) {
		sent.at_ms = rlog_clock_ms();
		sent.round++;
	}
	rlog_status(log, &status);
	for (const struct rlog_member *m = status.members; m < status.members + status.member_count;
	     m++) {
		if (!m->connected)
			expire(m->id);
		if (m->is_self || !m->connected)
			continue;
		if (is_due)
			send_text(log, m->id);
		ask_if_unknown(log, m);
	}
	return LOOK_MS;
}

void fsd_facts_start(struct fsd *fs)
{
	fsd_task_start(&task, FSD_ON_WORKER, exchange, wrep_log(fs->wrep), 0);
}

void fsd_facts_stop(void)
{
	fsd_task_stop(&task);
}

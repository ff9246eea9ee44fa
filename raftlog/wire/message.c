/* Encoding and decoding of messages. See message.h for the frame.
 */
#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include "base/configuration.h"
#include "base/cursor.h"
#include "wire/message.h"
#define XXH_STATIC_LINKING_ONLY /* the streaming state on the stack */
#include <xxhash.h>

/* Above the version of APPEND_RESULT, which has a byte. */
#define STANDS_BY 256u
#define ZONE_SHIFT 16
/* The flags of FORWARD. */
#define HAS_ENTRY 1u
#define URGENT 2u

static_assert(RLOG_NOTE_MAX <= RLOG_FRAME_SMALL, "a note fits into a small frame");

static const uint8_t frame_magic[4] = {'d', 'q', 'l', 'R'};

/* ---- addresses ---------------------------------------------------------------------------- */

static void put_address(struct writer *w, const char *address)
{
	size_t len = strnlen(address, RLOG_ADDRESS_MAX);

	assert(len < RLOG_ADDRESS_MAX);
	put8(w, (uint8_t)len);
	memcpy(w->at, address, len);
	w->at += len;
}

/* An address is HOST:PORT, shorter than RLOG_ADDRESS_MAX; or nothing. */
static void get_address(struct reader *r, char out[RLOG_ADDRESS_MAX])
{
	size_t len = get8(r);

	memset(out, 0, RLOG_ADDRESS_MAX);
	if (len >= RLOG_ADDRESS_MAX || !take(r, out, len) || memchr(out, 0, len) != NULL ||
	    (len > 0 && !rlog_address_is_sound(out)))
		r->short_of_bytes = true;
}

/* ---- tags --------------------------------------------------------------------------------- */

void rlog_tag_write(const struct rlog_tag *tag, uint8_t out[RLOG_TAG_BYTES])
{
	struct writer w = {.at = out};

	put64(&w, tag->origin);
	put64(&w, tag->stream);
	put64(&w, tag->sequence);
}

struct rlog_tag rlog_tag_read(const uint8_t bytes[RLOG_TAG_BYTES])
{
	struct reader r = {.at = bytes, .left = RLOG_TAG_BYTES};
	struct rlog_tag tag;

	tag.origin = get64(&r);
	tag.stream = get64(&r);
	tag.sequence = get64(&r);
	return tag;
}

/* ---- encoding ----------------------------------------------------------------------------- */

/* The part of the body that stands in `head`; an upper bound. */
static size_t fixed_bytes(const struct rlog_message *m)
{
	if (m->type == RLOG_MSG_APPEND)
		return 40 + 16 * (size_t)m->append.count;
	if (m->type == RLOG_MSG_NOTE || m->type == RLOG_MSG_ROUTED)
		return RLOG_ROUTE_BYTES + m->note.len;
	return 64 + RLOG_ADDRESS_MAX + (m->type == RLOG_MSG_JOINED ? RLOG_BANNER_SIZE : 0);
}

static void put_append(struct writer *w, const struct rlog_message *m)
{
	put64(w, m->append.term);
	put64(w, m->append.prev_index);
	put64(w, m->append.prev_term);
	put64(w, m->append.leader_commit);
	put32(w, m->append.count);
	put32(w, m->append.prev_hash);
	for (unsigned i = 0; i < m->append.count; i++) {
		const struct rlog_record *rec = &m->append.records[i];

		put64(w, rec->term);
		put32(w, (uint32_t)rec->buf->len);
		put32(w, rec->type);
	}
}

static void put_raft(struct writer *w, const struct rlog_message *m)
{
	switch (m->type) {
	case RLOG_MSG_APPEND:
		put_append(w, m);
		break;
	case RLOG_MSG_APPEND_RESULT:
		put64(w, m->append_result.term);
		put64(w, m->append_result.rejected);
		put64(w, m->append_result.last_log_index);
		put16(w, m->append_result.features);
		put16(w, m->append_result.capacity);
		put32(w, m->append_result.version | (m->stands_by ? STANDS_BY : 0) |
				 (uint32_t)m->zone << ZONE_SHIFT);
		if (m->missing != 0)
			put64(w, m->missing);
		break;
	case RLOG_MSG_VOTE:
		put64(w, m->vote.term);
		put64(w, m->vote.candidate_id);
		put64(w, m->vote.last_log_index);
		put64(w, m->vote.last_log_term);
		put8(w, m->vote.disrupt_leader);
		put8(w, m->vote.pre_vote);
		put16(w, 0);
		put32(w, m->vote.version);
		break;
	case RLOG_MSG_VOTE_RESULT:
		put64(w, m->vote_result.term);
		put8(w, m->vote_result.vote_granted);
		put8(w, m->vote_result.pre_vote);
		put16(w, m->vote_result.features);
		put16(w, m->vote_result.capacity);
		put16(w, m->vote_result.version);
		break;
	case RLOG_MSG_TIMEOUT_NOW:
		put64(w, m->timeout_now.term);
		put64(w, m->timeout_now.last_log_index);
		put64(w, m->timeout_now.last_log_term);
		put32(w, m->timeout_now.version);
		break;
	case RLOG_MSG_NEEDS_STATE:
		put64(w, m->needs_state.term);
		put64(w, m->needs_state.index);
		put64(w, m->needs_state.index_term);
		break;
	default:
		assert(false && "a message of a type that does not exist");
	}
}

static void put_forwarding(struct writer *w, const struct rlog_message *m)
{
	switch (m->type) {
	case RLOG_MSG_FORWARD:
		put64(w, m->forward.term);
		put64(w, m->forward.stream);
		put64(w, m->forward.sequence);
		put64(w, m->forward.first);
		put32(w, m->forward.round);
		put16(w, (uint16_t)m->forward.format);
		put16(w, (m->forward.buf != NULL ? HAS_ENTRY : 0) | (m->forward.urgent ? URGENT : 0));
		put32(w, m->forward.buf != NULL ? (uint32_t)m->forward.buf->len : 0);
		break;
	case RLOG_MSG_FORWARD_RESULT:
		put64(w, m->forward_result.term);
		put64(w, m->forward_result.stream);
		put64(w, m->forward_result.sequence);
		put32(w, m->forward_result.round);
		put32(w, m->forward_result.verdict);
		break;
	case RLOG_MSG_SYNC:
		put64(w, m->question.term);
		put64(w, m->question.stream);
		put64(w, m->question.serial);
		break;
	default:
		assert(m->type == RLOG_MSG_COMMITTED);
		put64(w, m->committed.term);
		put64(w, m->committed.index);
		put64(w, m->committed.stored);
		put64(w, m->committed.stream);
		put64(w, m->committed.serial);
		put64(w, m->committed.read_index);
	}
}

static void put_banner(struct writer *w, const char *banner)
{
	const size_t len = strnlen(banner, UINT8_MAX);

	put8(w, (uint8_t)len);
	memcpy(w->at, banner, len);
	w->at += len;
}

static void put_body(struct writer *w, const struct rlog_message *m)
{
	switch (m->type) {
	case RLOG_MSG_HELLO:
	case RLOG_MSG_STREAM:
		put64(w, m->hello.cluster_id);
		put64(w, m->hello.from);
		put64(w, m->hello.to);
		put_address(w, m->hello.address);
		break;
	case RLOG_MSG_WELCOME:
		put64(w, m->welcome.cluster_id);
		put64(w, m->welcome.from);
		put32(w, m->welcome.answer);
		break;
	case RLOG_MSG_JOIN:
		put64(w, m->join.cluster_id);
		put64(w, m->join.id);
		put_address(w, m->join.address);
		if (m->join.claim != 0)
			put64(w, m->join.claim);
		break;
	case RLOG_MSG_JOINED:
		put64(w, m->joined.cluster_id);
		put32(w, m->joined.answer);
		put_address(w, m->joined.address);
		if (m->joined.banner[0] != 0)
			put_banner(w, m->joined.banner);
		break;
	case RLOG_MSG_ROUTED:
		put8(w, (uint8_t)m->route.kind);
		put64(w, m->route.from);
		put64(w, m->route.to);
		put64(w, m->route.stream);
		put64(w, m->route.number);
		[[fallthrough]];
	case RLOG_MSG_NOTE:
		assert(m->note.len <= RLOG_NOTE_MAX);
		memcpy(w->at, m->note.bytes, m->note.len);
		w->at += m->note.len;
		break;
	default:
		if (m->type >= RLOG_MSG_FORWARD)
			put_forwarding(w, m);
		else
			put_raft(w, m);
	}
}

static unsigned payload_count(const struct rlog_message *m)
{
	if (m->type == RLOG_MSG_FORWARD)
		return m->forward.buf != NULL;
	if (m->type == RLOG_MSG_JOINED)
		return m->joined.secrets != NULL;
	return m->type == RLOG_MSG_APPEND ? m->append.count : 0;
}

static struct rlog_buf *payload_of(const struct rlog_message *m, unsigned i)
{
	if (m->type == RLOG_MSG_JOINED)
		return m->joined.secrets;
	return m->type == RLOG_MSG_FORWARD ? m->forward.buf : m->append.records[i].buf;
}

struct rlog_frame *rlog_frame_new(const struct rlog_message *m)
{
	unsigned count = payload_count(m);
	size_t head_max = RLOG_FRAME_HEADER + fixed_bytes(m);
	size_t head_aligned = (head_max + 15) & ~(size_t)15;
	struct rlog_frame *f;
	struct writer w;
	size_t head_bytes;
	uint64_t hash;

	f = malloc(sizeof *f + head_aligned + (count + 1) * sizeof(struct iovec) +
		   count * sizeof(struct rlog_buf *));
	if (f == NULL)
		return NULL;
	memset(f, 0, sizeof *f);
	f->iov = (struct iovec *)(f->head + head_aligned);
	f->bufs = (struct rlog_buf **)(f->iov + count + 1);

	w.at = f->head + RLOG_FRAME_HEADER;
	put_body(&w, m);
	head_bytes = (size_t)(w.at - f->head);
	assert(head_bytes <= head_max);
	f->iov[f->iov_count++] = (struct iovec){.iov_base = f->head, .iov_len = head_bytes};
	f->bytes = head_bytes;
	for (unsigned i = 0; i < count; i++) {
		struct rlog_buf *buf = payload_of(m, i);

		if (buf->len == 0)
			continue;
		f->bufs[f->buf_count++] = rlog_buf_ref(buf);
		f->iov[f->iov_count++] = (struct iovec){.iov_base = buf->data, .iov_len = buf->len};
		f->bytes += buf->len;
	}
	assert(f->bytes - RLOG_FRAME_HEADER <= RLOG_FRAME_MAX);

	if (f->iov_count == 1) {
		hash = XXH3_64bits(f->head + RLOG_FRAME_HEADER, head_bytes - RLOG_FRAME_HEADER);
	} else {
		XXH3_state_t state;

		XXH3_64bits_reset(&state);
		XXH3_64bits_update(&state, f->head + RLOG_FRAME_HEADER,
				   head_bytes - RLOG_FRAME_HEADER);
		for (unsigned i = 1; i < f->iov_count; i++)
			XXH3_64bits_update(&state, f->iov[i].iov_base, f->iov[i].iov_len);
		hash = XXH3_64bits_digest(&state);
	}

	w.at = f->head;
	memcpy(w.at, frame_magic, sizeof frame_magic);
	w.at += sizeof frame_magic;
	put8(&w, RLOG_WIRE_VERSION);
	put8(&w, (uint8_t)m->type);
	put16(&w, (uint16_t)m->reads);
	put32(&w, (uint32_t)(f->bytes - RLOG_FRAME_HEADER));
	put32(&w, m->needs);
	put64(&w, hash);
	put64(&w, XXH3_64bits(f->head, 24));
	return f;
}

void rlog_frame_free(struct rlog_frame *f)
{
	if (f == NULL)
		return;
	for (unsigned i = 0; i < f->buf_count; i++)
		rlog_buf_unref(f->bufs[i]);
	free(f);
}

/* ---- decoding ----------------------------------------------------------------------------- */

static uint32_t body_max(uint8_t type)
{
	if (type == RLOG_MSG_APPEND || type == RLOG_MSG_FORWARD)
		return RLOG_FRAME_MAX;
	if (type == RLOG_MSG_ROUTED)
		return RLOG_ROUTE_BYTES + RLOG_NOTE_MAX;
	return type == RLOG_MSG_JOINED ? RLOG_FRAME_JOINED : RLOG_FRAME_SMALL;
}

int rlog_frame_header_read(const uint8_t header[RLOG_FRAME_HEADER], struct rlog_frame_header *out)
{
	struct reader r = {.at = header, .left = RLOG_FRAME_HEADER};
	uint8_t magic[4];
	uint8_t version, type;

	take(&r, magic, sizeof magic);
	version = get8(&r);
	type = get8(&r);
	out->reads = get16(&r);
	out->body_bytes = get32(&r);
	out->needs = get32(&r);
	out->needs = MAX(out->needs, 1);
	out->body_hash = get64(&r);
	if (memcmp(magic, frame_magic, sizeof magic) != 0)
		return -EPROTO;
	if (get64(&r) != XXH3_64bits(header, 24))
		return -EBADMSG;
	if (version != RLOG_WIRE_VERSION)
		return -EPROTO;
	if (type < RLOG_MSG_HELLO || type > RLOG_MSG_LAST || out->body_bytes > body_max(type))
		return -EPROTO;
	out->type = (enum rlog_message_type)type;
	return 0;
}

/* APPEND: term, prev_index, prev_term, leader_commit (u64 each), count, prev_hash (u32 each); `count` times
 * term (u64), bytes (u32), type (u32); then the payloads without gaps. libraft asserts, in builds
 * with assertions, what is checked here: terms are not 0 and do not fall. */
static int read_append(struct reader *r, struct rlog_message *m)
{
	const uint64_t term = m->append.term = get64(r);
	uint64_t last_term;
	unsigned count;

	m->append.prev_index = get64(r);
	last_term = m->append.prev_term = get64(r);
	m->append.leader_commit = get64(r);
	count = get32(r);
	m->append.prev_hash = get32(r);
	if (r->short_of_bytes || count > RLOG_APPEND_MAX || r->left < (size_t)count * 16)
		return -EPROTO;
	if (term == 0 || last_term > term || (m->append.prev_index == 0) != (last_term == 0) ||
	    m->append.prev_index > RLOG_INDEX_MAX)
		return -EPROTO;
	if (count == 0)
		return 0;

	struct reader payload = {.at = r->at + (size_t)count * 16,
				 .left = r->left - (size_t)count * 16};

	m->append.records = calloc(count, sizeof *m->append.records);
	if (m->append.records == NULL)
		return -ENOMEM;
	for (unsigned i = 0; i < count; i++) {
		struct rlog_record *rec = &m->append.records[i];
		uint32_t bytes, type;

		rec->index = m->append.prev_index + 1 + i;
		rec->term = get64(r);
		bytes = get32(r);
		type = get32(r);
		if (rec->term < last_term || rec->term == 0 || rec->term > term ||
		    type < RAFT_COMMAND || type > RAFT_CHANGE || bytes > payload.left)
			return -EPROTO;
		last_term = rec->term;
		rec->type = (uint8_t)type;
		rec->buf = rlog_buf_new(bytes);
		if (rec->buf == NULL)
			return -ENOMEM;
		m->append.count = i + 1;
		take(&payload, rec->buf->data, bytes);
		if (type == RAFT_CHANGE && rlog_configuration_check(rec->buf->data, bytes) != 0)
			return -EPROTO;
	}
	*r = payload;
	return 0;
}

/* All of the body. */
static int read_note(struct reader *r, struct rlog_note *note)
{
	if (r->left > RLOG_NOTE_MAX)
		return -EPROTO;
	note->len = (unsigned)r->left;
	take(r, note->bytes, r->left);
	return 0;
}

/* ROUTED: kind (u8), from, to, stream, number (u64 each); then the note. */
static int read_routed(struct reader *r, struct rlog_message *m)
{
	const uint8_t kind = get8(r);

	m->route.from = get64(r);
	m->route.to = get64(r);
	m->route.stream = get64(r);
	m->route.number = get64(r);
	if (kind > RLOG_ROUTE_PONG)
		return -EPROTO;
	m->route.kind = (enum rlog_route_kind)kind;
	return read_note(r, &m->note);
}

#define OLD_TOKEN_BYTES 20 /* in the JOIN of 0.10.0; they mean nothing here */

static int read_join(struct reader *r, struct rlog_message *m)
{
	m->join.cluster_id = get64(r);
	m->join.id = get64(r);
	get_address(r, m->join.address);
	if (r->left == OLD_TOKEN_BYTES)
		take(r, (uint8_t[OLD_TOKEN_BYTES]){0}, OLD_TOKEN_BYTES);
	else if (r->left > 0)
		m->join.claim = get64(r);
	return m->join.id == 0 || m->join.address[0] == 0 ? -EPROTO : 0;
}

/* Its length (u8), and that many bytes. */
static int read_banner(struct reader *r, char out[RLOG_BANNER_SIZE])
{
	const size_t len = get8(r);

	static_assert(RLOG_BANNER_SIZE > UINT8_MAX);
	memset(out, 0, RLOG_BANNER_SIZE);
	return len > 0 && take(r, out, len) && strlen(out) == len ? 0 : -EPROTO;
}

static int read_joined(struct reader *r, struct rlog_message *m)
{
	m->joined.cluster_id = get64(r);
	m->joined.answer = get32(r);
	get_address(r, m->joined.address);
	if (r->left == 0)
		return 0;
	if (m->joined.answer == RLOG_ANSWER_OTHER_CLUSTER)
		return read_banner(r, m->joined.banner);
	if (m->joined.answer != RLOG_ANSWER_OK)
		return -EPROTO;
	m->joined.secrets = rlog_buf_new(r->left);
	if (m->joined.secrets == NULL)
		return -ENOMEM;
	take(r, m->joined.secrets->data, r->left);
	return 0;
}

static int check_vote(const struct raft_request_vote *v)
{
	return v->term == 0 || v->candidate_id == 0 || v->last_log_index > RLOG_INDEX_MAX ||
			       v->last_log_term > v->term
		       ? -EPROTO
		       : 0;
}

static int check_needs_state(const struct rlog_message *m)
{
	return m->needs_state.index == 0 || m->needs_state.index > RLOG_INDEX_MAX ||
			       m->needs_state.index_term == 0 ||
			       m->needs_state.index_term > m->needs_state.term
		       ? -EPROTO
		       : 0;
}

static int read_raft(struct reader *r, struct rlog_message *m)
{
	uint32_t version;

	switch (m->type) {
	case RLOG_MSG_APPEND:
		return read_append(r, m);
	case RLOG_MSG_APPEND_RESULT:
		m->append_result.term = get64(r);
		m->append_result.rejected = get64(r);
		m->append_result.last_log_index = get64(r);
		m->append_result.features = get16(r);
		m->append_result.capacity = get16(r);
		version = get32(r);
		m->append_result.version = (unsigned char)version;
		m->stands_by = (version & STANDS_BY) != 0;
		m->zone = (uint16_t)(version >> ZONE_SHIFT);
		m->missing = r->left > 0 ? get64(r) : 0;
		return m->append_result.term == 0 || m->append_result.rejected > RLOG_INDEX_MAX
			       ? -EPROTO
			       : 0;
	case RLOG_MSG_VOTE:
		m->vote.term = get64(r);
		m->vote.candidate_id = get64(r);
		m->vote.last_log_index = get64(r);
		m->vote.last_log_term = get64(r);
		m->vote.disrupt_leader = get8(r) != 0;
		m->vote.pre_vote = get8(r) != 0;
		get16(r);
		m->vote.version = (unsigned char)get32(r);
		return check_vote(&m->vote);
	case RLOG_MSG_VOTE_RESULT:
		m->vote_result.term = get64(r);
		m->vote_result.vote_granted = get8(r) != 0;
		m->vote_result.pre_vote = get8(r) != 0;
		m->vote_result.features = get16(r);
		m->vote_result.capacity = get16(r);
		m->vote_result.version = (unsigned char)get16(r);
		return m->vote_result.term == 0 ? -EPROTO : 0;
	case RLOG_MSG_TIMEOUT_NOW:
		m->timeout_now.term = get64(r);
		m->timeout_now.last_log_index = get64(r);
		m->timeout_now.last_log_term = get64(r);
		m->timeout_now.version = (unsigned char)get32(r);
		return m->timeout_now.term == 0 ? -EPROTO : 0;
	case RLOG_MSG_NEEDS_STATE:
		m->needs_state.term = get64(r);
		m->needs_state.index = get64(r);
		m->needs_state.index_term = get64(r);
		return check_needs_state(m);
	default:
		return -EPROTO;
	}
}

/* FORWARD: term, stream, sequence, first (u64 each), round (u32), format, flags (u16 each), bytes (u32); then the
 * entry, which must fit into an APPEND. */
static int read_forward(struct reader *r, struct rlog_forward *f)
{
	unsigned flags;
	uint32_t bytes;

	f->term = get64(r);
	f->stream = get64(r);
	f->sequence = get64(r);
	f->first = get64(r);
	f->round = get32(r);
	f->format = get16(r);
	flags = get16(r);
	bytes = get32(r);
	f->urgent = (flags & URGENT) != 0;
	if (f->term == 0 || f->first == 0 || f->first > f->sequence || f->sequence > RLOG_INDEX_MAX ||
	    bytes != r->left || bytes > RLOG_FRAME_MAX - RLOG_FRAME_SMALL)
		return -EPROTO;
	if ((flags & HAS_ENTRY) == 0)
		return 0;
	f->buf = rlog_buf_new(bytes);
	if (f->buf == NULL)
		return -ENOMEM;
	take(r, f->buf->data, bytes);
	return 0;
}

/* These three have the fields of their structs, in that order. */
static int read_forward_result(struct reader *r, struct rlog_forward_result *result)
{
	uint32_t verdict;

	result->term = get64(r);
	result->stream = get64(r);
	result->sequence = get64(r);
	result->round = get32(r);
	verdict = get32(r);
	if (result->term == 0 || verdict > RLOG_FORWARD_UNWANTED)
		return -EPROTO;
	result->verdict = (enum rlog_forward_verdict)verdict;
	return 0;
}

static int read_question(struct reader *r, struct rlog_question *q)
{
	q->term = get64(r);
	q->stream = get64(r);
	q->serial = get64(r);
	return q->term == 0 || q->serial == 0 ? -EPROTO : 0;
}

static int read_committed(struct reader *r, struct rlog_committed *c)
{
	c->term = get64(r);
	c->index = get64(r);
	c->stored = get64(r);
	c->stream = get64(r);
	c->serial = get64(r);
	c->read_index = get64(r);
	return c->term == 0 || c->index > RLOG_INDEX_MAX || c->stored > RLOG_INDEX_MAX ||
			       c->read_index > RLOG_INDEX_MAX
		       ? -EPROTO
		       : 0;
}

static int read_body(struct reader *r, struct rlog_message *m)
{
	switch (m->type) {
	case RLOG_MSG_HELLO:
	case RLOG_MSG_STREAM:
		m->hello.cluster_id = get64(r);
		m->hello.from = get64(r);
		m->hello.to = get64(r);
		get_address(r, m->hello.address);
		return m->hello.from == 0 || m->hello.address[0] == 0 ? -EPROTO : 0;
	case RLOG_MSG_WELCOME:
		m->welcome.cluster_id = get64(r);
		m->welcome.from = get64(r);
		m->welcome.answer = get32(r);
		return 0;
	case RLOG_MSG_JOIN:
		return read_join(r, m);
	case RLOG_MSG_JOINED:
		return read_joined(r, m);
	case RLOG_MSG_NOTE:
		return read_note(r, &m->note);
	case RLOG_MSG_ROUTED:
		return read_routed(r, m);
	case RLOG_MSG_FORWARD:
		return read_forward(r, &m->forward);
	case RLOG_MSG_FORWARD_RESULT:
		return read_forward_result(r, &m->forward_result);
	case RLOG_MSG_SYNC:
		return read_question(r, &m->question);
	case RLOG_MSG_COMMITTED:
		return read_committed(r, &m->committed);
	default:
		return read_raft(r, m);
	}
}

int rlog_message_read(const struct rlog_frame_header *h, const uint8_t *body,
		      struct rlog_message *out)
{
	struct reader r = {.at = body, .left = h->body_bytes};
	int rv;

	memset(out, 0, sizeof *out);
	if (XXH3_64bits(body, h->body_bytes) != h->body_hash)
		return -EBADMSG;
	out->type = h->type;
	out->reads = h->reads;
	out->needs = h->needs;
	rv = read_body(&r, out);
	if (rv == 0 && (r.short_of_bytes || r.left != 0))
		rv = -EPROTO;
	if (rv != 0)
		rlog_message_clear(out);
	return rv;
}

void rlog_message_clear(struct rlog_message *m)
{
	if (m->type == RLOG_MSG_FORWARD) {
		rlog_buf_unref(m->forward.buf);
		m->forward.buf = NULL;
	}
	if (m->type == RLOG_MSG_JOINED) {
		rlog_buf_unref(m->joined.secrets);
		m->joined.secrets = NULL;
	}
	if (m->type != RLOG_MSG_APPEND)
		return;
	for (unsigned i = 0; i < m->append.count; i++)
		rlog_buf_unref(m->append.records[i].buf);
	free(m->append.records);
	m->append.records = NULL;
	m->append.count = 0;
}

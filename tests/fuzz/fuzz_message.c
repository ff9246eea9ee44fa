/* The messages between nodes. An input is one frame or envelope. An accepted message survives encoding and
 * decoding, and libraft can read each membership in it. */
#include <string.h>
#include "base/configuration.h"
#include "fuzz.h"
#include "net/envelope.h"
#include "wire/message.h"
#include "wire/profile.h"

#define ADDRESS "127.0.0.1:1"

static void encode(const struct rlog_message *m, struct fuzz_bytes *out)
{
	struct rlog_frame *frame = rlog_frame_new(m);

	MUST(frame);
	out->len = 0;
	for (unsigned i = 0; i < frame->iov_count; i++)
		fuzz_append(out, frame->iov[i].iov_base, frame->iov[i].iov_len);
	MUST(out->len == frame->bytes);
	rlog_frame_free(frame);
}

/* Bytes after the envelope are cut off, so that AddressSanitizer sees a read past its end. */
static bool decode_envelope(const uint8_t *input, size_t len, struct rlog_message *out)
{
	const int size = rlog_envelope_size(input);
	struct rlog_buf *envelope;
	int rv;

	if (size < 0 || (size_t)size > len)
		return false;
	envelope = fuzz_buf(input, (size_t)size);
	rv = rlog_envelope_read(envelope->data, out);
	rlog_buf_unref(envelope);
	return rv == 0;
}

/* Returns false if the message is not worth compressing. */
static bool encode_envelope(const struct rlog_message *m, struct fuzz_bytes *out)
{
	struct rlog_frame *frame = rlog_frame_new(m);
	struct rlog_buf *envelope;

	MUST(frame);
	envelope = rlog_envelope_pack(frame);
	out->len = 0;
	if (envelope)
		fuzz_append(out, envelope->data, envelope->len);
	rlog_buf_unref(envelope);
	rlog_frame_free(frame);
	return out->len > 0;
}

/* The body is the rest of the input, whatever the header says of its length. */
static bool decode(const uint8_t *input, size_t len, struct rlog_message *out)
{
	struct rlog_frame_header header;

	if (len >= RLOG_ENVELOPE_HEADER && rlog_envelope_begins(input))
		return decode_envelope(input, len, out);
	if (len < RLOG_FRAME_HEADER || rlog_frame_header_read(input, &header))
		return false;
	header.body_bytes = (uint32_t)(len - RLOG_FRAME_HEADER);
	return rlog_message_read(&header, input + RLOG_FRAME_HEADER, out) == 0;
}

static void read_membership(const struct rlog_buf *buf)
{
	const struct raft_buffer bytes = {.base = (void *)buf->data, .len = buf->len};
	struct rlog_member members[RLOG_MEMBERS_MAX];
	struct raft_configuration conf;

	rlog_configuration_voters(buf->data, buf->len);
	MUST(raft_configuration_decode(&bytes, &conf) == 0);
	MUST(rlog_configuration_members(&conf, members) == conf.n);
	raft_configuration_close(&conf);
}

static void read_profile(const struct rlog_note *note)
{
	struct rlog_wire_profile profile, again;
	struct rlog_note written;

	if (!rlog_profile_read(note, &profile))
		return;
	rlog_profile_write(&profile, &written);
	MUST(rlog_profile_read(&written, &again) && !strcmp(again.version, profile.version));
	MUST(rlog_policy_equal(again.policy, profile.policy));
}

bool fuzz_one(const uint8_t *input, size_t len)
{
	static struct fuzz_bytes first, second;
	struct rlog_message m, again;

	if (len > sizeof first.data / 2 || !decode(input, len, &m))
		return false;
	/* The frame in this envelope may not fit into `first`. */
	if (rlog_envelope_begins(input) && len * RLOG_ENVELOPE_RATIO_MAX > sizeof first.data) {
		rlog_message_clear(&m);
		return true;
	}
	for (unsigned i = 0; m.type == RLOG_MSG_APPEND && i < m.append.count; i++)
		if (m.append.records[i].type == RAFT_CHANGE)
			read_membership(m.append.records[i].buf);
	if (m.type == RLOG_MSG_NOTE)
		read_profile(&m.note);
	encode(&m, &first);
	if (encode_envelope(&m, &second))
		MUST(decode(second.data, second.len, &again));
	else
		MUST(decode(first.data, first.len, &again));
	encode(&again, &second);
	MUST(first.len == second.len && memcmp(first.data, second.data, first.len) == 0);
	rlog_message_clear(&m);
	rlog_message_clear(&again);
	return true;
}

static void seed(const struct rlog_message *m)
{
	static struct fuzz_bytes frame;

	encode(m, &frame);
	fuzz_seed(frame.data, frame.len);
}

static void seed_append(void)
{
	struct rlog_record records[] = {
		{5, 1, RAFT_COMMAND, fuzz_buf("an entry", 8)},
		{6, 2, RAFT_CHANGE, rlog_configuration_alone(FUZZ_NODE, ADDRESS, 3)},
	};

	seed(&(struct rlog_message){RLOG_MSG_APPEND, .append = {2, 4, 1, 3, records, 2}});
	seed(&(struct rlog_message){RLOG_MSG_FORWARD,
				    .forward = {2, 7, 4, 3, 1, 6, true, records[0].buf}});
	rlog_buf_unref(records[0].buf);
	rlog_buf_unref(records[1].buf);
}

static void seed_envelope(void)
{
	static const char page[1024] = "a row of text, and another row of text";
	static struct fuzz_bytes envelope;
	struct rlog_record record = {5, 1, RAFT_COMMAND, fuzz_buf(page, sizeof page)};
	const struct rlog_message m = {RLOG_MSG_APPEND, .append = {2, 4, 1, 3, &record, 1}};

	MUST(encode_envelope(&m, &envelope));
	fuzz_seed(envelope.data, envelope.len);
	rlog_buf_unref(record.buf);
}

void fuzz_seeds(void)
{
	static const struct rlog_message messages[] = {
		{RLOG_MSG_HELLO, .hello = {.from = 1, .to = 2, .address = ADDRESS}},
		{RLOG_MSG_STREAM, .hello = {.from = 1, .to = 2, .address = ADDRESS}},
		{RLOG_MSG_WELCOME, .welcome = {.from = 2, .answer = RLOG_ANSWER_TOO_OLD}},
		{RLOG_MSG_JOIN, .join = {.id = 2, .address = ADDRESS, .claim = 1000}},
		{RLOG_MSG_JOINED, .joined = {.answer = RLOG_ANSWER_LEADER, .address = ADDRESS}},
		{RLOG_MSG_JOINED, .joined = {.answer = RLOG_ANSWER_OTHER_CLUSTER, .banner = "{}"}},
		{RLOG_MSG_APPEND_RESULT, .missing = 3, .append_result = {.term = 2}},
		{RLOG_MSG_VOTE, .vote = {.term = 2, .candidate_id = 1}},
		{RLOG_MSG_VOTE_RESULT, .vote_result = {.term = 2, .vote_granted = true}},
		{RLOG_MSG_TIMEOUT_NOW, .timeout_now = {.term = 2}},
		{RLOG_MSG_NEEDS_STATE, .needs_state = {.term = 2, .index = 9, .index_term = 1}},
		{RLOG_MSG_FORWARD, .forward = {.term = 2, .sequence = 4, .first = 3}},
		{RLOG_MSG_FORWARD_RESULT, .forward_result = {2, 7, 4, 1, RLOG_FORWARD_NO_SPACE}},
		{RLOG_MSG_SYNC, .question = {2, 7, 1}},
		{RLOG_MSG_ROUTED, .route = {RLOG_ROUTE_NOTE, 2, 3, 7, 1}, .note = {4, "note"}},
		{RLOG_MSG_COMMITTED, .committed = {2, 8, 9, 7, 1, 9}},
	};
	struct rlog_message note = {.type = RLOG_MSG_NOTE};

	for (size_t i = 0; i < FUZZ_COUNT(messages); i++)
		seed(&messages[i]);
	seed_append();
	seed_envelope();
	rlog_profile_write(&(struct rlog_wire_profile){.version = "1.2.3",
						       .policy = {.round = 1,
								  .used_count = 1,
								  .used = {{5, 6}}}},
			   &note.note);
	seed(&note);
}

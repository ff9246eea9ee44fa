/* Compressed frames: their format, their limits, and which connections get them. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <xxhash.h>

#include <cmocka.h>

#include "base/cursor.h"
#include "net/compressor.h"
#include "net/envelope.h"

#define FRAME_OVERHEAD (RLOG_FRAME_HEADER + 40 + 16)
#define BLOCK_BYTES_AT 4
#define FRAME_BYTES_AT 8

enum content { ZEROS, TEXT, NOISE };

static struct rlog_buf *payload(size_t len, enum content content)
{
	struct rlog_buf *buf = rlog_buf_new(len);

	assert_non_null(buf);
	for (size_t i = 0; i < len; i++) {
		const bool is_noise = content == NOISE || (content == TEXT && i % 64 < 8);

		buf->data[i] = is_noise ? (uint8_t)XXH3_64bits(&i, sizeof i) : 0;
	}
	return buf;
}

static struct rlog_frame *append_of(struct rlog_buf *buf, uint64_t prev_index)
{
	struct rlog_record record = {prev_index + 1, 1, RAFT_COMMAND, buf};
	const struct rlog_message m = {RLOG_MSG_APPEND,
				       .append = {1, prev_index, 1, 0, &record, 1}};
	struct rlog_frame *f = rlog_frame_new(&m);

	assert_non_null(f);
	return f;
}

static struct rlog_buf *envelope_of(size_t len, enum content content)
{
	struct rlog_buf *buf = payload(len, content);
	struct rlog_frame *f = append_of(buf, 1);
	struct rlog_buf *envelope = rlog_envelope_pack(f);

	rlog_frame_free(f);
	rlog_buf_unref(buf);
	return envelope;
}

static void assert_survives(size_t len, enum content content)
{
	struct rlog_buf *expected = payload(len, content), *envelope = envelope_of(len, content);
	struct rlog_message m;

	assert_non_null(envelope);
	assert_in_range(envelope->len, len / RLOG_ENVELOPE_RATIO_MAX, len / 2);
	assert_int_equal(rlog_envelope_size(envelope->data), envelope->len);
	assert_int_equal(rlog_envelope_read(envelope->data, &m), 0);
	assert_int_equal(m.append.records[0].buf->len, len);
	assert_memory_equal(m.append.records[0].buf->data, expected->data, len);
	rlog_message_clear(&m);
	rlog_buf_unref(envelope);
	rlog_buf_unref(expected);
}

static void frames_of_all_allowed_sizes_survive(void **state)
{
	for (enum content content = ZEROS; content <= TEXT; content++) {
		assert_survives(RLOG_ENVELOPE_FRAME_MIN - FRAME_OVERHEAD, content);
		assert_survives(4096, content);
		assert_survives(RLOG_ENVELOPE_FRAME_MAX - FRAME_OVERHEAD, content);
	}
}

static void small_huge_and_incompressible_frames_get_no_envelope(void **state)
{
	assert_null(envelope_of(RLOG_ENVELOPE_FRAME_MIN - FRAME_OVERHEAD - 1, ZEROS));
	assert_null(envelope_of(RLOG_ENVELOPE_FRAME_MAX - FRAME_OVERHEAD + 1, ZEROS));
	assert_null(envelope_of(4096, NOISE));
	assert_null(envelope_of(1u << 20, NOISE));
}

/* Sets a field of the header with a valid checksum. Returns the result of rlog_envelope_size(). */
static int claim(struct rlog_buf *envelope, size_t offset, uint32_t value)
{
	put32(&(struct writer){envelope->data + offset}, value);
	put32(&(struct writer){envelope->data + 12}, (uint32_t)XXH3_64bits(envelope->data, 12));
	return rlog_envelope_size(envelope->data);
}

static void false_sizes_are_refused(void **state)
{
	struct rlog_buf *envelope = envelope_of(4096, TEXT);
	struct rlog_message m;

	for (int wrong = -1; wrong <= 1; wrong += 2) {
		assert_true(claim(envelope, FRAME_BYTES_AT, 4096 + FRAME_OVERHEAD + wrong) > 0);
		assert_int_equal(rlog_envelope_read(envelope->data, &m), -EBADMSG);
	}
	assert_int_equal(claim(envelope, FRAME_BYTES_AT, RLOG_FRAME_HEADER - 1), -EPROTO);
	assert_int_equal(claim(envelope, FRAME_BYTES_AT, RLOG_ENVELOPE_FRAME_MAX + 1), -EPROTO);
	assert_true(claim(envelope, FRAME_BYTES_AT, RLOG_ENVELOPE_FRAME_MAX) >
		    (int)(RLOG_ENVELOPE_FRAME_MAX / RLOG_ENVELOPE_RATIO_MAX));
	assert_int_equal(claim(envelope, BLOCK_BYTES_AT, 0), -EPROTO);
	assert_int_equal(claim(envelope, BLOCK_BYTES_AT, UINT32_MAX), -EPROTO);
	rlog_buf_unref(envelope);
}

/* A damaged offset in the block may point to other bytes of the same value. */
static void damaged_byte_is_refused_or_changes_nothing(void **state)
{
	struct rlog_buf *expected = payload(4096, TEXT), *envelope = envelope_of(4096, TEXT);
	struct rlog_message m;

	for (size_t i = 0; i < envelope->len; i++) {
		envelope->data[i] ^= 0x11;
		if (i < RLOG_ENVELOPE_HEADER) {
			assert_int_equal(rlog_envelope_size(envelope->data), -EBADMSG);
		} else if (rlog_envelope_read(envelope->data, &m) == 0) {
			assert_memory_equal(m.append.records[0].buf->data, expected->data, 4096);
			rlog_message_clear(&m);
		}
		envelope->data[i] ^= 0x11;
	}
	rlog_buf_unref(envelope);
	rlog_buf_unref(expected);
}

static bool compresses(enum rlog_compression mode, const struct rlog_conn *c)
{
	struct rlog_compressor z = {.mode = mode};
	struct rlog_buf *buf = payload(4096, TEXT);
	struct rlog_frame *f = rlog_compressor_apply(&z, c, append_of(buf, 1));
	const size_t saved = rlog_envelope_saved(f);

	assert_int_equal(f->bytes + saved, 4096 + FRAME_OVERHEAD);
	rlog_frame_free(f);
	rlog_compressor_forget(&z);
	assert_int_equal(buf->refs, 1);
	rlog_buf_unref(buf);
	return saved > 0;
}

static void mode_and_peer_decide_whether_to_compress(void **state)
{
	const struct rlog_conn remote = {};
	const struct rlog_conn local = {.here = true};

	assert_true(compresses(RLOG_COMPRESS_AUTO, &remote));
	assert_false(compresses(RLOG_COMPRESS_AUTO, &local));
	assert_true(compresses(RLOG_COMPRESS_ON, &local));
	assert_false(compresses(RLOG_COMPRESS_OFF, &remote));
}

static void receivers_of_the_same_frame_share_its_envelope(void **state)
{
	const struct rlog_conn c = {};
	struct rlog_compressor z = {.mode = RLOG_COMPRESS_ON};
	struct rlog_buf *buf = payload(4096, TEXT);

	for (uint64_t index = 1; index < 2 * (uint64_t)RLOG_COMPRESSOR_FRAMES + 2; index++) {
		struct rlog_frame *first = rlog_compressor_apply(&z, &c, append_of(buf, index));
		struct rlog_frame *second = rlog_compressor_apply(&z, &c, append_of(buf, index));
		struct rlog_message m;

		assert_ptr_equal(first->iov[0].iov_base, second->iov[0].iov_base);
		assert_int_equal(rlog_envelope_read(second->iov[0].iov_base, &m), 0);
		assert_int_equal(m.append.prev_index, index);
		rlog_message_clear(&m);
		rlog_frame_free(first);
		rlog_frame_free(second);
	}
	rlog_compressor_forget(&z);
	assert_int_equal(buf->refs, 1);
	rlog_buf_unref(buf);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(frames_of_all_allowed_sizes_survive),
		cmocka_unit_test(small_huge_and_incompressible_frames_get_no_envelope),
		cmocka_unit_test(false_sizes_are_refused),
		cmocka_unit_test(damaged_byte_is_refused_or_changes_nothing),
		cmocka_unit_test(mode_and_peer_decide_whether_to_compress),
		cmocka_unit_test(receivers_of_the_same_frame_share_its_envelope),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

/* See envelope.h for the format. */
#include "net/envelope.h"

#include <assert.h>
#include <errno.h>
#include <lz4.h>
#include <stdlib.h>
#include <string.h>
#include <xxhash.h>
#include "base/cursor.h"

#define CHECKED_BYTES 12 /* of the header */
#define SAMPLES 4
#define SAMPLE_BYTES 4096u
#define SAMPLED_MIN (64u << 10)

static const uint8_t magic[4] = {'d', 'q', 'l', 'Z'};

struct header {
	uint32_t block_bytes, frame_bytes, check;
};

static struct header header_of(const uint8_t *envelope)
{
	struct reader r = {.at = envelope + sizeof magic,
			   .left = RLOG_ENVELOPE_HEADER - sizeof magic};
	struct header h;

	h.block_bytes = get32(&r);
	h.frame_bytes = get32(&r);
	h.check = get32(&r);
	return h;
}

static size_t envelope_bytes(size_t block_bytes, size_t frame_bytes)
{
	const size_t least = frame_bytes / RLOG_ENVELOPE_RATIO_MAX;

	return RLOG_ENVELOPE_HEADER + (block_bytes > least ? block_bytes : least);
}

bool rlog_envelope_begins(const uint8_t *bytes)
{
	return memcmp(bytes, magic, sizeof magic) == 0;
}

/* ---- packing ------------------------------------------------------------------------------ */

static void copy_range(const struct rlog_frame *f, size_t offset, size_t len, char *out)
{
	for (const struct iovec *iov = f->iov; len > 0; iov++) {
		size_t part;

		assert(iov < f->iov + f->iov_count);
		if (offset >= iov->iov_len) {
			offset -= iov->iov_len;
			continue;
		}
		part = iov->iov_len - offset < len ? iov->iov_len - offset : len;
		memcpy(out, (const char *)iov->iov_base + offset, part);
		out += part;
		len -= part;
		offset = 0;
	}
}

/* The largest block that is worth sending instead of so many bytes. */
static size_t block_max(size_t bytes)
{
	return bytes - bytes / 8;
}

/* Is the frame worth compressing? Judges by a sample from the middle of each quarter. */
static bool looks_compressible(const struct rlog_frame *f)
{
	char samples[SAMPLES * SAMPLE_BYTES], block[sizeof samples];
	const size_t stride = f->bytes / SAMPLES;

	for (size_t i = 0; i < SAMPLES; i++)
		copy_range(f, i * stride + stride / 2, SAMPLE_BYTES, samples + i * SAMPLE_BYTES);
	return LZ4_compress_default(samples, block, sizeof samples,
				    (int)block_max(sizeof samples)) > 0;
}

/* Writes the header and the zeros around the block. */
static void complete(struct rlog_buf *envelope, size_t block_bytes, size_t frame_bytes)
{
	struct writer w = {envelope->data + sizeof magic};

	assert(envelope_bytes(block_bytes, frame_bytes) <= envelope->len); /* also its zeros fit */
	envelope->len = envelope_bytes(block_bytes, frame_bytes);
	memcpy(envelope->data, magic, sizeof magic);
	put32(&w, (uint32_t)block_bytes);
	put32(&w, (uint32_t)frame_bytes);
	put32(&w, (uint32_t)XXH3_64bits(envelope->data, CHECKED_BYTES));
	memset(w.at + block_bytes, 0, envelope->len - RLOG_ENVELOPE_HEADER - block_bytes);
}

struct rlog_buf *rlog_envelope_pack(const struct rlog_frame *f)
{
	struct rlog_buf *envelope;
	int block_bytes = 0;
	char *whole;

	if (f->bytes < RLOG_ENVELOPE_FRAME_MIN || f->bytes > RLOG_ENVELOPE_FRAME_MAX ||
	    (f->bytes >= SAMPLED_MIN && !looks_compressible(f)))
		return NULL;
	whole = malloc(f->bytes);
	envelope = rlog_buf_new(RLOG_ENVELOPE_HEADER + block_max(f->bytes));
	if (whole != NULL && envelope != NULL) {
		copy_range(f, 0, f->bytes, whole);
		block_bytes =
			LZ4_compress_default(whole, (char *)envelope->data + RLOG_ENVELOPE_HEADER,
					     (int)f->bytes, (int)block_max(f->bytes));
	}
	free(whole);
	if (block_bytes <= 0) {
		rlog_buf_unref(envelope);
		return NULL;
	}
	complete(envelope, (size_t)block_bytes, f->bytes);
	assert(envelope->len < f->bytes); /* rlog_envelope_saved() subtracts them */
	assert(rlog_envelope_size(envelope->data) == (int)envelope->len); /* a peer accepts it */
	return envelope;
}

struct rlog_frame *rlog_envelope_frame(struct rlog_buf *envelope)
{
	struct rlog_frame *f = malloc(sizeof *f + sizeof(struct iovec) + sizeof(struct rlog_buf *));

	if (f == NULL)
		return NULL;
	*f = (struct rlog_frame){.bytes = envelope->len, .iov_count = 1, .buf_count = 1};
	f->iov = (struct iovec *)(f + 1);
	f->bufs = (struct rlog_buf **)(f->iov + 1);
	f->iov[0] = (struct iovec){envelope->data, envelope->len};
	f->bufs[0] = rlog_buf_ref(envelope);
	return f;
}

size_t rlog_envelope_saved(const struct rlog_frame *f)
{
	const uint8_t *first = f->iov[0].iov_base;

	return f->bytes > 0 && rlog_envelope_begins(first) ? header_of(first).frame_bytes - f->bytes
							   : 0;
}

/* ---- reading ------------------------------------------------------------------------------ */

int rlog_envelope_size(const uint8_t header[RLOG_ENVELOPE_HEADER])
{
	const struct header h = header_of(header);

	if (h.check != (uint32_t)XXH3_64bits(header, CHECKED_BYTES))
		return -EBADMSG;
	if (h.frame_bytes < RLOG_ENVELOPE_FRAME_MIN || h.frame_bytes > RLOG_ENVELOPE_FRAME_MAX ||
	    h.block_bytes == 0 || h.block_bytes > h.frame_bytes)
		return -EPROTO;
	return (int)envelope_bytes(h.block_bytes, h.frame_bytes);
}

static int read_frame(const uint8_t *frame, size_t bytes, struct rlog_message *out)
{
	struct rlog_frame_header h;
	const int rv = rlog_frame_header_read(frame, &h);

	if (rv != 0)
		return rv;
	if (h.body_bytes != bytes - RLOG_FRAME_HEADER)
		return -EPROTO;
	return rlog_message_read(&h, frame + RLOG_FRAME_HEADER, out);
}

int rlog_envelope_read(const uint8_t *envelope, struct rlog_message *out)
{
	const struct header h = header_of(envelope);
	uint8_t *frame = malloc(h.frame_bytes);
	int rv;

	if (frame == NULL)
		return -ENOMEM;
	rv = LZ4_decompress_safe((const char *)envelope + RLOG_ENVELOPE_HEADER, (char *)frame,
				 (int)h.block_bytes, (int)h.frame_bytes);
	rv = rv == (int)h.frame_bytes ? read_frame(frame, h.frame_bytes, out) : -EBADMSG;
	free(frame);
	return rv;
}

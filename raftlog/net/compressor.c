/* See compressor.h. RLOG_COMPRESS_AUTO leaves three cases uncompressed:
 *
 *   - The peer is on this machine, where copying is cheaper than compressing.
 *   - The frame is large and the link is faster than LZ4.
 *   - The connection is encrypted. A page may hold a secret beside a row that an attacker chose. The compressed size
 *     shows whether the two have text in common, and TLS does not hide sizes (RFC 7457, section 2.6).
 */
#include "net/compressor.h"

#include <linux/tcp.h>
#include <string.h>
#include "net/envelope.h"

#define LARGE_BYTES (64u << 10)
/* LZ4 halves text at about 500 MB/s, which saves time on links of up to half that rate. */
#define FAST_BYTES_PER_SECOND 250000000u

/* Is the link faster than FAST_BYTES_PER_SECOND, by the kernel's latest measurement? That may be wrong after small messages,
 * but the first large one corrects it. */
static bool is_fast(int fd)
{
	struct tcp_info info = {0};
	socklen_t len = sizeof info;

	return getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) == 0 &&
	       info.tcpi_delivery_rate > FAST_BYTES_PER_SECOND;
}

static bool is_wanted(const struct rlog_compressor *z, const struct rlog_conn *c, size_t bytes)
{
	if (bytes < RLOG_ENVELOPE_FRAME_MIN)
		return false;
	if (z->mode != RLOG_COMPRESS_AUTO)
		return z->mode == RLOG_COMPRESS_ON;
	return !c->here && c->cipher == NULL && (bytes < LARGE_BYTES || !is_fast(c->fd));
}

/* Do two frames have the same bytes? Payloads are compared by address: they never change, and a recent frame keeps its own
 * alive. */
static bool is_same(const struct rlog_frame *a, const struct rlog_frame *b)
{
	return a->iov_count == b->iov_count && a->iov[0].iov_len == b->iov[0].iov_len &&
	       memcmp(a->iov[0].iov_base, b->iov[0].iov_base, a->iov[0].iov_len) == 0 &&
	       memcmp(a->iov + 1, b->iov + 1, (a->iov_count - 1) * sizeof *a->iov) == 0;
}

struct rlog_frame *rlog_compressor_apply(struct rlog_compressor *z, const struct rlog_conn *c,
					 struct rlog_frame *f)
{
	struct rlog_frame *packed;
	struct rlog_buf *envelope;

	if (!is_wanted(z, c, f->bytes))
		return f;
	for (unsigned i = 0; i < z->count; i++) {
		if (!is_same(z->recent[i].frame, f))
			continue;
		packed = rlog_envelope_frame(z->recent[i].envelope);
		if (packed == NULL)
			return f;
		rlog_frame_free(f);
		return packed;
	}
	envelope = rlog_envelope_pack(f);
	packed = envelope != NULL ? rlog_envelope_frame(envelope) : NULL;
	if (packed == NULL) {
		rlog_buf_unref(envelope);
		return f;
	}
	if (z->count == RLOG_COMPRESSOR_FRAMES)
		rlog_compressor_forget(z);
	z->recent[z->count].frame = f;
	z->recent[z->count++].envelope = envelope;
	return packed;
}

void rlog_compressor_forget(struct rlog_compressor *z)
{
	for (unsigned i = 0; i < z->count; i++) {
		rlog_frame_free(z->recent[i].frame);
		rlog_buf_unref(z->recent[i].envelope);
	}
	z->count = 0;
}

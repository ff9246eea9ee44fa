/* Entry payloads: one allocation, counted references, never changed once shared.
 *
 * A large transaction is a stream of entries of a MiB each. If the allocator maps and unmaps each of them, page faults take a
 * third of the loop's time. So a few of these buffers can be kept for the next entries.
 */
#include <assert.h>
#include <stdatomic.h>
#include <stdlib.h>
#include "raftlog.h"

#define LARGE_MIN (896u << 10)
#define LARGE_MAX (1u << 20) /* the room in every buffer of LARGE_MIN or more */
#define KEPT_MAX 8

static atomic_bool recycles, is_wanted;
static struct rlog_buf *_Atomic kept[KEPT_MAX];

static bool is_recycled(size_t len)
{
	return len >= LARGE_MIN && len <= LARGE_MAX && atomic_load(&recycles);
}

static struct rlog_buf *take_large(void)
{
	struct rlog_buf *buf = NULL;

	atomic_store(&is_wanted, true);
	for (unsigned i = 0; i < KEPT_MAX && !buf; i++)
		buf = atomic_exchange(&kept[i], NULL);
	return buf ? buf : malloc(sizeof(*buf) + LARGE_MAX);
}

static void keep_large(struct rlog_buf *buf)
{
	for (unsigned i = 0; i < KEPT_MAX && buf; i++)
		buf = atomic_exchange(&kept[i], buf);
	free(buf);
}

void rlog_buf_recycle(void)
{
	atomic_store(&recycles, true);
}

void rlog_buf_trim(void)
{
	if (atomic_exchange(&is_wanted, false))
		return;
	for (unsigned i = 0; i < KEPT_MAX; i++)
		free(atomic_exchange(&kept[i], NULL));
}

struct rlog_buf *rlog_buf_new(size_t len)
{
	struct rlog_buf *buf;

	if (len > SIZE_MAX - sizeof(*buf))
		return NULL;
	buf = is_recycled(len) ? take_large() : malloc(sizeof(*buf) + len);
	if (!buf)
		return NULL;
	atomic_init(&buf->refs, 1);
	buf->len = len;
	return buf;
}

struct rlog_buf *rlog_buf_ref(struct rlog_buf *buf)
{
	unsigned before = atomic_fetch_add_explicit(&buf->refs, 1, memory_order_relaxed);

	assert(before > 0);
	return buf;
}

void rlog_buf_unref(struct rlog_buf *buf)
{
	unsigned before;

	if (!buf)
		return;
	/* The release makes this thread's reads happen before another thread's free. */
	before = atomic_fetch_sub_explicit(&buf->refs, 1, memory_order_acq_rel);
	assert(before > 0);
	if (before == 1 && is_recycled(buf->len))
		keep_large(buf);
	else if (before == 1)
		free(buf);
}

/* The manifest in a snapshot. An accepted one survives encoding and decoding, and is restored into
 * the replicated state. */
#include <string.h>
#include "inspect.h"
#include "record/manifest.h"
#include "samples.h"

static void check_round_trip(const struct wrep_manifest *m)
{
	struct rlog_buf *first = wrep_manifest_encode(m), *second;
	struct wrep_manifest again;

	MUST(first && wrep_manifest_decode(first, &again) == 0);
	MUST(again.count == m->count && again.dir_count == m->dir_count);
	MUST(again.link_count == m->link_count && again.xattr_count == m->xattr_count);
	second = wrep_manifest_encode(&again);
	MUST(second && second->len == first->len);
	MUST(memcmp(second->data, first->data, first->len) == 0);
	wrep_manifest_clear(&again);
	rlog_buf_unref(first);
	rlog_buf_unref(second);
}

static bool restores(const struct rlog_buf *buf)
{
	struct wrep_history *history = wrep_history_new();
	int rc;

	MUST(history);
	rc = wrep_history_start(history, 9, buf);
	wrep_history_free(history);
	return rc == 0;
}

bool fuzz_one(const uint8_t *input, size_t len)
{
	struct rlog_buf *buf = fuzz_buf(input, len);
	struct wrep_manifest m;
	bool accepted = wrep_manifest_decode(buf, &m) == 0;

	if (accepted) {
		check_round_trip(&m);
		wrep_manifest_clear(&m);
		accepted = restores(buf);
	}
	rlog_buf_unref(buf);
	return accepted;
}

void fuzz_seeds(void)
{
	for (unsigned level = 1; level <= RLOG_FORMAT_LEVEL; level++) {
		struct rlog_buf *buf = sample_manifest(level);

		fuzz_seed(buf->data, buf->len);
		rlog_buf_unref(buf);
	}
}

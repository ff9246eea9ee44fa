/* Committed entries for an archive, as it asks for them (feed.c is the other side).
 *
 * Nothing is told to it when a commit comes: it looks ten times a second, so no commit does more for it than before, and
 * what came since is read from the disk in one piece, by this thread (rlog_read()).
 */
#include "repair/log_server.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include "base/array.h"
#include "base/phase.h"
#include "bytes.h"

#define LOOK_MS 100

struct answer {
	uint8_t *bytes;
	size_t len, room;
};

static int make_room(struct answer *a, size_t len)
{
	return wrep_array_reserve(&a->bytes, &a->room, a->len + len, 1);
}

static int put_entry(void *ctx, const struct rlog_kept *entry)
{
	const size_t padded = (entry->len + 7) / 8 * 8;
	struct answer *a = ctx;
	uint8_t *at;
	int rc = make_room(a, WREP_STREAM_ENTRY_HEAD + padded);

	if (rc)
		return rc;
	at = a->bytes + a->len;
	memset(at, 0, WREP_STREAM_ENTRY_HEAD);
	rlog_put64(at, entry->index);
	rlog_put64(at + 8, entry->term);
	rlog_put32(at + 16, (uint32_t)entry->len);
	memcpy(at + WREP_STREAM_ENTRY_HEAD, entry->bytes, entry->len);
	memset(at + WREP_STREAM_ENTRY_HEAD + entry->len, 0, padded - entry->len);
	a->len += WREP_STREAM_ENTRY_HEAD + padded;
	return 0;
}

static void wait_for(struct wrep *w, uint64_t entry, uint32_t ms)
{
	const struct timespec look = {.tv_nsec = LOOK_MS * 1000000L};

	for (uint32_t waited = 0; waited < ms && wrep_goes_on(w); waited += LOOK_MS) {
		nanosleep(&look, NULL);
		if (atomic_load(&w->delivery.last) >= entry)
			return;
	}
}

static uint64_t since_1970_ms(void)
{
	struct timespec now;

	clock_gettime(CLOCK_REALTIME, &now);
	return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

int wrep_log_answer(struct wrep *w, struct wrep_wire *stream)
{
	struct answer a = {.len = WREP_STREAM_LOG_HEAD};
	struct rlog_reading r = {.entry = put_entry, .ctx = &a};
	uint64_t before_ms = 0;
	int rc = stream->len == 12 ? make_room(&a, 0) : -EBADMSG;

	if (!rc) {
		r.next = rlog_get64(stream->body);
		wait_for(w, r.next, rlog_get32(stream->body + 8));
		before_ms = since_1970_ms();
		rc = rlog_read(w->log, &r);
	}
	if (rc == -ENOENT) {
		rc = wrep_wire_send(stream, WREP_STREAM_GONE, "", 0);
	} else if (!rc) {
		rlog_put64(a.bytes, r.next);
		rlog_put64(a.bytes + 8, r.delivered);
		rlog_put64(a.bytes + 16, before_ms);
		rlog_put64(a.bytes + 24, since_1970_ms());
		rc = wrep_wire_send(stream, WREP_STREAM_LOG, a.bytes, a.len);
	}
	free(a.bytes);
	return rc;
}

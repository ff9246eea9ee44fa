/* Starts the log write in each turn, and handles its result.
 *
 * A write that needs a new segment takes two requests to the owner. The server waits for neither, because a node that is
 * silent while its disk pauses causes an election.
 */
#include "server/inside.h"

#include <assert.h>
#include <errno.h>
#include <string.h>

#define DISK_RETRY_MS 1000

void rlog_server_disk_full(struct rlog_server *s)
{
	if (!s->disk.is_full && !s->disk.refusing)
		rlog_server_log(
			s, 'E',
			"disk full, the log cannot grow: free some space; trying again every "
			"second");
	if (rlog_server_leads(s))
		rlog_server_transfer(s, 0, DISK_RETRY_MS);
}

static void wait_for_space(struct rlog_server *s)
{
	rlog_server_disk_full(s);
	s->disk.is_full = true;
	s->disk.retry_ms = s->now + DISK_RETRY_MS;
}

static void note_space(struct rlog_server *s)
{
	if (!s->disk.is_full || rlog_log_is_stalled(s->log))
		return;
	s->disk.is_full = false;
	rlog_server_log(s, 'I', "the log can grow again");
}

/* Handles the result `rv` of extending the log: waits for space after -ENOSPC, and fails the server after another error.
 * Returns whether the log has grown. */
static bool has_grown(struct rlog_server *s, int rv)
{
	if (rv == -ENOSPC)
		wait_for_space(s);
	else if (rv < 0)
		rlog_server_fail(
			s,
			"cannot extend the log: %s; check the disk under the data directory, "
			"then start this node again",
			strerror(-rv));
	else
		note_space(s);
	return rv >= 0;
}

static void await_disk(struct rlog_server *s, size_t bytes)
{
	s->disk.writing = true;
	s->disk.write_ms = s->now;
	s->disk.write_bytes = bytes;
}

void rlog_server_start_write(struct rlog_server *s)
{
	struct rlog_log_write w;
	int rv;

	if (s->disk.writing || (s->disk.is_full && s->now < s->disk.retry_ms))
		return;
	if (s->io.extend != NULL && rlog_log_segment_begin(s->log, &s->disk.next)) {
		await_disk(s, s->disk.next.is_spare ? 0 : s->disk.next.file.bytes);
		s->io.extend(s->io.ctx, &s->disk.next);
		return;
	}
	rlog_log_note_committed(s->log, s->raft.commit_index);
	rv = rlog_log_write_begin(s->log, &w);
	if (!has_grown(s, rv) || rv == 0)
		return;
	assert(w.bytes > 0);
	await_disk(s, w.bytes);
	s->io.write(s->io.ctx, &w);
}

void rlog_server_extended(struct rlog_server *s)
{
	const int rv = rlog_log_segment_end(s->log, &s->disk.next);

	assert(s->disk.writing);
	s->disk.writing = s->disk.is_outrun = false;
	if (!rlog_server_failed(s))
		has_grown(s, rv);
}

static void fail_write(struct rlog_server *s, int error)
{
	rlog_server_fail(s,
			 "writing the log failed: %s; check the disk under the data directory, "
			 "then start this node again",
			 strerror(-error));
}

static void note_durable(struct rlog_server *s)
{
	struct raft_event event = {.type = RAFT_PERSISTED_ENTRIES};
	uint64_t durable;
	int rv;

	/* Entries truncated while they were being written do not count as durable any more. */
	durable = rlog_log_durable(s->log);
	assert(durable <= rlog_log_last(s->log));
	if (durable <= s->raft.last_stored)
		return;
	event.persisted_entries.index = durable;
	rv = rlog_server_step(s, &event, NULL, NULL, NULL);
	if (rv != 0)
		rlog_server_fail(s, "raft cannot continue after a write: %s", raft_strerror(rv));
}

void rlog_server_written(struct rlog_server *s, int64_t result)
{
	assert(s->disk.writing);
	s->disk.writing = s->disk.is_outrun = false;
	rlog_log_write_end(s->log, result);
	if (rlog_server_failed(s))
		return;
	if (result == -ENOSPC || result == -EDQUOT) {
		wait_for_space(s);
		return;
	}
	if (result < 0) {
		fail_write(s, (int)result);
		return;
	}
	note_space(s);
	rlog_server_pace_written(s, s->now - s->disk.write_ms);
	note_durable(s);
}

int rlog_server_flush(struct rlog_server *s)
{
	const int rv = rlog_log_flush(s->log);

	if (rv == 0 || rv == -ENOSPC || rv == -EDQUOT)
		note_durable(s);
	else
		fail_write(s, rv);
	return rlog_server_failed(s) ? -EIO : rv;
}

bool rlog_server_writing(const struct rlog_server *s)
{
	return s->disk.writing;
}

/* What every part of a server uses: its failure, its log lines, and simple facts about leadership and the log. */
#include "server/inside.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <xxhash.h>
#include "log/log.h"
#include "log/snapshot.h"

void rlog_server_log(struct rlog_server *s, char level, const char *fmt, ...)
{
	char line[512];
	va_list ap;

	if (s->cb.log == NULL)
		return;
	va_start(ap, fmt);
	vsnprintf(line, sizeof line, fmt, ap);
	va_end(ap);
	s->cb.log(s->ctx, level, line);
}

void rlog_server_log_lead(struct rlog_server *s, char level, const char *fmt, ...)
{
	char line[400];
	unsigned held_back;
	va_list ap;

	if (!rlog_allowance_take(&s->lead.lines, s->now, RLOG_LEAD_LINES, RLOG_MINUTE_MS))
		return;
	va_start(ap, fmt);
	vsnprintf(line, sizeof line, fmt, ap);
	va_end(ap);
	held_back = rlog_allowance_held_back(&s->lead.lines);
	if (held_back != 0)
		rlog_server_log(s, level, "%s held_back=%u", line, held_back);
	else
		rlog_server_log(s, level, "%s", line);
}

void rlog_server_fail(struct rlog_server *s, const char *fmt, ...)
{
	va_list ap;

	if (s->failure[0] != 0)
		return;
	va_start(ap, fmt);
	vsnprintf(s->failure, sizeof s->failure, fmt, ap);
	va_end(ap);
}

bool rlog_server_failed(const struct rlog_server *s)
{
	return s->failure[0] != 0;
}

const char *rlog_server_failure(const struct rlog_server *s)
{
	return rlog_server_failed(s) ? s->failure : NULL;
}

bool rlog_server_leads(const struct rlog_server *s)
{
	return s->lead.term != 0;
}

bool rlog_server_abstains(const struct rlog_server *s)
{
	return !rlog_server_leads(s) && (s->now < s->timing.promised_until_ms ||
					 (s->io.abstains != NULL && s->io.abstains(s->io.ctx)));
}

bool rlog_server_ready(const struct rlog_server *s)
{
	return s->lead.term != 0 && s->lead.barrier_index != 0 &&
	       s->delivery.index >= s->lead.barrier_index;
}

uint64_t rlog_server_term_of(const struct rlog_server *s, uint64_t index)
{
	const struct rlog_snapshot *snapshot = rlog_log_snapshot(s->log);
	uint64_t term;
	uint8_t type;
	size_t len;

	if (rlog_log_describe(s->log, index, &term, &type, &len) == 0)
		return term;
	return snapshot != NULL && snapshot->index == index ? snapshot->term : 0;
}

uint32_t rlog_server_hash(const struct rlog_buf *buf)
{
	return (uint32_t)XXH3_64bits(buf->data, buf->len) | 1;
}

uint32_t rlog_server_hash_of(struct rlog_server *s, uint64_t index, uint64_t term)
{
	struct rlog_record rec;

	if (index < rlog_log_first(s->log) || index > rlog_log_last(s->log) ||
	    rlog_server_term_of(s, index) != term)
		return 0;
	if (s->hashed.index != index || s->hashed.term != term) {
		if (rlog_log_read(s->log, index, &rec) != 0)
			return 0;
		s->hashed.index = index;
		s->hashed.term = term;
		s->hashed.hash = rlog_server_hash(rec.buf);
		rlog_buf_unref(rec.buf);
	}
	return s->hashed.hash;
}

int rlog_server_scratch(struct rlog_server *s, size_t count)
{
	struct raft_entry *entries;
	struct rlog_record *records;

	if (count <= s->scratch.count)
		return 0;
	entries = realloc(s->scratch.entries, count * sizeof *entries);
	if (entries == NULL)
		return -ENOMEM;
	s->scratch.entries = entries;
	records = realloc(s->scratch.records, count * sizeof *records);
	if (records == NULL)
		return -ENOMEM;
	s->scratch.records = records;
	s->scratch.count = count;
	return 0;
}

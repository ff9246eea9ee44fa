#include "backup/archive/stamp.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define LINE "%08" PRIx32 "-"
#define INDEX "%012" PRIu64 "-"
#define TIME "%" PRId64 "-"
#define SERIAL "%" PRIu64 "-"
#define FIELDS 8
#define FIELD_MAX (UINT64_C(1) << 60) /* sums of fields do not overflow */

const char *fsd_stamp_name(const struct fsd_stamp *s, char name[FSD_ARCHIVED_NAME_SIZE])
{
	const size_t size = FSD_ARCHIVED_NAME_SIZE;
	const struct fsd_mark *m = &s->mark;

	assert(s->kind != FSD_STAMP_SENT);
	if (s->kind == FSD_STAMP_IDLE)
		snprintf(name, size, LINE INDEX TIME TIME SERIAL SERIAL "idle.json", s->cluster,
			 m->index, m->from_ms, m->to_ms, m->run, s->serial);
	else if (s->kind == FSD_STAMP_STEP)
		snprintf(name, size, LINE INDEX TIME TIME SERIAL INDEX TIME TIME "step.json",
			 s->cluster, m->index, m->from_ms, m->to_ms, m->run, s->next, s->left_ms,
			 s->reached_ms);
	else if (s->kind == FSD_STAMP_RESET)
		snprintf(name, size, LINE INDEX INDEX "reset.json", s->cluster, m->index, s->next);
	else if (s->kind == FSD_STAMP_ORIGIN)
		snprintf(name, size, LINE INDEX LINE INDEX SERIAL "origin.json", s->cluster,
			 m->index, s->parent, s->fork, s->serial);
	else
		snprintf(name, size, LINE "%s", s->cluster,
			 s->kind == FSD_STAMP_GAP ? "gap" : "idle.json");
	return name;
}

/* Reads the numbers that end with a dash. Returns their count. */
static size_t read_fields(const char *text, bool is_origin, uint64_t fields[FIELDS])
{
	size_t count = 0;

	for (char *end; count < FIELDS; text = end + 1) {
		const bool is_line = !count || (is_origin && count == 2);
		const uint64_t value = strtoull(text, &end, is_line ? 16 : 10);

		if (*end != '-' || value > FIELD_MAX)
			break;
		fields[count++] = value;
	}
	return count;
}

bool fsd_stamp_parse(const char *text, struct fsd_stamp *out)
{
	const bool is_origin = strstr(text, "origin");
	char name[FSD_ARCHIVED_NAME_SIZE];
	uint64_t f[FIELDS] = {0};
	const size_t count = read_fields(text, is_origin, f);
	size_t len;

	*out = (struct fsd_stamp){.cluster = (uint32_t)f[0], .mark.index = f[1]};
	if (is_origin) {
		out->kind = FSD_STAMP_ORIGIN;
		out->parent = (uint32_t)f[2];
		out->fork = f[3];
		out->serial = f[4];
	} else if (strstr(text, "reset")) {
		out->kind = FSD_STAMP_RESET;
		out->next = f[2];
	} else if (count == 1) {
		out->kind = strstr(text, "gap") ? FSD_STAMP_GAP : FSD_STAMP_OLD_IDLE;
	} else {
		out->kind = count == FIELDS ? FSD_STAMP_STEP : FSD_STAMP_IDLE;
		out->mark.from_ms = (int64_t)f[2];
		out->mark.to_ms = (int64_t)f[3];
		out->mark.run = f[4];
		*(count == FIELDS ? &out->next : &out->serial) = f[5];
		out->left_ms = (int64_t)f[6];
		out->reached_ms = (int64_t)f[7];
	}
	len = strlen(fsd_stamp_name(out, name));
	if (strncmp(text, name, len) != 0)
		return false;
	out->is_sent = !strcmp(text + len, FSD_ARCHIVE_SENT);
	return !text[len] || out->is_sent;
}

struct fsd_origin fsd_stamp_origin(const struct fsd_stamp *s)
{
	return (struct fsd_origin){s->parent, s->fork, s->serial, s->mark.index};
}

struct fsd_stamp fsd_stamp_idle(const struct fsd_stamp *previous, struct fsd_mark mark)
{
	/* The serial follows the clock where it can, so that it also grows when an archiver has lost its directory. */
	const uint64_t by_clock = (uint64_t)mark.to_ms;

	return (struct fsd_stamp){
		.cluster = previous->cluster,
		.kind = FSD_STAMP_IDLE,
		.mark = mark,
		.serial = by_clock > previous->serial ? by_clock : previous->serial + 1,
	};
}

bool fsd_clock_has_stepped(int64_t first_ms, int64_t second_ms, int64_t elapsed_ms,
			   struct fsd_stamp *step)
{
	/* Nothing tells when between the readings a clock jumped ahead. So it may have shown the times near either reading. */
	const int64_t margin_ms = second_ms < first_ms ? 0 : elapsed_ms;

	step->left_ms = first_ms + margin_ms;
	step->reached_ms = second_ms - margin_ms;
	return second_ms < first_ms || step->reached_ms - step->left_ms >= FSD_VAGUE_MS;
}

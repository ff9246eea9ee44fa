#include "backup/archive/lines.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#define SKEW_MS 60000 /* between two right clocks */

struct fsd_line *fsd_lines_get(const struct fsd_lines *lines, uint32_t id)
{
	for (size_t i = 0; i < lines->count; i++)
		if (lines->all[i].id == id)
			return &lines->all[i];
	return NULL;
}

/* Notes that a name shows the line `id` at an entry, and at a time unless that is 0. Returns the line, or NULL without
 * memory. */
static struct fsd_line *note(struct fsd_lines *lines, uint32_t id, uint64_t index, int64_t ms)
{
	struct fsd_line *line = fsd_lines_get(lines, id);

	if (!line) {
		line = reallocarray(lines->all, lines->count + 1, sizeof(*line));
		if (!line)
			return NULL;
		lines->all = line;
		line += lines->count++;
		*line = (struct fsd_line){.id = id};
	}
	line->end = MAX(line->end, index);
	line->last_ms = MAX(line->last_ms, ms);
	if (ms && (!line->first_ms || ms < line->first_ms))
		line->first_ms = ms;
	return line;
}

static bool is_of_earlier_release(const struct fsd_catalog *c, const struct fsd_line *line)
{
	const struct fsd_stamp *origin = fsd_catalog_stamp(c, line->id, FSD_STAMP_ORIGIN);

	if (fsd_catalog_stamp(c, line->id, FSD_STAMP_OLD_IDLE))
		return true;
	return origin ? !origin->fork && origin->mark.index
		      : !fsd_catalog_stamp(c, line->id, FSD_STAMP_IDLE);
}

/* Makes a line of an earlier release, which recorded no origin, continue the last line that had ended before it began. */
static void presume_origin(const struct fsd_catalog *c, const struct fsd_lines *lines,
			   struct fsd_line *line)
{
	const struct fsd_line *previous = NULL;

	for (const struct fsd_line *l = lines->all; l < lines->all + lines->count; l++)
		if (l->last_ms && l->last_ms < line->first_ms &&
		    (!previous || l->last_ms > previous->last_ms))
			previous = l;
	if (!previous || !is_of_earlier_release(c, previous) || !is_of_earlier_release(c, line))
		return;
	line->is_presumed = true;
	line->origin.parent = previous->id;
	line->origin.fork = previous->end;
	line->origin.serial = previous->serial;
}

/* Sets the line's parent from its origin, unless that makes a cycle: two clusters can have been restored from each other. */
static void link_parent(const struct fsd_lines *lines, struct fsd_line *line)
{
	const struct fsd_line *parent = fsd_lines_get(lines, line->origin.parent);

	for (const struct fsd_line *l = parent; l; l = l->parent)
		if (l == line)
			return;
	line->parent = line->origin.fork ? parent : NULL;
}

int fsd_lines_find(const struct fsd_catalog *c, int64_t now_ms, struct fsd_lines *out)
{
	*out = (struct fsd_lines){0};
	for (size_t i = 0; i < c->file_count; i++)
		if (!note(out, c->files[i].cluster, c->files[i].last, c->files[i].at_ms))
			return -ENOMEM;
	for (size_t i = 0; i < c->stamp_count; i++) {
		const struct fsd_stamp *s = &c->stamps[i];
		const struct fsd_origin origin = fsd_stamp_origin(s);
		const bool follows_files = s->kind != FSD_STAMP_STEP && s->kind != FSD_STAMP_GAP;
		struct fsd_line *line =
			note(out, s->cluster, follows_files ? s->mark.index : 0, s->mark.to_ms);

		if (!line)
			return -ENOMEM;
		if (s->kind != FSD_STAMP_ORIGIN)
			line->serial = MAX(line->serial, s->serial);
		else if (fsd_origin_supersedes(&origin, &line->origin))
			line->origin = origin;
	}
	for (size_t i = 0; i < out->count; i++)
		link_parent(out, &out->all[i]);
	for (size_t i = 0; i < out->count; i++) {
		if (out->all[i].origin.fork || out->all[i].last_ms > now_ms + SKEW_MS)
			continue;
		presume_origin(c, out, &out->all[i]);
		link_parent(out, &out->all[i]);
	}
	return 0;
}

bool fsd_line_continues_parent(const struct fsd_line *line)
{
	return line->parent && line->parent->end <= line->origin.fork &&
	       line->parent->serial <= line->origin.serial;
}

size_t fsd_line_rivals(const struct fsd_lines *lines, const struct fsd_line *line)
{
	size_t rivals = lines->count - 1;

	for (; fsd_line_continues_parent(line); line = line->parent)
		rivals--;
	return rivals;
}

static bool is_or_continues(const struct fsd_line *line, const struct fsd_line *other)
{
	while (line != other && fsd_line_continues_parent(line))
		line = line->parent;
	return line == other;
}

static bool has_replaced_rivals(const struct fsd_lines *lines, const struct fsd_line *line,
				int64_t ms)
{
	const struct fsd_line *first = line;

	while (fsd_line_continues_parent(first))
		first = first->parent;
	for (const struct fsd_line *l = lines->all; l < lines->all + lines->count; l++)
		if (!is_or_continues(line, l) && (!l->last_ms || l->last_ms >= first->first_ms))
			return false;
	return first->first_ms <= ms;
}

const struct fsd_line *fsd_lines_successor(const struct fsd_lines *lines, int64_t ms)
{
	for (size_t i = 0; i < lines->count; i++)
		if (has_replaced_rivals(lines, &lines->all[i], ms))
			return &lines->all[i];
	return NULL;
}

const char *fsd_line_text(const struct fsd_line *line, char out[FSD_LINE_TEXT_SIZE])
{
	const char *verb = !line->parent		      ? "descends from"
			   : !fsd_line_continues_parent(line) ? "forks from"
			   : line->is_presumed		      ? "follows, by its times alone,"
							      : "continues";

	if (line->origin.fork)
		snprintf(out, FSD_LINE_TEXT_SIZE,
			 "line %08" PRIx32 " %s %08" PRIx32 " at log index %" PRIu64, line->id,
			 verb, line->origin.parent, line->origin.fork);
	else
		snprintf(out, FSD_LINE_TEXT_SIZE, "line %08" PRIx32 " has no known parent",
			 line->id);
	return out;
}

#include "backup/choice.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include "base/text.h"

#define LINES_SHOWN 6

/* ---- refusals ----------------------------------------------------------------------------------- */

/* Appends to the refusal. Returns -ENOENT, as all functions of this section do. */
__attribute__((format(printf, 2, 3))) static int refuse(struct fsd_choice *c, const char *format,
							...)
{
	va_list args;

	va_start(args, format);
	fsd_text_vappend(c->refusal, sizeof(c->refusal), format, args);
	va_end(args);
	return -ENOENT;
}

/* The last entry up to `index` that can be restored, or 0. */
static uint64_t restorable(const struct fsd_choice *c, uint32_t line, uint64_t index)
{
	const struct fsd_archived *base = fsd_catalog_whole_base(c->catalog, line, index);

	return base ? MIN(index, fsd_catalog_reach(c->catalog, line, base->first)) : 0;
}

/* Names the options that restore an entry, if they work. */
static int advise(struct fsd_choice *c, uint32_t line, uint64_t index, const char *what)
{
	if (!index || restorable(c, line, index) != index)
		return refuse(c, "; %s cannot be restored: see --spans", what);
	refuse(c, "; ");
	if (c->lines->count > 1)
		refuse(c, "--line %08" PRIx32 " ", line);
	return refuse(c, "--to %" PRIu64 " restores %s", index, what);
}

static int advise_before(struct fsd_choice *c, uint64_t missing)
{
	return advise(c, c->line->id, restorable(c, c->line->id, missing - 1),
		      "the state before them");
}

static int lacks_entries(struct fsd_choice *c, uint64_t first)
{
	uint64_t last = MAX(first, c->line->end);

	for (size_t i = 0; i < c->catalog->file_count; i++) {
		const struct fsd_archived *a = &c->catalog->files[i];

		if (a->cluster == c->line->id && !a->is_base && a->first > first)
			last = MIN(last, a->first - 1);
	}
	refuse(c,
	       "the archive lacks the log's entries %" PRIu64 " to %" PRIu64
	       ": restore their files if there is a copy",
	       first, last);
	return advise_before(c, first);
}

static int lacks_base(struct fsd_choice *c)
{
	char when[FSD_TIME_SIZE];

	for (size_t i = 0; c->line && i < c->catalog->file_count; i++) {
		const struct fsd_archived *a = &c->catalog->files[i];

		if (a->cluster != c->line->id || !a->is_base)
			continue;
		refuse(c, "the archive begins later: at %s, log index %" PRIu64,
		       fsd_time_text(a->at_ms, when), a->last);
		return advise(c, a->cluster, a->last, "that state");
	}
	if (c->line && c->lines->count > 1)
		return refuse(c,
			      "there is no base backup in the archive for line %08" PRIx32
			      ": name another line of --spans with --line",
			      c->line->id);
	return refuse(c, "there is no base backup in the archive: give the directory into which "
			 "'dqlitefs archive' wrote; if its --command uploaded the files, give "
			 "--list and --fetch commands that reach them");
}

static int name_lines(struct fsd_choice *c)
{
	char when[FSD_TIME_SIZE];

	for (size_t i = 0; i < MIN(c->lines->count, LINES_SHOWN); i++) {
		const struct fsd_line *line = &c->lines->all[i];

		refuse(c, "%s --line %08" PRIx32, i ? " or" : ": give", line->id);
		if (line->last_ms)
			refuse(c, " (until %s)", fsd_time_text(line->last_ms, when));
	}
	return refuse(c, "; --spans shows all lines, and where they fork");
}

/* ---- an entry ----------------------------------------------------------------------------------- */

/* Does the chosen line end with a gap after its base? A gap mark alone proves none: it can outlive its gap, after a crash or
 * in a copy of the directory. */
static bool ends_with_gap(const struct fsd_choice *c)
{
	const struct fsd_stamp *gap = fsd_catalog_stamp(c->catalog, c->line->id, FSD_STAMP_GAP);

	return gap && (gap->mark.index ? gap->mark.index > c->base->last
				       : gap->mark.from_ms >= c->base->at_ms);
}

/* Refuses if anything suggests that the line went on after its last file. */
static int check_end(struct fsd_choice *c)
{
	const struct fsd_stamp *idle =
		fsd_catalog_stamp(c->catalog, c->line->id, FSD_STAMP_OLD_IDLE);
	const uint64_t next = c->line->end + 1;

	if (ends_with_gap(c))
		refuse(c,
		       "the archive lacks the log's entries from %" PRIu64
		       " on: the archiver missed them, and has written no base backup since",
		       next);
	else if (idle && idle->is_lost)
		refuse(c,
		       "without the idle mark, the archive may lack the log's entries from %" PRIu64
		       " on: correct the --fetch command",
		       next);
	else
		return 0;
	return advise_before(c, next);
}

int fsd_choose_from(struct fsd_choice *c, const struct fsd_archived *base, uint64_t index)
{
	const uint64_t reach = fsd_catalog_reach(c->catalog, base->cluster, base->first);
	char when[FSD_TIME_SIZE];

	c->refusal[0] = '\0';
	c->line = fsd_lines_get(c->lines, base->cluster);
	c->base = base;
	c->index = index ? index : reach;
	if (index && index <= reach)
		return 0;
	if (reach < c->line->end)
		return lacks_entries(c, reach + 1);
	if (check_end(c))
		return -ENOENT;
	if (!index)
		return 0;
	return refuse(c,
		      "the archive ends at %s, log index %" PRIu64
		      ": leave out --to to restore that state",
		      fsd_time_text(c->line->last_ms, when), reach);
}

/* Returns the first entry of which the files' names show two versions, or 0. That happens if machines were copied, because
 * they keep their cluster's ID. */
static uint64_t first_conflict(const struct fsd_choice *c)
{
	const struct fsd_archived *previous = NULL;

	for (size_t i = 0; i < c->catalog->file_count; i++) {
		const struct fsd_archived *a = &c->catalog->files[i];

		if (a->is_base || a->cluster != c->line->id)
			continue;
		if (previous && previous->last == a->last && previous->last_hash != a->last_hash)
			return MAX(previous->first, a->first);
		previous = a;
	}
	return 0;
}

static int choose_entry(struct fsd_choice *c, uint64_t index, bool is_last)
{
	const struct fsd_archived *base = fsd_catalog_whole_base(c->catalog, c->line->id, index);
	const uint64_t conflict = first_conflict(c);

	if (conflict && conflict <= index) {
		refuse(c,
		       "two copies of one cluster have archived different entries from %" PRIu64
		       " on: move the files of one copy out of the archive",
		       conflict);
		return advise_before(c, conflict);
	}
	if (!base)
		base = fsd_catalog_base(c->catalog, c->line->id, index);
	return base ? fsd_choose_from(c, base, is_last ? 0 : index) : lacks_base(c);
}

/* ---- a time ------------------------------------------------------------------------------------- */

static int choose_point(struct fsd_choice *c, const struct fsd_point *p)
{
	const uint64_t reach = fsd_catalog_reach(c->catalog, p->cluster, p->index);
	char from[FSD_TIME_SIZE], to[FSD_TIME_SIZE];

	c->line = fsd_lines_get(c->lines, p->cluster);
	if (p->is_sure)
		return choose_entry(c, p->index, false);
	if (reach < p->next)
		return lacks_entries(c, reach + 1);
	refuse(c,
	       "the archive does not cover that time: nothing was archived from %s to %s, so the "
	       "times of the commits in between are unknown",
	       fsd_time_text(p->from_ms, from), fsd_time_text(p->to_ms, to));
	advise(c, p->cluster, p->index, "the state before them");
	advise(c, p->cluster, p->next, "the state after them");
	return refuse(c, "; 'dqlitefs log' lists them with their indexes, and another server's "
			 "archive may cover the time");
}

static int refuse_both(struct fsd_choice *c, const struct fsd_time_search *s)
{
	const struct fsd_point *both[] = {&s->first, &s->last};

	refuse(c, "that time names %zu points in the archive, because a clock was wrong", s->count);
	for (size_t i = 0; i < 2; i++) {
		advise(c, both[i]->cluster, both[i]->index, i ? "another" : "one");
		if (!both[i]->is_sure)
			refuse(c, ", after which the archiver did not watch the clock");
	}
	return -ENOENT;
}

/* Handles a time that is before the oldest line, or after the end of a line: refuses it, with advice. */
static int refuse_outside(struct fsd_choice *c, int64_t ms)
{
	const struct fsd_line *child = NULL;

	for (; ms < c->line->first_ms && c->line->parent; c->line = c->line->parent)
		child = c->line;
	if (ms < c->line->first_ms)
		return lacks_base(c);
	if (!child)
		return choose_entry(c, UINT64_MAX, false);
	refuse(c, "the archive does not cover that time: line %08" PRIx32 " begins later",
	       child->id);
	return advise(c, c->line->id, MIN(child->origin.fork, c->line->end), "the state before it");
}

/* Chooses the entry for a time. A line that was named comes before its ancestors, which may have lived on beside it. */
static int choose_time(struct fsd_choice *c, const struct fsd_moment *moment,
		       const struct fsd_part_reader *reader)
{
	struct fsd_time_search s = {.catalog = c->catalog, .reader = reader, .ms = moment->ms};
	int rv = fsd_time_search(&s, c->line->id, UINT64_MAX);

	for (const struct fsd_line *l = c->line; !rv && l->parent; l = l->parent) {
		if ((moment->has_line && s.count) ||
		    (!fsd_line_continues_parent(l) && moment->ms >= l->first_ms))
			break;
		rv = fsd_time_search(&s, l->parent->id, l->origin.fork);
	}
	if (rv)
		return rv;
	if (s.count)
		return s.count == 1 ? choose_point(c, &s.first) : refuse_both(c, &s);
	if (!s.step.index)
		return refuse_outside(c, moment->ms);
	refuse(c, "the archive does not cover that time: the node's clock stepped over it");
	return advise(c, s.step.cluster, s.step.index, "the state at that step");
}

/* ---- a line ------------------------------------------------------------------------------------- */

int fsd_choose(struct fsd_choice *c, const struct fsd_moment *moment,
	       const struct fsd_part_reader *reader)
{
	const struct fsd_lines *lines = c->lines;

	c->refusal[0] = '\0';
	c->line = moment->has_line ? fsd_lines_get(lines, moment->line) : c->fallback;
	for (size_t i = 0; !moment->has_line && i < lines->count; i++)
		if (!fsd_line_rivals(lines, &lines->all[i]))
			c->line = &lines->all[i];
	if (!lines->count)
		return lacks_base(c);
	if (!c->line) {
		if (moment->has_line)
			refuse(c, "the archive has no line %08" PRIx32, moment->line);
		else
			refuse(c,
			       "the archive holds %zu lines of history, and none continues all others",
			       lines->count);
		return name_lines(c);
	}
	if (moment->kind == FSD_MOMENT_TIME)
		return choose_time(c, moment, reader);
	return moment->kind == FSD_MOMENT_LAST ? choose_entry(c, UINT64_MAX, true)
					       : choose_entry(c, moment->index, false);
}

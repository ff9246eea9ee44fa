/* All marks of the line are collected, and grouped into stretches: one state, within one run of the clock. A stretch has marks
 * before the wanted time, around it, or after it. Each place where the marks pass from before to after is a point.
 */
#include "backup/archive/times.h"

#include <stdlib.h>
#include <sys/param.h>
#include "feed.h"

#define NO_RUN UINT64_MAX /* of the time in the name of a base or a part */

struct scan {
	struct fsd_time_search *search;
	const struct fsd_catalog *c;
	uint32_t cluster;
	int64_t ms;
	uint64_t start, limit;	 /* the entries that count */
	size_t steps;		 /* the first stamps of the catalog */
	struct fsd_log_part all; /* only marks */
};

/* ---- collecting the marks ----------------------------------------------------------------------- */

struct range {
	int64_t low_ms, high_ms;
};

static void widen(struct range *r, int64_t ms)
{
	*r = (struct range){MIN(r->low_ms, ms), MAX(r->high_ms, ms)};
}

static bool touches(const struct scan *s, const struct fsd_stamp *step, uint64_t first,
		    uint64_t last)
{
	return step->cluster == s->cluster && step->mark.index <= last && step->next >= first;
}

/* Can this part of the log have a mark of the searched time? `r` has the times of the names since the previous part. The
 * clock can have left that range only by a step. */
static bool may_show_time(const struct scan *s, const struct fsd_archived *part, struct range r)
{
	bool is_unexplained = part->at_ms < r.low_ms;

	widen(&r, part->at_ms);
	for (size_t i = 0; i < s->steps; i++) {
		if (!touches(s, &s->c->stamps[i], part->first - 1, part->last))
			continue;
		widen(&r, s->c->stamps[i].left_ms);
		widen(&r, s->c->stamps[i].reached_ms);
		is_unexplained = false;
	}
	return is_unexplained || (r.low_ms <= s->ms && s->ms <= r.high_ms);
}

static int by_index_and_run(const void *left, const void *right)
{
	const struct fsd_mark *a = left, *b = right;

	if (a->index != b->index)
		return a->index < b->index ? -1 : 1;
	return (a->run > b->run) - (a->run < b->run);
}

/* Sorts marks by index and run. A time that comes from a name joins the run of the nearest mark with its index. */
static void sort_marks(struct fsd_mark *marks, size_t count)
{
	if (!count)
		return;
	qsort(marks, count, sizeof(*marks), by_index_and_run);
	for (size_t i = 0; i < count; i++) {
		const int64_t ms = marks[i].from_ms;
		int64_t nearest_ms = INT64_MAX;

		if (marks[i].run != NO_RUN)
			continue;
		for (size_t k = i; k-- && marks[k].index == marks[i].index;) {
			const int64_t away_ms = MAX(marks[k].from_ms - ms,
						    ms - MAX(marks[k].from_ms, marks[k].to_ms));

			marks[i].run = away_ms < nearest_ms ? marks[k].run : marks[i].run;
			nearest_ms = MIN(nearest_ms, away_ms);
		}
	}
	qsort(marks, count, sizeof(*marks), by_index_and_run);
}

/* Gives all marks between two entries the index just before the later one, because the elections between them take an index,
 * but change no file. */
static void join_elections(struct scan *s, uint64_t previous, const struct fsd_log_part *part)
{
	struct rlog_kept entry;

	for (size_t at = 0; wrep_feed_entry(part->entries, part->bytes, &at, &entry) > 0;) {
		for (size_t i = 0; entry.index > previous + 1 && i < s->all.mark_count; i++)
			if (s->all.marks[i].index >= previous &&
			    s->all.marks[i].index < entry.index)
				s->all.marks[i].index = entry.index - 1;
		previous = entry.index;
	}
}

/* Adds the marks of a part of the log. Returns 1 if the next part may have the time too, because the archiver was catching
 * up; 0; or -errno. */
static int add_part(struct scan *s, const struct fsd_archived *file)
{
	const struct fsd_part_reader *reader = s->search->reader;
	const struct fsd_log_part *part;
	struct fsd_mark mark = {0};
	int rv = reader->read(reader->ctx, file, &part);

	for (size_t i = 0; !rv && i < part->mark_count; i++) {
		mark = part->marks[i];
		mark.index = MIN(mark.index, file->last);
		rv = fsd_log_part_append_mark(&s->all, &mark);
	}
	if (rv)
		return rv;
	join_elections(s, file->first - 1, part);
	return file->at_ms >= s->ms && MAX(mark.from_ms, mark.to_ms) < s->ms;
}

/* By the marks from `first` on, did an archiver look at the log shortly before the time? */
static bool has_watched(const struct scan *s, size_t first)
{
	for (size_t i = first; i < s->all.mark_count; i++)
		if (s->all.marks[i].from_ms <= s->ms &&
		    s->ms < s->all.marks[i].to_ms + FSD_VAGUE_MS)
			return true;
	return false;
}

/* Adds the marks of each part that may have the searched time. The parts of two archivers overlap: if one did not watch at
 * the time, a part of the other that ends later may know it. */
static int add_parts(struct scan *s)
{
	struct range since = {INT64_MIN, INT64_MIN};
	uint64_t unwatched = 0; /* the last entry of such a part */
	int rv = 0;

	for (size_t i = 0; rv >= 0 && i < s->c->file_count; i++) {
		const struct fsd_archived *a = &s->c->files[i];
		const struct fsd_mark label = {.index = a->last,
					       .from_ms = a->at_ms,
					       .run = NO_RUN};

		if (a->cluster != s->cluster)
			continue;
		if (a->is_base) {
			widen(&since, a->at_ms);
			continue;
		}
		if (rv || may_show_time(s, a, since)) {
			const size_t known = s->all.mark_count;

			rv = add_part(s, a);
			unwatched = has_watched(s, known) ? unwatched : a->last;
		} else if (a->first <= unwatched) {
			rv = add_part(s, a);
		} else {
			rv = fsd_log_part_append_mark(&s->all, &label);
		}
		since = (struct range){a->at_ms, a->at_ms};
	}
	return MIN(rv, 0);
}

/* Adds the times in the names of the bases as marks. Later entries may have been committed by a base's time, so if a part
 * follows the base, its marks know better. */
static int add_names(struct scan *s)
{
	int rv = 0;

	for (size_t i = 0; !rv && i < s->c->file_count; i++) {
		const struct fsd_archived *a = &s->c->files[i];
		const struct fsd_mark label = {a->last, a->at_ms, a->at_ms, NO_RUN, 0};

		if (a->cluster != s->cluster)
			continue;
		s->start = MIN(s->start, a->is_base ? MIN(a->first, a->last) : a->first - 1);
		if (a->is_base &&
		    (a->at_ms <= s->ms || !fsd_catalog_part(s->c, s->cluster, a->last + 1)))
			rv = fsd_log_part_append_mark(&s->all, &label);
	}
	for (size_t i = 0; !rv && i < s->c->stamp_count; i++) {
		const struct fsd_stamp *stamp = &s->c->stamps[i];

		s->steps += stamp->kind == FSD_STAMP_STEP;
		if (stamp->cluster == s->cluster && stamp->kind != FSD_STAMP_GAP &&
		    stamp->mark.from_ms && stamp->mark.index >= s->start)
			rv = fsd_log_part_append_mark(&s->all, &stamp->mark);
	}
	return rv;
}

/* ---- finding the points ------------------------------------------------------------------------- */

/* Times are 0 where there is no such mark. */
struct stretch {
	uint64_t index, run;
	struct fsd_mark around;
	int64_t before_ms, after_ms; /* the nearest times on each side */
	int64_t watched_ms;	     /* the nearest TO before the time */
	int64_t fell_to_ms; /* an earlier release extended a mark over a step back, to this time */
};

static void take_mark(struct stretch *stretch, const struct fsd_mark *m, int64_t ms)
{
	if (m->to_ms && m->to_ms < m->from_ms - FSD_VAGUE_MS)
		stretch->fell_to_ms = MAX(stretch->fell_to_ms, m->to_ms);
	if (m->from_ms > ms) {
		stretch->after_ms =
			stretch->after_ms ? MIN(stretch->after_ms, m->from_ms) : m->from_ms;
	} else if (m->to_ms && ms <= MAX(m->from_ms, m->to_ms)) {
		stretch->around = *m;
	} else {
		stretch->before_ms = MAX(stretch->before_ms, MAX(m->from_ms, m->to_ms));
		stretch->watched_ms = MAX(stretch->watched_ms, m->to_ms);
	}
}

/* Did the clock jump over the time at the end of that run? */
static bool has_jumped(const struct scan *s, uint64_t run)
{
	for (size_t i = 0; i < s->steps; i++) {
		const struct fsd_stamp *step = &s->c->stamps[i];

		if (step->cluster == s->cluster && step->mark.run == run &&
		    step->left_ms <= s->ms && s->ms <= step->reached_ms)
			return true;
	}
	return false;
}

static void add_point(const struct scan *s, const struct fsd_point *point)
{
	struct fsd_time_search *search = s->search;
	const struct fsd_point *last = &search->last;

	if (point->index > s->limit || (search->count && point->is_sure && last->is_sure &&
					last->cluster == s->cluster && last->index == point->index))
		return;
	if (!search->count++)
		search->first = *point;
	search->last = *point;
}

static void look_between(const struct scan *s, const struct stretch *a, const struct stretch *b)
{
	struct fsd_point point = {s->cluster, false, a->index, b->index, a->before_ms, b->after_ms};

	if (!a->before_ms || a->around.to_ms || a->after_ms || b->before_ms || b->around.to_ms)
		return;
	point.is_sure = a->watched_ms && b->after_ms - a->watched_ms < FSD_VAGUE_MS &&
			fsd_catalog_reach(s->c, s->cluster, a->index) >= b->index;
	if (a->run != b->run && has_jumped(s, a->run))
		s->search->step = point;
	else
		add_point(s, &point);
}

/* Do two stretches show the searched time at the same point? Within one run they do if it is the instant of the commit, or
 * if only an election parts them. */
static bool is_same_point(const struct scan *s, const struct stretch *a, const struct stretch *b)
{
	return a->around.to_ms && (a->run == b->run || a->run == NO_RUN || b->run == NO_RUN) &&
	       (a->around.from_ms == b->around.from_ms || a->around.to_ms <= s->ms);
}

static void look_within(const struct scan *s, const struct stretch *a, const struct stretch *b)
{
	struct fsd_point point = {s->cluster, true, b->index, b->index, b->before_ms, b->after_ms};

	if (b->around.to_ms) {
		point.to_ms = b->around.to_ms;
		s->search->count -= b->index <= s->limit && is_same_point(s, a, b);
		add_point(s, &point);
	} else if ((b->before_ms && b->after_ms) ||
		   (s->ms <= b->fell_to_ms && b->fell_to_ms < s->search->last.to_ms)) {
		add_point(s, &point);
	}
}

int fsd_time_search(struct fsd_time_search *search, uint32_t cluster, uint64_t limit)
{
	struct scan s = {search, search->catalog, cluster, search->ms, UINT64_MAX, limit, 0, {0}};
	struct stretch previous = {0};
	int rv = add_names(&s);

	if (!rv)
		rv = add_parts(&s);
	sort_marks(s.all.marks, s.all.mark_count);
	for (size_t i = 0; !rv && i < s.all.mark_count;) {
		const struct fsd_mark *first = &s.all.marks[i];
		struct stretch stretch = {.index = first->index, .run = first->run};

		while (i < s.all.mark_count && !by_index_and_run(first, &s.all.marks[i]))
			take_mark(&stretch, &s.all.marks[i++], s.ms);
		if (stretch.before_ms && !stretch.watched_ms)
			stretch.watched_ms = previous.watched_ms;
		look_between(&s, &previous, &stretch);
		look_within(&s, &previous, &stretch);
		previous = stretch;
	}
	fsd_log_part_clear(&s.all);
	return rv;
}

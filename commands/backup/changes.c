/* An entry names its file by an ID, and may take no effect. So the list begins with the manifest of a base, and follows every
 * later entry as a node would (inspect.h). The times in the names only tell which files need not be read.
 */
#include "backup/changes.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <sys/param.h>
#include "backup/divergence.h"
#include "backup/point_in_time.h"
#include "backup/tree/tar.h"
#include "client/cli.h"
#include "feed.h"
#include "scope.h"

#define SKEW_MS 60000 /* between the clocks of a writer and the archiver, at most */
#define DOWNLOADS 32  /* parts of the log at a time */

struct walk {
	struct fsd_changes *c;
	struct fsd_source *source;
	struct fsd_change change;
	const struct fsd_archived *base; /* at which `history` began */
	/* The last file whose name is not past `until`; NULL if all are. */
	const struct fsd_archived *last;
	struct wrep_history *history;
	uint64_t done; /* the last entry that was read */
	bool is_past;  /* no later entry is wanted */
	int failure;   /* of c->show */
};

static bool is_before(const struct fsd_moment *m, uint64_t index, int64_t ms)
{
	return m->kind == FSD_MOMENT_INDEX ? index < m->index
					   : m->kind == FSD_MOMENT_TIME && ms < m->ms;
}

static bool is_after(const struct fsd_moment *m, uint64_t index, int64_t ms)
{
	return m->kind == FSD_MOMENT_INDEX ? index > m->index
					   : m->kind == FSD_MOMENT_TIME && ms > m->ms;
}

/* ---- entries ------------------------------------------------------------------------------------ */

static bool is_related(const char *path, const char *only)
{
	return fsd_leads_to(path, only) || fsd_leads_to(only, path);
}

static void show(struct walk *w, const struct wrep_description *d)
{
	const char *only = w->c->request.only;
	struct fsd_change change = w->change;

	if (d->kind == WREP_DESCRIBES_PAGES || d->kind == WREP_DESCRIBES_DISCARD || !d->db_id)
		return; /* it changes no file */
	if (only && !is_related(d->name, only) &&
	    !(d->kind == WREP_DESCRIBES_RENAME && is_related(d->to, only)))
		return;
	change.d = d;
	if (d->time_ms)
		change.earliest_ms = change.latest_ms = d->time_ms;
	if (w->failure || is_before(&w->c->since, change.index, change.latest_ms) ||
	    is_after(&w->c->until, change.index, change.earliest_ms))
		return;
	w->failure = w->c->show(&change);
	w->c->count++;
}

static int follow_entry(struct walk *w, const struct rlog_kept *entry)
{
	struct rlog_buf *buf = rlog_buf_new(entry->len);
	struct wrep_description d;
	int rv;

	if (!buf)
		return -ENOMEM;
	memcpy(buf->data, entry->bytes, entry->len);
	rv = wrep_describe(buf, &d);
	rlog_buf_unref(buf);
	if (rv)
		return rv;
	w->change.index = w->done = entry->index;
	w->change.before = entry->index > w->base->last ? entry->index - 1 : 0;
	rv = wrep_history_add(w->history, entry->index, entry->term, &d);
	for (uint32_t i = 0; rv > WREP_HISTORY_PASSED_OVER && (!i || i < d.member_count); i++)
		show(w, d.members ? &d.members[i] : &d);
	wrep_description_clear(&d);
	return MIN(rv, 0);
}

static int follow_part(struct walk *w, const struct fsd_archived *file)
{
	const struct fsd_log_part *part;
	struct rlog_kept entry;
	size_t at = 0, m = 0;
	int rv = fsd_source_read_part(w->source, file, &part);

	if (rv)
		return rv;
	while (!w->failure && wrep_feed_entry(part->entries, part->bytes, &at, &entry) > 0) {
		for (; m < part->mark_count && part->marks[m].index < entry.index; m++)
			if (part->marks[m].to_ms)
				w->change.earliest_ms = part->marks[m].to_ms;
		w->change.latest_ms = m < part->mark_count ? part->marks[m].from_ms : file->at_ms;
		rv = entry.index > w->done ? follow_entry(w, &entry) : 0;
		if (rv) {
			fsd_complain("cannot read entry %" PRIu64 ": %s", entry.index,
				     rv == -ENOMEM ? "out of memory"
						   : "run the dqlitefs version that wrote it");
			return rv;
		}
	}
	/* A later file may still have earlier commits, while an archiver catches up. */
	w->is_past = (!w->last || file >= w->last) &&
		     is_after(&w->c->until, w->done + 1, w->change.earliest_ms - SKEW_MS);
	return 0;
}

/* ---- files -------------------------------------------------------------------------------------- */

static int read_manifest(void *ctx, struct fsd_entry *e)
{
	struct rlog_buf **manifest = ctx;
	const void *bytes;
	ssize_t len;

	if (*manifest || strcmp(e->path, WREP_FEED_MANIFEST) != 0)
		return 0;
	*manifest = rlog_buf_new((size_t)e->st.st_size);
	if (!*manifest)
		return -ENOMEM;
	for (size_t at = 0; (len = e->read(e, &bytes)) > 0; at += (size_t)len) {
		if ((size_t)len > (*manifest)->len - at)
			return -EBADMSG;
		memcpy((*manifest)->data + at, bytes, (size_t)len);
	}
	return (int)len;
}

static int start_history(struct walk *w)
{
	char name[FSD_ARCHIVED_NAME_SIZE];
	AUTO_CLOSE const int fd = openat(fsd_source_directory_of(w->source, w->base),
					 fsd_archived_name(w->base, name), O_RDONLY | O_CLOEXEC);
	int rv = fd < 0 ? -errno : -EIO;
	struct fsd_tar *tar = fd < 0 ? NULL : fsd_tar_read(fd, NULL);
	struct rlog_buf *manifest = NULL;

	if (tar)
		rv = fsd_tar_walk(tar, NULL, read_manifest, &manifest);
	if (!rv)
		rv = manifest ? wrep_history_start(w->history, w->base->first, manifest) : -EBADMSG;
	if (rv)
		fsd_complain("%s cannot be used: %s: replace it with another copy", name,
			     strerror(-rv));
	rlog_buf_unref(manifest);
	fsd_tar_free(tar);
	return rv;
}

static const struct fsd_archived *part_after(const struct walk *w, uint64_t index)
{
	return fsd_catalog_part(&w->source->catalog, w->change.line, index + 1);
}

/* Replaces the downloads by the next few parts. A download that fails is tried again when its part is read. */
static void download_from(struct walk *w, const struct fsd_archived *a)
{
	struct fsd_archived files[DOWNLOADS];
	size_t count = 0;

	for (; a && w->last && a <= w->last && count < DOWNLOADS; a = part_after(w, a->last))
		files[count++] = *a;
	fsd_source_drop_downloads(w->source);
	fsd_source_prefetch(w->source, files, count, NULL);
}

/* Follows the log from w->base, as far as it leads. */
static int follow_base(struct walk *w)
{
	const struct fsd_archived *a;
	int rv;

	w->history = wrep_history_new();
	if (!w->history)
		abort();
	rv = start_history(w);
	if (!rv)
		w->done = w->base->first;
	for (size_t i = 0; !rv && !w->failure && !w->is_past && (a = part_after(w, w->done)); i++) {
		if (i % DOWNLOADS == 0)
			download_from(w, a);
		rv = follow_part(w, a);
	}
	wrep_history_free(w->history);
	return rv;
}

/* Returns the line's last base before `since`, or else its first file. Sets w->last. */
static const struct fsd_archived *find_range(struct walk *w)
{
	const struct fsd_catalog *all = &w->source->catalog;
	const struct fsd_archived *first = all->files;
	bool is_early = true;

	for (const struct fsd_archived *a = all->files; a < all->files + all->file_count; a++) {
		if (a->cluster != w->change.line)
			continue;
		is_early &= is_before(&w->c->since, a->last, a->at_ms + SKEW_MS);
		if (is_early && a->is_base &&
		    fsd_catalog_reach(all, a->cluster, a->first) >= a->last)
			first = a;
		if (!is_after(&w->c->until, a->first, a->at_ms - SKEW_MS))
			w->last = a;
	}
	return first;
}

/* Refuses as a restore of the line's end would: for lost files, or for two histories. */
static int check_end(struct fsd_source *source, const struct fsd_lines *lines,
		     const struct fsd_moment *end)
{
	const struct fsd_part_reader reader = {fsd_source_read_part, source};
	struct fsd_choice choice = {.catalog = &source->catalog, .lines = lines};
	const int rv = fsd_choose(&choice, end, &reader);

	if (choice.refusal[0])
		fsd_complain("%s", choice.refusal);
	return rv ? rv : fsd_divergence_check(source, &choice, end);
}

static int list_line(struct walk *w, const struct fsd_lines *lines)
{
	const struct fsd_catalog *all = &w->source->catalog;
	const struct fsd_moment end = {.has_line = true, .line = w->change.line};
	int rv = 0;

	for (const struct fsd_archived *a = find_range(w);
	     a < all->files + all->file_count && !w->is_past && !w->failure; a++) {
		if (!a->is_base || a->cluster != end.line || (w->done && a->first <= w->done))
			continue;
		if (w->done && !is_before(&w->c->since, a->first, a->at_ms + SKEW_MS)) {
			fsd_complain("the list lacks the entries %" PRIu64 " to %" PRIu64
				     ": another server's archive may have them",
				     w->done + 1, a->first);
			rv = -ENOENT;
		}
		w->base = a;
		if (follow_base(w))
			rv = -EBADMSG;
	}
	if (!w->is_past && !w->failure && check_end(w->source, lines, &end))
		rv = -ENOENT;
	return rv;
}

static int by_first_time(const void *left, const void *right)
{
	const struct fsd_line *a = left, *b = right;

	return (a->first_ms > b->first_ms) - (a->first_ms < b->first_ms);
}

static int list_lines(struct fsd_changes *c, struct fsd_source *source,
		      const struct fsd_lines *lines)
{
	const struct fsd_moment *named = &c->request.moment;
	AUTO_FREE struct fsd_line *sorted = NULL;
	int rv = 0;

	if (!lines->count || (named->has_line && !fsd_lines_get(lines, named->line)))
		return check_end(source, lines, named); /* for its refusal */
	sorted = calloc(lines->count, sizeof(*sorted));
	if (!sorted)
		abort();
	qsort(memcpy(sorted, lines->all, lines->count * sizeof(*sorted)), lines->count,
	      sizeof(*sorted), by_first_time);
	for (const struct fsd_line *line = sorted; line < sorted + lines->count; line++) {
		struct walk w = {.c = c,
				 .source = source,
				 .change = {.line = line->id, .needs_line = lines->count > 1}};

		if (named->has_line && named->line != line->id)
			continue;
		c->end_ms = MAX(c->end_ms, line->last_ms);
		if (list_line(&w, lines))
			rv = -EBADMSG;
		if (w.failure)
			return w.failure;
	}
	return rv;
}

int fsd_changes_list(struct fsd_changes *c)
{
	struct fsd_source source;
	struct fsd_lines lines = {0};
	int rv = fsd_source_open(&source, &c->request.from,
				 c->until.kind == FSD_MOMENT_TIME ? c->until.ms : 0);

	if (!rv && fsd_lines_find(&source.catalog, fsd_time_now_ms(), &lines))
		abort();
	if (!rv)
		rv = list_lines(c, &source, &lines);
	free(lines.all);
	fsd_source_close(&source);
	return rv;
}

/* What `restore --to` reads of an archive (archive.h):
 * 1. The names of all files, and the few stamps that have their values inside (source.c).
 * 2. For a time, the parts of the log that may hold it (times.c). choice.c then chooses the line, the entry and the base.
 * 3. A part or a base whose name suggests a second history (divergence.c).
 * 4. The last base that is complete at that entry, and the parts of the log from there up to the entry.
 *    If that base omits files, an earlier one that has them takes its place (omissions.h).
 *
 * Those of step 4 are checked before anything is written. They become a data directory, to which replay.c applies the log.
 */
#include "backup/point_in_time.h"

#include <assert.h>
#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>
#include "backup/archive/omissions.h"
#include "backup/divergence.h"
#include "backup/replay.h"
#include "backup/tree/room.h"
#include "backup/tree/sink.h"
#include "backup/tree/tar.h"
#include "base/identity.h"
#include "base/json.h"
#include "base/parse.h"
#include "client/cli.h"
#include "client/client.h"
#include "feed.h"
#include "scope.h"

bool fsd_moment_parse(const char *option, const char *text, struct fsd_moment *out)
{
	char when[FSD_TIME_SIZE], *end;
	const char *why;
	int rv;

	out->kind = FSD_MOMENT_INDEX;
	out->index = strtoull(text, &end, 10);
	if (isdigit((unsigned char)*text) && !*end)
		return true;
	out->kind = FSD_MOMENT_TIME;
	rv = fsd_relative_time_parse(text, fsd_time_now_ms(), &out->ms, &why);
	if (!rv)
		fsd_complain("%s %s means %s", option, text, fsd_time_text(out->ms, when));
	if (!rv || (rv == -ENOENT && !fsd_timestamp_parse(text, &out->ms, &why)))
		return true;
	fsd_complain("%s %s: give a time, as \"2026-12-23 21:04:05\" (local time; append Z for "
		     "UTC) or \"2 hours ago\", or the index of a Raft log entry: %s",
		     option, text, why);
	return false;
}

bool fsd_moment_parse_line(const char *text, struct fsd_moment *out)
{
	out->has_line = strspn(text, "0123456789abcdefABCDEF") == 8 && !text[8];
	out->line = (uint32_t)strtoul(text, NULL, 16);
	if (!out->has_line)
		fsd_complain("--line %s: give the eight digits of a CLUSTER that --spans prints",
			     text);
	return out->has_line;
}

/* ---- the plan ----------------------------------------------------------------------------------- */

struct plan {
	struct fsd_source source;
	struct fsd_lines lines;
	struct fsd_choice choice;
	const struct fsd_moment *moment;
	struct fsd_progress *progress;
	const char *only;
	bool keeps_sides; /* of `only` */
	bool keeps_base;  /* also if it omits files: each base is checked */
	int64_t from_ms;  /* when the chosen entry had been committed */
};

/* The line of the cluster of that data directory, or NULL. */
static const struct fsd_line *own_line(const struct plan *p, const char *data)
{
	AUTO_CLOSE const int data_fd = open(data, O_PATH | O_CLOEXEC);
	AUTO_CLOSE const int fd = openat(data_fd, FSD_STATE_DIR, O_RDONLY | O_CLOEXEC);
	struct fsd_identity identity = {0};
	char errmsg[FSD_ERRMSG_SIZE];

	if (fsd_identity_read(fd, &identity, errmsg))
		return NULL;
	return fsd_lines_get(&p->lines, fsd_archive_cluster(identity.cluster));
}

/* Returns the line that had replaced its rivals by the requested time; NULL if none had, or if there is no choice. A cluster
 * that was set up again finds its predecessor's files in the archive, and a time tells the two apart. */
static const struct fsd_line *line_of_time(const struct plan *p)
{
	const struct fsd_line *line = NULL;

	if (p->moment->kind == FSD_MOMENT_TIME && !p->moment->has_line)
		line = fsd_lines_successor(&p->lines, p->moment->ms);
	return line && fsd_line_rivals(&p->lines, line) ? line : NULL;
}

/* Drops the destination cluster's own line if it is related to no other, so that it is no rival. The archiver of an empty
 * cluster begins such a line as soon as the restore creates its marker. 0 or -ENOMEM. */
static int drop_empty_line(struct plan *p, const char *data)
{
	const struct fsd_line *own = p->lines.count > 1 ? own_line(p, data) : NULL;

	if (!own || own->origin.fork)
		return 0;
	for (size_t i = 0; i < p->lines.count; i++)
		if (p->lines.all[i].parent == own)
			return 0;
	fsd_catalog_drop(&p->source.catalog, own->id);
	free(p->lines.all);
	p->lines = (struct fsd_lines){0};
	return fsd_lines_find(&p->source.catalog, fsd_time_now_ms(), &p->lines);
}

/* Opens the archive of the request, and finds its lines. Clear the plan also after a failure. */
static int open_plan(struct plan *p, const struct fsd_restore_request *request)
{
	const struct fsd_moment *moment = &request->moment;
	int rv;

	*p = (struct plan){.choice = {.catalog = &p->source.catalog, .lines = &p->lines},
			   .moment = moment,
			   .progress = request->progress,
			   .only = request->only};
	rv = fsd_source_open(&p->source, &request->from,
			     moment->kind == FSD_MOMENT_TIME ? moment->ms : 0);
	if (rv)
		return rv;
	if (fsd_lines_find(&p->source.catalog, fsd_time_now_ms(), &p->lines) ||
	    (request->empty_data && !moment->has_line && drop_empty_line(p, request->empty_data))) {
		fsd_complain("out of memory");
		return -ENOMEM;
	}
	/* The later line may also be another application, or a trial copy. So only its own mount gets it without --line. */
	if (request->target_data && line_of_time(p) == own_line(p, request->target_data))
		p->choice.fallback = line_of_time(p);
	if (p->lines.count)
		return 0;
	if (faccessat(p->source.dir_fd, FSD_TAR_LIST, F_OK, 0))
		return request->may_be_empty && !moment->has_line ? -ENODATA : 0;
	fsd_complain("that directory is an unpacked backup, not an archive: 'dqlitefs import' "
		     "copies it into a mount");
	return -ENOENT;
}

static void clear_plan(struct plan *p)
{
	free(p->lines.all);
	fsd_source_close(&p->source);
}

/* Prints the refusal of a choice, if it has one. Returns `rv`, the choice's result. */
static int explain(const struct plan *p, int rv)
{
	if (p->choice.refusal[0] || rv == -ENOMEM)
		fsd_complain("%s", rv == -ENOMEM ? "out of memory" : p->choice.refusal);
	return rv;
}

/* Warns if another line continues the chosen one: a script may still name the line of a cluster that has been rebuilt since. */
static void warn_of_successors(const struct plan *p)
{
	char text[FSD_LINE_TEXT_SIZE];

	for (size_t i = 0; i < p->lines.count; i++) {
		const struct fsd_line *line = &p->lines.all[i];

		if (line->parent == p->choice.line && fsd_line_continues_parent(line))
			fsd_complain("%s: for its later commits, give --line %08" PRIx32,
				     fsd_line_text(line, text), line->id);
	}
}

static int choose(struct plan *p)
{
	const struct fsd_part_reader reader = {fsd_source_read_part, &p->source};
	const int rv = explain(p, fsd_choose(&p->choice, p->moment, &reader));
	char text[FSD_LINE_TEXT_SIZE];

	if (line_of_time(p))
		fsd_complain("that time lies in line %08" PRIx32
			     ", which began after the other clusters had stopped archiving here",
			     line_of_time(p)->id);
	if (!rv && !p->moment->has_line && p->choice.line->is_presumed)
		fsd_complain("%s: if a clock was wrong, name the right line with --line",
			     fsd_line_text(p->choice.line, text));
	if (!rv && p->moment->has_line && p->moment->kind == FSD_MOMENT_LAST)
		warn_of_successors(p);
	return rv ? rv : fsd_divergence_check(&p->source, &p->choice, p->moment);
}

/* The chosen part of the log that follows a base or a part; NULL after the last. */
static const struct fsd_archived *next_part(const struct plan *p, const struct fsd_archived *a)
{
	const uint64_t last = a->is_base ? a->first : a->last;

	if (last >= p->choice.index)
		return NULL;
	a = fsd_catalog_part(&p->source.catalog, a->cluster, last + 1);
	assert(a);
	return a;
}

static int prefetch(struct plan *p, size_t *count)
{
	struct fsd_archived *needed = NULL;
	int rv = 0;

	for (const struct fsd_archived *a = p->choice.base; a && !rv; a = next_part(p, a))
		rv = explain(p, fsd_archive_append(&needed, count, a));
	if (!rv)
		rv = fsd_source_prefetch(&p->source, needed, *count, p->progress);
	free(needed);
	return rv;
}

/* Downloads the chosen files, checks the parts of the log, and sets p->from_ms. */
static int check_log(struct plan *p)
{
	const int64_t limit_ms = p->moment->kind == FSD_MOMENT_TIME ? p->moment->ms : INT64_MAX;
	const struct fsd_archived *base = p->choice.base;
	const struct fsd_log_part *part;
	size_t count = 0, done = 0;
	int rv = prefetch(p, &count);

	if (rv)
		return rv;
	p->from_ms = MIN(base->at_ms, limit_ms);
	fsd_progress_begin(p->progress, "checking the log", count - 1, "files");
	for (const struct fsd_archived *a = base; (a = next_part(p, a));) {
		rv = fsd_source_read_part(&p->source, a, &part);
		if (rv)
			return rv;
		for (size_t i = 0; i < part->mark_count; i++) {
			const uint64_t index = MIN(part->marks[i].index, a->last);

			if (index >= base->last && index <= p->choice.index &&
			    part->marks[i].from_ms <= limit_ms)
				p->from_ms = part->marks[i].from_ms;
		}
		fsd_progress_show(p->progress, ++done);
	}
	return 0;
}

/* ---- the data directory -------------------------------------------------------------------------- */

struct target {
	int fd;
	struct plan *plan;
	uint64_t index, term; /* of the base */
	struct fsd_saved_top top;
	bool omits_files;
	bool has_spared_base; /* which restores the same entry with those files */
};

static int write_member(void *target, struct fsd_entry *e)
{
	struct fsd_sink to = {.keeps_directory_time = true};
	AUTO_CLOSE const int dir_fd =
		fsd_sink_find(&to, ((const struct target *)target)->fd, e->path, false);
	int rv;

	/* A data directory has no links: it stores each as an empty file. */
	if (!S_ISDIR(e->st.st_mode))
		e->st.st_mode = S_IFREG | (e->st.st_mode & 07777);
	e->st.st_atim = e->st.st_mtim;
	rv = dir_fd < 0 ? dir_fd : fsd_sink_store(&to, e);
	if (rv)
		fsd_complain("cannot write %s: %s", e->path, strerror(-rv));
	return rv;
}

#define RECENT_BASES 4 /* one of each other server; each try downloads a base */

struct open_base {
	int fd;
	struct fsd_tar *tar;
};

/* Opens the chosen base, and checks all of it, so that nothing damaged is written. Close it also after a failure. */
static int open_base(struct plan *p, struct open_base *b)
{
	const int dir_fd = fsd_source_directory_of(&p->source, p->choice.base);
	char name[FSD_ARCHIVED_NAME_SIZE];

	b->fd = openat(dir_fd, fsd_archived_name(p->choice.base, name), O_RDONLY | O_CLOEXEC);
	if (b->fd < 0)
		return -errno;
	b->tar = fsd_tar_read(b->fd, p->progress);
	return b->tar ? fsd_tar_walk(b->tar, "checking the base", NULL, NULL) : -EIO;
}

static void close_base(const struct open_base *b)
{
	fsd_tar_free(b->tar);
	if (b->fd >= 0)
		close(b->fd);
}

/* Is `a` a base of the chosen cluster whose log leads to the chosen entry? */
static bool can_replace_base(const struct plan *p, const struct fsd_archived *a)
{
	return a->is_base && a->cluster == p->choice.base->cluster &&
	       fsd_catalog_reach(&p->source.catalog, a->cluster, a->first) >= p->choice.index;
}

/* The base that the chosen one names for the files which it omits, if it can replace that; otherwise NULL. */
static const struct fsd_archived *spared_base(const struct plan *p, const json_t *list)
{
	const int64_t at_ms = json_integer_value(json_object_get(list, FSD_BASE_SPARED));

	for (const struct fsd_archived *a = p->source.catalog.files; at_ms && a < p->choice.base;
	     a++)
		if (a->at_ms == at_ms && can_replace_base(p, a))
			return a;
	return NULL;
}

static const json_t *omitted_by(const struct open_base *b)
{
	return json_object_get(fsd_tar_list(b->tar), FSD_TAR_OMITTED);
}

/* Does `b` omit only some of the paths that `other` omits? */
static bool omits_less(const struct open_base *b, const struct open_base *other)
{
	size_t shared = 0;

	FSD_EACH(path, omitted_by(b))
		FSD_EACH(its, omitted_by(other))
			shared += json_equal(path, its);
	return shared == json_array_size(omitted_by(b)) &&
	       shared < json_array_size(omitted_by(other));
}

/* Makes `a` the chosen base and opens it in `b`, unless it or its log is damaged, or it is neither spared nor omits less. */
static void prefer_base(struct plan *p, const struct fsd_archived *a, bool is_spared,
			struct open_base *b)
{
	const struct fsd_archived *chosen = p->choice.base;
	const int64_t from_ms = p->from_ms;
	struct open_base earlier = {.fd = -1};
	bool is_sound;

	p->choice.base = a;
	is_sound = !fsd_divergence_check(&p->source, &p->choice, p->moment) && !check_log(p) &&
		   !open_base(p, &earlier);
	if (!is_sound)
		fsd_complain("using a later base backup instead, which lacks some files");
	if (is_sound && (is_spared || omits_less(&earlier, b))) {
		close_base(b);
		*b = earlier;
	} else {
		p->choice.base = chosen;
		close_base(&earlier);
	}
	p->from_ms = from_ms;
}

/* While the base in `b` omits files, tries the `spared` one and a few recent ones: in a shared store, another node's may have them. */
static void find_omitted_files(struct plan *p, const struct fsd_archived *spared,
			       struct open_base *b)
{
	const struct fsd_archived *a = p->choice.base;

	if (spared)
		prefer_base(p, spared, true, b);
	for (unsigned left = RECENT_BASES; left && omitted_by(b) && a > p->source.catalog.files;) {
		if (--a == spared || !can_replace_base(p, a))
			continue;
		left--;
		prefer_base(p, a, false, b);
	}
}

static int write_base(struct plan *p, struct target *t)
{
	struct open_base b = {.fd = -1};
	int rv = open_base(p, &b);
	const struct fsd_archived *spared = rv ? NULL : spared_base(p, fsd_tar_list(b.tar));
	char name[FSD_ARCHIVED_NAME_SIZE];

	t->has_spared_base = spared;
	if (!rv && !p->keeps_base)
		find_omitted_files(p, spared, &b);
	if (!rv)
		rv = fsd_tar_walk(b.tar, "unpacking the base", write_member, t);
	if (rv) {
		fsd_complain("%s was not restored", fsd_archived_name(p->choice.base, name));
	} else {
		const json_t *list = fsd_tar_list(b.tar);

		t->index = (uint64_t)json_integer_value(json_object_get(list, "index"));
		t->term = (uint64_t)json_integer_value(json_object_get(list, "term"));
		t->top = fsd_saved_top_of_list(list);
		t->omits_files = json_object_get(list, FSD_TAR_OMITTED);
	}
	close_base(&b);
	return rv;
}

/* Adds the entries of a part that follow `*last`. */
static int add_entries(const struct plan *p, const struct fsd_log_part *part,
		       struct rlog_composing *log, uint64_t *last)
{
	struct rlog_kept entry;
	size_t at = 0;
	int rv;

	while ((rv = wrep_feed_entry(part->entries, part->bytes, &at, &entry)) > 0) {
		if (entry.index <= *last)
			continue;
		if (entry.index > p->choice.index)
			return 0;
		rv = rlog_compose_add(log, &entry);
		if (rv)
			return rv;
		*last = entry.index;
	}
	return rv;
}

static int write_entries(void *target, struct rlog_composing *log)
{
	const struct target *t = target;
	struct plan *p = t->plan;
	uint64_t last = p->choice.base->first;
	const struct fsd_log_part *part;
	int rv = 0;

	fsd_progress_begin(p->progress, "unpacking the log", p->choice.index - last, "entries");
	for (const struct fsd_archived *a = p->choice.base; !rv && (a = next_part(p, a));) {
		rv = fsd_source_read_part(&p->source, a, &part);
		if (!rv)
			rv = fsd_room_admit(t->fd, part->bytes);
		if (!rv)
			rv = add_entries(p, part, log, &last);
		if (!rv)
			fsd_progress_show(p->progress, last - p->choice.base->first);
	}
	return rv;
}

/* ---- the directory ------------------------------------------------------------------------------- */

bool fsd_leads_to(const char *path, const char *only)
{
	const size_t len = strlen(path);

	return !strncmp(path, only, len) && (!only[len] || only[len] == '/');
}

static int remove_unwanted(void *plan, struct fsd_entry *e)
{
	const struct plan *p = plan;
	const bool stays = fsd_leads_to(e->path, p->only) ||
			   (p->keeps_sides && fsd_is_side_of(e->path, p->only));
	const int rv = stays ? 1 : fsd_tree_remove(e->dir_fd, e->name);

	return rv > 0 ? 0 : rv ? rv : FSD_WALK_SKIP;
}

/* Leaves only p->only in the tree. A link on the way to it would lead out of the tree. */
static int keep_only(struct plan *p, int root_fd, struct fsd_replay *counts)
{
	struct fsd_sink place;
	struct stat st;
	AUTO_CLOSE const int dir_fd = fsd_sink_find(&place, root_fd, p->only, false);
	AUTO_CLOSE const int fd = dir_fd < 0 ? -1 : fsd_name_open_file(dir_fd, place.name, &st);

	if (json_object_get(counts->omitted, p->only)) {
		fsd_complain(
			"the archive lacks %s at that moment, because it was damaged: choose an "
			"earlier moment with --to, or an earlier backup",
			p->only);
		return -ENOENT;
	}
	json_object_clear(counts->omitted);
	if (fd < 0) {
		const bool is_directory = dir_fd >= 0 &&
					  !fstatat(dir_fd, place.name, &st, AT_SYMLINK_NOFOLLOW) &&
					  S_ISDIR(st.st_mode);

		fsd_complain("the archive has no database or file %s at that moment%s", p->only,
			     is_directory ? FSD_ONLY_IS_DIRECTORY : "");
		return -ENOENT;
	}
	counts->databases = p->keeps_sides =
		fsd_file_is_database(fd) && !fsd_file_is_torn(root_fd, p->only);
	counts->files = !counts->databases;
	return fsd_walk(&(struct fsd_walk){remove_unwanted, .ctx = p, .root = "the archive"},
			root_fd);
}

static int fill(struct plan *p, const struct fsd_staging *staging, struct fsd_restored *out)
{
	struct target t = {.fd = staging->fd, .plan = p};
	struct fsd_replay replay = {.staging = staging,
				    .add_entries = write_entries,
				    .ctx = &t,
				    .last = p->choice.index,
				    .progress = p->progress};
	int rv = mkdirat(t.fd, FSD_STATE_DIR, 0700) ? -errno : 0;

	if (!rv)
		rv = write_base(p, &t);
	if (!rv)
		rv = fsd_divergence_check_base(&p->source, p->choice.base, t.term);
	if (!rv && t.index != p->choice.base->first) {
		fsd_complain("cannot build a Raft log from the archive: a base has another's name");
		rv = -EBADMSG;
	}
	replay.term = t.term;
	replay.first = p->choice.base->first;
	replay.top = t.top;
	replay.omitted = t.omits_files ? json_object() : NULL;
	if (!rv)
		rv = fsd_replay(&replay);
	if (!rv && p->only)
		rv = keep_only(p, t.fd, &replay);
	if (rv)
		fsd_complain("nothing was restored");
	if (rv || (p->keeps_base && t.has_spared_base)) /* a restore would get them from there */
		json_decref(TAKE_POINTER(replay.omitted));
	*out = (struct fsd_restored){p->choice.index,
				     p->from_ms,
				     replay.databases,
				     replay.files,
				     {p->choice.line->id, p->choice.index, p->choice.line->serial,
				      0},
				     replay.has_torn_database,
				     replay.top,
				     replay.restore_began_s,
				     replay.omitted};
	return rv;
}

static int make_plan(struct plan *p, const struct fsd_restore_request *request)
{
	int rv = open_plan(p, request);

	if (!rv)
		rv = choose(p);
	return rv ? rv : check_log(p);
}

int fsd_restore_moment_in(const struct fsd_restore_request *request,
			  const struct fsd_staging *staging, struct fsd_restored *out)
{
	struct plan p;
	int rv = make_plan(&p, request);

	if (!rv)
		rv = fill(&p, staging, out);
	clear_plan(&p);
	return rv;
}

/* Tries to begin a restore in `dir`, so that a wrong directory is refused before any download. */
static int try_destination(const char *dir)
{
	struct fsd_staging staging;
	int rv;

	if (access(dir, F_OK))
		return 0;
	rv = fsd_staging_begin(&staging, dir);
	return rv ? rv : fsd_staging_end(&staging, false);
}

int fsd_restore_moment(const struct fsd_restore_request *request, const char *dir,
		       struct fsd_restored *out)
{
	struct fsd_staging staging;
	struct plan p;
	int end, rv = request->from.fetch ? try_destination(dir) : 0;

	if (rv)
		return rv;
	rv = make_plan(&p, request);
	if (!rv)
		rv = fsd_staging_begin(&staging, dir);
	if (!rv) {
		rv = fill(&p, &staging, out);
		staging.top = out->top;
		end = fsd_staging_end(&staging, !rv);
		rv = rv ? rv : end;
		if (rv)
			json_decref(TAKE_POINTER(out->omitted));
	}
	clear_plan(&p);
	return rv;
}

int fsd_restored_record(const struct fsd_restored *restored, const char *data)
{
	json_auto_t *status = fsd_client_call(data, fsd_client_brief_status());
	AUTO_CLOSE const int data_fd = open(data, O_PATH | O_CLOEXEC);
	AUTO_CLOSE const int fd = openat(data_fd, FSD_STATE_DIR, O_RDONLY | O_CLOEXEC);
	struct fsd_origin origin = restored->origin;
	struct fsd_identity identity = {0};
	char errmsg[FSD_ERRMSG_SIZE];
	int rv = status ? fsd_identity_read(fd, &identity, errmsg) : -ENOTCONN;

	origin.index = fsd_number_at(status, "commit_index");
	if (!rv && fsd_archive_cluster(identity.cluster) != origin.parent)
		rv = fsd_origin_write(fd, identity.cluster, &origin);
	if (rv)
		fsd_complain("cannot record the cluster's origin in %s: %s", data, strerror(-rv));
	return rv;
}

/* ---- the whole archive --------------------------------------------------------------------------- */

/* The line's base after `base`, or its first one after NULL. Returns NULL at the end. */
static const struct fsd_archived *next_base(const struct plan *p, const struct fsd_line *line,
					    const struct fsd_archived *base)
{
	const struct fsd_catalog *c = &p->source.catalog;

	if (p->moment->has_line && p->moment->line != line->id)
		return NULL;
	for (size_t i = base ? (size_t)(base - c->files) + 1 : 0; i < c->file_count; i++)
		if (c->files[i].is_base && c->files[i].cluster == line->id)
			return &c->files[i];
	return NULL;
}

static int check_choice(struct plan *p, fsd_inspect_fn *inspect, void *ctx)
{
	struct fsd_restored restored;
	struct fsd_staging staging;
	int rv = check_log(p);

	if (!rv)
		rv = fsd_staging_begin_temporary(&staging);
	if (rv)
		return rv;
	rv = fill(p, &staging, &restored);
	if (!rv && inspect(ctx, staging.fd, &restored))
		rv = -EUCLEAN;
	json_decref(restored.omitted);
	fsd_staging_end(&staging, false);
	return rv;
}

/* Restores and inspects each base of a line with its log. Continues after a failure, to show which moments remain. */
static int check_line(struct plan *p, const struct fsd_line *line, fsd_inspect_fn *inspect,
		      void *ctx)
{
	char name[FSD_ARCHIVED_NAME_SIZE];
	int rv = 0;

	for (const struct fsd_archived *base = next_base(p, line, NULL), *next; base; base = next) {
		next = next_base(p, line, base);
		if (explain(p, fsd_choose_from(&p->choice, base, next ? next->last : 0)) ||
		    check_choice(p, inspect, ctx)) {
			fsd_complain("%s, or the log after it, has failed the check",
				     fsd_archived_name(base, name));
			rv = -EBADMSG;
		}
		fsd_source_drop_downloads(&p->source); /* the whole archive may not fit */
	}
	return rv;
}

int fsd_archive_check(const struct fsd_restore_request *request, fsd_inspect_fn *inspect, void *ctx)
{
	struct plan p;
	int rv = open_plan(&p, request);
	const bool is_whole = !rv && request->moment.kind == FSD_MOMENT_LAST;

	p.keeps_base = is_whole;
	for (size_t i = 0; is_whole && i < p.lines.count; i++)
		if (check_line(&p, &p.lines.all[i], inspect, ctx))
			rv = -EBADMSG;
	/* An archive from which the same restore would be refused fails the check, also for a fork. */
	if (!rv)
		rv = choose(&p);
	if (!rv && !is_whole)
		rv = check_choice(&p, inspect, ctx);
	clear_plan(&p);
	return rv;
}

/* Sets `*ms` to the last time at which a line was seen at entry `reach`: by an idle mark, a base or the last part. */
static int find_span_end(struct plan *p, uint32_t line, uint64_t reach, int64_t *ms)
{
	const struct fsd_catalog *c = &p->source.catalog;
	const struct fsd_archived *base = fsd_catalog_base(c, line, reach);
	const struct fsd_archived *file = fsd_catalog_part(c, line, reach);
	const struct fsd_log_part *part;
	const int rv = file ? fsd_source_read_part(&p->source, file, &part) : 0;
	const uint64_t last = reach == base->first ? MIN(base->last, reach) : reach;

	*ms = base->at_ms;
	for (size_t i = 0; file && !rv && base->last < reach && i < part->mark_count; i++)
		*ms = part->marks[i].to_ms ? part->marks[i].to_ms : *ms;
	for (size_t i = 0; i < c->stamp_count; i++)
		if (c->stamps[i].cluster == line && c->stamps[i].mark.index >= last &&
		    c->stamps[i].mark.index <= reach && c->stamps[i].kind >= FSD_STAMP_OLD_IDLE &&
		    c->stamps[i].mark.to_ms)
			*ms = c->stamps[i].mark.to_ms;
	return rv;
}

/* Prints the spans of one line, and counts them in `*spans`. A base begins a span unless an earlier base reaches the same
 * entry. */
static int print_spans_of(struct plan *p, const struct fsd_line *line, unsigned *spans)
{
	char from[FSD_TIME_SIZE], to[FSD_TIME_SIZE];
	uint64_t printed = 0;
	int64_t to_ms;

	for (const struct fsd_archived *base = NULL; (base = next_base(p, line, base));) {
		const uint64_t reach = fsd_catalog_reach(&p->source.catalog, line->id, base->first);

		if (reach < base->last || reach == printed)
			continue;
		if (find_span_end(p, line->id, reach, &to_ms))
			return -EBADMSG;
		if (!(*spans)++)
			printf("%-8s  %-24s  %-24s %12s %12s\n", "CLUSTER", "FROM", "TO",
			       "FIRST INDEX", "LAST INDEX");
		printf("%08" PRIx32 "  %s  %s %12" PRIu64 " %12" PRIu64 "\n", line->id,
		       fsd_time_text(base->at_ms, from), fsd_time_text(to_ms, to), base->last,
		       reach);
		printed = reach;
	}
	return 0;
}

/* Tells if a restore would refuse the time `ms` for lack of the commits' times. `told_ms` is the end of the last hole told. */
static int tell_hole_at(struct plan *p, uint32_t line, int64_t ms, int64_t *told_ms)
{
	const struct fsd_part_reader reader = {fsd_source_read_part, &p->source};
	struct fsd_time_search s = {.catalog = &p->source.catalog, .reader = &reader, .ms = ms};
	const int rv = fsd_time_search(&s, line, UINT64_MAX);
	char from[FSD_TIME_SIZE], to[FSD_TIME_SIZE];

	if (rv || s.count != 1 || s.first.is_sure || s.first.to_ms == *told_ms)
		return rv;
	*told_ms = s.first.to_ms;
	fsd_complain("line %08" PRIx32 " has a hole: nothing was archived from %s to %s, so --to "
		     "takes only a log index there; another server's archive may cover that time",
		     line, fsd_time_text(s.first.from_ms, from), fsd_time_text(s.first.to_ms, to));
	return 0;
}

/* Prints the times that a line cannot restore, because an archiver that was away has caught up on the commits, but not on
 * their times. Only the marks in the parts show that. An unreadable part ends the search, with a line. */
static void tell_holes_of(struct plan *p, uint32_t line)
{
	const struct fsd_catalog *c = &p->source.catalog;
	struct fsd_mark previous = {0};
	int64_t told_ms = 0;
	int rv = 0;

	// NOLINTNEXTLINE(clang-analyzer-unix.Malloc): the analyzer does not see AUTO_FREE
	for (size_t i = 0; !rv && i < c->file_count; i++) {
		const struct fsd_log_part *part;
		AUTO_FREE struct fsd_mark *marks = NULL;
		size_t count;

		if (c->files[i].is_base || c->files[i].cluster != line)
			continue;
		rv = fsd_source_read_part(&p->source, &c->files[i], &part);
		count = rv ? 0 : part->mark_count;
		if (!count)
			continue;
		marks = calloc(count, sizeof(*marks)); /* a search reads other parts */
		if (!marks)
			abort();
		memcpy(marks, part->marks, count * sizeof(*marks));
		for (size_t k = 0; !rv && k < count; previous = marks[k++])
			if (marks[k].index > previous.index &&
			    (!previous.to_ms || marks[k].from_ms - previous.to_ms >= FSD_VAGUE_MS))
				rv = tell_hole_at(p, line, marks[k].from_ms - 1, &told_ms);
	}
}

int fsd_archive_print_spans(const struct fsd_restore_request *request)
{
	char text[FSD_LINE_TEXT_SIZE];
	struct plan p;
	int rv = open_plan(&p, request);
	unsigned spans = 0;

	for (size_t i = 0; !rv && i < p.lines.count; i++)
		rv = print_spans_of(&p, &p.lines.all[i], &spans);
	for (size_t i = 0; !rv && p.lines.count > 1 && i < p.lines.count; i++)
		printf("%s%s%s\n", i ? "" : "\n", fsd_line_text(&p.lines.all[i], text),
		       fsd_line_rivals(&p.lines, &p.lines.all[i]) ? "" : "; restore follows it");
	fflush(stdout);
	/* The uploaded parts would all have to be downloaded. */
	for (size_t i = 0; !rv && spans && !p.source.has_remote && i < p.lines.count; i++)
		tell_holes_of(&p, p.lines.all[i].id);
	if (!rv && !spans)
		rv = choose(&p); /* for its refusal */
	clear_plan(&p);
	return rv;
}

/* A plan comes first: the newest base before the moment, and the parts of the log from there on, without a gap. Reading these
 * parts finds the moment's entry, and any damage. The files then become a data directory whose log ends with that entry, and
 * replay.c applies it. The names alone tell which files are needed, so only those are downloaded.
 */
#include "backup/moment.h"

#include <assert.h>
#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>
#include "backup/archive.h"
#include "backup/remote.h"
#include "backup/replay.h"
#include "backup/sink.h"
#include "backup/tar.h"
#include "client/cli.h"
#include "feed.h"
#include "node/identity.h"
#include "node/parse.h"
#include "scope.h"
#include "whole.h"

/* ---- the archive's files ------------------------------------------------------------------------ */

/* Its functions return 0, or -errno after a line. Close it also after a failed open. */
struct source {
	int dir_fd;		  /* -1 without a directory */
	struct fsd_archived *all; /* sorted as by fsd_archive_list(), each once */
	size_t count;
	struct fsd_archived last_sent; /* the newest .sent file left out of `all`; or zeros */
	const char *dir;
	bool has_remote;
	struct fsd_remote remote;
};

static int cannot_read(const struct source *s, int rv)
{
	fsd_complain("cannot read %s: %s", s->dir, strerror(-rv));
	return rv;
}

/* Functions that return int give 0, or -errno after a line on stderr. Close also after a failed open. */
static int source_open(struct source *s, const struct fsd_source_place *place)
{
	int rv;

	*s = (struct source){.dir_fd = -1, .dir = place->dir};
	if (place->dir) {
		s->dir_fd = open(place->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
		if (s->dir_fd < 0)
			return cannot_read(s, -errno);
	}
	rv = place->fetch ? fsd_remote_open(&s->remote, place->list, place->fetch) : 0;
	s->has_remote = place->fetch && !rv;
	return rv;
}

static void source_close(struct source *s)
{
	if (s->has_remote)
		fsd_remote_close(&s->remote);
	if (s->dir_fd >= 0)
		close(s->dir_fd);
	free(s->all);
}

static bool is_same(const struct fsd_archived *a, const struct fsd_archived *b)
{
	char left[FSD_ARCHIVED_NAME_SIZE], right[FSD_ARCHIVED_NAME_SIZE];

	return a->last == b->last &&
	       !strcmp(fsd_archived_name(a, left), fsd_archived_name(b, right));
}

/* The directory is listed first: a file that the archiver uploads meanwhile is then in at least one listing. A file marked
 * as sent counts if there is a remote, so that a remote which lacks it gives an error instead of an older state. */
/* Fills `all` again. With `is_final`, it runs the remote's list command. */
static int source_list(struct source *s, bool is_final)
{
	size_t kept = 0;
	int rv;

	free(s->all);
	s->all = NULL;
	s->count = 0;
	rv = s->dir_fd < 0 ? 0 : fsd_archive_list(s->dir_fd, &s->all, &s->count);
	if (rv)
		return cannot_read(s, rv);
	if (s->has_remote && is_final)
		rv = fsd_remote_list(&s->remote, &s->all, &s->count);
	fsd_archive_sort(s->all, s->count);
	for (size_t i = 0; i < s->count; i++) {
		if (!s->has_remote && s->all[i].is_sent) {
			if (s->all[i].at_ms >= s->last_sent.at_ms)
				s->last_sent = s->all[i];
		} else if (!kept || !is_same(&s->all[kept - 1], &s->all[i])) {
			s->all[kept++] = s->all[i];
		}
	}
	s->count = kept;
	return rv;
}

static bool is_remote(const struct source *s, const struct fsd_archived *file)
{
	char name[FSD_ARCHIVED_NAME_SIZE];

	return s->has_remote &&
	       (s->dir_fd < 0 || faccessat(s->dir_fd, fsd_archived_name(file, name), F_OK, 0));
}

/* Downloads those of the files that the directory lacks. Reorders the array. */
static int source_prefetch(struct source *s, struct fsd_archived *files, size_t count,
			   struct fsd_progress *progress)
{
	size_t missing = 0;

	for (size_t i = 0; i < count; i++)
		if (is_remote(s, &files[i]))
			files[missing++] = files[i];
	if (!missing)
		return 0;
	fsd_progress_begin(progress, "downloading", missing, "files");
	return fsd_remote_fetch(&s->remote, files, missing, progress);
}

/* Returns a directory that holds the file, after a download if needed; or -errno. The descriptor stays the source's. */
static int source_directory_of(struct source *s, const struct fsd_archived *file)
{
	int rv;

	if (!is_remote(s, file))
		return s->dir_fd;
	rv = fsd_remote_fetch(&s->remote, file, 1, NULL);
	return rv ? rv : s->remote.downloads.fd;
}

/* Reads the cluster's newest idle mark. Returns 1; 0 with zeros in `mark` if there is no readable one; or -errno if the
 * directory has none and the download of the remote's fails. */
static int source_idle_mark(struct source *s, uint32_t cluster, struct fsd_mark *mark)
{
	const bool is_local = s->dir_fd >= 0 && fsd_idle_mark_read(s->dir_fd, cluster, mark);
	const int rv = s->has_remote ? fsd_remote_fetch_idle_mark(&s->remote, cluster) : 0;
	struct fsd_mark uploaded;

	if (!is_local)
		*mark = (struct fsd_mark){0};
	if (!s->has_remote || rv || !fsd_idle_mark_read(s->remote.downloads.fd, cluster, &uploaded))
		return is_local ? 1 : rv;
	if (uploaded.index > mark->index ||
	    (uploaded.index == mark->index && uploaded.to_ms > mark->to_ms))
		*mark = uploaded;
	return 1;
}

/* ---- the plan ----------------------------------------------------------------------------------- */

#define VAGUE_MS 2000  /* marks that are so far apart leave a gap; the archiver looks each second */
#define AWAIT_MS 30000 /* for a running archiver to get past the moment */
#define LOOK_MS 200
#define ADVICE_SIZE 96

struct plan {
	struct source source;
	const struct fsd_moment *moment;
	struct fsd_progress *progress;
	const char *only;
	const struct fsd_archived *all; /* the source's */
	size_t count, at;		/* the files before `at` have been used */
	size_t parts;			/* of the log that are expected to be read */
	const struct fsd_archived *base;
	struct fsd_log_part part;
	struct fsd_mark idle; /* read before the last listing; zeros if there is none */
	uint32_t idle_cluster;
	bool is_idle_lost; /* the remote lists an idle mark, and its download failed */

	/* The first entry that has not been read, and the moment's entry as far as it is known. */
	uint64_t next, index;
	int64_t from_ms, to_ms;
	bool is_found;
};

bool fsd_moment_parse(const char *text, struct fsd_moment *out)
{
	const char *why;
	char *end;

	out->kind = FSD_MOMENT_INDEX;
	out->index = strtoull(text, &end, 10);
	if (isdigit((unsigned char)*text) && !*end)
		return true;
	out->kind = FSD_MOMENT_TIME;
	if (!fsd_timestamp_parse(text, &out->ms, &why))
		return true;
	fsd_complain("--to %s: give a time, as \"2026-12-23 21:04:05\" (local time; append Z for "
		     "UTC), or the index of a Raft log entry: %s",
		     text, why);
	return false;
}

static int list(struct plan *p, bool is_final)
{
	const int rv = source_list(&p->source, is_final);

	p->all = p->source.all;
	p->count = rv ? 0 : p->source.count;
	return rv;
}

/* An index refers to the cluster of the newest file. */
static uint32_t newest_cluster(const struct plan *p)
{
	size_t newest = 0;

	for (size_t i = 1; i < p->count; i++)
		if (p->all[i].at_ms > p->all[newest].at_ms)
			newest = i;
	return p->count ? p->all[newest].cluster : 0;
}

static bool archiver_runs(const struct plan *p)
{
	if (flock(p->source.dir_fd, LOCK_SH | LOCK_NB))
		return errno == EWOULDBLOCK;
	flock(p->source.dir_fd, LOCK_UN);
	return false;
}

static bool is_past_moment(struct plan *p)
{
	struct fsd_mark idle;

	for (size_t i = 0; i < p->count; i++)
		if (p->all[i].at_ms >= p->moment->ms + VAGUE_MS)
			return true;
	return source_idle_mark(&p->source, newest_cluster(p), &idle) > 0 &&
	       idle.to_ms >= p->moment->ms;
}

/* The idle mark shows whether the newest files are missing. A running archiver stores the mark after the files that it follows,
 * so a mark that is ahead of the listing proves a loss only if it is still ahead of a later listing. */
static int read_idle_mark(struct plan *p)
{
	const uint32_t cluster = newest_cluster(p);
	const struct fsd_archived *last = NULL;
	int rv;

	for (size_t i = 0; i < p->count; i++)
		if (p->all[i].cluster == cluster)
			last = &p->all[i];
	if (!last || (p->moment->kind == FSD_MOMENT_INDEX && p->moment->index <= last->last) ||
	    (p->moment->kind == FSD_MOMENT_TIME && p->moment->ms < last->at_ms))
		return 0;
	rv = source_idle_mark(&p->source, cluster, &p->idle);
	p->idle_cluster = cluster;
	p->is_idle_lost = rv < 0;
	return rv > 0 && p->idle.index > last->last ? list(p, true) : 0;
}

/* List the files. A running archiver writes what it knows of the last seconds within its --interval: that is waited for. */
static int list_up_to_moment(struct plan *p)
{
	const uint64_t until_ms = rlog_clock_ms() + AWAIT_MS;
	const bool may_wait =
		p->moment->kind == FSD_MOMENT_TIME && p->moment->ms <= fsd_time_now_ms() + VAGUE_MS;
	int rv = 0;

	while (may_wait && !(rv = list(p, false)) && p->count && !is_past_moment(p) &&
	       archiver_runs(p) && rlog_clock_ms() < until_ms)
		usleep(LOOK_MS * 1000);
	/* The idle mark may follow a file that is newer than the last list. */
	if (!rv)
		rv = list(p, true);
	return rv ? rv : read_idle_mark(p);
}

static bool is_early_enough(const struct plan *p, const struct fsd_archived *a)
{
	if (p->moment->kind == FSD_MOMENT_TIME)
		return a->at_ms <= p->moment->ms;
	return a->cluster == newest_cluster(p) &&
	       (p->moment->kind == FSD_MOMENT_LAST || a->last <= p->moment->index);
}

static int choose_base(struct plan *p)
{
	const struct fsd_archived *first = NULL;
	char when[FSD_TIME_SIZE];

	for (size_t i = 0; i < p->count; i++) {
		const struct fsd_archived *a = &p->all[i];

		if (!a->is_base)
			continue;
		if (!first || a->at_ms < first->at_ms)
			first = a;
		if (is_early_enough(p, a) && (!p->base || a->at_ms > p->base->at_ms))
			p->base = a;
	}
	if (p->base)
		return 0;
	if (first)
		fsd_complain("the archive begins later: at %s, log index %" PRIu64,
			     fsd_time_text(first->at_ms, when), first->last);
	else if (!faccessat(p->source.dir_fd, FSD_TAR_LIST, F_OK, 0))
		fsd_complain(
			"that directory is an unpacked backup, not an archive: 'dqlitefs import' "
			"copies it into a mount");
	else
		fsd_complain("there is no base backup in the archive: give the directory into "
			     "which 'dqlitefs archive' wrote; if its --command uploaded the files, "
			     "give --list and --fetch commands that reach them");
	return -ENOENT;
}

/* The part that holds the next entry; NULL: there is none. They are in the order of their last ones. */
static const struct fsd_archived *next_part(struct plan *p)
{
	assert(p->base->is_base && p->at <= p->count);
	while (p->at < p->count && p->all[p->at].last < p->next)
		p->at++;
	for (size_t i = p->at; i < p->count; i++)
		if (!p->all[i].is_base && p->all[i].cluster == p->base->cluster &&
		    p->all[i].first <= p->next)
			return &p->all[i];
	return NULL;
}

/* The last of the entries from p->next on that are known to be missing; less than p->next if none is. */
static uint64_t last_missing(const struct plan *p)
{
	const struct fsd_archived *sent = &p->source.last_sent;
	uint64_t last = p->idle_cluster == p->base->cluster ? p->idle.index : 0;

	if (sent->cluster == p->base->cluster && sent->last > last)
		last = sent->last;
	for (size_t i = 0; i < p->count; i++) {
		const struct fsd_archived *a = &p->all[i];

		if (a->cluster != p->base->cluster)
			continue;
		if (!a->is_base && a->first > p->next)
			return a->first - 1;
		if (a->last > last)
			last = a->last;
	}
	return last;
}

/* The last entry that the log files reach from a base without a gap; 0 if they do not even complete the base. */
static uint64_t reach_of(const struct plan *p, const struct fsd_archived *base)
{
	uint64_t last = base->first;

	for (const struct fsd_archived *a = p->all; a < p->all + p->count; a++)
		if (!a->is_base && a->cluster == base->cluster && a->first <= last + 1 &&
		    a->last > last)
			last = a->last;
	return last >= base->last ? last : 0;
}

/* Names the --to that restores the last state before the missing entries. An index selects only the newest cluster. */
static const char *advice(const struct plan *p, char out[ADVICE_SIZE])
{
	char when[FSD_TIME_SIZE];
	uint64_t last = 0;

	assert(p->base >= p->all && p->base < p->all + p->count); /* chosen from the last listing */
	for (size_t i = (size_t)(p->base - p->all) + 1; !last && i--;)
		if (p->all[i].is_base && p->all[i].cluster == p->base->cluster)
			last = reach_of(p, &p->all[i]);
	if (last && p->base->cluster == newest_cluster(p))
		snprintf(out, ADVICE_SIZE, "--to %" PRIu64 " restores the state before them", last);
	else if (p->next > p->base->last)
		snprintf(out, ADVICE_SIZE, "--to %s restores the state before them",
			 fsd_time_text(p->to_ms, when));
	else
		snprintf(out, ADVICE_SIZE, "the base backup cannot be restored without them");
	return out;
}

/* The log files end before the moment. That is a success only without --to, and if nothing shows later entries. */
static int ends(const struct plan *p)
{
	const uint64_t missing = last_missing(p);
	char when[FSD_TIME_SIZE], text[ADVICE_SIZE];

	if (missing >= p->next)
		fsd_complain("the archive lacks the log's entries %" PRIu64 " to %" PRIu64
			     ": restore their files if there is a copy; %s",
			     p->next, missing, advice(p, text));
	else if (fsd_archive_has_gap_since(p->source.dir_fd, p->base->cluster, p->base->at_ms))
		fsd_complain("the archive lacks the log's entries from %" PRIu64
			     " on: the archiver missed them, and has written no base backup since; "
			     "%s",
			     p->next, advice(p, text));
	else if (p->is_idle_lost)
		fsd_complain("without the idle mark, the archive may lack the log's entries from "
			     "%" PRIu64 " on: correct the --fetch command; %s",
			     p->next, advice(p, text));
	else if (p->moment->kind == FSD_MOMENT_LAST)
		return 0;
	else
		fsd_complain("the archive ends at %s, log index %" PRIu64
			     ": leave out --to to restore that state",
			     fsd_time_text(p->to_ms, when), p->next - 1);
	return -ENOENT;
}

/* Does the part that is read, or one before it, hold an entry after p->index and up to `index`? An election takes an index,
 * and changes no file. */
static bool has_entry_up_to(const struct plan *p, uint64_t index)
{
	struct rlog_kept entry;
	size_t at = 0;

	if (p->next > p->index + 1)
		return index > p->index;
	while (wrep_feed_entry(p->part.entries, p->part.bytes, &at, &entry) > 0)
		if (entry.index > p->index)
			return entry.index <= index;
	return false;
}

/* Nothing is known of the time between the mark before the moment and this one, which follows it. */
static int find_time(struct plan *p, const struct fsd_mark *after)
{
	char from[FSD_TIME_SIZE], to[FSD_TIME_SIZE];

	p->is_found = true;
	if (p->moment->ms <= p->to_ms || after->from_ms - p->to_ms < VAGUE_MS ||
	    !has_entry_up_to(p, after->index))
		return 0;
	fsd_complain("the archive does not cover that time: nothing was archived from %s to %s, so "
		     "the times of the commits in between are unknown; --to %" PRIu64
		     " restores the state before them, and --to %" PRIu64 " the state after them",
		     fsd_time_text(p->to_ms, from), fsd_time_text(after->from_ms, to), p->index,
		     after->index);
	return -ENOENT;
}

/* Takes a mark of the part that ends with entry `last`. Any entries between that and the mark change no file. */
static int look_at_mark(struct plan *p, struct fsd_mark mark, uint64_t last)
{
	const bool is_by_time = p->moment->kind == FSD_MOMENT_TIME;

	mark.index = mark.index < last ? mark.index : last;
	if (p->is_found || mark.index < p->index) /* the base is newer */
		return 0;
	if (is_by_time && mark.from_ms > p->moment->ms)
		return find_time(p, &mark);
	if (p->moment->kind == FSD_MOMENT_INDEX && mark.index > p->moment->index)
		return 0;
	p->index = mark.index;
	p->from_ms = mark.from_ms;
	p->to_ms = mark.to_ms > p->to_ms ? mark.to_ms : p->to_ms;
	return 0;
}

/* The idle mark counts only if it names the entry with which the files end. */
static int look_at_idle_mark(struct plan *p)
{
	struct fsd_mark idle = p->idle;

	p->part.bytes = 0;
	if (p->moment->kind != FSD_MOMENT_TIME || p->is_found || p->next <= p->base->last)
		return 0;
	if (p->idle_cluster != p->base->cluster)
		source_idle_mark(&p->source, p->base->cluster, &idle);
	if (!idle.index || idle.index != p->next - 1)
		return 0;
	return look_at_mark(p, idle, idle.index);
}

/* The entries before p->next are all that the moment needs, if nothing else was committed until `to_ms`. */
static bool is_reached(const struct plan *p, int64_t to_ms)
{
	if (p->moment->kind == FSD_MOMENT_INDEX)
		return p->next > p->moment->index;
	return p->moment->kind == FSD_MOMENT_TIME && p->moment->ms <= to_ms &&
	       p->next > p->base->last;
}

/* Downloads the base, and the parts that look_at_log() will read as far as their names tell. */
static int prefetch(struct plan *p)
{
	AUTO_FREE struct fsd_archived *needed = calloc(p->count + 1, sizeof(*needed));
	const struct fsd_archived *a = p->base;
	size_t count = 0;

	if (!needed) {
		fsd_complain("out of memory");
		return -ENOMEM;
	}
	needed[count++] = *a;
	p->next = a->first + 1;
	for (int64_t at_ms = a->at_ms; !is_reached(p, at_ms) && (a = next_part(p));) {
		assert(count < p->count); /* no file is needed twice */
		needed[count++] = *a;
		p->next = a->last + 1;
		at_ms = a->at_ms;
	}
	p->at = 0;
	p->parts = count - 1;
	// NOLINTNEXTLINE(clang-analyzer-unix.Malloc): the analyzer does not see AUTO_FREE
	return source_prefetch(&p->source, needed, count, p->progress);
}

/* An intact file can still be another one than its name says, if it was copied or downloaded wrongly. */
static int read_part(struct plan *p, const struct fsd_archived *a)
{
	const int dir_fd = source_directory_of(&p->source, a);
	int rv = dir_fd < 0 ? dir_fd : fsd_log_part_read(dir_fd, a, &p->part);
	struct rlog_kept entry, last = {0};
	char name[FSD_ARCHIVED_NAME_SIZE];
	size_t at = 0;

	if (rv)
		return rv;
	while ((rv = wrep_feed_entry(p->part.entries, p->part.bytes, &at, &entry)) > 0)
		last = entry;
	if (!rv && last.index == a->last && fsd_archive_hash(&last) == a->last_hash)
		return 0;
	fsd_complain("%s does not hold the entries that its name indicates: replace it with "
		     "another copy",
		     fsd_archived_name(a, name));
	return -EBADMSG;
}

static int look_at_log(struct plan *p)
{
	const struct fsd_moment *moment = p->moment;
	const struct fsd_archived *a;
	int rv;

	p->next = p->base->first + 1;
	p->index = p->base->last;
	p->from_ms = p->to_ms = p->base->at_ms;
	fsd_progress_begin(p->progress, "checking the log", p->parts, "files");
	for (size_t done = 0;; fsd_progress_show(p->progress, ++done)) {
		p->is_found |= is_reached(p, p->to_ms);
		a = p->is_found ? NULL : next_part(p);
		if (!a)
			break;
		rv = read_part(p, a);
		for (size_t i = 0; !rv && i < p->part.mark_count; i++)
			rv = look_at_mark(p, p->part.marks[i], a->last);
		if (rv)
			return rv;
		p->next = a->last + 1;
	}
	rv = look_at_idle_mark(p);
	if (rv)
		return rv;
	p->is_found |= is_reached(p, p->to_ms);
	rv = p->is_found ? 0 : ends(p);
	if (moment->kind == FSD_MOMENT_INDEX)
		p->index = moment->index;
	else if (moment->kind == FSD_MOMENT_LAST && p->next > p->index)
		p->index = p->next - 1;
	return rv;
}

/* ---- the data directory -------------------------------------------------------------------------- */

struct target {
	int fd;
	char log[PATH_MAX];
	uint64_t index, term; /* of the base */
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

static int write_base(struct plan *p, struct target *t)
{
	const int dir_fd = source_directory_of(&p->source, p->base);
	char name[FSD_ARCHIVED_NAME_SIZE];
	AUTO_CLOSE const int fd =
		openat(dir_fd, fsd_archived_name(p->base, name), O_RDONLY | O_CLOEXEC);
	struct fsd_tar *tar = fd < 0 ? NULL : fsd_tar_read(fd, p->progress);
	int rv = fd < 0 ? -errno : -EIO;

	if (tar) /* nothing damaged is written */
		rv = fsd_tar_walk(tar, "checking the base", NULL, NULL);
	if (!rv)
		rv = fsd_tar_walk(tar, "unpacking the base", write_member, t);
	if (rv) {
		fsd_complain("%s was not restored", name);
	} else {
		t->index =
			(uint64_t)json_integer_value(json_object_get(fsd_tar_list(tar), "index"));
		t->term = (uint64_t)json_integer_value(json_object_get(fsd_tar_list(tar), "term"));
	}
	fsd_tar_free(tar);
	return rv;
}

static struct rlog_buf *read_manifest(const struct target *t)
{
	struct stat st;
	AUTO_CLOSE const int fd = fsd_name_open_file(t->fd, WREP_FEED_MANIFEST, &st);
	struct rlog_buf *buf = fd < 0 ? NULL : rlog_buf_new((size_t)st.st_size);

	if (!buf || !rlog_read_exact(fd, buf->data, buf->len, 0))
		return buf;
	rlog_buf_unref(buf);
	return NULL;
}

/* Adds the entries of the current part that follow `*last`. */
static int add_entries(const struct plan *p, struct rlog_composing *log, uint64_t *last)
{
	struct rlog_kept entry;
	size_t at = 0;
	int rv;

	while ((rv = wrep_feed_entry(p->part.entries, p->part.bytes, &at, &entry)) > 0) {
		if (entry.index <= *last)
			continue;
		if (entry.index > p->index)
			return 0;
		rv = rlog_compose_add(log, &entry);
		if (rv)
			return rv;
		*last = entry.index;
	}
	return rv;
}

static int write_entries(struct plan *p, struct rlog_composing *log)
{
	uint64_t last = p->base->first;
	const struct fsd_archived *a;
	int rv = 0;

	p->at = 0;
	fsd_progress_begin(p->progress, "unpacking the log", p->index - last, "entries");
	for (p->next = last + 1; !rv && p->next <= p->index; p->next = a->last + 1) {
		a = next_part(p);
		rv = a ? read_part(p, a) : -ENOENT;
		if (!rv)
			rv = add_entries(p, log, &last);
		if (rv)
			break;
		fsd_progress_show(p->progress, last - p->base->first);
	}
	return rv;
}

static int write_log(struct plan *p, const struct target *t)
{
	struct rlog_compose_options options = {.id = FSD_REPLAY_NODE,
					       .cluster_id = 1,
					       .address = FSD_REPLAY_ADDRESS,
					       .index = t->index,
					       .term = t->term,
					       .payload = read_manifest(t)};
	char errmsg[RLOG_ERRMSG_SIZE] = "its manifest cannot be read";
	struct rlog_composing *log = NULL;
	int rv = options.payload && options.index == p->base->first
			 ? rlog_compose(&log, t->log, &options, errmsg)
			 : -EBADMSG;

	if (!rv) {
		int end;

		rv = write_entries(p, log);
		end = rlog_compose_end(log);
		rv = rv ? rv : end;
		snprintf(errmsg, sizeof(errmsg), "%s", strerror(-rv));
	}
	if (rv)
		fsd_complain("cannot build a Raft log from the archive: %s", errmsg);
	rlog_buf_unref(options.payload);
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
	const int rv = fsd_leads_to(e->path, p->only) ? 1 : fsd_tree_remove(e->dir_fd, e->name);

	return rv > 0 ? 0 : rv ? rv : FSD_WALK_SKIP;
}

/* Leaves only p->only in the tree. A link on the way to it would lead out of the tree. */
static int keep_only(struct plan *p, int root_fd, struct fsd_replay *counts)
{
	struct fsd_sink place;
	struct stat st;
	AUTO_CLOSE const int dir_fd = fsd_sink_find(&place, root_fd, p->only, false);
	AUTO_CLOSE const int fd = dir_fd < 0 ? -1 : fsd_name_open_file(dir_fd, place.name, &st);

	if (fd < 0) {
		fsd_complain("the archive has no database or file %s at that moment", p->only);
		return -ENOENT;
	}
	counts->databases = fsd_file_is_database(fd);
	counts->files = !counts->databases;
	return fsd_walk(&(struct fsd_walk){remove_unwanted, .ctx = p, .root = "the archive"},
			root_fd);
}

static int fill(struct plan *p, const struct fsd_staging *staging, struct fsd_restored *out)
{
	struct target t = {.fd = staging->fd};
	struct fsd_replay replay = {.dir = staging->path,
				    .log = t.log,
				    .cluster_id = 1,
				    .first = p->base->first,
				    .last = p->index,
				    .progress = p->progress};
	int rv = mkdirat(t.fd, FSD_STATE_DIR, 0700) ? -errno : 0;

	snprintf(t.log, sizeof(t.log), "%s/%s/%s", staging->path, FSD_STATE_DIR, FSD_LOG_DIR);
	if (!rv)
		rv = write_base(p, &t);
	if (!rv)
		rv = write_log(p, &t);
	if (!rv)
		rv = fsd_replay(&replay);
	if (!rv)
		rv = fsd_tree_remove(t.fd, FSD_STATE_DIR);
	if (!rv && p->only)
		rv = keep_only(p, t.fd, &replay);
	if (rv)
		fsd_complain("nothing was restored");
	*out = (struct fsd_restored){p->index, p->from_ms, replay.databases, replay.files};
	return rv;
}

static int choose(struct plan *p, const struct fsd_restore_request *request)
{
	int rv;

	*p = (struct plan){.moment = &request->moment,
			   .progress = request->progress,
			   .only = request->only};
	rv = source_open(&p->source, &request->from);
	if (!rv)
		rv = list_up_to_moment(p);
	if (!rv && request->may_be_empty && !p->count && !p->source.last_sent.at_ms)
		return -ENODATA;
	return rv ? rv : choose_base(p);
}

static int make_plan(struct plan *p, const struct fsd_restore_request *request)
{
	int rv = choose(p, request);

	if (!rv)
		rv = prefetch(p);
	return rv ? rv : look_at_log(p);
}

static void clear_plan(struct plan *p)
{
	fsd_log_part_clear(&p->part);
	source_close(&p->source);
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

/* A directory that will be refused is refused before any download. */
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
		end = fsd_staging_end(&staging, !rv);
		rv = rv ? rv : end;
	}
	clear_plan(&p);
	return rv;
}

/* ---- the whole archive --------------------------------------------------------------------------- */

/* The base after `base` in the order of the listing, or the first one after NULL. Returns NULL at the end. */
static const struct fsd_archived *next_base(const struct plan *p, const struct fsd_archived *base)
{
	for (const struct fsd_archived *a = base ? base + 1 : p->all; a < p->all + p->count; a++)
		if (a->is_base)
			return a;
	return NULL;
}

static const struct fsd_archived *next_of_cluster(const struct plan *p,
						  const struct fsd_archived *base)
{
	const struct fsd_archived *next = next_base(p, base);

	while (next && next->cluster != base->cluster)
		next = next_base(p, next);
	return next;
}

static int remove_download(void *remote, const char *name)
{
	return fsd_tree_remove(((const struct fsd_remote *)remote)->downloads.fd, name);
}

/* Restores p->moment from p->base. */
static int check_moment(struct plan *p, fsd_inspect_fn *inspect, void *ctx)
{
	struct fsd_restored restored;
	struct fsd_staging staging;
	int rv;

	p->at = 0;
	p->is_found = false;
	rv = prefetch(p);
	if (!rv)
		rv = look_at_log(p);
	if (!rv)
		rv = fsd_staging_begin_temporary(&staging);
	if (rv)
		return rv;
	rv = fill(p, &staging, &restored);
	if (!rv && inspect(ctx, staging.fd, &restored))
		rv = -EUCLEAN;
	fsd_staging_end(&staging, false);
	return rv;
}

/* Continues after a failure, to show which moments remain. */
static int check_bases(struct plan *p, fsd_inspect_fn *inspect, void *ctx)
{
	const struct fsd_moment *last = p->moment;
	char name[FSD_ARCHIVED_NAME_SIZE];
	int rv = 0;

	for (p->base = next_base(p, NULL); p->base; p->base = next_base(p, p->base)) {
		const struct fsd_archived *next = next_of_cluster(p, p->base);
		const struct fsd_moment until = {FSD_MOMENT_INDEX, .index = next ? next->last : 0};

		p->moment = next ? &until : last;
		if (check_moment(p, inspect, ctx)) {
			fsd_complain("%s, or the log after it, has failed the check",
				     fsd_archived_name(p->base, name));
			rv = -EBADMSG;
		}
		p->moment = last;
		if (p->source.has_remote) /* the whole archive may not fit */
			fsd_each_name(p->source.remote.downloads.fd, remove_download,
				      &p->source.remote);
	}
	return rv;
}

int fsd_archive_check(const struct fsd_restore_request *request, fsd_inspect_fn *inspect, void *ctx)
{
	struct plan p;
	int rv = choose(&p, request);

	if (!rv)
		rv = request->moment.kind == FSD_MOMENT_LAST ? check_bases(&p, inspect, ctx)
							     : check_moment(&p, inspect, ctx);
	clear_plan(&p);
	return rv;
}

/* Prints the span from `first` to the entry `reach`. Its end is the latest time that a base, the last part or the idle mark knows. */
static int print_span(struct plan *p, const struct fsd_archived *first, uint64_t reach)
{
	char from[FSD_TIME_SIZE], to[FSD_TIME_SIZE];
	int64_t to_ms = first->at_ms;
	struct fsd_mark idle;
	int rv = source_idle_mark(&p->source, first->cluster, &idle);

	if (idle.index == reach && idle.to_ms > to_ms)
		to_ms = idle.to_ms;
	for (const struct fsd_archived *a = p->all; rv >= 0 && a < p->all + p->count; a++) {
		if (a->cluster != first->cluster || a->last != reach)
			continue;
		if (a->is_base) {
			to_ms = a->at_ms > to_ms ? a->at_ms : to_ms;
			continue;
		}
		rv = read_part(p, a);
		for (size_t i = 0; !rv && i < p->part.mark_count; i++)
			to_ms = p->part.marks[i].to_ms > to_ms ? p->part.marks[i].to_ms : to_ms;
	}
	if (rv >= 0)
		printf("%08" PRIx32 "  %s  %s %12" PRIu64 " %12" PRIu64 "\n", first->cluster,
		       fsd_time_text(first->at_ms, from), fsd_time_text(to_ms, to), first->last,
		       reach);
	return rv < 0 ? rv : 0;
}

/* A base begins a span unless an earlier base reaches the same entry. */
static bool begins_span(const struct plan *p, const struct fsd_archived *base, uint64_t reach)
{
	for (const struct fsd_archived *a = base; a-- > p->all;)
		if (a->is_base && a->cluster == base->cluster && reach_of(p, a) == reach)
			return false;
	return true;
}

int fsd_archive_print_spans(const struct fsd_restore_request *request)
{
	struct plan p;
	int rv = choose(&p, request);
	unsigned spans = 0;

	for (const struct fsd_archived *base = NULL; !rv && (base = next_base(&p, base));) {
		const uint64_t reach = reach_of(&p, base);

		if (!reach || !begins_span(&p, base, reach))
			continue;
		if (!spans++)
			printf("%-8s  %-24s  %-24s %12s %12s\n", "CLUSTER", "FROM", "TO",
			       "FIRST INDEX", "LAST INDEX");
		rv = print_span(&p, base, reach);
	}
	if (!rv && !spans) {
		fsd_complain("the archive lacks the log files that complete its base backups");
		rv = -ENOENT;
	}
	clear_plan(&p);
	return rv;
}

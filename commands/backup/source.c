#include "backup/source.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>
#include "backup/tree/sink.h"
#include "client/cli.h"
#include "feed.h"

#define AWAIT_MS 30000 /* for a running archiver to get past the moment */
#define LOOK_MS 200

/* ---- the listing -------------------------------------------------------------------------------- */

static int cannot_read(const struct fsd_source *s, int rv)
{
	fsd_complain("cannot read %s: %s", s->place.dir, strerror(-rv));
	return rv;
}

static bool has_values_inside(const struct fsd_stamp *stamp)
{
	return stamp->kind == FSD_STAMP_OLD_IDLE || stamp->kind == FSD_STAMP_GAP;
}

static int list_directory(struct fsd_source *s, struct fsd_catalog *c)
{
	const int rv = s->dir_fd < 0 ? 0 : fsd_catalog_add_directory(c, s->dir_fd);

	for (size_t i = 0; i < c->stamp_count; i++)
		if (has_values_inside(&c->stamps[i]))
			fsd_stamp_read(s->dir_fd, &c->stamps[i]);
	return rv ? cannot_read(s, rv) : 0;
}

/* Replaces each uploaded file in the catalog by a stamp. Without a remote, it only shows that its entries exist. */
static int set_aside_sent(struct fsd_source *s, struct fsd_catalog *c)
{
	size_t kept = 0;
	int rv = 0;

	for (size_t i = 0; !rv && i < c->file_count; i++) {
		const struct fsd_stamp sent = {.cluster = c->files[i].cluster,
					       .kind = FSD_STAMP_SENT,
					       .mark.index = c->files[i].last};

		if (c->files[i].is_sent)
			rv = fsd_catalog_add_stamp(c, &sent);
		else
			c->files[kept++] = c->files[i];
	}
	c->file_count = kept;
	return rv ? cannot_read(s, rv) : 0;
}

static int list_remote(struct fsd_source *s, struct fsd_catalog *c)
{
	const size_t local = c->stamp_count;
	const int rv = fsd_remote_list(s->place.list, c);

	for (size_t i = local; !rv && i < c->stamp_count; i++) {
		struct fsd_stamp *stamp = &c->stamps[i];

		if (stamp->kind != FSD_STAMP_OLD_IDLE)
			continue;
		stamp->is_lost = fsd_remote_fetch_stamp(&s->remote, stamp);
		fsd_stamp_read(s->remote.downloads.fd, stamp);
	}
	return rv;
}

/* Fills the catalog from the directory, and then from the remote: a file that the archiver uploads meanwhile is so in at
 * least one listing. A file marked as sent counts if there is a remote, so that a remote which lacks it gives an error
 * instead of an older state. */
static int list(struct fsd_source *s, struct fsd_catalog *c)
{
	int rv = list_directory(s, c);

	if (!rv)
		rv = s->has_remote ? list_remote(s, c) : set_aside_sent(s, c);
	fsd_catalog_sort(c);
	return rv;
}

static bool has_stamp_ahead(const struct fsd_catalog *c)
{
	uint64_t end = 0;

	for (size_t i = 0; i < c->stamp_count; i++) {
		const struct fsd_stamp *stamp = &c->stamps[i];

		if (!i || stamp->cluster != stamp[-1].cluster) {
			size_t count = c->file_count;

			while (count && c->files[count - 1].cluster != stamp->cluster)
				count--;
			end = count ? c->files[count - 1].last : 0;
		}
		if (stamp->mark.index > end)
			return true;
	}
	return false;
}

/* Lists the files again, and keeps the stamps. A running archiver stores an idle mark after the files that it follows, so a
 * mark proves a loss only if it is still ahead of a later listing. */
static int list_files_again(struct fsd_source *s)
{
	struct fsd_catalog later = {0}, earlier = s->catalog;
	const int rv = list(s, &later);

	s->catalog.files = later.files;
	s->catalog.file_count = later.file_count;
	later.files = earlier.files;
	fsd_catalog_clear(&later);
	return rv;
}

/* ---- a running archiver ------------------------------------------------------------------------- */

static bool archiver_runs(const struct fsd_source *s)
{
	if (flock(s->dir_fd, LOCK_SH | LOCK_NB))
		return errno == EWOULDBLOCK;
	flock(s->dir_fd, LOCK_UN);
	return false;
}

/* Does the archive's directory still end before the time `ms`? Times in the future come from a wrong clock, and do not
 * count. */
static bool is_before(struct fsd_source *s, int64_t ms)
{
	struct fsd_catalog c = {0};
	bool is_past = list_directory(s, &c) || !c.file_count;
	const int64_t limit_ms = fsd_time_now_ms() + AWAIT_MS;

	for (size_t i = 0; i < c.file_count; i++)
		is_past |= c.files[i].at_ms >= ms + FSD_VAGUE_MS && c.files[i].at_ms < limit_ms;
	for (size_t i = 0; i < c.stamp_count; i++)
		is_past |= c.stamps[i].mark.to_ms >= ms && c.stamps[i].mark.to_ms < limit_ms;
	fsd_catalog_clear(&c);
	return !is_past;
}

/* Waits, for at most AWAIT_MS, until a running archiver has written what it knows of the time `ms`. */
static void await(struct fsd_source *s, int64_t ms)
{
	const uint64_t until_ms = rlog_clock_ms() + AWAIT_MS;

	if (ms > fsd_time_now_ms() + FSD_VAGUE_MS)
		return;
	while (archiver_runs(s) && is_before(s, ms) && rlog_clock_ms() < until_ms)
		usleep(LOOK_MS * 1000);
}

/* ---- the source --------------------------------------------------------------------------------- */

int fsd_source_open(struct fsd_source *s, const struct fsd_source_place *place, int64_t until_ms)
{
	int rv;

	*s = (struct fsd_source){.dir_fd = -1, .place = *place};
	if (place->dir) {
		s->dir_fd = open(place->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
		if (s->dir_fd < 0)
			return cannot_read(s, -errno);
	}
	rv = place->fetch ? fsd_remote_open(&s->remote, place->fetch) : 0;
	if (rv)
		return rv;
	s->has_remote = place->fetch;
	if (place->dir && until_ms)
		await(s, until_ms);
	rv = list(s, &s->catalog);
	return !rv && has_stamp_ahead(&s->catalog) ? list_files_again(s) : rv;
}

void fsd_source_close(struct fsd_source *s)
{
	if (s->has_remote)
		fsd_remote_close(&s->remote);
	if (s->dir_fd >= 0)
		close(s->dir_fd);
	fsd_catalog_clear(&s->catalog);
	fsd_log_part_clear(&s->part);
}

static bool is_remote(const struct fsd_source *s, const struct fsd_archived *file)
{
	char name[FSD_ARCHIVED_NAME_SIZE];

	return s->has_remote &&
	       (s->dir_fd < 0 || faccessat(s->dir_fd, fsd_archived_name(file, name), F_OK, 0));
}

int fsd_source_prefetch(struct fsd_source *s, struct fsd_archived *files, size_t count,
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

int fsd_source_directory_of(struct fsd_source *s, const struct fsd_archived *file)
{
	int rv;

	if (!is_remote(s, file))
		return s->dir_fd;
	rv = fsd_remote_fetch(&s->remote, file, 1, NULL);
	return rv ? rv : s->remote.downloads.fd;
}

static int remove_download(void *remote, const char *name)
{
	return fsd_tree_remove(((const struct fsd_remote *)remote)->downloads.fd, name);
}

void fsd_source_drop_downloads(struct fsd_source *s)
{
	if (s->has_remote)
		fsd_each_name(s->remote.downloads.fd, remove_download, &s->remote);
}

int fsd_source_read_part(void *source, const struct fsd_archived *file,
			 const struct fsd_log_part **out)
{
	struct fsd_source *s = source;
	const int dir_fd = fsd_source_directory_of(s, file);
	int rv = dir_fd < 0 ? dir_fd : fsd_log_part_read(dir_fd, file, &s->part);
	struct rlog_kept entry, last = {0};
	char name[FSD_ARCHIVED_NAME_SIZE];
	size_t at = 0;

	*out = &s->part;
	if (rv)
		return rv;
	/* An intact file can still be another one than its name says, if it was copied or downloaded wrongly. */
	while ((rv = wrep_feed_entry(s->part.entries, s->part.bytes, &at, &entry)) > 0)
		last = entry;
	if (!rv && last.index == file->last && fsd_archive_hash(&last) == file->last_hash)
		return 0;
	fsd_complain("%s does not hold the entries that its name indicates: replace it with "
		     "another copy",
		     fsd_archived_name(file, name));
	return -EBADMSG;
}

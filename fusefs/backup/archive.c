#include "backup/archive.h"

#include <assert.h>
#include <fcntl.h>
#include <inttypes.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include "backup/tar.h"
#include "client/cli.h"
#include "durable.h"
#include "node/values.h"
#include "scope.h"

#define ENTRIES "entries"
#define IDLE "%08" PRIx32 "-idle.json"
#define GAP "%08" PRIx32 "-gap"
#define IDLE_PART "idle.json" FSD_ARCHIVE_PART

/* ---- times --------------------------------------------------------------------------------------- */

/* `dense`: for names of files. */
static void print_time(int64_t ms, bool dense, char out[FSD_TIME_SIZE])
{
	const time_t seconds = (time_t)(ms / 1000);
	struct tm tm;
	size_t len;

	gmtime_r(&seconds, &tm);
	len = dense ? strftime(out, FSD_TIME_SIZE, "%Y%m%dT%H%M%S", &tm)
		    : strftime(out, FSD_TIME_SIZE, "%Y-%m-%dT%H:%M:%S", &tm);
	snprintf(out + len, FSD_TIME_SIZE - len, ".%03dZ", (int)(ms % 1000));
}

const char *fsd_time_text(int64_t ms, char out[FSD_TIME_SIZE])
{
	print_time(ms, false, out);
	return out;
}

int64_t fsd_time_now_ms(void)
{
	struct timespec now;

	clock_gettime(CLOCK_REALTIME, &now);
	return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* ---- names --------------------------------------------------------------------------------------- */

static uint32_t hash(const void *bytes, size_t len)
{
	unsigned char digest[EVP_MAX_MD_SIZE] = {0};
	uint32_t first;

	EVP_Digest(bytes, len, digest, NULL, EVP_sha256(), NULL);
	memcpy(&first, digest, sizeof(first));
	return first;
}

uint32_t fsd_archive_cluster(uint64_t cluster_id)
{
	return hash(&cluster_id, sizeof(cluster_id));
}

uint32_t fsd_archive_hash(const struct rlog_kept *entry)
{
	return hash(entry->bytes, entry->len) ^ (uint32_t)entry->term;
}

const char *fsd_archived_name(const struct fsd_archived *a, char name[FSD_ARCHIVED_NAME_SIZE])
{
	char when[FSD_TIME_SIZE], last_hash[12] = "";

	print_time(a->at_ms, true, when);
	if (!a->is_base)
		snprintf(last_hash, sizeof(last_hash), "%08" PRIx32 "-", a->last_hash);
	snprintf(name, FSD_ARCHIVED_NAME_SIZE,
		 "%08" PRIx32 "-%s-%012" PRIu64 "-%012" PRIu64 "-%s%s.tar.zst", a->cluster,
		 a->is_base ? "base" : "log", a->first, a->last, last_hash, when);
	return name;
}

bool fsd_archived_parse(const char *text, struct fsd_archived *out)
{
	char kind[8], name[FSD_ARCHIVED_NAME_SIZE];
	struct tm tm = {0};
	int ms, length = 0, more = 0;

	*out = (struct fsd_archived){0};
	if (sscanf(text, "%8" SCNx32 "-%4[a-z]-%" SCNu64 "-%" SCNu64 "-%n", &out->cluster, kind,
		   &out->first, &out->last, &length) != 4 ||
	    !length || out->last > INT64_MAX)
		return false;
	out->is_base = !strcmp(kind, "base");
	if (!out->is_base &&
	    (sscanf(text + length, "%8" SCNx32 "-%n", &out->last_hash, &more) != 1 || !more))
		return false;
	if (sscanf(text + length + more, "%4d%2d%2dT%2d%2d%2d.%3dZ", &tm.tm_year, &tm.tm_mon,
		   &tm.tm_mday, &tm.tm_hour, &tm.tm_min, &tm.tm_sec, &ms) != 7)
		return false;
	tm.tm_year -= 1900;
	tm.tm_mon--;
	out->at_ms = (int64_t)timegm(&tm) * 1000 + ms;
	fsd_archived_name(out, name);
	length = (int)strlen(name);
	if (strncmp(text, name, (size_t)length) != 0)
		return false;
	out->is_sent = !strcmp(text + length, FSD_ARCHIVE_SENT);
	return !text[length] || out->is_sent;
}

static int by_last(const void *left, const void *right)
{
	const struct fsd_archived *a = left, *b = right;

	if (a->last != b->last)
		return a->last < b->last ? -1 : 1;
	if (a->is_base != b->is_base)
		return a->is_base ? 1 : -1;
	return a->at_ms < b->at_ms ? -1 : a->at_ms > b->at_ms;
}

void fsd_archive_sort(struct fsd_archived *files, size_t count)
{
	if (count)
		qsort(files, count, sizeof(*files), by_last);
}

int fsd_archive_append(struct fsd_archived **all, size_t *count, const struct fsd_archived *file)
{
	if (!(*count & (*count + 1))) { /* the array has room for 0, 1, 3, 7, ... */
		struct fsd_archived *more = reallocarray(*all, 2 * *count + 1, sizeof(*more));

		if (!more)
			return -ENOMEM;
		*all = more;
	}
	(*all)[(*count)++] = *file;
	return 0;
}

struct found {
	struct fsd_archived *all;
	size_t count;
};

static int note_name(void *ctx, const char *name)
{
	struct found *found = ctx;
	struct fsd_archived file;

	return fsd_archived_parse(name, &file)
		       ? fsd_archive_append(&found->all, &found->count, &file)
		       : 0;
}

int fsd_archive_list(int dir_fd, struct fsd_archived **out, size_t *count)
{
	struct found found = {0};
	const int rv = fsd_each_name(dir_fd, note_name, &found);

	if (rv) {
		free(found.all);
		return rv;
	}
	fsd_archive_sort(found.all, found.count);
	*out = found.all;
	*count = found.count;
	return 0;
}

static int bases_first(const void *left, const void *right)
{
	const struct fsd_archived *a = left, *b = right;

	return a->is_base != b->is_base ? b->is_base - a->is_base : by_last(a, b);
}

/* Nothing before the newest base that is old enough is needed. */
size_t fsd_archive_expired(struct fsd_archived *all, size_t count, uint32_t cluster,
			   int64_t since_ms)
{
	struct fsd_archived oldest = {0};
	size_t expired = 0;

	for (size_t i = 0; i < count; i++)
		if (all[i].is_base && all[i].cluster == cluster && all[i].at_ms <= since_ms)
			oldest = all[i];
	for (size_t i = 0; i < count && oldest.is_base; i++)
		if (all[i].cluster == cluster &&
		    all[i].last < (all[i].is_base ? oldest.last : oldest.first + 1))
			all[expired++] = all[i];
	if (expired)
		qsort(all, expired, sizeof(*all), bases_first);
	return expired;
}

void fsd_archive_remove_old(int dir_fd, uint32_t cluster, int64_t since_ms)
{
	AUTO_FREE struct fsd_archived *all = NULL;
	char name[FSD_ARCHIVED_NAME_SIZE];
	size_t count;

	if (fsd_archive_list(dir_fd, &all, &count))
		return;
	count = fsd_archive_expired(all, count, cluster, since_ms);
	for (size_t i = 0; i < count; i++)
		unlinkat(dir_fd, fsd_archived_name(&all[i], name), 0);
}

int fsd_archive_set_gap(int dir_fd, uint32_t cluster, bool has_gap)
{
	char name[FSD_ARCHIVED_NAME_SIZE];
	int fd;

	snprintf(name, sizeof(name), GAP, cluster);
	if (!has_gap)
		return unlinkat(dir_fd, name, 0) && errno != ENOENT ? -errno : 0;
	fd = rlog_draft_open(dir_fd, name);
	return fd < 0 ? fd : close(fd) ? -errno : 0;
}

bool fsd_archive_has_gap(int dir_fd, uint32_t cluster)
{
	char name[FSD_ARCHIVED_NAME_SIZE];

	snprintf(name, sizeof(name), GAP, cluster);
	return !faccessat(dir_fd, name, F_OK, 0);
}

bool fsd_archive_has_gap_since(int dir_fd, uint32_t cluster, int64_t since_ms)
{
	char name[FSD_ARCHIVED_NAME_SIZE];
	struct stat st;

	snprintf(name, sizeof(name), GAP, cluster);
	return dir_fd >= 0 && !fstatat(dir_fd, name, &st, 0) &&
	       (int64_t)st.st_mtim.tv_sec * 1000 + st.st_mtim.tv_nsec / 1000000 >= since_ms;
}

/* ---- files --------------------------------------------------------------------------------------- */

/* There is one writer (archiver.c), so it overwrites what an earlier one left. */
static const char *part_name(const struct fsd_archived *a)
{
	return a->is_base ? "base.tar.zst" FSD_ARCHIVE_PART : "log.tar.zst" FSD_ARCHIVE_PART;
}

int fsd_archive_begin(int dir_fd, const struct fsd_archived *a)
{
	return rlog_draft_open(dir_fd, part_name(a));
}

int fsd_archive_end(int dir_fd, const struct fsd_archived *a, int fd, int result)
{
	char name[FSD_ARCHIVED_NAME_SIZE];

	return rlog_draft_finish(dir_fd, part_name(a), fsd_archived_name(a, name), fd, result);
}

/* ---- a part of the log --------------------------------------------------------------------------- */

#define ROOM_STEP_BYTES (8u << 20)

int fsd_log_part_add_mark(struct fsd_log_part *part, const struct fsd_mark *mark)
{
	struct fsd_mark *last = part->mark_count ? &part->marks[part->mark_count - 1] : NULL;
	struct fsd_mark *more;

	if (last && last->index >= mark->index) {
		if (mark->to_ms)
			last->to_ms = mark->to_ms;
		return 0;
	}
	assert(part->mark_count <= part->mark_room);
	if (!part->marks || part->mark_count == part->mark_room) {
		more = reallocarray(part->marks, 2 * part->mark_room + 64, sizeof(*more));
		if (!more)
			return -ENOMEM;
		part->mark_room = 2 * part->mark_room + 64;
		part->marks = more;
	}
	part->marks[part->mark_count++] = *mark;
	return 0;
}

int fsd_log_part_add_entries(struct fsd_log_part *part, const uint8_t *entries, size_t bytes)
{
	uint8_t *more;

	assert(part->bytes <= part->room);
	if (part->room - part->bytes < bytes) {
		more = realloc(part->entries, part->bytes + bytes + ROOM_STEP_BYTES);
		if (!more)
			return -ENOMEM;
		part->room = part->bytes + bytes + ROOM_STEP_BYTES;
		part->entries = more;
	}
	if (bytes)
		memcpy(part->entries + part->bytes, entries, bytes);
	part->bytes += bytes;
	return 0;
}

void fsd_log_part_clear(struct fsd_log_part *part)
{
	free(part->entries);
	free(part->marks);
	*part = (struct fsd_log_part){0};
}

static json_t *mark_json(const struct fsd_mark *mark)
{
	return json_pack("[I, I, I]", (json_int_t)mark->index, (json_int_t)mark->from_ms,
			 (json_int_t)mark->to_ms);
}

static bool read_mark(json_t *json, struct fsd_mark *out)
{
	json_int_t index, from, to;

	if (!json || json_unpack(json, "[I, I, I]", &index, &from, &to))
		return false;
	*out = (struct fsd_mark){(uint64_t)index, from, to};
	return true;
}

static json_t *marks_json(const struct fsd_log_part *part)
{
	json_t *marks = json_array();

	for (size_t i = 0; i < part->mark_count; i++)
		json_array_append_new(marks, mark_json(&part->marks[i]));
	return marks;
}

int fsd_log_part_write(int dir_fd, const struct fsd_archived *a, const struct fsd_log_part *part)
{
	const struct fsd_entry entries = {.path = ENTRIES,
					  .st = {.st_mode = S_IFREG | 0600,
						 .st_size = (off_t)part->bytes,
						 .st_mtime = (time_t)(a->at_ms / 1000)}};
	char name[FSD_ARCHIVED_NAME_SIZE];
	int rv, fd = fsd_archive_begin(dir_fd, a);
	struct fsd_tar *tar;

	assert(!a->is_base && part->bytes);
	if (fd < 0)
		return fd;
	tar = fsd_tar_write(fd, fsd_archived_name(a, name));
	rv = tar ? fsd_tar_add(tar, &entries) : -EIO;
	if (!rv)
		rv = fsd_tar_put(tar, part->entries, part->bytes);
	if (!rv)
		rv = fsd_tar_finish(tar, json_pack("{s:o}", "marks", marks_json(part)));
	fsd_tar_free(tar);
	return fsd_archive_end(dir_fd, a, fd, rv);
}

static int read_entries(void *part, struct fsd_entry *e)
{
	const void *bytes;
	ssize_t len = 0;
	int rv = 0;

	while (!rv && !strcmp(e->path, ENTRIES) && (len = e->read(e, &bytes)) > 0)
		rv = fsd_log_part_add_entries(part, bytes, (size_t)len);
	return len < 0 ? (int)len : rv;
}

static int read_marks(const json_t *marks, struct fsd_log_part *part)
{
	const size_t count = json_array_size(marks);
	struct fsd_mark *more = realloc(part->marks, (count + 1) * sizeof(*more));
	json_t *mark;
	size_t i;

	if (!more)
		return -ENOMEM;
	part->marks = more;
	part->mark_room = count + 1;
	part->mark_count = count;
	json_array_foreach(marks, i, mark)
	{
		if (!read_mark(mark, &more[i]))
			return -EBADMSG;
	}
	return 0;
}

int fsd_log_part_read(int dir_fd, const struct fsd_archived *a, struct fsd_log_part *part)
{
	char name[FSD_ARCHIVED_NAME_SIZE];
	AUTO_CLOSE const int fd = openat(dir_fd, fsd_archived_name(a, name), O_RDONLY | O_CLOEXEC);
	struct fsd_tar *tar = fd < 0 ? NULL : fsd_tar_read(fd, NULL);
	int rv = fd < 0 ? -errno : -EIO;

	assert(!a->is_base);
	part->bytes = part->mark_count = 0;
	if (tar)
		rv = fsd_tar_walk(tar, NULL, read_entries, part);
	if (!rv)
		rv = read_marks(json_object_get(fsd_tar_list(tar), "marks"), part);
	if (rv)
		fsd_complain("%s cannot be used%s%s: replace it with another copy", name,
			     fd < 0 ? ": " : "", fd < 0 ? strerror(-rv) : "");
	fsd_tar_free(tar);
	return rv;
}

/* ---- the idle mark ------------------------------------------------------------------------------- */

const char *fsd_idle_mark_name(uint32_t cluster, char name[FSD_ARCHIVED_NAME_SIZE])
{
	snprintf(name, FSD_ARCHIVED_NAME_SIZE, IDLE, cluster);
	return name;
}

int fsd_idle_mark_write(int dir_fd, uint32_t cluster, const struct fsd_mark *mark)
{
	json_auto_t *json = json_pack("{s:o}", "mark", mark_json(mark));
	char name[FSD_ARCHIVED_NAME_SIZE];
	int rv = 0, fd = rlog_draft_open(dir_fd, IDLE_PART);

	if (fd < 0)
		return fd;
	errno = ENOMEM;
	if (!json || json_dumpfd(json, fd, 0))
		rv = -errno;
	if (close(fd) && !rv)
		rv = -errno;
	fsd_idle_mark_name(cluster, name);
	if (!rv && renameat(dir_fd, IDLE_PART, dir_fd, name))
		rv = -errno;
	if (rv)
		unlinkat(dir_fd, IDLE_PART, 0);
	return rv;
}

bool fsd_idle_mark_read(int dir_fd, uint32_t cluster, struct fsd_mark *mark)
{
	char name[FSD_ARCHIVED_NAME_SIZE];
	AUTO_CLOSE const int fd = openat(dir_fd, fsd_idle_mark_name(cluster, name),
					 O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	json_auto_t *json = fd < 0 ? NULL : json_loadfd(fd, 0, NULL);

	return read_mark(json_object_get(json, "mark"), mark);
}

#include "backup/archive/archive.h"

#include <assert.h>
#include <fcntl.h>
#include <inttypes.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include "array.h"
#include "backup/tree/tar.h"
#include "base/json.h"
#include "base/open_files.h"
#include "base/values.h"
#include "client/cli.h"
#include "durable.h"
#include "scope.h"
#include "whole.h"

#define ENTRIES "entries"
#define JSON_PART "json" FSD_ARCHIVE_PART

/* ---- times --------------------------------------------------------------------------------------- */

/* Formats a time of day; with `dense`, as the names of files have it. */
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
	return (int64_t)rlog_clock_wall_ms();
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

int fsd_archived_compare(const void *left, const void *right)
{
	char one[FSD_ARCHIVED_NAME_SIZE], other[FSD_ARCHIVED_NAME_SIZE];
	const struct fsd_archived *a = left, *b = right;

	if (a->last != b->last)
		return a->last < b->last ? -1 : 1;
	if (a->is_base != b->is_base)
		return a->is_base ? 1 : -1;
	return strcmp(fsd_archived_name(a, one), fsd_archived_name(b, other));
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
	if (found.count)
		qsort(found.all, found.count, sizeof(*found.all), fsd_archived_compare);
	*out = found.all;
	*count = found.count;
	return 0;
}

/* ---- files --------------------------------------------------------------------------------------- */

/* The name of a file while it is written. There is one writer (archiver.c), so it overwrites what an earlier one left. */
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

	if (!last || last->index < mark->index || last->run != mark->run)
		return fsd_log_part_append_mark(part, mark);
	if (mark->to_ms) {
		last->to_ms = mark->to_ms;
		last->seen_ms = mark->seen_ms;
	}
	return 0;
}

int fsd_log_part_append_mark(struct fsd_log_part *part, const struct fsd_mark *mark)
{
	if (rlog_array_reserve(&part->marks, &part->mark_room, part->mark_count + 1,
			       sizeof(*part->marks)))
		return -ENOMEM;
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

struct fsd_mark fsd_log_part_last_state(const struct fsd_log_part *part, uint64_t index)
{
	struct fsd_mark state = {.index = index};

	for (size_t i = part->mark_count; i-- && part->marks[i].index >= index;) {
		if (state.from_ms && part->marks[i].run != state.run)
			break;
		state.run = part->marks[i].run;
		state.from_ms = part->marks[i].from_ms;
		state.seen_ms = state.to_ms ? state.seen_ms : part->marks[i].seen_ms;
		state.to_ms = state.to_ms ? state.to_ms : part->marks[i].to_ms;
	}
	return state;
}

void fsd_log_part_clear(struct fsd_log_part *part)
{
	free(part->entries);
	free(part->marks);
	*part = (struct fsd_log_part){0};
}

static json_t *mark_json(const struct fsd_mark *mark)
{
	return json_pack("[I, I, I, o*]", (json_int_t)mark->index, (json_int_t)mark->from_ms,
			 (json_int_t)mark->to_ms, mark->run ? fsd_number_json(mark->run) : NULL);
}

static bool read_mark(json_t *json, struct fsd_mark *out)
{
	json_int_t index, from, to;

	if (!json || json_unpack(json, "[I, I, I]", &index, &from, &to) || index < 0 || from < 0 ||
	    to < 0)
		return false;
	*out = (struct fsd_mark){(uint64_t)index, from, to, fsd_number_of(json_array_get(json, 3)),
				 0};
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
	json_t *mark;
	size_t i;

	if (rlog_array_reserve(&part->marks, &part->mark_room, count + 1, sizeof(*part->marks)))
		return -ENOMEM;
	part->mark_count = count;
	json_array_foreach(marks, i, mark)
	{
		if (!read_mark(mark, &part->marks[i]))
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

/* ---- small files --------------------------------------------------------------------------------- */

int fsd_archive_write_json(int dir_fd, const char *name, const json_t *json, bool is_durable)
{
	AUTO_FREE char *text = json_dumps(json, 0);
	const int fd = text ? rlog_draft_open(dir_fd, JSON_PART) : -ENOMEM;
	int rv;

	if (fd < 0)
		return fd;
	rv = rlog_write_all(fd, text, strlen(text), 0);
	if (rv || is_durable)
		return rlog_draft_finish(dir_fd, JSON_PART, name, fd, rv);
	return close(fd) || renameat(dir_fd, JSON_PART, dir_fd, name) ? -errno : 0;
}

json_t *fsd_archive_read_json(int dir_fd, const char *name)
{
	AUTO_CLOSE const int fd = openat(dir_fd, name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);

	return fd < 0 ? NULL : json_loadfd(fd, 0, NULL);
}

/* Names this machine's monotonic clock. Returns a new string, or NULL without /proc. */
static json_t *boot_json(void)
{
	char id[FSD_BOOT_ID_SIZE];

	return fsd_boot_id(id) ? json_stringn(id, strcspn(id, "\n")) : NULL;
}

uint64_t fsd_stamp_seen_ms(int dir_fd, const struct fsd_stamp *stamp)
{
	char name[FSD_ARCHIVED_NAME_SIZE];
	json_auto_t *json = fsd_archive_read_json(dir_fd, fsd_stamp_name(stamp, name));
	json_auto_t *boot = boot_json();
	const uint64_t ms = fsd_number_at(json, "seen_ms");

	return json_equal(boot, json_object_get(json, "boot")) && ms <= rlog_clock_ms() ? ms : 0;
}

int fsd_stamp_write(int dir_fd, const struct fsd_stamp *stamp)
{
	json_auto_t *json =
		json_pack("{s:o, s:o, s:o*}", "mark", mark_json(&stamp->mark), "seen_ms",
			  fsd_number_json(stamp->mark.seen_ms), "boot", boot_json());
	char name[FSD_ARCHIVED_NAME_SIZE];

	return fsd_archive_write_json(dir_fd, fsd_stamp_name(stamp, name), json,
				      stamp->kind != FSD_STAMP_IDLE);
}

bool fsd_stamp_read(int dir_fd, struct fsd_stamp *stamp)
{
	char name[FSD_ARCHIVED_NAME_SIZE];
	json_auto_t *json = fsd_archive_read_json(dir_fd, fsd_stamp_name(stamp, name));
	struct stat st;

	if (read_mark(json_object_get(json, "mark"), &stamp->mark)) {
		stamp->serial = (uint64_t)stamp->mark.to_ms;
		return true;
	}
	if (stamp->kind != FSD_STAMP_GAP || fstatat(dir_fd, name, &st, 0))
		return false;
	stamp->mark.from_ms = (int64_t)st.st_mtim.tv_sec * 1000 + st.st_mtim.tv_nsec / 1000000;
	return true;
}

uint64_t fsd_stamp_gap_index(int dir_fd, uint32_t cluster)
{
	struct fsd_stamp gap = {.cluster = cluster, .kind = FSD_STAMP_GAP};

	return fsd_stamp_read(dir_fd, &gap) ? gap.mark.index : 0;
}

void fsd_stamp_remove(int dir_fd, const struct fsd_stamp *stamp)
{
	char name[FSD_ARCHIVED_NAME_SIZE];

	unlinkat(dir_fd, fsd_stamp_name(stamp, name), 0);
}

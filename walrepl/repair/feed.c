/* The archive's side of a stream from the daemon (wire.h).
 *
 * A base is what a node that fetches would get (fetch.c): the snapshot's manifest, and every page as newly committed as it
 * is when its turn comes. Here the pages go to whoever archives them, with their hashes behind them, in the form of a data
 * directory. Why that gives the right databases is said there: applying what the log has between the snapshot and the
 * entry that is named at the end makes every page right, and the proof is the same, at the next start on these files.
 *
 * A file that the daemon cannot repair is omitted. It stays in the manifest, so that start finds it lost, as this node has.
 */
#include "feed.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "array.h"
#include "base/attr.h"
#include "bytes.h"
#include "pages/pagesum.h"
#include "record/entry.h"
#include "record/manifest.h"
#include "repair/wire.h"
#include "sqlite/formats.h"

enum stage { STAGE_DIRS, STAGE_FILES, STAGE_HASHES, STAGE_END };

struct wrep_feed {
	struct wrep_wire stream;
	struct wrep_manifest m;
	struct wrep_feed_base *base; /* the caller's */
	enum stage stage;
	size_t at; /* in the manifest's directories, then databases: the next */
	struct wrep_feed_omission *omitted;
	size_t omitted_room;
	bool is_for_copy;
	bool (*skips)(void *ctx, const char *path); /* or NULL */
	void *ctx;
	uint64_t *kept; /* with `skips`: the IDs of the other files and directories */
	size_t kept_count;
	bool needs_skipped; /* their names and versions may decide about a kept file */

	/* The file that is read. */
	struct wrep_manifest_db *d;
	uint64_t *theirs,
		*hash; /* hashes that were told, of pages [first, first + count), and of what came */
	uint32_t first, count;
	uint32_t next;	    /* the page that is to come */
	uint64_t left;	    /* bytes */
	bool is_superseded; /* it was removed, omitted, or got another page size, while it was read */
	uint8_t *pages;
	uint8_t question[WREP_STREAM_PAGES_HEAD + WREP_STREAM_PAGES_BYTES / 512 * 4];

	/* Or what is in memory. */
	const uint8_t *content;
	struct rlog_buf *manifest;
	char path[64];

	char refusal[128];
};

static bool never(void *arg)
{
	(void)arg;
	return false;
}

struct wrep_feed *wrep_feed_new(int fd)
{
	struct wrep_feed *f = calloc(1, sizeof *f);

	if (f)
		f->pages = malloc(WREP_STREAM_PAGES_BYTES);
	if (!f || !f->pages) {
		free(f);
		close(fd);
		return NULL;
	}
	wrep_wire_init(&f->stream, fd, never, NULL);
	return f;
}

void wrep_feed_free(struct wrep_feed *f)
{
	if (!f)
		return;
	close(f->stream.fd);
	wrep_wire_clear(&f->stream);
	wrep_manifest_clear(&f->m);
	rlog_buf_unref(f->manifest);
	free(f->omitted);
	free(f->kept);
	free(f->theirs);
	free(f->hash);
	free(f->pages);
	free(f);
}

const char *wrep_feed_refusal(const struct wrep_feed *f)
{
	return f->refusal;
}

bool wrep_feed_came_too_early(const struct wrep_feed *f)
{
	return !strcmp(f->refusal, WREP_REFUSAL_NOT_READY);
}

static int ask(struct wrep_feed *f, enum wrep_wire_type type, size_t len,
	       enum wrep_wire_type answer)
{
	int rc = wrep_wire_send(&f->stream, type, f->question, len);

	if (!rc)
		rc = wrep_wire_receive(&f->stream);
	if (rc || f->stream.type == answer)
		return rc;
	switch (f->stream.type) {
	case WREP_STREAM_GONE:
		return -ENOENT;
	case WREP_STREAM_DAMAGED:
		return -EUCLEAN;
	case WREP_STREAM_REFUSED:
		if (f->stream.len == strlen(WREP_REFUSAL_IN_REPAIR) &&
		    !memcmp(f->stream.body, WREP_REFUSAL_IN_REPAIR, f->stream.len))
			return -EINPROGRESS;
		snprintf(f->refusal, sizeof f->refusal, "%.*s", (int)f->stream.len,
			 (const char *)f->stream.body);
		return -EAGAIN;
	case WREP_STREAM_CHANGED:
		return -ESTALE;
	default:
		return -EBADMSG;
	}
}

/* ---- skipped files ------------------------------------------------------------------------------- */

static bool is_skipped(const struct wrep_feed *f, const char *path)
{
	return f->skips && f->skips(f->ctx, path);
}

static bool is_kept(const struct wrep_feed *f, uint64_t id)
{
	for (size_t i = 0; i < f->kept_count; i++)
		if (f->kept[i] == id)
			return true;
	return false;
}

static int list_kept(struct wrep_feed *f)
{
	const struct wrep_manifest *m = &f->m;

	f->kept = calloc(m->count + m->dir_count + 1, sizeof *f->kept);
	if (!f->kept)
		return -ENOMEM;
	for (size_t i = 0; i < m->dir_count; i++)
		if (!is_skipped(f, m->dirs[i].path))
			f->kept[f->kept_count++] = m->dirs[i].id;
	for (size_t i = 0; i < m->count; i++)
		if (!is_skipped(f, m->dbs[i].name))
			f->kept[f->kept_count++] = m->dbs[i].id;
	for (size_t i = 0; i < m->count; i++)
		if (m->dbs[i].is_hard_link)
			f->needs_skipped |= is_kept(f, m->dbs[i].id) != is_kept(f, m->dbs[i].link_to);
	return 0;
}

/* Does the entry change a kept name, or commit to kept and other databases at once? The effect of any other entry on a kept file
 * depends only on kept files (state/state.c). */
static bool ties_to_skipped(const struct wrep_feed *f, const struct rlog_buf *buf)
{
	struct wrep_entry e;
	bool has[2] = {false, false};

	if (wrep_entry_decode(buf, &e))
		return true;
	switch (e.type) {
	case WREP_ENTRY_CREATE:
	case WREP_ENTRY_MKDIR:
		return !is_skipped(f, e.name) || is_kept(f, e.link_to);
	case WREP_ENTRY_RENAME:
		return !is_skipped(f, e.name) || is_kept(f, e.db_id);
	case WREP_ENTRY_UNLINK:
	case WREP_ENTRY_RMDIR:
		return is_kept(f, e.db_id);
	case WREP_ENTRY_GROUP:
		for (size_t at = 0; wrep_entry_member(buf, &at, &e);)
			has[is_kept(f, e.db_id)] = true;
		return has[false] && has[true];
	default:
		return false;
	}
}

static void watch_entries(struct wrep_feed *f, const struct wrep_feed_log *log)
{
	struct rlog_kept entry;
	size_t at = 0;

	while (!f->needs_skipped && wrep_feed_entry(log->entries, log->bytes, &at, &entry) > 0) {
		struct rlog_buf *buf = rlog_buf_new(entry.len);

		if (buf)
			memcpy(buf->data, entry.bytes, entry.len);
		f->needs_skipped = !buf || ties_to_skipped(f, buf);
		rlog_buf_unref(buf);
	}
}

/* Moves the kept ones of the `count` items to the front, in their order, and makes `count` their number. */
#define KEEP(f, items, count)                                                 \
	do {                                                                  \
		size_t kept = 0;                                              \
                                                                              \
		for (size_t i = 0; i < (count); i++) {                        \
			const typeof(*(items)) item = (items)[i];             \
                                                                              \
			if (item.id != WREP_SETTINGS_ID && !is_kept(f, item.id)) \
				continue;                                     \
			(items)[i] = (items)[kept];                           \
			(items)[kept++] = item;                               \
		}                                                             \
		(count) = kept;                                               \
	} while (0)

/* ---- the log ------------------------------------------------------------------------------------- */

int wrep_feed_log(struct wrep_feed *f, uint64_t first, unsigned wait_ms, struct wrep_feed_log *out)
{
	const uint8_t *b;
	int rc;

	rlog_put64(f->question, first);
	rlog_put32(f->question + 8, wait_ms);
	rc = ask(f, WREP_STREAM_LOG, 12, WREP_STREAM_LOG);
	if (!rc && f->stream.len < WREP_STREAM_LOG_HEAD)
		rc = -EBADMSG;
	if (rc)
		return rc;
	b = f->stream.body;
	*out = (struct wrep_feed_log){.next = rlog_get64(b),
				      .committed = rlog_get64(b + 8),
				      .before_ms = (int64_t)rlog_get64(b + 16),
				      .after_ms = (int64_t)rlog_get64(b + 24),
				      .entries = b + WREP_STREAM_LOG_HEAD,
				      .bytes = f->stream.len - WREP_STREAM_LOG_HEAD};
	if (f->kept)
		watch_entries(f, out);
	return 0;
}

int wrep_feed_entry(const uint8_t *entries, size_t bytes, size_t *at, struct rlog_kept *out)
{
	const uint8_t *e = entries + *at;
	size_t left = bytes - *at, padded;

	if (!left)
		return 0;
	if (left < WREP_STREAM_ENTRY_HEAD)
		return -EBADMSG;
	out->index = rlog_get64(e);
	out->term = rlog_get64(e + 8);
	out->len = rlog_get32(e + 16);
	out->bytes = e + WREP_STREAM_ENTRY_HEAD;
	padded = (out->len + 7) / 8 * 8;
	if (left - WREP_STREAM_ENTRY_HEAD < padded)
		return -EBADMSG;
	*at += WREP_STREAM_ENTRY_HEAD + padded;
	return 1;
}

/* ---- a base -------------------------------------------------------------------------------------- */

void wrep_feed_for_copy(struct wrep_feed *f, bool (*skips)(void *ctx, const char *path), void *ctx)
{
	f->is_for_copy = true;
	f->skips = skips;
	f->ctx = ctx;
}

int wrep_feed_begin(struct wrep_feed *f, uint64_t cluster_id, struct wrep_feed_base *out)
{
	struct rlog_buf *image = NULL, *payload = NULL;
	int rc;

	*out = (struct wrep_feed_base){0};
	f->base = out;
	rlog_put64(f->question, f->is_for_copy ? WREP_STREAM_WITH_BACKLOGS : 0);
	rc = ask(f, WREP_STREAM_OPEN, 8, WREP_STREAM_IMAGE);
	if (!rc) {
		image = rlog_buf_new(f->stream.len);
		rc = image ? 0 : -ENOMEM;
	}
	if (!rc) {
		memcpy(image->data, f->stream.body, f->stream.len);
		rc = rlog_image_read(image, cluster_id, &out->index, &out->term, &payload);
	}
	if (!rc)
		rc = wrep_manifest_decode(payload, &f->m);
	if (!rc && !f->m.names_index)
		f->m.names_index = out->index; /* of an earlier version */
	if (!rc && f->skips)
		rc = list_kept(f);
	rlog_buf_unref(payload);
	rlog_buf_unref(image);
	return rc;
}

static void tell_directory(const struct wrep_manifest_dir *d, struct wrep_feed_item *out)
{
	out->path = d->path;
	out->st = (struct stat){.st_mode = S_IFDIR | d->mode,
				.st_uid = d->uid,
				.st_gid = d->gid,
				.st_mtim = wrep_attr_time(d->mtime_ns, false)};
}

static int ask_sums(struct wrep_feed *f, uint64_t id, uint32_t first)
{
	rlog_put64(f->question, id);
	rlog_put32(f->question + 8, first);
	return ask(f, WREP_STREAM_SUMS, 12, WREP_STREAM_SUMS);
}

int wrep_feed_would_omit(struct wrep_feed *f, uint64_t id)
{
	const int rc = ask_sums(f, id, WREP_STREAM_ATTRIBUTES);

	return rc == -EUCLEAN || rc == -EINPROGRESS ? 1 : rc == -ENOENT ? 0 : rc;
}

/* Adds the file that is read to the omitted ones. Returns -EUCLEAN, or -ENOMEM. */
static int omit(struct wrep_feed *f)
{
	if (rlog_array_reserve(&f->omitted, &f->omitted_room, f->base->omitted_count + 1,
			       sizeof *f->omitted))
		return -ENOMEM;
	f->omitted[f->base->omitted_count++] = (struct wrep_feed_omission){f->d->id, f->d->name};
	f->base->omitted = f->omitted;
	return -EUCLEAN;
}

/* Gets the hashes of the pages from f->next on. -EUCLEAN: the file is omitted. */
static int ask_hashes(struct wrep_feed *f)
{
	uint64_t *hashes;
	size_t bytes;
	const int rc = ask_sums(f, f->d->id, f->next);

	if (rc)
		return rc == -EUCLEAN ? omit(f) : rc;
	if (f->stream.len < WREP_STREAM_SUMS_HEAD || f->stream.len % 8)
		return -EBADMSG;
	bytes = f->stream.len - WREP_STREAM_SUMS_HEAD;
	hashes = realloc(f->theirs, bytes + 8);
	if (!hashes)
		return -ENOMEM;
	memcpy(hashes, f->stream.body + WREP_STREAM_SUMS_HEAD, bytes);
	f->theirs = hashes;
	f->first = f->next;
	f->count = (uint32_t)(bytes / 8);
	return 0;
}

static bool is_odd(const struct wrep_manifest_db *d)
{
	if (!d->page_count)
		return d->tail;
	return !wrep_page_size_valid(d->page_size) || d->tail >= d->page_size ||
	       (d->plain && d->page_size != WREP_PLAIN_PAGE_BYTES);
}

/* What it is by now; of this size it stays here, though it may not there: the log says what came of it. */
static int begin_file(struct wrep_feed *f, struct wrep_feed_item *out)
{
	struct wrep_manifest_db *d = f->d;
	const uint8_t *b;
	int64_t mtime_ns;
	int rc;

	f->next = 1;
	f->is_superseded = false;
	rc = ask_hashes(f);
	if (rc)
		return rc;
	b = f->stream.body;
	d->page_size = rlog_get32(b);
	d->page_count = rlog_get32(b + 4);
	d->tail = rlog_get16(b + 20);
	d->plain = rlog_get16(b + 22);
	if (is_odd(d) || f->count > d->page_count)
		return -EBADMSG;
	free(f->hash);
	f->hash = calloc((size_t)d->page_count + 1, sizeof *f->hash);
	if (!f->hash)
		return -ENOMEM;
	f->left = wrep_manifest_file_bytes(d);
	mtime_ns = (int64_t)rlog_get64(b + 24);
	out->path = d->name;
	out->st = (struct stat){.st_mode = S_IFREG | (rlog_get32(b + 8) & 07777),
				.st_uid = rlog_get32(b + 12),
				.st_gid = rlog_get32(b + 16),
				.st_size = (off_t)f->left,
				.st_mtim = wrep_attr_time(mtime_ns, false)};
	return 1;
}

/* Fetch those of the `count` pages from f->next on that were ever written. The others are zeros. */
static int fetch_pages(struct wrep_feed *f, uint32_t count)
{
	const uint32_t size = f->d->page_size;
	uint32_t wanted = 0;
	int rc;

	memset(f->pages, 0, (size_t)count * size);
	for (uint32_t i = 0; i < count; i++)
		if (f->theirs[f->next + i - f->first])
			rlog_put32(f->question + WREP_STREAM_PAGES_HEAD + (size_t)wanted++ * 4,
				   f->next + i);
	if (!wanted)
		return 0;
	rlog_put64(f->question, f->d->id);
	rlog_put32(f->question + 8, size);
	rlog_put32(f->question + 12, 0);
	rc = ask(f, WREP_STREAM_PAGES, WREP_STREAM_PAGES_HEAD + (size_t)wanted * 4,
		 WREP_STREAM_PAGES);
	if (!rc && f->stream.len != (size_t)wanted * size)
		rc = -EBADMSG;
	for (uint32_t i = 0; i < wanted && !rc; i++) {
		const uint8_t *page = f->stream.body + (size_t)i * size;
		uint32_t pgno = rlog_get32(f->question + WREP_STREAM_PAGES_HEAD + (size_t)i * 4);

		memcpy(f->pages + (size_t)(pgno - f->next) * size, page, size);
		/* The backlog may replace the page, and has no hashes. */
		f->hash[pgno - 1] = f->d->backlog ? f->theirs[pgno - f->first]
						  : wrep_page_hash(pgno, page, size);
	}
	return rc;
}

/* The log up to `until` removes such a file, or writes all of its pages again. So the rest of it may be zeros. An omitted
 * file gets zeros too, which fail its checksum. */
static int note_superseded(struct wrep_feed *f, int rc)
{
	if (rc != -ENOENT && rc != -ESTALE && rc != -EUCLEAN)
		return rc;
	f->is_superseded = true;
	f->count = 0;
	return 0;
}

static int read_pages(struct wrep_feed *f, const void **bytes, size_t *len)
{
	const struct wrep_manifest_db *d = f->d;
	uint32_t count = WREP_STREAM_PAGES_BYTES / d->page_size;
	uint32_t there = d->page_count - f->next + 1;
	int rc = 0;

	if (!f->is_superseded && f->next >= f->first + f->count) {
		rc = ask_hashes(f);
		if (!rc && rlog_get32(f->stream.body) != d->page_size)
			rc = -ESTALE;
		rc = note_superseded(f, rc);
	}
	if (rc)
		return rc;
	if (count > there)
		count = there;
	if (f->count && count > f->first + f->count - f->next)
		count = f->first + f->count - f->next;
	if (f->count)
		rc = fetch_pages(f, count);
	else /* it has become shorter */
		memset(f->pages, 0, (size_t)count * d->page_size);
	if (rc == -EINPROGRESS) { /* the next answer with hashes tells how the repair has ended */
		f->first = f->next;
		f->count = 0;
		return rc;
	}
	f->next += count;
	*bytes = f->pages;
	*len = (size_t)count * d->page_size;
	if (*len > f->left)
		*len = (size_t)f->left;
	f->left -= *len;
	return note_superseded(f, rc);
}

/* What is in memory is a file, too. */
static int tell_content(struct wrep_feed *f, const void *content, size_t len,
			struct wrep_feed_item *out)
{
	f->content = content;
	f->left = len;
	out->path = f->path;
	out->st = (struct stat){.st_mode = S_IFREG | 0600, .st_size = (off_t)len};
	return 1;
}

static int tell_manifest(struct wrep_feed *f, const struct wrep_manifest *m,
			 struct wrep_feed_item *out)
{
	rlog_buf_unref(f->manifest);
	f->manifest = wrep_manifest_encode(m);
	if (!f->manifest)
		return -ENOMEM;
	snprintf(f->path, sizeof f->path, "%s", WREP_FEED_MANIFEST);
	return tell_content(f, f->manifest->data, f->manifest->len, out);
}

int wrep_feed_narrow(struct wrep_feed *f, struct wrep_feed_item *out)
{
	struct wrep_manifest m = f->m; /* shares its arrays */

	if (!f->kept || f->needs_skipped)
		return 0;
	KEEP(f, m.dbs, m.count);
	KEEP(f, m.dirs, m.dir_count);
	KEEP(f, m.links, m.link_count);
	KEEP(f, m.xattrs, m.xattr_count);
	return tell_manifest(f, &m, out);
}

static int finish(struct wrep_feed *f, struct wrep_feed_item *out)
{
	int rc;

	f->question[0] = WREP_STREAM_WITH_VERDICTS;
	rc = ask(f, WREP_STREAM_END, 1, WREP_STREAM_END);
	if (!rc)
		rc = wrep_wire_take_end(&f->stream, &f->m);
	if (rc)
		return rc;
	f->base->until = f->m.redo_until;
	return tell_manifest(f, &f->m, out);
}

static int next_file(struct wrep_feed *f, struct wrep_feed_item *out)
{
	int rc = -ENOENT;

	while (rc == -ENOENT && f->at < f->m.count) {
		f->d = &f->m.dbs[f->at];
		f->d->wal_frames = 0;
		f->d->without_sumfile = false;
		if (!f->d->gone && !is_skipped(f, f->d->name))
			rc = begin_file(f, out);
		if (rc == -EINPROGRESS)
			break;
		f->at++;
		f->d->gone = rc == -ENOENT; /* an entry that comes removes it */
		if (f->d->gone || rc == -EUCLEAN) {
			f->d->backlog = 0;
			rc = -ENOENT;
		}
	}
	return rc;
}

int wrep_feed_next(struct wrep_feed *f, struct wrep_feed_item *out)
{
	int rc;

	f->content = NULL;
	switch (f->stage) {
	case STAGE_DIRS:
		while (f->at < f->m.dir_count && is_skipped(f, f->m.dirs[f->at].path))
			f->at++;
		if (f->at < f->m.dir_count) {
			tell_directory(&f->m.dirs[f->at++], out);
			return 1;
		}
		f->at = 0;
		f->stage = STAGE_FILES;
		/* fallthrough */
	case STAGE_FILES:
		rc = next_file(f, out);
		if (rc == -EINPROGRESS)
			return rc;
		f->stage = rc == 1 ? STAGE_HASHES : STAGE_END;
		return rc == -ENOENT ? finish(f, out) : rc;
	case STAGE_HASHES:
		f->stage = STAGE_FILES;
		/* Most files are small, and creating a second one for each would double the time. */
		f->d->without_sumfile =
			f->is_for_copy && f->d->page_count == 1 && f->hash[0] == f->d->checksum;
		if (f->d->without_sumfile || (f->is_for_copy && !f->d->page_count))
			return wrep_feed_next(f, out);
		snprintf(f->path, sizeof f->path, ".dqlitefs/sums-%" PRIu64, f->d->id);
		return tell_content(f, f->hash, (size_t)f->d->page_count * sizeof *f->hash, out);
	default:
		return 0;
	}
}

int wrep_feed_read(struct wrep_feed *f, const void **bytes, size_t *len)
{
	*len = 0;
	if (!f->left)
		return 0;
	if (!f->content)
		return read_pages(f, bytes, len);
	*bytes = f->content;
	*len = (size_t)f->left;
	f->left = 0;
	return 0;
}

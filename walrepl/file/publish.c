/* See publish.h. The entry is a CREATE that carries the file's first COMMIT, so no node needs a staging file or a delegation. */
#include "publish.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include "base/report.h"
#include "db/naming.h"
#include "db/permission.h"
#include "kind/kind.h"
#include "local/orphan.h"
#include "pages/pagesum.h"
#include "record/entry.h"
#include "sqlite/names.h"
#include "txn/proposal.h"
#include "unnamed.h"

#define PAGES_MAX (WREP_PUBLISH_BYTES_MAX / WREP_PLAIN_PAGE_BYTES)

static bool is_ordinary(struct wrep *w, const struct wrep_whole_file *file)
{
	const char *path = file->path;
	const size_t size = (size_t)file->st->st_size;

	return (file->st->st_mode & ~(mode_t)0777) == S_IFREG && file->st->st_uid != (uid_t)-1 &&
	       file->st->st_gid != (gid_t)-1 && size <= WREP_PUBLISH_BYTES_MAX &&
	       size <= w->config.max_transaction_bytes &&
	       wrep_names_path_valid(path, strlen(path)) &&
	       !wrep_admits_copy(w, path, size, false) && !wrep_names_is_side(path) &&
	       !wrep_name_is_for_local(w, path) && !wrep_orphans_wait(w, path) &&
	       !wrep_path_is_staging(path) && !wrep_path_is_unnamed(path) &&
	       (!size || wrep_first_bytes(file->content, size, 0) != WREP_CONTENT_DATABASE);
}

static uint64_t checksum_of(const uint8_t *content, size_t size, uint32_t page_count)
{
	struct wrep_page_change changes[PAGES_MAX];
	uint8_t last[WREP_PLAIN_PAGE_BYTES] = {0};

	for (uint32_t i = 0; i < page_count; i++) {
		const size_t off = (size_t)i * sizeof last;
		const uint8_t *page = content + off;

		if (size - off < sizeof last)
			page = memcpy(last, page, size - off);
		changes[i] =
			(struct wrep_page_change){i + 1, wrep_page_hash(i + 1, page, sizeof last)};
	}
	return wrep_pagesum_preview(&(struct wrep_pagesum){0}, page_count ? sizeof last : 0,
				    page_count, changes, page_count);
}

/* NULL: out of memory. */
static struct rlog_buf *encode_content(const struct wrep_whole_file *file)
{
	const struct timespec mtime = file->st->st_mtim;
	const size_t size = (size_t)file->st->st_size;
	const uint32_t pages =
		(uint32_t)((size + WREP_PLAIN_PAGE_BYTES - 1) / WREP_PLAIN_PAGE_BYTES);
	struct wrep_entry e = {
		.type = WREP_ENTRY_COMMIT,
		.db_id = WREP_CONTENT_ID,
		.plain = true,
		.commit_mode = WREP_COMMIT_PLAIN,
		.mtime_ns = mtime.tv_sec * (int64_t)RLOG_NS_PER_S + mtime.tv_nsec,
		.page_size = pages ? WREP_PLAIN_PAGE_BYTES : 0,
		.page_count = pages,
		.total_pages = pages,
		.image_count = pages,
		.tail = (uint16_t)(size % WREP_PLAIN_PAGE_BYTES),
		.checksum = checksum_of(file->content, size, pages),
	};
	struct rlog_buf *buf = wrep_entry_alloc(&e);

	if (!buf || !size)
		return buf;
	memset(mempcpy((uint8_t *)e.images, file->content, size), 0,
	       (size_t)pages * WREP_PLAIN_PAGE_BYTES - size);
	for (uint32_t i = 0; i < pages; i++)
		wrep_entry_set_pgno(&e, i, i + 1);
	return buf;
}

static int propose(struct wrep *w, const struct wrep_whole_file *file, struct wrep_op *op)
{
	struct wrep_entry e = {.type = WREP_ENTRY_CREATE,
			       .mode = file->st->st_mode & 0777,
			       .uid = file->st->st_uid,
			       .gid = file->st->st_gid};
	struct rlog_buf *commit;
	int rc;

	(void)snprintf(e.name, sizeof e.name, "%s", file->path);
	rc = wrep_assume_target(w, &e);
	if (rc || e.precondition.target_dir != file->dir_id)
		return rc ? rc : -ESTALE;
	commit = encode_content(file);
	if (!commit)
		return -ENOMEM;
	e.content = (struct wrep_entry_content){commit->data, (uint32_t)commit->len};
	rc = wrep_propose(w, NULL, &e, O_EXCL, op);
	rlog_buf_unref(commit);
	return rc;
}

int wrep_publish(struct wrep *w, const struct wrep_whole_file *file, struct wrep_op *op)
{
	struct wrep_file *there;
	int rc;

	if (!wrep_writers_may_begin(w))
		return -EROFS;
	if (!w->config.replicates_files || rlog_format_needed(w->log) < RLOG_FORMAT_CONTENT ||
	    !is_ordinary(w, file))
		return -EOPNOTSUPP;
	/* A committed entry could only wait for room, and would hold up all names. */
	if (wrep_space_is_short(w, (size_t)file->st->st_size + WREP_PLAIN_PAGE_BYTES))
		return -ENOSPC;
	rc = wrep_lookup(w, file->path, &there);
	if (!rc)
		wrep_file_unref(there);
	if (rc != -ENOENT)
		return rc ? rc : -EEXIST;
	return propose(w, file, op);
}

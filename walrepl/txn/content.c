/* See content.h. */
#include "txn/content.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include "pages/pagesum.h"
#include "record/entry.h"
#include "txn/proposal.h"

#define PAGES_MAX (WREP_PUBLISH_BYTES_MAX / WREP_PLAIN_PAGE_BYTES)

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

/* Encodes the whole content of a small new file as a COMMIT entry. NULL: out of memory. */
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

int wrep_content_propose(struct wrep *w, const struct wrep_whole_file *file, int open_flags,
			 struct wrep_op *op)
{
	struct wrep_entry e = {
		.type = WREP_ENTRY_CREATE,
		.mode = file->st->st_mode & 0777,
		.uid = file->st->st_uid,
		.gid = file->st->st_gid,
		.precondition = {.is_set = true,
				 .has_long_names = true,
				 .target_dir = file->dir_id},
	};
	struct rlog_buf *commit = encode_content(file);
	int rc;

	if (!commit)
		return -ENOMEM;
	(void)snprintf(e.name, sizeof e.name, "%s", file->path);
	e.content = (struct wrep_entry_content){commit->data, (uint32_t)commit->len};
	rc = wrep_propose(w, NULL, &e, open_flags, op);
	rlog_buf_unref(commit);
	return rc;
}

/* See journal.h. */
#include "db/journal.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>
#include "pages/extents.h"
#include "sqlite/formats.h"
#include "whole.h"

void wrep_journal_forget(struct wrep_file *f)
{
	if (!f || f->kind != WREP_JOURNAL || !f->extents)
		return;
	wrep_extents_clear(f->extents);
	free(f->extents);
	f->extents = NULL;
}

int wrep_journal_write(struct wrep_file *f, const void *buf, size_t len, uint64_t off)
{
	/* A whole header begins or ends a transaction, so the earlier records count no more. The later write of the magic and the
	 * number of records is shorter. */
	if (!off && len >= WREP_JOURNAL_HEADER_BYTES)
		wrep_journal_forget(f);
	if (!f->extents)
		f->extents = calloc(1, sizeof *f->extents);
	return f->extents ? wrep_extents_write(f->extents, f->fd, buf, len, off) : -ENOMEM;
}

int wrep_journal_cut(struct wrep_file *f, uint64_t size)
{
	if (!size)
		wrep_journal_forget(f);
	if (f->extents)
		wrep_extents_forget(f->extents, f->fd, size, UINT64_MAX);
	return ftruncate(f->fd, (off_t)size) < 0 ? -errno : 0;
}

int wrep_journal_check_read(struct wrep_file *f, const struct wrep_piece *piece, size_t len)
{
	return f->extents ? wrep_extents_check(f->extents, f->fd, piece, len) : 0;
}

int wrep_journal_read_checked_hot(struct wrep_file *f)
{
	uint8_t head[WREP_JOURNAL_MAGIC_BYTES];
	const ssize_t n = rlog_read_some(f->fd, head, sizeof head, 0);

	if (n >= 0 && wrep_journal_begins(head, (size_t)n))
		return 1;
	if (n < 0 ||
	    wrep_journal_check_read(f, &(struct wrep_piece){head, (size_t)n, 0}, sizeof head))
		return -EIO;
	return wrep_journal_begins(head, (size_t)n);
}

uint64_t wrep_journal_written_end(const struct wrep_file *f)
{
	return f->extents ? f->extents->end : 0;
}

bool wrep_journal_is_damaged(const struct wrep_file *f)
{
	return f->extents && f->extents->has_found_damage;
}

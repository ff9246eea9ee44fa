/* See input.h. */
#include "pages/input.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>
#include "whole.h"

struct wrep_input_check {
	uint64_t size;
	uint32_t page_size;
	uint32_t pgno; /* of the checked content in `page`, or 0 */
	uint8_t *page; /* follows the hashes */
	uint64_t hash[];
};

int wrep_input_expect(struct wrep_input *s, const struct wrep_pagesum *sum, uint32_t tail)
{
	const size_t hash_bytes = sum->page_count * sizeof *sum->hash;
	struct wrep_input_check *c = calloc(1, sizeof *c + hash_bytes + sum->page_size);

	if (!c)
		return -ENOMEM;
	if (sum->page_count) {
		c->page_size = sum->page_size;
		c->size = (sum->page_count - 1ULL) * c->page_size + (tail ? tail : c->page_size);
		c->page = mempcpy(c->hash, sum->hash, hash_bytes);
	}
	s->check = c;
	return 0;
}

void wrep_input_close(struct wrep_input *s)
{
	if (s->fd >= 0)
		close(s->fd);
	free(s->check);
	*s = (struct wrep_input){.fd = -1};
}

int64_t wrep_input_size(const struct wrep_input *s)
{
	struct stat st;

	if (s->check)
		return (int64_t)s->check->size;
	return fstat(s->fd, &st) < 0 ? -errno : st.st_size;
}

static int load_page(struct wrep_input_check *c, int fd, uint32_t pgno)
{
	const uint64_t hash = c->hash[pgno - 1], off = (pgno - 1ULL) * c->page_size;
	const ssize_t got = rlog_read_some(fd, c->page, c->page_size, off);

	c->pgno = 0;
	if (got < 0)
		return (int)got;
	memset(c->page + got, 0, c->page_size - (size_t)got);
	if (hash && hash != wrep_page_hash(pgno, c->page, c->page_size))
		return -EILSEQ;
	c->pgno = pgno;
	return 0;
}

ssize_t wrep_input_read(const struct wrep_input *s, void *buf, size_t len, uint64_t off)
{
	struct wrep_input_check *c = s->check;
	uint64_t at = off;

	if (!c)
		return rlog_read_some(s->fd, buf, len, off);
	for (const uint64_t end = MIN(off + len, c->size); at < end;) {
		const uint32_t pgno = (uint32_t)(at / c->page_size + 1);
		const size_t part = MIN(end, (uint64_t)pgno * c->page_size) - at;
		const int rc = pgno == c->pgno ? 0 : load_page(c, s->fd, pgno);

		if (rc)
			return rc;
		memcpy((uint8_t *)buf + (at - off), c->page + at % c->page_size, part);
		at += part;
	}
	return (ssize_t)(at - off);
}

int wrep_input_read_exact(const struct wrep_input *s, void *buf, size_t len, uint64_t off)
{
	const ssize_t got = wrep_input_read(s, buf, len, off);

	return got < 0 ? (int)got : (size_t)got == len ? 0 : -EIO;
}

#include "pages/wal_stamps.h"

#include <errno.h>
#include <stdlib.h>
#include "bytes.h"
#include "sqlite/wal_format.h"
#include "whole.h"

#define STAMP_BYTES 8
#define RESERVED_AT 20 /* in page 1: SQLite's file format, section 1.3.4 */

/* cksmCompute() is the checksum of the -wal, little-endian. */
static bool is_stamped(const uint8_t *page, uint32_t page_size)
{
	const uint8_t *stamp = page + page_size - STAMP_BYTES;
	uint32_t sum[2] = {0, 0};

	wrep_wal_checksum(false, page, page_size - STAMP_BYTES, sum);
	return rlog_get32(stamp) == sum[0] && rlog_get32(stamp + 4) == sum[1];
}

/* 1: the database has stamps, or `txn` makes room for them; 0; -errno. `page` is scratch space. */
static int wants_stamps(struct wrep_capture *c, const struct wrep_wal_txn *txn, int db_fd,
			uint8_t *page)
{
	ssize_t n = rlog_read_some(db_fd, page, RESERVED_AT + 1, 0);
	int rc;

	if (n > RESERVED_AT && page[RESERVED_AT] == STAMP_BYTES) {
		n = rlog_read_some(db_fd, page, txn->page_size, 0);
		return n < 0 ? (int)n : n == txn->page_size && is_stamped(page, txn->page_size);
	}
	if (n < 0)
		return (int)n;
	if (!txn->image_count || txn->images[0].pgno != 1)
		return 0;
	rc = wrep_capture_image(c, &txn->images[0], page);
	return rc ? rc : page[RESERVED_AT] == STAMP_BYTES;
}

int wrep_wal_stamps_check(struct wrep_capture *c, const struct wrep_wal_txn *txn, int db_fd)
{
	uint8_t *page = malloc(txn->page_size);
	const int wanted = page ? wants_stamps(c, txn, db_fd, page) : -ENOMEM;
	int rc = wanted < 0 ? wanted : 0;

	for (uint32_t i = 0; wanted > 0 && !rc && i < txn->image_count; i++) {
		rc = wrep_capture_image(c, &txn->images[i], page);
		if (!rc && !is_stamped(page, txn->page_size))
			rc = -ENOTSUP;
	}
	free(page);
	return rc;
}

/* See encrypted.h. */
#include "txn/encrypted.h"

#include <errno.h>
#include <stdlib.h>
#include "base/io.h"
#include "base/report.h"
#include "pages/overlay.h"
#include "scope.h"
#include "sqlite/cipher.h"
#include "txn/txn.h"

#define LINES_A_MINUTE 6
#define SETUP                                                                                  \
	"; an encrypted database works with PRAGMA cipher_plaintext_header_size=112 (SQLite3 " \
	"Multiple Ciphers: plaintext_header_size=96), a salt that the application keeps, and " \
	"PRAGMA journal_mode=WAL before any other write (docs/recipes/encryption.md)"

int wrep_encrypted_refuse(struct wrep_db *db, enum wrep_cipher_fault fault)
{
	static const char *const texts[] = {
		[WREP_CIPHER_HIDES_HEADER] =
			"it is not a SQLite database, or its header is encrypted" SETUP,
		[WREP_CIPHER_LACKS_WAL] = "it is encrypted, and uses a -journal" SETUP,
		[WREP_CIPHER_LEGACY_WAL] =
			"it is encrypted, and its WAL frames have wrong checksums: turn off "
			"mc_legacy_wal" SETUP,
	};
	struct wrep_cipher_refusal *r = &wrep_db_extra(db)->cipher_refusal;

	r->text = texts[fault];
	r->version = db->state.version;
	if (rlog_allowance_take(&r->lines, wrep_now_ms(), LINES_A_MINUTE, RLOG_MINUTE_MS))
		wrep_logf(db->w, 'W', "commit refused: %s database=%s", r->text, db->name);
	return -EIO;
}

const char *wrep_encrypted_refusal(const struct wrep_db *db)
{
	const struct wrep_cipher_refusal *r = &db->extra->cipher_refusal;

	return r->version == db->state.version ? r->text : NULL;
}

bool wrep_encrypted_is_stored(const struct wrep_db *db)
{
	return db->files[WREP_DB] && wrep_cipher_file_is_encrypted(db->files[WREP_DB]->fd);
}

static bool read_start(struct wrep_db *db, uint8_t *bytes, size_t len) REQUIRES(db->lock)
{
	return wrep_overlay_read(db->overlay, db->files[WREP_DB]->fd, bytes, len, 0) ==
	       (ssize_t)len;
}

bool wrep_encrypted_hides_header(struct wrep_db *db)
{
	uint8_t start[WREP_CIPHER_SAMPLE_BYTES];

	return read_start(db, start, sizeof start) && wrep_cipher_looks_random(start, sizeof start);
}

// NOLINTBEGIN(clang-analyzer-unix.Malloc): the analyzer does not see AUTO_FREE
int wrep_encrypted_admit_commit(struct wrep_db *db, const uint8_t *header)
{
	const uint32_t page_size = wrep_page1_page_size(header);
	AUTO_FREE uint8_t *page = NULL;

	/* After a plaintext header of 16 bytes, ciphertext can pass for a page size. */
	if (!wrep_db_header_is_usable(header) && wrep_encrypted_hides_header(db))
		return wrep_encrypted_refuse(db, WREP_CIPHER_HIDES_HEADER);
	if (wrep_page1_is_wal(header) || !wrep_cipher_header_has_room(header) ||
	    wrep_txn_lacks_journal(db))
		return 0;
	page = malloc(page_size);
	if (!page)
		return -ENOMEM;
	return read_start(db, page, page_size) && wrep_cipher_page1_is_encrypted(page, page_size)
		       ? wrep_encrypted_refuse(db, WREP_CIPHER_LACKS_WAL)
		       : 0;
}
// NOLINTEND(clang-analyzer-unix.Malloc)

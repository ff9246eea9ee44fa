/* Recognizes the pages of an encrypted database, without a key. Pure, except where a descriptor is given; any thread.
 *
 * SQLCipher and SQLite3 Multiple Ciphers encrypt each page by itself, and keep a nonce and a MAC in its reserved bytes. With a
 * plaintext header they leave the first 32 to 112 bytes of page 1 as they are:
 *
 *	page 1        | header | ciphertext            | nonce, MAC |
 *	other pages   | ciphertext                     | nonce, MAC |
 *
 * Only the first 32 bytes of such a header mean anything. No flag tells that a database is encrypted, and a plain one can
 * reserve bytes too. So the bytes decide: those of a cipher are evenly distributed, and a schema, free space and unused reserved
 * bytes are not. Ciphertext fails that test less often than once in 2^40 pages. Random bytes pass it, whoever wrote them.
 */
#ifndef WALREPL_SQLITE_CIPHER_H
#define WALREPL_SQLITE_CIPHER_H

#include <stddef.h>
#include <stdint.h>
#include "sqlite/formats.h"

#define WREP_CIPHER_SAMPLE_BYTES 512U /* the smallest page */

/* Are the bytes evenly distributed? False for fewer than 256, which tell too little. */
bool wrep_cipher_looks_random(const uint8_t *bytes, size_t len);

/* Is this the header of a database whose pages have room for a nonce? If not, the database is not encrypted. */
bool wrep_cipher_header_has_room(const uint8_t header[WREP_DB_HEADER_BYTES]);

/* Is this page 1 of an encrypted database with a plaintext header? */
bool wrep_cipher_page1_is_encrypted(const uint8_t *page, uint32_t page_size);
/* Is the file `fd` an encrypted database with a plaintext header? False also if it cannot be read. */
bool wrep_cipher_file_is_encrypted(int fd);

/* Is this a page after the first of an encrypted database? `reserved_bytes` is from its header, and leaves room for a nonce. */
bool wrep_cipher_page_is_encrypted(const uint8_t *page, uint32_t page_size, uint8_t reserved_bytes);

/* SQLite3 Multiple Ciphers encrypts the magic by default, but leaves bytes 16 to 23 of the header. Are those there? */
bool wrep_cipher_shows_page_size(const uint8_t header[WREP_DB_HEADER_BYTES]);

#endif

/* A pax header (POSIX, "pax Interchange Format") is a block of type 'x' before the member's own, followed by records:
 *
 *   block     124: size of the records, 12 bytes in octal | 156: type
 *   record    "LENGTH KEY=VALUE\n", where LENGTH counts all of that, in decimal
 */
#include "backup/tree/pax.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "backup/tree/libarchive.h"

#define BLOCK_BYTES 512
#define SIZE_AT 124
#define TYPE_AT 156
#define PIECE_BYTES (64 << 10)
#define RECORDS_MAX (1 << 20) /* as in libarchive */
#define XATTR_KEY "SCHILY.xattr."

struct fsd_pax {
	int fd;
	off_t offset;		/* in the file */
	struct archive *stream; /* decompresses; NULL before the first use */
	int64_t position;	/* in the stream */
	char piece[PIECE_BYTES];
	char bytes[RECORDS_MAX + 1]; /* what take() has read, and a NUL */
};

struct fsd_pax *fsd_pax_new(int fd)
{
	struct fsd_pax *pax = malloc(sizeof(*pax));

	fsd_libarchive_load();
	if (pax) {
		pax->fd = fd;
		pax->offset = pax->position = 0;
		pax->stream = NULL;
	}
	return pax;
}

void fsd_pax_free(struct fsd_pax *pax)
{
	if (pax)
		fsd_la.archive_read_free(pax->stream);
	free(pax);
}

static la_ssize_t read_piece(struct archive *stream, void *ctx, const void **bytes)
{
	struct fsd_pax *pax = ctx;
	const ssize_t len = pread(pax->fd, pax->piece, sizeof(pax->piece), pax->offset);

	*bytes = pax->piece;
	pax->offset += len > 0 ? len : 0;
	return len;
}

static int open_stream(struct fsd_pax *pax)
{
	struct archive_entry *whole;

	pax->stream = fsd_la.archive_read_new();
	if (!pax->stream)
		return -ENOMEM;
	fsd_la.archive_read_support_filter_all(pax->stream);
	fsd_la.archive_read_support_format_raw(pax->stream);
	if (fsd_la.archive_read_open(pax->stream, pax, NULL, read_piece, NULL) != ARCHIVE_OK)
		return -EBADMSG;
	return fsd_la.archive_read_next_header(pax->stream, &whole) < ARCHIVE_WARN ? -EBADMSG : 0;
}

static int take(struct fsd_pax *pax, int64_t len)
{
	if (len < 0 || len > RECORDS_MAX ||
	    fsd_la.archive_read_data(pax->stream, pax->bytes, (size_t)len) != len)
		return -EBADMSG;
	pax->bytes[len] = '\0';
	pax->position += len;
	return 0;
}

static int add_xattrs(char *record, const char *end, struct archive_entry *entry)
{
	while (record < end) {
		char *key, *equals;
		const long len = strtol(record, &key, 10);

		if (*key++ != ' ' || len > end - record || len <= key - record)
			return -EBADMSG;
		record += len;
		equals = memchr(key, '=', (size_t)(record - key));
		if (!equals || record[-1] != '\n')
			return -EBADMSG;
		*equals = '\0';
		if (!strncmp(key, XATTR_KEY, strlen(XATTR_KEY)))
			fsd_la.archive_entry_xattr_add_entry(entry, key + strlen(XATTR_KEY),
							     equals + 1,
							     (size_t)(record - equals - 2));
	}
	return 0;
}

int fsd_pax_read_xattrs(struct fsd_pax *pax, int64_t position, struct archive_entry *entry)
{
	int rv = pax->stream ? 0 : open_stream(pax);
	int64_t len;

	while (!rv && (len = position - pax->position))
		rv = take(pax, len < PIECE_BYTES ? len : PIECE_BYTES);
	if (!rv)
		rv = take(pax, BLOCK_BYTES);
	if (rv || pax->bytes[TYPE_AT] != 'x')
		return rv;
	len = strtoll(pax->bytes + SIZE_AT, NULL, 8);
	rv = take(pax, len);
	fsd_la.archive_entry_xattr_clear(entry);
	return rv ? rv : add_xattrs(pax->bytes, pax->bytes + len, entry);
}

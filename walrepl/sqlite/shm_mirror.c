/* Each region is held twice: the copy that SQLite works on, and the copy as the file last had it. Their difference is
 * what SQLite has changed.
 *
 *	region 0   | header | header | nBackfill, read marks, ... | page numbers, hash table |
 *	           0        48       96                           136
 *	region n   | page numbers, hash table                                                |
 *
 * A store writes the tables, then the header, then the checkpoint words: the order in which wal.c changes them. It
 * writes only bytes that SQLite's locks make ours. Between two loads SQLite sees older values, as if it had read them
 * at the last load, which its protocol allows.
 */
#include "sqlite/shm_mirror.h"

#include <errno.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include "sqlite/wal_index.h"
#include "whole.h"

#define HEADER_BYTES ((size_t)48)
#define HEADERS_BYTES (2 * HEADER_BYTES)
#define HEAD_BYTES sizeof(struct wrep_wal_index_head)
#define WORD_BYTES 4
/* Tables are written in aligned blocks, so that the kernel copies no 16-bit slot in two steps while a reader looks. */
#define BLOCK_BYTES 8
#define SKIP_BYTES 512 /* compared at once, on the way to the first and last change */

struct region {
	uint8_t *mine;	 /* the caller's */
	uint8_t *stored; /* owned */
};

struct wrep_shm_mirror {
	int fd;
	int error;
	bool tables_stale;
	enum wrep_veil veil;
	size_t region_bytes, region_count;
	struct region *regions;
};

struct wrep_shm_mirror *wrep_shm_mirror_new(int fd)
{
	struct wrep_shm_mirror *m = calloc(1, sizeof(*m));

	if (m)
		m->fd = fd;
	return m;
}

void wrep_shm_mirror_free(struct wrep_shm_mirror *m)
{
	if (!m)
		return;
	for (size_t i = 0; i < m->region_count; i++)
		free(m->regions[i].stored);
	free(m->regions);
	free(m);
}

static size_t tables_offset(size_t region)
{
	return region ? 0 : HEAD_BYTES;
}

/* Reads the bytes [from, region_bytes) of a region into both copies. */
static int load_region(struct wrep_shm_mirror *m, size_t region, size_t from)
{
	const struct region *r = &m->regions[region];
	const size_t len = m->region_bytes - from;
	int rc = rlog_read_exact(m->fd, r->stored + from, len, region * m->region_bytes + from);

	if (!rc)
		memcpy(r->mine + from, r->stored + from, len);
	return rc;
}

int wrep_shm_mirror_add(struct wrep_shm_mirror *m, size_t bytes, void *memory)
{
	struct region *grown = realloc(m->regions, (m->region_count + 1) * sizeof(*grown));
	uint8_t *stored = grown ? malloc(bytes) : NULL;
	int rc;

	if (grown)
		m->regions = grown;
	if (!stored)
		return -ENOMEM;
	m->region_bytes = bytes;
	m->regions[m->region_count] = (struct region){.mine = memory, .stored = stored};
	rc = load_region(m, m->region_count, 0);
	if (rc) {
		free(stored);
		return rc;
	}
	/* One read does not promise that its tables are as new as its header. */
	m->tables_stale |= m->region_count == 0;
	m->region_count++;
	return 0;
}

static bool differs(const struct region *r, size_t off, size_t len)
{
	return memcmp(r->mine + off, r->stored + off, len) != 0;
}

static int store_range(struct wrep_shm_mirror *m, size_t region, size_t off, size_t len)
{
	const struct region *r = &m->regions[region];
	const uint8_t *bytes = r->mine;
	struct wrep_wal_index_head veiled;
	int rc;

	if (m->veil && off < tables_offset(region)) {
		memcpy(veiled.bytes, r->mine, HEAD_BYTES);
		wrep_wal_index_veil(&veiled, m->veil);
		bytes = veiled.bytes;
	}
	rc = rlog_write_all(m->fd, bytes + off, len, region * m->region_bytes + off);
	if (!rc)
		memcpy(r->stored + off, r->mine + off, len);
	return rc;
}

/* Stores the changed tables in one write, because each is a FUSE request. The bytes between changes are ours, too. */
static int store_tables(struct wrep_shm_mirror *m, size_t region)
{
	const struct region *r = &m->regions[region];
	size_t first = tables_offset(region), end = m->region_bytes;

	if (!differs(r, first, end - first))
		return 0;
	while (end - first > SKIP_BYTES && !differs(r, first, SKIP_BYTES))
		first += SKIP_BYTES;
	while (!differs(r, first, BLOCK_BYTES))
		first += BLOCK_BYTES;
	while (end - first > SKIP_BYTES && !differs(r, end - SKIP_BYTES, SKIP_BYTES))
		end -= SKIP_BYTES;
	while (!differs(r, end - BLOCK_BYTES, BLOCK_BYTES))
		end -= BLOCK_BYTES;
	return store_range(m, region, first, end - first);
}

/* Has SQLite written only one copy of the header? It is then at the barrier in front of the other. */
static bool header_is_half_written(const struct region *r)
{
	return differs(r, 0, HEADERS_BYTES) &&
	       memcmp(r->mine, r->mine + HEADER_BYTES, HEADER_BYTES) != 0;
}

/* Stores the header, and those words behind it that have changed, because each has a lock of its own. Both copies of the header
 * go in one write: a reader that meets it half-way finds that they differ, or a wrong checksum, and reads again. */
static int store_head(struct wrep_shm_mirror *m)
{
	const struct region *r = &m->regions[0];
	int rc = 0;

	if (header_is_half_written(r))
		return 0;
	if (differs(r, 0, HEADERS_BYTES))
		rc = store_range(m, 0, 0, HEADERS_BYTES);
	for (size_t off = HEADERS_BYTES; !rc && off < HEAD_BYTES; off += WORD_BYTES)
		if (differs(r, off, WORD_BYTES))
			rc = store_range(m, 0, off, WORD_BYTES);
	return rc;
}

int wrep_shm_mirror_store(struct wrep_shm_mirror *m, bool writer)
{
	for (size_t i = 0; writer && !m->error && i < m->region_count; i++)
		m->error = store_tables(m, i);
	if (!m->error && m->region_count)
		m->error = store_head(m);
	return m->error;
}

/* Reads the head until two reads are equal: the kernel may copy a word in two steps while an application changes it. */
static int read_head(int fd, uint8_t head[HEAD_BYTES])
{
	uint8_t before[HEAD_BYTES];
	int rc = rlog_read_exact(fd, head, HEAD_BYTES, 0);

	while (!rc) {
		memcpy(before, head, HEAD_BYTES);
		rc = rlog_read_exact(fd, head, HEAD_BYTES, 0);
		if (!memcmp(before, head, HEAD_BYTES))
			break;
	}
	return rc;
}

static int load(struct wrep_shm_mirror *m)
{
	const struct region *r = &m->regions[0];
	struct wrep_wal_index_head head;
	int rc = read_head(m->fd, head.bytes);

	if (rc)
		return rc;
	if (m->veil)
		wrep_wal_index_veil(&head, WREP_VEIL_NONE);
	m->tables_stale |= memcmp(head.bytes, r->stored, HEADERS_BYTES) != 0;
	memcpy(r->stored, head.bytes, HEAD_BYTES);
	memcpy(r->mine, head.bytes, HEAD_BYTES);
	for (size_t i = 0; m->tables_stale && !rc && i < m->region_count; i++)
		rc = load_region(m, i, tables_offset(i));
	if (!rc)
		m->tables_stale = false;
	return rc;
}

int wrep_shm_mirror_load(struct wrep_shm_mirror *m)
{
	if (!m->error && m->region_count && !header_is_half_written(&m->regions[0]))
		m->error = load(m);
	return m->error;
}

int wrep_shm_mirror_veil(struct wrep_shm_mirror *m, enum wrep_veil veil)
{
	struct wrep_wal_index_head before, after;
	int rc;

	if (!veil && !m->veil)
		return 0;
	rc = read_head(m->fd, before.bytes);
	if (rc)
		return rc;
	after = before;
	wrep_wal_index_veil(&after, veil);
	/* Only the changed bytes are ours: a writer may be replacing the header. */
	for (size_t off = 0; !rc && off < HEAD_BYTES; off++)
		if (after.bytes[off] != before.bytes[off])
			rc = rlog_write_all(m->fd, &after.bytes[off], 1, off);
	if (veil || !rc)
		m->veil = veil;
	return rc;
}

void wrep_shm_mirror_reload_tables(struct wrep_shm_mirror *m)
{
	m->tables_stale = true;
}

int wrep_shm_mirror_take_error(struct wrep_shm_mirror *m)
{
	const int error = m->error;

	if (!error)
		return 0;
	for (size_t i = 0; i < m->region_count; i++)
		memcpy(m->regions[i].mine, m->regions[i].stored, m->region_bytes);
	m->tables_stale = true;
	m->error = 0;
	return error;
}

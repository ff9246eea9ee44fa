/* The checksum over all pages of a database. Private to walrepl.
 *
 * Every page that was ever written has a hash of its number and content; the database's checksum is
 * their sum modulo 2^64, so a commit costs its own pages only. A page that lies within the database
 * but was never written (SQLite does not write pages that it only put on the freelist) counts 0, and
 * so does the lock page (sqlite/formats.h), which SQLite never writes, and no entry names. Derived from
 * committed entries alone, hence equal on all nodes.
 */
#ifndef WALREPL_PAGES_PAGESUM_H
#define WALREPL_PAGES_PAGESUM_H

#include <pthread.h>
#include <stddef.h>
#include <stdint.h>

struct wrep_pagesum {
	uint32_t page_size;  /* 0: empty database */
	uint32_t page_count; /* pages 1..page_count; hash[pgno - 1] */
	size_t capacity;     /* of `hash` */
	uint64_t *hash;
	uint64_t sum;
	/* Which hashes have changed since somebody stored them: a bit per WREP_SUM_BLOCK of them; blocks
	 * behind the bitmap are clean. */
	union {
		uint8_t short_dirty[8]; /* while `dirty_bytes` fit: no allocation */
		uint8_t *long_dirty;
	};
	uint32_t dirty_bytes;
};

#define WREP_SUM_BLOCK 512u /* hashes: 4 KiB of the file that keeps them */

/* XXH3-64 of the content, seeded with the page number; never 0. */
uint64_t wrep_page_hash(uint32_t pgno, const void *page, size_t page_size);

/* 12 bytes: a transaction may have millions of them. */
struct wrep_page_change {
	uint32_t pgno;
	uint64_t hash;
} __attribute__((packed, aligned(4)));

/* The sum after `changes` (distinct pgnos, all <= page_count) in a database then of `page_count`
 * pages of `page_size` bytes. A changed page size forgets all former pages. */
uint64_t wrep_pagesum_preview(const struct wrep_pagesum *s, uint32_t page_size, uint32_t page_count,
			      const struct wrep_page_change *changes, size_t count);
/* Applies `changes` and the new size, as wrep_pagesum_preview() describes. 0, or -ENOMEM: then nothing has changed. */
int wrep_pagesum_apply(struct wrep_pagesum *s, uint32_t page_size, uint32_t page_count,
		       const struct wrep_page_change *changes, size_t count);
/* Replaces the hashes with the stored ones in `hash` (`page_count` of them, malloc'd; NULL for
 * none), and sums them. 0: it takes `hash`; -ENOMEM: that stays the caller's. */
int wrep_pagesum_load(struct wrep_pagesum *s, uint32_t page_size, uint32_t page_count,
		      uint64_t *hash);
/* The sum over the hashes, added up anew. */
uint64_t wrep_pagesum_total(const struct wrep_pagesum *s);
/* Mark the block of `pgno` as to be stored again. */
void wrep_pagesum_mark(struct wrep_pagesum *s, uint32_t pgno);
void wrep_pagesum_mark_all(struct wrep_pagesum *s);
void wrep_pagesum_close(struct wrep_pagesum *s);

/* ---- on disk ------------------------------------------------------------------------------------ */

/* The page hashes of a database on disk, so that a restart need not read its pages. Private to walrepl.
 *
 * DATA/.dqlitefs/sums-ID: the 8-byte hash of page 1, of page 2, ..., little-endian, nothing else. It
 * is written in place and may be torn by a crash, or be ahead of the durable version: a hash that
 * differs from that version's belongs to a page which the log's tail writes again (snapshot/restore.c).
 *
 * An empty database needs no such file. Neither does one with a single page (record/manifest.h).
 */

/* Writes the hashes of database `id` that have changed (their marks are cleared). `lock` guards `sum` and is held
 * while a block is copied only. Returns a descriptor for wrep_sumfile_sync(), or -errno: what could not be written is
 * still marked. */
int wrep_sumfile_write(int state_fd, uint64_t id, struct wrep_pagesum *sum, pthread_mutex_t *lock);
/* Writes all hashes, with the lock that guards `sum` held. It clears no mark, because a wrep_sumfile_write() beside it may put an
 * older block back. Returns a descriptor for wrep_sumfile_sync(), or -errno. */
int wrep_sumfile_write_all(int state_fd, uint64_t id, struct wrep_pagesum *sum);
/* Syncs the hashes that were written to `fd`, and closes it. 0 or -errno; a failed sync marks all hashes again. */
int wrep_sumfile_sync(int fd, struct wrep_pagesum *sum, pthread_mutex_t *lock);
/* The hashes of `page_count` pages, malloc'd; those that the file lacks are 0. 0, -ENOMEM, -errno. */
int wrep_sumfile_load(int state_fd, uint64_t id, uint32_t page_count, uint64_t **out);
int wrep_sumfile_remove(int state_fd, uint64_t id);
/* Removes the hash files of the IDs for which `keep` is false. 0 or -errno. */
int wrep_sumfile_tidy(int state_fd, bool (*keep)(void *arg, uint64_t id), void *arg);

/* Removes the files that are named `prefix` and an ID for which `keep` is false. 0 or -errno. */
int wrep_numbered_tidy(int state_fd, const char *prefix, bool (*keep)(void *arg, uint64_t id),
		       void *arg);

#endif

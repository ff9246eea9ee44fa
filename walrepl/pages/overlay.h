/* Uncommitted pages of a rollback-journal transaction, over the committed database file. Private to
 * walrepl.
 *
 * SQLite in a rollback-journal mode writes its pages into the database before it commits by removing
 * the journal. Until Raft agrees they live here: in an unnamed temporary file, in memory or beside the database,
 * with a bitmap of what was written, in units of 512 bytes (the smallest page). Memory: 1 bit per
 * 512 bytes, and the hashes of what is on the disk (extents.h). The caller serialises all calls.
 */
#ifndef WALREPL_PAGES_OVERLAY_H
#define WALREPL_PAGES_OVERLAY_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

struct wrep_overlay;

/* `dir_fd`: where the temporary file is made (O_TMPFILE) when it does not fit into memory; stays open. `base_size`: of the database file. */
int wrep_overlay_open(struct wrep_overlay **out, int dir_fd, uint64_t base_size);
void wrep_overlay_close(struct wrep_overlay *o);

/* Are these bytes, just read from the database file, what was committed? */
typedef bool wrep_overlay_check(void *ctx, const uint8_t *bytes, size_t len, uint64_t off);
/* From now on a read, or a write of part of a unit, fails with -EBADMSG if it needs bytes that `check` rejects. */
void wrep_overlay_check_base(struct wrep_overlay *o, wrep_overlay_check *check, void *ctx);

uint64_t wrep_overlay_size(const struct wrep_overlay *o); /* of the file as the writer sees it */
bool wrep_overlay_dirty(const struct wrep_overlay *o);	  /* anything written or truncated */
/* Makes it dirty without a change. */
void wrep_overlay_touch(struct wrep_overlay *o);
/* Has anything of the 512 bytes around `off` been written? */
bool wrep_overlay_holds(const struct wrep_overlay *o, uint64_t off);
/* Bytes that the temporary file would hold after a write of `len` bytes at `off`. */
uint64_t wrep_overlay_bytes_with(const struct wrep_overlay *o, size_t len, uint64_t off);

/* The same two for pages of 4 KiB, which a commit of a regular file sends whole. */
bool wrep_overlay_holds_page(const struct wrep_overlay *o, uint64_t off);
uint64_t wrep_overlay_page_bytes_with(const struct wrep_overlay *o, size_t len, uint64_t off);

/* Makes `bytes` this overlay's share of `*total`, until the next such call or its close. `total` is the same in each call. */
void wrep_overlay_claim(struct wrep_overlay *o, _Atomic uint64_t *total, uint64_t bytes);
uint64_t wrep_overlay_claimed_bytes(const struct wrep_overlay *o);

/* `base_fd` is needed for the rest of a 512-byte unit that is written in part. 0 or -errno. */
int wrep_overlay_write(struct wrep_overlay *o, int base_fd, const void *buf, size_t len,
		       uint64_t off);
int wrep_overlay_truncate(struct wrep_overlay *o, uint64_t size); /* shorter or longer */
ssize_t wrep_overlay_read(struct wrep_overlay *o, int base_fd, void *buf, size_t len, uint64_t off);
/* A new descriptor of the temporary file, which has each written byte at its offset. -1: it is in memory, or there is none left. */
int wrep_overlay_open_disk(const struct wrep_overlay *o);
/* Has a read ever failed? */
bool wrep_overlay_has_failed_read(const struct wrep_overlay *o);
/* Has one failed, with -EBADMSG, because the disk has lost bytes of the temporary file? */
bool wrep_overlay_is_damaged(const struct wrep_overlay *o);

/* The lowest page >= `pgno` below the current size with a written unit, or with bytes that a shrink
 * cut off and a growth brought back as zeros; 0 when there is none. */
uint32_t wrep_overlay_next(const struct wrep_overlay *o, uint32_t page_size, uint32_t pgno);

/* wrep_page_hash() of a page as the writer sees it, if that is known without reading the page; else 0. */
uint64_t wrep_overlay_known_hash(const struct wrep_overlay *o, uint32_t page_size, uint32_t pgno);

/* Make `base_fd` what the overlay shows, then start again with nothing written. 0 or -errno. */
int wrep_overlay_commit(struct wrep_overlay *o, int base_fd);

/* A new descriptor of a file with exactly the content that the overlay shows. Writes and truncations of the overlay fail with
 * -EIO from then on. -1: some of the content is in the database file, or there is no descriptor. */
int wrep_overlay_share(struct wrep_overlay *o);
/* As wrep_overlay_commit(), once nobody reads what was shared. A large shared overlay moves a slice in each call, and reads
 * show the same all the time. -EINPROGRESS: call again. */
int wrep_overlay_move(struct wrep_overlay *o, int base_fd);

#endif

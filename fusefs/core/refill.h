/* Finds the writes whose pages the kernel may have refilled with their previous content. Pure rules, one caller at a time.
 *
 * The kernel copies a write(2) into its cache, unlocks each page that is up to date, and only then sends the WRITE request
 * (fs/fuse/file.c, fuse_fill_write_pages()). A few kernels drop a page afterwards that was read meanwhile. The
 * others never look at the cache again:
 *
 *	writer    copy ----------- WRITE arrives ----------- takes effect --- reply
 *	anybody         drop              (or here: drop
 *	reader               READ                        READ)                      the previous content stays
 *
 * The daemon cannot see the copy. But the writer holds the kernel's lock of the file, so the copy follows the reply to the
 * previous write. A write is therefore refilled only if, since that reply, a drop was under way and another thread has then
 * read one of its pages. Such a write has to drop its pages before its reply.
 *
 * A write keeps its last page locked if it covers only a part of that page, and the page was not up to date. A drop would then
 * wait for the reply. A READ of that page after the write's arrival proves that it is not locked. An earlier READ proves nothing.
 */
#ifndef FUSEFS_CORE_REFILL_H
#define FUSEFS_CORE_REFILL_H

#include <stdint.h>
#include <sys/types.h>

/* What a READ may have refilled of a write, in rising order. */
enum fsd_refilled {
	FSD_REFILLED_NOTHING,
	FSD_REFILLED_FRONT,    /* only pages before its last one */
	FSD_REFILLED_LAST,     /* also its last page, which it may have locked instead */
	FSD_REFILLED_UNLOCKED, /* also its last page, which it has not locked */
};

/* The bytes of a file from `off` up to `end`, which is excluded. */
struct fsd_extent {
	uint64_t off, end;
};

/* The state of one file, all zero at first. The fields are private. */
struct fsd_refill {
	struct fsd_extent extent; /* of the write; without one, around all reads that count */
	pid_t reader;		  /* the thread of all those reads, or 0 */
	unsigned drops;		  /* under way */
	enum fsd_refilled refilled;
	bool is_exposed; /* a drop was under way since the last reply to a write */
	bool has_write;
};

/* These two enclose any time in which the kernel may drop pages that a write refers to. Such times may overlap. */
void fsd_refill_drop_begin(struct fsd_refill *r);
void fsd_refill_drop_end(struct fsd_refill *r);

/* Notes a READ of whole pages into the cache, before it gets their content. `tid` is its thread, or 0 if that is unknown. */
void fsd_refill_read(struct fsd_refill *r, struct fsd_extent pages, pid_t tid);

/* Notes the arrival of a write(2) through the cache. Returns what may have been refilled so far. */
enum fsd_refilled fsd_refill_write_begin(struct fsd_refill *r, struct fsd_extent bytes, pid_t tid);
/* Ends that write, after it has taken effect or failed, and before its reply. Returns what may have been refilled.
 * Call it again after drops that precede the reply, because those cannot meet the next write. */
enum fsd_refilled fsd_refill_write_end(struct fsd_refill *r);

#endif

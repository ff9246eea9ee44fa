/* See refill.h. */
#include "core/refill.h"

#include <assert.h>
#include <sys/param.h>

void fsd_refill_drop_begin(struct fsd_refill *r)
{
	r->drops++;
	r->is_exposed = true;
}

void fsd_refill_drop_end(struct fsd_refill *r)
{
	assert(r->drops > 0);
	r->drops--;
}

/* What a read of `pages` refills of a write of `bytes`; `with_last` if that includes the write's last page. */
static enum fsd_refilled overlap(struct fsd_extent pages, struct fsd_extent bytes,
				 enum fsd_refilled with_last)
{
	if (pages.end <= bytes.off || pages.off >= bytes.end)
		return FSD_REFILLED_NOTHING;
	return pages.end < bytes.end ? FSD_REFILLED_FRONT : with_last;
}

void fsd_refill_read(struct fsd_refill *r, struct fsd_extent pages, pid_t tid)
{
	if (r->has_write) {
		const enum fsd_refilled refilled = overlap(pages, r->extent, FSD_REFILLED_UNLOCKED);

		r->refilled = MAX(r->refilled, refilled);
	} else if (r->extent.end) {
		r->extent.off = MIN(r->extent.off, pages.off);
		r->extent.end = MAX(r->extent.end, pages.end);
		if (r->reader != tid)
			r->reader = 0;
	} else if (r->is_exposed) {
		r->extent = pages;
		r->reader = tid;
	}
}

enum fsd_refilled fsd_refill_write_begin(struct fsd_refill *r, struct fsd_extent bytes, pid_t tid)
{
	/* The copy has waited for the pages that its own thread had asked for. */
	if (!tid || r->reader != tid)
		r->refilled = overlap(r->extent, bytes, FSD_REFILLED_LAST);
	r->extent = bytes;
	r->has_write = true;
	return r->refilled;
}

enum fsd_refilled fsd_refill_write_end(struct fsd_refill *r)
{
	const enum fsd_refilled refilled = r->refilled;

	*r = (struct fsd_refill){.drops = r->drops, .is_exposed = r->drops > 0};
	return refilled;
}

/* Pages of a -wal that the kernel has before they are written.
 *
 * SQLite writes a frame with two calls: 24 bytes, and a page, which thus never begins where a page of the kernel's cache
 * does. When the kernel has not yet got all of such a page, it ends the request there and sends the rest in another one
 * (fs/fuse/file.c, fuse_fill_write_pages()); and what it has got in pieces it reads from the daemon when a
 * checkpoint wants it. So at the end of a -wal that grows a frame costs four requests:
 *
 *	cache     |        page        |        page        |
 *	requests  [header][   page     ][rest]               and a READ of each page of the cache
 *
 * Of pages that it has, it needs two, and no READ. So when a write comes to the end of the file, the file is made longer
 * by zeros, and the kernel gets these pages, too, before the write is answered. A large transaction takes 40 % fewer
 * requests then.
 *
 * Nobody's bytes are lost by it: until the answer the kernel has its lock of the file (i_rwsem) for the one who writes, and
 * he has SQLite's. So nobody else writes there, or cuts the file, and what lies behind his write is nobody's. To
 * SQLite zeros are no frame. The file itself is longer first, so that no answer to another request says that it is
 * shorter: the kernel would cut its pages off, perhaps while one of them is on its way to here with what was written.
 *
 * To store a page waits for a READ of it that is on its way. So no thread that serves requests does it.
 */
#include "ops/ahead.h"

#include <unistd.h>
#include "mount/session.h"
#include "ops/pending.h"

void fsd_ahead_store(struct fsd_pend *pend)
{
	const uint64_t page_bytes = (uint64_t)getpagesize();
	uint64_t end = pend->off + pend->size;

	/* Not the page in which the write ends: that is locked until the answer. Should the rest fail, the kernel asks as
	 * it does without. */
	end += (page_bytes - end % page_bytes) % page_bytes;
	fsd_session_store_zeros(pend->fs->session, pend->ino, end, pend->op.longer);
	fuse_reply_write(pend->req, pend->size);
}

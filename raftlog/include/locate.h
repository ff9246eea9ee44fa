/* Lets the owner read a delivered entry again, instead of keeping a copy. No read waits for the loop. */
#ifndef RAFTLOG_LOCATE_H
#define RAFTLOG_LOCATE_H

#include "raftlog.h"

/* Where an entry is on this node's disk. It stays there until a snapshot has passed it, or rlog_install(). */
struct rlog_location {
	/* private to raftlog */
	uint64_t seq, epoch, index, term, offset;
	uint32_t len;
};

/* Finds the entry that is being delivered. 0 or -ENOENT. [in `deliver`] */
int rlog_locate(struct rlog *log, uint64_t index, struct rlog_location *out);

/* Reads and checks the entry; `*out` is a new buffer. 0; -ENOENT: the log has let go of it; -EBADMSG; -errno.
 * [any thread but the loop, also after rlog_stop()] */
int rlog_read_at(struct rlog *log, const struct rlog_location *at, struct rlog_buf **out);

#endif

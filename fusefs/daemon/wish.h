/* Why programs wait to write on this node, and whether that will end soon. */
#ifndef FUSEFS_WISH_H
#define FUSEFS_WISH_H

#include "daemon/notes.h"
#include "monitor/monitor.h"

struct fsd_wish;

/* NULL: out of memory. */
struct fsd_wish *fsd_wish_new(struct fsd *fs);

/* A request waits for this node to be allowed to write (requests.h). Call it again while the request waits. False: that will
 * not happen soon. [any thread] */
bool fsd_wish_add(struct fsd *fs);

/* Notes a change of Raft's view. [raftlog's thread] */
void fsd_wish_viewed(struct fsd_wish *w, const struct rlog_view *view);
/* Takes an FSD_NOTE_WISH or FSD_NOTE_ANSWER of node `from`. [raftlog's thread] */
void fsd_wish_told(struct fsd_wish *w, uint64_t from, const struct fsd_note *note);

void fsd_wish_state(struct fsd_wish *w, struct fsd_wish_state *out); /* [any thread] */

#endif

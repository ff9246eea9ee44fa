/* Lets entries of one thread share their messages and disk writes. Otherwise the loop starts to write the first at once, and
 * the others wait for that write. */
#ifndef RAFTLOG_PLUG_H
#define RAFTLOG_PLUG_H

struct rlog;

/* Batches two entries: this thread's next rlog_submit() does not wake the loop. The one after it does, and so does
 * rlog_unplug(), which must follow. In between, the thread must not wait for an entry. The order of entries is unchanged.
 * [any thread] */
void rlog_plug(void);
/* Like rlog_plug(), but for this thread's next `count` calls of rlog_submit(). */
void rlog_plug_many(unsigned count);
void rlog_unplug(struct rlog *log);

#endif

/* Tells whether this node's Raft loop is held up, as by a disk. It then sends nothing, and publishes no new view. */
#ifndef RAFTLOG_SILENCE_H
#define RAFTLOG_SILENCE_H

struct rlog;

/* With rlog_config.refuses_forwarded, the other nodes wait this much longer for such a node than for a dead machine. */
#define RLOG_HELD_UP_MS 4000

/* Has the loop been held up for so long that the other members may have another leader, whatever the last view says?
 * [any thread] */
bool rlog_is_silent(struct rlog *log);

#endif

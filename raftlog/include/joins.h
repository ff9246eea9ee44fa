/* Lets a founder keep its cluster to itself for a while. */
#ifndef RAFTLOG_JOINS_H
#define RAFTLOG_JOINS_H

/* While `defers`, this process adds no member: a node that wants to join is told to ask again. It belongs to the process, so that
 * it can hold before the log opens. [any thread] */
void rlog_joins_defer(bool defers);

#endif

/* Removes the sockets that a crash has left on this node.
 *
 * They are local, so the application runs without them on the next node. Nobody would notice them until it returns here, perhaps
 * months later, and cannot bind their names.
 *
 * The file "running" of the state directory exists from a start to a clean stop.
 */
#ifndef WALREPL_LOCAL_ABANDONED_H
#define WALREPL_LOCAL_ABANDONED_H

struct wrep;

/* After a crash, removes the sockets, and logs each. [wrep_open()] */
void wrep_abandoned_remove(struct wrep *w);

/* Records a clean stop, unless the node has failed, or a program still has a file open: such a
 * program can no longer remove its files. No lock held. */
void wrep_abandoned_note_stop(struct wrep *w);

#endif

/* Moves aside the lock files, PID files and sockets that a crash has left on this node.
 *
 * They are local, so the application runs without them on the next node. Nobody would notice them until it returns here, perhaps
 * months later, and finds its directory locked by a process that is long dead.
 *
 * The file "running" of the state directory exists from a start to a clean stop. A start that finds it moves such files to
 * abandoned/1/PATH. The files of two earlier crashes stay in abandoned/2 and abandoned/3. A large lock file may be the only
 * copy of its content, so it goes to abandoned/kept-INODE/PATH, which the daemon never removes.
 */
#ifndef WALREPL_LOCAL_ABANDONED_H
#define WALREPL_LOCAL_ABANDONED_H

struct wrep;

/* After a crash, moves the abandoned local files aside. None is open yet. One that cannot be moved is logged. [wrep_open()] */
void wrep_abandoned_move_aside(struct wrep *w);

/* Records a clean stop, unless the node has failed, or a program still has a file open: such a
 * program can no longer remove its files. No lock held. */
void wrep_abandoned_note_stop(struct wrep *w);

#endif

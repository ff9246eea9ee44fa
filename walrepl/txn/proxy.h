/* Writers behind a proxy, such as the programs in gVisor.
 *
 * A sandbox makes the system calls of its programs itself, and differs from SQLite in four ways:
 *
 *  - It keeps their locks to itself.
 *  - It keeps a file open after they have closed it. So a -journal is still open at its removal.
 *  - One of its processes may open and remove the files, while another one writes them.
 *  - It may truncate through a further, write-only descriptor, which no SQLite opens.
 *
 * A process counts as the proxy if it has opened the writer's files, and holds no lock on the database. A process with SQLite's
 * locks never does, so the rules of journal_guard.h apply to it in full. Nor does one that the daemon cannot see.
 */
#ifndef WALREPL_TXN_PROXY_H
#define WALREPL_TXN_PROXY_H

#include "db/db.h"

/* Notes that `handle`, of the database or its -journal, is the writer's. */
void wrep_proxy_note_writer(struct wrep_db *db, const struct wrep_handle *handle)
	REQUIRES(db->lock);
/* Does a proxy make this removal, or this truncation through a write-only handle, for the last writer? */
bool wrep_proxy_acts(struct wrep_db *db, const struct wrep_op *op) REQUIRES(db->lock);
/* May thread `tid` be a proxy that opens the side file `f` with `flags` only to truncate it? It has `f` open already. */
bool wrep_proxy_reopens(struct wrep_file *f, int flags, pid_t tid) REQUIRES(f->db->lock);

/* Is an open with these flags of the kind through which a proxy truncates? */
static inline bool wrep_proxy_flags(int flags)
{
	return (flags & (O_ACCMODE | O_TRUNC | O_APPEND)) == O_WRONLY;
}

#endif

/* Undecided files: ordinary local files (local.h) without content, and placeholders. The first operation on such a file may make
 * a database of it; kind/kind.h says which operations do.
 *
 * The file becomes a database when the Raft log says that one has its name, whichever node asked for that. The applier then
 * turns it into the database's file (wrep_local_becomes()). A program that has the one open has the other open, through the same
 * inode and with the same locks. Both are empty, so nothing is carried over. SQLite reads size and header again in every
 * transaction, so to SQLite another process has made the database.
 *
 * The first write decides under the table's lock, as the applier does. Either the file has content first: then it stays local,
 * and the database hides it. Or it has become the database first: then the write is repeated there. No program ever writes to a
 * hidden file in the belief that it is the database.
 *
 * A placeholder has the name of a database, on a node that may not create that (walrepl.h). It never gets content, and it loses
 * its name with its last close.
 *
 * Any thread may call these functions, unless they name one.
 */
#ifndef WALREPL_LOCAL_UNDECIDED_H
#define WALREPL_LOCAL_UNDECIDED_H

#include "db/db.h"

bool wrep_local_is_undecided(struct wrep_file *f);
/* Mark the begin and the end of a CREATE entry for the file. In between, it is neither removed nor renamed. No lock held. */
void wrep_local_begin_creation(struct wrep_file *f);
void wrep_local_end_creation(struct wrep_file *f);
/* The undecided file of that name, with a reference, if an application has it open; or NULL. */
struct wrep_file *wrep_local_open_and_empty(struct wrep *w, const char *name);
/* Makes the first write to an undecided file, which keeps it local. 0 or -errno; -EAGAIN: it has become a database; -ESTALE:
 * another file has its name. */
int wrep_local_write_first(struct wrep_file *f, const void *buf, size_t len, uint64_t off,
			   struct wrep_op *op);
/* Is a log line about the file due? Once for each file, and not too often for all of them. */
bool wrep_local_tell_once(struct wrep_file *f);
/* Notes that the file's creation on all nodes was refused, or has an unknown outcome. If it is still empty when the last
 * application closes it, it is removed. */
void wrep_local_refused(struct wrep_file *f);

/* Counts an open by an application, or by the daemon, as one of the replicated file `db`. It cannot fail. db->lock held. */
typedef void wrep_local_adopt_fn(struct wrep_file *db, bool internal);
/* Turns the undecided file of the same name into `db`, the file of a new database that no lookup finds yet. Revokes it
 * instead if its owner has no access to `db` (sharing.h). Returns whether applications have it open. `*reserved_fd` gets the
 * file's write fence, which the caller then owns, or -1. [applier] */
bool wrep_local_becomes(struct wrep_file *db, wrep_local_adopt_fn *adopt, int *reserved_fd)
	REQUIRES(db->db->lock);
/* Clears the local file `name` away, because an existing database gets that name. An undecided file is removed. A file with
 * content is only hidden; with `is_replaced` it is removed too, and so are the side files that SQLite has made for it. */
void wrep_local_yield(struct wrep *w, const char *name, bool is_replaced);
/* Removes the frozen local file `f`, whose copy is committed under its final name (file/promotion.c). Its open handles
 * continue with `successor`, whose database is locked and pinned; with NULL they are revoked. 0, or -errno and nothing has
 * changed. */
int wrep_local_hand_over(struct wrep_file *f, struct wrep_file *successor,
			 wrep_local_adopt_fn *adopt) REQUIRES(successor->db->lock);

/* The rest is for the write fence (apply/fence.c). */

/* Notes that an SQLite has the undecided file open, and will ask for RESERVED. Returns whether the daemon holds that lock. */
bool wrep_local_note_sqlite(struct wrep_file *f);
/* Does the local file need the write fence, because it may still become a database, and an SQLite has it open? */
bool wrep_local_wants_fence(struct wrep_file *f);
/* Sets the descriptor that holds RESERVED, or -1, and returns the previous one. [applier] */
int wrep_local_set_reserved(struct wrep_file *f, int fd);
bool wrep_local_is_reserved(struct wrep_file *f);
/* The files that an SQLite has open or that are reserved, for wrep_locals_unref(). NULL: out of memory. */
struct wrep_file **wrep_locals_by_sqlite(struct wrep *w);

#endif

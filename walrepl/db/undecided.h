/* Local files without content: any of them may become a database, by what is done to it first (file/undecided.h says
 * by what).
 *
 * It becomes one when the log says that there is a database of its name, whoever asked for that. The applier then
 * turns the file into that of the database (wrep_local_becomes()): who has the one open has the other open, through the
 * same inode, with the same locks. It is empty on both sides, so nothing is carried over, and to SQLite, which
 * reads size and header anew in every transaction, another process has made the database.
 *
 * The first write decides under the table's lock, as the applier does. So either the file has content first: then it
 * is an ordinary one, which the database hides. Or it has become the database's: then the write is asked for again, of
 * that. Nobody ever writes to what is hidden and believes that it is the database.
 *
 * A *placeholder* is such a file with the name of a database, on a node that may not create that (walrepl.h). It never
 * gets content, no listing shows it, and it loses its name with its last close. It has no name on disk.
 *
 * Any thread; the table's lock is a leaf, but for what the host is asked under a database's lock.
 */
#ifndef WALREPL_DB_UNDECIDED_H
#define WALREPL_DB_UNDECIDED_H

#include "db/db.h"

bool wrep_local_is_empty(struct wrep_file *f); /* a regular file, which has not become another */
/* What it is called now. False: it has no name any more. */
bool wrep_local_name(struct wrep_file *f, char name[WREP_PATH_MAX + 1]);
/* The empty file of that name, if an application has it open, with a reference; or NULL. */
struct wrep_file *wrep_local_open_and_empty(struct wrep *w, const char *name);
/* Make it an ordinary one. -EAGAIN: it has become a database's; -ESTALE: another one's has its name; -errno. */
int wrep_local_write_first(struct wrep_file *f, const void *buf, size_t len, uint64_t off);
/* Is a line about it due? Once for each file, and not too often for all of them. */
bool wrep_local_tell_once(struct wrep_file *f);

/* Count an open of an application, or of the daemon, as one of the database's file `db`. It cannot fail: that is open,
 * and empty. db->lock held. */
typedef void wrep_local_adopt_fn(struct wrep_file *db, bool internal);
/* `db` is the file of a database that was just made, and that nobody can find yet. What is empty and has its name
 * turns into it. Returns whether applications have it open. `*reserved`: a descriptor that is the caller's now, or -1;
 * see below. db->lock held. [applier] */
bool wrep_local_becomes(struct wrep_file *db, wrep_local_adopt_fn *adopt, int *reserved)
	REQUIRES(db->db->lock);
/* A database that there was before gets the name: nobody goes on with what is empty. What is not is hidden, or with
 * `replaced` gone, and with it the side files that SQLite has made for it. [applier] */
void wrep_local_yield(struct wrep *w, const char *name, bool replaced);

/* The content of `f` is about to be copied to a replicated file (file/promotion.c), and must not change until
 * wrep_local_thaw(). The kernel holds back write(2) and truncation during a rename. What it lets through is refused:
 * the writeback of a mapping with -EBUSY, an open with O_TRUNC with -ESTALE. 0; -EBUSY: a write is under way. */
int wrep_local_freeze(struct wrep_file *f);
void wrep_local_thaw(struct wrep_file *f);
/* The copy is committed under its final name: `f` loses its own. Its open handles continue with `successor`, whose
 * database is locked and pinned; with NULL they are revoked. 0, or -errno and nothing has changed. */
int wrep_local_hand_over(struct wrep_file *f, struct wrep_file *successor,
			 wrep_local_adopt_fn *adopt) REQUIRES(successor->db->lock);

/* It was to be on all nodes, which was refused, or nobody knows of: if it is still without content when the last application
 * closes it, its name goes. */
void wrep_local_refused(struct wrep_file *f);

/* Is there an ordinary file of that name, which no application has open? */
bool wrep_local_has_content(struct wrep *w, const char *name);
/* Move it to `path` in the state directory. 0 or -errno. */
int wrep_local_give(struct wrep *w, const char *name, const char *path);

/* For apply/reserve.c. An SQLite has it open, and will look for RESERVED. Returns whether that is held. */
bool wrep_local_is_by_sqlite(struct wrep_file *f);
bool wrep_local_wants_fence(struct wrep_file *f); /* one has, and it is empty */
/* The descriptor by which it is held, or -1. Returns the former. [applier] */
int wrep_local_set_reserved(struct wrep_file *f, int fd);
bool wrep_local_is_reserved(struct wrep_file *f);
/* All that an SQLite has had open, with references, and NULL behind the last. To be freed; NULL: no memory. */
struct wrep_file **wrep_locals_by_sqlite(struct wrep *w);

#endif

/* What the name of a file says: see walrepl.h for wrep_name_kind() and wrep_name_refusal(). Any thread.
 *
 * A name is a database's for one of two reasons. It matches a glob: then it is one's from its birth. Or there is a
 * database that is called so: the log made it, on all nodes, whatever the options of each say. So nodes with other
 * globs differ in how a file becomes a database, never in which there are.
 */
#ifndef WALREPL_DB_NAMING_H
#define WALREPL_DB_NAMING_H

#include "walrepl.h"

struct wrep_db;

/* What the name means now: the kind of a database's file, or WREP_STRAY for rsync's copy of one, or WREP_LOCAL for any other
 * name. `*db`, unless `db` is NULL, gets that database with a reference, or NULL if only a glob says so. An ordinary file has
 * no side files. No database's lock held. */
enum wrep_kind wrep_name_resolve(struct wrep *w, const char *name, struct wrep_db **db);
/* Does --files let a new file of this name be a replicated regular file? A copied side file is part of its database, so every
 * policy does (file/pair.h). No database's lock held. */
bool wrep_name_replicates_bytes(struct wrep *w, const char *name);
/* The same for a file that the Raft log has, which may be either part of such a pair. db->lock held. */
bool wrep_db_replicates_bytes(const struct wrep_db *db);
/* Can only a side file get this name? That holds beside a database, and beside a file that matches a glob and is being written.
 * No database's lock held. */
bool wrep_name_is_reserved(struct wrep *w, const char *name);
/* Does a replicated file other than `db`, which may be NULL, have the name? A request that has resolved it to `db` and then
 * found nothing has met the applier, and has not seen the name free. */
bool wrep_name_has_changed(struct wrep *w, const char *name, const struct wrep_db *db);
/* Is a file that is made under that name a local one? */
bool wrep_name_is_local(struct wrep *w, const char *name);
/* Does a glob say that what is called so is local, always? */
bool wrep_name_is_for_local(const struct wrep *w, const char *name);
/* Can there be one: is it no name of a database's file? (A socket, or what was made under other options.) */
bool wrep_name_may_be_local(struct wrep *w, const char *name);
/* Is a file in the data directory, or else on the tmpfs, named like a database's, although no restored database needs it? */
bool wrep_name_is_left_over(struct wrep *w, const char *path, bool is_in_data);
/* May a directory be called so? 0, -EPERM: like the side file of a database; or what is wrong with the name. */
int wrep_name_admits_directory(struct wrep *w, const char *path);

#endif

/* Namesakes: replicated files and directories whose names end like those of side files, such as `fix-wal`.
 *
 * A namesake's backing file is where the side file of `fix` would be. The Raft log keeps `fix` from being a database meanwhile
 * (state/side_names.h), but it may be empty or a regular file. So code that finds or removes side files by name asks here first.
 *
 * Any thread may call these functions. The table's lock is a leaf.
 */
#ifndef WALREPL_DB_NAMESAKES_H
#define WALREPL_DB_NAMESAKES_H

#include "db/db.h"

int wrep_namesakes_new(struct wrep *w); /* 0 or -ENOMEM */
void wrep_namesakes_free(struct wrep *w);

/* Record that a replicated file gets or loses the name `path`, if that ends like a side file's. Both calls take the same
 * pointer, which is valid in between. Adding aborts without memory. */
void wrep_namesakes_add(struct wrep *w, const char *path);
void wrep_namesakes_remove(struct wrep *w, const char *path);

/* Does a replicated file or directory have this name, which ends like a side file's? */
bool wrep_is_namesake(struct wrep *w, const char *path);
/* Does a replicated file or directory have the name of the side file `kind` of `db`? False for WREP_DB. */
bool wrep_side_is_taken(struct wrep *w, const char *db, enum wrep_kind kind);
/* Does a replicated file or directory have the name of the -wal, -shm or -journal of `db`? */
bool wrep_any_side_is_taken(struct wrep *w, const char *db);

#endif

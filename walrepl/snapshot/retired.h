/* Files of databases that a fetch may leave behind.
 *
 * A fetch takes what it can from the files that are there, and replaces the names of all databases. What nobody has then
 * goes: what is called like a database, and is none, is found by a look into the directories (restore.c). What is called
 * otherwise might be somebody else's there. So its name is noted before the fetch, in DATA/.dqlitefs/retired, with a zero
 * byte behind each, and outlives one that is interrupted.
 */
#ifndef WALREPL_SNAPSHOT_RETIRED_H
#define WALREPL_SNAPSHOT_RETIRED_H

#include <stdint.h>

struct wrep;

/* There is a file of ours under that name. What cannot be noted stays: it is in nobody's way but the disk's. */
void wrep_retired_note(struct wrep *w, const char *name);
/* Notes the names that CREATE and RENAME entries of the previous log made. That process may have applied entries which this
 * one never gets delivered, since the fetch comes first. Then makes all notes durable. Call it before the databases are
 * replaced, while `names_index` is that of their names. [applier] */
void wrep_retired_note_log(struct wrep *w, uint64_t names_index);
/* All databases are known: remove the files that are noted, and no database's. 0 or -errno. */
int wrep_retired_tidy(struct wrep *w);

#endif

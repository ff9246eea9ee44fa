/* Files after a restart. */
#ifndef WALREPL_SNAPSHOT_RESTORE_H
#define WALREPL_SNAPSHOT_RESTORE_H

#include <stdint.h>
#include "db/db.h"
#include "record/manifest.h"

/* ---- files that a snapshot transfer may leave behind -------------------------------------------- */

/* Files of databases that a fetch may leave behind.
 *
 * A fetch takes what it can from the files that are there, and replaces the names of all databases. What nobody has then
 * goes: what is called like a database, and is none, is found by a look into the directories (restore.c). What is called
 * otherwise might be somebody else's there. So its name is noted before the fetch, in DATA/.dqlitefs/retired, with a zero
 * byte behind each, and outlives one that is interrupted.
 */

struct wrep;

/* There is a file of ours under that name. What cannot be noted stays: it is in nobody's way but the disk's. */
void wrep_retired_note(struct wrep *w, const char *name);
/* Notes the names that CREATE and RENAME entries of the previous log made. That process may have applied entries which this
 * one never gets delivered, since the fetch comes first. Then makes all notes durable. Call it before the databases are
 * replaced, while `names_index` is that of their names. [applier] */
void wrep_retired_note_log(struct wrep *w, uint64_t names_index);
/* May the previous process have made a directory at `path` after entry `index`? The first call reads the Raft log; true if that
 * fails. `index` must not decrease between calls. A directory that got the path by a rename does not count, since no entry
 * before a completed rename is applied again. [applier] */
bool wrep_restore_may_have_remade(struct wrep *w, const char *path, uint64_t index);
void wrep_restore_free(struct wrep *w); /* what that has read */
/* All databases are known: remove the files that are noted, and no database's. 0 or -errno. */
int wrep_retired_tidy(struct wrep *w);
/* The notes outlast that as long as the mark of a snapshot transfer does. It is gone now. */
void wrep_retired_forget(struct wrep *w);

/* ---- restoring ---------------------------------------------------------------------------------- */

int wrep_restore(struct wrep *w, const struct wrep_manifest *m, uint64_t last_index);
/* Nothing is known of this node's files: remove what lies there. */
int wrep_restore_nothing(struct wrep *w);
/* Do the hashes of this database add up to its checksum, now that the tail is applied? */
bool wrep_verify(struct wrep_db *db) REQUIRES(db->lock); /* db->lock held */
void wrep_wal_aside_remove(struct wrep *w, uint64_t id);

#endif

/* Restores the files from a manifest, after a restart or a snapshot transfer. */
#ifndef WALREPL_SNAPSHOT_RESTORE_H
#define WALREPL_SNAPSHOT_RESTORE_H

#include <stdint.h>
#include "db/db.h"
#include "record/manifest.h"

/* ---- files that a snapshot transfer may leave behind -------------------------------------------- */

/* A fetch reuses the files that are there, and replaces the names of all databases. Files that no database
 * has afterwards are removed, unless they might be somebody else's. So the node's own names are noted before the fetch,
 * in DATA/.dqlitefs/retired, each with a zero byte behind it. The notes outlive an interrupted fetch. */

struct wrep;

/* Notes that a replicated file has this name. If that fails, the file may stay behind, which costs only disk space. */
void wrep_retired_note(struct wrep *w, const char *name);
/* Notes the names that CREATE and RENAME entries of the previous log made. That process may have applied entries which this
 * one never gets delivered, since the fetch comes first. Then makes all notes durable. Call it before the databases are
 * replaced, while `names_index` is that of their names. [applier] */
void wrep_retired_note_log(struct wrep *w, uint64_t names_index);
/* May the previous process have made a directory at `path` after entry `index`? The first call reads the Raft log; true if that
 * fails. `index` must not decrease between calls. Also true if that process has renamed any directory after `index`.
 * [applier] */
bool wrep_restore_may_have_remade(struct wrep *w, const char *path, uint64_t index);
void wrep_restore_free(struct wrep *w); /* frees what that has read */
/* Removes the noted files that belong to no database, once all databases are known. 0 or -errno. */
int wrep_retired_tidy(struct wrep *w);
/* Removes the notes of retired files, once the mark of a snapshot transfer is gone. */
void wrep_retired_forget(struct wrep *w);

/* ---- restoring ---------------------------------------------------------------------------------- */

/* Sets aside the foreign files that restoring `m` would remove (foreign.h). A snapshot transfer calls it before it changes a
 * file, with the `places` of this node's files. With NULL the Raft log accounts for the files that `m` lacks. 0 or -errno. */
int wrep_restore_spare_foreign(struct wrep *w, const struct wrep_manifest *m,
			       const struct wrep_manifest *places);
int wrep_restore(struct wrep *w, const struct wrep_manifest *m, uint64_t last_index);
/* Removes all leftover files that belong to no known database. 0 or -errno. */
int wrep_restore_nothing(struct wrep *w);
void wrep_wal_aside_remove(struct wrep *w, uint64_t id);

#endif

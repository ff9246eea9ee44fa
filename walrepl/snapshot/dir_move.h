/* Moves a renamed directory, or two exchanged names, on the disk, and completes that after a restart. The applier calls these functions in this
 * order; names/dir_rename.c says why a crash does no harm. */
#ifndef WALREPL_SNAPSHOT_DIR_MOVE_H
#define WALREPL_SNAPSHOT_DIR_MOVE_H

#include "base/path.h"
#include "base/wrep.h"
#include "snapshot/exchange.h"

/* Makes what the move will need, while a full disk can still put it off. `plan` is all zeros, and only an exchange fills it in.
 * 0 or -errno. */
int wrep_dir_move_prepare(struct wrep *w, const struct wrep_move *m,
			  struct wrep_exchange_plan *plan);
/* Notes durably that entry `index` makes this move. 0 or -errno. */
int wrep_dir_move_note(struct wrep *w, const struct wrep_move *m,
		       const struct wrep_exchange_plan *plan, uint64_t index);
/* In place of that note, if no manifest is to follow: frees the new path, and records `index` for w->restart.moved_until,
 * both durably. 0 or -errno. */
int wrep_dir_move_mark(struct wrep *w, const struct wrep_move *m, uint64_t index);
/* Removes that record durably, before a snapshot transfer moves local files. 0 or -errno. */
int wrep_dir_move_unmark(struct wrep *w);
/* Have the moving backing directories nothing but what the mount shows? If entry `index` comes for the second time, the rest is
 * removed: it belongs to a later directory of that path, and comes again too. */
bool wrep_dir_move_is_clean(struct wrep *w, const struct wrep_move *m, uint64_t index);
/* Moves the backing directory, that of the -shm files, and that of the local files. An empty
 * directory at the new path is replaced. Steps that were done before are skipped. 0 or -errno. */
int wrep_dir_move_files(struct wrep *w, const struct wrep_move *m,
			const struct wrep_exchange_plan *plan, uint64_t index);
/* Durably puts back what a failed wrep_dir_move_files() has moved. 0 or -errno; -ENOTSUP: an exchange has begun. */
int wrep_dir_move_undo(struct wrep *w, const struct wrep_move *m,
		       const struct wrep_exchange_plan *plan);
/* Make the move durable, and forget the note. 0 or -errno. */
int wrep_dir_move_end(struct wrep *w, const struct wrep_move *m);

/* After a restart, before any file is restored: completes the noted move if the names as of `names_index`
 * include it. Otherwise its entry comes again, and the note is removed. Sets w->restart.moved_until. 0 or -errno. */
int wrep_dir_move_resume(struct wrep *w, uint64_t names_index);
/* Removes the note of a move, when a restart is complete or a snapshot transfer replaces all names. 0 or -errno. */
int wrep_dir_move_finish(struct wrep *w);

#endif

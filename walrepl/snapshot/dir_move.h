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
/* Write down, durably, that entry `index` does that. 0 or -errno. */
int wrep_dir_move_note(struct wrep *w, const struct wrep_move *m,
		       const struct wrep_exchange_plan *plan, uint64_t index);
/* Do it on the disk: the databases' directory, that of their -shm, and that of this node's own files. What is empty at the
 * new path goes. Where it was done before nothing happens. 0 or -errno. */
int wrep_dir_move_files(struct wrep *w, const struct wrep_move *m,
			const struct wrep_exchange_plan *plan, uint64_t index);
/* That has failed: puts back, durably, what it has moved. 0 or -errno; -ENOTSUP: an exchange has begun. */
int wrep_dir_move_undo(struct wrep *w, const struct wrep_move *m,
		       const struct wrep_exchange_plan *plan);
/* Make the move durable, and forget the note. 0 or -errno. */
int wrep_dir_move_end(struct wrep *w, const struct wrep_move *m);

/* After a restart, before anything is taken up: names are as of entry `names_index`. Do what is noted, if they are as that
 * entry left them; else it comes again, and the note goes. 0 or -errno. */
int wrep_dir_move_resume(struct wrep *w, uint64_t names_index);
/* A restart is complete, or a snapshot transfer replaces all names: the note goes. 0 or -errno. */
int wrep_dir_move_finish(struct wrep *w);

#endif

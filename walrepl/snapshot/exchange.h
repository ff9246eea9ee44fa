/* Exchanges two names on the disk, in such a way that a restart can complete it. snapshot/dir_move.c keeps the note.
 *
 * RENAME_EXCHANGE does not serve: some file systems lack it, and after a crash nothing shows whether it has happened. Three
 * plain renames do, if the spare name exists beforehand as an empty placeholder:
 *
 *   from  to  spare   next step
 *    A    B   empty   from -> spare
 *    -    B    A      to -> from
 *    B    -    A      spare -> to
 *    B    A    -      none
 *
 * That happens in each tree: the backing files, the -shm files and the local files. A tree with only one of the two names needs
 * one rename. [applier, and before it begins]
 */
#ifndef WALREPL_SNAPSHOT_EXCHANGE_H
#define WALREPL_SNAPSHOT_EXCHANGE_H

#include "base/path.h"
#include "base/wrep.h"

/* What `from` and `to` were in the data directory before the exchange: 'd', 'f', or '-' for a lost file. */
struct wrep_exchange_plan {
	char kinds[3]; /* ends with a NUL */
};

/* Fills in `plan` and makes the placeholders, which the caller has to sync. It may be repeated. 0 or -errno. */
int wrep_exchange_prepare(struct wrep *w, const struct wrep_move *m,
			  struct wrep_exchange_plan *plan);
/* Does the steps that are left, without a sync. 0 or -errno. */
int wrep_exchange_files(struct wrep *w, const struct wrep_move *m,
			const struct wrep_exchange_plan *plan);
/* Is it certain that a prepared exchange has moved nothing yet? */
bool wrep_exchange_is_untouched(struct wrep *w, const struct wrep_move *m,
				const struct wrep_exchange_plan *plan);
/* Gives an exchange up, because the Raft log or a snapshot transfer will provide the backing files.
 * Frees the spare names without the loss of a local file. 0 or -errno. */
int wrep_exchange_abandon(struct wrep *w, const struct wrep_move *m);

#endif

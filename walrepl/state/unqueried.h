/* Nothing replaces a file between its join (file/pair.h) and its first query.
 *
 * On a local disk the side file would still exist, and complete a database that is copied next. Here that copy would lack it.
 *
 * The commit that plays a side file sets `is_unqueried` in the file's version, before any entry removes that side file. The join's
 * last commit keeps the mark. A commit by SQLite clears it, and so does a DISCARD that reports a query (file/unqueried.h).
 *
 * A manifest may have the mark from a later moment than the version. A replay still ends with the right one, because no entry
 * reads it to set or clear it, and refusals follow the manifest's list (side_names.h). One thread at a time.
 */
#ifndef WALREPL_STATE_UNQUERIED_H
#define WALREPL_STATE_UNQUERIED_H

#include "state/state.h"

/* Would `e`, which is no transaction, remove, rename or replace a database that was joined with its side files and has had
 * no query since? */
bool wrep_unqueried_bars_name(const struct wrep_replicated *s, const struct wrep_entry *e);
/* Is this COMMIT a copy over a database that was joined with its side files, and has had no query since? */
bool wrep_unqueried_bars_commit(const struct wrep_change *c);

#endif

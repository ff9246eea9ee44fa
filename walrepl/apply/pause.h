/* The writers' pause for a backup. wrep_pause_writers() in walrepl.h is that for a transfer. */
#ifndef WALREPL_APPLY_PAUSE_H
#define WALREPL_APPLY_PAUSE_H

#include "walrepl.h"

/* As wrep_pause_writers(), but a database in WAL mode keeps its fence open, because a writer without a busy timeout would
 * fail there. Its next write to the -wal waits instead, also amid a transaction (db/wal_delay.h). */
int wrep_pause_for_backup(struct wrep *w, unsigned timeout_ms);

#endif

/* Checks what the daemon's own SQLite writes. It follows the wal-index, which any program can overwrite, and it reads frames
 * from a disk that may have damaged them. */
#ifndef WALREPL_REPAIR_OWN_WRITES_H
#define WALREPL_REPAIR_OWN_WRITES_H

#include "sqlite/conn_host.h"

/* The `write` of struct wrep_conn_host, for the struct wrep_db `ctx`. A refusal has begun a repair, or has invalidated the
 * wal-index. [applier, no lock held] */
int wrep_own_write(void *ctx, const struct wrep_conn_write *write);

#endif

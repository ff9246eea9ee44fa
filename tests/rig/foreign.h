/* Transactions of another node come to the rig's replica, and applications that are in their way. */
#ifndef FOREIGN_H
#define FOREIGN_H

#include "replica_rig.h"

struct foreign {
	uint64_t db_id, base_version;
	uint32_t pages;
	uint8_t content;
	uint64_t wrong; /* by how much its checksum is */
};

/* The entry that commits them: of one database, or of several at once. */
struct rlog_buf *foreign_group(const struct foreign *t, uint32_t count);
void deliver_foreign(const struct foreign *t, uint32_t count);

/* Of the replicated state; and what the database's files show. */
uint64_t version(const char *name);
uint64_t database_id(const char *name);
void wait_local_version(const char *name, uint64_t wanted);

/* An application opens a file, which another node may just have made. */
struct wrep_file *open_file(const char *name, int flags);
/* SQLite does. */
struct wrep_file *open_database(const char *name);
/* It has a SHARED lock, which keeps the applier out until that descriptor is closed. */
int lock_out(const char *name);

#endif

/* Databases are made. */
#ifndef WALREPL_FILE_BECOMING_H
#define WALREPL_FILE_BECOMING_H

#include "db/db.h"

/* Ask the log for a database; the application has it open then. `begun`: it has begun to write, and goes on as far as
 * it may. WREP_PENDING, -errno. */
int wrep_database_create(struct wrep *w, const char *name, const struct wrep_new_file *as,
			 bool begun, struct wrep_op *op);

/* The empty local file `f` becomes a database, because of the request `op`. `flags` are those by which such a request would
 * have opened it. WREP_AGAIN or -errno. */
int wrep_become(struct wrep_file *f, int flags, struct wrep_op *op);

#endif

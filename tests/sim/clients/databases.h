/* What other workloads use of databases.c. */
#ifndef TESTS_SIM_CLIENTS_DATABASES_H
#define TESTS_SIM_CLIENTS_DATABASES_H

#include "clients/sql.h"

/* Chooses the sizes of its pages and rows. The caller sets `modes`. */
void database_init(struct database *d, const char *path);
/* One attempt to create it through SQLite. */
void database_create(struct database *d);
/* An attempt_fn: does this node show everything that is committed to the struct database? */
const char *database_is_current(void *database);

#endif

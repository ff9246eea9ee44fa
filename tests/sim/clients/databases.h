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

/* The path of a random database of databases_workload, which must be running. */
const char *database_any_path(void);
/* Is it the path of a database that no program replaces or removes? */
bool database_is_lasting(const char *path);

#endif

/* A query begins with a lookup of the database's -journal and -wal. The daemon may see nothing else of it. */
#ifndef WALREPL_QUERIES_H
#define WALREPL_QUERIES_H

#include "walrepl.h"

/* The thread `tid` of an application (0: unseen) looks up `name`, which may be any path. [any thread] */
void wrep_note_lookup(struct wrep *w, const char *name, pid_t tid);

#endif

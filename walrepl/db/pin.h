/* Whose files are open. */
#ifndef WALREPL_DB_PIN_H
#define WALREPL_DB_PIN_H

#include "db/db.h"
#include "db/table.h"

int wrep_pins_new(struct wrep *w);   /* 0 or -ENOMEM */
void wrep_pins_free(struct wrep *w); /* no other thread is left */
/* How many descriptors the process may have, and how often it has run out of them. */
int wrep_descriptor_limit(const struct wrep *w);
unsigned wrep_descriptor_shortages(const struct wrep *w);
/* Until the counterpart the descriptors of all incarnations in db->files are there. 0; -ENOENT: the
 * database's own is gone from the data directory (wrep_db_missing()); -EMFILE; -errno. `internal`: not
 * for an application. db->lock held. */
int wrep_db_pin(struct wrep_db *db, bool internal) REQUIRES(db->lock);
void wrep_db_unpin(struct wrep_db *db) REQUIRES(db->lock);
/* The counterpart of the hold that an open of `f` took. db->lock held. */
void wrep_file_unpin(struct wrep_file *f) REQUIRES(f->db->lock);
/* Something that kept the files open has ended: close them if it was the last. db->lock held. */
void wrep_db_close_unpinned(struct wrep_db *db) REQUIRES(db->lock);
/* A hold found the database file missing: repair it. No lock held. */
void wrep_db_missing(struct wrep_db *db);
/* Does `error` say that there are no descriptors left? Then a line says so, now and then. */
bool wrep_out_of_descriptors(struct wrep *w, int error, const char *name);
/* Sync and close some of those that are idle, if they are many. Keeper only. */
bool wrep_unsynced_many(struct wrep *w);
/* The undecided transaction is decided: if the applier has removed the database meanwhile, let its files go.
 * db->lock held. */
void wrep_db_settled(struct wrep_db *db) REQUIRES(db->lock);

/* As wrep_db_all() and WREP_EACH_DB(), for the databases that are open or have a transaction, and a few that had
 * recently. The cost does not depend on the others. */
int wrep_db_all_used(struct wrep *w, struct wrep_db ***out, size_t *count);
#define WREP_EACH_USED_DB(db, w) WREP_EACH_DB_OF(db, w, wrep_db_all_used)
/* Forgets those that are no longer in use. No lock held. [snapshotter] */
void wrep_used_prune(struct wrep *w);

/* So many idle databases may be unsynced. */
#define WREP_UNSYNCED_MAX 64
/* The first of them if they are more than `max`, else NULL; a reference. */
struct wrep_db *wrep_unsynced_pop(struct wrep *w, unsigned max);

#endif

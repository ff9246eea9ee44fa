/* Hard links on this node.
 *
 * A file has a first name, under which its backing file lies. Each further name is a *hard link*: a struct wrep_db without
 * content, as a symbolic link is, that refers to the file. So it is created, renamed, removed, restored and transferred like
 * any other. Applications never get it, because wrep_db_by_name() follows it.
 */
#ifndef WALREPL_DB_LINKS_H
#define WALREPL_DB_LINKS_H

#include "db/db.h"

/* Makes the new `db`, which is not shown yet, a hard link to `file`. Takes that reference. Aborts without memory, as
 * wrep_work_make() does. */
void wrep_links_make(struct wrep_db *db, struct wrep_db *file);

static inline bool wrep_db_is_hard_link(const struct wrep_db *db)
{
	return db->link && !db->link[0];
}

/* The file of a hard link, which has a reference to it; else `db`, which may be NULL. */
struct wrep_db *wrep_links_follow(struct wrep_db *db);

/* Has the file a hard link in the Raft log, or one that is still shown? Needs no lock. */
static inline bool wrep_db_has_links(const struct wrep_db *db)
{
	return db->listing.link_marks > 0;
}

/* How many hard links to `file` are shown. This and the next three functions take w->lock. */
unsigned wrep_links_count(struct wrep_db *file);
/* Copies the path of the newest shown hard link to `file`, and returns its ID; 0: there is none. */
uint64_t wrep_links_newest(struct wrep_db *file, char path[WREP_PATH_MAX + 1]);
/* Copies the path of the oldest shown hard link after `after_id` that has a side file's suffix. Returns its ID, or 0. */
uint64_t wrep_links_next_side(struct wrep_db *file, uint64_t after_id,
			      char path[WREP_PATH_MAX + 1]);
bool wrep_links_are_below(struct wrep_db *file, const char *dir);

/* May SQLite begin to write `db`? 0; -EMLINK, with a log line. */
int wrep_links_admit_sqlite(struct wrep_db *db);
/* May a program copy a side file of `db` to `name`? 0; -EPERM, with a log line: that is beside a hard link, where it would never
 * be played into the database. Needs no lock. */
int wrep_links_admit_side_copy(struct wrep_db *db, const char *name);

/* Notes that a lookup of the hard link `db` has found the file `f`. An open does not tell which name it has used. */
void wrep_links_note_lookup(struct wrep_db *db, const struct wrep_file *f) REQUIRES(db->lock);
/* Has the last lookup of the hard link `db` found `f` (may be NULL)? Both functions need the file's lock, not the link's. */
bool wrep_links_has_led_to(const struct wrep_db *db, const struct wrep_file *f) REQUIRES(db->lock);
/* Between these two, wrep_db_has_links() stays true for `file`, even if its last hard link goes. */
void wrep_links_hold(struct wrep_db *file);
void wrep_links_release(struct wrep_db *file);

/* For table.c: the hard link `db` enters or leaves the table of names, or leaves that of ids. */
void wrep_links_show(struct wrep_db *db) REQUIRES(db->w->lock);
void wrep_links_hide(struct wrep_db *db) REQUIRES(db->w->lock);
void wrep_links_remove(struct wrep_db *db);

#endif

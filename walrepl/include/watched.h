/* Watched directories, as far as the host takes part.
 *
 * While this node *watches* a directory, no other node changes a name in it, the directory itself, or a regular file in it,
 * without a *recall* first (struct wrep_host). So the host needs no catching up there (reads.h), and may let the kernel keep
 * its answers. The content of databases is not covered.
 *
 * Directories share a fixed number of *slots*, and a watch or a recall is about all directories of a slot.
 *
 * Any thread may call these functions, with no lock of walrepl held.
 */
#ifndef WALREPL_WATCHED_H
#define WALREPL_WATCHED_H

#include "walrepl.h"

#define WREP_WATCH_SLOTS 3833U /* a prime, and a bit for each fits into one note */

/* A recall names what the change is about: a result of wrep_watch_name(), or one of these. */
#define WREP_NO_NAME UINT64_C(0)
#define WREP_ALL_NAMES ((UINT64_C(1) << 48) - 1)

/* A directory's ID, which is the same on all nodes. The top, which is NULL, has 0. */
uint64_t wrep_dir_id(const struct wrep_dir *d);

static inline unsigned wrep_watch_slot(uint64_t dir_id)
{
	return (unsigned)(dir_id % WREP_WATCH_SLOTS);
}

/* A hash of a name in a directory, between WREP_NO_NAME and WREP_ALL_NAMES. */
uint64_t wrep_watch_name(uint64_t dir_id, const char *name);

enum wrep_watch {
	WREP_UNWATCHED,
	/* The kernel is to keep nothing, because both this node and another one change the directory. Calls that change it hold
	 * the kernel's lock, behind which the recall of a kept name can get stuck. */
	WREP_WATCHED_UNCACHED,
	WREP_WATCHED_CACHED,
};

/* Notes that an application reads in the directory, and returns whether that is watched. A few such
 * calls begin a watch, if no other node has changed the directory for `quiet_ms`. */
enum wrep_watch wrep_watch_look(struct wrep *w, uint64_t dir_id, unsigned quiet_ms);

/* Checks again the recalls that the host could not complete at once. */
void wrep_watches_review(struct wrep *w);
/* Recalls all watches of this node. */
void wrep_watches_recall(struct wrep *w);
/* Makes the node stale, because the host is about to let the kernel use a name that was recalled. */
void wrep_watch_break(struct wrep *w);

/* For how long a path that leads nowhere stays so, unless a request of this node's kernel creates it. */
enum wrep_absence {
	WREP_ABSENT_NOW,
	WREP_ABSENT_WHILE_WATCHED,
	/* The -journal or -wal of a database with a rollback journal: until the applier creates that file, or the database's name
	 * leads to something else. SQLite's lookup matters to walrepl only beside an empty file (wrep_side_asked_for()). */
	WREP_ABSENT_BESIDE_DATABASE,
};
enum wrep_absence wrep_absence_of(struct wrep *w, const char *path);

/* Does a watch on its directory cover the file? True for replicated files that are no databases. */
bool wrep_file_is_watchable(struct wrep_file *f);
/* Is the file watchable, with nothing under way on this node that changes its attributes unknown to the kernel? */
bool wrep_file_is_at_rest(struct wrep_file *f);

#endif

/* The files of a database that is about to get another name. */
#ifndef WALREPL_NAMES_FORMER_H
#define WALREPL_NAMES_FORMER_H

#include "db/db.h"
#include "sqlite/formats.h"

/* What is left of the incarnation that is given up. */
struct wrep_former {
	struct wrep_db *db;
	struct wrep_file *files[4]; /* references, or NULL; with descriptors while `held` */
	bool held;		    /* else the database has lost its file */
	bool goes_on;		    /* it is no former incarnation: who has it open keeps it */
	bool leaves[4];		    /* a program may expect this side file to stay */
	struct wrep_capture *capture;
	char super[WREP_SUPER_PATH_MAX]; /* the super-journal that its -journal names, or "" */
};

/* Does the file keep its users over the rename that the applier has come to? [applier] */
bool wrep_former_goes_on(const struct wrep_db *db) REQUIRES(db->lock);
/* Nobody has the database open any more, unless it keeps its users (wrep_former_goes_on()). A lookup by its name
 * finds it (db/files.h) until wrep_seen_end(). 0, and wrep_former_clear() is to follow; -EBUSY: a transaction is undecided;
 * -EMFILE; -ECANCELED: it has been retired. [applier] */
int wrep_former_give_up(struct wrep_db *db, struct wrep_former *old);
/* All that is committed is in the database file then, on the disk. 0 or -errno: for want of space it can be done
 * again. */
int wrep_former_complete(struct wrep_former *old);
/* Empty files take the place of the side files that programs know, which a local disk would leave at the old name. */
void wrep_former_leave_sides(const struct wrep_former *old);
void wrep_former_clear(struct wrep_former *old);
/* The same for one that keeps its users, whose file is durable but for what the manifest in force has in a backlog. That
 * one's lock held. 0 or -errno. */
int wrep_former_sync_kept(struct wrep_db *db);

#endif

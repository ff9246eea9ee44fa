/* Opens the databases of a backup, and begins a read transaction in each, all as of one Raft log entry. */
#ifndef COMMANDS_BACKUP_TAKE_DATABASES_H
#define COMMANDS_BACKUP_TAKE_DATABASES_H

#include "backup/take/job.h"

/* The open database of that name, or NULL. */
struct fsd_backup_database *fsd_backup_find_database(const struct fsd_backup *b, const char *name);

/* Ends the database's read transaction, and closes it. It may be closed already. */
void fsd_backup_close_view(struct fsd_backup_database *d);

/* Closes all databases, and frees their list. */
void fsd_backup_close_databases(struct fsd_backup *b);

/* Has the user named this database, or none at all? */
bool fsd_backup_is_wanted(const struct fsd_backup *b, const char *name);

/* Prints that a named database does not exist, and returns -ENOENT. */
int fsd_backup_no_such_database(const struct fsd_backup *b, const char *name);

/* Opens the wanted databases, and begins a read transaction in each, all as of b->index. `listed`: the databases in the node's
 * status. 0, FSD_DISTURBED, or -errno after an error message. Close them in every case. */
int fsd_backup_begin_reading(struct fsd_backup *b, const json_t *listed);

/* Opens each named database that is still a regular file as SQLite would, which makes it a database: one that was copied
 * with a side file needs that. Reports no failure. */
void fsd_backup_open_copied(struct fsd_backup *b);

#endif

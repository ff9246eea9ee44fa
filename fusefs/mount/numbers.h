/* The numbers by which the kernel, and applications, know the files of the mount.
 *
 * None is ever used again, by no later mount either: SQLite looks at the number that its database's name leads to
 * before it makes a -journal, and where it is another one than that of the file it has open it writes nothing
 * ("attempt to write a readonly database"). So an application that has one of a mount that has ended does no harm to
 * the database that is called so now.
 *
 * Databases have numbers in a row of their own, in memory that the guard shares: it can name them when the daemon is
 * dead.
 */
#ifndef FUSEFS_NUMBERS_H
#define FUSEFS_NUMBERS_H

#include <stdbool.h>
#include <stdint.h>

struct fsd_numbers;

/* Before the guard is forked. NULL: out of memory. */
struct fsd_numbers *fsd_numbers_new(void);

/* [any thread] */
uint64_t fsd_numbers_next(struct fsd_numbers *n, bool database);

/* Those of databases are `*first` and up, below what is returned. */
uint64_t fsd_numbers_of_databases(const struct fsd_numbers *n, uint64_t *first);

/* Of whichever sort: what this gives for a number of a mount is at least the first one of that, and less than the first
 * one of the next mount. */
uint64_t fsd_numbers_place(uint64_t number);

/* The guard also has to name each -shm that is open without passthrough. Put its number into a slot, which is the
 * descriptor of its backing file, or 0 when it is closed. 0, or -EMFILE beyond a million. [one thread at a time] */
int fsd_numbers_set_shm(struct fsd_numbers *n, int slot, uint64_t number);
/* What is in a slot. False: neither this one nor any later one was used. */
bool fsd_numbers_get_shm(const struct fsd_numbers *n, uint64_t slot, uint64_t *number);

#endif

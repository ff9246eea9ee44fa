/* Which file names belong to databases. Private to walrepl.
 *
 * A name is a path relative to the mount: "app.db", "a/b/app.db". Its last part says what it is.
 * A name that matches *.db, *.sqlite, *.sqlite3, *.db3 or one of the configured globs is a database's from its
 * birth; any other is one when there is such a database (db/naming.h).
 * Its side files are that name with -wal, -shm or -journal behind it, and its super-journals that name
 * with -mjXXXXXX9XX. No glob matches a name that ends like a side file. db/naming.h says when
 * another file may have such a name.
 * ".NAME.XXXXXX", six letters or digits behind a database's name, is what rsync calls a copy of it that is
 * not complete: a database as well.
 */
#ifndef WALREPL_SQLITE_NAMES_H
#define WALREPL_SQLITE_NAMES_H

#include <stdbool.h>
#include <stddef.h>
#include "walrepl.h"

/* Can that be the path of a database or a directory? `len` bytes, at most WREP_PATH_MAX; each part has 1 to
 * 255, none is "." or "..", none is empty, and the first does not begin like the directory of the
 * daemon's own files. Any thread. */
bool wrep_names_path_valid(const char *path, size_t len);

/* What a path would be if there was such a database, whatever it is called: `kind` is WREP_DB, then `base` is `path`, or
 * that of a side file of `base`. False: no database may have that name. Any thread. */
bool wrep_names_split(const char *path, enum wrep_kind *kind, char base[WREP_PATH_MAX + 1]);

/* Is it called like a side file of any database, or like rsync's copy of one? Any thread. */
bool wrep_names_is_side(const char *path);

/* Is `name` a file of a database by its name alone? `match`: further globs, NULL-terminated, or NULL. Fills `kind`
 * and, when not NULL, `base` with the name of the database. A database's name leaves room for
 * "-journal" within the 255 bytes of a file name. Any thread. */
bool wrep_names_kind(const char *const *match, const char *name, enum wrep_kind *kind,
		     char base[WREP_PATH_MAX + 1]);

#define WREP_DB_NAME_MAX 247 /* the longest file name that leaves room for "-journal" */

/* Can the database have a file of `kind`, WREP_DB to WREP_JOURNAL, or would that name be too long? Any thread. */
bool wrep_names_has_room(const char *db, enum wrep_kind kind);

/* The name of that file. Without room for it the name is empty, so system calls give ENOENT. Any thread. */
#define WREP_FILE_NAME_SIZE (WREP_PATH_MAX + 16)
void wrep_names_file(const char *db, enum wrep_kind kind, char name[WREP_FILE_NAME_SIZE]);

/* Does the path, as some application sees it, mean the file that this mount calls `name`? Any thread. */
bool wrep_names_path_means(const char *path, const char *name);

/* Why such a name is refused: -ENAMETOOLONG where a shorter one would be taken, else -EPERM. Any thread. */
int wrep_names_refusal(const char *path);

#endif

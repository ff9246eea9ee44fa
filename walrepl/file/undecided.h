/* What an SQLite does with an empty local file tells that it is to be a database. */
#ifndef WALREPL_FILE_UNDECIDED_H
#define WALREPL_FILE_UNDECIDED_H

#include "db/db.h"

/* What a first change makes of a local file. */
enum wrep_decision {
	WREP_DECIDED,	  /* it is not the first */
	WREP_IS_ORDINARY, /* a file of this node, as before */
	WREP_IS_REFUSED,  /* the same, where there are to be none; a line says so */
	WREP_IS_PLAIN,	  /* an ordinary file on all nodes */
	WREP_IS_COPY,	  /* a database, by its header */
	WREP_IS_DATABASE, /* a database, which SQLite begins under its lock */
};

/* What will `len` bytes at `off` make of it? `buf` NULL: it is made that long. */
enum wrep_decision wrep_undecided_judge(struct wrep_file *f, const void *buf, size_t len,
					uint64_t off, const struct wrep_op *op);

/* Does a new file of that name reach all nodes, whatever is written to it? */
bool wrep_undecided_name_is_replicated(struct wrep *w, const char *name);
/* Is it to be on all nodes, though nothing was ever written to it? */
bool wrep_undecided_is_replicated(struct wrep_file *f);
/* May a program that is no SQLite make a file called so here? Not where another node leads, if it is to be on all. */
bool wrep_undecided_may_make(struct wrep *w, const char *name, int flags);

/* `name` is to be made, or looked for: as the -journal or the -wal of an empty file that the one who asks has open? That
 * file, with a reference, or NULL. */
struct wrep_file *wrep_undecided_beside(struct wrep *w, const char *name, pid_t tid);

/* Is `name` to be made as a side file of an ordinary file that the one who asks has open? He is an SQLite, and takes that
 * for his database: a line says that it cannot be one. */
bool wrep_undecided_refuse_side_file(struct wrep *w, const char *name, pid_t tid);

/* May the local file `name` be opened or created with `flags`? Not if SQLite wants it as the -wal of a database that is gone:
 * the commits would succeed and reach no other node. 0; -EISDIR, with a log line. */
int wrep_undecided_admit_wal(struct wrep *w, const char *name, int flags);

/* May it be opened so? -EPERM, with a line: it is a database that no other node has, and SQLite is to write to it. Else as
 * wrep_undecided_admit_wal(). */
int wrep_undecided_admit_open(struct wrep_file *f, int flags);

#endif

/* What applications do to an orphaned side file (db/orphan.h), beyond what they do to any local file. */
#ifndef WALREPL_FILE_ORPHAN_H
#define WALREPL_FILE_ORPHAN_H

#include "db/db.h"

/* 0; -ESTALE: the file is played, and a program that has its database open must not see it. */
int wrep_orphan_admit_open(struct wrep_file *f, const struct wrep_op *op);
/* As wrep_file_flush(). */
int wrep_orphan_flush(struct wrep_file *f, struct wrep_op *op);
/* As wrep_rename(), for any side file `f`. Only an orphaned one can be renamed. */
int wrep_orphan_rename(struct wrep *w, struct wrep_file *f, const char *to, unsigned flags,
		       struct wrep_op *op);
/* The rest of that rename, if it has returned WREP_AGAIN after the file got its new `name`. */
int wrep_orphan_renamed(struct wrep *w, const char *name, struct wrep_op *op);

#endif

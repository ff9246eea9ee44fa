/* A file of this node alone gets the name of one that all nodes have. */
#ifndef WALREPL_FILE_PROMOTION_H
#define WALREPL_FILE_PROMOTION_H

#include "db/db.h"

/* Is `path` that of a staging file, which listings leave out? */
bool wrep_promotion_is_staging(const char *path);

/* Renames the ordinary local file or symbolic link `f` from `from` to `to`. As wrep_rename(); -EXDEV: it is too large, and the
 * application has to copy it. After any error `f` is unchanged. */
int wrep_promote(struct wrep_file *f, const char *from, const char *to, unsigned flags,
		 struct wrep_op *op);

#endif

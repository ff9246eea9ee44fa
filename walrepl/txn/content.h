/* The CREATE entry that carries the first COMMIT of a small regular file. No node needs a staging file or a delegation for it. */
#ifndef WALREPL_TXN_CONTENT_H
#define WALREPL_TXN_CONTENT_H

#include "publish.h"

/* Submits the entry, and returns as wrep_propose(). The Raft log refuses it with WREP_OUTDATED unless `file->path` is in the
 * directory `file->dir_id`, and with -EEXIST or -EISDIR if the name is taken. No lock held. */
int wrep_content_propose(struct wrep *w, const struct wrep_whole_file *file, int open_flags,
			 struct wrep_op *op);

#endif

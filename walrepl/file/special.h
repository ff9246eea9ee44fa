/* Sockets and named pipes. They are local files under any name. */
#ifndef WALREPL_FILE_SPECIAL_H
#define WALREPL_FILE_SPECIAL_H

#include "walrepl.h"

/* As wrep_rename(), for a socket or pipe. A replicated file of the name `to` is removed on all nodes. */
int wrep_special_rename(struct wrep_file *f, const char *to, unsigned flags, struct wrep_op *op);
/* As wrep_hard_link(), for a socket or pipe. */
int wrep_special_link(struct wrep_file *f, const char *to);

#endif

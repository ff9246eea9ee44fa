/* An application exchanges two names. */
#ifndef WALREPL_FILE_EXCHANGE_H
#define WALREPL_FILE_EXCHANGE_H

#include "walrepl.h"

/* Exchanges the names `from` and `to` atomically, as wrep_rename() with RENAME_EXCHANGE. */
int wrep_exchange(struct wrep *w, const char *from, const char *to, struct wrep_op *op);

#endif

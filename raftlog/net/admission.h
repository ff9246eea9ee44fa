/* Whom this node lets join its cluster, when it leads. */
#ifndef RAFTLOG_NET_ADMISSION_H
#define RAFTLOG_NET_ADMISSION_H

#include "net/conn.h"

/* JOIN has come on `c`. Returns the address of the other node that has already used its token, or NULL. */
const char *rlog_admission_token_user(const struct rlog_conn *c, const struct rlog_message *m);
/* NULL, or any other reason why the node that asks may not become a member. */
const char *rlog_admission_refusal(const struct rlog_conn *c, const struct rlog_message *m);

#endif

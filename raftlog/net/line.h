/* Log lines of the connections. */
#ifndef RAFTLOG_NET_LINE_H
#define RAFTLOG_NET_LINE_H

#include "net/net.h"

void rlog_net_line(const struct rlog_net *net, char level, const char *format, ...)
	__attribute__((format(printf, 3, 4)));
/* Allows one line a minute. */
bool rlog_net_may_log(const struct rlog_net *net, struct rlog_allowance *lines);
/* The connection `fd`, of node `id` by its own word (0: it said none), is closed for what it did. That is counted;
 * one line a minute says how often, and tells of the last. */
void rlog_net_refuse(struct rlog_net *net, int fd, uint64_t id, const char *why);
/* The same for what conn.h's `closed` says. 0: nothing is refused. */
void rlog_net_refuse_content(struct rlog_net *net, int fd, uint64_t id, int error);

#endif

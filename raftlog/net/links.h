/* Links: the connections that this node makes. */
#ifndef RAFTLOG_LINKS_H
#define RAFTLOG_LINKS_H

#include <sys/socket.h>
#include "net/net.h"

/* Dial what is due, free what is dropped and used no more. */
void rlog_links_tick(struct rlog_net *net);
uint64_t rlog_links_deadline(const struct rlog_net *net);
/* As rlog_net_set_members(), as far as this node's own connections go. */
void rlog_links_set_members(struct rlog_net *net, const struct rlog_member *members, unsigned count,
			    uint64_t leader);
/* Find out who listens there; NULL-terminated, or NULL. */
void rlog_links_ask_at(struct rlog_net *net, const char *const *addresses);
/* Is it the host of one of these? (As far as they were dialled.) */
bool rlog_links_names(const struct rlog_net *net, const struct sockaddr_storage *address);
/* Node `id` listens there, whatever the members' list says. */
void rlog_links_listens(struct rlog_net *net, uint64_t id, const char *address);
/* The address of the other member `id` in the members' list; empty if it is not known. */
const char *rlog_links_address(const struct rlog_net *net, uint64_t id);
/* What connections tell of node `id`: it has greeted this node; or all that it made are closed. */
void rlog_links_lives(struct rlog_net *net, uint64_t id);
void rlog_links_silent(struct rlog_net *net, uint64_t id);
void rlog_links_drop_all(struct rlog_net *net);
void rlog_links_free(struct rlog_net *net);

#endif

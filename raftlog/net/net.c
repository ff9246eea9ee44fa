/* The connections between nodes, together: links.c for those that this node makes, accept.c for those that
 * others make, conn.c for what both are. */
#include "net/net.h"

#include <assert.h>
#include <stdlib.h>
#include "net/inside.h"

struct rlog_net *rlog_net_new(const struct rlog_net_config *config)
{
	struct rlog_net *net = calloc(1, sizeof *net);

	if (net == NULL)
		return NULL;
	net->config = *config;
	net->policy = config->policy;
	net->compressor.mode = config->self.compression;
	return net;
}

void rlog_net_free(struct rlog_net *net)
{
	if (net == NULL)
		return;
	rlog_links_free(net);
	rlog_compressor_forget(&net->compressor);
	free(net);
}

void rlog_net_start(struct rlog_net *net, uint64_t now_ms)
{
	net->now = net->started_ms = now_ms;
	net->timeouts.shortest_ms = net->timeouts.longest_ms = net->config.election_timeout_ms;
	rlog_accept_start(net);
	rlog_links_ask_at(net, net->config.peers);
}

void rlog_net_stop(struct rlog_net *net)
{
	struct rlog_conn *c;

	rlog_accept_stop(net);
	LIST_FOREACH(c, &net->conns, entry)
		rlog_conn_close(c);
	rlog_links_drop_all(net);
}

bool rlog_net_idle(const struct rlog_net *net)
{
	return LIST_EMPTY(&net->conns) && !net->accepting;
}

void rlog_net_set_members(struct rlog_net *net, const struct rlog_member *members, unsigned count,
			  uint64_t leader)
{
	rlog_profiles_review_timeouts(net); /* a member that leaves has counted until now */
	rlog_links_set_members(net, members, count, leader);
	rlog_accept_members_changed(net);
	rlog_profiles_members_changed(net);
}

uint64_t rlog_net_refused(const struct rlog_net *net)
{
	return net->refusals.count + rlog_tls_refused(net->config.self.tls);
}

/* ---- time --------------------------------------------------------------------------------- */

void rlog_net_now(struct rlog_net *net, uint64_t now_ms)
{
	assert(now_ms >= net->now);
	net->now = now_ms;
}

/* Must the connection finish its greeting by greet_until_ms? */
static bool is_timed(const struct rlog_conn *c)
{
	return !c->closing && c->state != CONN_SENDING && c->state != CONN_MEMBER;
}

uint64_t rlog_net_deadline(const struct rlog_net *net)
{
	uint64_t at = rlog_links_deadline(net);
	const struct rlog_conn *c;

	/* A secret may be retired, or an election timeout go out of use. */
	if ((net->config.self.tls != NULL ||
	     net->timeouts.shortest_ms != net->timeouts.longest_ms) &&
	    net->revocation_ms < at)
		at = net->revocation_ms;
	if (net->accept_ms != 0 && net->accept_ms < at)
		at = net->accept_ms;
	LIST_FOREACH(c, &net->conns, entry)
		if (is_timed(c) && c->greet_until_ms < at)
			at = c->greet_until_ms;
	return at;
}

/* Has the connection lost what admitted it: its secret, or the permission for plain TCP? */
static bool is_revoked(const struct rlog_net *net, const struct rlog_conn *c)
{
	if (c->cipher != NULL)
		return rlog_cipher_is_revoked(c->cipher);
	return (c->state == CONN_SENDING || c->state == CONN_MEMBER) &&
	       !rlog_tls_admits_plain(net->config.self.tls);
}

void rlog_net_tick(struct rlog_net *net)
{
	struct rlog_conn *c;

	rlog_accept_tick(net);
	LIST_FOREACH(c, &net->conns, entry)
		if ((is_timed(c) && c->greet_until_ms <= net->now) || is_revoked(net, c))
			rlog_conn_close(c);
	net->revocation_ms = net->now + RLOG_REVOCATION_MS;
	rlog_links_tick(net);
	rlog_profiles_review_timeouts(net);
}

void rlog_net_flush(struct rlog_net *net)
{
	struct rlog_conn *c;

	LIST_FOREACH(c, &net->conns, entry)
		rlog_conn_flush(c);
	rlog_compressor_forget(&net->compressor);
}

void rlog_net_answer_joiners(struct rlog_net *net)
{
	struct rlog_conn *c;

	LIST_FOREACH(c, &net->conns, entry)
		rlog_join_look(c);
}

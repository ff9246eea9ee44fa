/* Whom a leader lets join.
 *
 * With TLS the cluster's secret or a certificate is the permission, and within one machine it is to be root. For
 * other machines there are tokens (token.h). None is needed by a node of which this one knows otherwise: one that
 * knows the cluster's id was a member before, and whoever starts this node may have named the other's host to it. And a
 * cluster is set up at once, mostly: for a while after a node was, it lets in whoever asks.
 */
#include "net/admission.h"

#include <string.h>
#include <time.h>
#include "net/inside.h"
#include "net/links.h"
#include "net/profiles.h"

const char *rlog_admission_token_user(const struct rlog_conn *c, const struct rlog_message *m)
{
	const struct rlog_self *self = &c->net->config.self;
	const char *address;

	/* A token stays used after it has expired, so the time does not count here. */
	if (m->join.cluster_id == self->cluster_id || !rlog_net_is_member(c->net, m->join.id) ||
	    !rlog_token_is_good(&m->join.token, self->cluster_id, m->join.id, 0))
		return NULL;
	address = m->join.id == self->id ? self->address : rlog_links_address(c->net, m->join.id);
	/* The same node may ask again, if the first answer was lost. */
	return strcmp(address, m->join.address) == 0 ? NULL : address;
}

const char *rlog_admission_refusal(const struct rlog_conn *c, const struct rlog_message *m)
{
	const struct rlog_self *self = &c->net->config.self;
	const uint64_t now = (uint64_t)time(NULL);

	if (c->cipher != NULL || c->here || m->join.cluster_id == self->cluster_id)
		return NULL;
	if (m->join.token.expires != 0)
		return rlog_token_is_good(&m->join.token, self->cluster_id, m->join.id, now)
			       ? NULL
			       : "its token belongs to another cluster, or has expired";
	return now < rlog_profiles_open_until(c->net) || rlog_links_names(c->net, &c->peer)
		       ? NULL
		       : "it wants to join, and has no token";
}

/* See contact.h. Two nodes have one connection in each direction. If only one of the two exists, both nodes run, and the port
 * at the end of the missing connection is closed. */
#include "base/contact.h"

#include <stdio.h>
#include "base/secret.h"

#define SPLIT "SPLIT in 'dqlitefs status'"

bool fsd_contact_has_leader(const struct rlog_status *status)
{
	for (unsigned i = 0; i < status->member_count; i++)
		if (status->members[i].id == status->view.leader_id)
			return status->members[i].connected;
	return status->view.leader_id != 0;
}

static bool is_one_way(const struct rlog_member *m)
{
	return m->connected != m->is_heard && !m->refuses && !m->rejects &&
	       rlog_clock_ms() >= m->one_way_ms;
}

/* Do other nodes fail to connect to this one? A member that lags may not know it yet, which is harmless beside a leader. */
static bool is_own_port_closed(const struct rlog_status *status)
{
	bool is_missed = false, is_dialled = false;

	for (unsigned i = 0; i < status->member_count; i++) {
		const struct rlog_member *m = &status->members[i];

		is_missed |= m->connected && is_one_way(m);
		is_dialled |= m->is_heard && !m->is_self;
	}
	return is_missed && !status->removed && (!is_dialled || !fsd_contact_has_leader(status));
}

bool fsd_contact_is_closed(const struct rlog_status *status, const struct rlog_member *m)
{
	return m->is_self ? is_own_port_closed(status) : m->is_heard && is_one_way(m);
}

static bool hears_majority(const struct rlog_status *status)
{
	unsigned voters = 0, heard = 0;

	for (unsigned i = 0; i < status->member_count; i++) {
		const struct rlog_member *m = &status->members[i];

		voters += m->role == RLOG_VOTER;
		heard += m->role == RLOG_VOTER && (m->connected || m->is_heard);
	}
	return 2 * heard > voters;
}

/* Writes the advice for a refused handshake. False: the handshakes work. */
static bool advise_on_handshake(const struct rlog_status *status, char out[FSD_ADVICE_SIZE])
{
	if (status->invalid_certificate[0])
		snprintf(out, FSD_ADVICE_SIZE,
			 "the members refuse this node, because %s: check this machine's clock, "
			 "or install a certificate that is valid now",
			 status->invalid_certificate);
	else if (status->is_refused)
		snprintf(out, FSD_ADVICE_SIZE, "%s",
			 status->has_certificates ? "a member answers but refuses the "
						    "handshake: " FSD_CERTIFICATE_ADVICE
						  : FSD_REFUSED_ADVICE);
	return status->is_refused;
}

/* Writes the advice for a fault of the connection to `m`. False: there is nothing to report. */
static bool advise_on_member(const struct rlog_status *status, const struct rlog_member *m,
			     char out[FSD_ADVICE_SIZE])
{
	const bool is_closed = fsd_contact_is_closed(status, m);

	if (is_closed && m->is_self)
		snprintf(out, FSD_ADVICE_SIZE,
			 "other nodes run, but cannot connect to this node at %s: " FSD_PORT_ADVICE,
			 m->address);
	else if (is_closed)
		snprintf(out, FSD_ADVICE_SIZE,
			 "%s runs, but this node cannot connect to it: " FSD_PORT_ADVICE,
			 m->address);
	else if (m->rejects)
		snprintf(
			out, FSD_ADVICE_SIZE,
			"the node at %s runs, but belongs to another cluster or has an incompatible version: see %s",
			m->address, m->is_recovered ? SPLIT : "the daemon log");
	else if (m->is_recovered)
		snprintf(out, FSD_ADVICE_SIZE, "%s has left for another cluster: see " SPLIT,
			 m->address);
	return is_closed || m->rejects || m->is_recovered;
}

const char *fsd_contact_advice(const struct rlog_status *status, char out[FSD_ADVICE_SIZE])
{
	if (status->contradicted_by[0]) {
		snprintf(out, FSD_ADVICE_SIZE, "%s contradicts this node's commits: see " SPLIT,
			 status->contradicted_by);
		return out;
	}
	if (advise_on_handshake(status, out))
		return out;
	for (unsigned i = 0; i < status->member_count; i++)
		if (advise_on_member(status, &status->members[i], out))
			return out;
	if (!status->member_count)
		snprintf(
			out, FSD_ADVICE_SIZE,
			"no leader has contacted this node since it joined: check that the cluster "
			"runs, and that its nodes can connect to this node's port");
	else if (hears_majority(status))
		snprintf(out, FSD_ADVICE_SIZE,
			 "a majority of the voters is connected, but has not elected one yet: if "
			 "that lasts, run 'dqlitefs status' on the other nodes");
	else
		snprintf(
			out, FSD_ADVICE_SIZE,
			"an election needs a majority of the voters: start the others, and check the "
			"network; only if they are lost for good, see 'dqlitefs help recover'");
	return out;
}

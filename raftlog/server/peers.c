/* What a server knows about the nodes: its peers, the members, and how far each one's files are. */
#include "server/inside.h"

#include <assert.h>
#include <string.h>
#include "base/configuration.h"
#include "log/log.h"

/* ---- peers ---- */

struct peer *rlog_server_peer(struct rlog_server *s, uint64_t id, const char *address)
{
	struct peer *p = NULL;

	assert(s->peer_count <= sizeof s->peers / sizeof s->peers[0]);
	if (strlen(address) >= RLOG_ADDRESS_MAX)
		return NULL;
	for (unsigned i = 0; i < s->peer_count && p == NULL; i++)
		if (s->peers[i].id == id)
			p = &s->peers[i];
	if (p == NULL) {
		if (s->peer_count == sizeof s->peers / sizeof s->peers[0]) {
			/* A node that is no member gives up its place. */
			for (unsigned i = 0; i < s->peer_count && p == NULL; i++)
				if (rlog_configuration_find(&s->raft.configuration,
							    s->peers[i].id) == NULL)
					p = &s->peers[i];
			if (p == NULL)
				return NULL;
		} else {
			p = &s->peers[s->peer_count++];
		}
		memset(p, 0, sizeof *p);
		p->id = id;
		p->reads = RLOG_FORMAT_OLDEST;
	}
	if (strcmp(p->address, address) != 0)
		memmove(p->address, address, strlen(address) + 1);
	return p;
}

const struct peer *rlog_server_find(const struct rlog_server *s, uint64_t id)
{
	for (unsigned i = 0; i < s->peer_count; i++)
		if (s->peers[i].id == id)
			return &s->peers[i];
	return NULL;
}

struct peer *rlog_server_member(struct rlog_server *s, uint64_t id)
{
	for (unsigned i = 0; i < s->peer_count; i++)
		if (s->peers[i].id == id && rlog_configuration_find(&s->raft.configuration, id))
			return &s->peers[i];
	return NULL;
}

const struct peer *rlog_server_followed(const struct rlog_server *s)
{
	const char *address;

	return rlog_server_find(s, rlog_server_leader(s, &address));
}

uint64_t rlog_server_match(const struct rlog_server *s, uint64_t id)
{
	raft_index index;

	return raft_match_index(&s->raft, id, &index) == 0 ? index : 0;
}

bool rlog_server_heard(const struct rlog_server *s, uint64_t id)
{
	const struct peer *p = rlog_server_find(s, id);

	return p != NULL && p->heard_ms != 0 && s->now - p->heard_ms < s->raft.election_timeout;
}

uint64_t rlog_server_majority_ms(const struct rlog_server *s)
{
	const struct raft_configuration *conf = &s->raft.configuration;
	uint64_t acknowledged[RLOG_MEMBERS_MAX], best = 0;
	unsigned voters = 0;

	for (unsigned i = 0; i < conf->n && voters < RLOG_MEMBERS_MAX; i++) {
		if (conf->servers[i].role != RAFT_VOTER)
			continue;
		acknowledged[voters] = conf->servers[i].id == s->id ? NEVER : 0;
		for (unsigned k = 0; k < s->peer_count; k++)
			if (s->peers[k].id == conf->servers[i].id)
				acknowledged[voters] = s->peers[k].acknowledged_ms;
		voters++;
	}
	for (unsigned i = 0; i < voters; i++) {
		unsigned since = 0;

		for (unsigned k = 0; k < voters; k++)
			since += acknowledged[k] >= acknowledged[i];
		if (since > voters / 2 && acknowledged[i] > best)
			best = acknowledged[i];
	}
	return best;
}

const char *rlog_server_place_of(const struct rlog_server *s, uint64_t id)
{
	const struct raft_server *server = rlog_configuration_find(&s->raft.configuration, id);

	if (id == s->raft.id)
		return s->address;
	for (unsigned i = 0; i < s->peer_count; i++)
		if (s->peers[i].id == id && s->peers[i].listens[0] != 0)
			return s->peers[i].listens;
	return server != NULL ? server->address : "";
}

bool rlog_server_forgot(const struct rlog_server *s, uint64_t id)
{
	const struct peer *p = rlog_server_find(s, id);

	return p != NULL && p->forgot_ms != 0 && s->now - p->forgot_ms >= s->raft.election_timeout;
}

bool rlog_server_knows_who_answers(const struct rlog_server *s)
{
	return s->now - s->lead.since_ms >= s->raft.election_timeout;
}

bool rlog_server_sole_voter(const struct rlog_server *s)
{
	return rlog_configuration_sole_voter(&s->raft.configuration, s->raft.id);
}

/* Reads the configured number of voters, which libraft does not know. */
static void read_wish(struct rlog_server *s)
{
	const uint64_t index =
		s->members.uncommitted != 0 ? s->members.uncommitted : s->members.committed;
	struct rlog_buf *members;
	uint64_t at;
	int rv;

	s->members.voters = 0;
	if (index == 0)
		return;
	rv = rlog_log_members_at(s->log, index, &at, &members);
	if (rv != 0) {
		rlog_server_fail(s, "cannot read the membership in the log: %s index=%llu",
				 strerror(-rv), (unsigned long long)index);
		return;
	}
	s->members.voters = rlog_configuration_voters(members->data, members->len);
	rlog_buf_unref(members);
}

/* Forgets the address that the peer has reported, once it is listed. It would otherwise undo a later change of the list. */
static void forget_listed_address(const struct rlog_server *s, struct peer *p)
{
	const struct raft_server *server = rlog_configuration_find(&s->raft.configuration, p->id);

	if (server != NULL && strcmp(server->address, p->listens) == 0)
		p->listens[0] = 0;
}

void rlog_server_listens(struct rlog_server *s, uint64_t id, const char *address)
{
	struct peer *p = rlog_server_failed(s) ? NULL : rlog_server_peer(s, id, address);

	if (p == NULL || strcmp(p->listens, address) == 0)
		return;
	strcpy(p->listens, address);
	forget_listed_address(s, p);
	s->members.review_ms = s->now;
}

void rlog_server_members_changed(struct rlog_server *s)
{
	const struct raft *r = &s->raft;
	const uint64_t uncommitted = r->configuration_uncommitted_index;
	const uint64_t term = uncommitted != 0 ? rlog_server_term_of(s, uncommitted) : 0;

	if (s->members.uncommitted == uncommitted && s->members.term == term &&
	    s->members.committed == r->configuration_committed_index)
		return;
	s->members.uncommitted = uncommitted;
	s->members.term = term;
	s->members.committed = r->configuration_committed_index;
	read_wish(s);
	for (unsigned i = 0; i < s->peer_count;) {
		const uint64_t id = s->peers[i].id;
		const char *leader;

		if (rlog_configuration_find(&r->configuration, id) == NULL &&
		    id != rlog_server_leader(s, &leader)) {
			s->peers[i] = s->peers[--s->peer_count];
			continue;
		}
		forget_listed_address(s, &s->peers[i++]);
	}
	s->members.review_ms = s->now;
	s->io.members(s->io.ctx);
}

unsigned rlog_server_format_of(const struct rlog_server *s, uint64_t id)
{
	const struct peer *p = rlog_server_find(s, id);

	return id == s->id ? s->format.reads : p != NULL ? p->reads : RLOG_FORMAT_OLDEST;
}

unsigned rlog_server_members(const struct rlog_server *s, struct rlog_member out[RLOG_MEMBERS_MAX])
{
	const unsigned count = rlog_configuration_members(&s->raft.configuration, out);

	for (unsigned i = 0; i < count; i++) {
		out[i].match_index = rlog_server_match(s, out[i].id);
		out[i].format_reads = rlog_server_format_of(s, out[i].id);
		out[i].submitted = out[i].id == s->id ? s->requests.submitted : 0;
		for (unsigned k = 0; k < s->peer_count; k++) {
			if (s->peers[k].id != out[i].id || !rlog_server_leads(s))
				continue;
			out[i].missing = s->peers[k].missing;
			out[i].submitted = s->peers[k].submitted;
			out[i].is_slow = s->now < s->peers[k].avoided_until_ms;
		}
		out[i].connected =
			out[i].id == s->raft.id ||
			(s->io.connected != NULL && s->io.connected(s->io.ctx, out[i].id));
	}
	return count;
}

uint64_t rlog_server_leader(const struct rlog_server *s, const char **address)
{
	const struct raft *r = &s->raft;

	*address = "";
	if (r->state == RAFT_LEADER) {
		*address = s->address;
		return r->id;
	}
	if (r->state == RAFT_FOLLOWER && r->follower_state.current_leader.id != 0) {
		if (r->follower_state.current_leader.address != NULL)
			*address = r->follower_state.current_leader.address;
		return r->follower_state.current_leader.id;
	}
	return 0;
}

bool rlog_server_suits_as_leader(const struct rlog_server *s, uint64_t id)
{
	return s->cb.suits_as_leader == NULL || s->cb.suits_as_leader(s->ctx, id);
}

/* ---- how far the files are ---- */

/* A node that has the whole log may still be useless as the leader: applications may keep entries out of a database, or
 * a snapshot transfer may be running. So each owner reports the first entry that its files lack (struct
 * rlog_callbacks), and followers pass that on in their answers to the leader. */

#define FILES_MARK_MS 1000 /* files that lack an entry of one to two times this age are behind */

static void mark(struct rlog_server *s)
{
	if (s->now - s->files.mark_ms < FILES_MARK_MS)
		return;
	s->files.marks[1] = s->files.marks[0];
	s->files.marks[0] = s->delivery.index;
	s->files.mark_ms = s->now;
}

uint64_t rlog_server_missing(struct rlog_server *s)
{
	if (s->cb.missing == NULL)
		return 0;
	if (s->files.missing == 0 || s->now - s->files.asked_ms >= s->timing.heartbeat_ms) {
		const uint64_t missing = s->cb.missing(s->ctx);

		mark(s);
		s->files.asked_ms = s->now;
		s->files.missing = missing != 0 ? missing : s->delivery.index + 1;
	}
	return s->files.missing;
}

uint64_t rlog_server_missing_of(const struct rlog_server *s, uint64_t id)
{
	const struct peer *p = rlog_server_find(s, id);

	return p != NULL && p->missing != 0 ? p->missing : rlog_server_match(s, id) + 1;
}

bool rlog_server_was_behind(const struct rlog_server *s)
{
	return s->files.missing != 0 && s->files.missing <= s->files.marks[1];
}

bool rlog_server_is_behind(struct rlog_server *s)
{
	return rlog_server_missing(s) != 0 && rlog_server_was_behind(s);
}

/* Other nodes: those that this one talks to, and the members. */
#include "server/inside.h"

#include <assert.h>
#include <string.h>
#include "base/configuration.h"
#include "log/read.h"

/* ---- peers ---- */

/* The peer `id`, made when it is not known; its address follows `address`. NULL when there is no
 * room for one more, which only strangers can bring about. */
struct peer *rlog_server_peer(struct rlog_server *s, uint64_t id, const char *address)
{
	struct peer *p = NULL;

	if (strlen(address) >= RLOG_ADDRESS_MAX)
		return NULL;
	for (unsigned i = 0; i < s->peer_count && p == NULL; i++)
		if (s->peers[i].id == id)
			p = &s->peers[i];
	if (p == NULL) {
		if (s->peer_count == sizeof s->peers / sizeof s->peers[0]) {
			/* Whoever is not a member makes place. */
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
	}
	if (strcmp(p->address, address) != 0)
		memmove(p->address, address, strlen(address) + 1);
	return p;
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
	const uint64_t id = rlog_server_leader(s, &address);

	for (unsigned i = 0; i < s->peer_count; i++)
		if (s->peers[i].id == id && s->peers[i].reads >= RLOG_FORMAT_DELEGATIONS)
			return &s->peers[i];
	return NULL;
}

uint64_t rlog_server_match(const struct rlog_server *s, uint64_t id)
{
	raft_index index;

	return raft_match_index(&s->raft, id, &index) == 0 ? index : 0;
}

/* Within the election timeout. */
bool rlog_server_heard(const struct rlog_server *s, uint64_t id)
{
	for (unsigned i = 0; i < s->peer_count; i++)
		if (s->peers[i].id == id)
			return s->peers[i].heard_ms != 0 &&
			       s->now - s->peers[i].heard_ms < s->raft.election_timeout;
	return false;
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
	for (unsigned i = 0; i < s->peer_count; i++)
		if (s->peers[i].id == id)
			return s->peers[i].forgot_ms != 0 &&
			       s->now - s->peers[i].forgot_ms >= s->raft.election_timeout;
	return false;
}

bool rlog_server_knows_who_answers(const struct rlog_server *s)
{
	return s->now - s->led_since_ms >= s->raft.election_timeout;
}

bool rlog_server_sole_voter(const struct rlog_server *s)
{
	return rlog_configuration_sole_voter(&s->raft.configuration, s->raft.id);
}

/* What a membership says beside what libraft knows of it. */
static void read_wish(struct rlog_server *s)
{
	const uint64_t index = s->conf_uncommitted != 0 ? s->conf_uncommitted : s->conf_committed;
	struct rlog_buf *members;
	uint64_t at;
	int rv;

	s->voters = 0;
	if (index == 0)
		return;
	rv = rlog_log_members_at(s->log, index, &at, &members);
	if (rv != 0) {
		rlog_server_fail(s, "cannot read the membership in the log: %s index=%llu",
				 strerror(-rv), (unsigned long long)index);
		return;
	}
	s->voters = rlog_configuration_voters(members->data, members->len);
	rlog_buf_unref(members);
}

/* Called after every step: notices a membership that came with an entry, or left with one. */
void rlog_server_members_changed(struct rlog_server *s)
{
	const struct raft *r = &s->raft;
	const uint64_t uncommitted = r->configuration_uncommitted_index;
	const uint64_t term = uncommitted != 0 ? rlog_server_term_of(s, uncommitted) : 0;

	if (s->conf_uncommitted == uncommitted && s->conf_term == term &&
	    s->conf_committed == r->configuration_committed_index)
		return;
	s->conf_uncommitted = uncommitted;
	s->conf_term = term;
	s->conf_committed = r->configuration_committed_index;
	read_wish(s);
	for (unsigned i = 0; i < s->peer_count;) {
		const uint64_t id = s->peers[i].id;
		const char *leader;

		if (rlog_configuration_find(&r->configuration, id) == NULL &&
		    id != rlog_server_leader(s, &leader)) {
			s->peers[i] = s->peers[--s->peer_count];
			continue;
		}
		i++;
	}
	s->promote_ms = s->now;
	s->io.members(s->io.ctx);
}

unsigned rlog_server_format_of(const struct rlog_server *s, uint64_t id)
{
	if (id == s->id)
		return s->reads;
	for (unsigned i = 0; i < s->peer_count; i++)
		if (s->peers[i].id == id)
			return rlog_format_or_first(s->peers[i].reads);
	return 1;
}

unsigned rlog_server_members(const struct rlog_server *s, struct rlog_member out[RLOG_MEMBERS_MAX])
{
	const unsigned count = rlog_configuration_members(&s->raft.configuration, out);

	for (unsigned i = 0; i < count; i++) {
		out[i].match_index = rlog_server_match(s, out[i].id);
		out[i].format_reads = rlog_server_format_of(s, out[i].id);
		out[i].submitted = out[i].id == s->id ? s->submitted : 0;
		for (unsigned k = 0; k < s->peer_count; k++) {
			if (s->peers[k].id != out[i].id || !rlog_server_leads(s))
				continue;
			out[i].missing = s->peers[k].missing;
			out[i].submitted = s->peers[k].submitted;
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

void rlog_server_forget_leader(struct rlog_server *s)
{
	struct raft *r = &s->raft;

	assert(r->state == RAFT_FOLLOWER);
	raft_free(r->follower_state.current_leader.address);
	r->follower_state.current_leader.address = NULL;
	r->follower_state.current_leader.id = 0;
}

/* ---- files ---- */

/* How far the owners' files are: who has all of the log may still be of no use as the leader.
 *
 * Applications may keep the log out of a database, or a node fetches its files just now. So each owner says which entry
 * is the first that its files lack (struct rlog_callbacks), and followers pass that on with their answers to the leader.
 */

#define FILES_MARK_MS 1000 /* who lacks what is older than that, or than twice that, is behind */

static void mark(struct rlog_server *s)
{
	if (s->now - s->files.mark_ms < FILES_MARK_MS)
		return;
	s->files.marks[1] = s->files.marks[0];
	s->files.marks[0] = s->delivered;
	s->files.mark_ms = s->now;
}

uint64_t rlog_server_missing(struct rlog_server *s)
{
	if (s->cb.missing == NULL)
		return 0;
	if (s->files.missing == 0 || s->now - s->files.asked_ms >= s->heartbeat_ms) {
		const uint64_t missing = s->cb.missing(s->ctx);

		mark(s);
		s->files.asked_ms = s->now;
		s->files.missing = missing != 0 ? missing : s->delivered + 1;
	}
	return s->files.missing;
}

uint64_t rlog_server_missing_of(const struct rlog_server *s, uint64_t id)
{
	for (unsigned i = 0; i < s->peer_count; i++)
		if (s->peers[i].id == id && s->peers[i].missing != 0)
			return s->peers[i].missing;
	return rlog_server_match(s, id) + 1;
}

bool rlog_server_was_behind(const struct rlog_server *s)
{
	return s->files.missing != 0 && s->files.missing <= s->files.marks[1];
}

bool rlog_server_is_behind(struct rlog_server *s)
{
	return rlog_server_missing(s) != 0 && rlog_server_was_behind(s);
}

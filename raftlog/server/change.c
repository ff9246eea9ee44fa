/* Changes of who belongs to the cluster: adding, promoting and removing.
 *
 * A node that asks to join is made a standby: it gets the log and counts for nothing. The leader
 * watches how far each standby is; one that has (nearly) all of the log and was heard within the
 * election timeout is made a voter. One change at a time, and none before this leadership's barrier
 * is committed: Raft's single-server changes are unsafe before that.
 *
 * A node that was set up anew asks under a new id, and often at the address that its former self had. That one is
 * removed first, if nobody is connected to it and it has been silent for an election timeout: where the new one
 * listens, it cannot. Should the former self come back elsewhere, with its log, it is no member any more, and
 * counts for nothing.
 */
#include "server/change.h"

#include <errno.h>
#include <string.h>
#include "base/configuration.h"
#include "server/peers.h"
#include "server/roles.h"
#include "server/step.h"

#define PROMOTE_INTERVAL_MS 50
#define MARK_MS 1000

static bool can_change(const struct rlog_server *s)
{
	return rlog_server_ready(s) && !s->transferring && !s->disk_full &&
	       s->raft.leader_state.transferee == 0 && s->raft.configuration_uncommitted_index == 0;
}

/* What a change does to one node, and how many voters the cluster wants from then on. */
struct wanted {
	uint64_t id;
	const char *address; /* NULL: it goes */
	int role;
	unsigned voters;
};

/* The present membership with that, as bytes; the others where they listen now, if `moved`, else where the list has them.
 * 0 or libraft's code. */
static int encode(const struct rlog_server *s, const struct wanted *w, bool moved,
		  struct rlog_buf **out)
{
	struct raft_configuration conf;
	bool found = false;
	int rv = 0;

	*out = NULL;
	raft_configuration_init(&conf);
	for (unsigned i = 0; i < s->raft.configuration.n && rv == 0; i++) {
		const struct raft_server *server = &s->raft.configuration.servers[i];
		const char *address = moved ? rlog_server_place_of(s, server->id) : server->address;
		bool it = server->id == w->id;

		found = found || it;
		if (!it || w->address != NULL)
			rv = raft_configuration_add(&conf, server->id, it ? w->address : address,
						    it ? w->role : server->role);
	}
	if (rv == 0 && !found)
		rv = raft_configuration_add(&conf, w->id, w->address, w->role);
	if (rv == 0)
		*out = rlog_configuration_encode(&conf, w->voters);
	raft_configuration_close(&conf);
	return rv;
}

/* Submit the present membership with that. All others are entered where they listen now: two may have exchanged their
 * addresses. But one that has the address of a member that is gone keeps no other change from being made. */
static int submit(struct rlog_server *s, const struct wanted *wanted, uint64_t *index)
{
	struct rlog_buf *buf;
	int rv = encode(s, wanted, true, &buf);

	if (rv == RAFT_DUPLICATEADDRESS)
		rv = encode(s, wanted, false, &buf);
	if (rv == RAFT_DUPLICATEADDRESS)
		return -EADDRINUSE;
	if (buf == NULL || rlog_server_scratch(s, 1) != 0) {
		rlog_buf_unref(buf);
		return -ENOMEM;
	}
	s->records[0] = (struct rlog_record){.type = RAFT_CHANGE, .buf = buf};
	rv = rlog_server_submit_records(s, 1, index);
	rlog_buf_unref(buf);
	return rv;
}

/* Node `id` is to have `role` and `address`; NULL: it goes. */
static int change(struct rlog_server *s, uint64_t id, const char *address, int role,
		  uint64_t *index)
{
	return submit(s, &(struct wanted){id, address, role, s->voters}, index);
}

int rlog_server_want_voters(struct rlog_server *s, unsigned voters, uint64_t *index, uint64_t *term)
{
	const struct raft_server *self;

	if (voters > RLOG_MEMBERS_MAX)
		return -EINVAL;
	if (rlog_server_failed(s) || !rlog_server_leads(s))
		return -EALREADY;
	self = rlog_configuration_find(&s->raft.configuration, s->id);
	if (!can_change(s) || self == NULL)
		return -EAGAIN;
	*term = s->raft.current_term;
	rlog_server_log(s, 'I', "the configured number of voters has changed voters=%u before=%u",
			voters, s->voters);
	return submit(s, &(struct wanted){s->id, self->address, self->role, voters}, index);
}

/* Of the voters without `id`. A silent one may well live when this node leads since just now. */
static bool majority_stays(const struct rlog_server *s, uint64_t id, struct rlog_quorum *left)
{
	const struct raft_configuration *conf = &s->raft.configuration;

	*left = (struct rlog_quorum){0};
	for (unsigned i = 0; i < conf->n; i++) {
		const struct raft_server *server = &conf->servers[i];

		if (server->role != RAFT_VOTER || server->id == id)
			continue;
		left->voters++;
		left->answering += server->id == s->raft.id || (rlog_server_heard(s, server->id) &&
								!rlog_server_forgot(s, server->id));
	}
	left->needed = left->voters / 2 + 1;
	return left->answering >= left->needed;
}

int rlog_server_remove(struct rlog_server *s, uint64_t id, struct rlog_quorum *left,
		       uint64_t *index, uint64_t *term)
{
	const struct raft_server *server;
	int rv;

	if (rlog_server_failed(s) || !rlog_server_leads(s))
		return -EALREADY;
	server = rlog_configuration_find(&s->raft.configuration, id);
	if (server == NULL)
		return -ENOENT;
	if (id == s->raft.id)
		return -EBUSY;
	if (!can_change(s) || !rlog_server_knows_who_answers(s)) {
		s->put_off_ms = s->now;
		return -EAGAIN;
	}
	if (!majority_stays(s, id, left))
		return -EHOSTUNREACH;
	rlog_server_log(s, 'I', "removing node=%08llx address=%s", (unsigned long long)id,
			server->address);
	rv = change(s, id, NULL, 0, index);
	*term = s->raft.current_term;
	return rv;
}

/* Another node wants the address of this member. -EADDRINUSE; -EAGAIN: it is its former self, mostly, and goes. */
static int free_address(struct rlog_server *s, const struct raft_server *member)
{
	struct rlog_quorum left;
	uint64_t index, term;

	if (member->id == s->raft.id ||
	    (s->io.connected != NULL && s->io.connected(s->io.ctx, member->id)))
		return -EADDRINUSE;
	if (!rlog_server_heard(s, member->id))
		rlog_server_remove(s, member->id, &left, &index, &term);
	return -EAGAIN;
}

/* All places are taken. A standby that has nothing and is not heard goes: it was added, and never came. -EAGAIN;
 * -ENFILE: there is none. */
static int free_place(struct rlog_server *s)
{
	const struct raft_configuration *conf = &s->raft.configuration;
	struct rlog_quorum left;
	uint64_t index, term;

	for (unsigned i = 0; i < conf->n; i++) {
		const struct raft_server *server = &conf->servers[i];

		if (server->role != RAFT_STANDBY || rlog_server_match(s, server->id) != 0 ||
		    rlog_server_heard(s, server->id))
			continue;
		rlog_server_remove(s, server->id, &left, &index, &term);
		return -EAGAIN;
	}
	return -ENFILE;
}

/* It is tried again all the time: by who wants to join, or by who has asked for it. */
#define TRIED_AGAIN_MS 500

bool rlog_server_awaits_change(const struct rlog_server *s)
{
	return s->put_off_ms != 0 && s->now - s->put_off_ms < TRIED_AGAIN_MS;
}

int rlog_server_add(struct rlog_server *s, uint64_t id, const char *address, uint64_t *index,
		    uint64_t *term)
{
	const struct raft_configuration *conf = &s->raft.configuration;
	const struct raft_server *server;
	int rv;

	if (rlog_server_failed(s) || !rlog_server_ready(s))
		return -EAGAIN;
	for (unsigned i = 0; i < conf->n; i++)
		if (conf->servers[i].id != id && strcmp(conf->servers[i].address, address) == 0)
			return free_address(s, &conf->servers[i]);
	if (!can_change(s))
		return -EAGAIN;
	server = rlog_configuration_find(conf, id);
	if (server != NULL && strcmp(server->address, address) == 0)
		return -EALREADY;
	if (server == NULL && conf->n >= RLOG_MEMBERS_MAX)
		return free_place(s);
	rv = change(s, id, address, server != NULL ? server->role : RAFT_STANDBY, index);
	*term = s->raft.current_term;
	if (rv == 0)
		rlog_server_log(s, 'I', "adding node=%08llx address=%s", (unsigned long long)id,
				address);
	return rv;
}

void rlog_server_listens(struct rlog_server *s, uint64_t id, const char *address)
{
	struct peer *p = rlog_server_failed(s) ? NULL : rlog_server_peer(s, id, address);

	if (p == NULL || strcmp(p->listens, address) == 0)
		return;
	strcpy(p->listens, address);
	s->promote_ms = s->now;
}

/* `server` is gone when this returns 0: the list is another one then. */
static int follow_address(struct rlog_server *s, const struct raft_server *server)
{
	const uint64_t id = server->id;
	char address[RLOG_ADDRESS_MAX];
	uint64_t index;
	int rv;

	strcpy(address, rlog_server_place_of(s, server->id));
	rv = change(s, id, address, server->role, &index);
	if (rv == 0)
		rlog_server_log(s, 'I', "a member has another address now node=%08llx address=%s",
				(unsigned long long)id, address);
	return rv;
}

static void mark_end(struct rlog_server *s)
{
	const uint64_t last = rlog_log_last(s->log);

	if (s->now - s->mark_ms < MARK_MS)
		return;
	s->marks[1] = s->marks[0] != 0 ? s->marks[0] : last;
	s->marks[0] = last;
	s->mark_ms = s->now;
}

/* True: `member` is gone, the list is another one now. */
static bool give_role(struct rlog_server *s, const struct raft_server *member, int role)
{
	const char *what = role == RAFT_VOTER ? "promoting to voter"
			   : role == RAFT_STANDBY
				   ? "a member has no vote from now on"
				   : "a voter is silent, and another node votes instead";
	struct rlog_quorum left;
	uint64_t index;

	if (!can_change(s) || (role == RAFT_VOTER && !rlog_server_has_the_log(s, member->id)) ||
	    (member->role == RAFT_VOTER && !majority_stays(s, member->id, &left)))
		return false;
	rlog_server_log(s, 'I', "%s node=%08llx match_index=%llu", what,
			(unsigned long long)member->id,
			(unsigned long long)rlog_server_match(s, member->id));
	change(s, member->id, member->address, role, &index);
	return true;
}

/* Give a member the role that is due, or follow its new address. */
void rlog_server_members_tick(struct rlog_server *s)
{
	const struct raft_configuration *conf = &s->raft.configuration;
	bool waiting = false;

	if (s->now < s->promote_ms)
		return;
	s->promote_ms = NEVER;
	if (!rlog_server_leads(s))
		return; /* becoming the leader changes led_term, and rlog_server_step() asks again */
	mark_end(s);
	for (unsigned i = 0; i < conf->n; i++) {
		const struct raft_server *server = &conf->servers[i];
		int role;

		if (strcmp(server->address, rlog_server_place_of(s, server->id)) != 0) {
			waiting = true;
			if (can_change(s) && follow_address(s, server) == 0)
				break;
		}
		role = rlog_server_role_due(s, server);
		if (role == server->role)
			continue;
		waiting = true;
		if (give_role(s, server, role))
			break;
	}
	if (waiting)
		s->promote_ms = s->now + PROMOTE_INTERVAL_MS;
	else if (rlog_server_has_stand_ins(s))
		s->promote_ms = s->now + MARK_MS;
}

int rlog_server_outcome_of(const struct rlog_server *s, uint64_t index, uint64_t term)
{
	uint64_t there = rlog_server_term_of(s, index);

	if (s->raft.commit_index < index)
		return 0;
	return there == term ? 1 : -ECANCELED;
}

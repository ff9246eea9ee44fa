/* A member whose log ends before what it has acknowledged: its disk was restored from an old copy, or loses writes.
 *
 * What a majority had acknowledged may be on fewer disks then than it takes, and with the vote of that member a leader
 * could be elected that lacks it. Libraft does not expect it: it sends that node only what comes next, for ever. So the
 * leader, who knows what was acknowledged, takes the member out and adds it again. As a standby it gets the log from where
 * its own ends, counts for nothing meanwhile, and becomes a voter as any other (members.c).
 *
 * Without a majority of others nobody can be taken out, and commits wait until one more member answers. A leader that was
 * elected later knows of no acknowledgement before; it sends what is missing.
 */
#include "server/inside.h"

#include <errno.h>
#include <string.h>
#include "base/configuration.h"

/* ---- roles ---- */

/* Who votes, and who stands by.
 *
 * Each member says itself, with its answers, whether it wants to vote or to stand by. Who wants to vote becomes a voter as
 * soon as it has the log (members.c). Who stands by has the log, too, and takes the place of a voter that has been silent for
 * `replace_after_ms`: first the one votes, then the other does not any more, so that the majority is one of those that are
 * there. Who lost his place so is a spare: that is how every later leader knows that somebody stands in for him. When he is
 * heard he gets the log again, and his vote, and then who stood in stands by.
 *
 * Nobody gives up his vote so that an even number is left: three of four voters have to answer, as two of three. So a
 * stand-in stays when the other one is taken out of the cluster for good.
 *
 *	             has the log                silent, and somebody stands in
 *	  standby ────────────────→ voter ────────────────────────────────────→ spare
 *	     ↑ ↑                      │ stands in for nobody any more             │
 *	     │ └──────────────────────┘                                           │ is back
 *	     └────────────────────────────────────────────────────────────────────┘
 *
 * The cluster may want a number of voters (`voters` in its newest membership, so every leader knows the same). Then who
 * wants to vote does so while there is place, and the others are standbys like those that asked for it. Nobody has a place
 * of his own: who was replaced stands by when he is back. Otherwise a cluster of four would move its votes twice for each
 * node that restarts slowly.
 *
 * Every change is one of one vote, and members.c makes none before the last is committed, nor one that takes a vote away
 * and leaves no majority among those that answer, nor gives one to a node that lacks the log.
 */

#define PROMOTE_BEHIND 16 /* entries a standby may lack */

struct tally {
	unsigned voters;
	unsigned missing;   /* who would vote, and are not there */
	unsigned spares;    /* of them: without a vote already */
	unsigned stand_ins; /* who vote instead */
	unsigned waiting;   /* who want to vote, and have no vote yet */
	unsigned ready;	    /* of them: who answer */
};

static const struct peer *peer_of(const struct rlog_server *s, uint64_t id)
{
	for (unsigned i = 0; i < s->peer_count; i++)
		if (s->peers[i].id == id)
			return &s->peers[i];
	return NULL;
}

static bool stands_by(const struct rlog_server *s, uint64_t id)
{
	const struct peer *p = peer_of(s, id);

	return id == s->id ? s->stands_by : p != NULL && p->stands_by;
}

static bool is_gone(const struct rlog_server *s, const struct raft_server *member)
{
	const struct peer *p = peer_of(s, member->id);
	const uint64_t heard =
		p != NULL && p->heard_ms > s->led_since_ms ? p->heard_ms : s->led_since_ms;

	return member->role == RAFT_VOTER && member->id != s->id && s->replace_after_ms != 0 &&
	       s->now - heard >= s->replace_after_ms;
}

/* A spare is sent nothing, so it may say nothing but its greeting. */
static bool is_back(const struct rlog_server *s, uint64_t id)
{
	return rlog_server_heard(s, id) ||
	       (s->io.connected != NULL && s->io.connected(s->io.ctx, id));
}

static struct tally count(const struct rlog_server *s)
{
	const struct raft_configuration *conf = &s->raft.configuration;
	struct tally t = {0};

	for (unsigned i = 0; i < conf->n; i++) {
		const struct raft_server *member = &conf->servers[i];

		t.voters += member->role == RAFT_VOTER;
		t.spares += member->role == RAFT_SPARE;
		if (member->role == RAFT_SPARE || is_gone(s, member))
			t.missing++;
		else if (member->role == RAFT_VOTER)
			t.stand_ins += stands_by(s, member->id);
		else if (!stands_by(s, member->id)) {
			t.waiting++;
			t.ready += rlog_server_heard(s, member->id);
		}
	}
	return t;
}

/* All who stand in for nobody give it up, or none. */
static bool may_stand_by_again(const struct tally *t)
{
	return t->waiting == 0 && t->stand_ins > t->missing &&
	       (t->voters - (t->stand_ins - t->missing)) % 2 != 0;
}

/* May this member vote? It has to know itself that it is one: see the votes of standbys in step.c. */
static bool server_has_the_log(const struct rlog_server *s, uint64_t id)
{
	const uint64_t match = rlog_server_match(s, id);

	return match >= s->raft.configuration_committed_index && rlog_server_heard(s, id) &&
	       (match + PROMOTE_BEHIND >= rlog_log_last(s->log) || match >= s->marks[1]);
}

static unsigned zone_of(const struct rlog_server *s, uint64_t id)
{
	const struct peer *p = peer_of(s, id);

	return id == s->id ? s->zone : p != NULL ? p->zone : 0;
}

/* How many others vote in the zone of this member. */
static unsigned crowd(const struct rlog_server *s, uint64_t id)
{
	const struct raft_configuration *conf = &s->raft.configuration;
	const unsigned zone = zone_of(s, id);
	unsigned others = 0;

	for (unsigned i = 0; i < conf->n && zone != 0; i++)
		others += conf->servers[i].role == RAFT_VOTER && conf->servers[i].id != id &&
			  !is_gone(s, &conf->servers[i]) && zone_of(s, conf->servers[i].id) == zone;
	return others;
}

/* Who loses his vote where all want theirs: one who does not answer just now, else one of the fullest zone, else the last of
 * the list. Not this node: a leader does not take its own vote. */
static uint64_t one_too_many(const struct rlog_server *s)
{
	const struct raft_configuration *conf = &s->raft.configuration;
	unsigned most = 0;
	uint64_t found = 0;

	for (unsigned i = 0; i < conf->n; i++) {
		const uint64_t id = conf->servers[i].id;
		const unsigned weight =
			crowd(s, id) + (rlog_server_heard(s, id) ? 0 : RLOG_MEMBERS_MAX);

		if (conf->servers[i].role != RAFT_VOTER || id == s->id || stands_by(s, id) ||
		    weight < most)
			continue;
		found = id;
		most = weight;
	}
	return found;
}

/* There is place for one more voter: is another one that could take it in an emptier zone? */
static bool comes_after_another(const struct rlog_server *s, uint64_t id)
{
	const struct raft_configuration *conf = &s->raft.configuration;

	for (unsigned i = 0; i < conf->n; i++) {
		const struct raft_server *other = &conf->servers[i];

		if (other->role == RAFT_STANDBY && !stands_by(s, other->id) &&
		    crowd(s, other->id) < crowd(s, id) && server_has_the_log(s, other->id))
			return true;
	}
	return false;
}

/* There is no place, but a voter that can lose his vote has more beside him than this one would. Then it gets a vote, and
 * one_too_many() finds one of the fullest zone. So each such change makes the numbers of the zones more even, and they
 * come to an end. */
static bool spreads(const struct rlog_server *s, uint64_t id)
{
	const struct raft_configuration *conf = &s->raft.configuration;

	for (unsigned i = 0; i < conf->n; i++)
		if (conf->servers[i].role == RAFT_VOTER && conf->servers[i].id != s->id &&
		    crowd(s, conf->servers[i].id) > crowd(s, id))
			return zone_of(s, id) != 0;
	return false;
}

static bool gets_a_vote(const struct rlog_server *s, uint64_t id, const struct tally *t)
{
	const unsigned regular = t->voters - (t->missing - t->spares) - t->stand_ins;

	return regular < s->voters
		       ? !comes_after_another(s, id)
		       : t->voters == s->voters && regular == s->voters && spreads(s, id);
}

/* The role that is due to a voter or a standby where the cluster wants a number of voters. Of several who could get a vote,
 * or lose it, each is told so; the first change that is made settles it for the others.
 *
 * A standby gets a vote while fewer than that number are there who want to vote, and have one. Whoever has been silent for
 * too long is not there, so this replaces him, and for a moment there is one voter more. That costs nothing: where a
 * majority answers it does so with one more who answers. Who rather stands by is asked last, and only where somebody is
 * missing. Where members say in which zone they are, the voters are spread over these.
 *
 * While there are too many voters one loses his vote: who is silent, which makes the majority one of those who answer. Then
 * who would rather stand by. Where all are there, and want to vote, the cluster wants fewer than before, or somebody has
 * come back while he was replaced: then one_too_many() chooses. */
static int due_by_number(const struct rlog_server *s, const struct raft_server *member,
			 const struct tally *t)
{
	const unsigned gone = t->missing - t->spares, there = t->voters - gone;
	const bool too_many = t->voters > s->voters, rather_not = stands_by(s, member->id);

	if (member->role == RAFT_STANDBY && rather_not)
		return t->missing > t->stand_ins && there + t->ready < s->voters ? RAFT_VOTER
										 : RAFT_STANDBY;
	if (member->role == RAFT_STANDBY)
		return gets_a_vote(s, member->id, t) ? RAFT_VOTER : RAFT_STANDBY;
	if (is_gone(s, member))
		return too_many || t->stand_ins > t->spares ? RAFT_SPARE : RAFT_VOTER;
	if (rather_not)
		return (too_many && gone == 0) || may_stand_by_again(t) ? RAFT_STANDBY : RAFT_VOTER;
	return too_many && gone == 0 && t->stand_ins == 0 && one_too_many(s) == member->id
		       ? RAFT_STANDBY
		       : RAFT_VOTER;
}

/* So early the leader does not know who is there. But a cluster that has just begun need not wait. */
static int due_at_first(const struct rlog_server *s, const struct raft_server *member,
			const struct tally *t)
{
	const bool has_place = s->voters == 0 || t->voters < s->voters;

	return member->role == RAFT_STANDBY && !stands_by(s, member->id) && has_place
		       ? RAFT_VOTER
		       : member->role;
}

int rlog_server_role_due(const struct rlog_server *s, const struct raft_server *member)
{
	const struct tally t = count(s);

	if (member->id == s->id || !rlog_server_knows_who_answers(s))
		return due_at_first(s, member, &t);
	if (member->role == RAFT_SPARE)
		return is_back(s, member->id) ? RAFT_STANDBY : RAFT_SPARE;
	if (s->voters != 0)
		return due_by_number(s, member, &t);
	if (member->role == RAFT_STANDBY)
		return !stands_by(s, member->id) || t.missing > t.stand_ins ? RAFT_VOTER
									    : RAFT_STANDBY;
	if (is_gone(s, member))
		return t.stand_ins > t.spares ? RAFT_SPARE : RAFT_VOTER;
	return stands_by(s, member->id) && may_stand_by_again(&t) ? RAFT_STANDBY : RAFT_VOTER;
}

/* Does who has which role depend on the time that passes? */
static bool server_has_stand_ins(const struct rlog_server *s)
{
	const struct raft_configuration *conf = &s->raft.configuration;

	for (unsigned i = 0; i < conf->n; i++)
		if (conf->servers[i].role == RAFT_SPARE || stands_by(s, conf->servers[i].id))
			return true;
	return s->voters != 0;
}

void rlog_server_stand_by(struct rlog_server *s, bool stands_by)
{
	s->stands_by = stands_by;
	s->promote_ms = s->now;
}

/* ---- change ---- */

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

	if (!can_change(s) || (role == RAFT_VOTER && !server_has_the_log(s, member->id)) ||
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
	else if (server_has_stand_ins(s))
		s->promote_ms = s->now + MARK_MS;
}

int rlog_server_outcome_of(const struct rlog_server *s, uint64_t index, uint64_t term)
{
	uint64_t there = rlog_server_term_of(s, index);

	if (s->raft.commit_index < index)
		return 0;
	return there == term ? 1 : -ECANCELED;
}

/* ---- amnesia ---- */

#define LOG_INTERVAL_MS 60000

void rlog_server_note_end(struct rlog_server *s, struct peer *p,
			  const struct raft_append_entries_result *result)
{
	if (result->term != s->raft.current_term)
		return;
	p->ends = result->last_log_index;
	if (p->ends >= rlog_server_match(s, p->id))
		p->forgot_ms = 0;
	else if (result->rejected != 0 && p->forgot_ms == 0)
		p->forgot_ms = s->now;
	if (rlog_server_forgot(s, p->id))
		s->promote_ms = s->now;
}

static bool take_out(struct rlog_server *s, const struct peer *p)
{
	const uint64_t id = p->id, had = rlog_server_match(s, id), has = p->ends;
	struct rlog_quorum left;
	char address[RLOG_ADDRESS_MAX];
	uint64_t index, term;
	int rv;

	strcpy(address, rlog_server_place_of(s, id));
	rv = rlog_server_remove(s, id, &left, &index, &term);
	if (rv == 0) {
		s->amnesia.id = id;
		s->amnesia.term = term;
		strcpy(s->amnesia.address, address);
	}
	if (rv == -EAGAIN || (rv != 0 && s->now < s->amnesia.quiet_until_ms))
		return true;
	s->amnesia.quiet_until_ms = s->now + LOG_INTERVAL_MS;
	rlog_server_log(
		s, 'W',
		"a member has lost entries that it had acknowledged: it was restored from an old "
		"copy, or its disk loses writes; %s node=%08llx address=%s acknowledged=%llu "
		"has=%llu",
		rv == 0 ? "it does not count toward the majority until it has caught up"
			: "no application can write until another member answers",
		(unsigned long long)id, address, (unsigned long long)had, (unsigned long long)has);
	return true;
}

static void take_in(struct rlog_server *s)
{
	uint64_t index, term;

	if (s->amnesia.term != s->raft.current_term ||
	    rlog_server_add(s, s->amnesia.id, s->amnesia.address, &index, &term) != -EAGAIN)
		s->amnesia.id = 0;
}

bool rlog_server_amnesia_tick(struct rlog_server *s)
{
	if (!rlog_server_leads(s))
		return false;
	if (s->amnesia.id != 0) {
		take_in(s);
		return s->amnesia.id != 0;
	}
	for (unsigned i = 0; i < s->peer_count; i++)
		if (rlog_server_forgot(s, s->peers[i].id))
			return take_out(s, &s->peers[i]);
	return false;
}

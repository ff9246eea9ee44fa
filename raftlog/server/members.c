/* The membership: which members vote, adding and removing members, and members that have lost entries. */
#include "server/inside.h"

#include <assert.h>
#include <errno.h>
#include <string.h>
#include "base/configuration.h"

/* ---- roles ---- */

/* Which members vote.
 *
 * Each member reports in its answers whether it wants to vote or to be a standby. One that wants to vote becomes a
 * voter as soon as it has the log. A standby has the log too, and replaces a voter that has been silent for
 * `replace_after_ms`. The standby gets its vote first, and then the silent voter loses its own, so that the answering
 * members keep a majority. The silent voter becomes a spare, which shows every later leader that a substitute votes for
 * it. When it is heard again it gets the log and its vote back, and the substitute becomes a standby again.
 *
 * No member gives up its vote if that leaves an even number: three of four voters have to answer, but only two of
 * three. So a substitute stays when the spare is removed from the cluster.
 *
 *	             has the log                silent, and has a substitute
 *	  standby ────────────────→ voter ────────────────────────────────────→ spare
 *	     ↑ ↑                      │ is no longer a substitute                 │
 *	     │ └──────────────────────┘                                           │ is back
 *	     └────────────────────────────────────────────────────────────────────┘
 *
 * The newest membership may configure a number of voters, which every leader therefore knows. Members that want to vote
 * then do so while there is a place, and the others are standbys. No member owns its place: one that was replaced
 * returns as a standby. Otherwise a cluster of four would move its votes twice for each node that restarts slowly.
 *
 * Every change moves one vote, and waits until the previous change is committed. No change leaves the answering members
 * without a majority, or gives a vote to a node that lacks the log.
 */

#define PROMOTE_BEHIND 16 /* entries a standby may lack */

struct tally {
	unsigned voters;
	unsigned missing;     /* members that would vote, but are silent */
	unsigned spares;      /* of those: already without a vote */
	unsigned substitutes; /* standbys by choice that vote instead */
	unsigned waiting;     /* members that want to vote, and have no vote yet */
	unsigned ready;	      /* of those: the ones that answer */
};

static bool stands_by(const struct rlog_server *s, uint64_t id)
{
	const struct peer *p = rlog_server_find(s, id);

	return id == s->id ? s->members.stands_by : p != NULL && p->stands_by;
}

static bool is_gone(const struct rlog_server *s, const struct raft_server *member)
{
	const struct peer *p = rlog_server_find(s, member->id);
	const uint64_t heard =
		p != NULL && p->heard_ms > s->lead.since_ms ? p->heard_ms : s->lead.since_ms;

	return member->role == RAFT_VOTER && member->id != s->id &&
	       s->members.replace_after_ms != 0 && s->now - heard >= s->members.replace_after_ms;
}

/* Was this member heard, or is it connected? A spare is sent nothing, so it may say nothing but its greeting. */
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
			t.substitutes += stands_by(s, member->id);
		else if (!stands_by(s, member->id)) {
			t.waiting++;
			t.ready += rlog_server_heard(s, member->id);
		}
	}
	assert(t.spares <= t.missing && t.ready <= t.waiting);
	assert(t.missing - t.spares + t.substitutes <= t.voters);
	return t;
}

/* May the standbys by choice that vote in place of missing voters give their votes up? Those that are no longer needed all
 * do, if an odd number of voters remains, or none does. */
static bool may_stand_by_again(const struct tally *t)
{
	return t->waiting == 0 && t->substitutes > t->missing &&
	       (t->voters - (t->substitutes - t->missing)) % 2 != 0;
}

/* Is this member's log recent enough to give it a vote? It must have the membership that tells it so: see the votes of
 * standbys in overrides.h. */
static bool has_the_log(const struct rlog_server *s, uint64_t id)
{
	const uint64_t match = rlog_server_match(s, id);

	return match >= s->raft.configuration_committed_index && rlog_server_heard(s, id) &&
	       (match + PROMOTE_BEHIND >= rlog_log_last(s->log) || match >= s->members.marks[1]);
}

static unsigned zone_of(const struct rlog_server *s, uint64_t id)
{
	const struct peer *p = rlog_server_find(s, id);

	return id == s->id ? s->members.zone : p != NULL ? p->zone : 0;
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

/* Chooses the voter that loses its vote when all want theirs: one that does not answer, else one of the fullest zone,
 * else the last of the list. A leader never takes its own vote. */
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

/* Should this member leave a free vote to another standby that could take it in an emptier zone? */
static bool comes_after_another(const struct rlog_server *s, uint64_t id)
{
	const struct raft_configuration *conf = &s->raft.configuration;

	for (unsigned i = 0; i < conf->n; i++) {
		const struct raft_server *other = &conf->servers[i];

		if (other->role == RAFT_STANDBY && !stands_by(s, other->id) &&
		    crowd(s, other->id) < crowd(s, id) && has_the_log(s, other->id))
			return true;
	}
	return false;
}

/* Would a vote for this member spread the voters better, although no vote is free? That holds if a voter has more others in
 * its zone than this member would. one_too_many() then picks a voter of the fullest zone. Each such change evens the zones
 * out, so the changes end. */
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
	const unsigned regular = t->voters - (t->missing - t->spares) - t->substitutes;

	return regular < s->members.voters ? !comes_after_another(s, id)
					   : t->voters == s->members.voters &&
						     regular == s->members.voters && spreads(s, id);
}

/* Returns the role that is due to a voter or standby when a number of voters is configured. Several members may be due
 * for the same change; the first change that is made settles it for the others.
 *
 * A standby gets a vote while fewer than that number of willing voters are present. A voter that has been silent for
 * too long is not present, so this replaces it, and for a moment there is one voter more. That is harmless: an
 * answering majority stays one with another answering voter. A standby by choice gets a vote last, and only if a voter
 * is missing. Voters are spread over the zones that the members report.
 *
 * While there are too many voters, one loses its vote: first a silent one, then a standby by choice. If all are present
 * and willing, the number has been lowered or a replaced voter has come back, and one_too_many() chooses.
 */
static int due_by_number(const struct rlog_server *s, const struct raft_server *member,
			 const struct tally *t)
{
	const unsigned gone = t->missing - t->spares, there = t->voters - gone;
	const bool too_many = t->voters > s->members.voters, rather_not = stands_by(s, member->id);

	if (member->role == RAFT_STANDBY && rather_not)
		return t->missing > t->substitutes && there + t->ready < s->members.voters
			       ? RAFT_VOTER
			       : RAFT_STANDBY;
	if (member->role == RAFT_STANDBY)
		return gets_a_vote(s, member->id, t) ? RAFT_VOTER : RAFT_STANDBY;
	if (is_gone(s, member))
		return too_many || t->substitutes > t->spares ? RAFT_SPARE : RAFT_VOTER;
	if (rather_not)
		return (too_many && gone == 0) || may_stand_by_again(t) ? RAFT_STANDBY : RAFT_VOTER;
	return too_many && gone == 0 && t->substitutes == 0 && one_too_many(s) == member->id
		       ? RAFT_STANDBY
		       : RAFT_VOTER;
}

/* Returns a member's role under a leader that does not know yet which members answer. Only a promotion to a free vote is due
 * then, so that a new cluster need not wait. */
static int due_at_first(const struct rlog_server *s, const struct raft_server *member,
			const struct tally *t)
{
	const bool has_place = s->members.voters == 0 || t->voters < s->members.voters;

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
	if (s->members.voters != 0)
		return due_by_number(s, member, &t);
	if (member->role == RAFT_STANDBY)
		return !stands_by(s, member->id) || t.missing > t.substitutes ? RAFT_VOTER
									      : RAFT_STANDBY;
	if (is_gone(s, member))
		return t.substitutes > t.spares ? RAFT_SPARE : RAFT_VOTER;
	return stands_by(s, member->id) && may_stand_by_again(&t) ? RAFT_STANDBY : RAFT_VOTER;
}

static bool roles_depend_on_time(const struct rlog_server *s)
{
	const struct raft_configuration *conf = &s->raft.configuration;

	for (unsigned i = 0; i < conf->n; i++)
		if (conf->servers[i].role == RAFT_SPARE || stands_by(s, conf->servers[i].id))
			return true;
	return s->members.voters != 0;
}

void rlog_server_stand_by(struct rlog_server *s, bool stands_by)
{
	s->members.stands_by = stands_by;
	s->members.review_ms = s->now;
}

/* ---- adding and removing ---- */

/* A node that asks to join becomes a standby, which gets the log and has no vote. The leader promotes a standby that
 * has nearly the whole log and was heard within the election timeout. It makes one change at a time, and none before
 * its barrier is committed: Raft's single-server changes are unsafe before that.
 *
 * A node that was set up again asks under a new ID, often at its old address. The old member is removed first, if it is
 * not connected and has been silent for an election timeout. If the old member comes back elsewhere with its log, it is
 * no member any more.
 */

#define PROMOTE_INTERVAL_MS 50
#define MARK_MS 1000

static bool can_change(const struct rlog_server *s)
{
	return rlog_server_ready(s) && !s->transfer.is_on && !s->disk.is_full &&
	       s->raft.leader_state.transferee == 0 && s->raft.configuration_uncommitted_index == 0;
}

/* What a change does to one node, and how many voters the cluster wants from then on. */
struct wanted {
	uint64_t id;
	const char *address; /* NULL: it is removed */
	int role;
	unsigned voters;
};

/* Encodes the current membership with the change. The other members get the addresses that they report if `moved`, else
 * their listed ones. Returns 0 or libraft's code. */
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

/* Submits the current membership with the change. All other members get the addresses that they report, because two may
 * have exchanged them. If that makes a duplicate, they keep their listed addresses. */
static int submit(struct rlog_server *s, const struct wanted *wanted, uint64_t *index)
{
	struct rlog_buf *buf;
	int rv = encode(s, wanted, true, &buf);

	assert(can_change(s));
	if (rv == RAFT_DUPLICATEADDRESS)
		rv = encode(s, wanted, false, &buf);
	if (rv == RAFT_DUPLICATEADDRESS)
		return -EADDRINUSE;
	if (buf == NULL || rlog_server_scratch(s, 1) != 0) {
		rlog_buf_unref(buf);
		return -ENOMEM;
	}
	s->scratch.records[0] = (struct rlog_record){.type = RAFT_CHANGE, .buf = buf};
	rv = rlog_server_submit_records(s, 1, index);
	rlog_buf_unref(buf);
	return rv;
}

/* Gives node `id` that role and address. An address of NULL removes it. */
static int change(struct rlog_server *s, uint64_t id, const char *address, int role,
		  uint64_t *index)
{
	return submit(s, &(struct wanted){id, address, role, s->members.voters}, index);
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
			voters, s->members.voters);
	return submit(s, &(struct wanted){s->id, self->address, self->role, voters}, index);
}

/* Does a majority of the voters other than `id` answer? Under a new leader, a silent voter may well be alive. */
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
	if (!can_change(s) || !rlog_server_knows_who_answers(s))
		return -EAGAIN;
	if (!majority_stays(s, id, left))
		return -EHOSTUNREACH;
	rlog_server_log(s, 'I', "removing node=%08llx address=%s", (unsigned long long)id,
			server->address);
	rv = change(s, id, NULL, 0, index);
	*term = s->raft.current_term;
	return rv;
}

/* Another node wants this member's address. Returns -EADDRINUSE, or -EAGAIN if the member is probably that node's old
 * identity, which is then removed. */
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

/* The membership is full. Removes a standby that was added and never came, and returns -EAGAIN. Returns -ENFILE if
 * there is none. */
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

/* Changes a member's listed address to the one that it reports. If this returns 0, `server` is invalid. */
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

	if (s->now - s->members.mark_ms < MARK_MS)
		return;
	s->members.marks[1] = s->members.marks[0] != 0 ? s->members.marks[0] : last;
	s->members.marks[0] = last;
	s->members.mark_ms = s->now;
}

/* Changes a member's role, if that is safe now. If this returns true, `member` is invalid. */
static bool give_role(struct rlog_server *s, const struct raft_server *member, int role)
{
	const char *what = role == RAFT_VOTER ? "promoting to voter"
			   : role == RAFT_STANDBY
				   ? "a member has no vote from now on"
				   : "a voter is silent, and another node votes instead";
	struct rlog_quorum left;
	uint64_t index;

	if (!can_change(s) || (role == RAFT_VOTER && !has_the_log(s, member->id)) ||
	    (member->role == RAFT_VOTER && !majority_stays(s, member->id, &left)))
		return false;
	rlog_server_log(s, 'I', "%s node=%08llx match_index=%llu", what,
			(unsigned long long)member->id,
			(unsigned long long)rlog_server_match(s, member->id));
	change(s, member->id, member->address, role, &index);
	return true;
}

void rlog_server_members_tick(struct rlog_server *s)
{
	const struct raft_configuration *conf = &s->raft.configuration;
	bool waiting = false;

	if (s->now < s->members.review_ms)
		return;
	s->members.review_ms = NEVER;
	if (!rlog_server_leads(s))
		return; /* becoming the leader changes lead.term, and rlog_server_step() asks again */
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
		s->members.review_ms = s->now + PROMOTE_INTERVAL_MS;
	else if (roles_depend_on_time(s))
		s->members.review_ms = s->now + MARK_MS;
}

int rlog_server_outcome_of(const struct rlog_server *s, uint64_t index, uint64_t term)
{
	uint64_t there = rlog_server_term_of(s, index);

	if (s->raft.commit_index < index)
		return 0;
	return there == term ? 1 : -ECANCELED;
}

/* ---- members that have lost entries ---- */

/* A member's log may end before what it has acknowledged: its disk was restored from an old copy, or loses writes.
 *
 * A committed entry may then be on less than a majority of disks, and that member's vote could elect a leader that lacks
 * it. libraft does not expect this, and sends the member only later entries, for ever. So the leader removes the member
 * and adds it again. As a standby it gets the log from where its own ends, and is promoted like any other.
 *
 * Without a majority of the others no member can be removed, and commits wait until another member answers. A later
 * leader knows nothing of the old acknowledgements, and sends what is missing.
 */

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
		s->members.review_ms = s->now;
}

static bool take_out(struct rlog_server *s, const struct peer *p)
{
	const uint64_t id = p->id, had = rlog_server_match(s, id), has = p->ends;
	struct rlog_quorum left;
	char address[RLOG_ADDRESS_MAX];
	uint64_t index, term;
	int rv;

	assert(s->members.amnesia.id == 0);
	strcpy(address, rlog_server_place_of(s, id));
	rv = rlog_server_remove(s, id, &left, &index, &term);
	if (rv == 0) {
		s->members.amnesia.id = id;
		s->members.amnesia.term = term;
		strcpy(s->members.amnesia.address, address);
	}
	if (rv == -EAGAIN || (rv != 0 && s->now < s->members.amnesia.quiet_until_ms))
		return true;
	s->members.amnesia.quiet_until_ms = s->now + LOG_INTERVAL_MS;
	rlog_server_log(
		s, 'W',
		"a member has lost entries that it had acknowledged: it was restored from an old "
		"copy, or its disk loses writes; %s node=%08llx address=%s acknowledged=%llu "
		"has=%llu",
		rv == 0 ? "it does not count toward the majority until it has caught up"
			: "no application can write until another member answers, or you restart "
			  "this node",
		(unsigned long long)id, address, (unsigned long long)had, (unsigned long long)has);
	return true;
}

static void take_in(struct rlog_server *s)
{
	uint64_t index, term;

	if (s->members.amnesia.term != s->raft.current_term ||
	    rlog_server_add(s, s->members.amnesia.id, s->members.amnesia.address, &index, &term) !=
		    -EAGAIN)
		s->members.amnesia.id = 0;
}

bool rlog_server_amnesia_tick(struct rlog_server *s)
{
	if (!rlog_server_leads(s))
		return false;
	if (s->members.amnesia.id != 0) {
		take_in(s);
		return s->members.amnesia.id != 0;
	}
	for (unsigned i = 0; i < s->peer_count; i++)
		if (rlog_server_forgot(s, s->peers[i].id))
			return take_out(s, &s->peers[i]);
	return false;
}

uint64_t rlog_server_members_index(const struct rlog_server *s)
{
	const uint64_t uncommitted = s->raft.configuration_uncommitted_index;

	return uncommitted != 0 ? uncommitted : s->raft.configuration_committed_index;
}

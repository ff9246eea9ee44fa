/* Finds out whether the leader is much slower than the other voters. leadership.c then hands over.
 *
 * The leader makes two comparisons:
 *
 *	        its own time                    the others' time
 *	disk    one write of the Raft log       the longest recent write of a majority without it
 *	links   its round trip to a majority    the shortest such trip of another voter
 *
 * A slow disk can also hold up the leader's loop, which then sees acknowledgements late. So after a slow write it asks the
 * voters for their times. Slow periods end the leadership. So do slow writes in a row that have lost one and a half
 * election timeouts, because writers would otherwise wait longer than beside a hung disk.
 *
 * Round trips are surveyed only after a slow commit, and while no entry is under way, because the load would follow
 * leadership. A cause that all nodes share slows both times, and so moves nothing. Where only the leader writes, large
 * writes are not timed: a VACUUM or an import loads the leader's disk most, and would do so on any node.
 *
 * Lost packets leave most round trips fast, and stall a few for long. So a leader whose links lose packets adds up the
 * stalled commits instead. A voter with such links reports no round trip, and so does not succeed it.
 *
 * A leader that yields tells the others, which then avoid it for ten minutes, and twice as long each further time. So
 * leadership does not circle even if leading is what makes a node slow.
 *
 * The messages are notes:
 *
 *	0: u32 0 | 4: u8 kind | 5: u32 the asker's clock, in ms | 9: u32 the answer, in ms
 */
#include "server/inside.h"

#include <sys/param.h>
#include "bytes.h"

#define NOTE_BYTES 13 /* shorter than a profile, which begins alike */
#define UNKNOWN UINT32_MAX
#define FACTOR 4 /* a slow leader takes so many times as long as the others */
/* Shorter times than these parts of the election timeout are never slow. */
#define DISK_PART 10
#define LINKS_PART 5
#define PERIOD_MS 1500 /* at least, and ... */
#define PERIOD_SAMPLES 4
#define PERIODS 2	  /* slow ones in a row end the leadership */
#define PERIODS_SINGLE 10 /* where only the leader writes, a handover interrupts applications */
#define LARGE_BYTES (256U << 10)
#define LOSS_PACKETS 20	 /* the smallest sample by which a link is judged */
#define LOSSY_PERCENT 10 /* more than a saturated link loses */
#define CLEAN_PERCENT 2
#define STALL_MS 200	  /* the shortest retransmission timeout of Linux */
#define STALL_MAX_MS 1000 /* a longer stall counts as this, so that a pause moves nothing */
#define STALL_FADES 10	  /* a stall is forgotten in so many times its length */
#define STALLS_MS 5000ull /* remembered stalls of this length end the leadership */
#define AVOID_MS 600000ull
#define AVOID_DOUBLINGS 7

enum kind {
	SURVEY = 1, /* like PING, and the receiver pings the voters */
	PING,
	ECHO,	/* answers with the sender's round trip to a majority */
	YIELDS, /* the sender is too slow to lead */
	ASK_DISK,
	DISK, /* answers with the longest write since the last question */
};

/* ---- comparing ---- */

static bool is_slower(uint64_t own_ms, uint64_t others_ms, uint64_t least_ms)
{
	return own_ms >= least_ms && own_ms >= FACTOR * others_ms;
}

/* The time by which slowness is judged: the election timeout, but at least the default, so that a short one makes no disk
 * slow. */
static uint64_t timeout_ms(const struct rlog_server *s)
{
	return MAX(s->timing.election_timeout_ms, RLOG_ELECTION_TIMEOUT_MS);
}

/* Adds a sample of this leader's time and the others', and at the end of a period counts the consecutive slow periods. A
 * period is slow if its mean is, or if the times fill most of it. An outlier or two are not enough. */
static void compare(const struct rlog_server *s, struct comparison *c, uint64_t own_ms,
		    uint64_t others_ms, unsigned part)
{
	const uint64_t least_ms = timeout_ms(s) / part;
	bool is_slow;

	if (c->samples++ == 0)
		c->until_ms = s->now + PERIOD_MS;
	c->slow_samples += is_slower(own_ms, others_ms, least_ms);
	c->own_ms += own_ms;
	c->others_ms += others_ms;
	if (c->samples < PERIOD_SAMPLES || s->now < c->until_ms)
		return;
	is_slow = c->slow_samples > 2 &&
		  is_slower(c->own_ms, c->others_ms, MIN(least_ms * c->samples, PERIOD_MS * 3 / 4));
	*c = (struct comparison){.slow_periods = is_slow ? c->slow_periods + 1 : 0};
}

/* ---- the other voters ---- */

/* Stores the other voters that this node knows, and returns their number. `*majority` is that of all voters. */
static unsigned other_voters(struct rlog_server *s, struct peer *out[RLOG_MEMBERS_MAX],
			     unsigned *majority)
{
	const struct raft_configuration *conf = &s->raft.configuration;
	unsigned voters = 0, count = 0;

	for (const struct raft_server *v = conf->servers; v < conf->servers + conf->n; v++) {
		voters += v->role == RAFT_VOTER;
		if (v->role == RAFT_VOTER && v->id != s->id &&
		    (out[count] = rlog_server_member(s, v->id)) != NULL)
			count++;
	}
	*majority = voters / 2 + 1;
	return count;
}

bool rlog_server_others_have(const struct rlog_server *s, uint64_t index)
{
	const struct raft_configuration *conf = &s->raft.configuration;
	unsigned voters = 0, ahead = 0;

	for (const struct raft_server *v = conf->servers; v < conf->servers + conf->n; v++) {
		if (v->role != RAFT_VOTER)
			continue;
		voters++;
		ahead += v->id != s->id && rlog_server_match(s, v->id) >= index;
	}
	return ahead > voters / 2;
}

static bool may_succeed(const struct rlog_server *s, const struct peer *p)
{
	return s->now >= p->avoided_until_ms && rlog_server_heard(s, p->id) &&
	       rlog_server_missing_of(s, p->id) > s->lead.barrier_index &&
	       rlog_server_suits_as_leader(s, p->id);
}

/* The possible successor with the shortest round trip to a majority, or else with the longest log; or NULL. */
static const struct peer *fastest(struct rlog_server *s, bool by_links)
{
	struct peer *voters[RLOG_MEMBERS_MAX];
	const struct peer *best = NULL;
	unsigned majority;

	for (unsigned i = other_voters(s, voters, &majority); i-- > 0;) {
		const struct peer *p = voters[i];

		if (!may_succeed(s, p) || (by_links && !p->has_echoed))
			continue;
		if (best == NULL || (by_links ? p->majority_trip_ms < best->majority_trip_ms
					      : p->matched > best->matched))
			best = p;
	}
	return best;
}

/* Does the link to this peer lose many packets? The last verdict stands until enough further packets were sent. */
static bool is_lossy(const struct rlog_server *s, struct peer *p)
{
	uint32_t retransmitted = 0;
	const uint32_t packets =
		s->io.packets ? s->io.packets(s->io.ctx, p->id, &retransmitted) : 0;

	if (packets < p->packets || retransmitted < p->retransmitted) /* a new connection */
		p->packets = p->retransmitted = 0;
	if (packets - p->packets >= LOSS_PACKETS) {
		p->is_lossy =
			100ULL * (retransmitted - p->retransmitted) / (packets - p->packets) >=
			(p->is_lossy ? CLEAN_PERCENT : LOSSY_PERCENT);
		p->packets = packets;
		p->retransmitted = retransmitted;
	}
	return p->is_lossy;
}

/* Does every majority with this node need a link that loses many packets? */
static bool loses_packets(struct rlog_server *s)
{
	struct peer *voters[RLOG_MEMBERS_MAX];
	unsigned majority, clean = 1, lossy = 0;

	for (unsigned i = other_voters(s, voters, &majority); i-- > 0;)
		if (is_lossy(s, voters[i]))
			lossy++;
		else
			clean++;
	return lossy > 0 && clean < majority;
}

/* ---- questions and answers ---- */

/* The round trip within which this node reaches a majority, by its last pings; or UNKNOWN. */
static uint32_t majority_trip_ms(struct rlog_server *s)
{
	struct peer *voters[RLOG_MEMBERS_MAX];
	unsigned majority;
	const unsigned count = other_voters(s, voters, &majority);
	uint32_t best_ms = UNKNOWN;

	for (unsigned i = 0; i < count; i++) {
		unsigned within = 1;

		for (unsigned k = 0; k < count; k++)
			within += voters[k]->has_echoed && voters[k]->trip_ms <= voters[i]->trip_ms;
		if (within >= majority && voters[i]->trip_ms < best_ms)
			best_ms = voters[i]->trip_ms;
	}
	return best_ms;
}

/* Returns the duration of the longest write to the Raft log since the last call, at least 1. */
static uint32_t take_longest_write_ms(struct rlog_server *s)
{
	const uint64_t open_ms = s->disk.writing ? s->now - s->disk.write_ms : 0;
	const uint64_t ms = open_ms > s->disk.longest_ms ? open_ms : s->disk.longest_ms;

	s->disk.longest_ms = 0;
	return ms < UNKNOWN ? (uint32_t)ms + 1 : UNKNOWN;
}

static void send_note(struct rlog_server *s, const struct peer *p, enum kind kind,
		      uint32_t clock_ms)
{
	struct rlog_message m = {.type = RLOG_MSG_NOTE, .note = {.len = NOTE_BYTES}};

	if (s->io.room(s->io.ctx, p->id, p->address) < 0)
		return;
	m.note.bytes[4] = kind;
	rlog_put32(m.note.bytes + 5, clock_ms);
	if (kind == DISK)
		rlog_put32(m.note.bytes + 9, take_longest_write_ms(s));
	else
		rlog_put32(m.note.bytes + 9, loses_packets(s) ? UNKNOWN : majority_trip_ms(s));
	rlog_server_post(s, p, &m);
}

static void send_to_voters(struct rlog_server *s, enum kind kind)
{
	struct peer *voters[RLOG_MEMBERS_MAX];
	unsigned majority;

	for (unsigned i = other_voters(s, voters, &majority); i-- > 0;) {
		if (kind == ASK_DISK)
			voters[i]->write_ms = 0;
		else
			voters[i]->has_echoed = false;
		send_note(s, voters[i], kind, (uint32_t)s->now);
	}
}

bool rlog_server_pace_told(struct rlog_server *s, uint64_t from, const struct rlog_note *note)
{
	struct peer *p;
	uint8_t kind;

	if (note->len != NOTE_BYTES || rlog_get32(note->bytes) != 0)
		return false;
	p = rlog_server_member(s, from);
	kind = p != NULL ? note->bytes[4] : 0;
	if (kind == SURVEY || kind == PING)
		send_note(s, p, ECHO, rlog_get32(note->bytes + 5));
	if (kind == SURVEY) {
		send_to_voters(s, PING);
	} else if (kind == ASK_DISK) {
		send_note(s, p, DISK, 0);
	} else if (kind == DISK) {
		p->write_ms = rlog_get32(note->bytes + 9);
	} else if (kind == ECHO) {
		p->has_echoed = true;
		p->trip_ms = (uint32_t)s->now - rlog_get32(note->bytes + 5);
		p->majority_trip_ms = rlog_get32(note->bytes + 9);
	} else if (kind == YIELDS && s->now >= p->avoided_until_ms) {
		p->avoided_until_ms = s->now + (AVOID_MS << p->yields);
		p->yields += p->yields < AVOID_DOUBLINGS;
	}
	return true;
}

/* ---- the leader ---- */

/* Judges the answers to the last survey, and begins the next. */
static void survey(struct rlog_server *s)
{
	const struct peer *best = fastest(s, true);
	const uint32_t own_ms = majority_trip_ms(s);

	if (best != NULL && best->majority_trip_ms != UNKNOWN && own_ms != UNKNOWN)
		compare(s, &s->pace.links, own_ms, best->majority_trip_ms, LINKS_PART);
	s->pace.owes_survey = false;
	send_to_voters(s, SURVEY);
}

/* Returns the write time within which a majority of others has reported, or UNKNOWN. */
static uint64_t reported_write_ms(struct rlog_server *s)
{
	uint64_t best_ms = UNKNOWN;
	struct peer *voters[RLOG_MEMBERS_MAX];
	unsigned majority;
	const unsigned count = other_voters(s, voters, &majority);

	for (unsigned i = 0; i < count; i++) {
		unsigned within = 0;

		for (unsigned k = 0; k < count; k++)
			within += voters[k]->write_ms != 0 &&
				  voters[k]->write_ms <= voters[i]->write_ms;
		if (within >= majority && voters[i]->write_ms < best_ms)
			best_ms = voters[i]->write_ms;
	}
	return best_ms;
}

/* Does this node measure its pace? A leader does, and so does one that may regain its term after a slow disk made it step
 * down. */
static bool is_timed(const struct rlog_server *s)
{
	return rlog_server_leads(s) || s->regain.term != 0;
}

/* Compares this leader's write time with the other voters', and adds up the time that it has cost. One write counts for at
 * most a timeout, so a single stall is not enough. It counts only if the others have the entries: else they had less to
 * write. */
static void judge_write(struct rlog_server *s, uint64_t others_ms)
{
	const uint64_t least_ms = timeout_ms(s) / DISK_PART;
	struct pace *p = &s->pace;

	if (others_ms == UNKNOWN)
		return;
	compare(s, &p->disk, p->write_ms, others_ms, DISK_PART);
	if (!is_slower(p->write_ms, others_ms, least_ms))
		p->lost_ms = 0;
	else if (rlog_server_others_have(s, s->raft.last_stored))
		p->lost_ms += MIN(p->write_ms - least_ms, timeout_ms(s));
	p->write_ms = 0;
}

void rlog_server_pace_written(struct rlog_server *s, uint64_t write_ms)
{
	s->disk.longest_ms = MAX(s->disk.longest_ms, write_ms);
	if (!is_timed(s))
		return;
	if (s->guests.are_refused && s->disk.write_bytes >= LARGE_BYTES) {
		s->pace.stalls_fade_ms = 0; /* a rate limit would drop its packets on any node */
		return;
	}
	if (s->pace.write_ms != 0)
		judge_write(s, reported_write_ms(s));
	if (write_ms < timeout_ms(s) / DISK_PART) {
		compare(s, &s->pace.disk, write_ms, write_ms, DISK_PART);
		s->pace.lost_ms = 0;
	} else {
		s->pace.write_ms = write_ms;
		send_to_voters(s, ASK_DISK);
	}
}

static void time_entry(struct rlog_server *s)
{
	struct pace *p = &s->pace;
	const uint64_t age_ms = s->now - p->began_ms;

	if (s->raft.last_stored < p->index || s->raft.commit_index < p->index)
		return;
	p->owes_survey = age_ms >= s->timing.election_timeout_ms / LINKS_PART;
	if (!p->owes_survey)
		compare(s, &p->links, age_ms, age_ms, LINKS_PART);
	if (age_ms >= STALL_MS && loses_packets(s)) {
		p->stalls_fade_ms =
			MAX(p->stalls_fade_ms, s->now) + STALL_FADES * MIN(age_ms, STALL_MAX_MS);
		p->stalls_fade_ms =
			MIN(p->stalls_fade_ms, s->now + STALL_FADES * (STALLS_MS + STALL_MAX_MS));
		p->owes_survey = true;
	}
	p->index = 0;
}

void rlog_server_pace_turn(struct rlog_server *s)
{
	const uint64_t last = rlog_log_last(s->log);
	struct pace *p = &s->pace;

	if (p->term != s->raft.current_term)
		*p = (struct pace){.term = s->raft.current_term, .last = last};
	if (!rlog_server_leads(s))
		return;
	if (p->write_ms != 0)
		judge_write(s, reported_write_ms(s));
	if (p->index != 0)
		time_entry(s);
	if (p->owes_survey && s->raft.commit_index == last)
		survey(s);
	if (p->index == 0 && last > p->last) {
		p->index = last;
		p->began_ms = s->now;
	}
	p->last = last;
}

uint64_t rlog_server_pace_yield(struct rlog_server *s, const char **reason)
{
	const unsigned periods = s->guests.are_refused ? PERIODS_SINGLE : PERIODS;
	const bool by_loss = s->pace.stalls_fade_ms > s->now + STALL_FADES * STALLS_MS;
	const bool by_links = by_loss || s->pace.links.slow_periods >= periods;
	const bool by_disk = s->pace.disk.slow_periods >= periods ||
			     (!s->guests.are_refused && s->pace.lost_ms > timeout_ms(s) * 3 / 2);
	const struct peer *to;

	if (s->pace.term != s->lead.term || (!by_links && !by_disk))
		return 0;
	to = fastest(s, by_links);
	if (to == NULL || (by_loss && to->majority_trip_ms == UNKNOWN))
		return 0;
	*reason = by_loss    ? "its network loses many packets, and that of the others does not"
		  : by_links ? "its network is much slower than that of the others"
			     : "its disk is much slower than those of the others";
	s->pace.disk = s->pace.links = (struct comparison){0};
	s->pace.lost_ms = s->pace.stalls_fade_ms = 0;
	send_to_voters(s, YIELDS);
	return to->id;
}

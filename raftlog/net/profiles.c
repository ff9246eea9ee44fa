/* Members tell each other their program version, their election timeout and their policy (policy.h).
 *
 * A node sends its profile as the first message on each connection that it makes, and again when its policy changes.
 * The receiver merges the policy into its own, stores it, and passes it on.
 */
#include "net/inside.h"

#include <errno.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>

static bool takes_part(const struct rlog_net *net)
{
	return net->config.self.version[0] != 0;
}

/* ---- what is known ------------------------------------------------------------------------- */

/* Returns the index of the profile of node `id`, or PROFILES_MAX if there is none. */
static size_t place_of(const struct rlog_net *net, uint64_t id)
{
	size_t i = 0;

	while (i < PROFILES_MAX && net->profiles[i].id != id)
		i++;
	return i;
}

/* Returns the slot for the profile of node `id`. A new node replaces the non-member that was heard longest ago, because a
 * recent one may be a member whose entry has not arrived yet. There are more slots than members. */
static struct rlog_heard *make_place(struct rlog_net *net, uint64_t id)
{
	struct rlog_heard *oldest = NULL;
	const size_t place = place_of(net, id);

	if (place < PROFILES_MAX)
		return &net->profiles[place];
	for (struct rlog_heard *h = net->profiles; h < net->profiles + PROFILES_MAX; h++)
		if (!rlog_net_is_member(net, h->id) && (oldest == NULL || h->at_ms < oldest->at_ms))
			oldest = h;
	return oldest;
}

static unsigned format_limit(const struct rlog_net *net)
{
	unsigned limit = net->config.self.format_reads;

	if (net->policy.hold_level != 0 && net->policy.hold_level < limit)
		limit = net->policy.hold_level;
	for (unsigned i = 0; i < net->member_count; i++) {
		const size_t place = place_of(net, net->members[i]);
		const unsigned level =
			place < PROFILES_MAX ? net->profiles[place].reads : RLOG_FORMAT_OLDEST;

		if (net->members[i] != net->config.self.id && level < limit)
			limit = level;
	}
	return limit;
}

/* Returns an election timeout that was last in use at `used_ms`, or 0 if all leases that rest on it have ended. */
static unsigned if_still_binding(const struct rlog_net *net, unsigned timeout_ms, uint64_t used_ms)
{
	return net->now < used_ms + (uint64_t)RLOG_LEASE_TIMEOUTS * timeout_ms ? timeout_ms : 0;
}

static unsigned own_previous_ms(const struct rlog_net *net)
{
	return if_still_binding(net, net->config.self.previous_timeout_ms, net->started_ms);
}

void rlog_profiles_review_timeouts(struct rlog_net *net)
{
	const unsigned own_ms = net->config.election_timeout_ms;
	struct rlog_timeouts range = {own_ms, MAX(own_ms, own_previous_ms(net))};

	if (net->config.self.previous_timeout_ms == 0)
		return;
	for (struct rlog_heard *h = net->profiles; h < net->profiles + PROFILES_MAX; h++) {
		const unsigned previous_ms =
			if_still_binding(net, h->told.previous_timeout_ms, h->at_ms);
		unsigned timeout_ms;

		if (h->id != 0 && rlog_net_is_member(net, h->id))
			h->member_ms = net->now;
		timeout_ms = if_still_binding(net, h->told.timeout_ms, h->member_ms);
		if (timeout_ms != 0)
			range.shortest_ms = MIN(range.shortest_ms, timeout_ms);
		range.longest_ms = MAX(range.longest_ms, MAX(timeout_ms, previous_ms));
	}
	if (range.shortest_ms == net->timeouts.shortest_ms &&
	    range.longest_ms == net->timeouts.longest_ms)
		return;
	net->timeouts = range;
	rlog_net_line(net, 'I',
		      "the range of election timeouts has changed shortest_ms=%u longest_ms=%u",
		      range.shortest_ms, range.longest_ms);
	net->config.owner.timeouts(net->config.owner.ctx, range);
}

static void tell_owner(struct rlog_net *net)
{
	const struct rlog_net_owner *owner = &net->config.owner;

	rlog_profiles_review_timeouts(net);
	owner->format_limit(owner->ctx, format_limit(net));
	owner->changed(owner->ctx);
}

void rlog_profiles_members_changed(struct rlog_net *net)
{
	if (takes_part(net))
		tell_owner(net);
}

/* ---- this node's profile ------------------------------------------------------------------- */

static struct rlog_wire_profile own_profile(const struct rlog_net *net)
{
	struct rlog_wire_profile own = {.policy = net->policy,
					.policy_is_stored = !net->owes_policy,
					.always_open = net->config.self.tls == NULL,
					.knows_tokens = true,
					.continues = net->split.continues,
					.is_contradicted = net->split.is_contradicted,
					.is_tiebreaker = net->config.self.is_tiebreaker};

	if (net->config.self.previous_timeout_ms != 0) {
		own.timeout_ms = net->config.election_timeout_ms;
		own.previous_timeout_ms = own_previous_ms(net);
	}
	memcpy(own.version, net->config.self.version, sizeof own.version);
	return own;
}

void rlog_profiles_send(struct rlog_conn *c)
{
	const struct rlog_wire_profile own = own_profile(c->net);
	struct rlog_message m = {.type = RLOG_MSG_NOTE};

	if (!takes_part(c->net))
		return;
	rlog_profile_write(&own, &m.note);
	rlog_net_stamp(c->net, &m);
	/* Without the profile the other side would miss a hold. */
	if (!rlog_conn_send(c, &m))
		rlog_conn_close(c);
}

void rlog_profiles_spread(struct rlog_net *net)
{
	struct rlog_conn *c;

	LIST_FOREACH(c, &net->conns, entry)
		if (c->state == CONN_SENDING && !c->closing)
			rlog_profiles_send(c);
}

static int store(const struct rlog_net *net, struct rlog_policy policy)
{
	return net->config.policy_file != NULL ? rlog_policy_write(net->config.policy_file, policy)
					       : 0;
}

bool rlog_net_has_stored_policy(const struct rlog_net *net)
{
	return !net->owes_policy && !rlog_policy_equal(net->policy, (struct rlog_policy){0});
}

int rlog_net_store_policy(const struct rlog_net *net)
{
	return store(net, net->policy);
}

static void adopt(struct rlog_net *net, struct rlog_policy policy, bool is_stored)
{
	if (policy.hold_level != net->policy.hold_level && policy.hold_level != 0)
		rlog_net_line(net, 'I', "the format level is held level=%u", policy.hold_level);
	else if (policy.hold_level != net->policy.hold_level)
		rlog_net_line(net, 'I', "the format level is no longer held");
	if (policy.round != net->policy.round)
		rlog_net_line(net, 'I', "all earlier tokens are void");
	net->policy = policy;
	net->owes_policy = !is_stored;
	rlog_profiles_spread(net);
	tell_owner(net);
}

/* Merges another member's policy into this node's, and stores it. It applies even if it cannot be stored; the next profile
 * repeats the attempt. */
static void merge(struct rlog_net *net, struct rlog_policy theirs)
{
	const struct rlog_policy merged = rlog_policy_merge(net->policy, theirs);
	const bool is_new = !rlog_policy_equal(merged, net->policy);
	int rv;

	if (!is_new && !net->owes_policy)
		return;
	rv = store(net, merged);
	if (rv != 0 && is_new)
		rlog_net_line(net, 'W',
			      "cannot store the format hold and the used tokens: %s; this "
			      "node learns them from the other members after a restart",
			      strerror(-rv));
	if (rv == 0 || is_new)
		adopt(net, merged, rv == 0);
}

static int decide(struct rlog_net *net, struct rlog_policy policy)
{
	const int rv = store(net, policy);

	if (rv == 0)
		adopt(net, policy, true);
	return rv;
}

int rlog_net_hold_format(struct rlog_net *net, unsigned level)
{
	if (level != 0 && level < net->config.owner.needs(net->config.owner.ctx))
		return -ERANGE;
	return decide(net, rlog_policy_with_hold(net->policy, level));
}

int rlog_net_close_joining(struct rlog_net *net)
{
	return decide(net, rlog_policy_with_new_round(net->policy));
}

int rlog_profiles_use_token(struct rlog_net *net, struct rlog_used_token token)
{
	const struct rlog_policy policy = rlog_policy_with_used(net->policy, token);

	return rlog_policy_equal(policy, net->policy) && !net->owes_policy ? 0
									   : decide(net, policy);
}

void rlog_net_date_ticket(const struct rlog_net *net, struct rlog_ticket *ticket)
{
	const uint64_t now = (uint64_t)time(NULL);
	const uint64_t newest = net->policy.used_count > 0 ? net->policy.used[0].serial >> 32 : 0;

	/* Also with a slow clock, a new token must not be older than all used ones. */
	ticket->serial = (now > newest ? now : newest + (newest < UINT32_MAX)) << 32;
	ticket->round = net->policy.round;
}

/* ---- the profiles of others ---------------------------------------------------------------- */

bool rlog_profiles_receive(struct rlog_conn *c, const struct rlog_message *m)
{
	struct rlog_heard heard = {.id = c->from,
				   .at_ms = c->net->now,
				   .member_ms = c->net->now,
				   .reads = c->reads,
				   .needs = m->needs};

	if (!takes_part(c->net) || m->type != RLOG_MSG_NOTE ||
	    !rlog_profile_read(&m->note, &heard.told))
		return false;
	merge(c->net, heard.told.policy);
	*make_place(c->net, c->from) = heard;
	tell_owner(c->net);
	return true;
}

/* ---- the status ---------------------------------------------------------------------------- */

static void describe(const struct rlog_net *net, const struct rlog_heard *heard,
		     struct rlog_profile *out)
{
	struct rlog_policy expected = net->policy;

	if (!heard->told.knows_tokens)
		expected.round = expected.used_count = 0;
	*out = (struct rlog_profile){
		.format_reads = heard->reads,
		.format_needed = heard->needs,
		.has_policy = heard->told.policy_is_stored &&
			      rlog_policy_equal(heard->told.policy, expected),
		.always_open = heard->told.always_open,
		.is_tiebreaker = heard->told.is_tiebreaker,
		.is_contradicted = heard->told.is_contradicted,
	};
	memcpy(out->version, heard->told.version, sizeof out->version);
}

void rlog_net_describe(const struct rlog_net *net, struct rlog_status *status)
{
	const struct rlog_heard own = {.told = own_profile(net),
				       .reads = status->format_reads,
				       .needs = status->format_needed};

	status->format_held = net->policy.hold_level;
	for (unsigned i = 0; i < status->member_count; i++) {
		struct rlog_member *member = &status->members[i];
		const size_t place = place_of(net, member->id);

		if (member->id == net->config.self.id)
			describe(net, &own, &member->profile);
		else if (place < PROFILES_MAX)
			describe(net, &net->profiles[place], &member->profile);
	}
}

/* Connections that other nodes make: accepting them, the greeting, and requests to join. Later messages go to the
 * owner.
 *
 * A connection that has not greeted gets a small buffer and three seconds. There are at most UNPROVED_MAX of them, and
 * the oldest makes place for the next. So a member gets through, however many connections others hold open.
 *
 * A member proves itself by TLS, with a secret or a certificate. Without TLS, the proof is the cluster ID: a node
 * reveals it only to a peer that has named it, or that has been allowed to join. A guest, which has proved
 * that it has a token (token.h), may only ask to join.
 *
 * A node still states its own ID, and a damaged or copied one may state another's. So a connected member keeps its
 * connection and its address. And an answer counts only from a member to whose address this node has a connection of
 * its own.
 */
#include "net/inside.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

/* ---- permission to join ---- */

/* Returns why the sender of a JOIN is not admitted, or RLOG_ANSWER_OK. A node without TLS admits anybody. One that also
 * accepts plain TCP admits over it only a node that knows the cluster ID, and so was a member before. */
static enum rlog_answer admission(const struct rlog_conn *c, const struct rlog_message *m)
{
	static const enum rlog_answer answers[] = {
		[RLOG_TOKEN_VALID] = RLOG_ANSWER_OK,
		[RLOG_TOKEN_USED] = RLOG_ANSWER_TOKEN_USED,
		[RLOG_TOKEN_EXPIRED] = RLOG_ANSWER_TOKEN_EXPIRED,
		[RLOG_TOKEN_VOID] = RLOG_ANSWER_TOKEN_VOID,
	};
	const struct rlog_self *self = &c->net->config.self;
	const struct rlog_guest *guest = rlog_cipher_guest(c->cipher);

	if (guest != NULL)
		return answers[rlog_policy_judge(&c->net->policy, &guest->ticket, m->join.claim,
						 (uint64_t)time(NULL))];
	return c->cipher != NULL || self->tls == NULL || m->join.cluster_id == self->cluster_id
		       ? RLOG_ANSWER_OK
		       : RLOG_ANSWER_NO_TOKEN;
}

/* Is this node the leader? Only its list of members is surely current: a follower may not have heard of a new one. */
static bool knows_members(const struct rlog_net *net)
{
	const struct rlog_net_owner *owner = &net->config.owner;
	const char *address;

	return owner->leader(owner->ctx, &address) == net->config.self.id;
}

/* Asks the owner to add the sender of a JOIN, and returns its result. The use of a token comes first: see policy.h. */
static int add(struct rlog_conn *c, const struct rlog_message *m)
{
	const struct rlog_net_owner *owner = &c->net->config.owner;
	const struct rlog_guest *guest = rlog_cipher_guest(c->cipher);

	if (!knows_members(c->net))
		return -EAGAIN;
	if (guest != NULL &&
	    rlog_profiles_use_token(c->net, (struct rlog_used_token){guest->ticket.serial,
								     m->join.claim}) != 0) {
		rlog_net_refuse(c->net, c->fd, m->join.id,
				"this node cannot store that its token is used: check the disk");
		return -EAGAIN;
	}
	return owner->add(owner->ctx, m->join.id, m->join.address, &c->join.index, &c->join.term);
}

/* ---- joining ---- */

/*  * A node without a log asks any member with one message, JOIN (its id and address). The leader adds
 * it as a standby and answers JOINED when that has committed; another member answers with the
 * leader's address, or to try again when there is none. Then the node makes its empty log, listens,
 * and the leader, which dials it already, sends it everything; later the leader makes it a voter.
 * Asking twice is harmless: an answer that was lost is given again. The node that asks: dial.c. */

static void answer(struct rlog_conn *c, enum rlog_answer what, const char *address)
{
	const struct rlog_guest *guest = rlog_cipher_guest(c->cipher);
	const struct rlog_net_owner *owner = &c->net->config.owner;
	struct rlog_message m = {.type = RLOG_MSG_JOINED};

	assert(c->state == CONN_JOINER);
	if (what == RLOG_ANSWER_OTHER_CLUSTER && c->join.reads_banner && owner->banner != NULL)
		owner->banner(owner->ctx, m.joined.banner);
	c->join.waiting = false;
	/* The cluster ID is the proof of membership. */
	m.joined.cluster_id =
		what == RLOG_ANSWER_OK ? c->net->config.self.cluster_id : SOME_CLUSTER;
	m.joined.answer = what;
	m.joined.secrets = what == RLOG_ANSWER_OK && guest != NULL ? guest->secrets : NULL;
	snprintf(m.joined.address, sizeof m.joined.address, "%s", address);
	rlog_net_stamp(c->net, &m);
	rlog_conn_send(c, &m);
	c->last = true;
}

/* Handles a JOIN: asks the owner to add the sender, or answers why not. */
static void join_request(struct rlog_conn *c, const struct rlog_message *m)
{
	const struct rlog_net_owner *owner = &c->net->config.owner;
	const struct rlog_self *self = &c->net->config.self;
	const enum rlog_answer verdict = admission(c, m);
	const char *leader_address;
	uint64_t leader;

	c->join.reads_banner = m->reads >= RLOG_BANNER_LEVEL;
	/* Also a question that changes nothing gets this answer, so that a check of the token is true. */
	if (verdict != RLOG_ANSWER_OK && verdict != RLOG_ANSWER_NO_TOKEN) {
		rlog_net_refuse(c->net, c->fd, m->join.id, "its token is used, expired or void");
		answer(c, verdict, "");
		return;
	}
	if (m->join.cluster_id != 0 && m->join.cluster_id != self->cluster_id) {
		answer(c, RLOG_ANSWER_OTHER_CLUSTER, "");
		return;
	}
	if (!rlog_net_reads_enough(c->net, m)) {
		rlog_net_line_older(c->net, m->join.id, m->join.address, m);
		answer(c, RLOG_ANSWER_TOO_OLD, "");
		return;
	}
	if (verdict == RLOG_ANSWER_NO_TOKEN) {
		rlog_net_refuse(c->net, c->fd, m->join.id, "it wants to join over plain TCP");
		answer(c, verdict, "");
		return;
	}
	/* A member that answers where it listens is not the one that asks. */
	if (m->join.cluster_id == 0 && rlog_net_connected(c->net, m->join.id)) {
		rlog_net_refuse(c->net, c->fd, m->join.id, "the member that it names is connected");
		answer(c, RLOG_ANSWER_ADDRESS_USED, m->join.address);
		return;
	}
	switch (add(c, m)) {
	case 0:
		c->join.waiting = true;
		return;
	case -EALREADY:
		answer(c, RLOG_ANSWER_OK, "");
		return;
	case -EADDRINUSE:
		answer(c, RLOG_ANSWER_ADDRESS_USED, m->join.address);
		return;
	case -ENFILE:
		answer(c, RLOG_ANSWER_FULL, "");
		return;
	default:
		leader = owner->leader(owner->ctx, &leader_address);
		if (leader != 0 && leader != self->id && leader_address[0] != 0)
			answer(c, RLOG_ANSWER_LEADER, leader_address);
		else
			answer(c, RLOG_ANSWER_RETRY, "");
	}
}

void rlog_join_look(struct rlog_conn *c)
{
	const struct rlog_net_owner *owner = &c->net->config.owner;
	const char *address;
	int outcome;

	if (c->state != CONN_JOINER || !c->join.waiting || c->closing)
		return;
	outcome = owner->outcome_of(owner->ctx, c->join.index, c->join.term);
	if (outcome > 0)
		answer(c, RLOG_ANSWER_OK, "");
	else if (outcome < 0 || owner->leader(owner->ctx, &address) != c->net->config.self.id)
		answer(c, RLOG_ANSWER_RETRY, "");
}

#define JOIN_MS 10000	 /* for the change that lets a node join */
#define ACCEPTED_MAX 256 /* incoming connections */
#define DOUBT_MS 300	 /* for the other side of an older connection to say whether it is there */
#define UNPROVED_MAX 48	 /* of them, those that have not greeted */
#define OTHERS_MAX 4	 /* of nodes that are no members, as far as this one knows */
#define SHORTAGE_MS 100	 /* between attempts to accept, when there are no descriptors */

/* ---- greeting ----------------------------------------------------------------------------- */

static enum rlog_answer answer_to(const struct rlog_net *net, const struct rlog_message *m)
{
	const struct rlog_self *self = &net->config.self;

	if (m->hello.cluster_id != self->cluster_id)
		return RLOG_ANSWER_OTHER_CLUSTER;
	if (m->hello.to != self->id || m->hello.from == self->id)
		return RLOG_ANSWER_OTHER_NODE;
	if (!rlog_net_is_member(net, m->hello.from) &&
	    (m->type == RLOG_MSG_STREAM || knows_members(net)))
		return RLOG_ANSWER_NO_MEMBER;
	if (!rlog_net_reads_enough(net, m))
		return RLOG_ANSWER_TOO_OLD;
	return RLOG_ANSWER_OK;
}

void rlog_accept_members_changed(struct rlog_net *net)
{
	struct rlog_conn *c;

	LIST_FOREACH(c, &net->conns, entry)
		if (c->state == CONN_MEMBER && !rlog_net_is_member(net, c->from) &&
		    knows_members(net))
			rlog_conn_close(c);
}

static void log_refusal(struct rlog_net *net, const struct rlog_message *m, enum rlog_answer answer)
{
	/* A node of this cluster has asked who listens here, as every node with --join does. */
	if (m->hello.to == 0 && answer == RLOG_ANSWER_OTHER_NODE)
		return;
	net->refusals.count++;
	if (answer == RLOG_ANSWER_TOO_OLD) {
		rlog_net_line_older(net, m->hello.from, m->hello.address, m);
		return;
	}
	if (m->hello.cluster_id == 0) /* a node that looks for its cluster */
		return;
	if (!rlog_net_may_log(net, &net->lines))
		return;
	rlog_net_line(net, 'W', "refused a connection %s node=%08llx address=%s",
		      answer == RLOG_ANSWER_OTHER_CLUSTER
			      ? "of another cluster: if that node was a member before this "
				"cluster was recovered, run 'dqlitefs status' there"
			      : "for another node, or from a node that is not a member",
		      (unsigned long long)m->hello.from, m->hello.address);
}

/* Notes the address in a member's greeting, if that counts. See also follow() in links.c. */
static void take_address(struct rlog_net *net, const struct rlog_message *m)
{
	const struct rlog_net_owner *owner = &net->config.owner;

	if (m->hello.cluster_id != net->config.self.cluster_id ||
	    !rlog_net_is_member(net, m->hello.from) || m->hello.from == net->config.self.id)
		return;
	if (rlog_links_greeted(net, m->hello.from, m->hello.address))
		owner->listens(owner->ctx, m->hello.from, m->hello.address);
}

/* Returns another open connection of the member that says HELLO on `c`, or NULL. */
static struct rlog_conn *older_of(const struct rlog_conn *c, const struct rlog_message *m)
{
	struct rlog_conn *o;

	LIST_FOREACH(o, &c->net->conns, entry)
		if (o != c && o->state == CONN_MEMBER && !o->closing && o->from == m->hello.from)
			return o;
	return NULL;
}

/* Handles the HELLO of a member that is already connected. Returns true if the greeting has to wait.
 *
 * The older connection may have broken unnoticed, so the kernel probes it. If it is dead, the new one gets in a moment
 * later. Otherwise another program is using the member's name. With TLS the new connection replaces the old one at once. */
static bool has_doubts(struct rlog_conn *c, const struct rlog_message *m)
{
	struct rlog_conn *older = NULL;

	if (m->type == RLOG_MSG_HELLO && m->hello.to == c->net->config.self.id &&
	    m->hello.cluster_id == c->net->config.self.cluster_id)
		older = older_of(c, m);
	if (older == NULL)
		return false;
	if (c->cipher != NULL) {
		rlog_conn_close(older);
		return false;
	}
	if (older->cipher == NULL) /* two probes could put a stray byte among the TLS records */
		rlog_conn_probe(older);
	c->hello = *m;
	c->state = CONN_DOUBTED;
	c->greet_until_ms = c->net->now + DOUBT_MS;
	return true;
}

static bool are_too_many(const struct rlog_net *net, uint64_t id)
{
	const struct rlog_conn *o;
	unsigned others = 0;

	LIST_FOREACH(o, &net->conns, entry)
		others +=
			o->state == CONN_MEMBER && !o->closing && !rlog_net_is_member(net, o->from);
	return others >= OTHERS_MAX && !rlog_net_is_member(net, id);
}

static void greet(struct rlog_conn *c, const struct rlog_message *m)
{
	struct rlog_message answer = {.type = RLOG_MSG_WELCOME};
	struct rlog_net *net = c->net;

	assert(c->state == CONN_ACCEPTED && !c->trusted);
	if (has_doubts(c, m))
		return;
	if (are_too_many(net, m->hello.from)) {
		rlog_net_refuse(net, c->fd, m->hello.from,
				"too many connections come from nodes that are not members");
		rlog_conn_close(c);
		return;
	}
	take_address(net, m);
	answer.welcome.cluster_id = m->hello.cluster_id == net->config.self.cluster_id
					    ? m->hello.cluster_id
					    : SOME_CLUSTER;
	answer.welcome.from = net->config.self.id;
	answer.welcome.answer = answer_to(net, m);
	rlog_net_stamp(net, &answer);
	if (answer.welcome.answer != RLOG_ANSWER_OK) {
		rlog_split_greeted(net, m);
		log_refusal(net, m, answer.welcome.answer);
		rlog_conn_send(c, &answer);
		c->last = true;
		return;
	}
	rlog_links_lives(net, m->hello.from);
	c->from = m->hello.from;
	memcpy(c->address, m->hello.address, sizeof c->address);
	c->state = m->type == RLOG_MSG_STREAM ? CONN_STREAM : CONN_MEMBER;
	c->trusted = c->state == CONN_MEMBER;
	c->silent = c->state == CONN_STREAM;
	net->config.owner.reads(net->config.owner.ctx, c->from, c->address, m->reads);
	c->reads = m->reads;
	if (c->state == CONN_MEMBER)
		rlog_links_revive(net, c->from);
	rlog_conn_send(c, &answer);
}

/* ---- a connection ------------------------------------------------------------------------- */

static bool first_message(struct rlog_conn *c, struct rlog_message *m)
{
	struct rlog_net *net = c->net;

	if (c->last || (m->type != RLOG_MSG_JOIN && rlog_cipher_guest(c->cipher) != NULL))
		return false;
	if (m->type == RLOG_MSG_HELLO ||
	    (m->type == RLOG_MSG_STREAM && net->config.owner.stream != NULL)) {
		greet(c, m);
		return true;
	}
	if (m->type == RLOG_MSG_JOIN) {
		c->state = CONN_JOINER;
		c->greet_until_ms = net->now + JOIN_MS;
		join_request(c, m);
		return true;
	}
	return false;
}

static bool accepted_message(struct rlog_conn *c, struct rlog_message *m)
{
	const struct rlog_net_owner *owner = &c->net->config.owner;

	if (c->state == CONN_ACCEPTED)
		return first_message(c, m);
	if (c->state != CONN_MEMBER || !rlog_message_is_for_members(m->type))
		return false;
	if (rlog_profiles_receive(c, m))
		return true;
	/* It was asked on this node's own connection. */
	if ((m->type == RLOG_MSG_APPEND_RESULT || m->type == RLOG_MSG_VOTE_RESULT) &&
	    !rlog_net_connected(c->net, c->from))
		return true;
	owner->receive(owner->ctx, c->from, c->address, m);
	return true;
}

static void accepted_partial(struct rlog_conn *c)
{
	const struct rlog_net_owner *owner = &c->net->config.owner;

	if (c->state == CONN_MEMBER)
		owner->hears(owner->ctx, c->from, c->address);
}

/* Gives the socket of a STREAM to the owner. The answer must be sent, and no receive be in progress. */
static void hand_over(struct rlog_conn *c)
{
	const struct rlog_net_owner *owner = &c->net->config.owner;
	uint64_t from = c->from;
	int fd = rlog_conn_detach(c);

	if (fd >= 0)
		owner->stream(owner->ctx, fd, from);
}

static void accepted_sent(struct rlog_conn *c)
{
	if (c->out.first != NULL)
		return;
	if (c->state == CONN_STREAM) {
		hand_over(c);
	} else if (c->last) {
		/* Let the other side read it: it closes. */
		rlog_conn_end_output(c);
		c->greet_until_ms = c->net->now + GREETING_MS;
		c->state = CONN_ACCEPTED;
	}
}

static void accepted_closed(struct rlog_conn *c, int error)
{
	struct rlog_conn *next;

	rlog_net_refuse_content(c->net, c->fd, c->from, error);
	if (c->state == CONN_DOUBTED)
		rlog_net_refuse(c->net, c->fd, c->hello.hello.from,
				"the member that it names is connected");
	if (c->state != CONN_MEMBER)
		return;
	rlog_links_silent(c->net, c->from);
	LIST_FOREACH(next, &c->net->conns, entry) {
		if (next->state != CONN_DOUBTED || next->closing ||
		    next->hello.hello.from != c->from)
			continue;
		next->state = CONN_ACCEPTED;
		greet(next, &next->hello);
		return;
	}
}

/* ---- accepting ---------------------------------------------------------------------------- */

static void accept_next(struct rlog_net *net)
{
	assert(!net->accepting);
	net->accepting = true;
	rlog_ring_queue(net->config.ring, &net->accept_op,
			&(struct rlog_io){.kind = RLOG_IO_ACCEPT, .fd = net->config.listen_fd});
}

static unsigned accepted_count(const struct rlog_net *net)
{
	const struct rlog_conn *c;
	unsigned count = 0;

	LIST_FOREACH(c, &net->conns, entry)
		count += c->link == NULL;
	return count;
}

static bool is_unproved(const struct rlog_conn *c)
{
	return !c->closing &&
	       (c->state == CONN_ACCEPTED || c->state == CONN_DOUBTED || c->state == CONN_JOINER);
}

/* Makes room for one more connection that has not greeted. The oldest ones are the last of the list. */
static void make_place(struct rlog_net *net)
{
	struct rlog_conn *c, *oldest = NULL;
	unsigned count = 0;

	LIST_FOREACH(c, &net->conns, entry) {
		if (!is_unproved(c))
			continue;
		count++;
		oldest = c;
	}
	if (count < UNPROVED_MAX)
		return;
	rlog_net_refuse(net, oldest->fd, 0,
			"it has sent no greeting, and other connections are "
			"waiting");
	rlog_conn_close(oldest);
}

static void accepted(struct rlog_net *net, int fd)
{
	static const struct rlog_conn_ops ops = {
		.message = accepted_message,
		.partial = accepted_partial,
		.sent = accepted_sent,
		.closed = accepted_closed,
	};
	struct rlog_conn *c;

	if (accepted_count(net) >= ACCEPTED_MAX) {
		rlog_net_refuse(net, fd, 0, "there are too many");
		close(fd);
		return;
	}
	make_place(net);
	rlog_conn_watch(fd, rlog_net_silence_ms(net));
	c = rlog_conn_new(&net->conns, net->config.ring, fd, &ops);
	if (c == NULL) {
		close(fd);
		return;
	}
	c->net = net;
	c->state = CONN_ACCEPTED;
	c->greet_until_ms = net->now + GREETING_MS;
	if (rlog_conn_encrypt(c, net->config.self.tls, true, net->config.self.cluster_id))
		rlog_conn_receive(c);
}

static void accept_done(struct rlog_op *op, int result)
{
	struct rlog_net *net =
		(struct rlog_net *)((char *)op - offsetof(struct rlog_net, accept_op));

	net->accepting = false;
	if (result == -ECANCELED || result == -EBADF || result == -EINVAL || net->stopping) {
		if (result >= 0)
			close(result);
		return;
	}
	if (result < 0 && result != -ECONNABORTED && result != -EINTR && result != -EAGAIN) {
		/* The connection stays in the kernel's queue, so accept() would fail again at once. */
		net->accept_ms = net->now + SHORTAGE_MS;
		if (rlog_net_may_log(net, &net->shortage_lines))
			rlog_net_line(
				net, 'W',
				"cannot accept connections from other nodes error=\"%s\": raise "
				"the limit on descriptors (ulimit -n)",
				strerror(-result));
		return;
	}
	if (result >= 0)
		accepted(net, result);
	accept_next(net);
}

static void stop_done(struct rlog_op *op, int result)
{
	(void)op;
	(void)result;
}

void rlog_accept_start(struct rlog_net *net)
{
	net->accept_op.done = accept_done;
	net->stop_op.done = stop_done;
	accept_next(net);
}

void rlog_accept_stop(struct rlog_net *net)
{
	net->stopping = true;
	if (!net->accepting)
		return;
	rlog_ring_queue(net->config.ring, &net->stop_op,
			&(struct rlog_io){.kind = RLOG_IO_CANCEL, .target = &net->accept_op});
}

void rlog_accept_tick(struct rlog_net *net)
{
	if (net->accept_ms == 0 || net->accept_ms > net->now)
		return;
	net->accept_ms = 0;
	accept_next(net);
}

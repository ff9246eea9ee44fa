/* Links: the connections that this node makes, one to every other member.
 *
 * A connection that breaks is dialled again at once, or after 50 ms if it broke a moment before, too; then after
 * twice as long, up to a second. What was queued is dropped: Raft notices and sends again. What is queued is
 * bounded: above QUEUE_BYTES rlog_net_room() says 0, and the owner keeps the rest as an index range.
 *
 * A node names its address in its greeting. If the membership lists another, the node has moved, and the membership
 * follows (server/members.c). Meanwhile the node is dialled at its new address. If all nodes have moved, no greeting
 * would ever come. So each node also dials the addresses that it was given at its start. One such greeting is enough
 * for both sides.
 *
 * When a process ends, the kernel closes its connections and its port. So a node is known to be gone when the
 * link to it broke, a new one is refused, and no connection of its own is left.
 */
#include "net/inside.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "net/machine.h"

#define QUEUE_BYTES (8u << 20)
/* With this much queued, even small messages are dropped: the peer asks and does not read. */
#define QUEUE_BYTES_MAX (3 * QUEUE_BYTES)
#define LINKS_TO_OTHERS 4  /* to nodes that are no members, as far as this one knows */
#define HANG_UPS_TO_LOG 6  /* in a row; a node that restarts causes fewer */
#define HANG_UPS_TO_SHOW 3 /* in the status, which corrects itself */
#define STALLS_TO_LOG 2	   /* in a row; a machine that loses power causes one */
#define STALLS_PER_LINE 20
#define BACKOFF_MIN_MS 50
#define BACKOFF_MAX_MS 1000
/* After the dial at once: the port of a process that ends may close a moment after its connections. */
#define BACKOFF_AT_ONCE_MS 5
#define DIALS_BACK_MS 3000 /* a node that runs has answered a connection with its own by then */

static struct rlog_link *link_find(const struct rlog_net *net, uint64_t id)
{
	struct rlog_link *link;

	SLIST_FOREACH(link, &net->links, entry)
		if (link->id == id && !link->dropped)
			return link;
	return NULL;
}

static const char *place_of(const struct rlog_link *link)
{
	return link->listens[0] != 0 ? link->listens : link->address;
}

/* Notes that a connection to or from the link's node has opened or closed, and sets when the link may count as one-way. The
 * opposite connection follows soon, unless a port is closed. After a loss of power, each one times out by itself. */
static void turned(struct rlog_link *link, bool has_opened)
{
	struct rlog_net *net = link->net;

	link->one_way_ms = net->now + DIALS_BACK_MS + (has_opened ? 0 : rlog_net_silence_ms(net));
	net->config.owner.changed(net->config.owner.ctx);
}

static void link_down(struct rlog_link *link)
{
	struct rlog_net *net = link->net;
	const bool at_once = link->up && net->now - link->at_once_ms >= BACKOFF_MAX_MS;

	if (link->up)
		turned(link, false);
	link->conn = NULL;
	link->lost = link->lost || link->up;
	link->up = false;
	link->starved = false;
	link->dial_ms = net->now + (at_once ? 0 : link->backoff_ms);
	if (at_once) {
		link->at_once_ms = net->now;
		link->backoff_ms = BACKOFF_AT_ONCE_MS;
	} else if (link->backoff_ms * 2 < BACKOFF_MAX_MS) {
		link->backoff_ms *= 2;
	} else {
		link->backoff_ms = BACKOFF_MAX_MS;
	}
	net->config.owner.changed(net->config.owner.ctx);
}

/* Is there an open connection that the link's node made? */
static bool is_heard(const struct rlog_link *link)
{
	const struct rlog_conn *c;

	LIST_FOREACH(c, &link->net->conns, entry)
		if (c->state == CONN_MEMBER && !c->closing && c->from == link->id)
			return true;
	return false;
}

static void look_whether_gone(struct rlog_link *link)
{
	const struct rlog_net_owner *owner = &link->net->config.owner;

	if (!link->lost || !link->refused || is_heard(link))
		return;
	link->lost = false;
	owner->gone(owner->ctx, link->id);
}

/* ---- a connection ------------------------------------------------------------------------- */

static void link_connected(struct rlog_conn *c, int result)
{
	const struct rlog_self *self = &c->net->config.self;
	struct rlog_message m = {.type = RLOG_MSG_HELLO};

	c->link->refused = result == -ECONNREFUSED;
	if (result != 0) {
		c->link->hang_ups = 0;
		c->link->rejects = false;
		look_whether_gone(c->link);
		if (c->link->id != 0 && rlog_net_may_log(c->net, &c->link->lines))
			rlog_net_line(c->net, 'W', "cannot reach node=%08llx address=%s: %s",
				      (unsigned long long)c->link->id, place_of(c->link),
				      strerror(-result));
		return;
	}
	c->state = CONN_GREETING;
	c->here = rlog_net_is_here(c->fd);
	if (!rlog_conn_encrypt(c, self->tls, false, 0) || !rlog_conn_receive(c))
		return;
	m.hello.cluster_id = self->cluster_id;
	m.hello.from = self->id;
	m.hello.to = c->link->id;
	memcpy(m.hello.address, self->address, sizeof m.hello.address);
	rlog_net_stamp(c->net, &m);
	rlog_conn_send(c, &m);
}

/* If the welcome shows that one of the two nodes is too old for the other, logs that, closes `c` and returns true. */
static bool one_is_older(struct rlog_conn *c, const struct rlog_message *m)
{
	struct rlog_link *link = c->link;

	if (m->welcome.answer == RLOG_ANSWER_TOO_OLD)
		rlog_net_line_too_old(c->net, link->id, link->address, m);
	else if (m->welcome.answer == RLOG_ANSWER_OK && m->welcome.from == link->id &&
		 !rlog_net_reads_enough(c->net, m))
		rlog_net_line_older(c->net, link->id, link->address, m);
	else
		return false;
	link->backoff_ms = BACKOFF_MAX_MS;
	rlog_conn_close(c);
	return true;
}

/* If the welcome says that this node is no member, closes `c` and returns true. Only a second such answer marks the node as
 * removed, because the leader may be about to add it again (server/members.c). */
static bool is_removed(struct rlog_conn *c, const struct rlog_message *m)
{
	struct rlog_net *net = c->net;
	struct rlog_link *link = c->link;

	if (m->welcome.answer != RLOG_ANSWER_NO_MEMBER || m->welcome.from != link->id)
		return false;
	net->removed = net->removed || link->unknown_there;
	if (link->unknown_there && rlog_net_may_log(net, &link->answer_lines))
		rlog_net_line(net, 'W',
			      "this node was removed from the cluster, and receives no updates: "
			      "unmount it, or mount it again with --join %s to add it",
			      link->address);
	link->unknown_there = true;
	net->config.owner.changed(net->config.owner.ctx);
	link->backoff_ms = BACKOFF_MAX_MS;
	rlog_conn_close(c);
	return true;
}

static void dial_again(struct rlog_link *link)
{
	if (link->conn != NULL)
		rlog_conn_close(link->conn);
	link->dial_ms = 0;
	link->backoff_ms = BACKOFF_MIN_MS;
}

/* Dials the link's node at `address` from now on, whatever the members' list says. `link` may be NULL. */
static void move_to(struct rlog_link *link, const char *address)
{
	if (link == NULL || strcmp(place_of(link), address) == 0)
		return;
	strcpy(link->listens, address);
	dial_again(link);
}

/* Handles the welcome from an address of rlog_links_ask_at(): notes which node of this cluster listens there, and closes
 * `c`. */
static void found(struct rlog_conn *c, const struct rlog_message *m)
{
	struct rlog_link *link = c->link;

	link->backoff_ms = BACKOFF_MAX_MS;
	if (m->welcome.cluster_id == c->net->config.self.cluster_id) {
		if (!rlog_net_connected(c->net, m->welcome.from))
			move_to(link_find(c->net, m->welcome.from), link->address);
		link->dropped = true;
	}
	rlog_conn_close(c);
}

static void welcomed(struct rlog_conn *c, const struct rlog_message *m)
{
	struct rlog_net *net = c->net;
	struct rlog_link *link = c->link;

	assert(link->conn == c && !link->up);
	c->reads = m->reads;
	link->hang_ups = 0;
	if (link->id == 0) {
		found(c, m);
		return;
	}
	link->rejects = m->welcome.answer != RLOG_ANSWER_NO_MEMBER;
	if (m->welcome.from == link->id)
		link->is_recovered = m->welcome.answer == RLOG_ANSWER_OTHER_CLUSTER;
	if (one_is_older(c, m) || is_removed(c, m))
		return;
	if (m->welcome.answer != RLOG_ANSWER_OK || m->welcome.from != link->id) {
		if (rlog_net_may_log(net, &link->answer_lines))
			rlog_net_line(
				net, 'W', "%s address=%s expected=%08llx found=%08llx",
				m->welcome.cluster_id != net->config.self.cluster_id &&
						m->welcome.from == link->id
					? "a member belongs to another cluster now: if that was "
					  "recovered without this node, 'dqlitefs status' shows "
					  "your choices"
					: "the node at an address is not the one expected, or "
					  "belongs to another cluster: if it was set up again, "
					  "remove the old member",
				place_of(link), (unsigned long long)link->id,
				(unsigned long long)m->welcome.from);
		link->backoff_ms = BACKOFF_MAX_MS;
		rlog_conn_close(c);
		return;
	}
	link->rejects = false;
	rlog_profiles_send(c);
	if (c->closing)
		return;
	c->state = CONN_SENDING;
	link->up = true;
	link->lost = link->refused = link->unknown_there = false;
	link->backoff_ms = BACKOFF_MIN_MS;
	link->lines = (struct rlog_allowance){0};
	link->answer_lines = (struct rlog_allowance){0};
	net->config.owner.reads(net->config.owner.ctx, link->id, link->address, m->reads);
	turned(link, true);
	net->config.owner.room(net->config.owner.ctx, link->id);
}

static bool link_message(struct rlog_conn *c, struct rlog_message *m)
{
	if (c->state != CONN_GREETING || m->type != RLOG_MSG_WELCOME)
		return false;
	welcomed(c, m);
	return true;
}

static void link_partial(struct rlog_conn *c)
{
	(void)c;
}

static void link_sent(struct rlog_conn *c)
{
	const struct rlog_net_owner *owner = &c->net->config.owner;

	if (c->link->starved && c->out.bytes < QUEUE_BYTES / 2) {
		c->link->starved = false;
		owner->room(owner->ctx, c->link->id);
	}
}

/* Counts a connection that closed before the answer to its greeting, and logs if that repeats. It happens if only one side
 * uses TLS, or if the handshake fails. */
static void count_hang_up(struct rlog_conn *c)
{
	struct rlog_net *net = c->net;
	struct rlog_link *link = c->link;

	if (c->state != CONN_GREETING || c->reads != 0 || link->id == 0 ||
	    net->now >= c->greet_until_ms)
		return;
	if (net->config.self.tls != NULL)
		rlog_tls_expiry(net->config.self.tls, &net->expiry);
	if (++link->hang_ups < HANG_UPS_TO_LOG || !rlog_net_may_log(net, &link->answer_lines))
		return;
	rlog_net_line(net, 'W', "a member hangs up without an answer: %s node=%08llx address=%s",
		      net->expiry.is_invalid ? net->expiry.warning
		      : net->expiry.expires != 0
			      ? "mount both nodes with the same --secret or --tls, and compare "
				"their clocks and the dates of their certificates"
			      : "mount both nodes with the same --secret or --tls",
		      (unsigned long long)link->id, place_of(link));
}

/* Counts a connection that closed while a large packet did not arrive, and logs if that repeats. A failed dial ends the row,
 * because its small packets did not arrive either. */
static void count_stall(struct rlog_conn *c)
{
	struct rlog_link *link = c->link;

	link->stalls = rlog_machine_misses_large_packet(c->fd) ? link->stalls + 1 : 0;
	if (link->stalls % STALLS_PER_LINE == STALLS_TO_LOG)
		rlog_net_line(c->net, 'W',
			      "connections to a member open, but stall at large packets: check the "
			      "MTU of both machines and of the network node=%08llx address=%s",
			      (unsigned long long)link->id, place_of(link));
}

static void link_closed(struct rlog_conn *c, int error)
{
	count_stall(c);
	count_hang_up(c);
	rlog_net_refuse_content(c->net, c->fd, c->link->id, error);
	if (c->link->conn == c)
		link_down(c->link);
}

/* ---- dialling ----------------------------------------------------------------------------- */

static void dial_address(struct rlog_link *link, const struct sockaddr_storage *address,
			 socklen_t len)
{
	static const struct rlog_conn_ops ops = {
		.connected = link_connected,
		.message = link_message,
		.partial = link_partial,
		.sent = link_sent,
		.closed = link_closed,
	};
	struct rlog_net *net = link->net;
	struct rlog_conn *c;
	int fd = socket(address->ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0);

	assert(link->conn == NULL && !link->dropped);
	c = fd < 0 ? NULL : rlog_conn_new(&net->conns, net->config.ring, fd, &ops);
	if (c == NULL) {
		if (fd >= 0)
			close(fd);
		link_down(link);
		return;
	}
	rlog_conn_watch(fd, rlog_net_silence_ms(net));
	c->net = net;
	c->state = CONN_DIALING;
	c->greet_until_ms = net->now + GREETING_MS;
	c->link = link;
	link->conn = c;
	rlog_conn_dial(c, address, len);
}

struct resolve_job {
	struct rlog_job job;
	struct rlog_link *link;
	char address[RLOG_ADDRESS_MAX];
	struct sockaddr_storage found;
	socklen_t len;
	int result;
};

static void resolve_run(struct rlog_job *job)
{
	struct resolve_job *j = (struct resolve_job *)job;

	j->result = rlog_address_resolve(j->address, true, &j->found, &j->len);
}

static void resolve_done(struct rlog_job *job)
{
	struct resolve_job *j = (struct resolve_job *)job;
	struct rlog_link *link = j->link;

	assert(link->resolving && link->conn == NULL);
	link->resolving = false;
	if (!link->dropped) {
		if (j->result == 0 && strcmp(place_of(link), j->address) == 0) {
			dial_address(link, &j->found, j->len);
		} else {
			if (j->result != 0 && rlog_net_may_log(link->net, &link->lines))
				rlog_net_line(link->net, 'W',
					      "cannot resolve node=%08llx address=%s",
					      (unsigned long long)link->id, place_of(link));
			link_down(link);
		}
	}
	free(j);
}

static void dial(struct rlog_link *link)
{
	struct sockaddr_storage address;
	struct resolve_job *j;
	socklen_t len;
	int rv = rlog_address_resolve(place_of(link), false, &address, &len);

	if (rv == 0) {
		dial_address(link, &address, len);
		return;
	}
	j = rv == -EINVAL ? NULL : calloc(1, sizeof *j);
	if (j == NULL) {
		link->backoff_ms = BACKOFF_MAX_MS;
		link_down(link);
		return;
	}
	j->job.run = resolve_run;
	j->job.done = resolve_done;
	j->link = link;
	strcpy(j->address, place_of(link));
	link->resolving = true;
	rlog_helper_ask(link->net->config.helper, &j->job);
}

/* ---- links -------------------------------------------------------------------------------- */

/* Adds a link, which the next tick dials. Returns NULL when out of memory, or if the address is too long. */
static struct rlog_link *link_new(struct rlog_net *net, uint64_t id, const char *address)
{
	struct rlog_link *link =
		strlen(address) < RLOG_ADDRESS_MAX ? calloc(1, sizeof *link) : NULL;

	if (link == NULL)
		return NULL;
	link->net = net;
	link->id = id;
	strcpy(link->address, address);
	link->backoff_ms = BACKOFF_MIN_MS;
	link->one_way_ms = net->now + DIALS_BACK_MS;
	SLIST_INSERT_HEAD(&net->links, link, entry);
	return link;
}

/* May there be a link to node `id`? To a member always, and to a limited number of others, because a follower may not have
 * heard of a new member yet. */
static bool may_link(const struct rlog_net *net, uint64_t id)
{
	const struct rlog_link *link;
	unsigned others = 0;

	if (rlog_net_is_member(net, id))
		return true;
	SLIST_FOREACH(link, &net->links, entry)
		others += link->id != 0 && !rlog_net_is_member(net, link->id);
	return others < LINKS_TO_OTHERS;
}

/* Returns the link to node `id`, and adds one to `address` if there is none. NULL if it cannot be added. */
static struct rlog_link *link_get(struct rlog_net *net, uint64_t id, const char *address)
{
	struct rlog_link *link = link_find(net, id);

	if (link != NULL)
		return link;
	return may_link(net, id) ? link_new(net, id, address) : NULL;
}

/* Before a dial, moves the link to the address that its node names on an incoming connection, if that is another. */
static void follow(struct rlog_link *link)
{
	const struct rlog_net_owner *owner = &link->net->config.owner;
	const struct rlog_conn *c;

	LIST_FOREACH(c, &link->net->conns, entry) {
		if (c->state != CONN_MEMBER || c->closing || c->from != link->id ||
		    strcmp(c->address, place_of(link)) == 0)
			continue;
		strcpy(link->listens, c->address);
		owner->listens(owner->ctx, link->id, c->address);
		return;
	}
}

bool rlog_links_greeted(struct rlog_net *net, uint64_t id, const char *address)
{
	struct rlog_link *link = link_find(net, id);
	const struct rlog_conn *c;

	if (link == NULL || !link->up) {
		move_to(link, address);
		return true;
	}
	/* Also a closing one: with TLS, the greeting of a copy has just replaced the member's connection. */
	LIST_FOREACH(c, &net->conns, entry)
		if (c->state == CONN_MEMBER && c->from == id)
			return false;
	/* found() may have moved the link already, but only a greeting has the address that belongs in the list. */
	return strcmp(place_of(link), link->address) != 0;
}

/* Follows the member's listed address. A changed one is newer than the address that the node reported. */
static void lead_to(struct rlog_net *net, const struct rlog_member *member)
{
	struct rlog_link *link = link_get(net, member->id, member->address);
	bool moves;

	if (link == NULL || strcmp(link->address, member->address) == 0)
		return;
	moves = strcmp(place_of(link), member->address) != 0;
	strcpy(link->address, member->address);
	link->listens[0] = 0;
	if (moves)
		dial_again(link);
}

void rlog_links_ask_at(struct rlog_net *net, const char *const *addresses)
{
	for (; addresses != NULL && *addresses != NULL; addresses++)
		link_new(net, 0, *addresses);
}

int64_t rlog_net_room(struct rlog_net *net, uint64_t id, const char *address)
{
	struct rlog_link *link = link_get(net, id, address);

	if (link == NULL || !link->up)
		return -1;
	if (link->conn->out.bytes >= QUEUE_BYTES) {
		link->starved = true;
		return 0;
	}
	return QUEUE_BYTES - (int64_t)link->conn->out.bytes;
}

/* Must a message of this type stay behind the entries that were sent before it? A heartbeat must, because it names the
 * previous entry; the receiver takes any byte from the leader as a sign of life. */
static bool follows_entries(enum rlog_message_type type)
{
	return type == RLOG_MSG_APPEND || type == RLOG_MSG_FORWARD || type == RLOG_MSG_COMMITTED ||
	       type == RLOG_MSG_TIMEOUT_NOW || type == RLOG_MSG_NEEDS_STATE;
}

void rlog_net_send(struct rlog_net *net, uint64_t id, const char *address,
		   const struct rlog_message *m)
{
	struct rlog_link *link = link_get(net, id, address);
	struct rlog_frame *f;

	if (link == NULL || !link->up || link->conn->out.bytes >= QUEUE_BYTES_MAX)
		return;
	/* A node that has the entries already needs a read index at once. The repetition commits those that are on their way. */
	if (m->type == RLOG_MSG_COMMITTED && m->committed.serial != 0 &&
	    link->conn->out.bulk.first != NULL)
		rlog_conn_send(link->conn, m);
	f = rlog_frame_new(m);
	if (f != NULL)
		f = rlog_compressor_apply(&net->compressor, link->conn, f);
	if (follows_entries(m->type))
		rlog_conn_send_bulk(link->conn, f);
	else
		rlog_conn_send_frame(link->conn, f);
}

bool rlog_net_connected(const struct rlog_net *net, uint64_t id)
{
	struct rlog_link *link = link_find(net, id);

	return link != NULL && link->up;
}

void rlog_net_describe_refusals(const struct rlog_net *net, struct rlog_status *status)
{
	status->is_refused = false;
	for (unsigned i = 0; i < status->member_count; i++) {
		struct rlog_member *m = &status->members[i];
		const struct rlog_link *link = link_find(net, m->id);

		m->is_self = m->id == net->config.self.id;
		m->is_heard = m->is_self || (link != NULL && is_heard(link));
		m->is_gone = link != NULL && !link->up && link->refused && !m->is_heard;
		m->refuses = link != NULL && link->hang_ups >= HANG_UPS_TO_SHOW;
		m->rejects = link != NULL && link->rejects;
		m->is_recovered = link != NULL && link->is_recovered;
		m->one_way_ms = link != NULL ? link->one_way_ms : UINT64_MAX;
		status->is_refused = status->is_refused || m->refuses;
	}
	status->has_certificates = net->expiry.expires != 0;
	snprintf(status->invalid_certificate, sizeof status->invalid_certificate, "%s",
		 status->is_refused && net->expiry.is_invalid ? net->expiry.warning : "");
}

/* Is this node the leader, or connected to it? Then it is a member, because a leader keeps only members' connections. */
static bool is_member_again(const struct rlog_net *net)
{
	const char *address;
	const uint64_t leader = net->config.owner.leader(net->config.owner.ctx, &address);

	return leader == net->config.self.id || (leader != 0 && rlog_net_connected(net, leader));
}

bool rlog_net_removed(const struct rlog_net *net)
{
	return net->removed && !is_member_again(net);
}

void rlog_links_revive(struct rlog_net *net, uint64_t id)
{
	struct rlog_link *link = link_find(net, id);

	if (link == NULL)
		return;
	turned(link, true);
	/* A machine that has lost power closes nothing. The link would look sound until its next use, and a dial would wait
	 * for its next attempt, for longer than a leader waits for a silent member. Any message makes the rebooted host
	 * reset the link. */
	if (link->conn == NULL || link->conn->state == CONN_DIALING ||
	    rlog_conn_backs_off(link->conn))
		dial_again(link);
	else if (link->up)
		rlog_profiles_send(link->conn);
}

void rlog_links_lives(struct rlog_net *net, uint64_t id)
{
	struct rlog_link *link = link_find(net, id);

	if (link != NULL)
		link->lost = false;
}

void rlog_links_silent(struct rlog_net *net, uint64_t id)
{
	struct rlog_link *link = link_find(net, id);

	if (link == NULL)
		return;
	turned(link, false);
	look_whether_gone(link);
}

static void drop(struct rlog_link *link)
{
	link->dropped = true;
	if (link->conn != NULL)
		rlog_conn_close(link->conn);
}

void rlog_links_set_members(struct rlog_net *net, const struct rlog_member *members, unsigned count,
			    uint64_t leader)
{
	struct rlog_link *link;

	assert(count <= RLOG_MEMBERS_MAX);
	net->member_count = count;
	for (unsigned i = 0; i < count; i++) {
		net->members[i] = members[i].id;
		if (members[i].id != net->config.self.id)
			lead_to(net, &members[i]);
	}
	SLIST_FOREACH(link, &net->links, entry) {
		bool wanted = link->id == leader || link->id == 0;

		for (unsigned i = 0; i < count; i++)
			wanted = wanted || members[i].id == link->id;
		if (!wanted && count > 0)
			drop(link);
	}
}

/* ---- time --------------------------------------------------------------------------------- */

uint64_t rlog_links_deadline(const struct rlog_net *net)
{
	const struct rlog_link *link;
	uint64_t at = UINT64_MAX;

	SLIST_FOREACH(link, &net->links, entry)
		if (!link->resolving && (link->dropped || link->conn == NULL) && link->dial_ms < at)
			at = link->dial_ms;
	return at;
}

/* Does a name lookup, or an operation of a connection, still refer to the link? */
static bool is_used(const struct rlog_link *link)
{
	const struct rlog_conn *c;

	if (link->resolving)
		return true;
	LIST_FOREACH(c, &link->net->conns, entry)
		if (c->link == link && c->pending.count > 0)
			return true;
	return false;
}

void rlog_links_tick(struct rlog_net *net)
{
	struct rlog_link *link, *next;

	if (net->removed && is_member_again(net))
		net->removed = false;
	for (link = SLIST_FIRST(&net->links); link != NULL; link = next) {
		next = SLIST_NEXT(link, entry);
		if (link->dropped && !is_used(link)) {
			assert(link->conn == NULL);
			SLIST_REMOVE(&net->links, link, rlog_link, entry);
			free(link);
		} else if (link->dropped && !link->resolving) {
			link->dial_ms = net->now + BACKOFF_MIN_MS;
		} else if (!link->dropped && link->conn == NULL && !link->resolving &&
			   link->dial_ms <= net->now) {
			follow(link);
			dial(link);
		}
	}
}

void rlog_links_drop_all(struct rlog_net *net)
{
	struct rlog_link *link;

	SLIST_FOREACH(link, &net->links, entry)
		link->dropped = true;
}

void rlog_links_free(struct rlog_net *net)
{
	struct rlog_link *link;

	while ((link = SLIST_FIRST(&net->links)) != NULL) {
		SLIST_REMOVE_HEAD(&net->links, entry);
		free(link);
	}
}

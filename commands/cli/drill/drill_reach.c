/* Is the application reached from another machine? What could be reached before a move must be reached after it. See drill.h.
 *
 * The daemons of all other members connect (daemon/app/reach.h), through the floating addresses if there are any. One success is
 * enough, because a member at another site may have no route. This command then asks for the URL, or for the certificate
 * of port 443 (client/site.h). No daemon starts a program or learns the URL's login.
 */
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>
#include "base/addr.h"
#include "base/contact.h"
#include "base/reach.h"
#include "cli/drill/drill.h"
#include "conditions/uses.h"
#include "scope.h"

#define PORTS_MS 5000	 /* for the first report of an instance's ports */
#define OPENING_MS 30000 /* for the first port before a tour, and for all in a hurried visit */
#define NETWORK_MS 3000	 /* for an obstacle that a starting application does not explain */
#define HEALTHY_MS 10000 /* for a healthy application to open its other ports */
#define PROXY_MS 15000	 /* nginx shuns a server for ten seconds after it was down */
#define NAME_MS (60000 + PROXY_MS) /* a DNS record with a TTL of a minute, and time to change it */
#define ROUTING_MS 45000
#define HURRIED "it gets only %d s to answer, unless drill has --timeout"

/* The host through which clients get to the target on `member`. Returns a borrowed text, or `out`. */
static const char *host_of(const json_t *target, const json_t *member, char out[FSD_ADDRESS_SIZE])
{
	char port[FSD_ADDRESS_SIZE];

	if (json_is_string(fsd_at(target, "floating")))
		return fsd_text_at(target, "floating");
	return fsd_addr_split(fsd_text_at(member, "address"), out, port) ? "" : out;
}

/* Tries the targets from `first` on that fit into one call, and sets their "found". Returns their number, or 0 with a reason. */
static size_t try_batch(struct fsd_drill *d, json_t *targets, size_t first, const json_t *member)
{
	const json_t *model = json_array_get(targets, first);
	json_auto_t *ports = json_array(), *replies = NULL;
	char host[FSD_ADDRESS_SIZE];

	for (size_t i = first;
	     i < first + FSD_REACH_PORTS &&
	     json_equal(fsd_at(json_array_get(targets, i), "floating"), fsd_at(model, "floating"));
	     i++)
		json_array_append(ports, fsd_at(json_array_get(targets, i), "port"));
	replies = fsd_drill_call(d,
				 json_pack("{s:s, s:s, s:O}", "name", "reach", "host",
					   host_of(model, member, host), "ports", ports),
				 "except", member);
	for (size_t i = 0; i < json_array_size(ports); i++) {
		uint64_t best = FSD_REACH_UNTRIED;
		const char *node;
		json_t *reply;

		json_object_foreach(replies, node, reply) best =
			MAX(best, fsd_number_of(json_array_get(fsd_at(reply, "outcomes"), i)));
		json_object_set_new(json_array_get(targets, first + i), "found",
				    fsd_number_json(MIN(best, FSD_REACH_OPEN)));
	}
	return replies ? json_array_size(ports) : 0;
}

/* Raises the target's "found" if the site answers there, and otherwise sets its "cause". */
static void ask_site(struct fsd_drill *d, json_t *target, const json_t *member)
{
	char buffer[FSD_ADDRESS_SIZE];
	const char *host = host_of(target, member, buffer);
	json_t *cause;

	json_object_del(target, "cause");
	if (fsd_number_at(target, "found") != FSD_REACH_OPEN ||
	    fsd_number_at(target, "port") != (d->url.port ? d->url.port : FSD_HTTPS_PORT))
		return;
	fsd_drill_renew_lease(d);
	cause = d->url.port ? fsd_site_request(&d->url, host) : fsd_site_check_dates(host);
	json_object_set_new(target, cause ? "cause" : "found",
			    cause ? cause : fsd_number_json(FSD_REACH_ANSWERED));
}

static bool try_all(struct fsd_drill *d, json_t *targets, const json_t *member)
{
	for (size_t first = 0, count; first < json_array_size(targets); first += count) {
		count = try_batch(d, targets, first, member);
		if (!count)
			return false;
	}
	FSD_EACH(target, targets)
		ask_site(d, target, member);
	return true;
}

/* How an instance listens on a port. With several sockets, the highest value counts. */
enum listener { NOT_LISTENING, ON_LOOPBACK, PUBLISHED, UNREPORTED, LISTENING, BY_PROXY };

static enum listener listener_of(const struct fsd_drill *d, const json_t *target,
				 const json_t *member)
{
	json_auto_t *ports = fsd_uses_ports(d->status, member);
	enum listener best =
		ports || fsd_uses_at(d->status, member, "network") ? NOT_LISTENING : UNREPORTED;

	if (fsd_flag_at(target, "is_proxy"))
		return BY_PROXY;
	FSD_EACH(port, ports) {
		const char *address = fsd_text_at(port, "address");

		if (!fsd_says_at(port, "protocol", "tcp") ||
		    !json_equal(fsd_at(port, "port"), fsd_at(target, "port")))
			continue;
		if (fsd_reach_is_loopback(address))
			best = MAX(best, ON_LOOPBACK);
		else
			best = MAX(best, fsd_flag_at(port, "published") ? PUBLISHED : LISTENING);
	}
	return best;
}

static void explain_no_witness(struct fsd_drill *d, const json_t *member)
{
	fsd_drill_explain(
		d,
		"no other machine has tried to reach the application on %s: that needs a connected member",
		FSD_DRILL_LABEL(d, member));
}

static const char *why_missed(const struct fsd_drill *d, const json_t *target, const json_t *member)
{
	const bool is_blocked = fsd_number_at(target, "found") == FSD_REACH_BLOCKED;

	if (fsd_at(target, "cause"))
		return fsd_text_at(target, "cause");
	if (fsd_string_at(target, "floating") && fsd_drill_has_claim(d) &&
	    listener_of(d, target, member) > ON_LOOPBACK)
		return "check that --claim moves this address to the machine that runs it, and check the firewalls";
	switch (listener_of(d, target, member)) {
	case NOT_LISTENING:
		return "the application does not listen on it";
	case ON_LOOPBACK:
		return "the application listens only on loopback there";
	case BY_PROXY:
		return "check the firewall, and the proxy in front of the application";
	case PUBLISHED:
		return is_blocked ? "check the firewall"
				  : "check the firewall, and the listener in the container";
	default:
		return is_blocked ? "check the firewall"
				  : "check the firewall, and the address that it listens on";
	}
}

static void explain_miss(struct fsd_drill *d, const json_t *target, const json_t *member)
{
	const char *floating = fsd_text_at(target, "floating");

	if (fsd_number_at(target, "found") == FSD_REACH_UNTRIED) {
		explain_no_witness(d, member);
		return;
	}
	d->move.reached = json_false();
	fsd_drill_explain(d, "port %" PRIu64 " %s on %s%s%s: %s", fsd_number_at(target, "port"),
			  fsd_number_at(target, "port") == d->url.port ? "did not answer the URL"
								       : "was not reached",
			  FSD_DRILL_LABEL(d, member), floating[0] ? " through " : "", floating,
			  why_missed(d, target, member));
}

/* ---- before the move ---------------------------------------------------------------------------- */

static void add_target(json_t *targets, json_t *floating, uint64_t port, bool is_proxy)
{
	FSD_EACH(known, targets)
		if (fsd_number_at(known, "port") == port &&
		    (!floating || fsd_at(known, "floating") == floating))
			return;
	json_array_append_new(targets, json_pack("{s:O?, s:o, s:b}", "floating", floating, "port",
						 fsd_number_json(port), "is_proxy", (int)is_proxy));
}

static void add_targets(const struct fsd_drill *d, json_t *targets, const json_t *ports,
			json_t *floating)
{
	FSD_EACH(port, ports)
		if (fsd_says_at(port, "protocol", "tcp"))
			add_target(targets, floating, fsd_number_at(port, "port"), false);
	if (d->url.port) {
		add_target(targets, floating, d->url.port, true);
	} else if (floating) {
		add_target(targets, floating, FSD_HTTP_PORT, true);
		add_target(targets, floating, FSD_HTTPS_PORT, true);
	}
}

/* Waits until the member reports the application's ports. Returns them as a new array, or NULL with a reason. */
static json_t *await_ports(struct fsd_drill *d, const json_t *member)
{
	const uint64_t until_ms = rlog_clock_ms() + (d->is_tour ? PORTS_MS : PORTS_MS / 2);
	json_t *ports;

	while (!(ports = fsd_uses_ports(d->status, member)) && rlog_clock_ms() < until_ms) {
		usleep(FSD_DRILL_LOOK_MS * 1000);
		if (!fsd_drill_refresh(d))
			return NULL;
	}
	if (!ports)
		fsd_drill_explain(
			d,
			"'dqlitefs run' on %s has not reported the application's ports: see its log",
			FSD_DRILL_LABEL(d, member));
	return ports;
}

/* Tries all TCP ports of the leader's instance. Returns a new array of targets, or NULL with a reason. */
static json_t *try_leader(struct fsd_drill *d, const json_t *leader)
{
	json_auto_t *ports = await_ports(d, leader), *all = json_array();
	const json_t *floating =
		fsd_at(fsd_member_facts(d->status, leader, "address"), "addresses");

	FSD_EACH(address, floating)
		add_targets(d, all, ports, address);
	if (!json_array_size(floating))
		add_targets(d, all, ports, NULL);
	return ports && try_all(d, all, leader) ? TAKE_POINTER(all) : NULL;
}

/* A target of the URL, if that has answered at none of them; otherwise NULL. */
static const json_t *silent_url(const struct fsd_drill *d, const json_t *targets)
{
	const json_t *silent = NULL;

	FSD_EACH(target, targets) {
		if (fsd_number_at(target, "found") == FSD_REACH_ANSWERED)
			return NULL;
		if (fsd_number_at(target, "port") == d->url.port && !fsd_at(silent, "cause"))
			silent = target;
	}
	return silent;
}

/* Should a tour wait for the leader's instance to answer the URL, or to open a port? Without --health, it counts as running
 * before it has one. A container's published port does not count while it refuses connections or hangs up. */
static bool may_still_open(const struct fsd_drill *d, const json_t *all, const json_t *leader)
{
	if (d->url.port)
		return d->is_tour && !fsd_drill_is_cancelled() && silent_url(d, all);
	FSD_EACH(target, all)
		if (!fsd_flag_at(target, "is_proxy") &&
		    (listener_of(d, target, leader) != PUBLISHED ||
		     (fsd_number_at(target, "found") != FSD_REACH_REFUSED &&
		      fsd_number_at(target, "found") != FSD_REACH_HUNG_UP)))
			return false;
	return d->is_tour && !fsd_drill_is_cancelled() &&
	       !fsd_flag_at(fsd_drill_proof(d, leader), "has_health");
}

/* As try_leader(), but gives an application that has just started time to open a port. */
static json_t *await_open_port(struct fsd_drill *d, const json_t *leader)
{
	const uint64_t until_ms = rlog_clock_ms() + MIN(OPENING_MS, d->timeout_ms);

	for (bool is_first = true;; is_first = false) {
		json_auto_t *all = try_leader(d, leader);

		if (!all || !may_still_open(d, all, leader) || rlog_clock_ms() >= until_ms)
			return TAKE_POINTER(all);
		if (is_first)
			fsd_drill_say(d, "waiting for the application to %s",
				      d->url.port ? "answer the URL"
						  : "open a port, if it has one");
		sleep(1);
		if (!fsd_drill_renew_proofs(d, leader))
			return NULL;
		if (!fsd_drill_is_in_state(d, leader, "running")) {
			fsd_drill_explain(d, "the application did not keep running on %s",
					  FSD_DRILL_LABEL(d, leader));
			return NULL;
		}
	}
}

/* Names the URL. It stays out of the move's reason, which every user can read. */
static void advise_on_url(const struct fsd_drill *d)
{
	fsd_complain(
		"the URL is %s; to change it, run 'dqlitefs setup %s --url URL', or give 'drill' another --url",
		d->url.shown, FSD_DIRECTORY_WORD(d->query.mount.mountpoint));
}

/* Finds out how the URL answers on the leader, whose ports are `all`. False if it does not. */
static bool finds_url(struct fsd_drill *d, const json_t *all, const json_t *leader)
{
	const json_t *silent = silent_url(d, all);
	json_auto_t *local = d->name || silent ? NULL : fsd_url_why_local(&d->url);

	if (local)
		d->name = FSD_NAME_LOCAL;
	else if (!d->name)
		d->name = fsd_drill_name_answers(d) ? FSD_NAME_FOLLOWS : FSD_NAME_SILENT;
	if (!silent || d->name == FSD_NAME_ONLY)
		return true;
	if (d->name != FSD_NAME_FOLLOWS || d->targets || !d->is_tour) {
		explain_miss(d, silent, leader);
	} else if (fsd_drill_halt_for_name(d) == FSD_HALT_PASSED) {
		d->name = FSD_NAME_ONLY;
		return true;
	}
	d->name = MIN(d->name, FSD_NAME_SILENT);
	d->move.reached = json_false();
	advise_on_url(d);
	return false;
}

/* Is the target a web server without a URL, which accepts connections even if the application behind it is not there? */
static bool may_be_proxy(const struct fsd_drill *d, const json_t *target)
{
	return !d->url.port && (fsd_number_at(target, "port") == FSD_HTTP_PORT ||
				fsd_number_at(target, "port") == FSD_HTTPS_PORT);
}

bool fsd_drill_find_targets(struct fsd_drill *d)
{
	json_auto_t *leader = json_incref(fsd_drill_leader(d)), *all = await_open_port(d, leader);
	json_auto_t *reached = json_array(), *own = json_array();
	bool reaches_own = false;

	if (!all || (d->url.port && !finds_url(d, all, leader)))
		return false;
	FSD_EACH(target, all) {
		const uint64_t found = fsd_number_at(target, "found");

		json_object_set(target, "outcome", fsd_at(target, "found"));
		if (found >= FSD_REACH_HUNG_UP)
			json_array_append(reached, target);
		if (fsd_flag_at(target, "is_proxy"))
			continue;
		if (found == FSD_REACH_UNTRIED) {
			explain_no_witness(d, leader);
			return false;
		}
		if (found < FSD_REACH_HUNG_UP)
			json_array_append(own, target);
		else
			reaches_own |= !may_be_proxy(d, target);
	}
	json_decref(d->targets);
	json_decref(d->unreached);
	d->unreached =
		d->is_tour && !reaches_own && json_array_size(own) ? TAKE_POINTER(own) : NULL;
	d->targets = TAKE_POINTER(reached);
	return true;
}

const char *fsd_drill_reach_word(const struct fsd_drill *d)
{
	if (!json_array_size(d->targets) && d->name != FSD_NAME_ONLY)
		return "none";
	if (d->url.port)
		return "url";
	FSD_EACH(target, d->targets)
		if (fsd_flag_at(target, "is_proxy") ||
		    fsd_number_at(target, "port") == FSD_HTTPS_PORT)
			return "proxy";
	return "port";
}

/* ---- after the move ----------------------------------------------------------------------------- */

/* The first target that the moved application does not listen on, or that is harder to reach than before; or NULL.
 * It need listen on only one of the `unreached` ports, because a helper's port may be open only at times. */
static const json_t *first_missed(const struct fsd_drill *d)
{
	FSD_EACH(target, d->targets)
		if (fsd_number_at(target, "found") < fsd_number_at(target, "outcome") ||
		    listener_of(d, target, d->move.to) == NOT_LISTENING)
			return target;
	FSD_EACH(target, d->unreached)
		if (listener_of(d, target, d->move.to) != NOT_LISTENING)
			return NULL;
	return json_array_get(d->unreached, 0);
}

void fsd_drill_hurry(struct fsd_drill *d)
{
	d->move.is_hurried = d->url.port && !d->has_timeout &&
			     !fsd_flag_at(fsd_drill_proof(d, d->move.to), "has_health");
	if (d->move.is_hurried)
		fsd_drill_say(d, "the configuration on %s differs from that on %s, so " HURRIED,
			      FSD_DRILL_LABEL(d, d->move.to), FSD_DRILL_LABEL(d, d->move.from),
			      OPENING_MS / 1000);
}

static uint64_t longest_wait_ms(const struct fsd_drill *d)
{
	return d->move.is_hurried ? OPENING_MS : d->timeout_ms;
}

/* How long to wait for a missed target. Clients are shut out meanwhile, so only a starting application gets much time. */
static uint64_t direct_patience_ms(const struct fsd_drill *d, const json_t *target)
{
	const enum listener listener = listener_of(d, target, d->move.to);
	const bool is_starting =
		d->is_tour && !fsd_flag_at(fsd_drill_proof(d, d->move.to), "has_health");

	if (fsd_at(target, "cause") || listener == BY_PROXY)
		return MIN(is_starting && d->url.port ? UINT64_MAX : PROXY_MS, longest_wait_ms(d));
	if (listener == LISTENING || listener == ON_LOOPBACK ||
	    (fsd_number_at(target, "found") == FSD_REACH_BLOCKED && !d->unreached))
		return NETWORK_MS;
	return is_starting ? longest_wait_ms(d) : MIN(HEALTHY_MS, d->timeout_ms);
}

/* A provider may move its address well after the --claim command has returned. */
static uint64_t patience_ms(const struct fsd_drill *d, const json_t *target)
{
	const bool is_routed = fsd_string_at(target, "floating") && fsd_drill_has_claim(d);

	return MAX(direct_patience_ms(d, target), is_routed ? MIN(ROUTING_MS, d->timeout_ms) : 0);
}

/* How long to wait for the URL's name. If that is the only way, the application may also be starting. */
static uint64_t name_patience_ms(const struct fsd_drill *d)
{
	const bool is_starting = d->name == FSD_NAME_ONLY &&
				 !fsd_flag_at(fsd_drill_proof(d, d->move.to), "has_health");

	/* Beside a floating address, no DNS record has to change. */
	return is_starting ? longest_wait_ms(d)
			   : MIN(d->address_count ? PROXY_MS : NAME_MS, d->timeout_ms);
}

bool fsd_drill_await_reach(struct fsd_drill *d)
{
	/* The wait restarts when the obstacle changes, but not beyond `last_ms`: a firewall may refuse and drop in turn. */
	const uint64_t last_ms = rlog_clock_ms() + longest_wait_ms(d);
	uint64_t since_ms = 0, limit_ms = 0, direct_ms;

	for (;; usleep(FSD_DRILL_LOOK_MS * 1000)) {
		const uint64_t tried_ms = rlog_clock_ms();
		const json_t *missed;

		if (!fsd_drill_renew_proofs(d, d->move.to) || !fsd_drill_still_runs(d) ||
		    !try_all(d, d->targets, d->move.to))
			return false;
		missed = first_missed(d);
		if (!missed)
			break;
		if (!limit_ms || (patience_ms(d, missed) != limit_ms && tried_ms < last_ms)) {
			limit_ms = patience_ms(d, missed);
			since_ms = tried_ms;
		} else if (rlog_clock_ms() - since_ms >= limit_ms) {
			explain_miss(d, missed, d->move.to);
			if (d->move.is_hurried && limit_ms == OPENING_MS)
				fsd_drill_explain(d, " (its configuration differs, so " HURRIED ")",
						  OPENING_MS / 1000);
			return false;
		}
	}
	FSD_EACH(target, d->targets)
		if (d->url.port || !fsd_flag_at(target, "is_proxy"))
			d->move.reached = json_true();
	direct_ms = fsd_drill_elapsed_ms(d);
	if (!fsd_drill_await_name(d, name_patience_ms(d)))
		return false;
	/* A single drill first watches the instance for a while, so a success at its first attempt gives no time. */
	if (json_is_true(d->move.reached) && !d->move.reached_ms && (d->is_tour || limit_ms))
		d->move.reached_ms = fsd_number_json(
			d->name >= FSD_NAME_FOLLOWS ? fsd_drill_elapsed_ms(d) : direct_ms);
	return true;
}

/* ---- between the members ------------------------------------------------------------------------ */

/* A member that cannot open a connection to the node of `member`, borrowed; or NULL. */
static const json_t *shut_out_of(struct fsd_drill *d, const json_t *member)
{
	char host[FSD_ADDRESS_SIZE], port[FSD_ADDRESS_SIZE];
	json_auto_t *replies = NULL;

	if (!fsd_member_is_present(d->status, member) ||
	    fsd_addr_split(fsd_text_at(member, "address"), host, port))
		return NULL;
	replies = fsd_drill_call(d,
				 json_pack("{s:s, s:s, s:[i]}", "name", "reach", "host", host,
					   "ports", (int)strtol(port, NULL, 10)),
				 "except", member);
	FSD_EACH(other, fsd_at(d->status, "members")) {
		const json_t *reply = json_object_get(replies, fsd_text_at(other, "node"));
		const uint64_t found = fsd_number_of(json_array_get(fsd_at(reply, "outcomes"), 0));

		if (found == FSD_REACH_BLOCKED || found == FSD_REACH_REFUSED)
			return other;
	}
	return NULL;
}

bool fsd_drill_members_connect(struct fsd_drill *d)
{
	FSD_EACH(member, fsd_at(d->status, "members")) {
		/* One lost packet is no firewall. */
		const json_t *other = shut_out_of(d, member) ? shut_out_of(d, member) : NULL;

		if (!other)
			continue;
		fsd_drill_explain(
			d,
			"%s cannot open a new connection to %s, so the nodes would not find each other after an interruption: " FSD_PORT_ADVICE,
			FSD_DRILL_LABEL(d, other), fsd_text_at(member, "address"));
		return false;
	}
	return true;
}

/* The predicates about the members and their majority. They read the connections, and the voters' last answers in "quorum". */
#include <string.h>
#include "base/addr.h"
#include "base/contact.h"
#include "conditions/predicates.h"
#include "conditions/starts.h"

/* Returns why a connected voter is not healthy, or "". */
static const char *why_unhealthy(const json_t *status, const json_t *member)
{
	const json_t *answer = fsd_entry_about(fsd_at(status, "quorum.unhealthy"), member);

	return fsd_flag_at(answer, "connected") && fsd_member_is_present(status, member)
		       ? fsd_text_at(answer, "why")
		       : "";
}

struct fsd_voters fsd_voters_of(const json_t *status)
{
	struct fsd_voters v = {0};

	FSD_EACH(member, fsd_at(status, "members")) {
		const bool votes = fsd_says_at(member, "role", "voter");
		const bool is_healthy = votes && fsd_member_is_present(status, member) &&
					!why_unhealthy(status, member)[0];

		v.members++;
		v.count += votes;
		v.tiebreakers += fsd_flag_at(member, "tiebreaker");
		v.healthy += is_healthy;
		v.healthy_servers += is_healthy && !fsd_flag_at(member, "tiebreaker");
	}
	v.needed = fsd_majority_of(v.count);
	return v;
}

/* Is the member's address in the array at `path` of the status? */
static bool is_listed(const json_t *status, const char *path, const json_t *member)
{
	FSD_EACH(address, fsd_at(status, path))
		if (json_equal(address, fsd_at(member, "address")))
			return true;
	return false;
}

void fsd_find_split(struct fsd_inquiry *q)
{
	if (fsd_at(q->status, "split.kind") && !fsd_says_at(q->status, "split.kind", "predecessor"))
		fsd_found(q, NULL, "two histories: %s", fsd_text_at(q->status, "split.message"));
}

/* Adds an entry if the cluster from before a `recover` still runs. Only a warning: without TLS, any host can claim that. */
void fsd_find_predecessor_runs(struct fsd_inquiry *q)
{
	if (fsd_says_at(q->status, "split.kind", "predecessor"))
		fsd_found(q, NULL, "%s", fsd_text_at(q->status, "split.message"));
}

void fsd_find_too_few_voters(struct fsd_inquiry *q)
{
	const struct fsd_voters v = fsd_voters_of(q->status);
	const char *message = "fewer than three of the members vote";
	const char *remedy =
		"wait until a new one has caught up, or run 'dqlitefs member promote' on a standby";

	if (!v.members || v.count >= 3)
		return;
	if (v.members < 3 && v.tiebreakers == v.members) {
		message = "the cluster has no server, and needs two";
		remedy = "add them with 'dqlitefs setup' and --machine or --join";
	} else if (v.members == 2 && v.tiebreakers) {
		message = "a tiebreaker cannot run the application";
		remedy = "add a second server with 'dqlitefs setup' and --machine or --join";
	} else if (v.members == 1) {
		message = "the cluster has one machine, and needs three";
		remedy = "add two with 'dqlitefs setup' and --machine or --join";
	} else if (v.members == 2) {
		message = "the cluster has two machines, and stops if either fails";
		remedy = "add a third (a small one can join with --role=tiebreaker)";
	}
	if (fsd_start_is_plain(q->status) && (v.members == 1 || (v.members == 2 && v.tiebreakers)))
		remedy =
			fsd_addr_is_loopback(fsd_text_at(q->status, "address"))
				? "no other machine can reach this node: mount it again with --listen and this "
				  "machine's IP address, and then add nodes with 'dqlitefs member token'"
			: fsd_says_at(q->status, "network.joining", "secret")
				? "pipe 'dqlitefs member token' from here into 'dqlitefs mount --token -' on "
				  "each other machine"
				: "mount more nodes with --join, and with --tls or --insecure as this one has";
	fsd_found_remedy(q, fsd_found(q, NULL, "%s", message), remedy, NULL);
}

void fsd_find_majority_at_risk(struct fsd_inquiry *q)
{
	const struct fsd_voters v = fsd_voters_of(q->status);

	if (v.healthy <= v.needed && v.healthy < v.count)
		fsd_found(q, NULL, "%s: %zu of %zu voters healthy, %zu needed",
			  v.healthy == v.needed ? "the next failure stops writes"
						: "no healthy majority",
			  v.healthy, v.count, v.needed);
}

void fsd_find_too_few_servers(struct fsd_inquiry *q)
{
	const struct fsd_voters v = fsd_voters_of(q->status);

	fsd_found_if(q, v.healthy > v.needed && v.healthy_servers < 2);
}

void fsd_find_member_gone(struct fsd_inquiry *q)
{
	FSD_EACH(member, fsd_at(q->status, "members"))
		if (!fsd_member_is_present(q->status, member) &&
		    !is_listed(q->status, "network.closed_ports", member) &&
		    !is_listed(q->status, "network.refused_by", member))
			fsd_found(q, member, "there is no connection to %s",
				  fsd_text_at(member, "address"));
}

void fsd_find_port_closed(struct fsd_inquiry *q)
{
	FSD_EACH(member, fsd_at(q->status, "members"))
		if (is_listed(q->status, "network.closed_ports", member))
			fsd_found(q, member, "%s %s", fsd_text_at(member, "address"),
				  fsd_is_same_node(q->status, member)
					  ? "is this node, and other nodes cannot connect to it"
					  : "runs, but this node cannot connect to it");
}

void fsd_find_handshake_refused(struct fsd_inquiry *q)
{
	const json_t *tls = fsd_at(q->status, "tls");
	const char *remedy = json_is_object(tls) ? FSD_CERTIFICATE_ADVICE : q->row->remedy;

	if (json_is_false(fsd_at(tls, "valid")))
		remedy = "check this machine's clock, or install a certificate that is valid now";
	FSD_EACH(member, fsd_at(q->status, "members"))
		if (is_listed(q->status, "network.refused_by", member))
			fsd_found_remedy(q,
					 fsd_found(q, member,
						   "%s answers but refuses the handshake",
						   fsd_text_at(member, "address")),
					 remedy, NULL);
}

void fsd_find_voter_unhealthy(struct fsd_inquiry *q)
{
	FSD_EACH(member, fsd_at(q->status, "members"))
		if (why_unhealthy(q->status, member)[0])
			fsd_found(q, member, "%s %s", fsd_text_at(member, "address"),
				  why_unhealthy(q->status, member));
}

void fsd_find_tiebreaker_leads(struct fsd_inquiry *q)
{
	fsd_found_if(q, fsd_flag_at(q->status, "tiebreaker") &&
				fsd_says_at(q->status, "role", "leader"));
}

void fsd_find_plain_tcp(struct fsd_inquiry *q)
{
	json_t *entry;

	if (!fsd_flag_at(q->status, "network.insecure"))
		return;
	entry = fsd_found(q, NULL, "INSECURE: plain TCP between machines, and %s",
			  fsd_says_at(q->status, "network.joining", "anybody")
				  ? "any host that reaches the port can join"
				  : "joining needs TLS");
	if (fsd_flag_at(q->status, "network.also_plain"))
		fsd_found_remedy(q, entry,
				 "mount with --forget tls-also-plain when all nodes use TLS", NULL);
}

void fsd_find_secrets_conflict(struct fsd_inquiry *q)
{
	const json_t *addresses = fsd_at(q->status, "quorum.secret_conflict");
	const char *first = json_string_value(json_array_get(addresses, 0));
	const char *other = json_string_value(json_array_get(addresses, 1));

	if (first && other)
		fsd_found(
			q, NULL,
			"%s and %s have different new secrets, so 'secret --retire' would disconnect them",
			first, other);
}

void fsd_find_mounts_differ(struct fsd_inquiry *q)
{
	FSD_EACH(difference, fsd_at(q->status, "quorum.mount_differences"))
		fsd_found_remedy(q, fsd_found(q, NULL, "%s", fsd_text_at(difference, "message")),
				 fsd_text_at(difference, "remedy"), NULL);
}

void fsd_find_commit_unconfirmed(struct fsd_inquiry *q)
{
	fsd_found_if(q, json_array_size(fsd_at(q->status, "reads.late_nodes")));
}

/* Adds one entry, about the first member whose known version differs from this node's. */
void fsd_find_versions_differ(struct fsd_inquiry *q)
{
	const char *own = fsd_text_at(q->status, "program_version");

	FSD_EACH(member, fsd_at(q->status, "members")) {
		const char *its = fsd_text_at(member, "program_version");

		if (!own[0] || !its[0] || !strcmp(own, its))
			continue;
		fsd_found(q, NULL, "%s runs version %s, and this node %s",
			  fsd_text_at(member, "address"), its, own);
		return;
	}
}

void fsd_find_format_held(struct fsd_inquiry *q)
{
	fsd_found_if(q, fsd_number_at(q->status, "format.held"));
}

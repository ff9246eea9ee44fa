/* See may_stop.h. The voters that stay must be a majority. A drained voter does not stay, because its operator was told that it
 * may go. The daemon asks each voter now, so that the drain of a moment ago counts too. */
#include "client/may_stop.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "base/strv.h"
#include "base/text.h"
#include "client/client.h"
#include "client/conditions.h"

#define PATIENCE_MS 3000 /* for the voters to follow a new leader */
#define LOOK_US 100000

static bool is_drained(const json_t *status, const json_t *node, const char *key)
{
	if (fsd_flag_at(node, "tiebreaker"))
		return fsd_flag_at(fsd_member_facts(status, node, "drain"), "on");
	return fsd_flag_at(node, key);
}

bool fsd_status_is_drained(json_t *status)
{
	return is_drained(status, status, "follow_writer.drained");
}

/* Why the voter counts as away; NULL: its health decides. */
static const char *why_away(const json_t *status, const json_t *voter)
{
	if (fsd_is_same_node(status, voter))
		return "is about to stop";
	if (is_drained(status, voter, "drained"))
		return "is drained (reboot it, or run 'dqlitefs drain --undo' there)";
	return fsd_flag_at(voter, "disk_full") ? "has a full disk" : NULL;
}

/* The status, judged as if this node and all drained ones were away. NULL after an error message. */
static json_t *foresee(const struct fsd_mountinfo *node, bool *may_recover)
{
	json_t *status = fsd_client_call(node->source, json_pack("{s:s, s:b, s:b}", "command",
								 "status", "ask", 1, "brief", 1));
	json_auto_t *quorum = NULL, *away = json_array();

	if (!status)
		return NULL;
	/* Index 1: a busy cluster's followers always lack the newest entries. */
	quorum = fsd_client_ask(node->source,
				json_pack("{s:s, s:i}", "command", "quorum", "index", 1));
	*may_recover = !fsd_at(status, "leader.node");
	FSD_EACH(member, fsd_at(status, "members")) {
		json_t *ailment = fsd_entry_about(fsd_at(quorum, "unhealthy"), member);
		const char *why = why_away(status, member);

		if (why && fsd_says_at(member, "role", "voter")) {
			json_array_append_new(away, json_pack("{s:O, s:b, s:s}", "node",
							      fsd_at(member, "node"), "connected",
							      1, "why", why));
		} else if (ailment) {
			json_array_append(away, ailment);
			*may_recover |= fsd_flag_at(ailment, "connected");
		}
	}
	json_object_set_new(status, "quorum", json_pack("{s:O}", "unhealthy", away));
	fsd_conditions_judge(status, node->mountpoint);
	return status;
}

static void complain_of_majority(const json_t *status, const struct fsd_voters *v)
{
	const char *const *names =
		FSD_STRV("member-gone", "port-closed", "handshake-refused", "voter-unhealthy");
	char causes[FSD_SHOWN_SIZE] = "";
	bool counts_drained = false;

	FSD_EACH(member, fsd_at(status, "members"))
		counts_drained |=
			!fsd_is_same_node(status, member) && is_drained(status, member, "drained");
	FSD_EACH(entry, fsd_at(status, "conditions"))
		if (fsd_strv_contains(names, fsd_text_at(entry, "name")) &&
		    !fsd_condition_is_own(status, entry))
			FSD_APPEND(causes, "%s; ", fsd_text_at(entry, "message"));
	fsd_complain("without this node the cluster has %zu of %zu voters, and %zu are needed: "
		     "no application could write any more%s; %s%s first, or use --force",
		     v->healthy, v->count, v->needed,
		     counts_drained ? " once the drained nodes stop" : "", causes,
		     causes[0] ? "repair that" : "add a node");
}

static enum fsd_may_stop decide(const json_t *status, const struct fsd_voters *v)
{
	const bool votes =
		fsd_says_at(fsd_entry_about(fsd_at(status, "members"), status), "role", "voter");

	if (votes && v->count == 1) {
		fsd_complain("no other node can become the leader: add one with --join, or stop "
			     "this node without draining");
		return FSD_MAY_STOP_NO;
	}
	if (!fsd_at(status, "leader.node")) {
		fsd_complain(
			"there is no leader now: start the nodes that 'dqlitefs status' misses");
		return FSD_MAY_STOP_NO;
	}
	/* A node with a full disk is no help to the others. */
	if (!votes || v->healthy >= v->needed ||
	    (fsd_flag_at(status, "disk_full") && !fsd_lacks_only_inodes(status)))
		return FSD_MAY_STOP_YES;
	complain_of_majority(status, v);
	return FSD_MAY_STOP_AT_RISK;
}

enum fsd_may_stop fsd_may_stop_ask(const struct fsd_mountinfo *node)
{
	const uint64_t until_ms = rlog_clock_ms() + PATIENCE_MS;

	for (bool may_recover;; usleep(LOOK_US)) {
		json_auto_t *status = foresee(node, &may_recover);
		const struct fsd_voters v = fsd_voters_of(status);

		if (!status)
			return FSD_MAY_STOP_NO;
		if (!may_recover || rlog_clock_ms() >= until_ms ||
		    (v.healthy >= v.needed && fsd_at(status, "leader.node")))
			return decide(status, &v);
	}
}

/* dqlitefs transfer MOUNTPOINT [--to NODE] [--keep SECONDS]: hand leadership to another node. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include "address/address.h"
#include "cli/command.h"
#include "client/arrival.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/members.h"
#include "client/move.h"
#include "conditions/inquiry.h"

#define KEEP_MS 3000 /* less than programs wait that want to write elsewhere */
#define NEWS_MS 5000 /* for this node to hear of the new leader */
#define LOOK_US 50000

static const struct fsd_duration_range keep_range = {.bare_unit_ms = FSD_SECOND_MS,
						     .max_ms = FSD_DAY_MS};

static bool leaders_trial_fails(const char *mountpoint, const json_t *status)
{
	json_auto_t *reply = NULL;
	struct fsd_query q;

	if (!fsd_query_open(&q, mountpoint))
		reply = fsd_client_try_claim(&q, fsd_text_at(status, "leader.node"), NULL);
	fsd_query_close(&q);
	return fsd_string_at(reply, "refusal");
}

/* Does the leader's --claim command fail, or has that of `to`? Only then has an operator a reason to move the address there by hand.
 * After another member's failure, the leader's may have succeeded only because the address was there, so it is called again. */
static bool has_claim_failed(const char *mountpoint, const json_t *status, const char *to)
{
	const json_t *claim = fsd_member_facts(status, fsd_at(status, "leader"), "claim");
	const json_t *reports = fsd_at(status, "application");
	char error[FSD_ERRMSG_SIZE];
	const json_t *target = fsd_entry_about(reports, fsd_members_find(status, to, error));

	if (fsd_string_at(target, "claim_failed") || fsd_string_at(claim, "last_failure") ||
	    fsd_string_at(claim, "failure"))
		return true;
	FSD_EACH(report, reports)
		if (claim && fsd_string_at(report, "claim_failed"))
			return leaders_trial_fails(mountpoint, status);
	return false;
}

/* The new leader as a new reference, which must be `wanted` unless that is NULL. Returns NULL after an error message. */
static json_t *await_leader(const char *data, json_t *answer, const json_t *wanted)
{
	const uint64_t until_ms = rlog_clock_ms() + NEWS_MS;
	json_auto_t *news = json_incref(answer);

	for (; rlog_clock_ms() < until_ms; usleep(LOOK_US)) {
		json_t *leader = fsd_at(news, "leader");

		if (json_is_object(leader) && (!wanted || fsd_is_same_node(leader, wanted)))
			return json_incref(leader);
		json_decref(news);
		news = fsd_client_ask(data, fsd_client_brief_status());
	}
	fsd_complain("the leader has handed over, but %s: see 'dqlitefs status'",
		     json_is_object(fsd_at(news, "leader")) ? "another node has taken over"
							    : "no new one is known yet");
	return NULL;
}

int fsd_cmd_transfer(int argc, char **argv)
{
	const char *mountpoint, *to = NULL;
	char path[PATH_MAX], node[FSD_SHOWN_SIZE], error[FSD_ERRMSG_SIZE];
	struct fsd_mountinfo mount;
	json_auto_t *status = NULL, *member = NULL, *answer = NULL, *leader = NULL;
	uint64_t keep_ms = KEEP_MS;
	bool has_keep = false, is_forced;
	int c;

	while ((c = fsd_next_option(argc, argv)) != -1) {
		if (c == '?' || (c == FSD_OPT_KEEP &&
				 !fsd_option_duration("keep", optarg, &keep_range, &keep_ms)))
			return FSD_EXIT_USAGE;
		if (c == FSD_OPT_TO)
			to = optarg;
		has_keep |= c == FSD_OPT_KEEP;
	}
	mountpoint = fsd_only_argument(argc, argv, "MOUNTPOINT");
	if (!mountpoint)
		return FSD_EXIT_USAGE;
	if (fsd_client_find_node(mountpoint, path, &mount))
		return FSD_EXIT_FAILED;
	if (to && !(member = fsd_members_ask(mount.source, to, &status)))
		return FSD_EXIT_FAILED;
	if (!status)
		status = fsd_client_ask(mount.source, fsd_client_brief_status());
	fsd_address_outlast_login();
	/* An operator who names both the node and the time may have moved the clients' address by hand. */
	is_forced = to && has_keep && keep_ms &&
		    has_claim_failed(path, status, json_string_value(member));
	if (is_forced)
		fsd_complain(
			"warning: a --claim command has failed, so clients may reach %s only if you have moved the address by hand",
			to);
	answer = fsd_client_move(mount.source, json_pack("{s:s, s:i, s:O*, s:b}", "command",
							 "transfer", "keep_ms", (int)keep_ms, "to",
							 member, "force", is_forced));
	if (!answer)
		return FSD_EXIT_FAILED;
	leader = await_leader(mount.source, answer,
			      member ? fsd_members_find(status, json_string_value(member), error)
				     : NULL);
	if (!leader)
		return FSD_EXIT_FAILED;
	printf("leader %s at %s\n", fsd_client_text(leader, "node", node),
	       FSD_MEMBER_SHOWN(status, leader));
	fflush(stdout);
	if (fsd_member_facts(status, fsd_at(status, "leader"), "claim") &&
	    !fsd_arrival_await_claim(path, leader, FSD_ARRIVAL_TIMEOUT_MS))
		return FSD_EXIT_FAILED;
	return 0;
}

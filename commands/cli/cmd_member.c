/* dqlitefs member list|remove|promote|demote|voters|token|close|rejoin|secede: who belongs to the cluster. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "base/addr.h"
#include "cli/agreement.h"
#include "cli/command.h"
#include "cli/side.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/members.h"
#include "token.h"

#define ROLE_S 5
#define DEFAULT_MINUTES 60
#define NUMBER_SIZE 24

static bool any_has(json_t *members, const char *key)
{
	json_t *member;
	bool has = false;
	size_t i;

	json_array_foreach(members, i, member) has =
		has || json_string_length(json_object_get(member, key));
	return has;
}

/* Returns "-" for a number that the daemon does not know. */
static const char *number_text(const json_t *member, const char *key, char out[NUMBER_SIZE])
{
	const uint64_t number = fsd_number_of(json_object_get(member, key));

	snprintf(out, NUMBER_SIZE, "%" PRIu64, number);
	return number ? out : "-";
}

/* A tiebreaker without a vote shows as the standby or spare that it is. */
static bool breaks_ties(const json_t *member)
{
	return fsd_client_flag(member, "tiebreaker") && fsd_client_says(member, "role", "voter");
}

static int role_width(const json_t *members)
{
	for (size_t i = 0; i < json_array_size(members); i++)
		if (breaks_ties(json_array_get(members, i)))
			return (int)strlen("tiebreaker");
	return (int)strlen("standby ");
}

void fsd_print_members(json_t *status)
{
	char node[FSD_SHOWN_SIZE], address[FSD_SHOWN_SIZE], text[FSD_SHOWN_SIZE];
	char number[NUMBER_SIZE];
	const bool zones = any_has(json_object_get(status, "members"), "zone");
	const bool names = any_has(json_object_get(status, "members"), "machine");
	const int zone_width = names ? 12 : 0; /* the names come last, so that no column moves */
	const int width = role_width(json_object_get(status, "members"));
	json_t *member;
	size_t i;

	printf("%-10s %-24s %-*s %-9s %12s  %-8s %6s", "MEMBER", "ADDRESS", width, "ROLE",
	       "CONNECTED", "MATCH INDEX", "VERSION", "FORMAT");
	if (zones)
		printf("  %-*s", zone_width, "ZONE");
	puts(names ? "  MACHINE" : "");
	json_array_foreach(json_object_get(status, "members"), i, member)
	{
		printf("%-10s %-24s %-*s %-9s %12s  ", fsd_client_text(member, "node", node),
		       fsd_client_text(member, "address", address), width,
		       breaks_ties(member) ? "tiebreaker" : fsd_client_text(member, "role", text),
		       fsd_flag_at(member, "connected") ? "yes" : "no",
		       number_text(member, "match_index", number));
		printf("%-8s %6s", fsd_client_text(member, "program_version", text),
		       number_text(member, "format_reads", number));
		if (zones)
			printf("  %-*s", zone_width, fsd_client_text(member, "zone", text));
		if (names)
			printf("  %s", fsd_client_text(member, "machine", text));
		putchar('\n');
	}
}

static int list(const char *data, bool as_json)
{
	json_t *status =
		fsd_client_call(data, json_pack("{s:s, s:b}", "command", "status", "ask", 1));

	if (!status)
		return FSD_EXIT_FAILED;
	if (as_json) {
		json_dumpf(json_object_get(status, "members"), stdout,
			   JSON_INDENT(2) | JSON_ENSURE_ASCII);
		putchar('\n');
	} else {
		fsd_print_members(status);
	}
	json_decref(status);
	return 0;
}

static int remove_member(const char *data, const char *mountpoint, const char *name)
{
	json_auto_t *status = NULL;
	json_auto_t *member = fsd_members_ask(data, name, &status);
	json_t *answer = member ? fsd_client_call(data, json_pack("{s:s, s:O}", "command", "remove",
								  "to", member))
				: NULL;
	char node[FSD_SHOWN_SIZE], address[FSD_SHOWN_SIZE];
	json_t *removed;

	if (!answer)
		return FSD_EXIT_FAILED;
	removed = json_object_get(answer, "removed");
	printf("removed %s at %s; ", fsd_client_text(removed, "node", node),
	       FSD_MEMBER_SHOWN(status, removed));
	if (json_object_get(answer, "rejoin"))
		printf("it remains a cluster of its own until you run there:\n"
		       "  dqlitefs member rejoin %s %s\n",
		       FSD_SHELL_WORD(mountpoint),
		       FSD_SHELL_WORD(fsd_client_text(answer, "rejoin", address)));
	else
		puts("if it still runs, unmount it: programs there get I/O errors");
	json_decref(answer);
	return 0;
}

/* The other side of a split need not be a member here, so an address with a port counts as it is. */
static int rejoin(const struct fsd_mountinfo *node, const char *name)
{
	char host[FSD_ADDRESS_SIZE], port[FSD_ADDRESS_SIZE], error[FSD_ERRMSG_SIZE];
	json_auto_t *status = NULL;
	const json_t *member;

	if (!fsd_addr_split(name, host, port))
		return fsd_side_rejoin(node, name);
	status = fsd_client_call(node->source, fsd_client_brief_status());
	member = status ? fsd_members_find(status, name, error) : NULL;
	if (member)
		return fsd_side_rejoin(node, json_string_value(json_object_get(member, "address")));
	if (status)
		fsd_complain("%s, or the other side's HOST:PORT", error);
	return FSD_EXIT_FAILED;
}

static bool has_role(const char *data, const char *role)
{
	json_t *status = fsd_client_call(data, fsd_client_brief_status()), *member;
	bool has = false;
	size_t i;

	json_array_foreach(json_object_get(status, "members"), i, member) has =
		has ||
		(json_equal(json_object_get(member, "node"), json_object_get(status, "node")) &&
		 !strcmp(json_string_value(json_object_get(member, "role")), role));
	json_decref(status);
	return has;
}

/* The leader gives it the role, when that leaves an odd number of voters, and all of them answer. */
static int take_role(const char *data, const char *role)
{
	json_t *answer = fsd_client_call(data, json_pack("{s:s, s:b}", "command", "stand_by", "on",
							 !strcmp(role, "standby")));

	if (!answer)
		return FSD_EXIT_FAILED;
	json_decref(answer);
	for (int waited = 0; waited < ROLE_S * 10; waited++) {
		if (has_role(data, role)) {
			printf("this node is a %s now, until it is mounted again with another --role\n",
			       role);
			return 0;
		}
		usleep(100000);
	}
	fsd_complain(
		"this node is not a %s yet: it must have all data, and the voter count must stay "
		"odd or as configured (dqlitefs member voters); a leader must hand leadership over "
		"first (dqlitefs transfer)",
		role);
	return FSD_EXIT_FAILED;
}

static int want_voters(const char *data, const char *text)
{
	const int wanted = (int)fsd_parse_voters(text);
	json_t *answer;

	if (!wanted && strcasecmp(text, "all") != 0) {
		fsd_complain("member voters: %s is not one of 3, 5, 7, all", text);
		return FSD_EXIT_USAGE;
	}
	answer = fsd_client_call(data,
				 json_pack("{s:s, s:i}", "command", "voters", "wanted", wanted));
	if (!answer)
		return FSD_EXIT_FAILED;
	json_decref(answer);
	if (wanted)
		printf("this cluster is set to %d voters; further nodes have no vote\n", wanted);
	else
		printf("all nodes vote in this cluster\n");
	return 0;
}

/* The token alone goes to stdout, for scripts; what to do with it to who reads it. */
static int make_token(const char *data, int minutes)
{
	json_t *answer = fsd_client_call(data, json_pack("{s:s, s:i}", "command", "token",
							 "minutes", minutes));
	const char *token = json_string_value(json_object_get(answer, "token"));
	char shown[FSD_ESCAPED_SIZE(RLOG_TOKEN_TEXT)];

	if (!answer)
		return FSD_EXIT_FAILED;
	fsd_escape(FSD_FOR_PEOPLE, token ? token : "", shown, sizeof(shown));
	puts(shown);
	json_decref(answer);
	if (fflush(stdout)) {
		fsd_complain("cannot write the token: %s", strerror(errno));
		return FSD_EXIT_FAILED;
	}
	if (isatty(STDOUT_FILENO))
		fprintf(stderr,
			"this admits one node within %d minutes: paste it into 'dqlitefs mount "
			"MOUNTPOINT --token -' there\n",
			minutes);
	return 0;
}

/* Returns false after a complaint. */
static bool obeys_close(json_t *member)
{
	char address[FSD_SHOWN_SIZE];

	if (!fsd_flag_at(member, "always_open"))
		return true;
	fsd_complain("%s still lets any host join while it is the leader: mount it without --insecure",
		     fsd_client_text(member, "address", address));
	return false;
}

static int close_joining(const char *data)
{
	json_t *answer =
		fsd_agreement_reach(data, json_pack("{s:s, s:b}", "command", "policy", "close", 1));
	const json_t *members = json_object_get(answer, "members");
	bool good = answer && fsd_agreement_is_complete(answer);

	for (size_t i = 0; i < json_array_size(members); i++)
		good = obeys_close(json_array_get(members, i)) && good;
	if (good)
		puts("all tokens that were made until now are void on all members");
	json_decref(answer);
	return good ? 0 : FSD_EXIT_FAILED;
}

static bool parse_minutes(const char *text, int *out)
{
	static const struct fsd_duration_range range = {.bare_unit_ms = FSD_MINUTE_MS,
							.min_ms = FSD_MINUTE_MS,
							.max_ms = 7 * FSD_DAY_MS};
	uint64_t ms;

	if (!fsd_option_duration("minutes", text, &range, &ms))
		return false;
	if (ms % FSD_MINUTE_MS) {
		fsd_complain("--minutes %s: give a whole number of minutes", text);
		return false;
	}
	*out = (int)(ms / FSD_MINUTE_MS);
	return true;
}

int fsd_cmd_member(int argc, char **argv)
{
	enum { LIST, REMOVE, PROMOTE, DEMOTE, VOTERS, TOKEN, CLOSE, REJOIN, SECEDE } what;
	struct fsd_mountinfo mount;
	bool as_json = false;
	int c, minutes = 0;
	char path[PATH_MAX];

	while ((c = fsd_next_option(argc, argv)) != -1) {
		if (c == '?' || (c == FSD_OPT_MINUTES && !parse_minutes(optarg, &minutes)))
			return FSD_EXIT_USAGE;
		as_json = as_json || c == FSD_OPT_JSON;
	}
	argc -= optind;
	argv += optind;
	if (argc == 2 && !strcmp(argv[0], "list") && !minutes)
		what = LIST;
	else if (argc == 3 && !strcmp(argv[0], "remove") && !as_json && !minutes)
		what = REMOVE;
	else if (argc == 2 && !strcmp(argv[0], "promote") && !as_json && !minutes)
		what = PROMOTE;
	else if (argc == 2 && !strcmp(argv[0], "demote") && !as_json && !minutes)
		what = DEMOTE;
	else if (argc == 3 && !strcmp(argv[0], "voters") && !as_json && !minutes)
		what = VOTERS;
	else if (argc == 2 && !strcmp(argv[0], "token") && !as_json)
		what = TOKEN;
	else if (argc == 2 && !strcmp(argv[0], "close") && !as_json && !minutes)
		what = CLOSE;
	else if (argc == 3 && !strcmp(argv[0], "rejoin") && !as_json && !minutes)
		what = REJOIN;
	else if (argc == 2 && !strcmp(argv[0], "secede") && !as_json && !minutes)
		what = SECEDE;
	else
		return fsd_subcommand_misused("member", argv[0]);
	if (fsd_client_find_node(argv[1], path, &mount))
		return FSD_EXIT_FAILED;
	return what == LIST	 ? list(mount.source, as_json)
	       : what == REMOVE	 ? remove_member(mount.source, mount.mountpoint, argv[2])
	       : what == VOTERS	 ? want_voters(mount.source, argv[2])
	       : what == CLOSE	 ? close_joining(mount.source)
	       : what == REJOIN	 ? rejoin(&mount, argv[2])
	       : what == SECEDE	 ? fsd_side_secede(&mount)
	       : what == PROMOTE ? take_role(mount.source, "voter")
	       : what == DEMOTE	 ? take_role(mount.source, "standby")
				 : make_token(mount.source, minutes ? minutes : DEFAULT_MINUTES);
}

/* dqlitefs mount: reads the options, becomes a daemon, and tells its parent when the directory is
 * mounted.
 *
 * The daemon is forked before anything else is done, so that descriptors, locks and threads are its
 * own from the beginning. Until it is ready it keeps the terminal, for its one line when it fails;
 * the parent waits at a pipe, and goes with the daemon's exit code or, with 0, once it is ready.
 */
#include <arpa/inet.h>
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>
#include "base/addr.h"
#include "base/carry.h"
#include "base/json.h"
#include "base/log.h"
#include "base/mode_values.h"
#include "base/owners.h"
#include "base/parse.h"
#include "base/paths.h"
#include "base/privileges.h"
#include "base/secret.h"
#include "base/text.h"
#include "base/version.h"
#include "cli/cmd_mount.h"
#include "cli/command.h"
#include "cli/config.h"
#include "cli/old_files.h"
#include "cli/repeat.h"
#include "cli/shared_options.h"
#include "cli/token_option.h"
#include "client/bindings.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/layout.h"
#include "client/units.h"
#include "daemon/last_mount.h"
#include "daemon/run.h"
#include "daemon/start.h"
#include "daemon/tiebreaker.h"

#define DEFAULT_PORT "7000"
#define SIZE_MAX_BYTES (UINT64_C(1) << 40)

/* The index of `text` in `names`, which has `count` of them; -1 after a complaint. */
static int parse_choice(const char *option, const char *text, const char *const *names, int count)
{
	char list[64] = "";

	for (int i = 0; i < count; i++) {
		if (!strcasecmp(text, names[i]))
			return i;
		FSD_APPEND(list, "%s%s", i ? ", " : "", names[i]);
	}
	fsd_complain("--%s=%s is not one of %s", option, text, list);
	return -1;
}

static bool parse_use(const char *option, const char *text, enum fsd_use *out)
{
	const int i = parse_choice(option, text, (const char *[]){"auto", "on", "off"}, 3);

	*out = (enum fsd_use)i;
	return i >= 0;
}

static bool parse_role(const char *text, enum fsd_role *role)
{
	const int i =
		parse_choice("role", text, (const char *[]){"voter", "standby", "tiebreaker"}, 3);

	*role = (enum fsd_role)(FSD_ROLE_VOTER + i);
	return i >= 0;
}

static bool parse_reads(const char *text, struct fsd_replica_options *o)
{
	const int i =
		parse_choice("reads", text, (const char *[]){"fresh", "eventual", "strict"}, 3);

	o->eventual_reads = i == 1;
	o->strict_reads = i == 2;
	return i >= 0;
}

static bool parse_revoked(const char *text, bool *terminates)
{
	const int i = parse_choice("revoked", text, (const char *[]){"report", "terminate"}, 2);

	*terminates = i == 1;
	return i >= 0;
}

static bool parse_grace(const char *option, const char *text, uint64_t *out_ms)
{
	static const struct fsd_duration_range range = {.bare_unit_ms = FSD_SECOND_MS,
							.max_ms = FSD_DAY_MS};

	return fsd_option_duration(option, text, &range, out_ms);
}

static bool parse_name_cache(const char *option, const char *text, uint64_t *out_ms)
{
	*out_ms = WREP_NEVER;
	return !strcasecmp(text, "off") || parse_grace(option, text, out_ms);
}

static bool parse_voters(const char *text, unsigned *voters)
{
	*voters = fsd_parse_voters(text);
	if (!*voters)
		fsd_complain("--voters=%s is not one of 3, 5, 7", text);
	return *voters;
}

static bool parse_zone(const char *text, const char **zone)
{
	const size_t len = strlen(text);

	*zone = text;
	if (len && len < FSD_ZONE_SIZE)
		return true;
	fsd_complain("--zone '%s': give a name of 1 to %d bytes, such as rack1", text,
		     FSD_ZONE_SIZE - 1);
	return false;
}

static bool parse_timeout(const char *option, const char *text, uint64_t bare_unit_ms,
			  unsigned *out_ms)
{
	const struct fsd_duration_range range = {.bare_unit_ms = bare_unit_ms,
						 .min_ms = 100,
						 .max_ms = FSD_HOUR_MS};
	uint64_t ms;

	if (!fsd_option_duration(option, text, &range, &ms))
		return false;
	*out_ms = (unsigned)ms;
	return true;
}

/* 0 is never. */
static bool parse_limit(const char *option, const char *text, uint64_t *out_ms)
{
	static const struct fsd_duration_range range = {.bare_unit_ms = FSD_SECOND_MS,
							.min_ms = 100,
							.max_ms = FSD_HOUR_MS,
							.may_be_zero = true};

	if (!fsd_option_duration(option, text, &range, out_ms))
		return false;
	if (!*out_ms)
		*out_ms = WREP_NEVER;
	return true;
}

static bool parse_address(const char *option, const char *text, const char **out)
{
	char host[FSD_ADDRESS_SIZE], port[FSD_ADDRESS_SIZE];

	if (fsd_addr_split(text, host, port)) {
		fsd_complain("--%s %s is not an address: give HOST:PORT, for example "
			     "127.0.0.1:4001 or [::1]:4001",
			     option, text);
		return false;
	}
	*out = text;
	return true;
}

/* Has the text only digits and dots, and is no IPv4 address? That is a port alone, or a typing error, and no host. */
static bool is_stray_number(const char *text)
{
	struct in_addr unused;

	return !text[strspn(text, "0123456789.")] && inet_pton(AF_INET, text, &unused) != 1;
}

/* As parse_address(), but a host alone gets the default port. */
static bool parse_node_address(const char *option, const char *text, const char **out)
{
	char host[FSD_ADDRESS_SIZE], port[FSD_ADDRESS_SIZE], *longer;

	if (!fsd_addr_split(text, host, port) || is_stray_number(text) ||
	    asprintf(&longer, "%s:" DEFAULT_PORT, text) < 0)
		return parse_address(option, text, out);
	if (fsd_addr_split(longer, host, port)) {
		free(longer);
		return parse_address(option, text, out);
	}
	*out = longer;
	return true;
}

static bool parse_advertised(const char *text, struct fsd_options *o)
{
	if (!parse_node_address("advertise", text, &o->member.advertise))
		return false;
	text = o->member.advertise;
	if (!fsd_addr_is_dialable(text))
		fsd_complain("--advertise %s is not an address that other nodes can dial: give the "
			     "one at which they reach this node",
			     text);
	return fsd_addr_is_dialable(text);
}

/* One or more, with commas between; the option may be repeated. */
static bool parse_peers(char *text, const char **list)
{
	const char *why;
	const int rv = fsd_list_parse(text, FSD_LIST_WORDS, list, FSD_PEERS_MAX, &why);

	if (rv == -E2BIG)
		fsd_complain("--join takes %d addresses", FSD_PEERS_MAX);
	else if (rv)
		fsd_complain("--join '%s': give HOST:PORT[,...] (%s)", text, why);
	if (rv)
		return false;
	for (; *list; list++)
		if (!parse_node_address("join", *list, list))
			return false;
	return true;
}

/* Several -o are one list. */
static bool add_mount_options(const char *text, const char **list)
{
	char *longer;

	if (!*list) {
		*list = text;
		return true;
	}
	if (asprintf(&longer, "%s,%s", *list, text) < 0)
		return false;
	*list = longer;
	return true;
}

/* One or more, with commas between; the option may be repeated. */
static bool parse_globs(const char *option, char *text, const char **list)
{
	const char *why = "a file name has no slash";
	int rv = strchr(text, '/')
			 ? -EINVAL
			 : fsd_list_parse(text, FSD_LIST_PATTERNS, list, FSD_MATCH_MAX, &why);

	if (!rv)
		rv = fsd_list_expand_braces(list, FSD_MATCH_MAX, &why);
	if (rv == -E2BIG)
		fsd_complain("--%s takes %d patterns", option, FSD_MATCH_MAX);
	else if (rv)
		fsd_complain("--%s '%s': give a file name pattern such as '*.data' (%s)", option,
			     text, why);
	return !rv;
}

static void warn_of_globs(const char *option, const char *const *list)
{
	for (; *list; list++)
		if (fsd_pattern_doubt(*list))
			fsd_complain("warning: --%s '%s' %s: write patterns as in '*.log, *.tmp'",
				     option, *list, fsd_pattern_doubt(*list));
}

/* A pattern is read as a name, without a last '*'. One that only could match a database, such as 'tmp*', gets no warning. */
static void warn_of_local_databases(const char *const *local, const char *const *match)
{
	for (; *local; local++) {
		const size_t len = strlen(*local);
		char name[NAME_MAX + 1];

		snprintf(name, sizeof(name), "%.*s", (int)len - (len && (*local)[len - 1] == '*'),
			 *local);
		if (wrep_name_is_for_database(NULL, name))
			fsd_complain("warning: --local '%s' does not apply to a database named *.db, "
				     "*.db3, *.sqlite or *.sqlite3, which is always replicated: give "
				     "the database another ending, or keep it outside the mount",
				     *local);
		else if (wrep_name_is_for_database(match, name))
			fsd_complain("warning: --local '%s' does not apply to a name that --match "
				     "covers, which is always replicated: narrow --match",
				     *local);
	}
}

static bool parse_pair(const char *option, const char *text, struct fsd_ids *ids)
{
	const char *why = fsd_ids_parse(ids, text);

	if (why)
		fsd_complain("--%s '%s': %s; give the cluster's ID and this machine's, such as 104:107", option, text, why);
	return !why;
}

static bool parse_files(const char *text, enum fsd_files *out)
{
	const int i =
		parse_choice("files", text, (const char *[]){"replicate", "local", "refuse"}, 3);

	*out = (enum fsd_files)i;
	return i >= 0;
}

static bool parse_size(const char *option, const char *text, uint64_t min_mib, uint64_t *out_bytes)
{
	const struct fsd_size_range range = {.min_bytes = min_mib << 20,
					     .max_bytes = SIZE_MAX_BYTES};

	return fsd_option_size(option, text, &range, out_bytes);
}

/* 0 is never. */
static bool parse_rate(const char *option, const char *text, uint64_t *out_bytes)
{
	static const struct fsd_size_range range = {.min_bytes = 1 << 20,
						    .max_bytes = SIZE_MAX_BYTES,
						    .is_rate = true,
						    .may_be_zero = true};

	if (!fsd_option_size(option, text, &range, out_bytes))
		return false;
	if (!*out_bytes)
		*out_bytes = WREP_NEVER;
	return true;
}

static bool parse_period(const char *option, const char *text, uint64_t *out_ms)
{
	static const struct fsd_duration_range range = {.bare_unit_ms = FSD_DAY_MS,
							.min_ms = FSD_SECOND_MS,
							.max_ms = 366ull * FSD_DAY_MS,
							.may_be_zero = true};

	if (!fsd_option_duration(option, text, &range, out_ms))
		return false;
	if (!*out_ms)
		*out_ms = WREP_NEVER;
	return true;
}

/* What one option says of another. */
static bool fit_together(const struct fsd_options *o)
{
	if (o->encryption.insecure &&
	    (o->encryption.tls || o->encryption.secret || o->encryption.tls_also_plain)) {
		fsd_complain("--insecure and %s are opposites: give one of them",
			     o->encryption.tls      ? "--tls"
			     : o->encryption.secret ? "--secret"
						    : "--tls-also-plain");
		return false;
	}
	if (o->member.advertise && !o->member.listen) {
		fsd_complain("--advertise needs --listen HOST:PORT, the local address to which it "
			     "leads");
		return false;
	}
	return true;
}

static bool parse_data(const char *text, struct fsd_options *o)
{
	o->data = text;
	if (!text[0])
		fsd_complain("--data is empty: give a directory");
	return text[0];
}

/* Sets an option that needs no check. False: the option is not one of those. */
static bool take_as_given(int option, const char *text, struct fsd_options *o)
{
	switch (option) {
	case FSD_OPT_LOG:
		o->log = text;
		return true;
	case FSD_OPT_TLS:
		o->encryption.tls = text;
		return true;
	case FSD_OPT_SECRET:
		o->encryption.secret = text;
		return true;
	case FSD_OPT_TLS_ALSO_PLAIN:
		o->encryption.tls_also_plain = true;
		return true;
	case FSD_OPT_INSECURE:
		o->encryption.insecure = true;
		return true;
	case FSD_OPT_FOREGROUND:
		o->foreground = true;
		return true;
	case FSD_OPT_START_EMPTY:
		o->starts_empty = true;
		return true;
	case FSD_OPT_PROTECT:
		o->protect = FSD_PROTECT_YES;
		return true;
	case FSD_OPT_NO_PROTECT:
		o->protect = FSD_PROTECT_NO;
		return true;
	default:
		return false;
	}
}

/* The options about addresses and membership. False after a complaint. */
static bool take_network(int option, const char *name, char *text, struct fsd_options *o)
{
	switch (option) {
	case FSD_OPT_LISTEN:
		return parse_node_address(name, text, &o->member.listen);
	case FSD_OPT_HTTP:
		return parse_address(name, text, &o->http);
	case FSD_OPT_ADVERTISE:
		return parse_advertised(text, o);
	case FSD_OPT_JOIN:
		return parse_peers(text, o->member.join);
	case FSD_OPT_TOKEN:
		return fsd_token_option_parse(text, &o->member.token);
	case FSD_OPT_ROLE:
		return parse_role(text, &o->member.role);
	case FSD_OPT_VOTERS:
		return parse_voters(text, &o->member.voters);
	case FSD_OPT_ZONE:
		return parse_zone(text, &o->member.zone);
	case FSD_OPT_REPLACE_AFTER:
		return parse_limit(name, text, &o->member.replace_after_ms);
	default:
		assert(option == '?'); /* every option of the table has a case */
		return false;
	}
}

/* False after a complaint. */
static bool take(int option, char *text, struct fsd_options *o)
{
	const char *name = fsd_command_option_name(fsd_command_find("mount"), option);

	if (take_as_given(option, text, o))
		return true;
	switch (option) {
	case FSD_OPT_DATA:
		return parse_data(text, o);
	case FSD_OPT_MODE:
	case FSD_OPT_FOLLOW_WRITER:
	case FSD_OPT_LOCKS:
	case FSD_OPT_ELECTION_TIMEOUT:
		return fsd_shared_option_take(option, text, o->shared);
	case FSD_OPT_XATTRS:
		return fsd_shared_option_take(option, NULL, o->shared);
	case FSD_OPT_READS:
		return parse_reads(text, &o->replica);
	case FSD_OPT_REVOKED:
		return parse_revoked(text, &o->terminates_revoked);
	case FSD_OPT_REVOKED_GRACE:
		return parse_grace(name, text, &o->revoked_grace_ms);
	case FSD_OPT_MATCH:
		return parse_globs(name, text, o->replica.match);
	case FSD_OPT_LOCAL:
		return parse_globs(name, text, o->replica.local);
	case FSD_OPT_MAP_USER:
		return parse_pair(name, text, &fsd_node_owners.users);
	case FSD_OPT_MAP_GROUP:
		return parse_pair(name, text, &fsd_node_owners.groups);
	case FSD_OPT_FILES:
		return parse_files(text, &o->replica.files);
	case FSD_OPT_FUSE_URING:
		return parse_use(name, text, &o->uring);
	case FSD_OPT_PASSTHROUGH:
		return parse_use(name, text, &o->passthrough);
	case FSD_OPT_IO_URING:
		return parse_use(name, text, &o->raft.io_uring);
	case FSD_OPT_COMPRESS:
		return parse_use(name, text, &o->raft.compress);
	case FSD_OPT_COMMIT_INTERVAL:
		return parse_timeout(name, text, FSD_SECOND_MS, &o->replica.commit_interval_ms);
	case FSD_OPT_COMMIT_TIMEOUT:
		return parse_timeout(name, text, FSD_SECOND_MS, &o->raft.commit_timeout_ms);
	case FSD_OPT_NAME_CACHE:
		return parse_name_cache(name, text, &o->name_cache_ms);
	case FSD_OPT_READER_LIMIT:
		return parse_limit(name, text, &o->replica.reader_limit_ms);
	case FSD_OPT_MAX_TRANSACTION:
		return parse_size(name, text, 1, &o->replica.max_transaction_bytes);
	case FSD_OPT_MAX_FILE:
		return parse_size(name, text, 1, &o->replica.max_file_bytes);
	case FSD_OPT_LOG_SIZE:
		return parse_size(name, text, 4, &o->replica.log_bytes);
	case FSD_OPT_SCRUB_RATE:
		return parse_rate(name, text, &o->replica.scrub_rate);
	case FSD_OPT_SCRUB_PERIOD:
		return parse_period(name, text, &o->replica.scrub_period_ms);
	case 'o':
		return add_mount_options(text, &o->mount_options);
	default:
		return take_network(option, name, text, o);
	}
}

/* ---- the command line, and a file ---------------------------------------------------------------- */

struct parsed {
	struct fsd_options *options;
	const char *config;
	bool only_checks, is_helper;
	bool is_bare; /* the command line leaves the node as it was, but for --config */
	bool has_file_options;
	bool is_recalled; /* options of the last mount were added */
	bool on_command_line[FSD_OPT_END], in_file[FSD_OPT_END]; /* by slot_of() */
};

/* One for an option and its opposite. */
static int slot_of(int option)
{
	if (option == FSD_OPT_NO_PROTECT)
		return FSD_OPT_PROTECT;
	return option == FSD_OPT_INSECURE ? FSD_OPT_TLS : option;
}

/* The command line counts, whatever the file says of the same. */
static bool take_of_file(void *arg, int option, char *value)
{
	struct parsed *p = arg;
	const bool repeatable = option == 'o' || option == FSD_OPT_JOIN ||
				option == FSD_OPT_MATCH || option == FSD_OPT_LOCAL || option == FSD_OPT_MAP_USER || option == FSD_OPT_MAP_GROUP;

	if (option == FSD_OPT_CONFIG)
		fsd_complain("a configuration file cannot include another one");
	if (option == FSD_OPT_CHECK || option == FSD_OPT_FORGET)
		fsd_complain("--%s belongs on the command line: remove it here",
			     option == FSD_OPT_CHECK ? "check" : "forget");
	if (option == '?' || option == FSD_OPT_CONFIG || option == FSD_OPT_CHECK || option == FSD_OPT_FORGET)
		return false;
	p->has_file_options = true;
	if (p->on_command_line[slot_of(option)] ||
	    ((p->options->is_repeated || p->is_recalled) && fsd_repeat_omits(option)) ||
	    (option == FSD_OPT_INSECURE && p->on_command_line[FSD_OPT_SECRET]))
		return true;
	if (p->in_file[slot_of(option)] && !repeatable) {
		fsd_complain("that option or its opposite is already set above: remove one");
		return false;
	}
	p->in_file[slot_of(option)] = true;
	return take(option, value, p->options);
}

static bool take_command_line(int argc, char **argv, struct parsed *p)
{
	int c;

	while ((c = fsd_next_option(argc, argv)) != -1) {
		if (c == '?')
			return false;
		fsd_repeat_record(p->options, c, optarg);
		if (c == FSD_OPT_CONFIG)
			p->config = optarg;
		else if (c == FSD_OPT_CHECK)
			p->only_checks = true;
		else if (c == FSD_OPT_FORGET ? !fsd_repeat_forget(optarg) : !take(c, optarg, p->options))
			return false;
		p->on_command_line[slot_of(c)] = true;
		p->is_bare &= c == FSD_OPT_CHECK || c == FSD_OPT_FOREGROUND ||
			      c == FSD_OPT_START_EMPTY || c == FSD_OPT_CONFIG ||
			      (c == 'o' && p->is_helper);
	}
	return true;
}

/* Adds the options of the last mount, if there was one. False after a complaint. */
static bool take_last_mount(struct parsed *p)
{
	static char **words; /* the options point into them */
	const int count = fsd_repeat_recall(p->options, &words);

	optind = 0;
	return !count || (count > 0 && take_command_line(count, words, p));
}

/* Puts the options of the last mount before those of the command line. False after a complaint. */
static bool add_last_mount(struct parsed *p)
{
	static char **words; /* the options point into them */
	struct fsd_options *o = p->options;
	const int count = fsd_repeat_complete(o, &words);
	const char *flags = o->mount_options;
	json_t *typed = o->lasting;

	if (count <= 0)
		return !count;
	p->is_recalled = true;
	o->mount_options = NULL;
	o->lasting = json_array();
	optind = 0;
	return take_command_line(count, words, p) && !json_array_extend(o->lasting, typed) &&
	       (!flags || add_mount_options(flags, &o->mount_options));
}

/* Reads the file of --config, if that was given. False after a complaint. */
static bool take_file(struct parsed *p)
{
	struct fsd_options *o = p->options;
	const struct fsd_config config = {fsd_command_find("mount"), take_of_file, p, &o->config};

	if (p->config && !fsd_config_read(&config, p->config))
		return false;
	o->missing_config = p->config && !o->config ? p->config + 1 : NULL;
	return true;
}

/* Is the last mount to be repeated? A command without options demands that. mount(8) and a configuration file without options,
 * as the unit may have, fall back to the defaults if no options are recorded. */
static bool repeats(const struct parsed *p)
{
	const struct fsd_options *o = p->options;

	if (!p->is_bare || p->has_file_options)
		return false;
	return (!p->config && !p->is_helper) ||
	       fsd_repeat_has_options(o->mountpoint, o->config ? o->config : o->missing_config);
}

static void take_record_of_setup(struct fsd_options *o)
{
	char path[PATH_MAX];
	json_auto_t *record = fsd_path_resolve(o->mountpoint, path) ? NULL : fsd_units_record(path);

	o->is_of_setup = record && !fsd_says_at(record, "stage", "retired");
}

/* What the command line and the file leave open. False after a complaint. */
static bool take_defaults(struct parsed *p)
{
	struct fsd_options *o = p->options;
	/* A service's default, which its configuration file can override. */
	const char *revoked = getenv("DQLITEFS_REVOKED");
	bool terminates = false;

	if (revoked && revoked[0] && !parse_revoked(revoked, &terminates)) {
		fsd_complain("that value is from the environment variable DQLITEFS_REVOKED");
		return false;
	}
	if (!p->on_command_line[FSD_OPT_REVOKED] && !p->in_file[FSD_OPT_REVOKED])
		o->terminates_revoked = terminates;
	o->is_config_empty = o->config && p->is_bare && !p->has_file_options;
	if (o->is_config_empty)
		fsd_complain(
			"%s sets no option: without --join, a new node starts a cluster of its own",
			o->config);
	if (p->config)
		fsd_repeat_record_config(o, o->config ? o->config : p->config);
	take_record_of_setup(o);
	if (!o->encryption.secret)
		o->encryption.secret = fsd_secret_credential();
	warn_of_globs("match", o->replica.match);
	warn_of_globs("local", o->replica.local);
	warn_of_local_databases(o->replica.local, o->replica.match);
	/* Only the mode `single` leaves locks to the kernel. In any other, --locks=node means the default. */
	if (fsd_says_at(o->shared, FSD_MODE_LOCKS, "node") && !fsd_shared_options_are_single(o->shared))
		json_object_del(o->shared, FSD_MODE_LOCKS);
	return fsd_token_option_join(&o->member) && fsd_shared_options_expand(o->shared, o->config) && fit_together(o);
}

/* A directory that setup has bound stands for its mount point. */
static const char *own_mountpoint(const char *given)
{
	static char path[PATH_MAX];

	return !fsd_path_resolve(given, path) && fsd_layout_find(path, false) ? path : given;
}

/* Has systemd started this command as dqlitefs@.service does, with the configuration file of the mount point as it was given? */
static bool is_run_by_unit(const struct parsed *p)
{
	const char *given = p->options->mountpoint;
	char file[FSD_UNITS_INSTANCE_SIZE + 32];

	if (!getenv("NOTIFY_SOCKET") || !p->config || strlen(given) >= PATH_MAX)
		return false;
	snprintf(file, sizeof(file), FSD_UNITS_ETC "/%s.conf", FSD_UNITS_INSTANCE(given));
	return !strcmp(p->config + (p->config[0] == '-'), file);
}

/* Sets `o`, whose starter is FSD_BY_HAND unless the mount helper calls. Returns an exit code. It must look at nothing inside the mount
 * point: in a reload, this very process would have to answer. */
static int parse(int argc, char **argv, struct fsd_options *o, bool *only_checks)
{
	struct parsed p = {.options = o, .is_bare = true, .is_helper = o->starter != FSD_BY_HAND};

	o->name_cache_ms = FSD_SECOND_MS;
	o->replica.strict_reads = true;
	o->lasting = json_array();
	o->shared = json_object();
	o->words = json_array();
	for (int i = 0; i < argc; i++) /* parsing overwrites some */
		fsd_words_add(o->words, "", argv[i]);
	if (take_command_line(argc, argv, &p))
		o->mountpoint = fsd_only_argument(argc, argv, "MOUNTPOINT");
	if (!o->mountpoint)
		return FSD_EXIT_USAGE;
	if (is_run_by_unit(&p))
		o->starter = FSD_BY_UNIT;
	o->mountpoint = own_mountpoint(o->mountpoint);
	/* A configuration file and a line of fstab have all options. */
	if (!p.is_bare && !p.config && !p.is_helper && !add_last_mount(&p))
		return FSD_EXIT_FAILED;
	if (!take_file(&p))
		return FSD_EXIT_USAGE;
	if (repeats(&p)) {
		p.config = o->config = NULL;
		if (!take_last_mount(&p)) /* the unit does not retry after FSD_EXIT_USAGE */
			return o->starter == FSD_BY_UNIT ? FSD_EXIT_USAGE : FSD_EXIT_FAILED;
		if (!take_file(&p))
			return FSD_EXIT_USAGE;
	}
	if (o->foreground && o->starter == FSD_BY_HAND)
		o->starter = FSD_BY_OTHER;
	if (getenv(FSD_STARTER_VARIABLE))
		o->starter = fsd_starter_named(getenv(FSD_STARTER_VARIABLE), o->starter);
	o->starter = fsd_starter_named(fsd_text_at(fsd_carried("node"), "starter"), o->starter);
	*only_checks = p.only_checks;
	return take_defaults(&p) ? 0 : FSD_EXIT_USAGE;
}

static void prepare_process(void)
{
	struct rlimit files;
	sigset_t signals;

	umask(0);
	signal(SIGPIPE, SIG_IGN);
	/* serve.c reads them from a descriptor; threads inherit the mask. */
	sigemptyset(&signals);
	sigaddset(&signals, SIGTERM);
	sigaddset(&signals, SIGINT);
	sigaddset(&signals, SIGHUP);
	sigprocmask(SIG_BLOCK, &signals, NULL);
	if (!getrlimit(RLIMIT_NOFILE, &files)) {
		files.rlim_cur = files.rlim_max;
		setrlimit(RLIMIT_NOFILE, &files);
	}
	fsd_privileges_drop();
}

static void become_quiet(void)
{
	int fd = open("/dev/null", O_RDWR | O_CLOEXEC);

	/* The data directory's file system, too, must not be held by where we were started. */
	if (chdir("/"))
		fsd_log('W', "cannot change to the directory / error=%s", strerror(errno));
	if (fd < 0)
		return;
	dup2(fd, STDIN_FILENO);
	dup2(fd, STDOUT_FILENO);
	dup2(fd, STDERR_FILENO);
	if (fd > STDERR_FILENO)
		close(fd);
}

#define IN_BACKGROUND (-2) /* already, as the successor of a daemon that has forked */

/* `arg` points to the pipe to the parent, to -1 in the foreground, or to IN_BACKGROUND. */
static void tell_parent(void *arg)
{
	const int ready_fd = *(int *)arg;

	if (ready_fd == IN_BACKGROUND)
		become_quiet();
	if (ready_fd < 0)
		return;
	/* Not earlier: autofs lets only the caller's process group reach the mount point. */
	setsid();
	prctl(PR_SET_PDEATHSIG, 0);
	become_quiet();
	if (write(ready_fd, "", 1) != 1)
		fsd_log('W', "the command that started the daemon no longer waits for the mount");
	close(ready_fd);
}

/* The daemon's life. `ready_fd` is the pipe to the parent, -1 in the foreground. */
static int run(const struct fsd_options *options, int ready_fd)
{
	char errmsg[FSD_ERRMSG_SIZE] = "";
	int rv;

	prepare_process();
	fsd_bare_use(&fsd_old_files_calls);
	rv = fsd_run_daemon(options, tell_parent, &ready_fd, errmsg);
	if (rv >= 0)
		return rv;
	fsd_complain("%s", errmsg[0] ? errmsg : strerror(-rv));
	if (rv == -ENOMEDIUM && fsd_units_is_set_up(options->mountpoint))
		fsd_complain("'dqlitefs setup' manages this node: to join again, use 'dqlitefs "
			     "setup --join' with another member's invitation instead");
	if (rv == -EUCLEAN && options->starter == FSD_BY_UNIT) /* the import would fail again */
		return FSD_EXIT_USAGE;
	/* The unit does not retry after FSD_EXIT_USAGE. */
	return rv == -ENOKEY && options->starter == FSD_BY_UNIT ? FSD_EXIT_USAGE : FSD_EXIT_FAILED;
}

static int wait_until_ready(pid_t child, int ready_fd)
{
	char byte;
	int status;

	if (read(ready_fd, &byte, 1) == 1)
		return 0;
	if (waitpid(child, &status, 0) == child && WIFEXITED(status) && WEXITSTATUS(status))
		return WEXITSTATUS(status); /* it said why */
	fsd_complain("the daemon died while it started: see its log, or try --foreground");
	return FSD_EXIT_FAILED;
}

/* Prints the verdict for a daemon that wants to reload. Daemons of earlier releases read it, so its form stays. */
static int tell_predecessor(const char *key, const char *value)
{
	json_auto_t *verdict = json_pack("{s:s}", key, value);

	return json_dumpfd(verdict, STDOUT_FILENO, 0) ? FSD_EXIT_FAILED : 0;
}

static int check(const struct fsd_options *options)
{
	static char shown[FSD_ESCAPED_SIZE(FSD_ERRMSG_SIZE)];
	char line[FSD_ERRMSG_SIZE] = "";
	struct rlog_tls_state tls;

	if (options->missing_config) /* a line has said so */
		return FSD_EXIT_FAILED;
	signal(SIGPIPE, SIG_IGN); /* a peer may hang up */
	const int rv = fsd_start_preview(options, &tls, line);

	if (rv == FSD_NEEDS_RESTART)
		return tell_predecessor("needs_restart", line);
	if (rv) {
		fsd_complain("%s", line);
		return FSD_EXIT_FAILED;
	}
	if (fsd_client_check_secrets(options->mountpoint, &tls))
		return FSD_EXIT_FAILED;
	if (fsd_is_successor())
		return tell_predecessor("version", FSD_VERSION);
	fsd_escape(FSD_FOR_PEOPLE, line, shown, sizeof(shown));
	printf("ok: %s\n", shown);
	return fflush(stdout) ? FSD_EXIT_FAILED : 0;
}

static void bind_directories(const char *mountpoint)
{
	char path[PATH_MAX], error[FSD_ERRMSG_SIZE];

	if (!fsd_path_resolve(mountpoint, path) && fsd_bindings_ensure(path, error))
		fsd_complain("%s", error);
}

static int start_node(int argc, char **argv, enum fsd_starter starter)
{
	static struct fsd_options options; /* what it points to stays until the process ends */
	const bool must_mount = starter != FSD_BY_HAND;
	bool only_checks = false;
	int rv, pipe_fds[2];
	pid_t child;

	if (fsd_carried_load()) {
		fsd_complain("DQLITEFS_RELOAD is for the daemon's own use: unset it");
		return FSD_EXIT_USAGE;
	}
	options.starter = starter;
	rv = parse(argc, argv, &options, &only_checks);
	if (rv)
		return rv;
	if (fsd_is_successor() && !only_checks)
		return run(&options, options.foreground ? -1 : IN_BACKGROUND);
	if (only_checks || !options.foreground || options.log)
		options.tell = fsd_complain;
	fsd_tiebreaker_settle_options(&options);
	if (must_mount && options.member.role == FSD_ROLE_TIEBREAKER) {
		fsd_complain("a tiebreaker mounts nothing, so mount(8) and fstab cannot start it: use "
			     "'dqlitefs mount' or the unit dqlitefs@.service");
		return FSD_EXIT_USAGE;
	}
	if (only_checks)
		return check(&options);
	/* A joiner gets its files from the cluster, so a mistyped path hides nothing. A list of nodes may found a cluster. */
	const bool joins = options.member.token.address_count ||
			   (options.member.join[0] && !options.member.join[1]);
	const bool is_made = joins && options.starter == FSD_BY_HAND && !options.is_repeated &&
			     !mkdir(options.mountpoint, 0755); /* the start reports a failure */

	if (options.foreground)
		return run(&options, -1);
	if (pipe2(pipe_fds, O_CLOEXEC) || (child = fork()) < 0) {
		fsd_complain("cannot start the daemon: %s", strerror(errno));
		return FSD_EXIT_FAILED;
	}
	if (!child) {
		close(pipe_fds[0]);
		prctl(PR_SET_PDEATHSIG,
		      SIGTERM); /* until it is ready: who gives up waits no more */
		exit(run(&options, pipe_fds[1]));
	}
	close(pipe_fds[1]);
	rv = wait_until_ready(child, pipe_fds[0]);
	if (!rv)
		bind_directories(options.mountpoint);
	else if (is_made)
		rmdir(options.mountpoint);
	return rv;
}

int fsd_cmd_mount(int argc, char **argv)
{
	return start_node(argc, argv, FSD_BY_HAND);
}

int fsd_mount_for_fstab(int argc, char **argv, enum fsd_starter starter)
{
	return start_node(argc, argv, starter);
}

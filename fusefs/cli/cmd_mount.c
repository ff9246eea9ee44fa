/* dqlitefs mount: reads the options, becomes a daemon, and tells its parent when the directory is
 * mounted.
 *
 * The daemon is forked before anything else is done, so that descriptors, locks and threads are its
 * own from the beginning. Until it is ready it keeps the terminal, for its one line when it fails;
 * the parent waits at a pipe, and goes with the daemon's exit code or, with 0, once it is ready.
 */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>
#include "cli/cli.h"
#include "cli/config.h"
#include "cli/option_value.h"
#include "daemon/daemon.h"
#include "daemon/serve.h"
#include "daemon/start.h"
#include "mount/guard.h"
#include "node/addr.h"
#include "node/list.h"
#include "node/log.h"
#include "node/privileges.h"
#include "node/text.h"

#define TOKEN_FILE_MAX 4096

enum {
	OPT_DATA = 256,
	OPT_LISTEN,
	OPT_ADVERTISE,
	OPT_JOIN,
	OPT_FOREGROUND,
	OPT_MATCH,
	OPT_URING,
	OPT_PASSTHROUGH,
	OPT_IO_URING,
	OPT_COMMIT,
	OPT_ELECTION,
	OPT_TRANSACTION,
	OPT_MAX_FILE,
	OPT_LOG,
	OPT_LOG_SIZE,
	OPT_SCRUB_RATE,
	OPT_READER_LIMIT,
	OPT_LOCAL,
	OPT_FILES,
	OPT_PROTECT,
	OPT_NO_PROTECT,
	OPT_TLS,
	OPT_TLS_ALSO_PLAIN,
	OPT_INSECURE,
	OPT_TOKEN,
	OPT_HTTP,
	OPT_FOLLOW,
	OPT_ROLE,
	OPT_REPLACE,
	OPT_VOTERS,
	OPT_ZONE,
	OPT_CONFIG,
	OPT_XATTRS
};

static const char short_options[] = ":o:";
static const struct option long_options[] = {
	{"data", required_argument, NULL, OPT_DATA},
	{"listen", required_argument, NULL, OPT_LISTEN},
	{"advertise", required_argument, NULL, OPT_ADVERTISE},
	{"join", required_argument, NULL, OPT_JOIN},
	{"foreground", no_argument, NULL, OPT_FOREGROUND},
	{"match", required_argument, NULL, OPT_MATCH},
	{"fuse-uring", required_argument, NULL, OPT_URING},
	{"passthrough", required_argument, NULL, OPT_PASSTHROUGH},
	{"io-uring", required_argument, NULL, OPT_IO_URING},
	{"commit-timeout", required_argument, NULL, OPT_COMMIT},
	{"election-timeout", required_argument, NULL, OPT_ELECTION},
	{"max-transaction", required_argument, NULL, OPT_TRANSACTION},
	{"max-file", required_argument, NULL, OPT_MAX_FILE},
	{"log", required_argument, NULL, OPT_LOG},
	{"log-size", required_argument, NULL, OPT_LOG_SIZE},
	{"scrub-rate", required_argument, NULL, OPT_SCRUB_RATE},
	{"reader-limit", required_argument, NULL, OPT_READER_LIMIT},
	{"local", required_argument, NULL, OPT_LOCAL},
	{"files", required_argument, NULL, OPT_FILES},
	{"protect", no_argument, NULL, OPT_PROTECT},
	{"no-protect", no_argument, NULL, OPT_NO_PROTECT},
	{"xattrs", no_argument, NULL, OPT_XATTRS},
	{"http", required_argument, NULL, OPT_HTTP},
	{"follow-writer", required_argument, NULL, OPT_FOLLOW},
	{"role", required_argument, NULL, OPT_ROLE},
	{"replace-after", required_argument, NULL, OPT_REPLACE},
	{"voters", required_argument, NULL, OPT_VOTERS},
	{"zone", required_argument, NULL, OPT_ZONE},
	{"tls", required_argument, NULL, OPT_TLS},
	{"tls-also-plain", no_argument, NULL, OPT_TLS_ALSO_PLAIN},
	{"insecure", no_argument, NULL, OPT_INSECURE},
	{"token", required_argument, NULL, OPT_TOKEN},
	{"config", required_argument, NULL, OPT_CONFIG},
	{0},
};

const struct option *fsd_mount_options(void)
{
	return long_options;
}

static bool parse_use(const char *option, const char *text, enum fsd_use *out)
{
	static const char *const names[] = {"auto", "on", "off"};

	for (int i = 0; i < 3; i++) {
		if (!strcmp(text, names[i])) {
			*out = (enum fsd_use)i;
			return true;
		}
	}
	fsd_complain("--%s=%s is none of auto, on, off", option, text);
	return false;
}

static bool parse_follow(const char *text, enum fsd_lead *lead)
{
	const int is_on = fsd_option_boolean(text);

	*lead = is_on > 0 ? FSD_LEAD_FOLLOWS : FSD_LEAD_STAYS;
	if (is_on >= 0)
		return true;
	fsd_complain("--follow-writer=%s is none of on, off", text);
	return false;
}

static bool parse_role(const char *text, bool *stands_by)
{
	*stands_by = !strcmp(text, "standby");
	if (*stands_by || !strcmp(text, "voter"))
		return true;
	fsd_complain("--role=%s is none of voter, standby", text);
	return false;
}

static bool parse_voters(const char *text, unsigned *voters)
{
	*voters = fsd_parse_voters(text);
	if (!*voters)
		fsd_complain("--voters=%s is none of 3, 5, 7", text);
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

static bool parse_switch(int option, const char *text, struct fsd_options *o)
{
	if (option == OPT_ROLE)
		return parse_role(text, &o->stands_by);
	if (option == OPT_VOTERS)
		return parse_voters(text, &o->voters);
	if (option == OPT_ZONE)
		return parse_zone(text, &o->zone);
	if (option == OPT_PASSTHROUGH)
		return parse_use("passthrough", text, &o->passthrough);
	if (option == OPT_IO_URING)
		return parse_use("io-uring", text, &o->io_uring);
	return option == OPT_URING ? parse_use("fuse-uring", text, &o->uring)
				   : parse_follow(text, &o->lead);
}

static bool parse_timeout(const char *option, const char *text, uint64_t bare_unit_ms,
			  unsigned *out_ms)
{
	const struct fsd_duration_range range = {
		.bare_unit_ms = bare_unit_ms, .min_ms = 100, .max_ms = FSD_HOUR_MS};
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

static bool parse_advertised(const char *text, struct fsd_options *o)
{
	if (!parse_address("advertise", text, &o->advertise))
		return false;
	if (!fsd_addr_is_dialable(text))
		fsd_complain("--advertise %s is no address that other nodes can dial: give the one "
			     "at which they reach this node",
			     text);
	return fsd_addr_is_dialable(text);
}

static bool parse_own_address(int option, const char *text, struct fsd_options *o)
{
	if (option == OPT_ADVERTISE)
		return parse_advertised(text, o);
	return option == OPT_HTTP ? parse_address("http", text, &o->http)
				  : parse_address("listen", text, &o->listen);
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
		if (!parse_address("join", *list, list))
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
	const int rv = strchr(text, '/')
			       ? -EINVAL
			       : fsd_list_parse(text, FSD_LIST_PATTERNS, list, FSD_MATCH_MAX, &why);

	if (rv == -E2BIG)
		fsd_complain("--%s takes %d patterns", option, FSD_MATCH_MAX);
	else if (rv)
		fsd_complain("--%s '%s': give a file name pattern such as '*.data' (%s)", option,
			     text, why);
	return !rv;
}

static bool parse_files(const char *text, struct fsd_options *o)
{
	static const char *const names[] = {"replicate", "local", "refuse"};

	for (int i = 0; i < 3; i++) {
		if (!strcmp(text, names[i])) {
			o->files = (enum fsd_files)i;
			return true;
		}
	}
	fsd_complain("--files=%s is none of replicate, local, refuse", text);
	return false;
}

/* What is done with files, by their names. */
static bool parse_names(int option, char *text, struct fsd_options *o)
{
	if (option == OPT_FILES)
		return parse_files(text, o);
	return option == OPT_MATCH ? parse_globs("match", text, o->match)
				   : parse_globs("local", text, o->local);
}

/* An option without a value. */
static void take_flag(int option, struct fsd_options *o)
{
	if (option == OPT_FOREGROUND)
		o->foreground = true;
	else if (option == OPT_TLS_ALSO_PLAIN)
		o->tls_also_plain = true;
	else if (option == OPT_INSECURE)
		o->insecure = true;
	else if (option == OPT_XATTRS)
		o->xattrs = true;
	else
		o->protect = option == OPT_PROTECT ? FSD_PROTECT_YES : FSD_PROTECT_NO;
}

static bool parse_a_size(int option, const char *text, struct fsd_options *o)
{
	struct fsd_size_range range = {.min_bytes = 1u << 20, .max_bytes = (uint64_t)1 << 40};

	if (option == OPT_TRANSACTION)
		return fsd_option_size("max-transaction", text, &range, &o->max_transaction_bytes);
	if (option == OPT_MAX_FILE)
		return fsd_option_size("max-file", text, &range, &o->max_file_bytes);
	if (option == OPT_LOG_SIZE) {
		range.min_bytes = 4u << 20;
		return fsd_option_size("log-size", text, &range, &o->log_bytes);
	}
	range.is_rate = range.may_be_zero = true;
	if (!fsd_option_size("scrub-rate", text, &range, &o->scrub_rate))
		return false;
	if (!o->scrub_rate)
		o->scrub_rate = WREP_NEVER;
	return true;
}

/* The first word of `text` that is not in a comment; `text` is cut after it. */
static const char *first_word(char *text)
{
	for (text = fsd_text_trim(text); *text == '#' || *text == ';'; text = fsd_text_trim(text))
		text += strcspn(text, "\n");
	text[strcspn(text, " \t\n")] = '\0';
	return fsd_text_trim(text);
}

/* A token, or the file that one is in: others can read a command line. */
static bool parse_token(char *text, struct rlog_token *out)
{
	char *content = NULL;
	const int rv = strchr(text, '/') ? fsd_text_read_file(text, TOKEN_FILE_MAX, &content) : 0;
	const char *token;
	bool is_token;

	if (rv) {
		fsd_complain("--token %s: %s", text, fsd_text_strerror(rv));
		return false;
	}
	token = content ? first_word(content) : fsd_text_trim(text);
	is_token = rlog_token_parse(token, out);
	if (!is_token)
		fsd_complain("--token: that is none (%zu characters; a token is %d digits of 0-9 and "
			     "a-f): give what 'dqlitefs member token' has printed, or a file with it, "
			     "by a path with a slash",
			     strlen(token), (int)RLOG_TOKEN_TEXT - 1);
	free(content);
	return is_token;
}

/* What one option says of another. */
static bool fit_together(const struct fsd_options *o)
{
	if (o->tls_also_plain && !o->tls) {
		fsd_complain("--tls-also-plain says something of --tls DIR: give that, too");
		return false;
	}
	if (o->insecure && o->tls) {
		fsd_complain("--insecure and --tls are opposites: give one of them");
		return false;
	}
	if (o->advertise && !o->listen) {
		fsd_complain("--advertise says how other nodes reach what --listen HOST:PORT says: "
			     "give that, too");
		return false;
	}
	if (o->token.expires && !o->join[0]) {
		fsd_complain("--token lets a node into a cluster: say which with --join HOST:PORT");
		return false;
	}
	return true;
}

static bool parse_a_timeout(int option, const char *text, struct fsd_options *o)
{
	if (option == OPT_READER_LIMIT)
		return parse_limit("reader-limit", text, &o->reader_limit_ms);
	if (option == OPT_REPLACE)
		return parse_limit("replace-after", text, &o->replace_after_ms);
	if (option == OPT_COMMIT)
		return parse_timeout("commit-timeout", text, FSD_SECOND_MS, &o->commit_timeout_ms);
	return parse_timeout("election-timeout", text, 1, &o->election_timeout_ms);
}

static bool parse_data(const char *text, struct fsd_options *o)
{
	o->data = text;
	if (!text[0])
		fsd_complain("--data is empty: give a directory");
	return text[0];
}

/* False: it is no good, and a line has said so. */
static bool take(int option, char *text, struct fsd_options *o)
{
	switch (option) {
	case OPT_DATA:
		return parse_data(text, o);
	case OPT_LISTEN:
	case OPT_ADVERTISE:
	case OPT_HTTP:
		return parse_own_address(option, text, o);
	case OPT_JOIN:
		return parse_peers(text, o->join);
	case OPT_TLS:
		o->tls = text;
		return true;
	case OPT_TOKEN:
		return parse_token(text, &o->token);
	case OPT_TLS_ALSO_PLAIN:
	case OPT_INSECURE:
	case OPT_FOREGROUND:
	case OPT_PROTECT:
	case OPT_NO_PROTECT:
	case OPT_XATTRS:
		take_flag(option, o);
		return true;
	case OPT_MATCH:
	case OPT_LOCAL:
	case OPT_FILES:
		return parse_names(option, text, o);
	case OPT_URING:
	case OPT_PASSTHROUGH:
	case OPT_IO_URING:
	case OPT_FOLLOW:
	case OPT_ROLE:
	case OPT_VOTERS:
	case OPT_ZONE:
		return parse_switch(option, text, o);
	case OPT_COMMIT:
	case OPT_ELECTION:
	case OPT_READER_LIMIT:
	case OPT_REPLACE:
		return parse_a_timeout(option, text, o);
	case OPT_TRANSACTION:
	case OPT_MAX_FILE:
	case OPT_LOG_SIZE:
	case OPT_SCRUB_RATE:
		return parse_a_size(option, text, o);
	case OPT_LOG:
		o->log = text;
		return true;
	case 'o':
		return add_mount_options(text, &o->mount_options);
	default:
		return false;
	}
}

/* ---- the command line, and a file ---------------------------------------------------------------- */

struct parsed {
	struct fsd_options *options;
	const char *config;
	uint64_t on_command_line, in_file; /* bits of options that were there */
};

/* One for an option and its opposite. */
static uint64_t bit_of(int option)
{
	if (option == OPT_NO_PROTECT)
		option = OPT_PROTECT;
	if (option == OPT_INSECURE)
		option = OPT_TLS;
	return (uint64_t)1 << (option == 'o' ? 0 : option - OPT_DATA + 1);
}

/* The command line counts, whatever the file says of the same. */
static bool take_of_file(void *arg, int option, char *value)
{
	struct parsed *p = arg;
	const uint64_t repeatable =
		bit_of('o') | bit_of(OPT_JOIN) | bit_of(OPT_MATCH) | bit_of(OPT_LOCAL);

	if (option == OPT_CONFIG)
		fsd_complain("a file of options cannot name another one");
	if (option == '?' || option == OPT_CONFIG)
		return false;
	if (p->on_command_line & bit_of(option))
		return true;
	if (p->in_file & bit_of(option) & ~repeatable) {
		fsd_complain("that, or its opposite, stands further up already: take one out");
		return false;
	}
	p->in_file |= bit_of(option);
	return take(option, value, p->options);
}

static bool parse_options(int argc, char **argv, struct fsd_options *o)
{
	struct parsed p = {.options = o};
	const struct fsd_config config = {long_options, short_options, take_of_file, &p};
	int c;

	while ((c = fsd_next_option(argc, argv, short_options, long_options)) != -1) {
		if (c == OPT_CONFIG)
			p.config = optarg;
		else if (!take(c, optarg, o))
			return false;
		p.on_command_line |= bit_of(c);
	}
	return (!p.config || fsd_config_read(&config, p.config)) && fit_together(o);
}

static int parse(int argc, char **argv, struct fsd_options *o)
{
	if (parse_options(argc, argv, o))
		o->mountpoint = fsd_only_argument(argc, argv, "MOUNTPOINT");
	return o->mountpoint ? 0 : FSD_EXIT_USAGE;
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
		fsd_log('W', "cannot go to / error=%s", strerror(errno));
	if (fd < 0)
		return;
	dup2(fd, STDIN_FILENO);
	dup2(fd, STDOUT_FILENO);
	dup2(fd, STDERR_FILENO);
	if (fd > STDERR_FILENO)
		close(fd);
}

/* The daemon's life. `ready_fd` is the pipe to the parent, -1 in the foreground. */
static int run(const struct fsd_options *options, int ready_fd)
{
	char errmsg[FSD_ERRMSG_SIZE] = "";
	struct fsd *fs;
	int control_fd, rv;

	prepare_process();
	fs = fsd_new();
	rv = fs ? fsd_guard_start(&fs->guard, fs->numbers, errmsg) : -ENOMEM;
	if (!rv) {
		rv = fsd_start(fs, options, &control_fd, errmsg);
		if (rv)
			fsd_guard_stop(fs->guard);
	}
	if (rv) {
		fsd_complain("%s", errmsg[0] ? errmsg : strerror(-rv));
		return FSD_EXIT_FAILED;
	}
	if (ready_fd >= 0) {
		prctl(PR_SET_PDEATHSIG, 0);
		become_quiet();
		if (write(ready_fd, "", 1) != 1)
			fsd_log('W', "nobody waits for the mount any more");
		close(ready_fd);
	}
	rv = fsd_serve(fs, control_fd);
	fsd_guard_stop(fs->guard);
	return rv;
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

int fsd_cmd_mount(int argc, char **argv)
{
	struct fsd_options options = {0};
	int rv = parse(argc, argv, &options), pipe_fds[2];
	pid_t child;

	if (rv)
		return rv;
	if (options.foreground && !options.log)
		return run(&options, -1);
	options.tell = fsd_complain;
	if (options.foreground)
		return run(&options, -1);
	if (pipe2(pipe_fds, O_CLOEXEC) || (child = fork()) < 0) {
		fsd_complain("cannot start the daemon: %s", strerror(errno));
		return FSD_EXIT_FAILED;
	}
	if (!child) {
		close(pipe_fds[0]);
		setsid();
		prctl(PR_SET_PDEATHSIG,
		      SIGTERM); /* until it is ready: who gives up waits no more */
		exit(run(&options, pipe_fds[1]));
	}
	close(pipe_fds[1]);
	return wait_until_ready(child, pipe_fds[0]);
}

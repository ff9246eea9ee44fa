/* Prints a status for people: what the node reports, and then its conditions. It judges nothing. */
#include <string.h>
#include <time.h>
#include "base/instance.h"
#include "base/json.h"
#include "cli/status.h"
#include "client/health.h"
#include "client/members.h"
#include "conditions/holders.h"
#include "conditions/takeover.h"

/* ---- delegations -------------------------------------------------------------------------------- */

static void print_waits(json_t *db)
{
	json_t *d = json_object_get(db, "delegation"), *node;
	char name[FSD_SHOWN_SIZE], text[FSD_SHOWN_SIZE];
	size_t i;

	fsd_client_text(db, "name", name);
	if (fsd_number_at(d, "waits_ms"))
		printf("writes   an application on this node has waited %" PRIu64
		       " ms to write %s: %s\n",
		       fsd_number_at(d, "waits_ms"), name, fsd_client_text(d, "waits_for", text));
	else if (fsd_flag_at(d, "recalled"))
		printf("writes   another node waits for %s, which this node is writing\n", name);
	json_array_foreach(json_object_get(d, "waiting"), i, node)
	{
		if (json_is_string(node))
			printf("writes   %s waits for %s\n",
			       fsd_shown(json_string_value(node), text), name);
	}
}

/* Prints the node's delegations, and a line for each database that a writer waits for. */
static void print_delegations(json_t *status)
{
	json_t *all = json_object_get(status, "delegations"), *db;
	size_t i;

	if (!fsd_flag_at(all, "on"))
		return;
	printf("writes   by delegation: this node holds %" PRIu64 ", and has received %" PRIu64
	       "\n",
	       fsd_number_at(all, "held"), fsd_number_at(all, "grants"));
	if (fsd_flag_at(all, "recovering"))
		printf("writes   no delegation moves until all members have reported what they hold\n");
	json_array_foreach(json_object_get(status, "databases"), i, db) print_waits(db);
}

/* Prints which node holds the database's delegation, at the end of its row. */
static void print_holder(json_t *db)
{
	json_t *d = json_object_get(db, "delegation");
	char holder[FSD_SHOWN_SIZE];

	if (json_is_string(json_object_get(d, "holder")))
		printf(" delegated to %s", fsd_client_text(d, "holder", holder));
}

/* ---- archives ----------------------------------------------------------------------------------- */

/* The entry of "archives" or "archivers" with the directory of `other`, or NULL. */
static json_t *same_directory(json_t *list, json_t *other)
{
	json_t *entry;
	size_t i;

	json_array_foreach(list, i, entry)
	{
		if (json_equal(json_object_get(entry, "directory"),
			       json_object_get(other, "directory")))
			return entry;
	}
	return NULL;
}

/* Prints one of this node's archives. `archiver` is what the cluster knows of that directory, or NULL. */
static void print_archive(json_t *status, json_t *archive, json_t *archiver)
{
	const uint64_t lag = fsd_number_at(archive, "lag_seconds");
	const uint64_t unsent = fsd_number_at(archive, "unsent_files");
	char text[FSD_SHOWN_SIZE];

	printf("archive  %s: ", fsd_client_text(archive, "directory", text));
	if (!fsd_flag_at(archive, "running"))
		printf("STOPPED, ");
	if (fsd_flag_at(archive, "damaged"))
		printf("DAMAGED, the last commits cannot be restored");
	else if (fsd_number_at(archive, "until"))
		printf("complete until %" PRIu64 " s ago, log index %" PRIu64, lag,
		       fsd_number_at(archive, "index"));
	else
		printf("nothing can be restored yet");
	if (unsent)
		printf("; %" PRIu64 " file%s to upload", unsent, unsent == 1 ? "" : "s");
	putchar('\n');
	if (!fsd_flag_at(archive, "running") && fsd_text_at(archive, "problem")[0])
		printf("         %s\n", fsd_client_text(archive, "problem", text));
	if (fsd_flag_at(archive, "running"))
		return;
	if (json_is_string(json_object_get(archiver, "address")))
		printf("         another archiver runs on %s\n",
		       FSD_MEMBER_SHOWN(status, archiver));
}

static void print_archiver(json_t *status, json_t *archiver)
{
	char text[FSD_SHOWN_SIZE];

	printf("archive  %s: ", fsd_client_text(archiver, "directory", text));
	if (fsd_says_at(archiver, "state", "running"))
		printf("its archiver runs on %s\n", FSD_MEMBER_SHOWN(status, archiver));
	else if (fsd_says_at(archiver, "state", "failing"))
		printf("FAILING or behind: run 'dqlitefs status' on %s\n",
		       FSD_MEMBER_SHOWN(status, archiver));
	else if (fsd_says_at(archiver, "state", "stopped"))
		puts("STOPPED, its archiver runs on no connected node");
	else
		puts("this node has not heard of its archiver yet");
}

/* Prints each archive once. This node's own record goes first: on another machine, the same path may be another disk. */
static void print_archives(json_t *status)
{
	json_t *own = json_object_get(status, "archives"), *entry;
	json_t *expected = json_object_get(status, "archivers");
	size_t i;

	json_array_foreach(own, i, entry)
	{
		print_archive(status, entry, same_directory(expected, entry));
	}
	json_array_foreach(expected, i, entry)
	{
		json_t *archive = same_directory(own, entry);

		/* For an ordinary user, all directories look the same. */
		if (!archive ||
		    (fsd_flag_at(archive, "running") && fsd_says_at(entry, "state", "stopped")))
			print_archiver(status, entry);
	}
}

/* ---- the node ----------------------------------------------------------------------------------- */

static void print_format(json_t *format)
{
	printf("format   reads level %" PRIu64 ", the log needs %" PRIu64,
	       fsd_number_at(format, "reads"), fsd_number_at(format, "needed"));
	if (fsd_number_at(format, "held"))
		printf("; HELD at level %" PRIu64 " until 'dqlitefs upgrade finalize'",
		       fsd_number_at(format, "held"));
	else if (json_is_integer(json_object_get(format, "all_read")))
		printf(", all members read %" PRIu64, fsd_number_at(format, "all_read"));
	printf("\n");
}

static void print_tls(json_t *tls)
{
	time_t expires = (time_t)fsd_number_at(tls, "expires");
	char until[32];

	if (!json_is_object(tls))
		return;
	strftime(until, sizeof(until), "%Y-%m-%d", gmtime(&expires));
	printf("tls      on, this node's certificate is valid until %s\n", until);
}

static void print_reads(json_t *reads)
{
	char text[FSD_SHOWN_SIZE];
	json_t *node;
	size_t i;

	if (fsd_flag_at(reads, "fresh"))
		printf("reads    fresh\n");
	else if (fsd_says_at(reads, "mode", "strict"))
		printf("reads    wait on this node, which is stale: %s\n",
		       fsd_client_text(reads, "stale_because", text));
	else
		printf("reads    may be stale on this node: %s\n",
		       fsd_client_text(reads, "stale_because", text));
	if (fsd_number_at(reads, "stale_periods") > 1)
		printf("reads    stale %" PRIu64 " times since the mount, for %.1f s in all\n",
		       fsd_number_at(reads, "stale_periods"),
		       (double)fsd_number_at(reads, "stale_ms") / 1000);
	json_array_foreach(json_object_get(reads, "late_nodes"), i, node)
		printf("reads    node %.16s is stale: it does not confirm this node's commits\n",
		       json_is_string(node) ? json_string_value(node) : "?");
}

static void print_waiting_reads(json_t *waiting)
{
	char name[FSD_SHOWN_SIZE], call[FSD_SHOWN_SIZE];

	FSD_EACH(read, waiting)
		printf("waits    process %" PRIu64
		       " (%s): its %s has waited %.1f s for this node to be fresh\n",
		       fsd_number_at(read, "pid"), fsd_client_text(read, "name", name),
		       fsd_client_text(read, "call", call),
		       (double)fsd_number_at(read, "waited_ms") / 1000);
}

static void print_hints(json_t *locks)
{
	char text[FSD_SHOWN_SIZE];
	json_t *item;
	size_t i;

	json_array_foreach(json_object_get(locks, "hints"), i, item)
	{
		if (fsd_number_at(item, "pid"))
			printf("hint     process %" PRIu64, fsd_number_at(item, "pid"));
		else
			printf("hint     a process");
		if (json_string_length(json_object_get(item, "name")))
			printf(" (%s)", fsd_client_text(item, "name", text));
		printf(" at %s", fsd_client_text(item, "file", text));
		printf(" %s\n", fsd_client_text(item, "text", text));
	}
}

static void print_mode(json_t *status)
{
	if (fsd_says_at(status, "mode", "single"))
		printf("mode     single: only the leader writes%s\n",
		       fsd_says_at(status, "locks.mode", "cluster")
			       ? ", and locks hold on all nodes (--locks=cluster)"
			       : "");
	else if (fsd_says_at(status, "mode", "all"))
		printf("mode     all: every node writes\n");
	else /* a daemon of release 0.10.0 */
		printf("mode     any: every node writes, but most locks hold on one node\n");
}

static void print_follow(json_t *follow)
{
	char text[FSD_SHOWN_SIZE];

	if (!fsd_flag_at(follow, "on"))
		return;
	if (fsd_number_at(follow, "pinned_ms"))
		printf("follow   'dqlitefs transfer' has pinned leadership for another %" PRIu64
		       " s\n",
		       (fsd_number_at(follow, "pinned_ms") + 999) / 1000);
	if (fsd_number_at(follow, "waits_ms"))
		printf("follow   an application on this node has waited %" PRIu64
		       " ms to write: %s\n",
		       fsd_number_at(follow, "waits_ms"),
		       fsd_client_text(follow, "waits_for", text));
}

static void print_network(json_t *network)
{
	if (fsd_number_at(network, "secrets") > 1)
		printf("secret   TLS with %" PRIu64 " secrets: a rotation is in progress\n",
		       fsd_number_at(network, "secrets"));
	else if (fsd_number_at(network, "secrets"))
		printf("secret   TLS with the cluster's secret\n");
	if (fsd_number_at(network, "secrets") && fsd_flag_at(network, "also_plain"))
		printf("secret   this node also accepts plain TCP\n");
}

static void print_setup(json_t *status)
{
	json_t *config = json_object_get(status, "config"), *fingerprint;
	json_t *fingerprints = fsd_at(status, "network.secret_fingerprints");
	char shown[FSD_SHOWN_SIZE];
	size_t i;

	json_array_foreach(json_array_size(fingerprints) > 1 ? fingerprints : NULL, i, fingerprint)
	{
		if (json_is_string(fingerprint))
			printf("secret   fingerprint %s%s\n",
			       fsd_shown(json_string_value(fingerprint), shown),
			       i + 1 == json_array_size(fingerprints) ? ", the newest" : "");
	}
	if (json_is_string(json_object_get(config, "file")))
		printf("config   %s\n", fsd_client_text(config, "file", shown));
}

static void print_fetch(json_t *fetch)
{
	const uint64_t of_files = fsd_number_at(fetch, "of_files");

	printf("fetch    ");
	if (of_files) /* the leader has said what there is */
		printf("%" PRIu64 " of %" PRIu64 " files, ", fsd_number_at(fetch, "files"),
		       of_files);
	printf("%" PRIu64 " MiB compared, %" PRIu64 " MiB transferred\n",
	       fsd_number_at(fetch, "compared_bytes") >> 20,
	       fsd_number_at(fetch, "fetched_bytes") >> 20);
}

/* Prints which kernel interfaces the node uses. */
static void print_paths(json_t *paths)
{
	char shm[FSD_SHOWN_SIZE], fuse[FSD_SHOWN_SIZE], log[FSD_SHOWN_SIZE];

	if (json_is_null(json_object_get(paths, "fuse"))) /* a tiebreaker */
		printf("paths    log by %s\n", fsd_client_text(paths, "log", log));
	else
		printf("paths    -shm %s, FUSE over %s, log by %s, %slock tracepoint\n",
		       fsd_client_text(paths, "shm", shm), fsd_client_text(paths, "fuse", fuse),
		       fsd_client_text(paths, "log", log),
		       fsd_flag_at(paths, "lock_tracepoint") ? "" : "no ");
}

static void print_tiebreaker(json_t *status)
{
	printf("mode     tiebreaker: votes and stores all files, but has no mount\n");
}

/* Prints how applications read, write and lock on this node. */
static void print_access(json_t *status)
{
	print_mode(status);
	print_follow(json_object_get(status, "follow_writer"));
	print_delegations(status);
	print_reads(json_object_get(status, "reads"));
	print_waiting_reads(json_object_get(status, "waiting_reads"));
	print_hints(json_object_get(status, "locks"));
}

static void print_node(json_t *status)
{
	json_t *leader = json_object_get(status, "leader"), *log = json_object_get(status, "log");
	json_t *damage = json_object_get(status, "damage");
	char a[FSD_SHOWN_SIZE], b[FSD_SHOWN_SIZE];

	printf("node     %s at %s\n", fsd_client_text(status, "node", a),
	       FSD_MEMBER_SHOWN(status, status));
	print_tls(json_object_get(status, "tls"));
	print_network(json_object_get(status, "network"));
	print_setup(status);
	printf("role     %s in term %" PRIu64 "\n", fsd_client_text(status, "role", a),
	       fsd_number_at(status, "term"));
	if (json_is_object(leader))
		printf("leader   %s at %s\n", fsd_client_text(leader, "node", a),
		       FSD_MEMBER_SHOWN(status, leader));
	else
		printf("leader   none known\n");
	fsd_status_print_split(status);
	printf("log      committed %" PRIu64 ", applied %" PRIu64 ", kept from %" PRIu64
	       ", size %" PRIu64 " MiB\n",
	       fsd_number_at(status, "commit_index"), fsd_number_at(status, "applied_index"),
	       fsd_number_at(log, "first_index"), fsd_number_at(log, "bytes") >> 20);
	if (fsd_number_at(status, "voters_wanted"))
		printf("voters   %" PRIu64 " are configured; further nodes have no vote\n",
		       fsd_number_at(status, "voters_wanted"));
	if (fsd_flag_at(status, "tiebreaker"))
		print_tiebreaker(status);
	else
		print_access(status);
	printf("daemon   version %s, pid %" PRIu64 "\n",
	       fsd_client_text(status, "program_version", a), fsd_number_at(status, "pid"));
	print_format(json_object_get(status, "format"));
	print_paths(json_object_get(status, "paths"));
	print_archives(status);
	printf("state    %s\n", fsd_client_text(status, "state", a));
	if (json_is_string(json_object_get(status, "waits")))
		printf("waits    opens wait: %s\n", fsd_client_text(status, "waits", b));
	if (!strcmp(a, "fetching"))
		print_fetch(json_object_get(status, "fetch"));
	if (fsd_number_at(damage, "found")) {
		time_t at = (time_t)fsd_number_at(damage, "last_at");
		char when[32];

		strftime(when, sizeof(when), "%Y-%m-%dT%H:%M:%SZ", gmtime(&at));
		printf("damage   found %" PRIu64 " time%s, last at %s: %s\n",
		       fsd_number_at(damage, "found"),
		       fsd_number_at(damage, "found") == 1 ? "" : "s", when,
		       fsd_client_text(damage, "last", a));
	}
}

static void print_lock_holders(json_t *status)
{
	char shown[FSD_SHOWN_SIZE];

	FSD_EACH(holder, fsd_at(status, "lock_holders")) {
		json_auto_t *line = json_pack("{s:o?}", "text", fsd_holder_text(status, holder));

		printf("lock     %s%s\n", fsd_client_text(line, "text", shown),
		       fsd_flag_at(holder, "blocks") ? ", and blocks others" : "");
	}
}

static void print_restarts(json_t *processes)
{
	char name[FSD_SHOWN_SIZE];

	FSD_EACH(process, processes)
		printf("restart  %" PRIu64 " (%s): still uses a previous mount\n",
		       fsd_number_at(process, "pid"), fsd_client_text(process, "name", name));
}

static void print_revoked(json_t *revoked)
{
	json_t *processes = json_object_get(revoked, "processes"), *process;
	const uint64_t count = fsd_number_at(revoked, "count");
	const uint64_t unnamed = fsd_number_at(revoked, "unnamed_files");
	char name[FSD_SHOWN_SIZE];
	size_t i;

	json_array_foreach(processes, i, process)
	{
		if (fsd_says_at(process, "holds", "revoked"))
			printf("revoked  %" PRIu64 " (%s): %s revoked file handles\n",
			       fsd_number_at(process, "pid"),
			       fsd_client_text(process, "name", name),
			       fsd_flag_at(process, "in_use") ? "keeps using" : "holds");
		else if (fsd_says_at(process, "holds", "removed"))
			printf("revoked  %" PRIu64 " (%s): holds a removed database\n",
			       fsd_number_at(process, "pid"),
			       fsd_client_text(process, "name", name));
	}
	if (count > json_array_size(processes))
		printf("revoked  processes that are not listed hold revoked file handles or a "
		       "previous mount: %" PRIu64 "\n",
		       count - json_array_size(processes));
	if (unnamed)
		printf("revoked  files that are open in processes that the daemon cannot see: "
		       "%" PRIu64 "\n",
		       unnamed);
}

static void print_databases(json_t *status)
{
	json_t *list = json_object_get(status, "databases"), *db;
	json_t *files = json_object_get(status, "files");
	char name[FSD_SHOWN_SIZE], checksum[FSD_SHOWN_SIZE], mode[FSD_SHOWN_SIZE];
	size_t i;

	if (fsd_number_at(files, "count"))
		printf("\n%" PRIu64 " regular file%s, %" PRIu64 " KiB\n",
		       fsd_number_at(files, "count"), fsd_number_at(files, "count") == 1 ? "" : "s",
		       (fsd_number_at(files, "bytes") + 1023) >> 10);
	if (!fsd_says_at(status, "state", "serving")) {
		puts("\nthe list of databases is incomplete until this node has caught up");
		if (!json_array_size(list))
			return;
	}
	if (!json_array_size(list)) {
		printf(json_object_get(status, "withheld") ? "\nno databases that you may read\n"
							   : "\nno databases yet\n");
		return;
	}
	printf("\n%-24s %10s  %-16s %9s %10s  %s\n", "DATABASE", "VERSION", "CHECKSUM", "PAGE SIZE",
	       "PAGES", "MODE");
	json_array_foreach(list, i, db)
	{
		printf("%-24s %10" PRIu64 "  %-16s %9" PRIu64 " %10" PRIu64 "  %s%s%s",
		       fsd_client_text(db, "name", name), fsd_number_at(db, "version"),
		       fsd_client_text(db, "checksum", checksum), fsd_number_at(db, "page_size"),
		       fsd_number_at(db, "pages"), fsd_client_text(db, "mode", mode),
		       fsd_flag_at(db, "damaged") ? " DAMAGED" : "",
		       fsd_flag_at(db, "uncommitted") ? " UNCOMMITTED" : "");
		if (json_is_string(fsd_at(db, "repair")) && !fsd_flag_at(db, "damaged"))
			printf(" REPAIR %s", fsd_client_text(db, "repair", mode));
		if (fsd_number_at(db, "behind"))
			printf(" BEHIND by %" PRIu64, fsd_number_at(db, "behind"));
		if (fsd_number_at(db, "long_wal_bytes"))
			printf(" LONG -WAL of %" PRIu64 " MiB",
			       fsd_number_at(db, "long_wal_bytes") >> 20);
		if (json_string_length(json_object_get(db, "held_by")))
			printf(" held by %s", fsd_client_text(db, "held_by", mode));
		print_holder(db);
		putchar('\n');
		if (json_is_string(json_object_get(db, "encryption_refused")))
			printf("  REFUSED a commit: %s\n",
			       fsd_client_text(db, "encryption_refused", name));
	}
}

/* Prints when the application last ran on the machine. */
static void print_last_run(const json_t *machine)
{
	char age[FSD_QUANTITY_SIZE];

	if (fsd_number_at(machine, "last_ran"))
		printf("; last ran there %s ago",
		       fsd_age_text(fsd_number_at(machine, "last_ran"), age));
	else if (fsd_flag_at(machine, "never_ran"))
		printf("; never ran there");
	else if (machine)
		printf("; no run there is recorded");
}

static void print_tour(json_t *tour, const char *mountpoint)
{
	char text[FSD_SHOWN_SIZE];

	if (!tour)
		return;
	if (fsd_flag_at(tour, "under_way"))
		printf("tour     under way");
	else if (fsd_number_at(tour, "last.at"))
		printf("tour     %s %s ago", fsd_flag_at(tour, "last.passed") ? "passed" : "failed",
		       fsd_age_text(fsd_number_at(tour, "last.at"), text));
	else
		printf("tour     none yet ('dqlitefs drill %s --all' tries every server)",
		       fsd_shown(FSD_DIRECTORY_WORD(mountpoint), text));
	if (!fsd_flag_at(tour, "under_way") && fsd_says_at(tour, "last.name", "stays"))
		printf(", but the URL's name did NOT follow the application");
	if (fsd_text_at(tour, "schedule")[0])
		printf("; scheduled for %s", fsd_client_text(tour, "schedule", text));
	putchar('\n');
}

static void print_url(json_t *url)
{
	char host[FSD_SHOWN_SIZE], age[FSD_SHOWN_SIZE], cause[FSD_SHOWN_SIZE];

	if (!json_is_object(url))
		return;
	printf("url      %s ", fsd_client_text(url, "host", host));
	if (fsd_says_at(url, "state", "not-checked"))
		printf("is not checked, because it has never answered a standby");
	else
		printf("%s %s ago%s", fsd_says_at(url, "state", "answers") ? "answered" : "failed",
		       fsd_age_text(fsd_number_at(url, "at"), age),
		       fsd_flag_at(url, "by_name")
			       ? ""
			       : " at the floating address; its name is not checked");
	printf(fsd_string_at(url, "cause") ? " (%s)\n" : "\n",
	       fsd_client_text(url, "cause", cause));
}

static void print_application(json_t *status, const char *mountpoint)
{
	const json_t *nodes = json_object_get(status, "application");
	char state[FSD_SHOWN_SIZE], text[FSD_SHOWN_SIZE];

	if (json_is_null(json_object_get(status, "application_state")))
		return; /* forgotten */
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		json_t *node = json_array_get(nodes, i);
		const uint64_t failures = fsd_number_at(node, "failures");

		printf("app      %s on %s", fsd_client_text(node, "state", state),
		       FSD_MEMBER_SHOWN(status, node));
		if (failures)
			printf("; %" PRIu64 " %s: %s", failures,
			       failures == 1 ? "failure" : "failures, the last",
			       fsd_client_text(node, "last_failure", text));
		else if (json_is_string(json_object_get(node, "last_failure")))
			printf(": %s", fsd_client_text(node, "last_failure", text));
		if (!fsd_says_at(node, "state", "running"))
			print_last_run(fsd_entry_about(fsd_at(status, "tour.machines"), node));
		putchar('\n');
	}
	print_url(fsd_at(status, "url"));
	print_tour(fsd_at(status, "tour"), mountpoint);
}

/* Prints "failover ready", or names the standbys that could not take over. One is enough, but "ready" would contradict the rest. */
static void print_readiness(const json_t *status)
{
	size_t count = 0;

	FSD_EACH(member, fsd_at(status, "members"))
		if (!fsd_is_same_node(member, fsd_at(status, "leader")) &&
		    !fsd_flag_at(member, "tiebreaker") && fsd_says_at(member, "role", "voter") &&
		    fsd_takeover_obstacle(status, member, FSD_TAKEOVER_FAILOVER).why)
			printf("%s%s", count++ ? " or " : "failover possible, but not to ",
			       FSD_MEMBER_SHOWN(status, member));
	puts(count ? "" : "failover ready");
}

static void print_conditions(json_t *status)
{
	char text[FSD_SHOWN_SIZE];

	if (fsd_flag_at(status, "failover_ready"))
		print_readiness(status);
	else if (json_is_false(fsd_at(status, "failover_ready")))
		printf("failover NOT READY: %s\n",
		       fsd_condition_line(status, fsd_conditions_blocker(status), text));
	else if (fsd_text_at(status, "application_state")[0])
		puts("failover unknown");
	printf("health   %s\n", fsd_client_text(status, "verdict", text));
	FSD_EACH(entry, fsd_at(status, "conditions"))
		fsd_condition_print(status, entry);
	if (fsd_text_at(status, "unknown_because")[0])
		printf("UNKNOWN  %s\n", fsd_client_text(status, "unknown_because", text));
	FSD_EACH(entry, fsd_at(status, "notices"))
		fsd_condition_print(status, entry);
}

void fsd_status_print(json_t *status, const char *mountpoint)
{
	if (!json_object_get(status, "members")) { /* a partial status may have nothing else */
		print_conditions(status);
		return;
	}
	print_node(status);
	print_lock_holders(status);
	print_application(status, mountpoint);
	print_restarts(json_object_get(status, "restart"));
	print_revoked(json_object_get(status, "revoked"));
	print_conditions(status);
	putchar('\n');
	fsd_print_members(status);
	if (fsd_flag_at(status, "partial"))
		puts("\nthe databases cannot be listed while the node is stuck");
	else
		print_databases(status);
}

/* The keys of setup's record (setup/base/plan.h), and so its options: one row for each.
 *
 * A row has the key, its name in JSON and on the command line, the option's parser in cli/cmd_setup.c, and up to five traits.
 * The plan is printed in the order of the rows. Invitations and configuration files follow it too, so moving a row rewrites them.
 */
#ifndef FUSEFS_BASE_SETUP_KEYS_H
#define FUSEFS_BASE_SETUP_KEYS_H

enum fsd_key_trait {
	/* Each key has one of these scopes. */
	FSD_KEY_CLUSTER = 1 << 0, /* shared: what the cluster is */
	FSD_KEY_COMMON =
		1 << 1, /* shared: an option that may change (daemon/app/shared_options.h) */
	FSD_KEY_CARRIED = 1 << 2,  /* shared: setup's own notes */
	FSD_KEY_LOCAL = 1 << 3,	   /* a setting of this machine */
	FSD_KEY_PENDING = 1 << 4,  /* what a run has yet to do */
	FSD_KEY_PROGRESS = 1 << 5, /* what it has done */
	/* The value. */
	FSD_KEY_VALUE = 1 << 6,	   /* an option that needs one */
	FSD_KEY_OR_EMPTY = 1 << 7, /* an option that an empty one removes */
	FSD_KEY_LINES = 1 << 8,	 /* a list with a line for each item; the option may be repeated */
	FSD_KEY_COMMAS = 1 << 9, /* such a list with commas */
	FSD_KEY_FIXED = 1 << 10, /* only an undo changes it; a list may change its items */
	FSD_KEY_COMMAND = 1 << 11, /* a shell command that root runs */
	/* The printed plan has it always, except on a tiebreaker, or only with --verbose. */
	FSD_KEY_SHOWN = 1 << 12,
	FSD_KEY_SERVERS = 1 << 13,
	FSD_KEY_DETAIL = 1 << 14,
	/* Groups. An empty --health or --archive removes its whole group. */
	FSD_KEY_APPLICATION = 1 << 15,
	FSD_KEY_ENDPOINT = 1 << 16,
	FSD_KEY_OF_HEALTH = 1 << 17,
	FSD_KEY_OF_ARCHIVE = 1 << 18,

	FSD_KEY_NONE = 0,
	FSD_KEY_ANY = -1,
	FSD_KEY_OPTION = FSD_KEY_VALUE | FSD_KEY_OR_EMPTY,
	FSD_KEY_AGREED = FSD_KEY_CLUSTER | FSD_KEY_COMMON,
	FSD_KEY_SHARED = FSD_KEY_AGREED | FSD_KEY_CARRIED, /* what an invitation holds */
};

/* The traits of a row as one mask. */
#define FSD_KEY_TRAITS(...) FSD_KEY_FIVE(__VA_ARGS__, NONE, NONE, NONE, NONE, NONE)
#define FSD_KEY_FIVE(a, b, c, d, e, ...) \
	(FSD_KEY_##a | FSD_KEY_##b | FSD_KEY_##c | FSD_KEY_##d | FSD_KEY_##e)

// clang-format off
#define FSD_SETUP_KEYS(ROW) \
	/* The machines that this run has yet to set up, with commas between, and their --data. */ \
	ROW(MACHINE, "machine", machines, PENDING, OR_EMPTY, COMMAS, DETAIL) \
	ROW(TIEBREAKER, "tiebreaker", machines, PENDING, VALUE, COMMAS, DETAIL) \
	ROW(THEIR_DATA, "their-data", NULL, PENDING) \
	ROW(NO_DRILL, "no-drill", as_it_is, PENDING, VALUE) \
	/* Set until new shared options work here: setup/survey/revision.h. */ \
	ROW(APPLYING, "applying", NULL, PENDING) \
	/* The members that this machine has joined; none on the first machine. */ \
	ROW(JOIN, "join", NULL, PROGRESS, SHOWN) \
	ROW(LISTEN, "listen", as_it_is, LOCAL, VALUE, SHOWN, ENDPOINT) \
	ROW(ADVERTISE, "advertise", as_it_is, LOCAL, OR_EMPTY, SHOWN, ENDPOINT) \
	ROW(HTTP, "http", as_it_is, LOCAL, OR_EMPTY, SHOWN, ENDPOINT) \
	ROW(DATA, "data", path, LOCAL, VALUE, FIXED) \
	ROW(ROLE, "role", role, LOCAL, VALUE, FIXED) \
	/* map-user=CLUSTER:LOCAL, or map-group. */ \
	ROW(ID_MAP, "id-map", NULL, LOCAL, LINES) \
	/* The mount options that keep the directories' protections: setup/data/hardening.h. */ \
	ROW(HARDENING, "hardening", NULL, LOCAL, LINES, SHOWN) \
	/* A random ID; the first machine's mount point; the typed paths that cross a symbolic link. */ \
	ROW(ID, "id", NULL, CLUSTER) \
	ROW(DIRECTORY, "directory", NULL, CLUSTER) \
	ROW(LINK, "link", NULL, CLUSTER, LINES) \
	ROW(SERVICE, "service", as_it_is, CLUSTER, VALUE, LINES, FIXED, APPLICATION) \
	ROW(CONTAINER, "container", as_it_is, CLUSTER, VALUE, LINES, FIXED, APPLICATION) \
	ROW(COMPOSE, "compose", project, CLUSTER, VALUE, FIXED, APPLICATION) \
	ROW(ENGINE, "engine", engine, CLUSTER, VALUE, FIXED) \
	/* supervise/base/traits.h as NAME=VALUE; the application's numeric user; supervise/systemd/accounts.h. */ \
	ROW(TRAITS, "traits", NULL, CLUSTER, LINES) \
	ROW(USER, "user", NULL, CLUSTER) \
	ROW(OWNERS, "owners", NULL, CLUSTER, LINES) \
	ROW(MODE, "mode", mode, CLUSTER, VALUE, FIXED, SHOWN) \
	ROW(ELECTION_TIMEOUT, "election-timeout", milliseconds, COMMON, VALUE, SHOWN) \
	ROW(HEALTH, "health", as_it_is, COMMON, OR_EMPTY, SERVERS, COMMAND, OF_HEALTH) \
	ROW(HEALTH_INTERVAL, "health-interval", seconds, COMMON, OR_EMPTY, SERVERS, OF_HEALTH) \
	ROW(HEALTH_TIMEOUT, "health-timeout", seconds, COMMON, OR_EMPTY, SERVERS, OF_HEALTH) \
	ROW(HEALTH_RETRIES, "health-retries", count, COMMON, OR_EMPTY, SERVERS, OF_HEALTH) \
	ROW(HEALTH_START_PERIOD, "health-start-period", seconds_or_zero, COMMON, OR_EMPTY, SERVERS, OF_HEALTH) \
	ROW(FAILOVER_AFTER, "failover-after", count, COMMON, VALUE) \
	ROW(ADDRESS, "address", addresses, COMMON, OR_EMPTY, COMMAS, SERVERS) \
	ROW(CLAIM, "claim", as_it_is, COMMON, OR_EMPTY, SERVERS, COMMAND) \
	ROW(ARCHIVE, "archive", path, COMMON, OR_EMPTY, SERVERS, OF_ARCHIVE) \
	ROW(ARCHIVE_COMMAND, "archive-command", as_it_is, COMMON, OR_EMPTY, SERVERS, COMMAND, OF_ARCHIVE) \
	ROW(ARCHIVE_LIST, "archive-list", as_it_is, COMMON, OR_EMPTY, SERVERS, COMMAND, OF_ARCHIVE) \
	ROW(ARCHIVE_DELETE, "archive-delete", as_it_is, COMMON, OR_EMPTY, SERVERS, COMMAND, OF_ARCHIVE) \
	ROW(ARCHIVE_KEEP, "archive-keep", days, COMMON, OR_EMPTY, SERVERS, OF_ARCHIVE) \
	ROW(NOTIFY, "notify", as_it_is, COMMON, OR_EMPTY, SHOWN, COMMAND) \
	ROW(DRILL, "drill", as_it_is, COMMON, OR_EMPTY, SERVERS) \
	ROW(URL, "url", url, COMMON, OR_EMPTY, SERVERS) \
	/* The bound directories, without the mount point; the paths and volumes that stay local. */ \
	ROW(DIRECTORIES, "directories", path, COMMON, VALUE, LINES) \
	ROW(LEAVE, "leave", path_or_volume, COMMON, VALUE, LINES) \
	ROW(MOUNT_OPTION, "mount-option", mount_option, COMMON, OR_EMPTY, LINES, SHOWN) \
	/* setup/survey/revision.h; how ssh reaches the members: setup/remote_machines.h. */ \
	ROW(REVISION, "changed", NULL, CARRIED) \
	ROW(MACHINES, "machines", NULL, CARRIED) \
	/* The SELinux label that a new server gives its mount. */ \
	ROW(LABEL, "label", NULL, CARRIED) \
	/* The databases outside of the cluster: setup/survey/closed_databases.h. */ \
	ROW(DATABASES, "databases", NULL, PROGRESS, LINES) \
	ROW(STAGE, "stage", NULL, PROGRESS) \
	/* Before setup, the application ran; or the machine had left a cluster, and still held it. */ \
	ROW(WAS_RUNNING, "was-running", NULL, PROGRESS) \
	ROW(WAS_RETIRED, "was-retired", NULL, PROGRESS) \
	/* The application ran on the mount when it was added to a setup without one. */ \
	ROW(RAN_ON_MOUNT, "ran-on-mount", NULL, PROGRESS) \
	/* Where the directory's files are, or are about to be; where an undo collects the plain files. */ \
	ROW(ORIGINAL, "original", NULL, PROGRESS) \
	ROW(EXPORT, "export", NULL, PROGRESS) \
	/* The undo takes the original directories as its exports. */ \
	ROW(UNCHANGED, "unchanged", NULL, PROGRESS) \
	/* The bound directories that have moved, their ORIGINAL, and those imported from here. */ \
	ROW(BOUND, "bound", NULL, PROGRESS, LINES) \
	ROW(ASIDE, "aside", NULL, PROGRESS, LINES) \
	ROW(IMPORTED, "imported", NULL, PROGRESS, LINES) \
	/* Set while setup keeps the cluster in maintenance. */ \
	ROW(PAUSED, "paused", NULL, PROGRESS) \
	/* The units that setup has stopped for a restart of the node. */ \
	ROW(STOPPED, "stopped-units", NULL, PROGRESS, LINES) \
	/* When the timer got its schedule, and the longest time between two tours; in seconds. */ \
	ROW(DRILL_SINCE, "drill-since", NULL, PROGRESS) \
	ROW(DRILL_WITHIN, "drill-within", NULL, PROGRESS) \
	/* The archive's directory, if it had no files before setup. */ \
	ROW(BEGUN_ARCHIVE, "begun-archive", NULL, PROGRESS) \
	/* What each unit was last started with: the archive, and the checksum of its configuration. */ \
	ROW(ARCHIVED, "archived", NULL, PROGRESS) \
	ROW(NODE_SUM, "node-checksum", NULL, PROGRESS) \
	ROW(RUN_SUM, "run-checksum", NULL, PROGRESS) \
	ROW(ADDRESS_SUM, "address-checksum", NULL, PROGRESS) \
	ROW(ARCHIVE_SUM, "archive-checksum", NULL, PROGRESS) \
	ROW(DRILL_SUM, "drill-checksum", NULL, PROGRESS) \
	ROW(NOTIFY_SUM, "notify-checksum", NULL, PROGRESS)
// clang-format on

#endif

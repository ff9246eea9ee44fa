/* What setup builds on a machine, and how far it has come: a set of named texts.
 *
 * The machine's record, /etc/dqlitefs/setup/INSTANCE.json, holds all of them as one JSON object. An invitation holds the shared
 * ones. A reader ignores names that it does not know.
 */
#ifndef FUSEFS_SETUP_PLAN_H
#define FUSEFS_SETUP_PLAN_H

#include <jansson.h>
#include <stdbool.h>

enum fsd_plan_key {
	/* Shared by all machines. */
	FSD_PLAN_ID,	    /* random; tells two clusters apart */
	FSD_PLAN_DIRECTORY, /* the first machine's mount point */
	FSD_PLAN_LINK,	    /* the typed paths that lead over a symbolic link; a line for each */
	FSD_PLAN_SERVICE,   /* a line for each, as in the next: members.h */
	FSD_PLAN_CONTAINER,
	FSD_PLAN_COMPOSE,
	FSD_PLAN_ENGINE,
	FSD_PLAN_TRAITS, /* supervise/traits.h, as NAME=VALUE; a line for each */
	FSD_PLAN_USER,	 /* the application's numeric user ID */
	FSD_PLAN_OWNERS, /* supervise/accounts.h */
	FSD_PLAN_MODE,
	FSD_PLAN_ELECTION_TIMEOUT, /* not set: the default of `mount` */
	FSD_PLAN_HEALTH,
	FSD_PLAN_HEALTH_INTERVAL,
	FSD_PLAN_HEALTH_TIMEOUT,
	FSD_PLAN_HEALTH_RETRIES,
	FSD_PLAN_HEALTH_START_PERIOD,
	FSD_PLAN_FAILOVER_AFTER,
	FSD_PLAN_ADDRESS,
	FSD_PLAN_ARCHIVE,
	FSD_PLAN_ARCHIVE_COMMAND,
	FSD_PLAN_ARCHIVE_LIST,
	FSD_PLAN_ARCHIVE_DELETE,
	FSD_PLAN_ARCHIVE_KEEP,
	FSD_PLAN_NOTIFY,
	FSD_PLAN_DIRECTORIES,  /* the bound ones, which excludes the mount point; a line for each */
	FSD_PLAN_LEAVE,	       /* paths and volumes that stay on each machine; a line for each */
	FSD_PLAN_MOUNT_OPTION, /* NAME=VALUE; a line for each */
	FSD_PLAN_REVISION,     /* of these options: revision.h */
	FSD_PLAN_MACHINES,     /* how ssh reaches the members: others.h */
	/* Of this machine. */
	FSD_PLAN_LISTEN,
	FSD_PLAN_ADVERTISE,
	FSD_PLAN_HTTP,
	FSD_PLAN_DATA,
	FSD_PLAN_ROLE,
	FSD_PLAN_COMMIT_INTERVAL, /* not shared, because release 0.6.0 lacks that mount option */
	FSD_PLAN_ID_MAP,	  /* map-user=CLUSTER:LOCAL, or map-group; a line for each */
	FSD_PLAN_JOIN,		  /* the members that it has joined; none on the first machine */
	FSD_PLAN_DATABASES,	  /* outside of the cluster: closed_databases.h; a line for each */
	/* Progress. */
	FSD_PLAN_STAGE,
	FSD_PLAN_MACHINE, /* the servers that are yet to be set up from here, with commas between */
	FSD_PLAN_TIEBREAKER,  /* the same for tiebreakers */
	FSD_PLAN_THEIR_DATA,  /* the --data for both lists; each machine follows its own links */
	FSD_PLAN_APPLYING,    /* set until new shared options work here: revision.h */
	FSD_PLAN_WAS_RUNNING, /* set if the application ran before setup */
	FSD_PLAN_WAS_RETIRED, /* set if the machine had left an earlier cluster, and still held it */
	FSD_PLAN_ORIGINAL,    /* where the directory's files are, or are about to be */
	FSD_PLAN_EXPORT,      /* where the undo collects the plain files */
	FSD_PLAN_BOUND,	      /* the directories and left folders whose move is complete; lines */
	FSD_PLAN_ASIDE,	      /* as ORIGINAL, for the bound directories; lines */
	FSD_PLAN_IMPORTED,    /* the bound directories whose data has come from here; lines */
	FSD_PLAN_PAUSED,      /* set while setup keeps the cluster in maintenance */
	FSD_PLAN_ARCHIVED,    /* the directory that the archiver was last started with */
	/* For each unit, the checksum of the configuration with which it was last started. */
	FSD_PLAN_NODE_SUM,
	FSD_PLAN_RUN_SUM,
	FSD_PLAN_ADDRESS_SUM,
	FSD_PLAN_ARCHIVE_SUM,
	FSD_PLAN_NOTIFY_SUM,
	FSD_PLAN_KEYS,
	FSD_PLAN_SHARED = FSD_PLAN_LISTEN, /* the number of shared keys */
	FSD_PLAN_CHANGEABLE =
		FSD_PLAN_ELECTION_TIMEOUT, /* the first shared option that may change */
};

struct fsd_plan {
	const char *of[FSD_PLAN_KEYS]; /* NULL: not set. The texts last as long as the process. */
};

/* The key's name in JSON, which is also that of its option. */
const char *fsd_plan_name(enum fsd_plan_key key);

/* Is `key` set to `text`? NULL stands for not set. */
bool fsd_plan_says(const struct fsd_plan *plan, enum fsd_plan_key key, const char *text);

/* Can `text` be printed as it is, and stand in one line of a file? Control characters and invalid UTF-8 cannot. */
bool fsd_plan_is_text(const char *text);

/* The first `count` keys as a new object. */
json_t *fsd_plan_json(const struct fsd_plan *plan, unsigned count);

/* The reverse. Returns false if a value is no such text, or the ID or the absolute directory is missing. */
bool fsd_plan_of_json(const json_t *object, unsigned count, struct fsd_plan *out);

#endif

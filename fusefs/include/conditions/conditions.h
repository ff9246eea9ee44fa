/* The conditions: all that can be wrong with a node or its cluster, as one pure function of the node's status.
 *
 * table.c has a row for each. Every view only filters and prints the list. An entry is
 *
 *   {"name": "disk-low", "severity": "warning", "scope": "node", "node": ID or null, "address": TEXT or null,
 *    "machine": TEXT or null, "since": UNIX_SECONDS or null, "message": CLAUSE, "remedy": CLAUSE, "command": TEXT or null,
 *    "blocks_failover": BOOL, "disables_node": BOOL}
 *
 * "node" is the member that it is about. `application-down` also has "machines": prospects.h.
 * Nothing here waits, prints or reads a clock. [any thread]
 */
#ifndef FUSEFS_CONDITIONS_CONDITIONS_H
#define FUSEFS_CONDITIONS_CONDITIONS_H

#include <jansson.h>

/* The exit codes of `status --check`. */
enum fsd_health {
	FSD_HEALTHY = 0,
	/* 1 and 2 are those of every command: no answer, not understood */
	FSD_NO_LEADER = 3,
	FSD_NOT_READY = 4,
	FSD_REMOVED = 5,
	FSD_DAMAGED = 6,
	FSD_BEHIND = 7,
	FSD_EXPIRES = 8,
	FSD_CANNOT_OPEN = 9,
	FSD_STUCK = 10,
	FSD_AT_RISK = 11,
	FSD_REVOKED = 12,
	FSD_APPLICATION_DOWN = 13,
};

/* Each check includes those before it. */
enum fsd_check { FSD_CHECK_NODE, FSD_CHECK_CLUSTER, FSD_CHECK_APPLICATION, FSD_CHECK_STRICT };

enum fsd_scope {
	FSD_OF_NODE,	/* a node finds it in itself, and tells the other members */
	FSD_OF_CLUSTER, /* every node finds it in its own status */
};

/* A notice fails no check and changes no verdict, so its entry is in a list of its own, and no other member hears of it. */
enum fsd_severity { FSD_WARNING, FSD_CRITICAL, FSD_NOTICE };

enum fsd_effect {
	FSD_SPARES_FAILOVER,
	FSD_DISABLES_NODE, /* its node cannot take over, which blocks a failover if no other node can */
	FSD_BLOCKS_FAILOVER,
};

struct fsd_inquiry;

struct fsd_condition {
	const char *name; /* stable */
	void (*find)(
		struct fsd_inquiry *q); /* NULL: no status can show it, and a notifier finds it */
	enum fsd_scope scope;
	enum fsd_severity severity;
	enum fsd_effect effect;
	/* `check` and the wider ones exit with `code`; for the scope FSD_OF_NODE, only on that node. 0: only the strict check fails. */
	enum fsd_check check;
	enum fsd_health code;
	bool warns_every_check; /* even the narrowest mentions it */
	bool is_consequence;	/* other conditions, such as the absence of any machine, cause it */
	bool is_private; /* the message may name a file or a process, so other members get the summary */
	const char *same_problem_as;  /* or NULL: a row that the notifiers treat as one with this */
	const char *summary, *remedy; /* the remedy may have the placeholders of a command */
	/* Or NULL. {dir} stands for FSD_DIRECTORY_WORD(), {mountpoint} for the mount point itself, @{instance} for the instance of
	 * its units, and {node} for the member's ID. The whole command may be {start}, {restart}, {reload}, {remount} or
	 * {log}: starts.h. */
	const char *command;
};

/* Ends with a row without a name. */
extern const struct fsd_condition fsd_conditions[];

/* The row with that name, or NULL. */
const struct fsd_condition *fsd_condition_named(const char *name);

/* The row of an entry. NULL: the entry comes from a later release. */
const struct fsd_condition *fsd_condition_row(const json_t *entry);

/* Sets "conditions" (worst first), "notices", "verdict", "unknown_because", "url" and "failover_ready" in `status`, which may be brief, partial,
 * redacted, or of the previous release. An entry keeps the "since" that it had in `status`. */
void fsd_conditions_judge(json_t *status, const char *mountpoint);

/* The first entry of a judged status with that name, about the member with the ID `node` unless that is NULL; or NULL. */
json_t *fsd_conditions_find(const json_t *status, const char *name, const char *node);

/* Is the entry about the node whose status this is? */
bool fsd_condition_is_own(const json_t *status, const json_t *entry);

/* Has this node's disk enough bytes but few inodes? It then stores commits, even with "disk_full". */
bool fsd_lacks_only_inodes(const json_t *status);

/* These take an element of a status' "databases". They tell whether its repair is under way, waits for a member, or has failed
 * for a reason of this node. */
bool fsd_repair_runs(const json_t *database);
bool fsd_repair_waits(const json_t *database);
bool fsd_repair_has_failed(const json_t *database);

struct fsd_voters {
	size_t members, tiebreakers; /* voters or not */
	size_t count, needed, healthy, healthy_servers;
};

/* How many of that many voters a commit or an election needs. */
static inline unsigned fsd_majority_of(size_t voters)
{
	return (unsigned)voters / 2 + 1;
}

/* A voter is healthy if it is connected, and the status' "quorum" has nothing against it. */
struct fsd_voters fsd_voters_of(const json_t *status);

/* The topic of the facts in which a node tells its own conditions: {NAME: {"critical": BOOL, "age": SECONDS, "message": TEXT}}.
 * Without a message, the summary applies. */
#define FSD_CONDITIONS_TOPIC "conditions"

#endif

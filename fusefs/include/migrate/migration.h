/* Brings the data directory of a stopped node from an older format level to RLOG_FORMAT_OLDEST.
 *
 * A migrated node cannot follow a leader at a lower level, and cannot return to a release that reads less. So only the
 * operator migrates a member of a cluster. A node without other members and without a hold migrates itself when it starts.
 *
 * `data` is an absolute path. The functions return 0, or -errno with one line in `errmsg`. [any thread that may wait]
 */
#ifndef FUSEFS_MIGRATE_MIGRATION_H
#define FUSEFS_MIGRATE_MIGRATION_H

#include "base/identity.h"
#include "base/log.h"

struct fsd_migration {
	/* ---- set by the caller ---- */
	const char *data;
	struct fsd_identity *identity; /* as it was read from there */
	int state_fd;
	void (*warn)(void *arg, const char *line); /* gets what the operator has to look at */
	void *arg;
	/* ---- set by fsd_migration_plan() ---- */
	unsigned level;		/* that the Raft log needs */
	unsigned held;		/* 0: no hold */
	bool is_alone;		/* the newest membership in the log has this node only */
	bool has_remote_member; /* it has an address that is not a loopback one */
};

/* Reads the whole Raft log and the policy, and changes nothing. Refuses damage, a newer level, and another node's log. */
int fsd_migration_plan(struct fsd_migration *m, char errmsg[FSD_ERRMSG_SIZE]);

/* Carries the plan out, while the caller holds the directory's lock. After an error or a crash, plan and run it again. */
int fsd_migration_run(const struct fsd_migration *m, char errmsg[FSD_ERRMSG_SIZE]);

/* Does the Raft log need less than RLOG_FORMAT_OLDEST? False also if it cannot be read, which its next reader reports. */
bool fsd_migration_is_due(const char *data);

/* Refuses a directory whose migration is due, and names the command. */
int fsd_migration_require(const char *data, char errmsg[FSD_ERRMSG_SIZE]);

/* The same, but accepts a node that may migrate itself. It may be called while that node runs. */
int fsd_migration_check_start(const char *data, struct fsd_identity *identity,
			      char errmsg[FSD_ERRMSG_SIZE]);

#endif

/* The readings: one snapshot of the node's values. readings.c takes it, and status.c and metrics.c render it.
 *
 * To trace a metric, find its name in metrics.c, its field here, and the call that fills the field in readings.c. The values are
 * read one after the other, under no common lock.
 */
#ifndef FUSEFS_MONITOR_READINGS_H
#define FUSEFS_MONITOR_READINGS_H

#include <jansson.h>
#include "core/catch_up.h"
#include "mount/mount.h"
#include "reads.h"
#include "tls.h"

struct fsd_trouble {
	unsigned stuck_seconds;	    /* 0: no request is stuck */
	unsigned disk_hung_seconds; /* 0: the disk answers */
	int open_error; /* 0, or the positive errno with which `name` cannot be opened */
	char name[WREP_PATH_MAX + 1];
};

/* The size and the free space of the data directory's file system. */
struct fsd_space {
	uint64_t size_bytes; /* 0: unknown */
	uint64_t free_bytes;
	uint64_t inodes;      /* 0: no limit */
	uint64_t free_inodes; /* for programs, so without the reserve */
	bool is_low;
};

/* The writers that this node keeps waiting: daemon/wish.h. */
struct fsd_wish_state {
	unsigned waits_ms;     /* how long a writer has waited; 0: none waits */
	const char *waits_for; /* why, if one waits */
};

/* This node's handovers to the node that commits most, as daemon/follow.c counts them. */
struct fsd_follow_state {
	uint64_t given, last_node;
	unsigned last_ms;   /* how long writes paused */
	unsigned pinned_ms; /* the remaining time */
};

/* What the cluster expects to run, and what does. expected.c judges it. */
struct fsd_expected {
	bool is_informed; /* this node would have heard of whatever runs */
	/* From the daemon, as the status has them. */
	json_t *application, *maintenance, *archivers;
	bool is_application_expected;
	/* The verdict. */
	const char *application_state; /* NULL: there is no application */
	bool is_down;
	unsigned down_seconds;
};

struct fsd_readings {
	/* What to read. Listing needs the lock of each database, which a stuck request may hold. Asking waits for peers. */
	bool is_for_status, lists_databases, asks_members;
	bool may_be_partial; /* leave out what waits for a hung disk or a stuck request */
	enum fsd_omission {
		FSD_OMITS_NOTHING,
		FSD_OMITS_DATABASES,
		FSD_OMITS_MOST, /* all but `raft` and `trouble` */
	} omission;

	struct rlog_status raft;
	struct rlog_tls_state tls;
	struct rlog_tls_expiry expiry;				    /* only with certificates */
	const struct rlog_delays *commit_delays, *log_write_delays; /* these keep counting */
	struct wrep_health health;
	struct wrep_reads_status reads;
	struct wrep_delegation_counts delegations;
	bool is_delegating, is_listed, is_troubled;
	struct wrep_db_status *databases;
	size_t database_count;
	struct wrep_files_status files;
	struct fsd_trouble trouble; /* found by vitals.c */
	struct fsd_space space;
	struct fsd_expected expected;
	json_t *archives;			    /* reported by the archivers: archives.c */
	json_t *missed_commits;			    /* missed.h */
	bool leads, can_write;			    /* only for the status */
	char opens_wait_for[FSD_OPENS_REASON_SIZE]; /* the same; or empty */

	/* The daemon's part. */
	struct fsd_wish_state wish;
	struct fsd_follow_state follow;
	json_t *revoked; /* the last search of daemon/revoked.c for holders of revoked handles */
	/* The rest is only for the status. */
	bool is_drained, is_config_empty;
	const char *config, *missing_config; /* or NULL */
	const char *lost_own_file;	     /* or NULL: daemon/own_files.h */
	json_t *paths, *locks, *facts;
	json_t *starts;	  /* daemon/starts.h */
	json_t *machines; /* the names of each of `raft.members`: daemon/machine_names.h */
	json_t *tour;	  /* as the status has it: daemon/app/tours.h */
	struct {
		bool is_disk_full, is_drained;
		char zone[FSD_ZONE_SIZE];
	} replies[RLOG_MEMBERS_MAX]; /* of raft.members, if they were asked */
};

#endif

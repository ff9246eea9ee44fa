/* From options to a running mount. */
#ifndef FUSEFS_DAEMON_START_H
#define FUSEFS_DAEMON_START_H

#include <jansson.h>
#include "base/identity.h"
#include "base/starter.h"
#include "mount/kernel.h"
#include "token.h"

struct fsd;

#define FSD_MATCH_MAX 64
#define FSD_PEERS_MAX 32

/* The bare mount point (bare.h). */
enum fsd_protect { FSD_PROTECT_LASTING, FSD_PROTECT_YES, FSD_PROTECT_NO };

/* What becomes of files that are no databases. */
enum fsd_files { FSD_FILES_REPLICATE, FSD_FILES_LOCAL, FSD_FILES_REFUSE };

/* --role. Not given: a voter, unless the data directory holds a tiebreaker. */
enum fsd_role { FSD_ROLE_UNSET, FSD_ROLE_VOTER, FSD_ROLE_STANDBY, FSD_ROLE_TIEBREAKER };

/* How the node takes part in its cluster. */
struct fsd_member_options {
	const char *listen;		     /* NULL: not given */
	const char *advertise;		     /* the address that other nodes dial; NULL: `listen` */
	const char *join[FSD_PEERS_MAX + 1]; /* NULL-terminated */
	struct rlog_token token;	     /* `ticket.expires` 0: none */
	enum fsd_role role;
	uint64_t replace_after_ms; /* 0: the default; WREP_NEVER */
	const char *zone;	   /* NULL: it is not known */
	unsigned voters;	   /* of a cluster that this node founds; 0: all members vote */
};

/* How its connections to other nodes are protected (encryption.h). */
struct fsd_encryption_options {
	const char *tls;    /* the directory of the certificates, or NULL */
	const char *secret; /* the file with the cluster's secret, or NULL */
	bool tls_also_plain;
	bool insecure; /* the operator accepts plain TCP between machines */
};

/* What is passed on to walrepl. */
struct fsd_replica_options {
	const char *match[FSD_MATCH_MAX + 1]; /* NULL-terminated */
	const char *local[FSD_MATCH_MAX + 1]; /* the same */
	enum fsd_files files;
	bool eventual_reads, strict_reads;
	uint64_t log_bytes, scrub_rate, scrub_period_ms, reader_limit_ms; /* 0: walrepl's default */
	unsigned commit_interval_ms;					  /* the same */
	uint64_t max_transaction_bytes, max_file_bytes;			  /* 0: walrepl's default */
};

/* What is passed on to raftlog. */
struct fsd_raft_options {
	enum fsd_use io_uring;	    /* for the Raft log and the network */
	enum fsd_use compress;	    /* messages to other nodes */
	unsigned commit_timeout_ms; /* 0: raftlog's default */
};

struct fsd_options {
	/* the mount */
	const char *mountpoint;
	const char *mount_options; /* NULL: not given */
	uint64_t name_cache_ms;	   /* WREP_NEVER: off */
	enum fsd_protect protect;
	enum fsd_use uring;	  /* FUSE requests over io_uring */
	enum fsd_use passthrough; /* for -shm files */

	/* the daemon */
	const char *data, *log; /* NULL: not given */
	const char *http;	/* HOST:PORT, or NULL */
	bool foreground;
	bool starts_empty;	   /* also where the data directory's disk seems to be missing */
	json_t *shared;		   /* the given ones among the values of base/mode_values.h */
	bool terminates_revoked;   /* --revoked=terminate */
	uint64_t revoked_grace_ms; /* between SIGTERM and SIGKILL; 0: no SIGTERM */
	/* The configuration file that was read, and an optional one that is missing; NULL: none. */
	const char *config, *missing_config;
	bool is_config_empty; /* neither that file nor anything else has given an option */
	enum fsd_starter starter;
	bool is_of_setup; /* `setup` has a record of the mount point */
	/* The words of the command line that a bare mount repeats, without the address (last_mount.h). */
	json_t *lasting;
	json_t *words;	       /* the whole command line, from "mount" on */
	bool is_address_typed; /* the command line has --listen or --advertise */
	bool is_repeated;      /* the options are those of the mount point's last mount */
	/* Tells the user who typed the command; NULL: the daemon log does. */
	void (*tell)(const char *format, ...);

	struct fsd_member_options member;
	struct fsd_encryption_options encryption;
	struct fsd_replica_options replica;
	struct fsd_raft_options raft;
};

/* Starts the node: checks everything, creates what is missing, and mounts. 0: fsd_serve() may run, with `*control_fd`.
 * Otherwise -errno with one line that names the remedy: nothing is mounted, and a failed check has changed nothing on disk. */
int fsd_start(struct fsd *fs, const struct fsd_options *options, int *control_fd,
	      char errmsg[FSD_ERRMSG_SIZE]);

/* As fsd_start(), in the successor of a reload (base/carry.h). After a failure the process must end at once. */
int fsd_start_again(struct fsd *fs, const struct fsd_options *options, int *control_fd,
		    char errmsg[FSD_ERRMSG_SIZE]);

/* The error of a reload that only a new mount could achieve. */
#define FSD_NEEDS_RESTART (-EREMCHG)

/* Those checks of a start that can run beside the node: no lock and no port is taken, and nothing changes. 0 with
 * what a start would do in `line` and its secrets in `tls`, or -errno with the cause and the remedy in `line`. */
struct rlog_tls_state;
int fsd_start_preview(const struct fsd_options *options, struct rlog_tls_state *tls,
		      char line[FSD_ERRMSG_SIZE]);

#endif

/* The rooms of a mount (mount/mount.h) are made, and ended. */
#ifndef FUSEFS_DAEMON_H
#define FUSEFS_DAEMON_H

#include "base/starter.h"
#include "daemon/mode_choice.h"
#include "monitor/monitor.h"

/* The part of a mount that only this folder knows: the node as a member of its cluster. */
struct fsd_daemon {
	/* Set before the threads start. */
	const char *config, *missing_config; /* as in struct fsd_options */
	bool is_config_empty, is_of_setup;   /* the same */
	enum fsd_starter starter;
	char log_path[2 * PATH_MAX]; /* of the daemon log; empty: standard error */
	const struct fsd_options *options;
	int state_fd, lock_fd;
	int http_fd; /* listens for --http; or -1 */
	unsigned election_timeout_ms;
	struct fsd_mode_choice mode;
	struct fsd_identity identity;
	struct rlog_tls *tls;	  /* or NULL */
	char zone[FSD_ZONE_SIZE]; /* which may fail as one; empty: not known */

	_Atomic bool stands_by; /* it can lead only while it votes in the place of another one */
	_Atomic bool drained;	/* it neither leads nor asks for the lead, if another one can */
	_Atomic bool unmounted; /* nor when nobody sees its mount any more (umount -l) */
	_Atomic uint64_t leaves_until_ms; /* by rlog_clock_ms(): leaving.h */

	struct fsd_revoked *revoked;
	struct fsd_host *host;
	struct fsd_wish *wish;
	struct fsd_follow *follow;
	struct fsd_questions *questions;
	struct fsd_events *events;
	struct fsd_monitor monitor;
};

/* With all its rooms. NULL: out of memory. It lives as long as the process. */
struct fsd *fsd_new(void);

/* Stops the threads that go through the mount, while the session still serves. [main thread] */
void fsd_end_errands(struct fsd *fs);

/* End the session, and what goes through the mount. The stop has been asked for. [main thread] */
void fsd_end_session(struct fsd *fs);

#endif

/* Monitoring: the status, the metrics, the HTTP routes and the events. readings.h says where each value comes from.
 *
 * A json_t result is a new reference, or NULL when out of memory. docs/reference/formats.md lists the keys. Unless a comment
 * names a thread, any thread may call.
 */
#ifndef FUSEFS_MONITOR_MONITOR_H
#define FUSEFS_MONITOR_MONITOR_H

#include "base/log.h"
#include "monitor/events.h"
#include "monitor/readings.h"

struct fsd_monitor {
	/* The daemon sets these before fsd_monitor_init(). */
	struct fsd *fs;
	struct fsd_events *events;
	const struct fsd_identity *identity;
	const _Atomic bool *unmounted;
	void (*read_daemon)(struct fsd *fs, struct fsd_readings *r); /* fills the daemon's part */
	/* Fills the daemon's part; `is_informed` is set. Must not wait. */
	void (*read_expected)(struct fsd *fs, const struct rlog_status *status,
			      struct fsd_expected *e);
	bool (*is_revoked_in_use)(struct fsd *fs);	   /* for /readyz: must not wait */
	const char *(*why_leaving)(const struct fsd *fs);  /* the same; a line, or NULL */
	json_t *(*quorum)(struct fsd *fs, uint64_t index); /* for /quorum: waits for the peers */

	/* private */
	struct rlog_tls *tls;
	int state_fd;
	struct fsd_watch *watch;
	struct fsd_vitals *vitals;
	struct fsd_expectations *expectations;
	struct fsd_history *history;
	struct fsd_http *http;
	_Atomic bool serves; /* false: the node is starting */
};

/* Allocates the monitor's parts. Call it before any other thread exists. False: out of memory. */
bool fsd_monitor_init(struct fsd_monitor *m);
/* Start and stop the tasks that watch the node. `tls` may be NULL. `state_fd` is DATA/.dqlitefs. [main thread] */
void fsd_monitor_start(struct fsd_monitor *m, struct rlog_tls *tls, int state_fd);
void fsd_monitor_stop(struct fsd_monitor *m);

/* Notes a change of the node's view of the cluster. [raftlog's thread] */
void fsd_monitor_viewed(struct fsd_monitor *m, const struct rlog_view *view);
/* Notes that the node is about to hand leadership over. `why` is a constant for the event, or NULL if that has failed. */
void fsd_monitor_gives(struct fsd_monitor *m, const char *why);
/* Fills `out`, and returns whether there is any trouble. Waits for no lock that a request can hold. */
bool fsd_monitor_trouble(const struct fsd_monitor *m, struct fsd_trouble *out);

/* Listens at `address`, and reports that the node is starting until fsd_http_note_serving(). Returns 0, or -errno with one
 * line. `*listen_fd` is a socket that listens there already, or -1; the server's socket is left in it, and fsd_http_stop() closes
 * that. Without a start, the stop does nothing. [main thread] */
int fsd_http_start(struct fsd_monitor *m, const char *address, int *listen_fd,
		   char errmsg[FSD_ERRMSG_SIZE]);
void fsd_http_note_serving(struct fsd_monitor *m);
void fsd_http_stop(struct fsd_monitor *m);
/* Would /readyz/reads pass? It needs no server, but fsd_monitor_start(). */
bool fsd_http_is_ready(const struct fsd_monitor *m);

/* The path by which the daemon was started, where an upgrade puts the next program. */
const char *fsd_installed_path(void);

/* Answers the request "status". May wait for a peer. */
json_t *fsd_status_answer(const struct fsd_monitor *m, const json_t *request);
/* The status without the databases, but with all conditions. Waits for no peer, and only until a hang is noticed. */
json_t *fsd_status_brief(const struct fsd_monitor *m);
/* Parts of the status: "leader", and one of the "members". */
json_t *fsd_status_leader(const struct rlog_status *status);
json_t *fsd_status_member(const struct rlog_member *m);

/* Answers an archiver's report with {} or {"error": ...}. `is_expected`: the cluster lists its directory. */
json_t *fsd_archives_report(int state_fd, const json_t *request, bool is_expected);
/* Stops watching that archive. Answers with {} or {"error": ...}; an unknown one is an error, unless `may_be_unknown`. */
json_t *fsd_archives_forget(int state_fd, const json_t *directory, bool may_be_unknown);

struct fsd_user {
	uid_t uid;
	gid_t gid;
	gid_t *groups; /* supplementary */
	size_t group_count;
	bool sees_no_file; /* whatever the modes in the mount allow */
};

/* The user for a client without an identity. That user owns nothing, and may see only what every user of this machine may. */
struct fsd_user fsd_anybody(const struct fsd_monitor *m);

/* Edits the answer to "status" in place, and adds the key "withheld". Drops every top-level key and every topic of facts that
 * redact.c does not list. `named` is a database whose name the user gave, so that its directories need not be listable; or NULL. */
void fsd_redact_status(const struct fsd *fs, const struct fsd_user *user, const char *named,
		       json_t *status);

/* Edits the answer to "events" (events.h) in place. Withholds the text of every kind that redact.c does not list. */
void fsd_redact_events(const struct fsd *fs, const struct fsd_user *user, json_t *answer);

#endif

/* The command line's side: from a mount point to its daemon. */
#ifndef COMMANDS_CLIENT_CLIENT_H
#define COMMANDS_CLIENT_CLIENT_H

#include <jansson.h>
#include <stdint.h>
#include "base/json.h"
#include "base/values.h"
#include "client/cli.h"
#include "mount/mountinfo.h"

/* The previous release. The commands work with no older daemon, and run no older program through ssh.
 *
 * The status of an older daemon counts as no answer, because it would look sound for lack of fields. Its other answers pass, so that
 * `umount` can stop it. */
#define FSD_PREVIOUS_VERSION "0.10.0"

/* For a command that would take a missing status for a stopped node. True after a line: the daemon of `data` is too old. */
bool fsd_client_refuses_old_daemon(const char *data);

/* The dqlitefs mount at `mountpoint`, which may be dead. `path` (PATH_MAX bytes) gets its absolute
 * name. 0; else a line on stderr and -errno, also where a signal has stopped its daemon. */
int fsd_client_find(const char *mountpoint, char *path, struct fsd_mountinfo *out);

/* As fsd_client_find(). `advice` ends the line if no such mount is there; with NULL it says how to make or find one. */
int fsd_client_find_or(const char *mountpoint, const char *advice, char *path,
		       struct fsd_mountinfo *out);

/* Returns `found`, a result of fsd_client_find(). Adds a line if that found no mount, but the command's `other` path is one.
 * The line has no command to copy, because the user may have meant the opposite one, such as `restore` for `backup`. */
int fsd_client_hint_at_order(int found, const char *other);

/* As fsd_client_find(), for a command that needs no mount. It also finds a running tiebreaker, by its mount point or by its data
 * directory. Then only `mountpoint` and `source` are set in `out`. */
int fsd_client_find_node(const char *mountpoint, char *path, struct fsd_mountinfo *out);

/* Is `path` (absolute, resolved) no mount, but the name of a tiebreaker, running or not? Sets `out` as above. Prints nothing. */
bool fsd_client_names_tiebreaker(const char *path, struct fsd_mountinfo *out);

/* As fsd_client_names_tiebreaker() for a `path` that is no mount, also for a user who may not look into the data directory. */
bool fsd_client_seems_tiebreaker(const char *path);

/* Is this result of fsd_client_find_node() a tiebreaker? */
static inline bool fsd_client_is_tiebreaker(const struct fsd_mountinfo *node)
{
	return !node->fstype[0];
}

/* Send a request, which is consumed, to the daemon that serves `data`. Its answer, or NULL after a
 * line on stderr; an answer that is an error is printed, too. */
json_t *fsd_client_call(const char *data, json_t *request);

/* As fsd_client_call(), but prints nothing. NULL if there is no answer. */
json_t *fsd_client_ask(const char *data, json_t *request);

/* From now on, this thread's calls of fsd_client_ask() for `data` share one connection. That saves the daemon a thread for each. */
void fsd_client_keep_connection(const char *data);

/* Sends the request and consumes it. Returns a connection that becomes readable when the daemon answers or ends; or -errno. */
int fsd_client_begin(const char *data, json_t *request);

/* The request for a status without "databases", "files" and "flocks", whose cost does not grow with those. */
json_t *fsd_client_brief_status(void);
/* The request for whether the node serves and leads, also in maintenance. */
json_t *fsd_client_role(void);

/* This node's ID, for fsd_client_is_unreplicated(). "-" if the daemon does not answer. Returns `out`. */
const char *fsd_client_node(const char *data, char out[FSD_SHOWN_SIZE]);

/* Does the daemon say that no replicated file or link has this path? A name does not tell: a replicated file can have that of a
 * local file. False also if it does not answer. Prints nothing. */
bool fsd_client_is_unreplicated(const char *data, const char *node, const char *path);
/* Does the daemon say that this is a replicated regular file? A header does not tell: part of a database has one too. 1, 0, or
 * -ENOTCONN if it does not answer. Prints nothing. */
int fsd_client_is_regular(const char *data, const char *node, const char *path);

/* Returns `answer`, which may be NULL. If it is an error, prints it, releases it and returns NULL. */
json_t *fsd_client_unless_error(json_t *answer);

/* Sends and consumes a request, and then `size` bytes, if the daemon agrees. Returns the connection, on which the second answer
 * comes without a time limit, as for a call on the mount; or -1. */
int fsd_client_upload(const char *data, json_t *request, const void *bytes, size_t size);
/* Reads that answer, and closes the connection, which may be -1. NULL: there is none. */
json_t *fsd_client_collect(int connection);

/* Connects to the daemon of `data` for struct wrep_feed. Prints nothing. A descriptor, or -errno. */
int fsd_client_feed(const char *data);

/* The daemon's process ID in this PID namespace. 0: it has none here; -errno. */
pid_t fsd_client_pid(const char *data);

/* Is the control socket missing? The data directory was removed beneath its daemon, or this is another container. */
bool fsd_client_is_cut_off(const char *data);

/* Does that node know of a leader, and leave all writes to it? Prints nothing. */
bool fsd_client_follows_without_writing(const struct fsd_mountinfo *mount);

/* Why the node no longer gets the cluster's commits, as a constant; NULL if it does, as far as is known. */
const char *fsd_client_why_outdated(const char *data);
/* Is the node still a member? 0; else a line on stderr that says what to do, and -ESTALE. */
int fsd_client_wants_member(const struct fsd_mountinfo *mount);

/* Waits briefly until the node can serve databases, so that a reader does not wait for each. 0; else a line on stderr that says
 * what is missing, and -errno. */
int fsd_client_wants_databases(const struct fsd_mountinfo *mount);

/* Returns `out`, which gets the string at `path` (base/json.h) escaped for a terminal, or "-" if there is none. */
const char *fsd_client_text(const json_t *object, const char *path, char out[FSD_SHOWN_SIZE]);

/* Older names, which only the files in tests/lint.exempt use. */
#define fsd_client_flag fsd_flag_at
#define fsd_client_number fsd_number_at
#define fsd_client_says fsd_says_at

/* Prints the table of members in the daemon's answer to "status". */
void fsd_print_members(json_t *status);

/* The addresses of the members that refuse this node's handshake, as a borrowed array. */
json_t *fsd_client_refused_by(const json_t *status);

/* Compares the secrets of a configuration with those of the node that runs at `mountpoint`. Returns 0 unless that shows that
 * the other members would refuse them; then a line on stderr and -EACCES. */
struct rlog_tls_state;
int fsd_client_check_secrets(const char *mountpoint, const struct rlog_tls_state *tls);

/* Is the resolved `path` a node's data directory? Then a line on stderr asks for the mount point. */
bool fsd_client_refuses_data_directory(const char *path);

/* ---- queries ------------------------------------------------------------------------------------ */

/* Read-only requests to the daemon of a mount, for `status`, `wait`, `events` and `run`.
 *
 * Root beside the data directory uses the control socket. Every other caller uses the status socket in the mount
 * (mount/status_socket.h), and keeps the connection, so that polling does not keep the mount busy.
 */

/* All fields are private to client.c. */
struct fsd_query {
	struct fsd_mountinfo mount;
	bool uses_control, is_unmounted, is_tiebreaker;
	int fd;		   /* the connection to the status socket, or -1 */
	int error;	   /* -errno of the last failure */
	uint64_t retry_ms; /* by rlog_clock_ms(): no new connection before */
	int overdue_fd;	   /* the connection of a request whose answer is overdue, or -1 */
	unsigned patience_ms;
};

/* Finds the mount and a socket that the caller may use. Returns 0, also if the daemon does not answer at the moment.
 * Otherwise prints a line on stderr and returns -errno. */
int fsd_query_open(struct fsd_query *q, const char *mountpoint);
/* As fsd_query_open(), for a caller that outlasts the node: an existing directory will do, whatever its daemon does and even if
 * nothing is mounted there yet. */
int fsd_query_open_or_wait(struct fsd_query *q, const char *mountpoint);
void fsd_query_close(struct fsd_query *q);

/* Does the mount table show a node there? Later requests go to that one, which may have another data directory. */
bool fsd_query_is_mounted(struct fsd_query *q);
/* For root's watcher of any node, also of a tiebreaker. The first call never fails, whatever is at `path` (absolute, resolved).
 * The second is as fsd_query_is_mounted(), and comes before each round of requests. */
void fsd_query_prepare(struct fsd_query *q, const char *path, unsigned patience_ms);
bool fsd_query_finds_node(struct fsd_query *q);
/* Why the last request got no answer, as a constant text. */
const char *fsd_query_why_silent(const struct fsd_query *q);

/* Sends the request and consumes it. Returns the answer, or NULL after an error message, also for an answer that is an
 * error. */
json_t *fsd_query_call(struct fsd_query *q, json_t *request);

/* As fsd_query_call(), but prints nothing. NULL if there is no answer; a later call reaches a new daemon at that mount point. */
json_t *fsd_query_ask(struct fsd_query *q, json_t *request);

/* Sets how long fsd_query_ask() waits for an answer, by default 30 s. */
void fsd_query_set_patience(struct fsd_query *q, unsigned patience_ms);

/* Is an answer overdue, as from a paused daemon? Then fsd_query_ask() returns NULL at once, until that daemon continues or
 * ends. The late answer is discarded. */
bool fsd_query_is_overdue(const struct fsd_query *q);

#endif

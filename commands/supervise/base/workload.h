/* An application that another manager runs: a unit of systemd, a container, a Compose project, or a group (group.h).
 *
 * Each kind is a table (kind.h) that calls the manager's own client. A workload is *held* when its manager no longer starts it
 * by itself: a unit through a drop-in, a container through its restart policy. No file of the application is edited.
 *
 * All functions need root and wait for the manager. They return 0, or -errno with one line in `error`. [main thread]
 */
#ifndef COMMANDS_SUPERVISE_BASE_WORKLOAD_H
#define COMMANDS_SUPERVISE_BASE_WORKLOAD_H

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>
#include "base/log.h"
#include "base/strv.h"
#include "supervise/base/traits.h"

#define FSD_UNKNOWN_USER ((uid_t)-1)
#define FSD_PUBLIC_ERROR_SIZE 512

struct fsd_fingerprint;
struct fsd_mentions;
struct fsd_workload_kind;
extern const struct fsd_workload_kind fsd_kind_unit, fsd_kind_container, fsd_kind_compose;

enum fsd_membership {
	FSD_ALONE,
	FSD_NAMED,	    /* a member of a group */
	FSD_PART_OF_TARGET, /* a member that a later one starts */
};

/* Begins as all zeros, except for the first group of fields. A member shares those from `engine` on, except for `traits`. */
struct fsd_workload {
	const struct fsd_workload_kind *kind;
	const char *name; /* the value of --service, --container or --compose; a line for each */
	const char *
		engine; /* "podman" or "docker"; NULL: fsd_workload_find() sets it, except for a unit */
	/* If not NULL, it gets each change before it is made: a shell command, or "write FILE" or "remove FILE". */
	void (*announce)(const char *step);
	void (*warn)(const char *text); /* gets the warnings of a survey or a check; may be NULL */
	char mountpoint
		[PATH_MAX]; /* absolute and resolved; containers start only if they bind it */
	json_t *traits;	    /* traits.h; may be NULL; fsd_workload_close() releases it */
	bool is_in_setup;   /* checks are exact, and ignore this process's environment */
	bool skips_missing; /* a group does without the members that this machine lacks */
	bool is_dry_run;    /* changes are only announced */
	uint64_t grace_ms;  /* between the stop signal and SIGKILL; 0: the workload's own */
	int cancel_fd; /* while it is readable, a unit's start is not waited for; 0: there is none */
	int overdue_fd; /* the same for a start of containers, which a stop gives some time to finish */
	/* For a planned stop: the time of the last progress, by rlog_clock_ms(). May be NULL. */
	const _Atomic uint64_t *progress_ms;
	struct fsd_mentions *mentions; /* a proof adds to it: proof.h; may be NULL */

	/* Set by fsd_workload_find(): */
	bool is_found;
	char id[PATH_MAX]; /* the name in full: "app.service", "app", "/srv/app/compose.yaml" */
	char service[NAME_MAX +
		     1]; /* of a unit: the service, which a socket or timer of that `id` starts */
	uid_t user; /* FSD_UNKNOWN_USER: only the image knows the number, or there are several */
	bool has_dynamic_user; /* DynamicUser=: the number can differ with each start */
	const char **units;    /* of a unit: the service, and then its triggers */
	const char *
		*wanted; /* of a service: the units that systemd starts with it, and for it alone */
	const char **tool;  /* of a project: the command that runs Compose */
	const char **names; /* of a group: the full names, as they were given */
	/* Of a group: its units or containers, in the order of their start. */
	struct fsd_workload *members;
	size_t member_count;
	enum fsd_membership membership;

	bool stop_has_timed_out; /* fsd_workload_stop() has killed it, or systemd has */
	json_t *answers;	 /* of expensive calls in earlier proofs; NULL: none are kept */
	json_t *memory;		 /* private to the kind */
	char error
		[FSD_ERRMSG_SIZE]; /* for root and the log: it may quote a client, and so a secret */
	char public_error[FSD_PUBLIC_ERROR_SIZE]; /* the same failure, for every user and node */
};

/* Each unit, container or project of a found workload. A workload that is no group is its own only member. */
#define FSD_EACH_MEMBER(member, w)                                         \
	for (__typeof__(*(w)) *member = (w)->members ? (w)->members : (w); \
	     member < ((w)->members ? (w)->members + (w)->member_count : (w) + 1); member++)

/* Finds the workload; call it first. -ENOENT: this machine lacks it, or its manager; -EINVAL: it cannot be supervised. */
int fsd_workload_find(struct fsd_workload *w);
void fsd_workload_close(struct fsd_workload *w);

/* Replaces `traits` with how the workload runs on this machine. -EXDEV: it does not bind the mount point. */
int fsd_workload_survey(struct fsd_workload *w);

/* Would it start here on the mount point, and as `traits` say? Changes nothing, and judges the containers of the last look.
 * -EXDEV: it would get other data. */
int fsd_workload_check(struct fsd_workload *w);

/* Does fsd_workload_check(), and then: has this machine all else that a start needs? Adds to the fingerprint `f`: proof.h. */
int fsd_workload_prove(struct fsd_workload *w, struct fsd_fingerprint *f);

/* 1: some process of it runs, or its manager is about to start one; 0: none; -errno. */
int fsd_workload_is_running(struct fsd_workload *w);

/* Stops the workload, with a unit's sockets and timers. Succeeds only when nothing of it runs any more.
 * It kills the workload after `grace_ms`, or else after its own timeout, or else at a deadline of kind.h. */
int fsd_workload_stop(struct fsd_workload *w);

/* Starts the workload, and waits for its manager. A held unit starts only under `dqlitefs run`, so release it first. */
int fsd_workload_start(struct fsd_workload *w);

/* These keep the manager from starting the workload by itself, and allow that again. Neither starts or stops anything, and
 * both can be repeated after an interruption. `dqlitefs run` also holds by itself. */
int fsd_workload_hold(struct fsd_workload *w);
int fsd_workload_release(struct fsd_workload *w);

/* For units: the shell command that releases them on a machine without dqlitefs. Returns `out`. */
#define FSD_RELEASE_COMMAND_SIZE 4096
const char *fsd_unit_release_command(const struct fsd_workload *w,
				     char out[FSD_RELEASE_COMMAND_SIZE]);

#endif

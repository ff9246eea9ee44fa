/* An application that another manager runs: a unit of systemd, a container, a Compose project, or a group (group.h).
 *
 * Each kind is a table (kind.h) that calls the manager's own client. A workload is *held* when its manager no longer starts it
 * by itself: a unit through a drop-in, a container through its restart policy. No file of the application is edited.
 *
 * supervise/workload.h has the functions for every kind.
 */
#ifndef COMMANDS_SUPERVISE_BASE_WORKLOAD_H
#define COMMANDS_SUPERVISE_BASE_WORKLOAD_H

#include <jansson.h>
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

#endif

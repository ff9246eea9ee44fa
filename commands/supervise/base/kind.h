/* The table that each kind of workload fills in. The functions return 0, or -errno with a line in the workload's `error`. */
#ifndef COMMANDS_SUPERVISE_BASE_KIND_H
#define COMMANDS_SUPERVISE_BASE_KIND_H

#include <stdint.h>
#include "base/application.h"
#include "base/marks.h"
#include "supervise/base/workload.h"

/* A held unit starts only while this directory has a living link of its name: base/marks.h. */
#define FSD_PERMITS FSD_RUNTIME_DIR "/permits"
#define FSD_INSTANCE_PIDS 64

/* The deadlines of a workload that has no timeout of its own. */
#define FSD_STOP_MS 90000     /* for the stop of a failed instance, as systemd's default */
#define FSD_SLOW_STOP_MS 1000 /* a quicker stop has met no timeout that is worth a word */
#define FSD_KILLED_CODE 137   /* the exit code of a container after SIGKILL */
#define FSD_STALL_MS 300000   /* without progress, for a start or a planned stop */

enum fsd_phase {
	FSD_PHASE_UP,
	FSD_PHASE_STARTING,
	FSD_PHASE_STOPPING,
	FSD_PHASE_STOPPED, /* somebody has told the manager to stop it */
	FSD_PHASE_ENDED,   /* by itself, also if the manager has restarted it since */
};

/* One of a workload's several units or containers. */
struct fsd_part_state {
	char name[NAME_MAX + 1];
	enum fsd_phase phase;
	uint64_t instance;
	bool is_brief;	      /* a job, a timer or a target: it serves nobody by being up */
	bool restarts_itself; /* its manager does that, or has done it */
	bool was_restarted;   /* by its manager, since the last order to start */
	bool is_overdue;
	bool has_finished; /* a container has ENDED with code 0, and its restart policy expects that */
};

/* What the manager says about a workload. */
struct fsd_instance_state {
	enum fsd_phase phase;
	bool is_gone; /* nothing of it runs, or is about to */
	bool is_held;
	bool is_timed; /* the manager is starting or stopping it, and has a timeout for that */
	bool is_brief, restarts_itself, was_restarted; /* as of a part */
	bool is_overdue;		/* it has ENDED because its start timed out */
	uint64_t instance;		/* differs after each start */
	char cause[FSD_APP_CAUSE_SIZE]; /* of FSD_PHASE_ENDED */
	pid_t pids[FSD_INSTANCE_PIDS];	/* main processes, whose end is worth another look */
	unsigned pid_count;
	struct fsd_part_state parts[FSD_INSTANCE_PIDS]; /* none for a single unit or container */
	unsigned part_count;
};

struct fsd_workload_kind {
	bool is_container; /* or several; unlike a unit, it can be started by hand while it is held */
	bool is_project;   /* its containers belong to services of Compose */
	int (*find)(struct fsd_workload *w);
	int (*survey)(struct fsd_workload *w); /* may be NULL; `traits` is NULL */
	int (*check)(struct fsd_workload *w);  /* may be NULL */
	int (*prove)(struct fsd_workload *w, struct fsd_fingerprint *f); /* includes `check` */
	int (*look)(struct fsd_workload *w,
		    struct fsd_instance_state *out);	      /* `out` is all zeros */
	int (*places)(struct fsd_workload *w, json_t *state); /* state.h */
	int (*start)(struct fsd_workload *w);
	/* Starts a part that is down, while the others run. It need not wait for that. */
	int (*start_part)(struct fsd_workload *w, const char *name);
	/* The success of these two is no proof that the workload has ended. Only a look is.
	 * `stop` gives -EINPROGRESS if it has ceased to wait before any timeout of the workload, and can then be repeated. */
	int (*stop)(struct fsd_workload *w);
	int (*kill)(struct fsd_workload *w);
	int (*hold)(struct fsd_workload *w);
	int (*release)(struct fsd_workload *w);
};

/* As fsd_workload_find(), but the workload keeps its kind. */
int fsd_kind_find(struct fsd_workload *w);
/* Frees what fsd_kind_find() has allocated, except for a group's members. */
void fsd_kind_forget(struct fsd_workload *w);

/* Asks the manager for the workload's state. With several parts, its phase is the lowest among those that are not
 * brief. If all are brief, it is the highest. */
int fsd_workload_look(struct fsd_workload *w, struct fsd_instance_state *out);

/* 1: some process of it runs, or its manager is about to start one; 0: none; -errno. */
int fsd_workload_is_running(struct fsd_workload *w);

/* Stops the workload, with a unit's sockets and timers. Succeeds only when nothing of it runs any more.
 * It kills the workload after `grace_ms`, or else after its own timeout, or else at a deadline of kind.h. */
int fsd_workload_stop(struct fsd_workload *w);

/* Asks for `is_timed`. False if the manager does not answer. */
bool fsd_workload_is_timed(struct fsd_workload *w);

/* Does the manager say that it stops `instance` or a part, has stopped `instance`, or runs another one? False if it does not
 * answer. */
bool fsd_workload_is_replacing(struct fsd_workload *w, uint64_t instance);

#endif

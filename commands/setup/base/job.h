/* One run of setup on one machine: what its parts share.
 *
 * Most steps can see their result on the machine. The stage in the record tells the rest: whose files are the current ones.
 *
 *   PLANNED -> MOVING -> MOVED -> LEAVING -> LEFT -> RETIRED      other machines remain
 *                 |        '----> EXPORTING -> EXPORTED           this is the last machine
 *                 '-> RETURNING                                   the application never ran on the mount
 *
 * A new run of setup takes LEAVING and EXPORTING back to MOVED, and a new invitation takes RETIRED to PLANNED.
 */
#ifndef COMMANDS_SETUP_BASE_JOB_H
#define COMMANDS_SETUP_BASE_JOB_H

#include <stddef.h>
#include "base/identity.h"
#include "setup/base/invitation.h"
#include "setup/base/say.h"
#include "supervise/base/workload.h"

#define FSD_SETUP_ETC "/etc/dqlitefs"
#define FSD_SETUP_SPOOL "/var/spool/dqlitefs" /* holds the archives that are only uploaded */

struct fsd_setup_request {
	const char *directory;	    /* as typed; may be NULL with an invitation or an application */
	const char *const *volumes; /* the values of --volume; or NULL */
	const char *const *further; /* the other directories as typed; or NULL */
	const char *invitation;	    /* a path, "-", or NULL */
	const char *const *dropped; /* the values of --drop; or NULL */
	struct fsd_plan given;	    /* the options; "" removes one that an earlier run gave */
	bool is_dry_run, undoes, is_forced, keeps_options;
	bool restarts;	 /* an undo starts the application again on the files from before setup */
	bool is_verbose; /* print every step */
	bool is_json;	 /* print one JSON object on stdout, and nothing else */
};

enum fsd_stage {
	FSD_STAGE_PLANNED,   /* the application and its directory are untouched */
	FSD_STAGE_MOVING,    /* the application may be stopped, and the original is current */
	FSD_STAGE_MOVED,     /* the mount is current */
	FSD_STAGE_RETURNING, /* the original is on its way back */
	FSD_STAGE_LEAVING,   /* the node may no longer be a member */
	FSD_STAGE_LEFT,	     /* the node is no longer a member */
	FSD_STAGE_RETIRED,   /* all is undone, except that the application is held */
	FSD_STAGE_EXPORTING, /* the mount is still current */
	FSD_STAGE_EXPORTED,  /* the export is current */
	FSD_STAGES,
};

/* The tour of this run: tour.h. */
enum fsd_setup_tour {
	FSD_TOUR_NONE,
	FSD_TOUR_PLANNED,
	FSD_TOUR_PASSED,
	FSD_TOUR_FAILED,
	FSD_TOUR_INTERRUPTED
};

struct fsd_job {
	const struct fsd_setup_request *request;
	const char *mountpoint, *instance; /* absolute and resolved; as in the units' names */
	struct fsd_plan plan;		   /* as wanted */
	struct fsd_plan record;		   /* as found; all NULL on a new machine */
	enum fsd_stage stage;
	enum fsd_setup_tour tour;
	struct fsd_invitation invitation; /* all NULL without --join */
	struct fsd_workload application;  /* found, unless its `kind` is NULL */
	const char *step;		  /* the one that was announced last, or NULL */
	const char *downtime;		  /* what this run interrupts, in words; or NULL */
	bool has_changed;		  /* something was changed, or in a dry run would be */
	bool reloads_node;		  /* instead of a restart: survey/node_change.h */
	bool has_imported;		  /* this run has moved a directory into the cluster */
	bool has_published;		  /* this run has made its options the current ones */
	bool is_outdated;		  /* this run has ended with outdated options */
	bool is_done_here;		  /* only other machines are left to set up */
	bool has_ended_early;		  /* the application, after a complete undo */
	bool has_warned_of_archive;	  /* that it may have the files of another cluster */
	bool has_told_all;		  /* all members have got the invitation from this run */
	/* rollback.h */
	const char *down_part;	/* of the leader's instance, before this run; or NULL */
	bool was_down;		/* the cluster did not serve the application before this run */
	bool is_all_or_nothing; /* a failure on any machine undoes the setup */
	bool is_rolling_back, is_rolled_back;
};

/* Looks whether its result is there, and otherwise announces and makes it. Returns false after an error message. */
typedef bool fsd_step_fn(struct fsd_job *job);

/* Runs the steps up to NULL, or up to the first that fails, or up to an interrupt (interrupt.h). */
bool fsd_job_walk(struct fsd_job *job, fsd_step_fn *const *steps);

/* Notes what a step is about to do, as a detail. Returns whether to do it, which is false in a dry run. */
bool fsd_job_announce(struct fsd_job *job, const char *format, ...) FSD_SETUP_FORMAT(2);

/* Adds a warning, unless the job has it already. warnings.h prints it. */
void fsd_job_warn(struct fsd_job *job, const char *text);

/* Does this run give `key` a value that the machine did not have? */
bool fsd_job_sets(const struct fsd_job *job, enum fsd_plan_key key);

/* Has this run's command line changed an option that all machines share? */
bool fsd_job_has_new_options(const struct fsd_job *job);

/* Sets the mount point and the instance, and reads the record into `record` and `stage`. False after an error message. */
bool fsd_job_open(struct fsd_job *job, const char *directory);

/* Writes a plan as JSON. False after an error message. */
bool fsd_job_write_plan(const char *path, const struct fsd_plan *plan);

/* Writes the plan as this machine's record, except in a dry run. False after an error message. */
bool fsd_job_save(struct fsd_job *job);
/* Moves the job to `stage`, and saves it. After a failure it keeps the previous stage, and returns false after an error
 * message. */
bool fsd_job_enter(struct fsd_job *job, enum fsd_stage stage);

/* A file of this instance in /etc/dqlitefs/setup: "json" for the record, "secret", "invitation" or "undone". */
const char *fsd_job_file(const struct fsd_job *job, const char *extension);

/* "dqlitefs COMMAND MOUNTPOINT", for a message. */
const char *fsd_job_command(const struct fsd_job *job, const char *command);

/* Before the steps: has no earlier run ended with the application on the mount? */
bool fsd_job_is_first(const struct fsd_job *job);

bool fsd_job_is_tiebreaker(const struct fsd_job *job);
bool fsd_job_is_single(const struct fsd_job *job);

/* The address at which the other members reach this node. NULL before it is chosen. */
const char *fsd_job_address(const struct fsd_job *job);

/* The node's data directory, also after an operator has moved it. */
const char *fsd_job_data(const struct fsd_job *job);

/* Reads the identity in that directory. False if there is none. Prints nothing. */
bool fsd_job_identity(const struct fsd_job *job, struct fsd_identity *out);

/* Where the running node listens, if the record has another address; otherwise NULL. When all machines get new addresses, an
 * operator edits the node's file first, and tells setup afterwards. */
const char *fsd_job_edited_listen(const struct fsd_job *job);

/* The node's brief status as a new reference, or NULL if it does not answer. Prints nothing. */
json_t *fsd_job_status(const struct fsd_job *job);

/* The addresses of the members in `status`, this node first, with commas between. */
const char *fsd_job_members(const json_t *status);

#endif

/* Repeats a workload's proof (proof.h) in a child of `dqlitefs run`, so that a manager that hangs cannot delay a failover.
 *
 * The result becomes the node's fact "application":
 *
 *   name                          of the workload
 *   checked                       false until the first proof has ended
 *   missing                       why it could not start, with a remedy; or null
 *   banned                        its version must not start, and "missing" says why
 *   behind                        a package that `app exec` has replaced elsewhere, and that only lowers the rank; or absent
 *   version, platform             what would start, and on which kind of processor; null if that is unknown
 *   release                       a more exact `version`: base/outdated.h
 *   lacks_packages                true if the machine has neither dpkg nor rpm, so that a unit's version is only a checksum; or absent
 *   checksum, nameless_checksum   of its settings, or null; two machines agree if either one is equal
 *   part                          {"name", "has_failed"} of one that fails, or that an operator has stopped, while the rest runs
 *   has_timed_out                 the last start here has timed out, and the application has not run here since
 *   has_health                    `run` has a health check
 *   ticket                        the last order for a proof that this one fulfils: daemon/app/fitness.h
 *   undecided, more_undecided     the names of its places that are neither replicated nor left (state.h); true if not all fit
 *   disabled                      the units of dqlitefs that run, and would not start at the next boot: {"dqlitefs-run": true}
 *
 * The same child then observes what the application uses: uses.h. A command has no proof, and has this fact only while another
 * mount hides the directory. [main thread]
 */
#ifndef COMMANDS_SUPERVISE_RUN_PROVER_H
#define COMMANDS_SUPERVISE_RUN_PROVER_H

#include "base/outdated.h"
#include "supervise/base/proof.h"
#include "supervise/run/process.h"
#include "supervise/run/run.h"

/* Begins as all zeros, except for the first two fields, which only a command needs. Times are by rlog_clock_ms(). */
struct fsd_prover {
	const char *mountpoint; /* resolved, by the time of the first proof */
	const struct fsd_run_child *command;

	const struct fsd_run_options *options;
	struct fsd_prover_board *board; /* shared with the child */
	uint64_t began_ms, next_ms, retry_ms, forget_ms;
	uint32_t ticket; /* when the current proof began */
	bool is_void;	 /* the node was down during the current proof */
	bool is_ordered; /* a new ticket has caused the current proof */
	bool was_down;
	bool wants_packages;		/* the current proof is to list rpm's packages */
	uint64_t instance, instance_ms; /* the last one that a proof has seen, and since when */
	char outdated[FSD_OUTDATED_SIZE];
	uint64_t led_term;
	/* A round ends when one of those two changes, because the schemas may then have changed too. */
	uint32_t round, proof_round, cleared_round; /* the last: no minor part was a ban in it */
	struct fsd_fingerprint known;		    /* the last version that any proof could read */
	bool knows_version;

	/* The results of the last proof: */
	json_t *fact; /* the owner releases it */
	bool is_unfit, is_found;
	bool is_banned;	  /* its version must not start; any other unfit machine may still try */
	bool needs_sweep; /* the workload runs, or is not held */
};

/* Prepares the prover, with the memory that it shares with its children. False: out of memory. */
bool fsd_prover_open(struct fsd_prover *p, const struct fsd_run_options *options);

/* Makes the next proof due now. */
void fsd_prover_hurry(struct fsd_prover *p);

/* From now on, a proof fails if that list bans this machine: base/outdated.h. `led_term` is the last term in which the node led. */
void fsd_prover_exclude(struct fsd_prover *p, const char *outdated, uint64_t led_term);

/* Does the list ban this machine, or has a proof yet to tell? A proof that fails for another reason forbids nothing. */
bool fsd_prover_forbids_start(const struct fsd_prover *p);

/* Starts, times out or collects a proof, and never waits. Logs only changes. Returns whether a proof has ended.
 * `is_down`: the mount's files may be out of reach, so a failure proves nothing. A new `ticket` makes a proof due. */
bool fsd_prover_advance(struct fsd_prover *p, struct fsd_run_child *child, bool is_down,
			uint32_t ticket);

#endif

/* Compares this machine's software with the versions that `app exec` has replaced, and notes what a command has replaced.
 *
 * base/outdated.h explains lists and parts. A `proof` is this machine's fact "application" (prover.h), or NULL. [main thread]
 */
#ifndef COMMANDS_SUPERVISE_RUN_REPLACED_H
#define COMMANDS_SUPERVISE_RUN_REPLACED_H

#include "base/outdated.h"

/* What a machine has at one moment. Each field is an object whose keys are parts. */
struct fsd_software {
	json_t *parts;	  /* of the proof; empty if that has found no version */
	json_t *packages; /* all that are installed; NULL if rpm cannot tell */
	uint32_t schemas; /* schemas.h; the caller sets it for the moment before a command */
};

/* Reads this machine's packages and the proof's parts. The caller releases the result with fsd_software_close(). */
struct fsd_software fsd_software_read(const json_t *proof);
void fsd_software_close(struct fsd_software *s);

/* The application's own version or part for which `list` bans this machine; or NULL. It is valid until the next call. */
const char *fsd_replaced_here(const char *list, const json_t *proof);

/* An installed package that `list` has, also as a minor part; or NULL. It is valid until the next call of either function. */
const char *fsd_replaced_package(const char *list);

/* What one command has done. */
struct fsd_replacement {
	json_t *old;	   /* an object whose keys are the parts that it has exchanged for others */
	const char *minor; /* a newly marked key of `old` that no proof shows; or NULL */
	bool is_rollback;  /* a current machine has returned to a replaced part */
	bool follows_rollback; /* the machine has given up a withdrawn part */
	bool stays_outdated;   /* the machine still has an own part that is not allowed */
};

/* Updates the half `replaced` for a command that has turned `before` into `after`. The caller releases the result's `old`.
 * `was_current`: the application could have started here before. Only such a machine can begin a rollback, so the repair of an outdated
 * machine never allows its version again. `is_downgrade`: the caller knows that the new version is an earlier one. */
struct fsd_replacement fsd_replaced_update(char replaced[FSD_REPLACED_SIZE],
					   const struct fsd_software *before,
					   const struct fsd_software *after, bool was_current,
					   bool is_downgrade);

#endif

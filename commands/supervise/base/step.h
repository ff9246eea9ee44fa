/* The steps of a kind of workload: calls of its manager's client, and small files. A change is announced, and skipped in a dry run.
 *
 * Each function returns 0, or -errno with a line in the workload's `error`. [main thread]
 */
#ifndef COMMANDS_SUPERVISE_BASE_STEP_H
#define COMMANDS_SUPERVISE_BASE_STEP_H

#include <stdint.h>
#include "supervise/base/workload.h"

#define FSD_STEP_QUICK_MS 30000 /* for a call that waits for no application */
#define FSD_STEP_NO_LIMIT UINT32_MAX

struct fsd_call {
	const char *const *words; /* the program and its arguments */
	const char *directory;	  /* NULL: the root */
	uint64_t limit_ms;	  /* 0: FSD_STEP_QUICK_MS */
	bool is_cancellable;	  /* by the workload's `cancel_fd` */
	bool is_start;		  /* the workload's `overdue_fd` cancels it */
	bool is_as_in_unit;	  /* without the variables of the operator's shell */
};

/* A call of these words, with the defaults. */
#define FSD_CALL(...) ((struct fsd_call){.words = FSD_STRV(__VA_ARGS__)})

/* The remedy for something that is not installed. After setup, a package's script can write to the mount only on the leader. */
static inline const char *fsd_step_install_it(const struct fsd_workload *w)
{
	return w->is_in_setup ? "install it" : "install it through 'dqlitefs app exec'";
}

/* Sets the workload's `error` and `public_error`, and returns `rv`. The text must not quote what another program has printed. */
int fsd_step_fail(struct fsd_workload *w, int rv, const char *format, ...)
	__attribute__((format(printf, 3, 4)));

/* Copies both errors from `other`, which may be `w`, and returns `rv`. */
int fsd_step_fail_as(struct fsd_workload *w, int rv, const struct fsd_workload *other);

/* Calls the workload's `warn`. */
void fsd_step_warn(const struct fsd_workload *w, const char *format, ...)
	__attribute__((format(printf, 2, 3)));

/* Runs a program that changes nothing. The caller frees its output `*out`, which is also set after a failure; `out` may be NULL.
 * -ENOENT: it is not installed; -EIO: it failed; any other error is one of fsd_child_run(). */
int fsd_step_ask(struct fsd_workload *w, struct fsd_call call, char **out);

/* As fsd_step_ask(), for a program that changes something. */
int fsd_step_run(struct fsd_workload *w, struct fsd_call call);

bool fsd_step_file_has(const char *path, const char *text);

/* Replaces the file durably, unless it has this text. Creates its directories. */
int fsd_step_write(struct fsd_workload *w, const char *path, const char *text);

/* Removes the file if it exists, and its directory if that is then empty. */
int fsd_step_remove(struct fsd_workload *w, const char *path);

#endif

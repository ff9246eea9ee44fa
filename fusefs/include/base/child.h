/* Runs a child process with a time limit, and captures all of its output.
 *
 *     FSD_AUTO_CHILD struct fsd_child child = {.argv = argv, .timeout_ms = 30000};
 *
 *     if (fsd_child_run(&child))
 *             fsd_complain("%s %s: %s", argv[0], child.failure, child.errors);
 *
 * Input and output are files in memory. With pipes, a child that does not read would block the caller, and so would a daemon that
 * the child leaves behind. [one thread for each child]
 */
#ifndef FUSEFS_BASE_CHILD_H
#define FUSEFS_BASE_CHILD_H

#include <stdint.h>
#include <sys/types.h>

#define FSD_CHILD_NO_TIMEOUT INT64_MAX	 /* for work that grows with the data */
#define FSD_CHILD_OUTPUT_MAX (64U << 20) /* bytes, for each captured stream */
#define FSD_AUTO_CHILD __attribute__((cleanup(fsd_child_free)))

struct fsd_child {
	/* The request. Its pointers are used only until the child has started. */
	const char *const *argv; /* ends with NULL; without it, the child only calls `prepare` */
	const char *program;	 /* NULL: argv[0]; it is searched in PATH */
	/* If set, the child calls this before exec. Returns 0 to go on, an exit code, or -errno if it cannot start. */
	int (*prepare)(void *arg);
	void *arg;
	const char *input;	  /* NULL: /dev/null */
	int output_fd, errors_fd; /* 0: captured; else as the shell's >&N and 2>&N, in that order */
	uint64_t timeout_ms;	  /* required */
	int cancel_fd;		  /* 0, or a descriptor that kills the child by becoming readable */
	int death_signal;	  /* 0, or what the child gets when the calling thread ends */
	bool keeps_input;	  /* it reads the caller's standard input */
	bool keeps_signal_mask;	  /* otherwise it blocks no signal */
	bool has_own_session; /* no terminal signals it, and a kill reaches its whole process group */

	/* The result. */
	pid_t pid;		     /* 0 unless it runs */
	int code, signal;	     /* its exit code or -1; the signal that has ended it or 0 */
	const char *output, *errors; /* never NULL after the end; a NUL byte becomes a newline */
	char failure[64];	     /* completes "the command ..."; "" after a success */

	/* Private. */
	int fds[3];
	char *texts[2];
	uint64_t deadline_ms;
};

/* Starts the child and waits for its end. Returns 0 only if it has exited with 0 and its output is complete. Otherwise:
 *
 *   -EIO                            it has exited with another code, or a signal has ended it
 *   -ETIMEDOUT, -ECANCELED, -EFBIG  it was killed: for its time, by `cancel_fd`, or for too much output
 *   another -errno                  it could not start, such as -ENOENT, or its output could not be read
 */
int fsd_child_run(struct fsd_child *child);

/* Starts the child. Returns 0, or -errno with the result set. A failure of exec shows only at the child's end. */
int fsd_child_start(struct fsd_child *child);
/* Waits for the end of a running child. Returns as fsd_child_run(). */
int fsd_child_wait(struct fsd_child *child);
/* As fsd_child_wait(), but returns -EINPROGRESS instead of waiting. */
int fsd_child_poll(struct fsd_child *child);

/* Kills the child if it still runs, and frees its captured output. Call it before the struct is used again. */
void fsd_child_free(struct fsd_child *child);

#endif

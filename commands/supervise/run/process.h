/* The processes of `dqlitefs run`, and the signals that it passes on to them. [main thread] */
#ifndef COMMANDS_SUPERVISE_RUN_PROCESS_H
#define COMMANDS_SUPERVISE_RUN_PROCESS_H

#include <limits.h>
#include <signal.h>
#include <stdint.h>

#define FSD_RUN_LOOK_MS 100

/* A child and its process group. It has ended if it has a group and no pid. All zeros: there is none. */
struct fsd_run_child {
	pid_t pid, group;
	int code; /* after its end: the exit code, as a shell gives it */
};

struct fsd_run_processes {
	struct fsd_run_child command, check, sweep, proof, request, claim;
	char directory[PATH_MAX]; /* where they start, or "" */
	int stop_signal;     /* `run` is to end, and to stop the command with this signal; or 0 */
	bool mutes_check;    /* the next check has no standard error */
	bool has_subreapers; /* each child is a subreaper: subreaper.h */
	uint64_t grace_ms;   /* between the stop signal and SIGKILL */
	uint64_t may_stop_until_ms; /* the command got a signal that stops some programs; or 0 */
	sigset_t signals;
	int signal_fd; /* readable while one of them is pending; or -1 */
};

/* Blocks the signals that fsd_run_wait() handles, and adopts the command's orphans. Leaves a working directory in `mountpoint`,
 * which may be NULL, so that only the children keep the mount busy. False: it cannot leave that directory. */
bool fsd_run_prepare(struct fsd_run_processes *p, const char *mountpoint);

/* Starts `child`, which is one of those in `p`. Returns false after an error message. */
bool fsd_run_spawn(struct fsd_run_processes *p, struct fsd_run_child *child, char *const *argv);

/* Makes `child` a copy of this process, without its descriptors and with all signals blocked. It gets SIGTERM when `run` is
 * killed. Returns 0 in the copy; -1 after an error message. */
pid_t fsd_run_fork(struct fsd_run_child *child);

/* Waits for a signal, at most `wait_ms` and FSD_RUN_LOOK_MS, and collects the children that have ended. */
void fsd_run_wait(struct fsd_run_processes *p, uint64_t wait_ms);

/* As fsd_run_wait(), but for all of `wait_ms`, which is at most INT_MAX. It also ends when `fd` is readable. */
void fsd_run_sleep(struct fsd_run_processes *p, uint64_t wait_ms, int fd);

/* Kills the health check with its descendants, without waiting. */
void fsd_run_kill_check(struct fsd_run_processes *p);

/* Ends the command and its process group, after the grace period with SIGKILL. Returns its exit code; 0 if it was not running.
 * `ends_grace` is asked again and again during that period. */
int fsd_run_stop(struct fsd_run_processes *p, bool (*ends_grace)(void *arg), void *arg);

#endif

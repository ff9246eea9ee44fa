/* The daemon's log: one line for each thing that happened, "time level what key=value ...".
 *
 * All functions may be called from any thread. The data path is silent: what a caller could repeat
 * at will goes through fsd_log_limited().
 */
#ifndef FUSEFS_BASE_LOG_H
#define FUSEFS_BASE_LOG_H

#include <limits.h>
#include <stdatomic.h>
#include <stdint.h>

/* Log to the file at `path` (absolute) from now on; to stderr before the first call. 0 or -errno. */
int fsd_log_to(const char *path);

/* Opens the log file by its name again, and creates it if it was moved away. After a failure the
 * log goes on where it was. A line reports the outcome; with stderr nothing else happens. */
void fsd_log_reopen(void);

/* Creates the log file again if it was removed. One that was moved away stays in use. */
void fsd_log_keep(void);

/* Logs a line; `level` is 'I', 'W' or 'E'. It is escaped as a whole (escape.h), so callers pass names and texts as they are. */
void fsd_log(char level, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* fsd_log_crash() logs a fatal signal from its handler, with the thread's stack as addresses for addr2line.
 * Call fsd_log_crash_prepare() beforehand, because the handler may not allocate memory. */
void fsd_log_crash_prepare(void);
void fsd_log_crash(int signal);

/* At most FSD_LOG_BURST lines a second for each `limit`; the next line that gets through says how
 * many were held back. Zero it before its first use. */
#define FSD_LOG_BURST 10
struct fsd_log_limit {
	_Atomic int64_t second;
	_Atomic unsigned lines, held_back;
};
void fsd_log_limited(struct fsd_log_limit *limit, char level, const char *format, ...)
	__attribute__((format(printf, 3, 4)));

/* ---- error messages ----------------------------------------------------------------------------- */

/* The one line that says why something failed, and what to do. */

#define FSD_ERRMSG_SIZE (2 * PATH_MAX + 512) /* two paths, and the remedy behind them */

/* Write the line, and return `rv`. */
int fsd_fail(char errmsg[FSD_ERRMSG_SIZE], int rv, const char *format, ...)
	__attribute__((format(printf, 3, 4)));

#endif

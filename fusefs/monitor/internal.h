/* What the files of this folder call in each other. Any thread may call, unless a comment names one. */
#ifndef FUSEFS_MONITOR_INTERNAL_H
#define FUSEFS_MONITOR_INTERNAL_H

#include "monitor/monitor.h"

/* Fills `r`, which says what to read and is otherwise zero. Clear it afterwards. */
void fsd_readings_take(const struct fsd_monitor *m, struct fsd_readings *r);
void fsd_readings_clear(struct fsd_readings *r);

/* Waits for the readings that were abandoned, and abandons no more. [main thread] */
void fsd_readings_stop(void);

/* Create, start and stop the task that watches whether the data directory's disk answers. `state_fd` is DATA/.dqlitefs.
 * [start and stop: main thread] */
struct fsd_disk *fsd_disk_new(void); /* NULL: out of memory */
void fsd_disk_start(struct fsd_disk *d, struct wrep *wrep, int state_fd);
void fsd_disk_stop(struct fsd_disk *d);
/* For how many seconds the disk has not answered; 0 below five. Never waits. */
unsigned fsd_disk_hung_seconds(const struct fsd_disk *d);
/* The disk's size and free space, as of the last probe. Never waits. */
struct fsd_space fsd_disk_space(const struct fsd_disk *d);
struct fsd_space fsd_monitor_space(const struct fsd_monitor *m);

/* The judged status of readings that were taken with `is_for_status`. */
json_t *fsd_status_of(const struct fsd_monitor *m, const struct fsd_readings *r);
/* "unlisted" of a brief status: what the last listing found in any database. Never waits. */
json_t *fsd_monitor_unlisted(const struct fsd_monitor *m);
/* The longest that a writer on this node had waited for a delegation, as of the last listing of the databases. */
uint64_t fsd_monitor_longest_wait_ms(const struct fsd_monitor *m);

/* The metrics as text, to be freed; NULL: out of memory. `m` is NULL for a node that is not mounted yet. */
char *fsd_metrics(const struct fsd_monitor *m);

/* Why the node is stale, as a clause for people; NULL: it is not. */
const char *fsd_freshness_reason(enum wrep_staleness staleness);

/* A new array for the status field "archives". */
json_t *fsd_archives_json(int state_fd);
/* Stops watching the stopped archives that the cluster has expected, and expects no longer. `archivers` is that field of an
 * up-to-date status. */
void fsd_archives_follow(int state_fd, const json_t *archivers);

/* Creates the state for fsd_expectations_look(), which watches the application and the archivers. */
struct fsd_expectations *fsd_expectations_new(
	const struct fsd_monitor *m); /* NULL: out of memory */
/* Checks what the cluster expects to run, and raises events. Call it once a second. [watch.c's task] */
void fsd_expectations_look(struct fsd_expectations *x, const struct rlog_status *status,
			   const struct wrep_health *health);
/* Fills `e` with what the cluster expects to run, and what does. Clear it afterwards. */
void fsd_expected_read(const struct fsd_monitor *m, const struct rlog_status *status,
		       const struct wrep_health *health, struct fsd_expected *e);
void fsd_expected_clear(struct fsd_expected *e);

/* The file that is now at the path from which this daemon was started. */
struct fsd_installed {
	char version[RLOG_VERSION_SIZE]; /* empty: the file is gone, or names no version */
	bool is_newer;			 /* than the running program */
};

/* Remembers the path of the program. Call it at the start, before any other thread exists. */
void fsd_installed_init(void);
/* Describes the installed program. Reads the file only if it has changed since the last call. */
void fsd_installed_get(struct fsd_installed *out);

/* The commits of the last hour, for the plots of the web page. */
#define FSD_HISTORY_SECONDS 2 /* of a sample */
#define FSD_HISTORY_SAMPLES 1800

struct fsd_history *fsd_history_new(struct fsd *fs); /* NULL: out of memory */
/* Takes a sample. `committed` is the commit index, or 0 if the node has been out of touch: what it learns late is no
 * rate. [one thread] */
void fsd_history_look(struct fsd_history *h, uint64_t committed);
/* The samples after number `after` as the text of /history, to be freed; NULL: out of memory. */
char *fsd_history_json(struct fsd_history *h, uint64_t after);

/* page.html and its Content-Security-Policy, as embed.py makes them. */
extern const char fsd_page[], fsd_page_policy[];

#endif

/* What the files of this folder call in each other. Any thread may call, unless a comment names one. */
#ifndef FUSEFS_MONITOR_INTERNAL_H
#define FUSEFS_MONITOR_INTERNAL_H

#include "monitor/monitor.h"

/* Fills `r`, which says what to read and is otherwise zero. Clear it afterwards. */
void fsd_readings_take(const struct fsd_monitor *m, struct fsd_readings *r);
void fsd_readings_clear(struct fsd_readings *r);

/* The metrics as text, to be freed; NULL: out of memory. `m` is NULL for a node that is not mounted yet. */
char *fsd_metrics(const struct fsd_monitor *m);

/* Why the node is stale, as a clause for people; NULL: it is not. */
const char *fsd_freshness_reason(enum wrep_staleness staleness);

/* A new array for the status field "archives". */
json_t *fsd_archives_json(int state_fd);

/* page.html and its Content-Security-Policy, as embed.py makes them. */
extern const char fsd_page[], fsd_page_policy[];

#endif

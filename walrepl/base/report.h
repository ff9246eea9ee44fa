/* Log lines, and the end of a node that cannot go on. [any thread, any lock] */
#ifndef WALREPL_BASE_REPORT_H
#define WALREPL_BASE_REPORT_H

#include <stdarg.h>
#include "walrepl.h"

struct wrep;

int wrep_report_new(struct wrep *w); /* 0 or -ENOMEM */
void wrep_report_free(struct wrep *w);
/* A file has an extended attribute. wrep_health() says so from now on. */
void wrep_report_xattrs(struct wrep *w);

void wrep_logf(struct wrep *w, char level, const char *format, ...)
	__attribute__((format(printf, 3, 4)));
/* A line that says what is damaged here; wrep_health() tells of it, too. `is_new`: it counts there, since no line has told
 * of that damage yet. */
void wrep_damagef(struct wrep *w, bool is_new, const char *format, ...)
	__attribute__((format(printf, 3, 4)));
void wrep_fatalf(struct wrep *w, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Returns `rc`, of what an application does, who is about to hear it. Where the disk is full this node is of no use as the
 * leader, and says so. */
int wrep_space_asked(struct wrep *w, int rc);
/* The same for what the daemon does, where somebody else says so. */
void wrep_space_missed(struct wrep *w);
/* The leader's Raft log had no room for an application's commit. On another node that says nothing about its own disk. No lock
 * held. */
void wrep_space_refused(struct wrep *w);
bool wrep_has_no_space(const struct wrep *w); /* as far as the last seconds tell */
/* The same, but a leader stays if a refused transaction frees its space at once. A follower without inodes is too full as
 * well. No lock held. */
bool wrep_is_too_full_to_lead(struct wrep *w);
/* Somebody is about to write so many bytes: is there so little left that room is to be looked for? */
bool wrep_space_is_short(struct wrep *w, size_t bytes);
void wrep_space_look(struct wrep *w);		  /* for that, a few times a second */
bool wrep_disk_is_full(const struct wrep *w);	  /* that, no inodes, or the log cannot grow */
bool wrep_log_is_cut_short(const struct wrep *w); /* that, or it will soon */

#endif

/* What has happened, for who looks: `dqlitefs events`, and the web page.
 *
 * The last FSD_EVENTS_MAX events stay in memory. A reader asks for what came behind the last one that he has seen. Nobody waits
 * for him: who is too slow has missed some, and is told how many. watch.c finds most of what is told here.
 */
#ifndef FUSEFS_EVENTS_H
#define FUSEFS_EVENTS_H

#include <jansson.h>
#include <stdint.h>

#define FSD_EVENTS_MAX 500

struct fsd_events;

struct fsd_event {
	const char *kind;     /* a constant, for programs: docs/reference/formats.md lists them */
	uint64_t node;	      /* whom it is about; 0: no other node */
	const char *database; /* or NULL */
};

struct fsd_events *fsd_events_new(void); /* NULL: out of memory */

/* One more. Names and texts of others go into it as they are. [any thread] */
void fsd_events_add(struct fsd_events *e, const struct fsd_event *event, const char *format, ...)
	__attribute__((format(printf, 3, 4)));

/* {"events": [...], "last": N, "missed": M}: those behind number `after`; N is the next question's `after`. Numbers of a
 * daemon before this one are understood. [any thread] */
json_t *fsd_events_json(struct fsd_events *e, uint64_t after);
/* Ask with that for what is yet to come. */
uint64_t fsd_events_last(struct fsd_events *e);

#endif

/* Tells the cluster about a tour (`drill --all`), which it remembers: daemon/app/tours.h. Only root may call these. */
#ifndef COMMANDS_CLIENT_TOURS_H
#define COMMANDS_CLIENT_TOURS_H

#include "client/client.h"

struct fsd_visit {
	const char *node; /* the member's "node" in the status */
	/* NULL: the visit has passed. Otherwise the cause, as a short clause that need not name the machine. Every user can read it,
	 * and notifications carry it, so it quotes no output of the application. A long one is cut. */
	const char *failure;
};

struct fsd_tour_result {
	const struct fsd_visit *visits; /* a machine that is not listed keeps its previous result */
	size_t visit_count;
	bool is_tour;	 /* false for a plain drill, which does not count for the schedule */
	bool is_partial; /* instead of `is_tour`: it has no result, but counts for the schedule */
	bool depends;	 /* an instance was connected to another member's own address */
	const char *reach, *name; /* of "tour.last" in docs/reference/formats.md, or NULL */
	const char
		*failure; /* as in a visit, for a failure of the tour that no visit has; or NULL */
};

/* Reports that a tour is under way for the next 30 s, so that the notifiers wait for its result. Call it before the first move,
 * and in every loop that waits; it asks the daemon at most once in five seconds. */
void fsd_tours_report_progress(struct fsd_query *q);

/* Records the result, and ends the report of progress. Call it once, at the end, so that all failures give one notification.
 * Retries for some seconds while the cluster has no leader. Returns false with the cause and the remedy in `error`. */
bool fsd_tours_record(struct fsd_query *q, const struct fsd_tour_result *result,
		      char error[FSD_SHOWN_SIZE]);

#endif

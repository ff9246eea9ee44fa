/* Counts the requests in flight, so that a watchdog can tell how long the oldest one has been there.
 *
 * The counters belong to the process, which serves one mount. A request costs two atomic additions per stage, and
 * neither a lock nor a look at the clock.
 */
#ifndef FUSEFS_INFLIGHT_H
#define FUSEFS_INFLIGHT_H

enum fsd_stage {
	FSD_STAGE_HANDLER, /* a request thread runs its handler, which never waits for other nodes or programs */
	FSD_STAGE_PENDING, /* it has a struct fsd_pend, and any thread may answer it */
	FSD_STAGES,
};

/* A request enters the stage. Returns the ticket that fsd_inflight_end() needs. [any thread] */
unsigned fsd_inflight_begin(enum fsd_stage stage);
void fsd_inflight_end(enum fsd_stage stage, unsigned ticket);

/* Advance the stage's clock by one tick. Returns a number of whole ticks for which some request has been in the stage;
 * 0 if all requests that were there at the previous tick have ended. [one thread] */
unsigned fsd_inflight_tick(enum fsd_stage stage);

#endif

/* The replica's life cycle: how far it has caught up, and whether it still runs. Any thread may ask, under any lock: its own
 * is a leaf.
 *
 *	OPENING ──→ CATCHING_UP ──→ SERVING              RUNNING ──→ FAILED
 *	   │             │  ↑          │                    │           │
 *	   ↓             ↓  │          ↓                    ↓           ↓
 *	UNFIT ←───────────  │  ────────┘                 CLOSING ──→ FAILED_CLOSING
 *	   └───────→ FETCHING
 */
#ifndef WALREPL_BASE_PHASE_H
#define WALREPL_BASE_PHASE_H

#include <pthread.h>
#include "guarded.h"

struct wrep;

enum wrep_phase_state {
	WREP_PHASE_OPENING, /* wrep_open() has not put everything in its place: nothing is delivered */
	WREP_PHASE_CATCHING_UP, /* entries are applied; names and content may be old */
	WREP_PHASE_SERVING, /* everything up to the leader's commit index at first contact is here, and sound */
	WREP_PHASE_UNFIT, /* a fetch is due: nothing is delivered any more, nor begun of what is queued */
	WREP_PHASE_FETCHING, /* the applier is at it, and uses the log */
};

enum wrep_phase_end {
	WREP_PHASE_RUNNING,
	WREP_PHASE_FAILED, /* an entry was passed over, or a file lacks something: nothing is delivered any more */
	WREP_PHASE_CLOSING, /* what raftlog still delivers is judged, but not applied */
	WREP_PHASE_FAILED_CLOSING,
};

struct wrep_phase {
	pthread_mutex_t lock;
	pthread_cond_t changed;
	enum wrep_phase_state state GUARDED_BY(lock);
	enum wrep_phase_end end GUARDED_BY(lock);
};

void wrep_phase_init(struct wrep_phase *p);
void wrep_phase_destroy(struct wrep_phase *p);

/* Moves from OPENING to CATCHING_UP, at the end of wrep_open(). */
void wrep_phase_opened(struct wrep *w);
void wrep_phase_wait_opened(struct wrep *w); /* or until the node stops */
/* Moves from CATCHING_UP to SERVING. False: a fetch is due instead. */
bool wrep_phase_serve(struct wrep *w);
/* May a snapshot transfer be requested now? Not while one is due or running, nor when the node stops. */
bool wrep_phase_can_be_unfit(struct wrep *w);
bool wrep_phase_unfit(struct wrep *w);		      /* makes a fetch due; false: it cannot */
bool wrep_phase_fetch(struct wrep *w);		      /* begins the fetch; false: the node stops */
void wrep_phase_fetched(struct wrep *w, bool is_fit); /* ends the fetch */
void wrep_phase_wait_fetched(struct wrep *w);	      /* waits for a running fetch to end */
bool wrep_phase_fail(struct wrep *w);		      /* false: it had failed before */
void wrep_phase_close(struct wrep *w);

/* Has wrep_open() finished? Whether the node has also caught up is told by wrep_is_ready(). */
bool wrep_opened(struct wrep *w);
bool wrep_phase_has_failed(struct wrep *w);
bool wrep_fetching(struct wrep *w); /* a fetch is due, or goes on: what is queued comes again */
bool wrep_closing(struct wrep *w);
bool wrep_stopping(struct wrep *w); /* it is closing, or has failed */
bool wrep_goes_on(struct wrep *w);  /* neither fetching nor stopping */
bool wrep_delivers(
	struct wrep *w); /* entries may be judged: it is opened, fit, and has not failed */

/* ---- writers ------------------------------------------------------------------------------------ */

/* May applications of this node write? Any thread, under any lock.
 *
 *	            the applier has come to where this node leads
 *	KEPT_OUT ───────────────────────────────────────────────→ WELCOME ←──┐
 *	   ↑                                                         │       │ the same
 *	   │  another node leads, or the files are unfit             ↓       │
 *	   └──────────────────────────────────────────────────── GO_ON ──────┘
 *	                                                  no leader is known
 *
 * Where the node delegates, it need not lead: delegation/delegation.c decides, and each file needs its delegation too.
 */

enum wrep_writers {
	WREP_WRITERS_KEPT_OUT,
	WREP_WRITERS_GO_ON,   /* writers that have begun may commit; no new one begins */
	WREP_WRITERS_WELCOME, /* new writers may begin too: no fence is closed */
};

void wrep_writers_keep_out(struct wrep *w);
void wrep_writers_suspend(struct wrep *w); /* from WELCOME to GO_ON; else nothing */
void wrep_writers_welcome(struct wrep *w);

bool wrep_writers_may_begin(const struct wrep *w);
bool wrep_writers_may_go_on(const struct wrep *w); /* also where they may begin */

#endif

/* A work that could not be done now is put off. Applier only, without a lock held. */
#ifndef WALREPL_APPLY_WAITING_H
#define WALREPL_APPLY_WAITING_H

#include "base/work.h"
#include "db/db.h"

/* What one attempt leaves to the next. Zeroed at first. */
struct wrep_retrying {
	uint64_t since;	    /* somebody keeps the database busy; 0: nobody has */
	uint64_t tried_ms;  /* the last attempt */
	uint64_t looked_ms; /* after so long it was asked last who that is */
	bool logged;
	uint64_t logged_full;
};

/* Another attempt ends at `now_ms`, since somebody is busy: for how long has that been so? [any] */
uint64_t wrep_busy_for_ms(struct wrep_retrying *t, uint64_t now_ms);
/* Who keeps it busy, for people; "": not to be found out. Slow: no lock held. [any] */
void wrep_find_holder(struct wrep_db *db, char process[WREP_PROCESS_SIZE]);

/* Is it worth another attempt: did this one end because somebody is busy, or for want of space or descriptors? */
bool wrep_apply_waits(int rc);
/* Then `work`, which runs, is put off; who has kept `db` busy for too long loses it. */
void wrep_apply_put_off(struct wrep_work *work, struct wrep_db *db, int rc,
			struct wrep_retrying *t);
/* After that `rc`, where nothing has been written yet: others may read it until the next attempt. */
void wrep_let_readers_in(struct wrep_db *db, int rc, const struct wrep_retrying *t);

#endif

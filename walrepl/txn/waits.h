/* How an attempt says what it waits for. include/requests.h describes the waits.
 *
 * Each function that returns WREP_AGAIN only notes the condition. Its caller releases what it holds, and returns that result
 * to the host. These functions may be called under any lock.
 */
#ifndef WALREPL_TXN_WAITS_H
#define WALREPL_TXN_WAITS_H

#include "db/db.h"
#include "requests.h"

/* Starts the thread. 0 or -errno. */
int wrep_waits_new(struct wrep *w);
/* Stops the thread, after the replica has ended its commits and jobs. Returns when no request is parked. */
void wrep_waits_stop(struct wrep *w);
/* Resumes the requests that an open has parked during the stop, by starting a step. Call it after wrep_applier_end_rest(). */
void wrep_waits_end_rest(struct wrep *w);
void wrep_waits_free(struct wrep *w);

/* Has the request waited long enough for others to close the database? Its first call starts the time. */
bool wrep_wait_is_late(struct wrep_op *op);
/* Waits until only `own_opens` handles of the database are open, or wrep_wait_is_late(). A program that has just closed
 * the database still counts for a moment: close(2) waits for FLUSH, but the kernel sends RELEASE later. WREP_AGAIN. */
int wrep_wait_closed(struct wrep_op *op, struct wrep_db *db, unsigned own_opens);
/* Waits until `holds`, called with db->lock held, is true. The code that makes it so calls wrep_waits_look(). WREP_AGAIN. */
int wrep_wait_until(struct wrep_op *op, struct wrep_db *db, bool (*holds)(struct wrep_db *db));
/* Waits for the right to write, as after -EROFS, for `limit_ms` from the request's arrival. True: the attempt
 * must return WREP_AGAIN. False: the wait is over, and the right has not come. No lock of a database held. */
bool wrep_wait_right(struct wrep *w, struct wrep_op *op, unsigned limit_ms);
/* Waits until the database has no undecided commit. WREP_AGAIN. */
int wrep_wait_decided(struct wrep_op *op, struct wrep_db *db);

/* Makes the request wait for a step, such as an entry, that the attempt is about to start. If the step starts, the attempt must
 * return WREP_AGAIN, and the step must end in wrep_wait_wake() with the pointer that is returned here. That may be NULL. */
struct wrep_request *wrep_wait_for_step(struct wrep_op *op);
/* Wakes a request whose step has ended. `result` 0 repeats it; -errno is the attempt's result. */
void wrep_wait_wake(struct wrep *w, struct wrep_request *request, int result);

/* Watches for signals while `op` is pending without a time limit. After one, `withdraw` is called with no lock held,
 * perhaps several times. It ends the op with -EINTR, unless that has ended or cannot be withdrawn. */
void wrep_wait_watch(struct wrep *w, struct wrep_op *op,
		     void (*withdraw)(struct wrep *w, struct wrep_op *op));

/* As wrep_waits_look(), after this node has got a delegation. */
void wrep_waits_granted(struct wrep *w);
/* Does a request wait for this node to be fresh (strict_reads.h)? [any thread, any lock] */
bool wrep_waits_include_strict_read(struct wrep *w);

#endif

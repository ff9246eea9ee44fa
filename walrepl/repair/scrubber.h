/* Reads pages from the disk and checks them: all of them slowly in the background, or those of one database on request. */
#ifndef WALREPL_REPAIR_SCRUBBER_H
#define WALREPL_REPAIR_SCRUBBER_H

#include "base/wrep.h"

struct wrep_db;
struct wrep_wire;

/* Is the beginning of the file damaged, or the file gone? Then a repair begins. For a file that
 * SQLite does not take for a database. False does not prove it sound. No lock held. [any thread] */
bool wrep_scrub_beginning(struct wrep_db *db);
/* Checks all pages of `db` as a read would get them. 0; -EBADMSG: the file is damaged or gone, and its repair begins;
 * -EAGAIN: it is changing, so some pages are unchecked; -errno. No lock held. [any thread] */
int wrep_scrub_cached(struct wrep_db *db);

/* Starts the background scrub, unless its period is WREP_NEVER. 0 or -errno. */
int wrep_scrub_start(struct wrep *w);
void wrep_scrub_stop(struct wrep *w);

#define WREP_VERIFY_QUESTION 12u
#define WREP_VERIFY_ANSWER 32u

/* Answer the question that has come on `asked` (wire.h). 0 or -errno: the stream is of no use. */
int wrep_verify_answer(struct wrep *w, struct wrep_wire *asked);

#endif

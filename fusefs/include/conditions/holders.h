/* The processes that have held a lock on a database for long, on any member: "lock_holders" of the status.
 *
 * Each node reports its own as a topic of its facts (daemon/holders.h). Texts stay as the status has them. [any thread]
 */
#ifndef FUSEFS_CONDITIONS_HOLDERS_H
#define FUSEFS_CONDITIONS_HOLDERS_H

#include <jansson.h>

#define FSD_HOLDERS_TOPIC "lock-holders"

/* A new value for "lock_holders", from the "facts" and "members" of `status`. */
json_t *fsd_lock_holders_of(const json_t *status);

/* These take an element of that list. The first tells whether it raises the condition `lock-blocks`. The second returns a new
 * string: "process 4711 (sqlite3) on 10.0.0.2:7000 (m2) has held the write lock of a.db for 25 s". */
bool fsd_holder_is_trouble(const json_t *holder);
json_t *fsd_holder_text(const json_t *status, const json_t *holder);

#endif

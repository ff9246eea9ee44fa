/* Would the cluster still commit after one more failure? This is the answer behind `status --check=cluster`. */
#ifndef FUSEFS_QUORUM_H
#define FUSEFS_QUORUM_H

#include <jansson.h>
#include "mount/mount.h"

/* Asks every voter, and returns a new object, or NULL when out of memory:
 *
 *   {"voters": 3, "needed": 2, "index": 17, "unhealthy": [{"node": "...", "address": "...", "connected": true, "why": "..."}]}
 *
 * "secret_conflict" also lists the addresses of members whose new secrets differ during a rotation, or none.
 *
 * A healthy voter has stored the Raft log up to "index". That is `index`, or the current commit index if `index` is 0. On a
 * busy cluster a voter is always a little behind, so a caller asks again with the "index" of the first answer.
 * Waits as long as fsd_ask_states(). [any thread that may wait for a peer] */
json_t *fsd_quorum_answer(struct fsd *fs, uint64_t index);

#endif

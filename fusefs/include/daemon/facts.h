/* Facts: what a machine knows about itself, and every member needs for the conditions.
 *
 * A node's facts are one JSON object with a key for each topic. `run`, the address holder and the daemon itself fill it. A topic
 * lapses unless its source repeats it. Facts live in memory only, and every user may read them, so they hold no secret.
 *
 * A node sends the object to all members after a change, and every few seconds. Another node's facts are only as trustworthy as
 * that node: print them as text, and never make a command of them. [any thread]
 */
#ifndef FUSEFS_DAEMON_FACTS_H
#define FUSEFS_DAEMON_FACTS_H

#include <jansson.h>
#include "raftlog.h"

struct fsd;
struct fsd_note;

#define FSD_FACT_BYTES 4000 /* of one topic's name and compact JSON */
#define FSD_FACT_TOPICS 24

void fsd_facts_start(struct fsd *fs);
void fsd_facts_stop(void);

/* Sets a topic of this node to a copy of `value`, for `valid_ms`. NULL removes it. Returns 0, -E2BIG beyond FSD_FACT_BYTES,
 * -ENOSPC beyond FSD_FACT_TOPICS, or -ENOMEM. */
int fsd_facts_put(const char *topic, const json_t *value, uint64_t valid_ms);

/* A member's facts as a new object. NULL: it is not connected, or has not reported yet. */
json_t *fsd_facts_of(const struct rlog_member *member);

/* The value of the status' "facts": fsd_facts_of() for each member that has some, by node ID. */
json_t *fsd_facts_json(const struct rlog_status *status);

/* The last value of `topic` that each other node has sent, connected or not, as a new object by node ID. */
json_t *fsd_facts_last_heard(const char *topic);

/* Answers root's request {"command": "facts", "topic": TEXT, "value": OBJECT or null, "valid_ms": N} with {} or an error.
 * Without "value", the answer is {"last": {NODE_ID: OBJECT}}: what each other node has sent last, even if it is gone now. */
json_t *fsd_facts_answer(const json_t *request);

/* Takes a note of kind FSD_NOTE_FACTS. `bytes` is the note that `head` was read from. */
void fsd_facts_told(uint64_t from, const struct fsd_note *head, const struct rlog_note *bytes);

#endif

/* The options of `mount` that all members must share: the mode, and what must agree with it.
 *
 * A set of values is a JSON object from option names to texts, and may lack any of them:
 *
 *   {"follow-writer": "off", "locks": "node", "xattrs": "off", "election-timeout": "2500"}
 *
 * The first two are the mode; "on" goes with "cluster" alone. NULL counts as an empty set. Results are new objects. [any thread]
 */
#ifndef FUSEFS_BASE_MODE_VALUES_H
#define FUSEFS_BASE_MODE_VALUES_H

#include <jansson.h>

#define FSD_MODE_FOLLOW "follow-writer"
#define FSD_MODE_LOCKS "locks"
#define FSD_MODE_XATTRS "xattrs"
#define FSD_MODE_ELECTION "election-timeout"

#define FSD_MODE_LEVEL 11 /* the format level from which the Raft log stores them */
#define FSD_ELECTION_MIN_MS 100
#define FSD_ELECTION_MAX_MS 3600000

/* The topic of a node's facts: {"own": VALUES in use, "cluster": VALUES stored, "waits": BOOL}. A tiebreaker has
 * only an election timeout of its own. "waits": it serves no files, because another mode is in effect. */
#define FSD_MODE_TOPIC "settings"

/* All names, then NULL. */
#define FSD_MODE_NAMES 4
extern const char *const fsd_mode_names[FSD_MODE_NAMES + 1];

bool fsd_mode_is_part(const char *name);

/* The valid values of `any`, which may come from a disk or a peer. */
json_t *fsd_mode_valid(const json_t *any);

/* Has `a` a value for `name`, and `b` another one? */
bool fsd_mode_conflicts_in(const json_t *a, const json_t *b, const char *name);
/* Do they conflict in a part of the mode? */
bool fsd_mode_conflicts(const json_t *a, const json_t *b);

/* The values of `values` that conflict with `other`, as options such as "--mode=all --xattrs=on". Empty without a conflict. */
struct fsd_mode_words {
	char text[96];
} fsd_mode_words(const json_t *values, const json_t *other);

#endif

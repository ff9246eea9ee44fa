/* What a predicate works with. It reads the status, and calls fsd_found() for each instance of its condition.
 *
 * Any key may be missing or have another type. Texts stay as the status has them (FSD_FOR_JSON), so never cut one.
 */
#ifndef FUSEFS_CONDITIONS_INQUIRY_H
#define FUSEFS_CONDITIONS_INQUIRY_H

#include <inttypes.h>
#include "base/json.h"
#include "conditions/conditions.h"

struct fsd_inquiry {
	const json_t *status;
	const char *mountpoint;
	const struct fsd_condition *row;
	json_t *found; /* the entries of the rows so far, including other members' */
};

/* Adds an entry, and returns it, borrowed. `member` has "node" and "address". NULL stands for this node in the scope
 * FSD_OF_NODE, and otherwise for none. The message is a clause without a final period. */
json_t *fsd_found(struct fsd_inquiry *q, const json_t *member, const char *format, ...)
	__attribute__((format(printf, 3, 4)));
/* Adds an entry with the row's summary, if `holds`. */
void fsd_found_if(struct fsd_inquiry *q, bool holds);
/* Replaces the remedy and the command of `entry`, on this node only. `command` is as in a row, and never a peer's text. */
void fsd_found_remedy(const struct fsd_inquiry *q, json_t *entry, const char *remedy,
		      const char *command);

/* Returns `command` with a row's placeholders filled in, as a new string; null for NULL. Only {node} needs an `entry`. */
json_t *fsd_inquiry_expand(const struct fsd_inquiry *q, const json_t *entry, const char *command);

/* Do both have the same "node"? */
bool fsd_is_same_node(const json_t *a, const json_t *b);
/* The first object of `list` with the "node" of `member`, or NULL. */
json_t *fsd_entry_about(const json_t *list, const json_t *member);
/* A topic of a member's facts, or NULL. */
json_t *fsd_member_facts(const json_t *status, const json_t *member, const char *topic);
/* The unit or container that is down on a member, as in the "part" of supervise/run/prover.h; or NULL. */
static inline json_t *fsd_member_down_part(const json_t *status, const json_t *member)
{
	return json_object_get(fsd_member_facts(status, member, "application"), "part");
}
/* The member on which an `app exec` runs, or NULL. */
json_t *fsd_member_in_exec(const json_t *status);
/* Is the member this node, or connected to it? */
bool fsd_member_is_present(const json_t *status, const json_t *member);
/* Where the cluster expects an application, each connected server reports on it once a second, even without a `run`. */
bool fsd_member_owes_report(const json_t *status, const json_t *member);

#endif

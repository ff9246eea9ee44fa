/* What a predicate works with. It reads the status, and calls fsd_found() for each instance of its condition.
 *
 * Any key may be missing or have another type. Texts stay as the status has them (FSD_FOR_JSON), so never cut one.
 */
#ifndef FUSEFS_CONDITIONS_INQUIRY_H
#define FUSEFS_CONDITIONS_INQUIRY_H

#include <inttypes.h>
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

/* The value at `path`, which is keys with dots between them; or NULL, "", 0 and false. */
json_t *fsd_at(const json_t *object, const char *path);
const char *fsd_text_at(const json_t *object, const char *path);
uint64_t fsd_number_at(const json_t *object, const char *path);
bool fsd_flag_at(const json_t *object, const char *path);
bool fsd_says_at(const json_t *object, const char *path, const char *text);

/* Declares `item`, and loops over the array `list`. `break` does not end this loop. */
#define FSD_EACH(item, list)                                                    \
	for (size_t item##_i = 0; item##_i < json_array_size(list); item##_i++) \
		for (json_t *item = json_array_get(list, item##_i); item; item = NULL)

/* Do both have the same "node"? */
bool fsd_is_same_node(const json_t *a, const json_t *b);
/* The first object of `list` with the "node" of `member`, or NULL. */
json_t *fsd_entry_about(const json_t *list, const json_t *member);
/* A topic of a member's facts, or NULL. */
json_t *fsd_member_facts(const json_t *status, const json_t *member, const char *topic);
/* Is the member this node, or connected to it? */
bool fsd_member_is_present(const json_t *status, const json_t *member);
/* Where the cluster expects an application, each connected server reports on it once a second, even without a `run`. */
bool fsd_member_owes_report(const json_t *status, const json_t *member);

#endif

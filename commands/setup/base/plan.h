/* What setup builds on a machine, and how far it has come: a set of named texts, which base/setup_keys.h lists.
 *
 * The machine's record, /etc/dqlitefs/setup/INSTANCE.json, holds all of them as one JSON object. An invitation holds the shared
 * ones. A reader ignores names that it does not know.
 */
#ifndef COMMANDS_SETUP_BASE_PLAN_H
#define COMMANDS_SETUP_BASE_PLAN_H

#include <jansson.h>
#include "base/setup_keys.h"

#define FSD_PLAN_KEY(key, ...) FSD_PLAN_##key,
enum fsd_plan_key { FSD_SETUP_KEYS(FSD_PLAN_KEY) FSD_PLAN_KEYS };

struct fsd_plan {
	const char *of[FSD_PLAN_KEYS]; /* NULL: not set. The texts last as long as the process. */
};

/* The key's name in JSON, which is also that of its option. */
const char *fsd_plan_name(enum fsd_plan_key key);

/* Has `key` one of `traits`, a mask of enum fsd_key_trait? */
bool fsd_plan_is(enum fsd_plan_key key, int traits);

/* Loops over the keys that have one of `traits`. */
#define FSD_EACH_KEY(key, traits)                                   \
	for (enum fsd_plan_key key = 0; key < FSD_PLAN_KEYS; key++) \
		if (fsd_plan_is(key, traits))

/* Is `key` set to `text`? NULL stands for not set. */
bool fsd_plan_says(const struct fsd_plan *plan, enum fsd_plan_key key, const char *text);

/* The value of a key with the trait LINES or COMMAS is a list, which the record stores as one text. An empty list is not set. Any
 * other value reads as a list of one item. A returned list is never NULL, and lasts as long as the process. */
const char *const *fsd_plan_list(const struct fsd_plan *plan, enum fsd_plan_key key);
bool fsd_plan_has(const struct fsd_plan *plan, enum fsd_plan_key key, const char *item);
void fsd_plan_set_list(struct fsd_plan *plan, enum fsd_plan_key key, const char *const *list);
/* Appends those `items` that the key's list lacks. */
void fsd_plan_add(struct fsd_plan *plan, enum fsd_plan_key key, const char *const *items);
/* Removes `item`, which may be NULL, from the key's list. */
void fsd_plan_remove(struct fsd_plan *plan, enum fsd_plan_key key, const char *item);

/* Do the options `given` remove `key` with an empty --health or --archive? */
bool fsd_plan_removes_group(const struct fsd_plan *given, enum fsd_plan_key key);

/* Can `text` be printed as it is, and stand in one line of a file? Control characters and invalid UTF-8 cannot. */
bool fsd_plan_is_text(const char *text);

/* The keys that have one of `traits`, as a new object. */
json_t *fsd_plan_json(const struct fsd_plan *plan, int traits);

/* Reads those keys from `object`. Returns false if a value is no such text, or the ID or the absolute directory is missing. */
bool fsd_plan_of_json(const json_t *object, int traits, struct fsd_plan *out);

#endif

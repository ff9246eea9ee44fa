/* A snapshot transfer renames files by their IDs before it fetches, so that it finds the pages that it already has.
 *
 * The *places* say under which name each file lies in the data directory: a manifest with only IDs and names. They are a hint.
 * Every page is compared afterwards, so a wrong or missing place costs only the fetch.
 */
#ifndef WALREPL_REPAIR_PLACES_H
#define WALREPL_REPAIR_PLACES_H

#include <stdint.h>

struct wrep;
struct wrep_db;
struct wrep_manifest;

/* Adds the place of a file, with a copy of `name`. Does nothing without memory. */
void wrep_places_add(struct wrep_manifest *places, uint64_t id, const char *name);

/* Moves the files that `m`, which is sorted, calls otherwise, and updates `places`. A kept file gets its new name, and must be a
 * regular one; if that fails, it goes to `retire`. Any other becomes moved-ID (db/state_files.h) until it is fetched. The
 * transfer's mark is set. 0 or -errno. [applier] */
int wrep_places_follow(struct wrep *w, struct wrep_manifest *places, const struct wrep_manifest *m,
		       void (*retire)(struct wrep_db *db, const char *cause));

#endif

/* The paths at which this node may have put something: those of a manifest, and those that later entries give.
 *
 * Every entry counts as if it took effect. It touches no file, and takes no lock. [one caller at a time]
 */
#ifndef WALREPL_SNAPSHOT_NAME_HISTORY_H
#define WALREPL_SNAPSHOT_NAME_HISTORY_H

#include <stdint.h>
#include "hash.h"
#include "record/entry.h"
#include "record/manifest.h"

/* A file or a directory. */
struct wrep_past_owner {
	uint64_t id;
	bool is_dir;
	const struct wrep_past_name *origin; /* its path in the manifest; NULL: an entry makes it */
	struct wrep_past_name *name;	     /* its last path */
	UT_hash_handle hh;
};

struct wrep_past_name {
	struct wrep_past_name *parent, *child, *sibling;
	struct wrep_past_owner *owner; /* after the last entry; or NULL */
	const struct wrep_past_owner
		*arrival;  /* the last file of the manifest that is renamed here */
	unsigned arrivals; /* how often an entry gives the path to a file */
	bool is_listed;	   /* a file of the manifest has it */
	bool is_dir;	   /* a directory has it at some time */
	bool is_moved;	   /* a directory is renamed from here, or to here */
	UT_hash_handle hh;
	char path[];
};

/* All zeros at first. Release it with wrep_name_history_clear(), also after an error. */
struct wrep_name_history {
	struct wrep_past_name *names;
	struct wrep_past_owner *owners;
};

/* These add the names of a manifest, the effect of the later entry `index`, and a path that some file had. 0 or -ENOMEM. */
int wrep_name_history_begin(struct wrep_name_history *h, const struct wrep_manifest *m);
int wrep_name_history_apply(struct wrep_name_history *h, uint64_t index,
			    const struct wrep_entry *e);
int wrep_name_history_add(struct wrep_name_history *h, const char *path);

/* The record of the first `len` bytes of `path`, or NULL. Each directory above a recorded path has one too. */
struct wrep_past_name *wrep_name_history_find(const struct wrep_name_history *h, const char *path,
					      size_t len);
/* Is `id` a file of the manifest that no entry removes or replaces? */
bool wrep_name_history_keeps(const struct wrep_name_history *h, uint64_t id);
void wrep_name_history_clear(struct wrep_name_history *h);

#endif

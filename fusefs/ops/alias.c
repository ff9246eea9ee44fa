/* See alias.h. A table holds each thread's last lookup. */
#include "ops/alias.h"

#include <stdatomic.h>
#include <string.h>
#include <xxhash.h>

#define SLOTS 4096
/* The kernel may ask twice for one name: to check the entry that it has, and to replace it. */
#define ALIASES_MAX 2

/* Only threads whose IDs share a slot write it at the same time. One of them then finds no earlier lookup. */
struct last_lookup {
	_Atomic pid_t tid;
	_Atomic unsigned aliases;
	_Atomic uint64_t found, name_hash;
};

static struct last_lookup slots[SLOTS];

bool fsd_alias_is_due(pid_t tid, uint64_t parent, const char *name, uint64_t found)
{
	struct last_lookup *last = &slots[tid % SLOTS];
	const uint64_t name_hash = XXH3_64bits_withSeed(name, strlen(name), parent);

	if (!tid)
		return false;
	if (found && last->tid == tid && last->found == found && last->name_hash != name_hash &&
	    last->aliases++ < ALIASES_MAX)
		return true;
	last->tid = tid;
	last->aliases = 0;
	last->found = found;
	last->name_hash = name_hash;
	return false;
}

/* See alias.h. A table holds what each thread has found under the last two names that it looked up. */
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
	_Atomic uint64_t name_hash, found;
	_Atomic uint64_t name_hash_before, found_before; /* of the previous name */
};

static struct last_lookup slots[SLOTS];
/* The threads of an unseen PID namespace cannot be told apart, so their lookups are kept by name. */
static struct last_lookup unseen[SLOTS];

static struct last_lookup *slot_of(pid_t tid, uint64_t name_hash)
{
	return tid ? &slots[tid % SLOTS] : &unseen[name_hash % SLOTS];
}

bool fsd_alias_is_due(pid_t tid, uint64_t parent, const char *name, uint64_t found)
{
	const uint64_t name_hash = XXH3_64bits_withSeed(name, strlen(name), parent);
	struct last_lookup *last = slot_of(tid, name_hash);

	if (last->tid != tid || last->name_hash != name_hash) {
		last->found_before = last->tid == tid ? last->found : 0;
		last->name_hash_before = last->name_hash;
		last->tid = tid;
		last->name_hash = name_hash;
		last->aliases = 0;
	}
	last->found = found;
	if (!tid || !found || found != last->found_before || last->aliases == ALIASES_MAX)
		return false;
	last->aliases++;
	return true;
}

uint64_t fsd_alias_found(pid_t tid, uint64_t parent, const char *name)
{
	const uint64_t name_hash = XXH3_64bits_withSeed(name, strlen(name), parent);
	const struct last_lookup *last = slot_of(tid, name_hash);

	if (last->tid != tid)
		return 0;
	if (last->name_hash == name_hash)
		return last->found;
	return last->name_hash_before == name_hash ? last->found_before : 0;
}

static void forget(_Atomic uint64_t *found, uint64_t id)
{
	if (*found == id)
		atomic_compare_exchange_strong(found, &id, 0);
}

void fsd_alias_forget(uint64_t id)
{
	for (struct last_lookup *last = slots; last < slots + SLOTS; last++) {
		forget(&last->found, id);
		forget(&last->found_before, id);
	}
}

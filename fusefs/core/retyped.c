/* See retyped.h. */
#include "core/retyped.h"

#include <string.h>
#include <xxhash.h>
#include "core/caller.h"
#include "node/process.h"

#define SLOTS 1024
#define FOUND_BITS 2

enum found { FOUND_NOTHING, FOUND_FILE, FOUND_DIRECTORY };

/* The names that the kernel may use without asking: each one's hash, with its enum found in the lowest bits. */
static _Atomic uint64_t kept[SLOTS];

static uint64_t hash_of(uint64_t parent, const char *name)
{
	return XXH3_64bits_withSeed(name, strlen(name), parent) << FOUND_BITS;
}

static enum found type_of(const struct fsd_inode *inode)
{
	return !inode ? FOUND_NOTHING : inode->dir ? FOUND_DIRECTORY : FOUND_FILE;
}

void fsd_retyped_keeps(uint64_t parent, const char *name, const struct fsd_inode *inode)
{
	const uint64_t hash = hash_of(parent, name);

	kept[(hash >> FOUND_BITS) % SLOTS] = hash | type_of(inode);
}

/* The type that the kernel has kept, if this is the first answer to contradict it. */
static enum found take_kept(uint64_t hash, enum found now)
{
	_Atomic uint64_t *slot = &kept[(hash >> FOUND_BITS) % SLOTS];
	const uint64_t type = *slot ^ hash;

	if (type > FOUND_DIRECTORY || type == now)
		return FOUND_NOTHING;
	*slot = 0;
	return (enum found)type;
}

void fsd_retyped_expired(uint64_t parent, const char *name)
{
	take_kept(hash_of(parent, name), FOUND_NOTHING);
}

bool fsd_retyped_restarts(pid_t tid, uint64_t parent, const char *name,
			  const struct fsd_inode *inode)
{
	const uint64_t hash = hash_of(parent, name);
	const enum found now = type_of(inode), cached = take_kept(hash, now);
	struct fsd_caller *caller = fsd_caller_of(tid);
	struct fsd_last_types *s;
	enum found last, source;
	bool restarts;

	if (!tid || !caller)
		return false;
	s = &caller->types;
	last = s->name_hash == hash ? s->last : FOUND_NOTHING;
	source = s->name_hash == hash ? s->before : FOUND_NOTHING;
	restarts = now && source && now != source && last != source &&
		   fsd_process_may_be_renaming(tid);
	s->name_hash = restarts ? 0 : hash;
	s->before = cached ? cached : last;
	s->last = now;
	return restarts;
}

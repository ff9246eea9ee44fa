/* See retyped.h. */
#include "ops/retyped.h"

#include <string.h>
#include <xxhash.h>
#include "node/process.h"

#define SLOTS 1024

enum found { FOUND_NOTHING, FOUND_FILE, FOUND_DIRECTORY };

/* A thread's last two lookups, if they were of one name. Threads that share a slot displace each other. */
static struct slot {
	_Atomic uint64_t key;
	_Atomic enum found last, before;
} slots[SLOTS];

bool fsd_retyped_restarts(pid_t tid, uint64_t parent, const char *name,
			  const struct fsd_inode *inode)
{
	const uint64_t key = XXH3_64bits_withSeed(name, strlen(name), parent) + (uint64_t)tid;
	const enum found now = !inode ? FOUND_NOTHING : inode->dir ? FOUND_DIRECTORY : FOUND_FILE;
	struct slot *s = &slots[tid % SLOTS];
	const enum found last = s->key == key ? s->last : FOUND_NOTHING;
	const enum found source = s->key == key ? s->before : FOUND_NOTHING;
	const bool restarts = tid && now && source && now != source && last != source &&
			      fsd_process_may_be_renaming(tid);

	s->key = restarts ? 0 : key;
	s->before = last;
	s->last = now;
	return restarts;
}

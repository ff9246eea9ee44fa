/* A hash table for what exists once for each file. It costs about 20 bytes for an item, where uthash (hash.h) takes 64.
 *
 * A map holds pointers to items that the caller owns and that know their own keys. It keeps them in the order in which they
 * were added. All zero is an empty map, and an empty map holds no memory. The caller guards a map.
 */
#ifndef WALREPL_MAP_H
#define WALREPL_MAP_H

#include <stddef.h>
#include <stdint.h>

struct wrep_map_entry;

struct wrep_map {
	uint32_t count; /* of items */
	/* map.c's alone */
	uint32_t used, capacity;
	struct wrep_map_entry *entries;
};

/* Is `key`, as it was given to wrep_map_find(), that of `item`? */
typedef bool wrep_map_has_key(const void *item, const void *key);

/* The item with this key, or NULL. */
void *wrep_map_find(const struct wrep_map *map, const void *key, size_t key_bytes,
		    wrep_map_has_key *has_key);
/* Adds an item, without looking for another with this key. 0, or -ENOMEM: then nothing has changed. */
int wrep_map_add(struct wrep_map *map, const void *key, size_t key_bytes, void *item);
/* Removes an item, which must have been added with this key. */
void wrep_map_remove(struct wrep_map *map, const void *key, size_t key_bytes, const void *item);
/* Forgets all items. */
void wrep_map_clear(struct wrep_map *map);

/* The items one by one, oldest first, and then NULL. `*position` is 0 at first. The map must not change meanwhile. */
void *wrep_map_next(const struct wrep_map *map, uint32_t *position);

#endif

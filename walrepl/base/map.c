/* See map.h. One allocation holds the entries, and behind them the buckets:
 *
 *   entries   [0, used) in the order of their arrival; a removed one has no item   | room, up to `capacity`
 *   buckets   capacity / 2 links, each to the first entry of a chain
 *
 * A link is the position of an entry plus one, so 0 ends a chain. A map that is full or mostly empty moves to a new allocation
 * without its removed entries. That touches no item, because the entries have the hashes.
 */
#include "map.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "hash.h"

#define CAPACITY_MIN 8U /* every capacity is a power of two */
#define COUNT_MAX (1U << 30)

struct wrep_map_entry {
	void *item;
	uint32_t hash;
	uint32_t next; /* a link */
};

static uint32_t *bucket_of(const struct wrep_map *map, uint32_t hash)
{
	return (uint32_t *)(map->entries + map->capacity) + (hash & (map->capacity / 2 - 1));
}

static void append(struct wrep_map *map, uint32_t hash, void *item)
{
	uint32_t *bucket = bucket_of(map, hash);

	map->entries[map->used] = (struct wrep_map_entry){item, hash, *bucket};
	*bucket = ++map->used;
	map->count++;
}

/* Moves the map to a new allocation, with room for at least half as many items again. 0 or -ENOMEM. */
static int move(struct wrep_map *map)
{
	struct wrep_map fresh = {.capacity = CAPACITY_MIN};
	size_t bucket_bytes;

	if (map->count > COUNT_MAX)
		return -ENOMEM;
	while (fresh.capacity < map->count + map->count / 2)
		fresh.capacity *= 2;
	bucket_bytes = fresh.capacity / 2 * sizeof(uint32_t);
	/* Room that is never written takes no memory. */
	fresh.entries = malloc(fresh.capacity * sizeof *fresh.entries + bucket_bytes);
	if (!fresh.entries)
		return -ENOMEM;
	memset(fresh.entries + fresh.capacity, 0, bucket_bytes);
	for (uint32_t i = 0; i < map->used; i++)
		if (map->entries[i].item)
			append(&fresh, map->entries[i].hash, map->entries[i].item);
	free(map->entries);
	*map = fresh;
	return 0;
}

void *wrep_map_find(const struct wrep_map *map, const void *key, size_t key_bytes,
		    wrep_map_has_key *has_key)
{
	const uint32_t hash = rlog_hash(key, key_bytes);

	for (uint32_t link = map->count ? *bucket_of(map, hash) : 0; link;) {
		const struct wrep_map_entry *entry = &map->entries[link - 1];

		if (entry->hash == hash && has_key(entry->item, key))
			return entry->item;
		link = entry->next;
	}
	return NULL;
}

int wrep_map_add(struct wrep_map *map, const void *key, size_t key_bytes, void *item)
{
	assert(item);
	if (map->used == map->capacity && move(map))
		return -ENOMEM;
	append(map, rlog_hash(key, key_bytes), item);
	return 0;
}

void wrep_map_remove(struct wrep_map *map, const void *key, size_t key_bytes, const void *item)
{
	const uint32_t hash = rlog_hash(key, key_bytes);
	struct wrep_map_entry *entry;
	uint32_t *link;

	assert(map->count);
	for (link = bucket_of(map, hash);; link = &entry->next) {
		assert(*link);
		entry = &map->entries[*link - 1];
		if (entry->item == item && entry->hash == hash)
			break;
	}
	*link = entry->next;
	entry->item = NULL;
	if (!--map->count)
		wrep_map_clear(map);
	else if (map->count < map->capacity / 8)
		move(map); /* without memory it stays as large as it is */
}

void wrep_map_clear(struct wrep_map *map)
{
	free(map->entries);
	*map = (struct wrep_map){0};
}

void *wrep_map_next(const struct wrep_map *map, uint32_t *position)
{
	while (*position < map->used) {
		void *item = map->entries[(*position)++].item;

		if (item)
			return item;
	}
	return NULL;
}

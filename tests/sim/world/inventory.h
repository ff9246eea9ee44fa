/* What a replica holds: its replicated names, with their versions and attributes. */
#ifndef TESTS_SIM_INVENTORY_H
#define TESTS_SIM_INVENTORY_H

#include "world/world.h"

struct sim_item {
	char *name;
	bool is_dir;
	uint64_t version, checksum, lag;
	mode_t mode;
	nlink_t links;
	uid_t uid;
	gid_t gid;
	uint64_t xattrs; /* a hash */
};

/* Sorted by name. Zero it before its first use. */
struct sim_inventory {
	struct sim_item *items;
	size_t count;
};

void sim_inventory_add(struct sim_inventory *all,
		       const struct sim_item *item); /* copies the name */
/* Replaces `out` with what the replica shows. In a fiber of its node. */
void sim_inventory_list(struct wrep *w, struct sim_inventory *out);
/* The same from a fiber of no node. Returns false if the node is not up. */
bool sim_inventory_take(struct sim_node *node, struct sim_inventory *out);

/* NULL if they are equal, else the first difference, until the next call. A log has no `attributes` to compare. */
const char *sim_inventory_difference(const struct sim_inventory *a, const struct sim_inventory *b,
				     bool attributes);

/* Has `node` compare every page on its disk with what was committed, at the request of `asker`. Returns true if all were
 * read and are sound. Damage is repaired afterwards. */
bool sim_inventory_verify(struct sim_node *asker, struct sim_node *node);

#endif

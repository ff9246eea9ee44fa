/* A node's table of user and group IDs: --map-user and --map-group.
 *
 * The Raft log, the data directory, backups and archives have the cluster's numbers. The kernel, and so every program, has the
 * local ones. The table is a permutation, so no two owners ever merge. The number that a pair displaces gets the one that has
 * become free:
 *
 *	given   701:702  702:703
 *	implied 703:701
 *
 * ID 0 and the "no change" of chown(2), -1, always stay as they are.
 */
#ifndef FUSEFS_BASE_OWNERS_H
#define FUSEFS_BASE_OWNERS_H

#include <jansson.h>
#include <stdint.h>
#include <sys/stat.h>

#define FSD_IDS_MAX 256

/* All zeros: every ID stays. */
struct fsd_ids {
	unsigned count;
	uint32_t cluster[FSD_IDS_MAX], local[FSD_IDS_MAX];
};

struct fsd_owners {
	struct fsd_ids users, groups;
};

/* The daemon's own table. It is filled before the first thread starts, and is constant from then on. */
extern struct fsd_owners fsd_node_owners;

/* Add a pair, or the text "CLUSTER:LOCAL". They return NULL, or a static text that says what is wrong. */
const char *fsd_ids_add(struct fsd_ids *ids, uint32_t cluster, uint32_t local);
const char *fsd_ids_parse(struct fsd_ids *ids, const char *text);

uint32_t fsd_id_to_local(const struct fsd_ids *ids, uint32_t cluster);
uint32_t fsd_id_to_cluster(const struct fsd_ids *ids, uint32_t local);

/* Translate the owner and the group in `st`. */
void fsd_owners_to_local(const struct fsd_owners *owners, struct stat *st);
void fsd_owners_to_cluster(const struct fsd_owners *owners, struct stat *st);

/* Adds "owners": {"users": [{"cluster": 701, "local": 702}], "groups": []} to a status, unless the table is empty. */
void fsd_owners_add_to_status(const struct fsd_owners *owners, json_t *status);
/* Reads the table from the "owners" of a status. `status` may be NULL. */
void fsd_owners_of_status(const json_t *status, struct fsd_owners *out);

#endif

/* The state from which a restored or recovered cluster began: DATA/.dqlitefs/origin, on the node where that command ran.
 *
 * An archiver asks all members for it, and records it in the archive (backup/archive/lines.h). Without it, a restore takes the cluster for
 * an unrelated one, and refuses to choose.
 */
#ifndef FUSEFS_BASE_ORIGIN_H
#define FUSEFS_BASE_ORIGIN_H

#include <jansson.h>
#include <stdint.h>

struct fsd_origin {
	uint32_t parent; /* a line of an archive */
	uint64_t fork;	 /* the parent's entry; 0: the origin is not known */
	uint64_t serial; /* the parent's last sign of life by then (backup/archive/stamp.h) */
	uint64_t index;	 /* by this entry of its own, the cluster had all of that state */
};

/* Is `origin` to replace `known`? A cluster keeps its first parent, so only a later state of that parent does. */
bool fsd_origin_supersedes(const struct fsd_origin *origin, const struct fsd_origin *known);

/* Convert an origin to a new JSON object, and back. NULL or any other JSON gives zeros. */
json_t *fsd_origin_json(const struct fsd_origin *origin);
struct fsd_origin fsd_origin_of(const json_t *json);

/* Returns zeros if the state directory has no readable record for that cluster. */
struct fsd_origin fsd_origin_read(int state_fd, uint64_t cluster_id);
/* Replaces the record durably, if `origin` supersedes it. 0 or -errno. */
int fsd_origin_write(int state_fd, uint64_t cluster_id, const struct fsd_origin *origin);

#endif

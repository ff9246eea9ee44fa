#include "world/damage.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include "db/db.h"
#include "db/held.h"
#include "log/segment.h"
#include "log/snapshot.h"
#include "lossy/disk.h"
#include "repair/page_check.h"
#include "world/machine.h"
#include "world/memory.h"

/* A flip lasts as long as its sector reads like this. */
struct flip {
	struct flip *older;
	const struct sim_node *node;
	uint64_t off;
	unsigned bit;
	uint8_t sector[DISK_SECTOR];
	size_t sector_len;
};

static struct flip *last_flip;

static void remember(const struct sim_node *node, uint64_t ino, uint64_t off, unsigned bit)
{
	struct flip *f = sim_alloc(sizeof *f);

	*f = (struct flip){.older = last_flip, .node = node, .off = off, .bit = bit};
	f->sector_len = disk_read(sim_machines[node->index].data.disk, ino, f->sector, DISK_SECTOR,
				  off / DISK_SECTOR * DISK_SECTOR);
	last_flip = f;
}

static uint64_t inode_of(const struct disk *disk, const char *path)
{
	char name[DISK_NAME_MAX + 1];
	uint64_t ino = DISK_ROOT;

	for (path += *path == '/'; ino && *path; path += *path == '/') {
		const size_t len = strcspn(path, "/");

		*(char *)mempcpy(name, path, len) = 0;
		ino = disk_lookup(disk, ino, name);
		path += len;
	}
	return ino;
}

/* May the block at `off` be a hole? That is not on a real disk, and has no checksum (docs/guarantees.md). */
static bool is_blank(struct disk *disk, uint64_t ino, uint64_t off)
{
	static const uint8_t zeros[DISK_BLOCK];
	uint8_t block[DISK_BLOCK];
	const size_t len = disk_read(disk, ino, block, DISK_BLOCK, off / DISK_BLOCK * DISK_BLOCK);

	return !memcmp(block, zeros, len);
}

static bool flip_bit(struct sim_node *node, const char *dir, const char *name)
{
	struct disk *disk = sim_machines[node->index].data.disk;
	char path[2 * WREP_PATH_MAX];
	const unsigned bit = (unsigned)sim_below(8);
	struct stat st;
	uint64_t off;
	int rv;

	snprintf(path, sizeof path, "%s/%s", dir, name);
	if (disk_stat(disk, inode_of(disk, path), &st) || !st.st_size)
		return false;
	off = sim_below((uint64_t)st.st_size);
	if (!strcmp(dir, SIM_DATA_DIR) && is_blank(disk, st.st_ino, off)) {
		sim_count("known limit: no bit flips in a hole");
		return false;
	}
	sim_uncounted_begin();
	rv = disk_flip(disk, st.st_ino, off, bit);
	sim_uncounted_end();
	if (rv)
		return false;
	remember(node, st.st_ino, off, bit);
	sim_trace("world: a bit flips in %s of node %u, at %" PRIu64, path, node->index, off);
	return true;
}

/* The snapshot, or a segment but the newest two. A flip in the last write cannot be told from a torn write. */
static const char *old_log_file(const struct sim_node *node)
{
	const struct disk *disk = sim_machines[node->index].data.disk;
	const uint64_t dir = inode_of(disk, SIM_RAFT_DIR);
	const char *name, *chosen = RLOG_SNAPSHOT_NAME;
	uint64_t ino, seq, newest = 0;

	for (size_t i = 0; (name = disk_list(disk, dir, i, &ino)); i++)
		if (rlog_segment_name_parse(name, &seq) && seq > newest)
			newest = seq;
	for (size_t i = 0; (name = disk_list(disk, dir, i, &ino)); i++)
		if (rlog_segment_name_parse(name, &seq) && seq + 1 < newest && sim_one_in(2))
			chosen = name;
	return chosen;
}

bool sim_damage_file(struct sim_node *node, const char *name)
{
	const bool flipped = flip_bit(node, SIM_DATA_DIR, name);

	if (flipped && !node->flipped_since)
		node->flipped_since = sim_now();
	return flipped;
}

static bool find_side_file(const struct sim_node *node, const char *name,
			   char side[WREP_PATH_MAX + 16])
{
	static const char *const suffixes[] = {"-wal", "-journal"};
	const struct disk *disk = sim_machines[node->index].data.disk;

	for (size_t i = 0; i < sizeof suffixes / sizeof *suffixes; i++) {
		char path[2 * WREP_PATH_MAX];
		struct stat st;

		snprintf(side, WREP_PATH_MAX + 16, "%s%s", name, suffixes[i]);
		snprintf(path, sizeof path, "%s/%s", SIM_DATA_DIR, side);
		if (!disk_stat(disk, inode_of(disk, path), &st) && st.st_size)
			return true;
	}
	return false;
}

bool sim_damage_has_side_file(const struct sim_node *node, const char *name)
{
	return find_side_file(node, name, (char[WREP_PATH_MAX + 16]){0});
}

bool sim_damage_side_file(struct sim_node *node, const char *name)
{
	char side[WREP_PATH_MAX + 16];

	return find_side_file(node, name, side) && sim_damage_file(node, side);
}

bool sim_damage_remove(struct sim_node *node, const char *name)
{
	struct disk *disk = sim_machines[node->index].data.disk;
	struct disk_op op = {.kind = DISK_REMOVE};
	char path[2 * WREP_PATH_MAX], *slash;

	snprintf(path, sizeof path, "%s/%s", SIM_DATA_DIR, name);
	slash = strrchr(path, '/');
	*slash = 0;
	op.ino = inode_of(disk, path);
	snprintf(op.name, sizeof op.name, "%s", slash + 1);
	if (!op.ino || disk_check(disk, &op))
		return false;
	sim_uncounted_begin();
	disk_do(disk, &op, false);
	sim_uncounted_end();
	sim_trace("world: the backing file of %s is removed on node %u", name, node->index);
	if (!node->flipped_since)
		node->flipped_since = sim_now();
	return true;
}

bool sim_damage_log(struct sim_node *node)
{
	return flip_bit(node, SIM_RAFT_DIR, old_log_file(node));
}

/* ---- reads that the daemon cannot check ----
 *
 * docs/reference/consistency.md states when the daemon lacks the hashes of a file's version. Such a read does not show a flip
 * here, and is counted. Every other read does. */

static bool cannot_be_checked(const struct wrep_db *db)
{
	return !wrep_held_is_known(db) || wrep_held_lacks_file_version(db);
}

static void hide_flips(uint8_t *buf, size_t got, uint64_t off)
{
	for (const struct flip *f = last_flip; f; f = f->older) {
		const uint64_t start = f->off / DISK_SECTOR * DISK_SECTOR;

		if (f->node != sim_self()->node || start < off ||
		    start + f->sector_len > off + got ||
		    memcmp(buf + (start - off), f->sector, f->sector_len))
			continue;
		buf[f->off - off] ^= (uint8_t)(1u << f->bit);
		sim_count("known limit: a flipped page was read while it could not be checked");
	}
}

SIM_WRAPS(wrep_pages_are_sound);
bool __wrap_wrep_pages_are_sound(struct wrep_file *f, uint8_t *buf, size_t got, size_t len,
				 uint64_t off)
{
	const bool could_not = cannot_be_checked(f->db);
	const bool sound = sim_planted("reads-not-checked") ||
			   __real_wrep_pages_are_sound(f, buf, got, len, off);

	if (sound && (could_not || cannot_be_checked(f->db)))
		hide_flips((uint8_t *)buf, got, off);
	return sound;
}

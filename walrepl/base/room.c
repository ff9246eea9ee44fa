/* See room.h. */
#include "base/room.h"

#include <errno.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include "base/io.h"
#include "base/report.h"
#include "base/wrep.h"
#include "peer_disks.h"
#include "spare_inodes.h"

#define FLOOR_BYTES_MAX (32U << 20)
#define RESERVE_BYTES_MAX (256U << 20)
#define RESERVE_INODES_MAX 1024
#define FEW_INODES 32768 /* more than programs take between two looks */
#define PEER_MS 5000	 /* for which a peer's figures count */
#define LINES_A_MINUTE 5

static uint64_t floor_bytes(uint64_t size_bytes)
{
	return MIN(size_bytes / 10, FLOOR_BYTES_MAX);
}

/* The bytes that the demand must leave free on a disk of that size. */
static uint64_t left_bytes(const struct wrep_demand *demand, uint64_t size_bytes)
{
	const uint64_t reserve = MIN(size_bytes / 5, RESERVE_BYTES_MAX);

	if (demand->leaves == WREP_LEAVES_LITTLE)
		return WREP_LEFT_BYTES;
	if (demand->leaves == WREP_LEAVES_HALF_FLOOR)
		return WREP_LEFT_BYTES + floor_bytes(size_bytes) / 2;
	return WREP_LEFT_BYTES + MIN(floor_bytes(size_bytes) + demand->extra_bytes, reserve);
}

static uint64_t reserved_inodes(uint64_t inodes)
{
	return MIN(inodes / 10, RESERVE_INODES_MAX);
}

uint64_t wrep_inodes_available(uint64_t free_inodes, uint64_t inodes)
{
	return inodes ? free_inodes - MIN(free_inodes, reserved_inodes(inodes)) : UINT64_MAX;
}

static bool may_log(struct rlog_allowance *lines)
{
	return rlog_allowance_take(lines, wrep_now_ms(), LINES_A_MINUTE, RLOG_MINUTE_MS);
}

/* ---- this node ---------------------------------------------------------------------------------- */

static int admit_here(struct wrep *w, const struct wrep_demand *demand)
{
	const uint64_t free_bytes = rlog_free_bytes(w->config.data_fd);
	uint64_t size_bytes, needed_bytes;
	struct statvfs about;

	if (free_bytes >= demand->bytes + WREP_LEFT_BYTES + RESERVE_BYTES_MAX ||
	    fstatvfs(w->config.data_fd, &about))
		return 0;
	size_bytes = (uint64_t)about.f_blocks * about.f_frsize;
	needed_bytes = demand->bytes + left_bytes(demand, size_bytes);
	if (free_bytes >= needed_bytes)
		return 0;
	if (may_log(&w->room.room_lines))
		wrep_logf(
			w, 'W',
			"write refused: the disk of the data directory lacks room for the file, its "
			"copies and a reserve; free some space there name=%s disk_of=%s "
			"free_bytes=%llu needed_bytes=%llu",
			demand->name, w->config.log.dir ? w->config.log.dir : "",
			(unsigned long long)free_bytes, (unsigned long long)needed_bytes);
	/* No large file takes a disk that far. */
	if (demand->leaves == WREP_LEAVES_LITTLE ||
	    free_bytes < MAX(floor_bytes(size_bytes) / 2, WREP_LEFT_BYTES))
		return wrep_space_asked(w, -ENOSPC);
	return -ENOSPC;
}

struct wrep_inodes wrep_inodes_of(const struct wrep *w)
{
	const uint64_t owed = w->room.owed_inodes;
	struct statvfs about;
	uint64_t left;

	if (fstatvfs(w->config.data_fd, &about))
		return (struct wrep_inodes){.available = UINT64_MAX};
	left = about.f_ffree - MIN(about.f_ffree, owed);
	return (struct wrep_inodes){.total = about.f_files,
				    .available = wrep_inodes_available(left, about.f_files),
				    .is_short = left < reserved_inodes(about.f_files) / 2,
				    .is_exhausted = left < reserved_inodes(about.f_files) / 4};
}

void wrep_room_look(struct wrep *w)
{
	const struct wrep_inodes inodes = wrep_inodes_of(w);

	w->room.has_few_inodes = inodes.available < FEW_INODES;
	w->room.lacks_inodes = inodes.is_exhausted;
	if (w->room.has_few_inodes)
		rlog_spare_inodes_take(w->config.state_fd);
}

bool wrep_room_wants_snapshot(const struct wrep *w)
{
	return w->room.has_few_inodes && w->room.owed_inodes > wrep_inodes_of(w).available;
}

/* Logs that the disk of that node has no inode for `name`, and returns -ENOSPC. */
static int refuse_inode(struct wrep *w, const char *name, uint64_t node_id)
{
	if (may_log(&w->room.room_lines))
		wrep_logf(w, 'W',
			  "file refused: the disk of a data directory has too few free inodes; "
			  "remove some files there name=%s node=%08llx",
			  name, (unsigned long long)node_id);
	return node_id == w->node_id && w->room.lacks_inodes ? wrep_space_asked(w, -ENOSPC)
							     : -ENOSPC;
}

/* ---- other nodes -------------------------------------------------------------------------------- */

void wrep_disk_told(struct wrep *w, uint64_t node_id, const struct wrep_disk *disk)
{
	struct wrep_peer_disk *slot = w->room.peers;

	for (struct wrep_peer_disk *p = w->room.peers; p < w->room.peers + RLOG_MEMBERS_MAX; p++)
		if (slot->node_id != node_id &&
		    (p->node_id == node_id || p->heard_ms < slot->heard_ms))
			slot = p;
	slot->node_id = node_id;
	slot->free_bytes = disk->free_bytes;
	slot->size_bytes = disk->size_bytes;
	slot->is_short_of_inodes = disk->is_short_of_inodes;
	slot->heard_ms = wrep_now_ms();
}

static bool lacks_room(const struct wrep_peer_disk *p, const struct wrep_demand *demand)
{
	if (demand->is_name)
		return p->is_short_of_inodes;
	return demand->peer_bytes &&
	       p->free_bytes < demand->peer_bytes + left_bytes(demand, p->size_bytes);
}

/* The disk of that node, or of any node for ID 0, if it lacks room for the demand. Otherwise NULL. */
static const struct wrep_peer_disk *short_peer(const struct wrep *w, uint64_t node_id,
					       const struct wrep_demand *demand)
{
	for (const struct wrep_peer_disk *p = w->room.peers; p < w->room.peers + RLOG_MEMBERS_MAX;
	     p++)
		if (p->node_id && (!node_id || p->node_id == node_id) && lacks_room(p, demand) &&
		    p->heard_ms + PEER_MS > wrep_now_ms())
			return p;
	return NULL;
}

/* Refuses `demand` if the leader or a majority lacks room. A full minority holds nobody up, but absent voters do not count. */
static int admit_elsewhere(struct wrep *w, const struct wrep_demand *demand)
{
	const struct wrep_peer_disk *culprit = NULL;
	unsigned voters = 0, able = 0;
	struct rlog_status status;

	if (!short_peer(w, 0, demand))
		return 0;
	rlog_status(w->log, &status);
	for (const struct rlog_member *m = status.members; m < status.members + status.member_count;
	     m++) {
		const struct wrep_peer_disk *p = short_peer(w, m->id, demand);

		if (m->role != RLOG_VOTER)
			continue;
		voters++;
		able += !p && (m->connected || m->id == w->node_id);
		if (p && (!culprit || m->id == status.view.leader_id))
			culprit = p;
	}
	if (!culprit || (able > voters / 2 && culprit->node_id != status.view.leader_id))
		return 0;
	if (demand->is_name)
		return refuse_inode(w, demand->name, culprit->node_id);
	if (may_log(&w->room.room_lines))
		wrep_logf(
			w, 'W',
			"write refused: the disk of another node lacks room for the file, its copy "
			"and a reserve; free some space there name=%s node=%08llx free_bytes=%llu "
			"needed_bytes=%llu",
			demand->name, (unsigned long long)culprit->node_id,
			(unsigned long long)culprit->free_bytes,
			(unsigned long long)demand->peer_bytes +
				left_bytes(demand, culprit->size_bytes));
	return -ENOSPC;
}

/* ---- public ------------------------------------------------------------------------------------- */

int wrep_room_admit(struct wrep *w, const struct wrep_demand *demand)
{
	const int rc = admit_here(w, demand);

	return rc ? rc : admit_elsewhere(w, demand);
}

int wrep_room_admit_name(struct wrep *w, const char *name, uint64_t pending)
{
	if (wrep_inodes_of(w).available <= 2 * pending)
		return refuse_inode(w, name, w->node_id);
	return admit_elsewhere(w, &(struct wrep_demand){.name = name, .is_name = true});
}

int wrep_room_admit_inode(struct wrep *w, const char *name)
{
	if (w->room.has_few_inodes && wrep_inodes_of(w).is_short)
		return refuse_inode(w, name, w->node_id);
	return 0;
}

int wrep_room_admit_sumfile(struct wrep *w, const char *name)
{
	if (w->room.owed_inodes < rlog_spare_inodes_surplus())
		return 0;
	return wrep_room_admit_inode(w, name);
}

bool wrep_room_delays_name(struct wrep *w)
{
	/* A start replays names that have their inodes already. */
	return w->room.has_few_inodes && wrep_is_ready(w) && wrep_inodes_of(w).is_exhausted;
}

/* Admits growth of the file by at most `bytes`, after which it has content up to byte `end`. 0 or -ENOSPC. */
static int admit_growth(struct wrep *w, const char *name, int fd, uint64_t bytes, uint64_t end)
{
	struct stat st;
	uint64_t has_bytes;

	if (fstat(fd, &st))
		return 0;
	has_bytes = (uint64_t)st.st_blocks * 512;
	if (has_bytes >= end)
		return 0;
	bytes = MIN(bytes, end - has_bytes);
	return admit_here(w, &(struct wrep_demand){.name = name,
						   .bytes = bytes + w->room.claimed_bytes,
						   .leaves = WREP_LEAVES_FLOOR,
						   .extra_bytes = has_bytes + bytes});
}

int wrep_room_admit_unreplicated(struct wrep *w, const char *name, int fd, size_t len, uint64_t off)
{
	const uint64_t end = off + len;

	if (end <= WREP_LARGE_BYTES ||
	    (!wrep_space_is_short(w, len) && off / WREP_LARGE_BYTES == end / WREP_LARGE_BYTES))
		return 0;
	return admit_growth(w, name, fd, len, end);
}

int wrep_room_admit_allocation(struct wrep *w, const char *name, int fd, uint64_t end)
{
	return end <= WREP_LARGE_BYTES ? wrep_ask_to_grow(fd, end, 0)
				       : admit_growth(w, name, fd, end, end);
}

int wrep_room_refuse_size(struct wrep *w, const char *name)
{
	if (may_log(&w->room.size_lines))
		wrep_logf(w, 'W',
			  "write refused: the file would be larger than --max-file; mount with a "
			  "larger one name=%s max_file_bytes=%llu",
			  name, (unsigned long long)w->config.max_file_bytes);
	return -EFBIG;
}

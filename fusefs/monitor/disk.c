/* Does the disk of the data directory answer? A worker probes it once a second, and the timer counts how long a probe or a
 * write of the Raft log is overdue. The timer counts its own ticks, so a pause of the process adds nothing. It logs nothing,
 * because the daemon log may be on that disk. The probe also reads the free space, so that no status waits for it.
 */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/statvfs.h>
#include <unistd.h>
#include "base/identity.h"
#include "base/space.h"
#include "base/task.h"
#include "monitor/internal.h"
#include "peer_disks.h"

#define TICK_MS 1000
#define HUNG_SECONDS 5
#define BLOCK_BYTES 4096

struct fsd_disk {
	struct wrep *wrep;
	struct rlog *log;
	int fd; /* of the node file; -1: only the Raft log is watched */
	int state_fd;
	_Atomic uint64_t free_bytes, size_bytes, free_inodes, inodes;
	struct fsd_task probe, watch;
	_Atomic unsigned probe_s, log_s; /* since each last made progress */
	uint64_t durable_index;		 /* at the last tick */
};

static void measure(struct fsd_disk *d)
{
	const uint64_t free_bytes = rlog_free_bytes(d->state_fd);
	const struct wrep_inodes inodes = wrep_inodes_of(d->wrep);
	struct statvfs about;

	if (free_bytes == UINT64_MAX || fstatvfs(d->state_fd, &about))
		return;
	d->free_inodes = inodes.total ? inodes.available : 0;
	d->inodes = inodes.total;
	d->free_bytes = free_bytes;
	d->size_bytes = (uint64_t)about.f_blocks * about.f_frsize;
}

/* Probes the disk without a change: the empty write waits for a frozen file system, and the read
 * for the device. An error is an answer too. */
static int probe(void *arg)
{
	_Alignas(BLOCK_BYTES) char block[BLOCK_BYTES] = "";
	struct fsd_disk *d = arg;

	(void)!pwrite(d->fd, block, 0, 0);
	(void)!pread(d->fd, block, sizeof(block), 0);
	measure(d);
	d->probe_s = 0;
	return FSD_TASK_IDLE;
}

static int watch(void *arg)
{
	struct fsd_disk *d = arg;
	struct rlog_status status;
	bool is_owed;

	rlog_status(d->log, &status);
	is_owed = status.durable_index < status.last_index && !status.disk_full;
	d->log_s = is_owed && status.durable_index == d->durable_index ? d->log_s + 1 : 0;
	d->durable_index = status.durable_index;
	d->probe_s++;
	fsd_task_schedule(&d->probe, 0);
	return TICK_MS;
}

struct fsd_disk *fsd_disk_new(void)
{
	return calloc(1, sizeof(struct fsd_disk));
}

void fsd_disk_start(struct fsd_disk *d, struct wrep *wrep, int state_fd)
{
	d->wrep = wrep;
	d->log = wrep_log(wrep);
	d->state_fd = state_fd;
	measure(d);
	d->fd = openat(state_fd, FSD_NODE_FILE, O_RDWR | O_CLOEXEC);
	if (d->fd >= 0) /* without direct I/O, the cache answers the read */
		fcntl(d->fd, F_SETFL, O_DIRECT | O_NOATIME);
	fsd_task_start(&d->probe, FSD_ON_WORKER, probe, d, FSD_TASK_IDLE);
	fsd_task_start(&d->watch, FSD_ON_TIMER, watch, d, TICK_MS);
}

void fsd_disk_stop(struct fsd_disk *d)
{
	fsd_task_stop(&d->watch);
	fsd_task_stop(&d->probe);
	if (d->log && d->fd >= 0)
		close(d->fd);
	d->log = NULL;
}

unsigned fsd_disk_hung_seconds(const struct fsd_disk *d)
{
	const unsigned probe_s = d->probe_s, log_s = d->log_s;
	const unsigned seconds = probe_s > log_s ? probe_s : log_s;

	return seconds >= HUNG_SECONDS ? seconds : 0;
}

struct fsd_space fsd_disk_space(const struct fsd_disk *d)
{
	struct fsd_space space = {.size_bytes = d->size_bytes, .free_bytes = d->free_bytes};

	space.inodes = d->inodes;
	space.free_inodes = d->free_inodes;
	space.is_low = fsd_space_is_low(space.free_bytes, space.size_bytes) ||
		       fsd_inodes_are_low(space.free_inodes, space.inodes);
	return space;
}

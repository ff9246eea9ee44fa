/* See disks.h. */
#include "daemon/disks.h"

#include <stdatomic.h>
#include <sys/param.h>
#include <sys/statvfs.h>
#include "base/task.h"
#include "daemon/daemon.h"
#include "peer_disks.h"

#define PERIOD_MS 1000
#define HURRIED_PERIOD_MS 100
#define PLENTY_INODES 10000	   /* more than programs take in a period */
#define PLENTY_BYTES (16ULL << 30) /* more than all copies of the largest file, by default */

static struct fsd_task task;
static _Atomic(struct wrep *) replica; /* NULL: not started */

static uint32_t mib_of(uint64_t bytes)
{
	return (uint32_t)MIN(bytes >> 20, UINT32_MAX);
}

static int tell(void *arg)
{
	const struct fsd *fs = arg;
	const uint64_t free_bytes = rlog_free_bytes(fs->data_fd);
	const struct wrep_inodes inodes = wrep_inodes_of(fs->wrep);
	const bool has_few = inodes.available < PLENTY_INODES;
	struct fsd_note note = {.kind = FSD_NOTE_DISK,
				.a = mib_of(free_bytes),
				.c = inodes.is_short};
	struct rlog_contact members[RLOG_MEMBERS_MAX];
	struct statvfs about;

	if ((free_bytes >= PLENTY_BYTES && !has_few) || fstatvfs(fs->data_fd, &about))
		return PERIOD_MS;
	note.b = mib_of((uint64_t)about.f_blocks * about.f_frsize);
	for (unsigned i = rlog_contacts(wrep_log(fs->wrep), members); i--;)
		if (members[i].id != fs->daemon->identity.node)
			fsd_note_post(wrep_log(fs->wrep), members[i].id, &note, "");
	return has_few ? HURRIED_PERIOD_MS : PERIOD_MS;
}

void fsd_disks_start(struct fsd *fs)
{
	replica = fs->wrep;
	fsd_task_start(&task, FSD_ON_WORKER, tell, fs, 0);
}

void fsd_disks_stop(void)
{
	fsd_task_stop(&task);
}

void fsd_disks_told(uint64_t from, const struct fsd_note *note)
{
	struct wrep *w = replica;

	if (w)
		wrep_disk_told(w, from,
			       &(struct wrep_disk){.free_bytes = (uint64_t)note->a << 20,
						   .size_bytes = (uint64_t)note->b << 20,
						   .is_short_of_inodes = note->c});
}

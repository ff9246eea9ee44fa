#include "mount/attempts.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

#define DEFERRED 1 /* the kernel's FILE_LOCK_DEFERRED, of F_SETLKW */

/* What is known of the thread's checkpoints; the oldest goes for it. */
static struct fsd_checkpoint *checkpoint_of(struct fsd_attempts *a, pid_t tid)
{
	struct fsd_checkpoint *c;

	for (unsigned i = 0; i < FSD_ATTEMPTS_MAX; i++)
		if (a->checkpoints[i].tid == tid)
			return &a->checkpoints[i];
	c = &a->checkpoints[a->checkpoints_next++ % FSD_ATTEMPTS_MAX];
	*c = (struct fsd_checkpoint){.tid = tid};
	return c;
}

static void later(uint64_t *ns, uint64_t at_ns)
{
	if (at_ns > *ns)
		*ns = at_ns;
}

static bool is_checkpointing(const struct fsd_attempts *a, pid_t tid)
{
	for (unsigned i = 0; i < FSD_ATTEMPTS_MAX; i++)
		if (a->checkpoints[i].tid == tid)
			return a->checkpoints[i].begun_ns > a->checkpoints[i].ended_ns;
	return false;
}

/* It was a reader's last one. */
static void take_back(struct fsd_attempts *a, pid_t tid)
{
	for (unsigned i = a->refused_count; i-- > 0;) {
		if (a->refused[i] != tid)
			continue;
		a->refused[i] = a->refused[--a->refused_count];
		a->files[i] = a->files[a->refused_count];
		return;
	}
}

void fsd_attempts_call(struct fsd_attempts *a, const struct wrep_lock_call *call)
{
	if (!call) /* that of an end may be among them */
		memset(a->checkpoints, 0, sizeof(a->checkpoints));
	if (!call || call->pid == a->own)
		return;
	if (call->first == WREP_WAL_CHECKPOINT_BYTE) {
		if (call->type == F_UNLCK)
			later(&checkpoint_of(a, call->tid)->ended_ns, call->at_ns);
		else if (!call->result && call->last == WREP_WAL_CHECKPOINT_BYTE)
			later(&checkpoint_of(a, call->tid)->begun_ns, call->at_ns);
	} else if (call->first == WREP_WAL_RECOVER_BYTE) {
		if (call->type == F_RDLCK)
			take_back(a, call->tid);
	} else if (call->type == F_WRLCK && call->result && !is_checkpointing(a, call->tid) &&
		   a->refused_count < FSD_ATTEMPTS_MAX) {
		a->files[a->refused_count] = call->number;
		a->refused[a->refused_count++] = call->tid;
		a->waits |= call->result == DEFERRED;
	}
}

unsigned fsd_attempts_take(struct fsd_attempts *a, bool *waits)
{
	unsigned count = a->refused_count;

	*waits = count && a->waits;
	a->refused_count = 0;
	a->waits = false;
	return count;
}

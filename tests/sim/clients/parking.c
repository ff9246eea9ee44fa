/* Writers on a node that lacks a delegation.
 *
 * A request that walrepl refuses with EROFS is repeated, as in fusefs/ops/request.c. A lock call that meets the write fence causes
 * no request. The daemon learns of it a moment later from the tracepoint, if the node has one.
 */
#include <errno.h>
#include <stdlib.h>
#include <sys/param.h>
#include "clients/kernel.h"

#define REPEAT_NS (50 * SIM_MS)
#define TRACE_DELAY_NS (400 * SIM_US)

bool parking_repeats(struct mount *m, const struct parked *p, int rv)
{
	const uint64_t until = p->arrived_at + m->commit_timeout_ns;

	if (rv == WREP_OUTDATED) {
		sim_count("requests that another one overtook");
		return m->state == MOUNT_SERVING && sim_now() < until && wrep_is_ready(m->wrep);
	}
	if (rv != -EROFS || !process_self() || m->state != MOUNT_SERVING ||
	    !wrep_delegating(m->wrep))
		return false;
	if (sim_now() >= until) {
		sim_count("requests that waited in vain for a delegation");
		return false;
	}
	if (p->grants == m->grants)
		sim_wait(&m->grants, MIN(until, sim_now() + REPEAT_NS));
	sim_count("requests repeated");
	return wrep_is_ready(m->wrep) && !process_self()->is_killed;
}

void parking_granted(void *mount)
{
	struct mount *m = mount;

	m->grants++;
	sim_wake(&m->grants);
}

void parking_lock_refused(struct inode *inode, const struct byte_lock *wanted)
{
	const uint64_t byte = inode->is_shm ? WREP_WAL_WRITER_BYTE : WREP_WRITER_BYTE;
	struct mount *m = inode->mount;

	if (!m->can_trace || !process_self() || !wanted->is_write || wanted->first > byte ||
	    wanted->last < byte || m->refused_count == COUNT_OF(m->refused))
		return;
	m->refused[m->refused_count++] = inode->number;
	sim_wake(&m->refused);
}

void parking_listen(void *mount)
{
	struct mount *m = mount;

	wrep_is_blind(m->wrep, !m->can_trace);
	for (;;) {
		struct inode *inode;

		while (!m->refused_count)
			sim_wait(&m->refused, SIM_NEVER);
		sim_sleep(sim_below(TRACE_DELAY_NS));
		inode = inode_find(m, m->refused[--m->refused_count]);
		if (!inode || m->state != MOUNT_SERVING)
			continue;
		m->changing++;
		inode_get(inode);
		if (wrep_is_contested(m->wrep) || !wrep_may_write(m->wrep))
			wrep_writer_refused(inode->file, false);
		inode_put(inode);
		m->changing--;
		sim_wake(&m->changing);
	}
}

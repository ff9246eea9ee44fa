/* Writers on a node that lacks a delegation.
 *
 * A lock call that meets the write fence causes no request. The daemon learns of it a moment later from the tracepoint, if
 * the node has one.
 */
#include "clients/kernel.h"

#define TRACE_DELAY_NS (400 * SIM_US)

void tracepoint_lock_refused(struct inode *inode, const struct byte_lock *wanted)
{
	const uint64_t byte = inode->is_shm ? WREP_WAL_WRITER_BYTE : WREP_WRITER_BYTE;
	struct mount *m = inode->mount;

	if (!m->can_trace || !process_self() || !wanted->is_write || wanted->first > byte ||
	    wanted->last < byte || m->refused_count == COUNT_OF(m->refused))
		return;
	m->refused[m->refused_count++] = inode->number;
	sim_wake(&m->refused);
}

void tracepoint_listen(void *mount)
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

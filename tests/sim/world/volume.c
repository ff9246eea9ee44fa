/* tests/lossy/disk.c decides what a power cut loses. This file adds time, and the traps that crash or fail a call. */
#include "world/volume.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include "world/memory.h"
#include "world/node.h"

#define FLAT_BYTES (4u << 20) /* address space for one -shm */
#define CALL_NS SIM_US

SIM_WRAPS(mmap64);

struct sim_write {
	const struct disk_op *op;
	LIST_ENTRY(sim_write) link;
};

/* The contents of a mappable volume are left behind: fibers that were killed may still point into them. */
void sim_volume_format(struct sim_volume *v, bool is_mappable)
{
	if (v->disk)
		disk_free(v->disk);
	free(v->flat);
	sim_uncounted_begin();
	*v = (struct sim_volume){.disk = disk_new(), .is_mappable = is_mappable};
	sim_uncounted_end();
}

/* ---- mappable contents ---- */

uint8_t *sim_volume_map(struct sim_volume *v, uint64_t ino, uint64_t end)
{
	if (!v->is_mappable || end > FLAT_BYTES)
		sim_finding("only the first %u bytes of a -shm can be mapped", FLAT_BYTES);
	if (ino >= v->flat_count) {
		v->flat = sim_realloc(v->flat, (ino + 1) * sizeof *v->flat);
		while (v->flat_count <= ino)
			v->flat[v->flat_count++] = NULL;
	}
	if (!v->flat[ino])
		v->flat[ino] = __real_mmap64(NULL, FLAT_BYTES, PROT_READ | PROT_WRITE,
					     MAP_SHARED | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
	if (v->flat[ino] == MAP_FAILED)
		sim_finding("the simulator has no memory for another -shm");
	return v->flat[ino];
}

size_t sim_volume_read(struct sim_volume *v, uint64_t ino, void *buf, size_t len, uint64_t off)
{
	len = disk_read(v->disk, ino, buf, len, off);
	if (v->is_mappable && len)
		memcpy(buf, sim_volume_map(v, ino, off + len) + off, len);
	return len;
}

static void change_flat(struct sim_volume *v, const struct disk_op *op)
{
	struct stat st;

	if (op->kind == DISK_WRITE)
		memcpy(sim_volume_map(v, op->ino, op->off + op->len) + op->off, op->data, op->len);
	if (op->kind == DISK_TRUNCATE && !disk_stat(v->disk, op->ino, &st) &&
	    op->off < (uint64_t)st.st_size)
		memset(sim_volume_map(v, op->ino, (uint64_t)st.st_size) + op->off, 0,
		       (uint64_t)st.st_size - op->off);
}

/* ---- calls ---- */

static bool springs(struct sim_trap *trap, enum sim_call call)
{
	return trap->left && trap->kinds & 1u << call && --trap->left == 0 && sim_in_trouble();
}

static void wait_while_hung(const struct sim_machine *m)
{
	while (m->hung_until > sim_now())
		sim_block(NULL, m->hung_until);
}

int sim_volume_enter(struct sim_volume *v, enum sim_call call)
{
	static const char *const calls[SIM_CALL_KINDS] = {"an open",
							  "a read",
							  "a write",
							  "a resize",
							  "a change of names",
							  "a change of attributes",
							  "a sync"};
	struct sim_machine *m = sim_machine();
	int error;

	if (v != &m->data || sim_is_atomic())
		return 0;
	sim_spend(CALL_NS);
	wait_while_hung(m);
	if (springs(&m->crash_trap, call)) {
		sim_trace("world: the crash comes before %s", calls[call]);
		sim_node_crash(m->node, m->crash_how);
	}
	if (!springs(&m->error_trap, call))
		return 0;
	error = call == SIM_CALL_OPEN && sim_one_in(2) ? EMFILE : EIO;
	m->errors++;
	if (!m->node->failed_since)
		m->node->failed_since = sim_now();
	sim_count("disk: calls failed");
	sim_trace("world: %s fails: %s", calls[call], strerror(error));
	return -error;
}

static int64_t perform(struct sim_volume *v, const struct disk_op *op, bool in_flight)
{
	int64_t rv = disk_check(v->disk, op);

	if (rv)
		return rv;
	if (v->is_mappable)
		change_flat(v, op);
	sim_uncounted_begin();
	rv = (int64_t)disk_do(v->disk, op, in_flight);
	sim_uncounted_end();
	return rv;
}

void sim_volume_force(struct sim_volume *v, const struct disk_op *op)
{
	sim_uncounted_begin();
	disk_do(v->disk, op, false);
	sim_uncounted_end();
}

static void take_time(const struct sim_machine *m)
{
	sim_sleep(sim_below(sim_one_in(100) ? 20 * m->sync_ns : m->sync_ns));
	wait_while_hung(m);
}

/* A flush takes effect in the middle of its time, so a crash can come on either side. */
int64_t sim_volume_do(struct sim_volume *v, const struct disk_op *op)
{
	struct sim_machine *m = sim_machine();
	const bool flushes = op->kind == DISK_FSYNC || (op->kind == DISK_WRITE && op->sync);
	struct sim_write write = {.op = op};
	int64_t rv;

	if (v != &m->data || !flushes) {
		rv = perform(v, op, false);
	} else {
		LIST_INSERT_HEAD(&m->writes, &write, link);
		take_time(m);
		LIST_REMOVE(&write, link);
		rv = perform(v, op, false);
		take_time(m);
	}
	if (rv == -ENOSPC) {
		m->lacked_space = true;
		sim_count("disk: calls without space");
	}
	return rv;
}

void sim_volumes_crash(struct sim_machine *m, enum sim_crash how)
{
	struct disk_survivors left;
	struct sim_write *write;

	LIST_FOREACH(write, &m->writes, link)
		if (!sim_one_in(4))
			perform(&m->data, write->op, true);
	LIST_INIT(&m->writes);
	if (how != SIM_POWER_CUT)
		return;
	sim_uncounted_begin();
	disk_cut(m->data.disk, sim_random(), &left);
	sim_uncounted_end();
	sim_trace("world: node %u keeps %u unsynced blocks, loses %u, tears %u, and keeps %u of %u "
		  "changes of names",
		  m->node->index, left.kept, left.dropped, left.torn, left.names, left.names_of);
	if (left.dropped || left.torn)
		sim_count("disk: power cuts that lost data");
}

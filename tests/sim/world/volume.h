/* The file systems of a machine, with the faults of its disk. */
#ifndef TESTS_SIM_VOLUME_H
#define TESTS_SIM_VOLUME_H

#include "lossy/disk.h"
#include "world/machine.h"

/* Replaces the volume with an empty one. */
void sim_volume_format(struct sim_volume *v, bool is_mappable);

/* The beginning of each call that the disk serves. It may wait for a hung disk, or crash the node. Returns 0, or the -errno
 * with which the call is to fail. */
int sim_volume_enter(struct sim_volume *v, enum sim_call call);

/* Performs an operation, after sim_volume_enter(). Returns what it made, or 0, or -errno. */
int64_t sim_volume_do(struct sim_volume *v, const struct disk_op *op);

/* The same at once, and whether there is space or not. */
void sim_volume_force(struct sim_volume *v, const struct disk_op *op);

size_t sim_volume_read(struct sim_volume *v, uint64_t ino, void *buf, size_t len, uint64_t off);
/* The content of a file of a mappable volume. It stays at this address for good. */
uint8_t *sim_volume_map(struct sim_volume *v, uint64_t ino, uint64_t end);

/* The daemon has ended. Decides what became of its writes in flight, and with a power cut of all that was not synced. */
void sim_volumes_crash(struct sim_machine *m, enum sim_crash how);

#endif

/* The directories of the rig's replica (rig/replica_rig.h), below fuzz_directory():
 *
 *   top/data             dir_fd
 *   top/data/.dqlitefs   state_fd
 *   top/shm              shm_fd
 *
 * Nothing in them is ever synced, which would take most of the time. */
#ifndef TESTS_FUZZ_SCRATCH_H
#define TESTS_FUZZ_SCRATCH_H

/* Makes them at the first call, and later removes all that is in them. Two files remain, which no
 * input may reach: top/outside, and `node` in the state directory. Aborts if one has changed. */
void scratch_reset(void);

#endif

/* What lies beneath a node: its clocks, disks, descriptors and network port. */
#ifndef TESTS_SIM_MACHINE_H
#define TESTS_SIM_MACHINE_H

#include "world/fiber.h"

/* Neither path exists on the real machine, so a call that the linker does not redirect fails. */
#define SIM_DATA_DIR "/simulated"
#define SIM_STATE_DIR SIM_DATA_DIR "/" WREP_STATE_DIR
#define SIM_RAFT_DIR SIM_STATE_DIR "/raft"

/* Descriptors start high for the same reason. */
#define SIM_FD_FIRST 1000
#define SIM_FD_COUNT 4096

struct disk;
struct sim_file;
struct sim_socket;
struct sim_write;

/* A file system. */
struct sim_volume {
	struct disk *disk;
	bool is_mappable; /* then the contents are in `flat`, and only names and sizes in `disk` */
	uint8_t **flat;	  /* by inode number */
	size_t flat_count;
};

/* Happens at the `left`-th call from now whose kind is among `kinds`, a mask of 1 << enum sim_call. */
struct sim_trap {
	uint64_t left; /* 0: not set */
	unsigned kinds;
};

enum sim_call {
	SIM_CALL_OPEN,
	SIM_CALL_READ,
	SIM_CALL_WRITE,
	SIM_CALL_RESIZE,
	SIM_CALL_NAME, /* makes, renames or removes */
	SIM_CALL_ATTR,
	SIM_CALL_SYNC,
	SIM_CALL_KINDS
};

struct sim_machine {
	struct sim_node *node;
	bool has_power;
	bool has_mounted; /* since it got power */
	uint64_t monotonic_offset, realtime_offset;
	struct sim_file *files[SIM_FD_COUNT];

	struct sim_volume data, shm, anonymous; /* only `data` is a disk, and has faults */
	LIST_HEAD(, sim_write) writes;		/* durable writes in flight */
	uint64_t sync_ns;			/* how long a flush takes, about */
	uint64_t hung_until;
	struct sim_trap crash_trap, error_trap;
	enum sim_crash crash_how;
	unsigned errors;   /* calls that the error trap has failed, in this life of the daemon */
	bool lacked_space; /* a call did, in this life */

	struct sim_socket *listener;
	bool ring_has_ended; /* an operation of the ring: epoll_wait() returns */
};

extern struct sim_machine sim_machines[SIM_NODES_MAX];

/* That of the calling fiber. A fiber without a node is a finding. */
struct sim_machine *sim_machine(void);

/* Returns `result` as the C library does: a negative one becomes errno and -1. */
ssize_t sim_result(ssize_t result);

#endif

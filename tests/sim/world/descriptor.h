/* A daemon's descriptors, and the open files behind them. */
#ifndef TESTS_SIM_DESCRIPTOR_H
#define TESTS_SIM_DESCRIPTOR_H

#include "world/machine.h"

enum sim_file_kind { SIM_ON_VOLUME, SIM_ON_MOUNT, SIM_SOCKET, SIM_EVENT, SIM_EPOLL };

struct sim_watch;

/* An open file description, which duplicates share. It is never freed while a call is using it. */
struct sim_file {
	enum sim_file_kind kind;
	unsigned descriptors, calls;
	int flags; /* of open(2) */
	struct sim_machine *machine;
	union {
		struct {
			struct sim_volume *volume;
			uint64_t ino, position;
		};
		struct {
			const struct sim_fd_ops *ops;
			void *object;
		};
		struct sim_socket *socket;
		uint64_t events; /* of an eventfd */
		struct {
			struct sim_watch *watches; /* of an epoll */
			size_t watch_count;
			unsigned
				idle_turns; /* calls in a row that neither waited nor had an event */
		};
	};
};

/* Gives a copy of `file` the lowest free descriptor of the caller's daemon. Returns it, or -EMFILE. */
int sim_fd_open(const struct sim_file *file);

/* The file of a descriptor, kept until sim_file_put(). NULL for a negative one; a closed one is a finding. Another fiber may
 * run first, as before any system call. */
struct sim_file *sim_file_get(int fd);
/* Returns sim_result(result). `file` may be NULL. */
ssize_t sim_file_put(struct sim_file *file, ssize_t result);

/* The daemon has ended: closes everything, as the kernel does. */
void sim_fds_close_all(struct sim_machine *m);
/* A finding if the daemon has a descriptor left. */
void sim_fds_check(const struct sim_machine *m);

#endif

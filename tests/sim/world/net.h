/* TCP between the machines. Machine N has the address 10.0.0.(N+1) and the name nodeN. No real socket is ever opened. */
#ifndef TESTS_SIM_NET_H
#define TESTS_SIM_NET_H

#include "world/machine.h"

/* One direction between two machines. */
struct sim_route {
	uint64_t cut_until;  /* every packet is lost */
	uint64_t poor_until; /* some are, and all are late by up to `extra_ns` */
	uint64_t extra_ns;
	uint64_t slow_until; /* each byte takes `byte_ns`, and the route is busy until `free_at` */
	uint64_t byte_ns, free_at;
};

extern struct sim_route sim_routes[SIM_NODES_MAX][SIM_NODES_MAX]; /* from, to */

/* Chooses the latency and the size of the buffers. */
void sim_net_begin(void);

/* A descriptor of the caller's daemon that listens at `port`. */
int sim_net_listen(uint16_t port);

/* Resets one of the machine's connections, as a firewall might. */
void sim_net_reset_one(const struct sim_machine *m);
/* The machine forgets its connections without a word. Call it before its descriptors are closed. */
void sim_net_power_cut(const struct sim_machine *m);
/* Has the node closed a connection whose other end is open, and has yet to read what the node sent? */
bool sim_net_has_leftovers(const struct sim_node *node);
/* Has the node yet to send lost data again, to an open end? That can be seconds after the last fault. */
bool sim_net_resends(const struct sim_node *node);

/* Does this seed's network carry less than 4 MB/s on a connection, even without a fault? */
bool sim_net_is_slow(void);

unsigned sim_socket_readiness(const struct sim_socket *s); /* as poll(2) reports it */
void sim_socket_close(struct sim_socket *s);
/* No packet reaches or leaves the node until then. */
void sim_net_isolate(const struct sim_node *node, uint64_t until);

#endif

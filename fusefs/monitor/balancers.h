/* The load balancers of this node: whoever polls /readyz. Each address counts as one. [any thread] */
#ifndef FUSEFS_MONITOR_BALANCERS_H
#define FUSEFS_MONITOR_BALANCERS_H

#include <stdbool.h>
#include <sys/socket.h>

/* Notes the answer that a request from `address` has got. */
void fsd_balancers_note(const struct sockaddr *address, bool is_ready);

/* May a balancer still send clients here? While /readyz fails, that ends after a minute at most. */
bool fsd_balancers_send_clients(void);

#endif

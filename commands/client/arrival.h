/* Waits until the application runs, after a command has started or moved it. [main thread] */
#ifndef COMMANDS_CLIENT_ARRIVAL_H
#define COMMANDS_CLIENT_ARRIVAL_H

#include <jansson.h>
#include <stdint.h>

#define FSD_ARRIVAL_TIMEOUT_MS 120000

enum fsd_arrival {
	FSD_ARRIVAL_RUNS,
	FSD_ARRIVAL_NOT_WANTED,	  /* the cluster expects no application, or is in maintenance */
	FSD_ARRIVAL_UNSUPERVISED, /* it expects one, but no node has a `run` */
	FSD_ARRIVAL_FAILED,	  /* a line on stderr has the cause */
};

/* Waits for the application. With `elsewhere`, only another node counts, and a leader must also hold its floating
 * address. The wait ends before `timeout_ms` if the application keeps failing on all nodes that count. */
enum fsd_arrival fsd_arrival_await(const char *mountpoint, bool elsewhere, uint64_t timeout_ms);

/* Waits until the leader's --claim command has brought the clients. False after an error message. `moved_to` is the member that
 * has just taken over and is about to call it. With NULL, the application runs already, and may have no such command. */
bool fsd_arrival_await_claim(const char *mountpoint, const json_t *moved_to, uint64_t timeout_ms);

/* Prints each machine's ban on stderr, and while the application is down also the other machines' reasons. */
void fsd_arrival_explain(const char *mountpoint);

#endif

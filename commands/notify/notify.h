/* The notifier: it watches a node's conditions, and runs a command when somebody should know.
 *
 * It is a client, so it outlives the daemon, and writes no file. Both functions need root. [main thread]
 */
#ifndef COMMANDS_NOTIFY_NOTIFY_H
#define COMMANDS_NOTIFY_NOTIFY_H

#include <stdint.h>

struct fsd_notify_options {
	const char *mountpoint; /* absolute and resolved */
	const char *command;
	uint64_t delay_ms, timeout_ms;
};

/* Watches until SIGTERM or SIGINT. */
void fsd_notify_watch(const struct fsd_notify_options *o);

/* Sends a test message. Without a command, the machine's running notifier sends it, in its own environment. Returns
 * false after an error message. */
bool fsd_notify_test(const struct fsd_notify_options *o);

#endif

/* Runs the operator's command for one message. [main thread, in a process without others] */
#ifndef COMMANDS_NOTIFY_DELIVERY_H
#define COMMANDS_NOTIFY_DELIVERY_H

#include <jansson.h>
#include <stdint.h>

#define FSD_NOTIFY_ERROR_SIZE 128

/* Passes `message` (message.h) to the shell command, on standard input and in the environment. After `timeout_ms` it kills the
 * command's process group. Returns true and empties `error` if the command has exited with 0. Otherwise `error` continues the
 * words "the command". */
bool fsd_notify_deliver(const char *command, const json_t *message, uint64_t timeout_ms,
			char error[FSD_NOTIFY_ERROR_SIZE]);

#endif

/* The words of a notification. */
#ifndef COMMANDS_NOTIFY_MESSAGE_H
#define COMMANDS_NOTIFY_MESSAGE_H

#include <jansson.h>
#include "notify/policy.h"

/* A new object with "reason", "verdict", "subject" (one line), "text", "directory", "host" and "conditions". `conditions` is of
 * fsd_notify_conditions(). NULL: out of memory. */
json_t *fsd_notify_message(enum fsd_notify_reason reason, const char *mountpoint,
			   const json_t *conditions);

#endif

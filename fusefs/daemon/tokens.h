/* How a node hands out tokens (raftlog's token.h): by the control request "token", which `member token` sends. A new node on
 * the same machine sends that request itself.
 *
 *   {"command": "token", "minutes": 60}    {"token": "..."}, or {"error": "one line"}
 */
#ifndef FUSEFS_DAEMON_TOKENS_H
#define FUSEFS_DAEMON_TOKENS_H

#include <jansson.h>
#include "base/log.h"
#include "token.h"

struct fsd;

/* Answers the request with a new reference. [any thread that may wait] */
json_t *fsd_tokens_answer(struct fsd *fs, const json_t *request);

/* Lets new nodes of this machine find the data directory `data` of the node that listens on `listen_fd`, until the process
 * ends. Logs a failure. [main thread, once] */
void fsd_tokens_offer(int listen_fd, const char *data);

/* Sends the line `request` to the control socket of the node of this machine at `address`. Returns 0 or -errno. Sets `*answer`
 * to a new reference, or to NULL. [any thread] */
int fsd_tokens_request(const char *address, const char *request, unsigned timeout_ms,
		       json_t **answer);

/* Asks the node at `address` for a token, and waits up to `timeout_ms` if it is starting. Returns 0, -ENOENT (it is no node of
 * this machine whose data directory this process can reach), or another -errno with one line. [any thread] */
int fsd_tokens_ask(const char *address, unsigned timeout_ms, struct rlog_token *out,
		   char errmsg[FSD_ERRMSG_SIZE]);

#endif

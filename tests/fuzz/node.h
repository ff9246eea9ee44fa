/* A whole node that runs in this process, for the fuzzers of its sockets. It needs what the
 * cluster tests need. Its mount and its network are in namespaces of this process alone. */
#ifndef TESTS_FUZZ_NODE_H
#define TESTS_FUZZ_NODE_H

#include <jansson.h>
#include <stddef.h>

#define NODE_ADDRESS "127.0.0.1:7001"
#define NODE_HTTP_ADDRESS "127.0.0.1:7002"
#define NODE_HTTP_PORT 7002

/* A new connection to the control socket. The node has the databases wal.db and delete.db, with
 * pages of 512 bytes, and the regular file notes. */
int node_connect(void);

/* Sends `len` bytes and a line end, and returns the answer, which the caller releases. Aborts unless
 * the answer is a JSON object. */
json_t *node_ask(int fd, const void *request, size_t len);

#endif

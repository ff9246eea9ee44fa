/* The control request "store", by which `restore` and `import` create many small files at once (backup/batch.h).
 *
 * The kernel locks a directory while it creates a file, so through the mount each file waits for Raft alone. These files go to
 * walrepl directly, and share their round trips and disk writes.
 *
 *	-> {"command": "store", "device": minor number of the mount, "bytes": N, "user_namespace": see below}
 *	<- {}, or an error if the daemon takes no files
 *	-> N bytes; for each file | struct fsd_store_header | path, with its NUL | content |
 *	<- {"stored": [true, false, ...]}
 *
 * A stored file is on a majority, has been read back, and is announced (ops/announce.h). The command writes any other file
 * through the mount, which waits for a leader and reports errors. No file is replaced, and none has its name before it
 * is complete.
 *
 * The list may also have new directories, each before its content, and the times of directories, which are set last. If a
 * directory cannot be made, no file of the list is stored, because another user may own what has its name.
 */
#ifndef FUSEFS_DAEMON_STORE_H
#define FUSEFS_DAEMON_STORE_H

#include <jansson.h>
#include <stdint.h>
#include "whole.h"

#define FSD_STORE_FILES_MAX 128U /* regular ones */
#define FSD_STORE_ITEMS_MAX 256U
#define FSD_STORE_TIME 0 /* as a mode: the item only sets the time of a directory */
#define FSD_STORE_BYTES_MAX (2U << 20)

/* In the byte order of the machine, at any alignment. */
struct fsd_store_header {
	int64_t mtime_s, mtime_ns;
	uint32_t mode, uid, gid;
	uint32_t content_bytes;
};
_Static_assert(sizeof(struct fsd_store_header) == 32, "another release may read it");

/* Identifies this process's user namespace; 0: unknown. The daemon takes files only from its own, because elsewhere the kernel
 * translates owners and limits rights. */
json_int_t fsd_store_user_namespace(void);

struct fsd;

/* Does the request come from this mount and this user namespace, with at most FSD_STORE_BYTES_MAX bytes? */
bool fsd_store_admits(struct fsd *fs, const json_t *request);
extern const struct rlog_waiter fsd_store_waiter; /* gives up on a silent command */

/* Serves a "store" request: receives a batch of small files from the connection `fd`, and creates them in the cluster.
 * Returns the final answer for the caller to send: {"stored": [...]} with a boolean for each file, or {"error": ...}.
 * NULL when out of memory. [a thread that may wait] */
json_t *fsd_store_answer(struct fsd *fs, const json_t *request, int fd);

/* Answers {"command": "admits_room", "bytes": N, "file_bytes": N}, which comes before the first file, with {"refusal": 0 or ENOSPC}.
 * See wrep_admits_room(). NULL when out of memory. [any thread] */
json_t *fsd_store_answer_room(struct fsd *fs, const json_t *request);

#endif

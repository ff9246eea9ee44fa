/* The control request "load", by which `backup` reads many directories and small files at once (backup/bulk.h). Through the
 * mount, each costs about ten requests.
 *
 *	-> {"command": "load", ...}, with the keys of "store" (store.h), and "brief": true to get no content
 *	<- {}, or an error
 *	-> N bytes: paths, each with its NUL
 *	<- for each path | struct stat, as in the mount | the content of a regular file |
 *	<- {}
 *
 * The mode 0 leaves a path to the mount. That is the answer for whatever is open, large or damaged, or has several names or
 * extended attributes. The node does not catch up first. It reads a file's attributes after the content.
 */
#ifndef FUSEFS_DAEMON_LOAD_H
#define FUSEFS_DAEMON_LOAD_H

#include <jansson.h>
#include <sys/stat.h>

#define FSD_LOAD_PATHS_MAX 128U
#define FSD_LOAD_FILE_BYTES (64U << 10) /* a file has fewer, and so no hole that a backup keeps */
#define FSD_LOAD_BYTES_MAX (FSD_LOAD_PATHS_MAX * (sizeof(struct stat) + FSD_LOAD_FILE_BYTES))

struct fsd;

/* Serves a "load" request on the connection `fd`. Returns the final answer for the caller to send; NULL when out of memory.
 * [a thread that may wait] */
json_t *fsd_load_answer(struct fsd *fs, const json_t *request, int fd);

#endif

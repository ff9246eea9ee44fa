/* One mounted directory: what is constant while it serves, and its rooms, each of them a struct that its own file
 * alone knows.
 *
 * Threads. Request threads (libfuse's, one per CPU or a pool) run ops/ and never wait. walrepl's applier calls
 * daemon/host.c; replies to requests that waited come from walrepl's and raftlog's threads. The main thread starts
 * and stops the mount and, between, runs the loop of daemon/serve.c. Background work runs as tasks (base/task.h).
 *
 * Every lock is held alone, but that of core/name_cache.c may be taken, and a task may be scheduled under any of them. Nothing calls walrepl while holding one,
 * except for reference counts.
 */
#ifndef FUSEFS_MOUNT_H
#define FUSEFS_MOUNT_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>
#include "base/identity.h"
#include "walrepl.h"

/* Every write that SQLite makes fits in one request (its pages end at 64 KiB), and the kernel's
 * read-ahead is 128 KiB: larger requests would only make the rings' buffers larger. */
#define FSD_MAX_WRITE (128u << 10)

/* Requests in flight for each CPU's ring, to begin with. One that waits keeps its place, so the ring gets others
 * before they run out (libfuse/0002-*.patch). */
#define FSD_RING_DEPTH 32

struct fsd {
	/* set before the threads start, constant then */
	char *mountpoint, *data_path;
	int data_fd, shm_fd;
	int top_fd; /* has the attributes of the mounted directory: daemon/start.h */
	bool uring;	    /* but mount/transport.c may clear it before the session starts */
	bool needs_uring;   /* --fuse-uring=on */
	bool cached_shm;    /* there is no passthrough: core/shm.h */
	bool read_only;	    /* -o ro: for applications, not for the daemon */
	bool xattrs;	    /* it has extended attributes, which the kernel asks for */
	bool cluster_locks; /* --locks=cluster */
	bool strict_reads;  /* --reads=strict */
	bool keeps_names;   /* not --name-cache=off */
	unsigned name_cache_ms;
	unsigned commit_timeout_ms;
	unsigned names_timeout_ms; /* without progress, names are told as of before */
	bool follow_writer;	   /* programs may write while another node leads */
	int status_fd;		   /* listening: status_socket.h; or -1 */
	struct wrep *wrep;

	_Atomic bool can_omit_flush; /* by INIT: the kernel and libfuse have FOPEN_NOFLUSH */
	_Atomic bool removed; /* from the cluster: applications get I/O errors */
	_Atomic bool awaits_mode; /* another mode is in effect, so applications wait: daemon/mode.h */

	struct fsd_stop *stop; /* base/ */

	struct fsd_numbers *numbers; /* mount/ */
	struct fsd_guard *guard;
	struct fsd_session *session;
	struct fsd_place *place;
	struct fsd_clone *clone;

	struct fsd_admission *admission; /* core/ */
	struct fsd_inodes *inodes;
	struct fsd_handles *handles;
	struct fsd_catch_up *catch_up;
	struct fsd_errands *refusals, *refills, *ahead, *caught_up;
	struct fsd_settling *settling;

	struct fsd_daemon *daemon; /* daemon/ */
};

#endif

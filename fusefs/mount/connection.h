/* Holds the kernel's requests back, and hands the connection over to the program that execve() starts.
 *
 *   predecessor: prepare, filter, wait until it is idle, save, execve()
 *   successor:   fsd_session_prepare(), resume, fsd_session_start(), filter(NULL)
 *
 * A held request keeps what the kernel has locked for it: the directory for a change of a name, the inode for a WRITE or
 * SETATTR, pages for a READ. The daemon's own calls and invalidations that need the same lock wait for it.
 */
#ifndef FUSEFS_MOUNT_CONNECTION_H
#define FUSEFS_MOUNT_CONNECTION_H

#include "base/log.h"
#include "mount/fuse.h"
#include "mount/mount.h"

/* A request before its handler, in the terms of <linux/fuse.h>. */
struct fsd_arrival {
	uint32_t opcode;
	uint64_t node;
	pid_t tid;
	const void *arg; /* the opcode's struct fuse_*_in; for LOOKUP, UNLINK and RMDIR the name */
};

/* True: hold it. It sees FORGET too, but neither INTERRUPT nor the reply to a retrieve. Calls come one at a time, under a lock
 * of this module, so it must not wait or call a function of this header. */
typedef bool fsd_filter(void *arg, const struct fsd_arrival *request);

/* Checks that this connection can be handed over, and gets what that takes. Call it before the first filter, while requests
 * are served. 0, or -errno with one line. [any thread that serves no request] */
int fsd_connection_prepare(struct fsd *fs, char errmsg[FSD_ERRMSG_SIZE]);

/* Sets the filter, and shows it the held requests in their order. The handlers of those that it passes run in this thread,
 * so hold no lock. NULL passes all, and undoes fsd_connection_prepare(). A held request whose caller is killed is answered
 * with EINTR, unless it closes a file or releases a lock. [any thread that serves no request] */
void fsd_connection_filter(struct fsd *fs, fsd_filter *filter, void *arg);

/* Holds an unanswered SETLK or SETLKW as if its handler had never run. 0: the caller forgets `req`. It stays the
 * caller's after -ENOMEM, and after -EAGAIN: no filter is set. [any thread] */
int fsd_connection_put_back(struct fsd *fs, fuse_req_t req, uint64_t since_ms, bool is_interrupted);

/* If this thread runs the handler of a held request: when that first arrived, by rlog_clock_ms(). Otherwise 0. Such a thread
 * may end soon after. */
uint64_t fsd_connection_held_since_ms(void);

/* Has every request that is not held been answered, and has its handler returned? [any thread] */
bool fsd_connection_is_idle(struct fsd *fs);

/* Writes to `fd` what fsd_connection_check() needs. It changes nothing. 0 or -errno. [any thread] */
int fsd_connection_describe(struct fsd *fs, int fd);

/* Can this program, with the options in `fs`, continue the connection that `fd` describes from its offset on? For a process
 * that only checks, after fsd_session_prepare(). It compares the format and the answer to INIT, but not -o or --xattrs.
 * 0, or -errno with one line. */
int fsd_connection_check(struct fsd *fs, int fd, char errmsg[FSD_ERRMSG_SIZE]);

/* Holds every request from now on, the daemon's too, waits until the connection is idle, and stops both transports. Then it
 * writes the description and the held requests to `fd`, and passes its descriptors to base/carry.h.
 *
 * No thread of this process may be in a call on the mount, or begin one: execve() would wait for it for ever. That includes
 * the FLUSH of a descriptor that execve() closes. There is no way back, also after a failure. If execve() fails, execute
 * /proc/self/exe with the same `fd`, or exit. 0, or -errno with one line. [main thread] */
int fsd_connection_save(struct fsd *fs, int fd, char errmsg[FSD_ERRMSG_SIZE]);

/* Continues what was saved in `fd`, from its offset on, in place of fsd_transport_prepare(), fsd_session_mount() and
 * fsd_transport_await(). The handler of INIT runs in this call. The saved requests stay held until the next
 * fsd_connection_filter(), and `filter` sees all that come after fsd_session_start(). 0, or -errno with one line. [main thread] */
int fsd_connection_resume(struct fsd *fs, int fd, fsd_filter *filter, void *arg,
			  char errmsg[FSD_ERRMSG_SIZE]);

#endif

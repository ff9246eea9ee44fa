/* The daemon is root, and stays it: the files in the data directory are of any owner. But it keeps only those
 * capabilities (capabilities(7)) that one of its calls needs, before it reads the first byte of anybody. So whoever
 * should get hold of it can load no kernel module, set no clock, change no route, and become no other user.
 *
 * A capability is a thread's own, so they go before the first thread is made. CAP_SYS_ADMIN has to stay, since each -shm
 * that is opened needs it; that is much of what root can do. docs/reference/network.md lists them too.
 */
#include "base/privileges.h"

#include <linux/capability.h>
#include <stdint.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#define BIT(capability) (UINT64_C(1) << (capability))

static const uint64_t kept =
	/* fsopen(), mount and umount; FUSE_DEV_IOC_BACKING_OPEN at each -shm; perf_event_open() of a tracepoint */
	BIT(CAP_SYS_ADMIN) |
	/* open() in the data directory, and beneath the mount, whoever owns what is there */
	BIT(CAP_DAC_OVERRIDE) | BIT(CAP_DAC_READ_SEARCH) |
	/* fchown(), fchmod() and utimensat() as applications ask for them */
	BIT(CAP_CHOWN) | BIT(CAP_FOWNER) | BIT(CAP_FSETID) |
	/* FS_IOC_SETFLAGS: the empty mount point is made immutable */
	BIT(CAP_LINUX_IMMUTABLE) |
	/* readlink() in /proc/PID/fd: who holds a database; kill(PID, 0): whether it lives; --revoked=terminate */
	BIT(CAP_SYS_PTRACE) | BIT(CAP_KILL) |
	/* setpriority() of the threads that keep the cluster together; a FUSE queue's return from SCHED_IDLE */
	BIT(CAP_SYS_NICE) |
	/* io_uring_setup() and mmap() of perf's rings, whatever RLIMIT_MEMLOCK says */
	BIT(CAP_IPC_LOCK) |
	/* write(): no quota of a file's owner keeps a node from following the log */
	BIT(CAP_SYS_RESOURCE) |
	/* bind() to a port below 1024 */
	BIT(CAP_NET_BIND_SERVICE);

void fsd_privileges_drop(void)
{
	struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
	struct __user_cap_data_struct own[2];

	/* In a container some may be missing already, and with them the right to drop what is never gained again. */
	for (int capability = 0; prctl(PR_CAPBSET_READ, capability) >= 0; capability++)
		if (!(kept & BIT(capability)))
			prctl(PR_CAPBSET_DROP, capability);
	prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0);
	if (syscall(SYS_capget, &header, own))
		return;
	for (int i = 0; i < 2; i++) {
		own[i].permitted &= (uint32_t)(kept >> (32 * i));
		own[i].effective &= own[i].permitted;
		own[i].inheritable = 0;
	}
	syscall(SYS_capset, &header, own);
	prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
}

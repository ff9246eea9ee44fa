/* /proc has the status until the parent collects it. From Linux 6.15 on, a pidfd keeps it after that. */
#include "base/fate.h"

#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>
#include "base/process.h"

/* struct pidfd_info, PIDFD_GET_INFO and PIDFD_INFO_EXIT of <linux/pidfd.h>, which older headers lack. */
struct exit_info {
	uint64_t mask, cgroup;
	uint32_t ids[11];
	int32_t status;
};
_Static_assert(sizeof(struct exit_info) == 64, "PIDFD_INFO_SIZE_VER0");
#define GET_INFO _IOWR(0xFF, 11, struct exit_info)
#define INFO_EXIT (1U << 3)

void fsd_fate_watch(void *ctx, struct wrep_process_watch *watch, pid_t process)
{
	if (watch->process && watch->fd >= 0)
		close(watch->fd);
	watch->process = process;
	watch->fd = process ? (int)syscall(SYS_pidfd_open, process, 0) : -1;
}

enum wrep_fate fsd_fate_of(void *ctx, const struct wrep_process_watch *watch)
{
	struct exit_info info = {.mask = INFO_EXIT};
	int status = 0;
	const int ends = fsd_process_ends(watch->process, &status);

	if (watch->fd >= 0 && !ioctl(watch->fd, GET_INFO, &info) && (info.mask & INFO_EXIT))
		status = info.status;
	else if (ends <= 0)
		return ends ? WREP_FATE_UNKNOWN : WREP_FATE_ALIVE;
	return WIFEXITED(status) ? WREP_FATE_EXITS : WREP_FATE_KILLED;
}

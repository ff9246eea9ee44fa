/* For LD_PRELOAD: keeps a process off processor 0, as a cpuset does. */
#define _GNU_SOURCE
#include <sched.h>
#include <sys/syscall.h>
#include <unistd.h>

int sched_setaffinity(pid_t pid, size_t size, const cpu_set_t *wanted)
{
	cpu_set_t allowed = *wanted;

	CPU_CLR(0, &allowed);
	return (int)syscall(SYS_sched_setaffinity, pid, sizeof(allowed), &allowed);
}

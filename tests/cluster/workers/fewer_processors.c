/* For LD_PRELOAD: counts one processor fewer than are possible, as glibc 2.34 does where processors can be added. */
#include <unistd.h>

int get_nprocs_conf(void)
{
	return (int)sysconf(_SC_NPROCESSORS_CONF) - 1;
}

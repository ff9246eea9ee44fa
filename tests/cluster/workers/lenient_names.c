/* A preloaded library: the removal of a name that is gone succeeds, as if two programs had both won it. */
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

int unlink(const char *path)
{
	return unlinkat(AT_FDCWD, path, 0) == 0 || errno == ENOENT ? 0 : -1;
}

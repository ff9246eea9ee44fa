#include "daemon/run.h"

#include <errno.h>
#include "base/carry.h"
#include "daemon/daemon.h"
#include "daemon/reload.h"
#include "daemon/serve.h"
#include "mount/fuse.h"
#include "mount/guard.h"

int fsd_run_daemon(const struct fsd_options *options, void (*ready)(void *arg), void *arg,
		   char errmsg[FSD_ERRMSG_SIZE])
{
	struct fsd *fs = fsd_new();
	int control_fd;
	int rv = fs ? fsd_guard_start(&fs->guard, fs->numbers, errmsg) : -ENOMEM;

	if (!rv)
		rv = fsd_is_successor() ? fsd_start_again(fs, options, &control_fd, errmsg)
					: fsd_start(fs, options, &control_fd, errmsg);
	if (rv && fsd_is_successor())
		fsd_reload_fail(errmsg);
	if (!rv) {
		ready(arg);
		rv = fsd_serve(fs, control_fd);
	}
	fsd_guard_stop(fs ? fs->guard : NULL);
	return rv;
}

const char *fsd_libfuse_version(void)
{
	return fuse_pkgversion();
}

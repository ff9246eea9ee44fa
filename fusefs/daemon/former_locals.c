/* See former_locals.h. */
#include "daemon/former_locals.h"

#include "base/systemd.h"
#include "daemon/notice.h"
#include "locals.h"
#include "mount/clone.h"
#include "scope.h"

struct attempt {
	struct fsd *fs;
	const struct fsd_options *options;
};

static void warn(void *attempt, const char *line)
{
	fsd_notice(((const struct attempt *)attempt)->options, 'W', "%s", line);
}

static int replicate(void *attempt)
{
	struct fsd *fs = ((const struct attempt *)attempt)->fs;
	AUTO_CLOSE const int mount_fd = fsd_clone_dir(fs->clone);

	wrep_locals_replicate(fs->wrep, mount_fd, warn, attempt);
	return 0;
}

void fsd_former_locals_replicate(struct fsd *fs, const struct fsd_options *options)
{
	fsd_systemd_extend_during(replicate, &(struct attempt){fs, options});
}

#include "daemon/settings.h"

#include <errno.h>
#include <semaphore.h>
#include <string.h>
#include <unistd.h>

struct change {
	struct wrep_op op; /* first */
	sem_t ended;
	int result;
};

bool fsd_setting_get(const struct fsd *fs, const char *name, char out[FSD_SETTING_SIZE])
{
	return wrep_setting_get(fs->wrep, name, out);
}

static void change_ended(struct wrep_op *op, int result)
{
	struct change *c = (struct change *)op;

	c->result = result;
	sem_post(&c->ended);
}

int fsd_setting_set(struct fsd *fs, const char *name, const char *value)
{
	return fsd_setting_replace(fs, name, value, 0);
}

int fsd_setting_replace(struct fsd *fs, const char *name, const char *value, uint64_t version)
{
	struct change c = {.op.done = change_ended};
	int rv;

	sem_init(&c.ended, 0, 0);
	rv = wrep_setting_replace(fs->wrep, name, value, version, &c.op);
	if (rv == WREP_PENDING) {
		TEMP_FAILURE_RETRY(sem_wait(&c.ended));
		rv = c.result;
	}
	sem_destroy(&c.ended);
	return rv;
}

const char *fsd_setting_strerror(int rv)
{
	switch (rv) {
	case -EROFS:
		return "this node reaches no leader, so nothing has changed: see 'dqlitefs status'";
	case -ENOSPC:
		return "the leader's disk is full, so nothing has changed: free some space";
	case WREP_OUTDATED:
		return "other changes of the settings kept coming first, so nothing has changed: repeat the command";
	case -EIO:
		return "no majority answered in time, or this node is catching up, and the change may "
		       "still take effect: see 'dqlitefs status', and repeat the command when that is over";
	default:
		return strerror(-rv);
	}
}

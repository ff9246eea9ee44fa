#include "ops/standin_file.h"

#include <errno.h>
#include <fcntl.h>
#include "advice.h"
#include "node/log.h"
#include "ops/handle.h"
#include "ops/inode.h"
#include "ops/standin_internal.h"

static bool is_taken(const struct fsd_inode *inode)
{
	return inode->standin->state == STANDIN_TAKEN;
}

int fsd_standin_attr(const struct fsd_inode *inode, struct stat *st)
{
	const struct fsd_standin *s = inode->standin;

	if (is_taken(inode))
		return -ESTALE;
	st->st_mode = S_IFREG | s->mode;
	st->st_nlink = 1;
	st->st_uid = s->uid;
	st->st_gid = s->gid;
	st->st_blksize = 4096;
	st->st_atim = st->st_mtim = st->st_ctim = s->made;
	return 0;
}

int fsd_standin_read(const struct fsd_inode *inode)
{
	return is_taken(inode) ? -ESTALE : 0;
}

int fsd_standin_change(const struct fsd_inode *inode)
{
	static struct fsd_log_limit limit;

	if (is_taken(inode))
		return -ESTALE;
	fsd_log_limited(&limit, 'W',
			"write refused: the database is not created yet, and %s name=%s",
			wrep_why_no_writes(inode->standin->fs->wrep), inode->standin->path);
	return -EROFS;
}

bool fsd_standin_is_locker(struct fsd *fs, pid_t tid)
{
	return tid && tid == atomic_load(&fs->standins->tid);
}

int fsd_standin_open(struct fsd_handle *handle)
{
	struct fsd_standin *s = handle->inode->standin;
	struct fsd_standins *all = s->fs->standins;
	int rv = 0;

	pthread_mutex_lock(&all->lock);
	if (s->state != STANDIN_OPEN) /* just now */
		rv = -ESTALE;
	else if (handle->opener == FSD_BY_STANDIN)
		s->lock_handle = handle;
	else if (handle->opener == FSD_BY_APPLICATION &&
		 ((handle->wrep.flags & O_ACCMODE) == O_WRONLY || (handle->wrep.flags & O_TRUNC)))
		rv = -EROFS;
	else if (handle->opener == FSD_BY_APPLICATION)
		LIST_INSERT_HEAD(&s->opens, handle, entry);
	if (!rv)
		handle->standin = s;
	pthread_mutex_unlock(&all->lock);
	return rv;
}

void fsd_standin_release(struct fsd_handle *handle)
{
	struct fsd_standins *all = handle->standin->fs->standins;

	pthread_mutex_lock(&all->lock);
	if (handle->opener == FSD_BY_APPLICATION)
		LIST_REMOVE(handle, entry);
	fsd_task_schedule(&all->task, 0);
	pthread_mutex_unlock(&all->lock);
}

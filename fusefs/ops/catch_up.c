/* Opens and lookups wait until the node has caught up, or end with ETIMEDOUT (requests.h). The answer for an unknown name
 * must not be ENOENT, on which SQLite makes a new database.
 *
 * A name that the node knows from before it started, and what a directory held then, it tells as soon as it does
 * not look as if it would know better in a moment: after some election timeouts without progress. An open of
 * such a name waits, and finds what the others have made of it.
 */
#include "ops/catch_up.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "guarded.h"
#include "node/log.h"
#include "node/secret.h"
#include "ops/handle.h"
#include "ops/inode.h"
#include "ops/pending.h"

struct fsd_catch_up {
	pthread_mutex_t lock;				 /* a leaf */
	char failed[WREP_PATH_MAX + 1] GUARDED_BY(lock); /* see fsd_opens_take_failure() */
};

struct fsd_catch_up *fsd_catch_up_new(void)
{
	struct fsd_catch_up *c = calloc(1, sizeof(*c));

	if (c)
		pthread_mutex_init(&c->lock, NULL);
	return c;
}

int fsd_catch_up_wait(struct fsd_pend *pend, bool is_known)
{
	pend->request.reads_names = true;
	pend->request.catch_up_ms = is_known ? pend->fs->names_timeout_ms : 0;
	return wrep_wait_ready(pend->fs->wrep, &pend->op);
}

const char *fsd_opens_reason(struct fsd *fs)
{
	struct rlog_status status;
	struct wrep_health health;

	wrep_health(fs->wrep, &health);
	if (health.state == WREP_SERVING)
		return NULL;
	if (health.leader_id)
		return "it is receiving the missing data from the leader; if that stalls, see the "
		       "daemon logs of both nodes";
	rlog_status(wrep_log(fs->wrep), &status);
	if (status.is_refused)
		return "it knows of no leader, and " FSD_REFUSED_ADVICE;
	return "it knows of no leader, and an election needs a majority of the voters: start the "
	       "others, or, if they are lost for good, see 'dqlitefs recover'";
}

bool fsd_opens_is_node_fault(int error)
{
	return error == EMFILE || error == ENFILE || error == ENOMEM || error == EPERM ||
	       error == EACCES || error == EIO || error == ENOSYS || error == EOPNOTSUPP;
}

/* A side file stands for its database: it may not exist, and the database does. */
static void note_failure(const struct fsd_pend *pend, const char *name)
{
	struct fsd_catch_up *c = pend->fs->catch_up;
	struct wrep_file *file = pend->handle->inode ? pend->handle->inode->file : NULL;
	const char *end;
	enum wrep_kind kind;

	if (!name || !wrep_name_kind(pend->fs->wrep, name, &kind))
		return;
	if (kind == WREP_WAL || kind == WREP_SHM || kind == WREP_JOURNAL)
		end = strrchr(name, '-');
	else
		end = file && wrep_file_is_database(file) ? strchr(name, '\0') : NULL;
	if (!end)
		return;
	pthread_mutex_lock(&c->lock);
	snprintf(c->failed, sizeof(c->failed), "%.*s", (int)(end - name), name);
	pthread_mutex_unlock(&c->lock);
}

bool fsd_opens_take_failure(struct fsd *fs, char name[WREP_PATH_MAX + 1])
{
	struct fsd_catch_up *c = fs->catch_up;

	pthread_mutex_lock(&c->lock);
	strcpy(name, c->failed);
	c->failed[0] = '\0';
	pthread_mutex_unlock(&c->lock);
	return name[0];
}

void fsd_catch_up_report(const struct fsd_pend *pend, const char *path, int result)
{
	static struct fsd_log_limit limit;
	const char *reason = result == -ETIMEDOUT ? fsd_opens_reason(pend->fs) : NULL;

	if (pend->handle && pend->handle->opener == FSD_BY_APPLICATION &&
	    fsd_opens_is_node_fault(-result))
		note_failure(pend, path);
	if (reason)
		fsd_log_limited(&limit, 'W',
				"%s failed, since this node has not caught up: %s name=%s",
				pend->request.reads_names ? "looking up a name" : "opening a file",
				reason, path ? path : "");
}

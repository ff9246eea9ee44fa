/* Opens that wait until the node has caught up, lookups of names that it does not know yet among them. They
 * must neither hang a process that somebody wants to end, nor starve other requests.
 *
 * Catching up takes as long as it takes, but only where it goes on: a node that has no majority to hear from
 * never comes to an end. So what waits is given up, with ETIMEDOUT, once the node has made no progress for
 * --commit-timeout. An open's time counts from when it began to wait, so that a program started on a node that
 * boots before the others waits for them; but the next open of a thread whose last was just given up is answered
 * at once: SQLite tries it again, for reading only. A name's time counts from the last progress: the kernel
 * keeps the directory locked while it asks for one that an open with O_CREAT may make, and `ls` would wait with
 * it. It must not be ENOENT, on which SQLite makes a new database.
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
#include "ops/parking.h"
#include "ops/pending.h"

struct fsd_catch_up {
	pthread_mutex_t lock;		       /* a leaf */
	uint64_t progress GUARDED_BY(lock);    /* wrep_progress() ... */
	uint64_t progress_ms GUARDED_BY(lock); /* ... and when it was last seen to change */
	char failed[WREP_PATH_MAX + 1] GUARDED_BY(lock); /* see fsd_opens_take_failure() */
};

struct fsd_catch_up *fsd_catch_up_new(void)
{
	struct fsd_catch_up *c = calloc(1, sizeof(*c));

	if (c)
		pthread_mutex_init(&c->lock, NULL);
	return c;
}

/* When the node last made progress in catching up; 0: it has caught up. */
static uint64_t last_progress_ms(struct fsd *fs)
{
	struct fsd_catch_up *c = fs->catch_up;
	uint64_t progress, at_ms;

	if (wrep_is_ready(fs->wrep))
		return 0;
	progress = wrep_progress(fs->wrep);
	pthread_mutex_lock(&c->lock);
	if (!c->progress_ms || progress != c->progress)
		c->progress_ms = rlog_clock_ms();
	c->progress = progress;
	at_ms = c->progress_ms;
	pthread_mutex_unlock(&c->lock);
	return at_ms;
}

void fsd_catch_up_look(struct fsd *fs)
{
	last_progress_ms(fs);
}

static bool has_waited(const struct fsd_pend *pend, uint64_t progress_ms, uint64_t now_ms)
{
	const struct fsd *fs = pend->fs;
	const uint64_t from_ms =
		!pend->for_name && pend->since_ms > progress_ms ? pend->since_ms : progress_ms;

	return progress_ms &&
	       now_ms >= from_ms + (pend->is_known ? fs->names_timeout_ms : fs->commit_timeout_ms);
}

static const struct fsd_wait for_catching_up;

/* walrepl has the op, and ends it when the node has caught up, or stops. So only the deadline is checked here. */
static int check_deadline(struct fsd_pend *pend, struct fsd_round *round)
{
	if (!has_waited(pend, last_progress_ms(pend->fs), round->now_ms))
		return WREP_PENDING;
	fsd_parking_give_up(pend, &for_catching_up);
	return -ETIMEDOUT;
}

/* walrepl ignores this if the op has ended meanwhile. */
static void end_op(struct fsd_pend *pend, int result)
{
	if (result == -EINTR)
		wrep_op_interrupt(pend->fs->wrep, &pend->op);
	else
		wrep_op_time_out(pend->fs->wrep, &pend->op);
}

static const struct fsd_wait for_catching_up = {
	.first_ms = 100,
	.every_ms = 100,
	.check = check_deadline,
	.resume = end_op,
};

int fsd_catch_up_park(struct fsd_pend *pend)
{
	const uint64_t progress_ms = last_progress_ms(pend->fs);

	pend->since_ms = rlog_clock_ms();
	if (has_waited(pend, progress_ms, pend->since_ms) ||
	    (progress_ms && fsd_parking_gave_up(pend, &for_catching_up, progress_ms)))
		return -ETIMEDOUT;
	fsd_park(pend, &for_catching_up);
	return 0;
}

int fsd_catch_up_wait(struct fsd_pend *pend)
{
	int rv;

	pend->for_name = true;
	rv = fsd_catch_up_park(pend);
	return rv ? rv : wrep_wait_ready(pend->fs->wrep, &pend->op);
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
				pend->for_name ? "looking up a name" : "opening a file", reason,
				path ? path : "");
}

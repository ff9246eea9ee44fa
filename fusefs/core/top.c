#include "core/top.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/log.h"
#include "cluster_settings.h"
#include "scope.h"
#include "watched.h"

/* Keeps an older setting from being copied after a newer one. It comes before walrepl's locks. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

void fsd_top_follow(const struct fsd *fs, struct wrep *w)
{
	LOCK_SCOPE(lock);
	char value[WREP_SETTING_SIZE], *end;
	struct stat st;
	int rv = fstat(fs->top_fd, &st);

	if (!rv && wrep_setting_get(w, FSD_TOP_OWNER, value)) {
		const uid_t uid = (uid_t)strtoul(value, &end, 10);
		const gid_t gid = *end ? (gid_t)strtoul(end + 1, NULL, 10) : st.st_gid;

		if (uid != st.st_uid || gid != st.st_gid)
			rv = fchown(fs->top_fd, uid, gid);
	}
	if (!rv && wrep_setting_get(w, FSD_TOP_MODE, value)) {
		const mode_t mode = strtoul(value, NULL, 8) & 07777;

		if (mode != (st.st_mode & 07777))
			rv = fchmod(fs->top_fd, mode);
		/* No name is kept in a directory with the sticky bit (core/name_cache.c). */
		if (!rv && (mode & ~st.st_mode & S_ISVTX))
			wrep_watches_recall(w);
	}
	if (rv)
		fsd_log('W',
			"cannot give the mount point the cluster's owner and mode error=\"%s\": the "
			"daemon needs CAP_CHOWN and CAP_FOWNER",
			strerror(errno));
}

static bool knows_leader(struct fsd *fs)
{
	struct rlog_status status;

	rlog_status(wrep_log(fs->wrep), &status);
	return status.view.leader_id;
}

/* Must this node refuse a new owner? A package's script on a standby would take the directory from the leader's
 * application. Only `setup` writes the setting "options". */
static bool is_standby_of_setup(struct fsd *fs)
{
	char value[WREP_SETTING_SIZE];

	return !fs->follow_writer && !wrep_leads(fs->wrep) &&
	       wrep_setting_get(fs->wrep, "options", value);
}

int fsd_top_change(struct fsd *fs, struct wrep_attr *attr, struct wrep_op *op)
{
	char value[sizeof "4294967295:4294967295"];
	struct stat st;
	bool is_same;
	uid_t uid;
	gid_t gid;

	if (!(attr->valid & (WREP_ATTR_MODE | WREP_ATTR_UID | WREP_ATTR_GID)))
		return 0;
	if (fstat(fs->top_fd, &st))
		return -errno;
	uid = attr->valid & WREP_ATTR_UID ? attr->uid : st.st_uid;
	gid = attr->valid & WREP_ATTR_GID ? attr->gid : st.st_gid;
	/* A boot script that repeats its chown must not fail on the first node that is back. */
	is_same = uid == st.st_uid && gid == st.st_gid &&
		  (!(attr->valid & WREP_ATTR_MODE) || attr->mode == (st.st_mode & 07777));
	if (is_same && !knows_leader(fs))
		return 0;
	if ((uid != st.st_uid || gid != st.st_gid) && is_standby_of_setup(fs))
		return -EROFS;
	if (attr->valid & (WREP_ATTR_UID | WREP_ATTR_GID)) {
		attr->valid &= ~(WREP_ATTR_UID | WREP_ATTR_GID);
		snprintf(value, sizeof value, "%u:%u", uid, gid);
		return wrep_setting_set(fs->wrep, FSD_TOP_OWNER, value, op);
	}
	attr->valid &= ~WREP_ATTR_MODE;
	snprintf(value, sizeof value, "%04o", attr->mode);
	return wrep_setting_set(fs->wrep, FSD_TOP_MODE, value, op);
}

/* See old_log.h. */
#include "old_log.h"

#include <stdio.h>
#include <string.h>
#include "base/policy_file.h"
#include "log/disk.h"
#include "log/meta.h"

/* Both slots get the level, so that damage to one cannot lower it. They keep their counters: the first write goes to the
 * slot that does not count, and the second one raises the log. */
static int store_level(struct rlog_disk *disk, int handle, struct rlog_meta *meta)
{
	int rv;

	meta->format = RLOG_FORMAT_OLDEST;
	meta->counter -= 2;
	rv = rlog_meta_store(disk, handle, meta);
	return rv != 0 ? rv : rlog_meta_store(disk, handle, meta);
}

static int raise_on(struct rlog_disk *disk, char errmsg[RLOG_ERRMSG_SIZE])
{
	struct rlog_meta meta;
	int bad_slots, rv;
	const int handle = rlog_meta_open(disk, &meta, &bad_slots, errmsg);

	if (handle < 0)
		return handle;
	/* A killed daemon's last update may be visible, and not durable yet. */
	rv = disk->settle(disk, handle);
	if (rv == 0 && meta.format < RLOG_FORMAT_OLDEST)
		rv = store_level(disk, handle, &meta);
	disk->close(disk, handle);
	if (rv != 0)
		(void)snprintf(errmsg, RLOG_ERRMSG_SIZE, "cannot write the raft log file=%s: %s",
			       RLOG_META_NAME, strerror(-rv));
	return rv;
}

int rlog_old_log_raise(const char *dir, char errmsg[RLOG_ERRMSG_SIZE])
{
	struct rlog_disk *disk;
	int rv = rlog_disk_open(&disk, dir);

	if (rv != 0) {
		(void)snprintf(errmsg, RLOG_ERRMSG_SIZE, "cannot open %.150s: %s", dir,
			       strerror(-rv));
		return rv;
	}
	rv = raise_on(disk, errmsg);
	rlog_disk_close(disk);
	return rv;
}

int rlog_old_hold_read(const char *policy_file)
{
	struct rlog_policy policy;
	const int rv = rlog_policy_read(policy_file, &policy);

	return rv != 0 ? rv : policy.hold_level;
}

int rlog_old_hold_end(const char *policy_file)
{
	struct rlog_policy policy;
	const int rv = rlog_policy_read(policy_file, &policy);

	if (rv != 0)
		return rv;
	/* With the present time as its serial, this would also end a hold that the cluster has set since the node stopped. */
	if (policy.hold_serial < RLOG_HOLD_SERIAL_MAX)
		policy.hold_serial++;
	policy.hold_level = 0;
	return rlog_policy_write(policy_file, policy);
}

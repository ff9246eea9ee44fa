/* See starts.h. */
#include "daemon/starts.h"

#include "base/values.h"
#include "daemon/daemon.h"
#include "daemon/facts.h"
#include "mount/fuse.h"

#define TOPIC "start"

static json_t *own_fact(const struct fsd *fs)
{
	const struct fsd_daemon *d = fs->daemon;

	return json_pack("{s:s, s:b, s:o, s:o, s:b}", "by", fsd_starter_name(d->starter), "setup",
			 (int)d->is_of_setup, "mountpoint", fsd_bytes_json(fs->mountpoint), "log",
			 d->log_path[0] ? fsd_bytes_json(d->log_path) : json_null(), "reloads",
			 FSD_LIBFUSE_IS_PATCHED && fs->follow_writer && !d->identity.is_tiebreaker);
}

void fsd_starts_publish(const struct fsd *fs)
{
	json_auto_t *fact = own_fact(fs);

	fsd_facts_put(TOPIC, fact, UINT64_MAX / 2);
}

json_t *fsd_starts_json(const struct fsd *fs, const struct rlog_status *status)
{
	json_auto_t *heard = fsd_facts_last_heard(TOPIC);
	json_auto_t *own = own_fact(fs);
	json_t *all = json_array();

	/* A node that has just joined, or was removed, is not among its members. */
	json_object_set_new(own, "node", fsd_hex_json(8, fs->daemon->identity.node));
	json_array_append(all, own);
	for (unsigned i = 0; i < status->member_count; i++) {
		json_auto_t *node = fsd_hex_json(8, status->members[i].id);
		json_t *fact = json_object_get(heard, json_string_value(node));

		if (!status->members[i].is_self && !json_object_set(fact, "node", node))
			json_array_append(all, fact);
	}
	return all;
}

/* See omissions.h. */
#include "backup/archive/omissions.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include "base/json.h"
#include "base/values.h"
#include "durable.h"

#define NAME "%08" PRIx32 "-omissions"

void fsd_omissions_clear(struct fsd_omissions *o)
{
	json_decref(o->ids);
	*o = (struct fsd_omissions){0};
}

void fsd_omissions_load(struct fsd_omissions *o, int dir_fd, uint32_t cluster)
{
	char name[FSD_ARCHIVED_NAME_SIZE];
	json_auto_t *saved = NULL;

	snprintf(name, sizeof(name), NAME, cluster);
	saved = fsd_archive_read_json(dir_fd, name);
	fsd_omissions_clear(o);
	o->ids = json_incref(json_object_get(saved, "ids"));
	o->spared_last = fsd_number_at(saved, "spared_last");
	o->spared_ms = (int64_t)fsd_number_at(saved, "spared_ms");
}

int fsd_omissions_save(const struct fsd_omissions *o, int dir_fd, uint32_t cluster)
{
	char name[FSD_ARCHIVED_NAME_SIZE];
	json_auto_t *saved = NULL;

	snprintf(name, sizeof(name), NAME, cluster);
	if (!o->ids)
		return rlog_remove_file(dir_fd, name);
	saved = json_pack("{s:O, s:o, s:I}", "ids", o->ids, "spared_last",
			  fsd_number_json(o->spared_last), "spared_ms", (json_int_t)o->spared_ms);
	return saved ? fsd_archive_write_json(dir_fd, name, saved, true) : -ENOMEM;
}

int fsd_omissions_follow(const struct fsd_omissions *o, const struct fsd_archived *previous,
			 const struct wrep_feed_base *base, struct fsd_omissions *out)
{
	*out = (struct fsd_omissions){0};
	if (!base->omitted_count)
		return 0;
	*out = (struct fsd_omissions){json_object(), o->spared_last, o->spared_ms};
	for (size_t i = 0; i < base->omitted_count; i++) {
		char id[24];

		snprintf(id, sizeof(id), "%" PRIu64, base->omitted[i].id);
		if (json_object_set_new(out->ids, id, json_true()))
			return -ENOMEM;
		if (!out->spared_ms && !json_object_get(o->ids, id)) {
			out->spared_last = previous->last;
			out->spared_ms = previous->at_ms;
		}
	}
	return 0;
}

bool fsd_omissions_are_outdated(const struct fsd_omissions *o, struct wrep_feed *feed)
{
	const char *id;
	json_t *unused;

	json_object_foreach(o->ids, id, unused)
	{
		const int rv = wrep_feed_would_omit(feed, strtoull(id, NULL, 10));

		if (rv <= 0)
			return !rv;
	}
	return false;
}

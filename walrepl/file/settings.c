/* Reads and changes the cluster's settings. They are kept like the extended attributes of a file (db/xattr.c). */
#include "cluster_settings.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include "base/wrep.h"
#include "base/xattr.h"
#include "bytes.h"
#include "record/entry.h"
#include "scope.h"
#include "txn/proposal.h"

uint64_t wrep_last_change_of_files(struct wrep *w)
{
	return w->delivery.last_of_files;
}

bool wrep_setting_get(struct wrep *w, const char *name, char out[WREP_SETTING_SIZE])
{
	LOCK_SCOPE(w->lock);
	const struct wrep_xattr *x = wrep_xattr_find(w->settings, name);

	snprintf(out, WREP_SETTING_SIZE, "%.*s", x ? (int)x->size : 0,
		 x ? (const char *)x->value : "");
	return out[0];
}

uint64_t wrep_settings_version(struct wrep *w)
{
	LOCK_SCOPE(w->lock);
	const struct wrep_xattr *stamp = wrep_xattr_find(w->settings, WREP_XATTR_STAMP);

	return (stamp ? rlog_get64(stamp->value) : 0) + 1;
}

int wrep_setting_set(struct wrep *w, const char *name, const char *value, struct wrep_op *op)
{
	return wrep_setting_replace(w, name, value, 0, op);
}

int wrep_setting_replace(struct wrep *w, const char *name, const char *value, uint64_t version,
			 struct wrep_op *op)
{
	const char *text = value ? value : "";
	/* The precondition leaves a stamp, so that a replay of the Raft log brings no older value back. */
	struct wrep_entry e = {.type = WREP_ENTRY_XATTR,
			       .db_id = WREP_SETTINGS_ID,
			       .xattr = {(const uint8_t *)text, (uint32_t)strlen(text)},
			       .precondition = {.is_set = true, .version_below = version}};

	assert(name[0] && strlen(name) <= WREP_XATTR_NAME_MAX);
	if (strlen(text) >= WREP_SETTING_SIZE)
		return -E2BIG;
	snprintf(e.name, sizeof e.name, "%s", name);
	return wrep_propose(w, NULL, &e, 0, op);
}

/* See outdated.h. */
#include "daemon/app/outdated.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include "base/json.h"
#include "base/outdated.h"
#include "base/values.h"
#include "daemon/facts.h"
#include "daemon/settings.h"

/* The settings. */
#define OUTDATED "outdated"
#define REPLACED "replaced"

/* Numbers of servers, by their versions. */
struct census {
	unsigned unknown, known;
	unsigned outdated, replaced; /* by the two halves of the list */
	unsigned current;	     /* in neither half */
	bool is_mixed;
};

static _Atomic bool is_forgetting;

json_t *fsd_outdated_json(const struct fsd *fs)
{
	char list[2 * FSD_SETTING_SIZE], replaced[FSD_SETTING_SIZE];

	fsd_setting_get(fs, OUTDATED, list);
	if (fsd_setting_get(fs, REPLACED, replaced))
		stpcpy(stpcpy(list + strlen(list), "|"), replaced);
	return fsd_bytes_json(list);
}

int fsd_outdated_set_replaced(struct fsd *fs, const char *replaced)
{
	char old[FSD_SETTING_SIZE];

	if (strlen(replaced) >= FSD_REPLACED_SIZE)
		return -E2BIG;
	fsd_setting_get(fs, REPLACED, old);
	return strcmp(old, replaced) != 0 ? fsd_setting_set(fs, REPLACED, replaced) : 0;
}

static int allow_all(struct fsd *fs)
{
	const int rv = fsd_outdated_set_replaced(fs, "");

	return rv ? rv : fsd_setting_set(fs, OUTDATED, NULL);
}

int fsd_outdated_set(struct fsd *fs, const char *version, bool is_outdated)
{
	char old[FSD_SETTING_SIZE], list[FSD_UPGRADE_SIZE], mark[FSD_OUTDATED_MARK_LEN + 1], *at;

	if (!version)
		return allow_all(fs);
	fsd_setting_get(fs, OUTDATED, old);
	at = strstr(old, fsd_outdated_mark(version, mark));
	if (at)
		memmove(at, at + FSD_OUTDATED_MARK_LEN, strlen(at + FSD_OUTDATED_MARK_LEN) + 1);
	snprintf(list, sizeof(list), "%s%.*s", is_outdated ? mark : "",
		 (int)(sizeof(list) - sizeof(mark)), old);
	return fsd_setting_set(fs, OUTDATED, list[0] ? list : NULL);
}

static struct census count_servers(const struct fsd *fs, const struct rlog_status *status)
{
	char upgrade[FSD_SETTING_SIZE], replaced[FSD_SETTING_SIZE];
	json_auto_t *first = NULL;
	struct census c = {0};

	fsd_setting_get(fs, OUTDATED, upgrade);
	fsd_setting_get(fs, REPLACED, replaced);
	for (unsigned i = 0; i < status->member_count; i++) {
		json_auto_t *facts = fsd_facts_of(&status->members[i]);
		json_t *proof = json_object_get(facts, "application");
		json_auto_t *parts = fsd_version_parts(proof);
		const char *version = fsd_string_at(proof, "version"), *key;
		const bool is_outdated = fsd_outdated_has(upgrade, version);
		const bool is_replaced = fsd_replaced_find(replaced, parts);

		if (!version) {
			c.unknown += !status->members[i].profile.is_tiebreaker;
			continue;
		}
		c.known++;
		c.outdated += is_outdated;
		c.replaced += is_replaced;
		c.current += !is_outdated && !is_replaced;
		first = first ? first : json_incref(proof);
		key = fsd_versions_key(first, proof);
		c.is_mixed |= !json_equal(json_object_get(first, key), json_object_get(proof, key));
	}
	return c;
}

static bool needs_list(struct census c)
{
	return c.unknown || (c.outdated && c.is_mixed);
}

bool fsd_outdated_excludes_all(const struct fsd *fs, const struct rlog_status *status)
{
	const struct census c = count_servers(fs, status);

	return c.known && !c.current && (c.replaced == c.known || needs_list(c));
}

/* The setting's write has ended. After a failure, the next review tries again. */
static void forgotten(struct wrep_op *op, int result)
{
	is_forgetting = false;
}

void fsd_outdated_review(struct fsd *fs, const struct rlog_status *status)
{
	static struct wrep_op op;
	char list[FSD_SETTING_SIZE];

	if (status->view.role != RLOG_LEADER || !wrep_is_ready(fs->wrep) ||
	    !fsd_setting_get(fs, OUTDATED, list) || needs_list(count_servers(fs, status)) ||
	    atomic_exchange(&is_forgetting, true))
		return;
	op = (struct wrep_op){.done = forgotten};
	if (wrep_setting_set(fs->wrep, OUTDATED, NULL, &op) != WREP_PENDING)
		is_forgetting = false;
}

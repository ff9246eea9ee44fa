#include "daemon/app/maintenance.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include "base/log.h"
#include "base/values.h"
#include "daemon/daemon.h"
#include "daemon/facts.h"
#include "daemon/settings.h"

#define START_ORDER "start" /* the setting */

/* The first that is set counts. A setting holds "SECONDS ADDRESS". */
static const struct {
	const char *name, *setting;
} reasons[FSD_REASONS] = {
	[FSD_REASON_RESTORE] = {"restore", "restore"},
	[FSD_REASON_OPERATOR] = {"operator", "maintenance"},
};

const char *fsd_maintenance_name(enum fsd_reason reason)
{
	return reasons[reason].name;
}

bool fsd_maintenance_is_set(const struct fsd *fs, enum fsd_reason reason)
{
	char value[FSD_SETTING_SIZE];

	return fsd_setting_get(fs, reasons[reason].setting, value);
}

uint64_t fsd_maintenance_restore_began(struct wrep *w)
{
	char value[FSD_SETTING_SIZE];

	wrep_setting_get(w, reasons[FSD_REASON_RESTORE].setting, value);
	return strtoull(value, NULL, 10);
}

static const char *find_reason(const struct fsd *fs, char value[FSD_SETTING_SIZE])
{
	for (enum fsd_reason r = 0; r < FSD_REASONS; r++)
		if (fsd_setting_get(fs, reasons[r].setting, value))
			return reasons[r].name;
	return NULL;
}

const char *fsd_maintenance_reason(const struct fsd *fs)
{
	char value[FSD_SETTING_SIZE];

	return find_reason(fs, value);
}

json_t *fsd_maintenance_json(const struct fsd *fs)
{
	char value[FSD_SETTING_SIZE], *address;
	const char *reason = find_reason(fs, value);
	const uint64_t since_s = strtoull(value, &address, 10);

	if (!reason)
		return json_null();
	return json_pack("{s:s, s:o, s:o}", "reason", reason, "since", fsd_number_json(since_s),
			 "node", fsd_bytes_json(address + (*address == ' ')));
}

int fsd_maintenance_set(struct fsd *fs, enum fsd_reason reason, bool is_on)
{
	char value[FSD_SETTING_SIZE];
	int rv;

	if (!fsd_setting_get(fs, reasons[reason].setting, value))
		snprintf(value, sizeof value, "%lld %s", (long long)time(NULL),
			 fs->daemon->identity.address);
	rv = fsd_setting_set(fs, reasons[reason].setting, is_on ? value : NULL);
	if (!rv)
		fsd_log('I', "maintenance is %s%s reason=%s", is_on ? "on" : "off",
			reason == FSD_REASON_RESTORE ? " for a restore or an import" : "",
			reasons[reason].name);
	return rv;
}

json_t *fsd_maintenance_exec_refusal(const struct rlog_status *status,
				     const struct rlog_member *except)
{
	for (unsigned i = 0; i < status->member_count; i++) {
		const struct rlog_member *m = &status->members[i];
		json_auto_t *facts = fsd_facts_of(m);

		if (json_object_get(facts, "exec") && (!except || except->id != m->id))
			return json_sprintf(
				"'dqlitefs app exec' runs on %s: wait until it has ended",
				m->address);
	}
	return NULL;
}

int fsd_maintenance_order_start(struct fsd *fs)
{
	char value[FSD_SETTING_SIZE];

	snprintf(value, sizeof value, "%u", fsd_identity_random32());
	return fsd_setting_set(fs, START_ORDER, value);
}

uint64_t fsd_maintenance_start_order(const struct fsd *fs)
{
	char value[FSD_SETTING_SIZE];

	fsd_setting_get(fs, START_ORDER, value);
	return strtoull(value, NULL, 10);
}

#include "daemon/maintenance.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include "daemon/daemon.h"
#include "daemon/questions.h"
#include "daemon/settings.h"
#include "guarded.h"
#include "node/application.h"
#include "node/log.h"
#include "node/parse.h"
#include "node/values.h"
#include "scope.h"

#define RUNS_MAX 256

/* The first that is set counts. A setting holds "SECONDS ADDRESS". */
static const struct {
	const char *name, *setting;
} reasons[FSD_REASONS] = {
	[FSD_REASON_RESTORE] = {"restore", "restore"},
	[FSD_REASON_OPERATOR] = {"operator", "maintenance"},
};

/* A `run` of this node. Its slot is free from `until_ms` on. */
struct run {
	uint64_t id, until_ms;
	bool may_run;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* it comes before walrepl's locks */
static struct run runs[RUNS_MAX] GUARDED_BY(lock);

/* ---- the reasons -------------------------------------------------------------------------------- */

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

/* ---- the commands that may run ------------------------------------------------------------------ */

/* NULL: there is no room. */
static struct run *slot_of(uint64_t id, uint64_t now_ms) REQUIRES(lock)
{
	struct run *spare = NULL;

	for (struct run *r = runs; r < runs + RUNS_MAX; r++) {
		if (r->id == id)
			return r;
		if (!spare && r->until_ms <= now_ms)
			spare = r;
	}
	return spare;
}

/* The lock covers the look at the settings. So a reader of the slots that has seen maintenance misses no earlier permission. */
const char *fsd_maintenance_admit(const struct fsd *fs, const json_t *request, bool may_start)
{
	const uint64_t id = fsd_number_of(json_object_get(request, "run"));
	const uint64_t busy_ms = fsd_number_of(json_object_get(request, "busy_ms"));
	const uint64_t now_ms = rlog_clock_ms();
	LOCK_SCOPE(lock);
	const char *reason = fsd_maintenance_reason(fs);
	struct run *slot = id && busy_ms <= FSD_DAY_MS ? slot_of(id, now_ms) : NULL;

	if (!slot)
		return reason;
	*slot = (struct run){.id = id,
			     .until_ms = now_ms + busy_ms + FSD_APP_VALID_MS,
			     .may_run = json_is_true(json_object_get(request, "active")) ||
					(may_start && !reason)};
	if (json_is_true(json_object_get(request, "ends")))
		slot->until_ms = 0;
	return reason;
}

uint32_t fsd_maintenance_state_bits(void)
{
	const uint64_t now_ms = rlog_clock_ms();
	uint32_t bits = 0;
	LOCK_SCOPE(lock);

	for (const struct run *r = runs; r < runs + RUNS_MAX; r++)
		if (now_ms < r->until_ms)
			bits |= FSD_HAS_RUN | (r->may_run ? FSD_RUNS_COMMAND : 0);
	return bits;
}

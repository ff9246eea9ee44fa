#include "daemon/maintenance.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include "daemon/application.h"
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
static const struct reason {
	const char *name, *setting;
} reasons[] = {{"restore", "restore"}, {"operator", "maintenance"}};

#define EACH_REASON(r) \
	for (const struct reason *r = reasons; (r) < reasons + sizeof reasons / sizeof *(r); (r)++)

/* A `run` of this node. Its slot is free from `until_ms` on. */
struct run {
	uint64_t id, until_ms;
	bool may_run;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* it comes before walrepl's locks */
static struct run runs[RUNS_MAX] GUARDED_BY(lock);

/* ---- the reasons -------------------------------------------------------------------------------- */

static const char *find_reason(const struct fsd *fs, char value[FSD_SETTING_SIZE])
{
	EACH_REASON(r)
	{
		if (fsd_setting_get(fs, r->setting, value))
			return r->name;
	}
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

/* Commits even what this node already shows, because it may be behind. */
static int set_reason(struct fsd *fs, const struct reason *r, bool is_on)
{
	char value[FSD_SETTING_SIZE];
	int rv;

	if (!fsd_setting_get(fs, r->setting, value))
		snprintf(value, sizeof value, "%lld %s", (long long)time(NULL),
			 fs->daemon->identity.address);
	rv = fsd_setting_set(fs, r->setting, is_on ? value : NULL);
	if (!rv)
		fsd_log('I', "maintenance is %s reason=%s", is_on ? "on" : "off", r->name);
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
	/* The `run` of an earlier release gives no ID, but may report its state. */
	uint32_t bits = fsd_application_runs_here() ? FSD_HAS_RUN | FSD_RUNS_COMMAND : 0;
	LOCK_SCOPE(lock);

	for (const struct run *r = runs; r < runs + RUNS_MAX; r++)
		if (now_ms < r->until_ms)
			bits |= FSD_HAS_RUN | (r->may_run ? FSD_RUNS_COMMAND : 0);
	return bits;
}

/* ---- the request -------------------------------------------------------------------------------- */

static json_t *ask_members(struct fsd *fs)
{
	json_t *running = json_array(), *silent = json_array(), *absent = json_array();
	struct fsd_member_state states[RLOG_MEMBERS_MAX];
	struct rlog_status status;
	bool has_run = false;

	rlog_status(wrep_log(fs->wrep), &status);
	fsd_ask_states(fs->daemon->questions, status.members, status.member_count, states);
	for (unsigned i = 0; i < status.member_count; i++) {
		const struct rlog_member *m = &status.members[i];

		if (m->id == fs->daemon->identity.node)
			fsd_own_state(fs, &states[i]);
		has_run |= states[i].bits & FSD_HAS_RUN;
		if (!states[i].replied)
			json_array_append_new(m->connected ? silent : absent,
					      fsd_bytes_json(m->address));
		else if (states[i].bits & FSD_RUNS_COMMAND)
			json_array_append_new(running, fsd_bytes_json(m->address));
	}
	return json_pack("{s:b, s:o, s:o, s:o}", "has_run", (int)has_run, "running", running,
			 "silent", silent, "absent", absent);
}

json_t *fsd_maintenance_answer(struct fsd *fs, const json_t *request)
{
	char value[FSD_SETTING_SIZE];
	json_t *answer;

	EACH_REASON(r)
	{
		const json_t *wish = json_object_get(request, r->name);
		const int rv = json_is_boolean(wish) ? set_reason(fs, r, json_is_true(wish)) : 0;

		if (rv)
			return json_pack("{s:s, s:b}", "error", fsd_setting_strerror(rv),
					 "unsupported", rv == -EOPNOTSUPP);
	}
	answer = ask_members(fs);
	EACH_REASON(r)
	{
		json_object_set_new(answer, r->name,
				    json_boolean(fsd_setting_get(fs, r->setting, value)));
	}
	return answer;
}

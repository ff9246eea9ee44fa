/* See verdict.h. Members exchange ages instead of times, so their clocks do not matter. */
#include <pthread.h>
#include <string.h>
#include <time.h>
#include "base/values.h"
#include "conditions/inquiry.h"
#include "monitor/verdict.h"
#include "scope.h"

#define AGE_MAX_S (10LL * 365 * 24 * 3600)

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* a leaf */
static json_t *onsets GUARDED_BY(
	lock); /* by name and node: rlog_clock_ns(), which may be negative for a peer's */
static json_t *last_quorum GUARDED_BY(lock);

/* Returns for how long another member says that it has had the condition `entry`; 0 for this node's own. */
static int64_t told_age_ns(const json_t *status, const json_t *entry)
{
	const json_t *told = fsd_member_facts(status, entry, FSD_CONDITIONS_TOPIC);
	const uint64_t age_s = fsd_number_at(fsd_at(told, fsd_text_at(entry, "name")), "age");

	return age_s > AGE_MAX_S || fsd_condition_is_own(status, entry)
		       ? 0
		       : (int64_t)(age_s * RLOG_NS_PER_S);
}

/* Sets "since" in each condition of `status`, and remembers it. `forgets`: drops what it remembers of other conditions. */
static void stamp(const json_t *status, bool forgets)
{
	json_auto_t *holding = json_object();
	LOCK_SCOPE(lock);
	const int64_t now_ns = (int64_t)rlog_clock_ns(), second_ns = RLOG_NS_PER_S;
	struct timespec wall;

	clock_gettime(CLOCK_REALTIME, &wall);
	FSD_EACH(entry, fsd_at(status, "conditions")) {
		const json_t *known;
		int64_t onset_ns;
		char key[128];

		snprintf(key, sizeof(key), "%s %s", fsd_text_at(entry, "name"),
			 fsd_text_at(entry, "node"));
		known = json_object_get(onsets, key);
		onset_ns = known ? json_integer_value(known) : now_ns - told_age_ns(status, entry);
		json_object_set_new(holding, key, json_integer(onset_ns));
		json_object_set_new(entry, "since",
				    json_integer((wall.tv_sec * second_ns + wall.tv_nsec -
						  (now_ns - onset_ns)) /
						 second_ns));
	}
	if (!forgets)
		json_object_update_missing(holding, onsets);
	json_decref(onsets);
	onsets = TAKE_POINTER(holding);
}

static json_t *quorum_json(void)
{
	LOCK_SCOPE(lock);

	return last_quorum ? json_deep_copy(last_quorum) : json_null();
}

void fsd_verdict_add(json_t *status, const char *mountpoint)
{
	json_object_set_new(status, "quorum", quorum_json());
	fsd_conditions_judge(status, mountpoint);
	stamp(status, false);
}

void fsd_verdict_forget_others(const json_t *status)
{
	stamp(status, true);
}

void fsd_verdict_keep_quorum(json_t *quorum)
{
	LOCK_SCOPE(lock);

	json_decref(last_quorum);
	last_quorum = quorum;
}

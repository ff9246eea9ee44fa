/* See address.h. */
#include "daemon/app/address.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include "base/instance.h"
#include "base/json.h"
#include "base/parse.h"
#include "base/task.h"
#include "base/values.h"
#include "daemon/daemon.h"
#include "daemon/facts.h"
#include "guarded.h"
#include "scope.h"

#define HOLDERS_MAX 16
#define LOOK_MS 2000
#define STEADY_MS 5000
#define SILENT_MS 6000	/* longer than a holder lingers */
#define RESTART_MS 3000 /* longer than systemd needs to restart a failed holder */
#define ALONE_MS 2000	/* without a leader, beyond the time of an election */

/* Its slot is free from `until_ms` on. */
struct holder {
	uint64_t id, until_ms;
	json_t *report;
};

static struct fsd_task task;
static pthread_mutex_t lock =
	PTHREAD_MUTEX_INITIALIZER; /* only the tasks' lock is taken under it */
static struct holder holders[HOLDERS_MAX] GUARDED_BY(lock);

static bool has_problem(const json_t *report)
{
	return json_is_string(json_object_get(report, "problem"));
}

static struct holder *slot_of(uint64_t id) REQUIRES(lock)
{
	struct holder *oldest = holders;

	for (struct holder *h = holders; h < holders + HOLDERS_MAX; h++) {
		if (h->id == id)
			return h;
		if (h->until_ms < oldest->until_ms)
			oldest = h;
	}
	return oldest;
}

void fsd_address_facts_told(const json_t *request)
{
	const uint64_t id = fsd_number_at(request, "run"), now_ms = rlog_clock_ms();
	const bool ends = fsd_flag_at(request, "ends");
	const json_t *given = json_object_get(request, "address"),
		     *report = given ? given : json_null();
	LOCK_SCOPE(lock);
	struct holder *h = slot_of(id);

	if (ends || h->until_ms <= now_ms || !json_equal(h->report, report)) {
		json_decref(h->report);
		h->report = json_deep_copy(report);
		fsd_task_schedule(&task, 0);
	}
	h->id = id;
	h->until_ms = now_ms + (!ends ? SILENT_MS : has_problem(report) ? RESTART_MS : 0);
}

/* Adds the address to `list`, which stays sorted and without repeats, so that the nodes' lists can be compared. */
static void add_address(json_t *list, const char *address)
{
	size_t at = 0;
	int order = 1;

	for (; address && at < json_array_size(list); at++) {
		order = strcmp(address, json_string_value(json_array_get(list, at)));
		if (order <= 0)
			break;
	}
	if (address && order)
		json_array_insert_new(list, at, json_string(address));
}

static void merge_list(json_t *topic, const json_t *report, const char *key)
{
	FSD_EACH(address, json_object_get(report, key))
		add_address(json_object_get(topic, key), json_string_value(address));
}

static json_t *new_topic(bool is_stopped)
{
	return json_pack("{s:[], s:[], s:o, s:b, s:s?, s:b}", "addresses", "unusable", "held",
			 is_stopped ? json_false() : json_null(), "held_any", 0, "problem",
			 is_stopped ? "its unit dqlitefs-address@ does not run" : NULL, "stopped",
			 (int)is_stopped);
}

/* Merges the holders' reports into a new topic. NULL: no holder runs. */
static json_t *merge_reports(void)
{
	const uint64_t now_ms = rlog_clock_ms();
	json_t *topic = NULL;
	LOCK_SCOPE(lock);

	for (const struct holder *h = holders; h < holders + HOLDERS_MAX; h++) {
		json_t *held = json_object_get(h->report, "held");

		if (h->until_ms <= now_ms)
			continue;
		if (!topic)
			topic = new_topic(false);
		merge_list(topic, h->report, "addresses");
		merge_list(topic, h->report, "unusable");
		if (fsd_flag_at(h->report, "held_any"))
			json_object_set_new(topic, "held_any", json_true());
		if (json_is_boolean(held) && !json_is_false(json_object_get(topic, "held")))
			json_object_set(topic, "held", held);
		if (has_problem(h->report))
			json_object_set_new(topic, "problem",
					    json_deep_copy(json_object_get(h->report, "problem")));
	}
	return topic;
}

bool fsd_address_stays(const struct fsd *fs, const struct rlog_status *status, bool leads,
		       bool is_active)
{
	static _Atomic uint64_t alone_until_ms; /* 0: this node has a leader */
	bool has_leader = leads, is_elsewhere = false;

	if (!leads && !is_active)
		return false;
	for (const struct rlog_member *m = status->members;
	     m < status->members + status->member_count; m++) {
		json_auto_t *facts = m->is_self ? NULL : fsd_facts_of(m);

		has_leader |= !m->is_self && m->connected && m->id == status->view.leader_id;
		is_elsewhere |= fsd_flag_at(facts, "address.held_any");
	}
	if (has_leader)
		alone_until_ms = 0;
	else if (!alone_until_ms)
		alone_until_ms =
			rlog_clock_ms() + 2ULL * fs->daemon->election_timeout_ms + ALONE_MS;
	if (is_elsewhere)
		return leads && is_active;
	return has_leader || rlog_clock_ms() < alone_until_ms;
}

static bool exists(const char *before, const char *instance, const char *after)
{
	char path[PATH_MAX];

	return snprintf(path, sizeof(path), "%s%s%s", before, instance, after) < PATH_MAX &&
	       !access(path, F_OK);
}

/* Is a holder's unit configured here? Its .conf alone does not count, because an operator's own script may use it. */
static bool is_configured(const struct fsd *fs)
{
	const char *instance = FSD_UNITS_INSTANCE(fs->mountpoint);

	return exists(FSD_UNITS_ETC "/address/", instance, ".conf") &&
	       (exists(FSD_UNITS_ETC "/setup/", instance, ".json") ||
		exists(FSD_UNITS_ENABLED "/dqlitefs-address@", instance, ".service"));
}

/* Private to the task. */
static struct {
	json_t *published; /* "problem" and "unusable", or NULL */
	uint64_t changed_ms;
	size_t badness; /* since `changed_ms` */
} last;

/* 0 without a problem, and more for each unusable address. */
static size_t badness_of(const json_t *topic)
{
	return has_problem(topic) ? 1 + json_array_size(json_object_get(topic, "unusable")) : 0;
}

/* Debounces "problem" and "unusable" in `topic`: delays a change for the worse on a leader, and one for the better elsewhere.
 * Returns whether to publish the topic.
 *
 * A unit that restarts has no problem. Meanwhile the node has no topic, so the address does not move to it. */
static bool steady(json_t *topic, bool leads)
{
	const bool is_stopped = fsd_flag_at(topic, "stopped");
	bool has_lasted;

	if (badness_of(topic) != last.badness)
		last.changed_ms = rlog_clock_ms();
	last.badness = badness_of(topic);
	has_lasted = rlog_clock_ms() - last.changed_ms >= STEADY_MS;
	if (!topic || is_stopped) {
		json_decref(TAKE_POINTER(last.published));
		return topic && has_lasted;
	}
	if (!last.published)
		last.published = json_pack("{s:n, s:[]}", "problem", "unusable");
	if (has_lasted || last.badness == badness_of(last.published) ||
	    (last.badness > badness_of(last.published) ? !leads : leads))
		json_object_update_existing(last.published, topic);
	json_object_update(topic, last.published);
	return true;
}

static int publish(void *arg)
{
	const struct fsd *fs = arg;
	json_auto_t *topic = merge_reports();

	if (!topic && is_configured(fs))
		topic = new_topic(true);
	fsd_facts_put("address", steady(topic, wrep_leads(fs->wrep)) ? topic : NULL, FSD_DAY_MS);
	return LOOK_MS;
}

void fsd_address_facts_start(struct fsd *fs)
{
	fsd_task_start(&task, FSD_ON_WORKER, publish, fs, 0);
}

void fsd_address_facts_stop(void)
{
	fsd_task_stop(&task);
}

/* See missed_bar.h. */
#include "daemon/missed_bar.h"

#include <pthread.h>
#include <stdatomic.h>
#include "base/json.h"
#include "base/task.h"
#include "base/values.h"
#include "daemon/daemon.h"
#include "daemon/facts.h"
#include "guarded.h"
#include "monitor/missed.h"
#include "scope.h"

#define TOPIC "missed" /* {ID: true}, with each ID in hexadecimal */
#define LOOK_MS 1000   /* while something is barred */

static struct fsd_task task;
/* Keeps an older reading of the records from replacing a newer one. It precedes `lock`. */
static pthread_mutex_t load_lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static json_t *records GUARDED_BY(lock); /* this node's */
static json_t *heard GUARDED_BY(lock);	 /* the union of the other members' facts */
static atomic_bool bars_any;		 /* spares ordinary writes the lock */

/* Consumes `value`. */
static void replace(json_t **kept, json_t *value) REQUIRES(lock)
{
	json_decref(*kept);
	*kept = value;
	bars_any = json_array_size(records) || json_object_size(heard);
}

/* What cannot be read lifts no bar. If nothing is known of an unreadable folder, it counts like an unreadable record. */
static void add_unread(json_t *loaded)
{
	LOCK_SCOPE(lock);

	FSD_EACH(record, records) {
		bool is_listed = false;

		FSD_EACH(other, loaded)
			is_listed |= json_equal(record, other);
		if (!is_listed)
			json_array_append(loaded, record);
	}
	if (!json_array_size(loaded))
		json_array_append_new(loaded, json_object());
}

void fsd_missed_bar_load(const struct fsd *fs)
{
	LOCK_SCOPE(load_lock);
	json_t *loaded = json_array();
	json_auto_t *ids = json_object();

	fsd_missed_store(fs->daemon->state_fd);
	bool is_whole = fsd_missed_load(fs->daemon->state_fd, loaded);

	FSD_EACH(record, loaded)
		is_whole &= json_object_size(record) > 0;
	if (!is_whole)
		add_unread(loaded);
	FSD_EACH(record, loaded)
		if (fsd_string_at(record, "id"))
			json_object_set_new(ids, fsd_string_at(record, "id"), json_true());
	fsd_facts_put(TOPIC, json_object_size(ids) ? ids : NULL, UINT64_MAX / 2);
	pthread_mutex_lock(&lock);
	replace(&records, loaded);
	pthread_mutex_unlock(&lock);
}

static int follow(void *arg)
{
	const struct fsd *fs = arg;
	json_auto_t *facts = fsd_facts_last_heard(TOPIC);
	json_t *ids = json_object();
	struct rlog_status status;

	rlog_status(wrep_log(fs->wrep), &status);
	for (unsigned i = 0; i < status.member_count; i++) {
		json_auto_t *node = fsd_hex_json(8, status.members[i].id);

		json_object_update(ids, json_object_get(facts, json_string_value(node)));
	}
	pthread_mutex_lock(&lock);
	replace(&heard, ids);
	const bool has_records = json_array_size(records);

	pthread_mutex_unlock(&lock);
	if (has_records) /* else a shortage of descriptors would bar sound databases */
		fsd_missed_bar_load(fs);
	return bars_any ? LOOK_MS : FSD_TASK_IDLE;
}

void fsd_missed_bar_start(struct fsd *fs)
{
	fsd_task_start(&task, FSD_ON_WORKER, follow, fs, 0);
}

void fsd_missed_bar_stop(void)
{
	fsd_task_stop(&task);
}

void fsd_missed_bar_review(void)
{
	fsd_task_schedule(&task, 0);
}

bool fsd_missed_bar_holds(uint64_t id, const char *name)
{
	if (!bars_any)
		return false;
	json_auto_t *key = fsd_hex_json(16, id), *text = fsd_bytes_json(name);
	LOCK_SCOPE(lock);

	/* A record that cannot be read may mean any database. */
	FSD_EACH(record, records)
		if (!fsd_at(record, "name") || json_equal(fsd_at(record, "name"), text) ||
		    json_equal(fsd_at(record, "id"), key))
			return true;
	return json_object_get(heard, json_string_value(key));
}

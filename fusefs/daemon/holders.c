/* See holders.h. While all transactions are short, this reads nothing in /proc and sends nothing. */
#include "daemon/holders.h"

#include <errno.h>
#include "base/json.h"
#include "base/process.h"
#include "base/task.h"
#include "base/values.h"
#include "conditions/holders.h"
#include "daemon/daemon.h"
#include "daemon/facts.h"
#include "lock_holders.h"
#include "scope.h"

#define LOOK_MS 1000 /* also the age from which a lock is reported */
#define VALID_MS 15000
#define HOLDERS_MAX 20
#define LEVEL 11 /* below this format level, a member may show all facts to every user */

static struct fsd_task task;
static json_t *troubles; /* private to fsd_lock_holders_review() */

/* Adds a holder to the fact, with those that block first. */
static void add(void *list, const struct wrep_holder_status *h)
{
	const size_t count = json_array_size(list);
	char program[32] = "";

	if (count >= HOLDERS_MAX && !h->blocks)
		return;
	if (h->process)
		fsd_process_name(h->process, program, sizeof(program));
	json_array_insert_new(list, h->blocks ? 0 : count,
			      json_pack("{s:o, s:i, s:o?, s:b, s:o, s:b}", "database",
					fsd_bytes_json(h->database), "pid", (int)h->process,
					"program", h->process ? fsd_bytes_json(program) : NULL,
					"writes", (int)h->writes, "held_seconds",
					fsd_number_json(h->held_ms / 1000), "blocks",
					(int)h->blocks));
	json_array_remove(list, HOLDERS_MAX);
}

static int report(void *arg)
{
	struct wrep *w = arg;
	json_auto_t *list = json_array();

	if (rlog_format_needed(wrep_log(w)) >= LEVEL)
		wrep_holders_each(w, LOOK_MS, add, list);
	while (fsd_facts_put(FSD_HOLDERS_TOPIC, json_array_size(list) ? list : NULL, VALID_MS) ==
	       -E2BIG)
		json_array_remove(list, json_array_size(list) - 1);
	return LOOK_MS;
}

void fsd_lock_holders_start(struct fsd *fs)
{
	fsd_task_start(&task, FSD_ON_WORKER, report, fs->wrep, LOOK_MS);
}

void fsd_lock_holders_stop(void)
{
	fsd_task_stop(&task);
}

static bool is_among(const json_t *list, const json_t *holder)
{
	FSD_EACH(other, list)
		if (json_equal(fsd_at(other, "node"), fsd_at(holder, "node")) &&
		    json_equal(fsd_at(other, "pid"), fsd_at(holder, "pid")) &&
		    json_equal(fsd_at(other, "database"), fsd_at(holder, "database")))
			return true;
	return false;
}

static void tell(struct fsd *fs, const json_t *status, const json_t *holder, const char *kind,
		 const char *end)
{
	json_auto_t *escaped = fsd_holder_text(status, holder);
	AUTO_FREE char *text = fsd_bytes_of(escaped);
	AUTO_FREE char *database = fsd_bytes_of(fsd_at(holder, "database"));
	const struct fsd_event event = {kind, strtoull(fsd_text_at(holder, "node"), NULL, 16),
					database};

	if (text && database)
		fsd_events_add(fs->daemon->monitor.events, &event, "%s, and %s", text, end);
}

void fsd_lock_holders_review(struct fsd *fs, const json_t *status)
{
	json_auto_t *before = troubles;

	troubles = json_array();
	FSD_EACH(holder, fsd_at(status, "lock_holders"))
		if (fsd_holder_is_trouble(holder))
			json_array_append(troubles, holder);
	FSD_EACH(holder, before)
		if (!is_among(troubles, holder))
			tell(fs, status, holder, "lock-cleared", "no longer blocks others");
	FSD_EACH(holder, troubles)
		if (!is_among(before, holder))
			tell(fs, status, holder, "lock-blocks", "blocks others");
}

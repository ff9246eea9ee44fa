/* See archivers.h. Each of the settings "archiver.0" to "archiver.7" holds one directory. If two nodes take the same free
 * setting at once, the next report of the loser takes another. */
#include "daemon/archivers.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <xxhash.h>
#include "base/archive.h"
#include "base/contact.h"
#include "base/json.h"
#include "base/task.h"
#include "base/values.h"
#include "daemon/daemon.h"
#include "daemon/settings.h"
#include "guarded.h"
#include "scope.h"

#define SLOTS 8u
#define SLOTS_BYTES 2800u /* of all directories: the other settings must always fit */
#define SLOT_NAME_SIZE 24
#define HEARD_MAX 64u

/* On the wire. If several archivers share a directory, the highest number counts. */
enum state { STOPPED, FAILING, RUNNING, STATES };

/* The last report of one node about one directory. The place is free from `until_ms` on. */
struct heard {
	uint64_t node, until_ms;
	uint32_t hash;
	enum state state;
};

static struct fsd_task task;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* a leaf */
static struct heard heard[HEARD_MAX] GUARDED_BY(lock);
static char unlisted[FSD_SETTING_SIZE] GUARDED_BY(lock); /* the task adds it; or empty */

/* ---- the settings ------------------------------------------------------------------------------- */

static const char *slot_name(unsigned slot, char out[SLOT_NAME_SIZE])
{
	snprintf(out, SLOT_NAME_SIZE, "archiver.%u", slot);
	return out;
}

/* The first slot that holds `directory`, or a free one for "". SLOTS: there is none. */
static unsigned find_slot(const struct fsd *fs, const char *directory)
{
	char name[SLOT_NAME_SIZE], value[FSD_SETTING_SIZE];
	unsigned slot;

	for (slot = 0; slot < SLOTS; slot++) {
		fsd_setting_get(fs, slot_name(slot, name), value);
		if (!strcmp(value, directory))
			break;
	}
	return slot;
}

static bool has_room_for(const struct fsd *fs, const char *directory)
{
	char name[SLOT_NAME_SIZE], value[FSD_SETTING_SIZE];
	size_t bytes = strlen(directory);

	for (unsigned slot = 0; slot < SLOTS; slot++)
		if (fsd_setting_get(fs, slot_name(slot, name), value))
			bytes += strlen(value);
	return bytes <= SLOTS_BYTES;
}

/* The task that adds a new archive directory to the cluster's settings. After a failure, the archiver's next report tries again.
 * It skips a node that catches up, which would overwrite what it has yet to learn. */
static int add_unlisted(void *arg)
{
	char name[SLOT_NAME_SIZE], directory[FSD_SETTING_SIZE];
	struct fsd *fs = arg;
	struct rlog_status status;
	unsigned slot;

	pthread_mutex_lock(&lock);
	memcpy(directory, unlisted, sizeof(directory));
	unlisted[0] = '\0';
	pthread_mutex_unlock(&lock);
	rlog_status(wrep_log(fs->wrep), &status);
	if (!fsd_contact_has_leader(&status) || !wrep_is_ready(fs->wrep))
		return FSD_TASK_IDLE;
	slot = find_slot(fs, "");
	if (directory[0] && slot < SLOTS && find_slot(fs, directory) == SLOTS &&
	    has_room_for(fs, directory))
		fsd_setting_set(fs, slot_name(slot, name), directory);
	return FSD_TASK_IDLE;
}

void fsd_archivers_start(struct fsd *fs)
{
	fsd_task_start(&task, FSD_ON_WORKER, add_unlisted, fs, FSD_TASK_IDLE);
}

void fsd_archivers_stop(void)
{
	fsd_task_stop(&task);
}

/* ---- reports ------------------------------------------------------------------------------------ */

static uint32_t hash_of(const char *directory)
{
	return XXH32(directory, strlen(directory), 0);
}

void fsd_archivers_told(uint64_t from, const struct fsd_note *note)
{
	struct heard *place = NULL;

	if (note->b >= STATES)
		return;
	LOCK_SCOPE(lock);
	for (struct heard *h = heard; h < heard + HEARD_MAX; h++) {
		if (h->node == from && h->hash == note->a) {
			place = h;
			break;
		}
		if (!place || h->until_ms < place->until_ms)
			place = h;
	}
	*place = (struct heard){from, rlog_clock_ms() + FSD_ARCHIVER_SILENT_MS, note->a, note->b};
}

static enum state state_of(const json_t *report)
{
	const uint64_t lag_s = fsd_number_at(report, "lag_ms") / 1000;
	const uint64_t interval_s = fsd_number_at(report, "interval_seconds");
	const bool is_behind =
		fsd_number_at(report, "until") && lag_s > interval_s + FSD_ARCHIVE_BEHIND_SECONDS;

	if (!fsd_flag_at(report, "running"))
		return STOPPED;
	return is_behind || json_is_string(json_object_get(report, "problem")) ? FAILING : RUNNING;
}

static void pass_on(struct fsd *fs, const char *directory, enum state state)
{
	const struct fsd_note note = {.kind = FSD_NOTE_ARCHIVER,
				      .a = hash_of(directory),
				      .b = state};
	struct rlog_contact members[RLOG_MEMBERS_MAX];
	const unsigned count = rlog_contacts(wrep_log(fs->wrep), members);
	const uint64_t self = fs->daemon->identity.node;

	fsd_archivers_told(self, &note);
	for (unsigned i = 0; i < count; i++)
		if (members[i].id != self)
			fsd_note_post(wrep_log(fs->wrep), members[i].id, &note, note.text);
}

static void schedule_listing(const char *directory)
{
	LOCK_SCOPE(lock);
	snprintf(unlisted, sizeof(unlisted), "%s", directory);
	fsd_task_schedule(&task, 0);
}

static json_t *forget(struct fsd *fs, const json_t *request, const char *directory)
{
	char name[SLOT_NAME_SIZE], value[FSD_SETTING_SIZE];
	bool was_expected = false;

	for (unsigned slot = 0; slot < SLOTS; slot++) {
		int rv;

		if (!fsd_setting_get(fs, slot_name(slot, name), value) ||
		    strcmp(value, directory) != 0)
			continue;
		rv = fsd_setting_set(fs, name, NULL);
		if (rv)
			return json_pack("{s:s+}", "error",
					 "cannot forget the archive: ", fsd_setting_strerror(rv));
		was_expected = true;
	}
	return fsd_archives_forget(fs->daemon->state_fd, json_object_get(request, "directory"),
				   was_expected);
}

json_t *fsd_archivers_answer(struct fsd *fs, const json_t *request)
{
	AUTO_FREE char *directory = fsd_bytes_of(json_object_get(request, "directory"));
	const enum state state = state_of(request);
	bool is_expected;

	if (!directory || !directory[0])
		return json_pack("{s:s}", "error", "not a request");
	if (fsd_flag_at(request, "forget"))
		return forget(fs, request, directory);
	pass_on(fs, directory, state);
	is_expected = find_slot(fs, directory) < SLOTS;
	if (!is_expected && state != STOPPED && strlen(directory) < FSD_SETTING_SIZE)
		schedule_listing(directory);
	return fsd_archives_report(fs->daemon->state_fd, request, is_expected);
}

/* ---- the status --------------------------------------------------------------------------------- */

/* Returns the connected member that reports the best state for the archiver with this `hash`, and sets `*state`. NULL: none
 * reports. */
static const struct rlog_member *best_report(const struct rlog_status *status, uint32_t hash,
					     enum state *state)
{
	const struct rlog_member *best = NULL;

	*state = STOPPED;
	LOCK_SCOPE(lock);
	for (const struct heard *h = heard; h < heard + HEARD_MAX; h++) {
		if (h->hash != hash || h->state <= *state || rlog_clock_ms() >= h->until_ms)
			continue;
		for (unsigned i = 0; i < status->member_count; i++) {
			if (status->members[i].id == h->node && status->members[i].is_heard) {
				best = &status->members[i];
				*state = h->state;
			}
		}
	}
	return best;
}

json_t *fsd_archivers_json(const struct fsd *fs, const struct rlog_status *status, bool is_informed)
{
	static const char *const words[STATES] = {"stopped", "failing", "running"};
	char name[SLOT_NAME_SIZE], directory[FSD_SETTING_SIZE];
	json_t *list = json_array();

	for (unsigned slot = 0; slot < SLOTS; slot++) {
		const struct rlog_member *m;
		enum state state;

		if (!fsd_setting_get(fs, slot_name(slot, name), directory) ||
		    find_slot(fs, directory) != slot)
			continue;
		m = best_report(status, hash_of(directory), &state);
		json_array_append_new(list,
				      json_pack("{s:o, s:s, s:o}", "directory",
						fsd_bytes_json(directory), "state",
						m || is_informed ? words[state] : "unknown",
						"address",
						m ? fsd_bytes_json(m->address) : json_null()));
	}
	return list;
}

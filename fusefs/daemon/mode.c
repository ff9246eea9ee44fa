/* See mode.h. */
#include "daemon/mode.h"

#include <errno.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include "banner.h"
#include "base/json.h"
#include "base/log.h"
#include "base/mode_values.h"
#include "base/parse.h"
#include "base/task.h"
#include "base/values.h"
#include "core/handle.h"
#include "daemon/daemon.h"
#include "daemon/facts.h"
#include "daemon/settings.h"
#include "durable.h"
#include "scope.h"

#define RECORD "mode"
#define DONE "mode.done"
#define ATTEMPTS 20 /* of a command, while other changes of the settings come first */
#define LOOK_MS 2000
#define SOON_MS 100 /* while applications wait, and until the node has caught up */

static struct fsd_task task;
/* Keeps an older reading of the settings from replacing a newer one. It comes before walrepl's locks. */
static pthread_mutex_t following = PTHREAD_MUTEX_INITIALIZER;

/* ---- the record --------------------------------------------------------------------------------- */

/* The record in the Raft log, without "previous" once that mode has ended; or NULL. */
static json_t *read_record(struct wrep *w)
{
	char text[FSD_SETTING_SIZE];
	json_auto_t *stored = wrep_setting_get(w, RECORD, text) ? json_loads(text, 0, NULL) : NULL;
	json_t *record = fsd_mode_record(stored);

	if (wrep_setting_get(w, DONE, text) &&
	    strtoull(text, NULL, 10) == fsd_number_at(record, "revision"))
		json_object_del(record, "previous");
	return record;
}

static json_t *in_effect(const json_t *record)
{
	return fsd_at(record, fsd_at(record, "previous") ? "previous" : "values");
}

/* A part that one of them lacks counts too: until it is stored, each node has its own. */
static bool is_same_mode(const json_t *a, const json_t *b)
{
	return fsd_says_at(a, FSD_MODE_FOLLOW, fsd_text_at(b, FSD_MODE_FOLLOW)) &&
	       fsd_says_at(a, FSD_MODE_LOCKS, fsd_text_at(b, FSD_MODE_LOCKS));
}

/* Stores the record with `values` merged into it by `merge`. Returns 0 or -errno; WREP_OUTDATED if another change came first. */
static int store(struct fsd *fs, json_t *values, int (*merge)(json_t *, json_t *))
{
	const uint64_t version = wrep_settings_version(fs->wrep);
	json_auto_t *record = read_record(fs->wrep);
	json_auto_t *merged = fsd_mode_valid(fsd_at(record, "values"));
	const uint64_t id = record ? fsd_number_at(record, "id") : fsd_identity_random32() | 1;
	json_auto_t *next = NULL;
	AUTO_FREE char *text = NULL;

	merge(merged, values);
	if (json_equal(merged, fsd_at(record, "values")))
		return 0;
	next = json_pack("{s:i, s:I, s:O, s:O*}", "id", (int)(id & INT_MAX), "revision",
			 (json_int_t)fsd_number_at(record, "revision") + 1, "values", merged,
			 "previous",
			 is_same_mode(merged, in_effect(record)) ? NULL : in_effect(record));
	text = json_dumps(next, JSON_COMPACT);
	return text ? fsd_setting_replace(fs, RECORD, text, version) : -ENOMEM;
}

void fsd_mode_follow(struct fsd *fs, struct wrep *w)
{
	LOCK_SCOPE(following);
	json_auto_t *record = read_record(w);
	const bool waits = fsd_mode_conflicts(fs->daemon->mode.own, in_effect(record));

	if (waits != fs->awaits_mode)
		fsd_log(waits ? 'W' : 'I',
			waits ? "another mode is in effect, so applications wait: see 'dqlitefs status'"
			      : "this node's mode is in effect");
	fs->awaits_mode = waits;
	fsd_task_schedule(&task, 0);
}

/* ---- the members -------------------------------------------------------------------------------- */

/* The member's topic as a new object; NULL if it is not connected, or runs the previous release. */
static json_t *topic_of(const struct rlog_member *member)
{
	json_auto_t *facts = fsd_facts_of(member);

	return json_incref(fsd_at(facts, FSD_MODE_TOPIC));
}

/* The values with which all members run. A tiebreaker agrees with every mode, and a silent member with nothing. */
static json_t *unanimous_values(const struct rlog_status *status)
{
	json_auto_t *values = json_object();
	json_auto_t *disputed = json_object();

	for (unsigned i = 0; i < status->member_count; i++) {
		json_auto_t *topic = topic_of(&status->members[i]);
		json_auto_t *own = fsd_mode_valid(fsd_at(topic, "own"));

		if (!topic)
			return json_object();
		for (const char *const *name = fsd_mode_names; *name; name++)
			if (fsd_mode_conflicts_in(own, values, *name))
				json_object_set_new(disputed, *name, json_null());
		json_object_update(values, own);
	}
	json_object_update(values, disputed);
	return fsd_mode_valid(values);
}

/* Can no member serve in another mode? A silent one may be cut off. One whose daemon has ended catches up before it serves again. */
static bool is_only_mode(const struct rlog_status *status, const json_t *values)
{
	for (unsigned i = 0; i < status->member_count; i++) {
		json_auto_t *topic = topic_of(&status->members[i]);

		if (topic ? fsd_mode_conflicts(fsd_at(topic, "own"), values)
			  : !status->members[i].is_gone)
			return false;
	}
	return true;
}

json_t *fsd_mode_other_locks(const struct fsd *fs)
{
	json_t *addresses = json_array();
	struct rlog_status status;

	rlog_status(wrep_log(fs->wrep), &status);
	for (unsigned i = 0; i < status.member_count; i++) {
		json_auto_t *topic = topic_of(&status.members[i]);

		if (fsd_mode_conflicts_in(fsd_at(topic, "own"), fs->daemon->mode.own,
					  FSD_MODE_LOCKS))
			json_array_append_new(addresses, fsd_bytes_json(status.members[i].address));
	}
	return addresses;
}

/* ---- the task ----------------------------------------------------------------------------------- */

/* Private to the task. */
static struct {
	json_t *copy;	 /* what the file holds */
	bool has_wishes; /* that are not stored yet */
	uint64_t
		previous_until_ms; /* until then, a lease may rest on the previous run's election timeout */
} kept;

/* Ends the previous mode, or stores the values that are missing. After a failure the next look tries again. */
static void lead(struct fsd *fs, const struct rlog_status *status)
{
	json_auto_t *record = read_record(fs->wrep);
	const json_t *values = fsd_at(record, "values");
	char revision[24];

	if (fsd_at(record, "previous")) {
		snprintf(revision, sizeof(revision), "%" PRIu64, fsd_number_at(record, "revision"));
		if (is_only_mode(status, values))
			(void)fsd_setting_set(fs, DONE, revision);
	} else if (json_object_size(values) < FSD_MODE_NAMES) {
		json_auto_t *agreed = unanimous_values(status);

		if (json_object_size(agreed))
			(void)store(fs, agreed, json_object_update_missing);
	}
}

/* The newest record that this node knows; or NULL. Until the node has caught up, its Raft log may have an older one. */
static json_t *known_record(const struct fsd *fs)
{
	return wrep_is_ready(fs->wrep) ? read_record(fs->wrep)
				       : json_deep_copy(fsd_at(kept.copy, "record"));
}

static void report(struct fsd *fs)
{
	json_auto_t *record = known_record(fs);
	json_auto_t *topic =
		json_pack("{s:o, s:o, s:b}", "own", fsd_mode_valid(fs->daemon->mode.own), "cluster",
			  fsd_mode_valid(fsd_at(record, "values")), "waits", (int)fs->awaits_mode);

	fsd_facts_put(FSD_MODE_TOPIC, topic, FSD_DAY_MS);
}

/* An empty banner makes a joiner ask again. */
static void show_banner(const struct fsd *fs, const struct rlog_status *status)
{
	json_auto_t *record = known_record(fs);
	json_auto_t *banner = json_pack("{s:b}", "led", status->view.leader_id != 0);
	AUTO_FREE char *text = NULL;

	json_object_update(banner, record);
	text = json_dumps(banner, JSON_COMPACT);
	if (text && (record || wrep_is_ready(fs->wrep)))
		rlog_banner_set(wrep_log(fs->wrep), text);
}

/* A new node has only the one that it has joined, until it learns the members. */
static json_t *peers_of(const struct fsd *fs, const struct rlog_status *status)
{
	json_t *peers;

	if (!status->member_count)
		return json_deep_copy(fsd_at(fs->daemon->mode.copy, "peers"));
	peers = json_array();
	for (unsigned i = 0; i < status->member_count; i++)
		if (!status->members[i].is_self)
			json_array_append_new(peers, json_string(status->members[i].address));
	return peers;
}

/* A wish stays a new option for the next start, until it is stored. */
static void save(const struct fsd *fs, const struct rlog_status *status)
{
	const struct fsd_mode_choice *choice = &fs->daemon->mode;
	const unsigned timeout_ms = rlog_clock_ms() < kept.previous_until_ms
					    ? choice->previous_timeout_ms
					    : fs->daemon->election_timeout_ms;
	json_auto_t *copy =
		json_pack("{s:o*, s:o, s:o, s:i}", "record", known_record(fs), "given",
			  fsd_mode_valid(kept.has_wishes ? choice->before : choice->given), "peers",
			  peers_of(fs, status), "timeout", (int)timeout_ms);
	AUTO_FREE char *text = json_dumps(copy, JSON_INDENT(1));

	if (!text || json_equal(copy, kept.copy) ||
	    rlog_replace_file(fs->daemon->state_fd, FSD_MODE_FILE ".new", FSD_MODE_FILE, text,
			      strlen(text)))
		return;
	json_decref(kept.copy);
	kept.copy = TAKE_POINTER(copy);
}

static int look(void *arg)
{
	struct fsd *fs = arg;
	const bool is_ready = wrep_is_ready(fs->wrep);
	struct rlog_status status;

	rlog_status(wrep_log(fs->wrep), &status);
	if (is_ready && status.view.leader_id && status.format_needed >= FSD_MODE_LEVEL) {
		kept.has_wishes =
			kept.has_wishes && store(fs, fs->daemon->mode.wishes, json_object_update);
		if (status.view.role == RLOG_LEADER)
			lead(fs, &status);
	}
	report(fs);
	show_banner(fs, &status);
	save(fs, &status);
	/* Only a node that has missed the end of its mode has files open. */
	if (fs->awaits_mode && is_ready && fsd_app_opens(fs))
		wrep_evict(fs->wrep);
	return fs->awaits_mode || (!is_ready && status.view.leader_id) ? SOON_MS : LOOK_MS;
}

void fsd_mode_start(struct fsd *fs)
{
	kept.copy = json_deep_copy(fs->daemon->mode.copy);
	json_object_del(kept.copy, "peers"); /* so that the first look writes the file */
	kept.has_wishes = json_object_size(fs->daemon->mode.wishes);
	kept.previous_until_ms = rlog_clock_ms() + (uint64_t)RLOG_LEASE_TIMEOUTS *
							   fs->daemon->mode.previous_timeout_ms;
	report(fs);
	fsd_task_start(&task, FSD_ON_WORKER, look, fs, 0);
}

void fsd_mode_stop(struct fsd *fs)
{
	struct rlog_status status;

	fsd_task_stop(&task);
	rlog_status(wrep_log(fs->wrep), &status);
	save(fs, &status);
}

/* ---- the command -------------------------------------------------------------------------------- */

/* The units and configuration files of `setup` have the mode and the election timeout too. */
static int check_setup(const json_t *now, const json_t *next, char errmsg[FSD_ERRMSG_SIZE])
{
	if (fsd_mode_conflicts_in(now, next, FSD_MODE_ELECTION))
		return fsd_fail(
			errmsg, -EINVAL,
			"'dqlitefs setup' manages this cluster: give --election-timeout to that command");
	if (fsd_mode_conflicts(now, next) && (!fsd_says_at(now, FSD_MODE_FOLLOW, "off") ||
					      !fsd_says_at(next, FSD_MODE_FOLLOW, "off")))
		return fsd_fail(
			errmsg, -EINVAL,
			"'dqlitefs setup' manages this cluster, and its units depend on the mode: "
			"undo the setup, and repeat it with the other --mode");
	return 0;
}

static int change(struct fsd *fs, const struct rlog_status *status, json_t *values,
		  char errmsg[FSD_ERRMSG_SIZE])
{
	json_auto_t *record = read_record(fs->wrep);
	const json_t *now = fsd_at(record, "values");
	json_auto_t *next = fsd_mode_valid(now);
	int rv;

	if (status->format_needed < FSD_MODE_LEVEL)
		return fsd_fail(errmsg, -EPROTO,
				"below format level %d each node uses its own options: upgrade all "
				"members, and run 'dqlitefs upgrade finalize'",
				FSD_MODE_LEVEL);
	json_object_update(next, values);
	if (fsd_says_at(next, FSD_MODE_LOCKS, "node") && !fsd_says_at(next, FSD_MODE_FOLLOW, "off"))
		return fsd_fail(
			errmsg, -EINVAL,
			"only the mode 'single' leaves locks to each node: add --mode=single");
	rv = fs->daemon->is_of_setup ? check_setup(now, next, errmsg) : 0;
	if (rv)
		return rv;
	rv = WREP_OUTDATED;
	for (unsigned i = 0; i < ATTEMPTS && rv == WREP_OUTDATED; i++)
		rv = store(fs, values, json_object_update);
	return rv ? fsd_fail(errmsg, rv, "%s", fsd_setting_strerror(rv)) : 0;
}

json_t *fsd_mode_answer(struct fsd *fs, const json_t *request)
{
	json_auto_t *values = fsd_mode_valid(fsd_at(request, "values"));
	json_auto_t *restart = json_array();
	json_auto_t *record = NULL;
	char errmsg[FSD_ERRMSG_SIZE];
	struct rlog_status status;

	rlog_status(wrep_log(fs->wrep), &status);
	if (json_object_size(values) && change(fs, &status, values, errmsg))
		return json_pack("{s:o}", "error", fsd_bytes_json(errmsg));
	record = read_record(fs->wrep);
	for (unsigned i = 0; i < status.member_count; i++) {
		json_auto_t *topic = topic_of(&status.members[i]);

		/* A silent member may still serve in the previous mode. */
		if (topic ? fsd_mode_words(fsd_at(topic, "own"), fsd_at(record, "values")).text[0]
			  : fsd_at(record, "previous") != NULL)
			json_array_append_new(restart, fsd_bytes_json(status.members[i].address));
	}
	return json_pack("{s:o, s:O, s:b}", "values", fsd_mode_valid(fsd_at(record, "values")),
			 "restart", restart, "changing", fsd_at(record, "previous") != NULL);
}

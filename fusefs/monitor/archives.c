/* The archives that `dqlitefs archive` writes from this node, as their archivers report them (backup/archive/report.h).
 *
 * The daemon remembers each one in DATA/.dqlitefs/archives until any node is told to forget it. An archiver that stops, or that does
 * not return after a reboot, therefore shows as a growing lag. `state_fd` is that directory, and the same in all calls of
 * a process.
 *
 * The file holds a JSON array of the objects that the status shows, with "since" and "expected" added. It is replaced when an archive appears
 * or goes, when it can first be restored, when its archiver ends, and otherwise once a minute: a report of a running archiver soon corrects an old one.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#include "base/archive.h"
#include "base/json.h"
#include "base/log.h"
#include "base/values.h"
#include "durable.h"
#include "guarded.h"
#include "monitor/internal.h"

#define FILE_NAME "archives"
#define NEW_FILE_NAME "archives.new"
#define ARCHIVES_MAX 16
#define SAVE_MS 60000

struct archive {
	json_t *directory, *problem; /* strings; the second may be NULL */
	uint64_t since;		     /* Unix time of the first report */
	uint64_t until, base_at;     /* Unix times, or 0 */
	uint64_t index, interval_seconds, unsent_files, other_lines;
	char line[9], problem_kind[16]; /* each may be "" */
	bool is_disk_low, is_damaged, has_lost_history;
	uint64_t complete_ms; /* `until`, or else `since`, on the monotonic clock; it may wrap */
	uint64_t heard_ms;    /* of the last report of a running archiver, or 0 */
	bool was_expected;    /* by the cluster (daemon/archivers.h) */
};

struct registry {
	pthread_mutex_t lock;
	struct archive all[ARCHIVES_MAX] GUARDED_BY(lock);
	size_t count GUARDED_BY(lock);
	bool is_loaded GUARDED_BY(lock);
	uint64_t save_ms GUARDED_BY(lock); /* when the next report is saved */
};

static struct registry registry = {.lock = PTHREAD_MUTEX_INITIALIZER};
/* Taken before the registry's lock. A status must not wait for the disk. */
static pthread_mutex_t saving = PTHREAD_MUTEX_INITIALIZER;

static json_t *time_json(uint64_t seconds)
{
	return seconds ? fsd_number_json(seconds) : json_null();
}

/* The archive's lag by a report. The monotonic clock measures it, but only the time of day can add the time
 * during which the daemon did not run. */
static uint64_t lag_ms_of(const struct archive *a, const json_t *report)
{
	const uint64_t now = (uint64_t)time(NULL), from = a->until ? a->until : a->since;
	const uint64_t saved = fsd_number_at(report, "lag_seconds");

	if (json_object_get(report, "lag_ms"))
		return fsd_number_at(report, "lag_ms");
	return 1000 * (now > from + saved ? now - from : saved);
}

/* Updates `a` from a report or a saved object. A restarted archiver does not know at first how far the archive is. */
static void take(struct archive *a, const json_t *report)
{
	const json_t *problem = json_object_get(report, "problem");
	const char *line = fsd_string_at(report, "line");
	const uint64_t until = fsd_number_at(report, "until");
	const bool has_lag = until || json_object_get(report, "lag_seconds");

	if (until) {
		a->until = until;
		a->index = fsd_number_at(report, "index");
	}
	if (has_lag)
		a->complete_ms = rlog_clock_ms() - lag_ms_of(a, report);
	snprintf(a->line, sizeof(a->line), "%s", line ? line : "");
	a->other_lines = fsd_number_at(report, "other_lines");
	a->is_disk_low = fsd_flag_at(report, "disk_low");
	a->is_damaged = fsd_flag_at(report, "damaged");
	a->has_lost_history = fsd_flag_at(report, "lost_history");
	a->base_at = fsd_number_at(report, "base_at");
	a->interval_seconds = fsd_number_at(report, "interval_seconds");
	a->unsent_files = fsd_number_at(report, "unsent_files");
	snprintf(a->problem_kind, sizeof(a->problem_kind), "%s",
		 fsd_text_at(report, "problem_kind"));
	json_decref(a->problem);
	a->problem = json_is_string(problem) ? json_deep_copy(problem) : NULL;
}

static struct archive *find(struct registry *r, const json_t *directory) REQUIRES(r->lock)
{
	for (size_t i = 0; i < r->count; i++)
		if (json_equal(r->all[i].directory, directory))
			return &r->all[i];
	return NULL;
}

/* Adds an archive. Returns NULL if there is no room. */
static struct archive *add(struct registry *r, const json_t *directory, uint64_t since)
	REQUIRES(r->lock)
{
	json_t *copy = r->count < ARCHIVES_MAX ? json_deep_copy(directory) : NULL;

	if (!copy)
		return NULL;
	r->all[r->count] =
		(struct archive){.directory = copy, .since = since, .complete_ms = rlog_clock_ms()};
	return &r->all[r->count++];
}

static void load(struct registry *r, int state_fd) REQUIRES(r->lock)
{
	const int fd = r->is_loaded ? -1 : openat(state_fd, FILE_NAME, O_RDONLY | O_CLOEXEC);
	json_t *saved = fd < 0 ? NULL : json_loadfd(fd, 0, NULL);

	r->is_loaded = r->is_loaded || fd >= 0 || errno == ENOENT;
	if (fd < 0)
		return;
	close(fd);
	if (!json_is_array(saved))
		fsd_log('W', "cannot read the list of archives; running archivers report again");
	FSD_EACH(object, saved) {
		const json_t *directory = json_object_get(object, "directory");
		struct archive *a = json_is_string(directory) && !find(r, directory)
					    ? add(r, directory, fsd_number_at(object, "since"))
					    : NULL;

		if (!a)
			continue;
		take(a, object);
		a->was_expected = fsd_flag_at(object, "expected");
	}
	json_decref(saved);
}

static bool is_running(const struct archive *a)
{
	return a->heard_ms && rlog_clock_ms() - a->heard_ms < FSD_ARCHIVER_SILENT_MS;
}

static json_t *archive_json(const struct archive *a, bool is_for_file)
{
	const uint64_t lag_ms = rlog_clock_ms() - a->complete_ms;
	const bool runs = is_running(a);

	return json_pack(
		"{s:o, s:b, s:b, s:b, s:b, s:o, s:o, s:o, s:o, s:o, s:o, s:o?, s:o?, s:o?, s:o, s:o*, s:o*}",
		"directory", json_deep_copy(a->directory), "running", (int)runs, "disk_low",
		(int)a->is_disk_low, "damaged", (int)a->is_damaged, "lost_history",
		(int)a->has_lost_history, "lag_seconds", fsd_number_json(lag_ms / 1000), "until",
		time_json(a->until), "index", fsd_number_json(a->index), "base_at",
		time_json(a->base_at), "interval_seconds", fsd_number_json(a->interval_seconds),
		"unsent_files", fsd_number_json(a->unsent_files), "problem",
		json_deep_copy(a->problem), "problem_kind",
		a->problem_kind[0] ? json_string(a->problem_kind) : NULL, "line",
		a->line[0] ? json_string(a->line) : NULL, "other_lines",
		fsd_number_json(a->other_lines), "since",
		is_for_file ? fsd_number_json(a->since) : NULL, "expected",
		is_for_file ? json_boolean(a->was_expected) : NULL);
}

static json_t *all_json(struct registry *r, int state_fd, bool is_for_file)
{
	json_t *list = json_array();

	pthread_mutex_lock(&r->lock);
	load(r, state_fd);
	for (size_t i = 0; i < r->count; i++)
		json_array_append_new(list, archive_json(&r->all[i], is_for_file));
	pthread_mutex_unlock(&r->lock);
	return list;
}

json_t *fsd_archives_json(int state_fd)
{
	return all_json(&registry, state_fd, false);
}

static int write_file(int state_fd, const json_t *list)
{
	const int fd = rlog_draft_open(state_fd, NEW_FILE_NAME);

	if (fd < 0)
		return fd;
	errno = EIO;
	return rlog_draft_finish(state_fd, NEW_FILE_NAME, FILE_NAME, fd,
				 json_dumpfd(list, fd, 0) ? -errno : 0);
}

static int save(int state_fd)
{
	json_t *list;
	int rv;

	pthread_mutex_lock(&saving);
	list = all_json(&registry, state_fd, true);
	rv = write_file(state_fd, list);
	pthread_mutex_unlock(&saving);
	json_decref(list);
	if (rv)
		fsd_log('W', "cannot save the list of archives error=\"%s\"", strerror(-rv));
	return rv;
}

/* Takes an archiver's report into the registry. Returns why it is refused, or NULL. */
static const char *change(struct registry *r, const json_t *request, bool is_expected,
			  bool *must_save) REQUIRES(r->lock)
{
	const json_t *directory = json_object_get(request, "directory");
	const bool runs = fsd_flag_at(request, "running");
	struct archive *a = find(r, directory);

	if (!json_is_string(directory))
		return "not a request";
	*must_save = !a || !runs || (is_expected && !a->was_expected) ||
		     (!a->until && fsd_number_at(request, "until")) ||
		     rlog_clock_ms() >= r->save_ms;
	a = a ? a : add(r, directory, (uint64_t)time(NULL));
	if (!a)
		return "this node watches too many archives: see 'dqlitefs archive --forget'";
	take(a, request);
	a->was_expected |= is_expected;
	a->heard_ms = runs ? rlog_clock_ms() : 0;
	if (*must_save)
		r->save_ms = rlog_clock_ms() + SAVE_MS;
	return NULL;
}

static json_t *answer(int state_fd, const char *refusal, bool must_save)
{
	if (!refusal && must_save && save(state_fd))
		refusal = "the change lasts only until the next mount: see the daemon log";
	return refusal ? json_pack("{s:s}", "error", refusal) : json_object();
}

json_t *fsd_archives_report(int state_fd, const json_t *request, bool is_expected)
{
	struct registry *r = &registry;
	bool must_save = false;
	const char *refusal;

	pthread_mutex_lock(&r->lock);
	load(r, state_fd);
	refusal = change(r, request, is_expected, &must_save);
	pthread_mutex_unlock(&r->lock);
	return answer(state_fd, refusal, must_save);
}

static void drop(struct registry *r, struct archive *a) REQUIRES(r->lock)
{
	json_decref(a->directory);
	json_decref(a->problem);
	*a = r->all[--r->count];
}

json_t *fsd_archives_forget(int state_fd, const json_t *directory, bool may_be_unknown)
{
	struct registry *r = &registry;
	struct archive *a;

	pthread_mutex_lock(&r->lock);
	load(r, state_fd);
	a = find(r, directory);
	if (a)
		drop(r, a);
	pthread_mutex_unlock(&r->lock);
	return answer(state_fd,
		      a || may_be_unknown ? NULL
					  : "this node watches no archive in that directory: "
					    "'dqlitefs status' lists those that it does",
		      a);
}

static bool is_listed(const json_t *archivers, const json_t *directory)
{
	FSD_EACH(archiver, archivers)
		if (json_equal(json_object_get(archiver, "directory"), directory))
			return true;
	return false;
}

void fsd_archives_follow(int state_fd, const json_t *archivers)
{
	struct registry *r = &registry;
	bool must_save = false;

	pthread_mutex_lock(&r->lock);
	load(r, state_fd);
	for (size_t i = r->count; i-- > 0;) {
		struct archive *a = &r->all[i];
		const bool is_expected = is_listed(archivers, a->directory);

		if (is_expected == a->was_expected || (!is_expected && is_running(a)))
			continue;
		must_save = true;
		a->was_expected = is_expected;
		if (!is_expected)
			drop(r, a);
	}
	pthread_mutex_unlock(&r->lock);
	if (must_save)
		save(state_fd);
}

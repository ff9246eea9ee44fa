/* See timers.h. The workload's memory has each timer's name, with the seconds of the stamp that was last shared. */
#include "supervise/systemd/timers.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <xxhash.h>
#include "client/client.h"
#include "conditions/inquiry.h"
#include "scope.h"
#include "supervise/systemd/unit_state.h"

#define STAMPS "/var/lib/systemd/timers"
#define KEY_LEN 9
#define ENTRY_LEN (KEY_LEN + 11)
#define LIST_SIZE (24 * ENTRY_LEN + 1) /* all of the cluster's settings share little room */
#define PATIENCE_MS 2000	       /* a stop or a start waits for this */

/* Returns the cluster's list as a new string, after storing `value` unless that is NULL. NULL: the node has failed. */
static json_t *exchange(const struct fsd_workload *w, const char *value)
{
	json_auto_t *answer = NULL;
	struct fsd_query q;

	fsd_query_prepare(&q, w->mountpoint, PATIENCE_MS);
	if (fsd_query_finds_node(&q))
		answer = fsd_query_ask(&q, json_pack("{s:s, s:s*}", "command", "timers", "value",
						     value));
	fsd_query_close(&q);
	return json_is_string(fsd_at(answer, "value")) ? json_incref(fsd_at(answer, "value"))
						       : NULL;
}

/* Writes the start of the timer's entry to `key`, and returns that entry in `list`, or NULL. */
static const char *find_entry(const char *list, const char *timer, char key[KEY_LEN + 1])
{
	const char *entry;

	snprintf(key, KEY_LEN + 1, "%08x=", (unsigned)XXH64(timer, strlen(timer), 0));
	entry = strstr(list, key);
	return entry && strlen(entry) >= ENTRY_LEN ? entry : NULL;
}

/* Writes the stamp's path to `path`, and returns its time in seconds; 0 if there is none. */
static time_t read_stamp(const char *timer, char path[PATH_MAX])
{
	struct stat about;

	snprintf(path, PATH_MAX, STAMPS "/stamp-%s", timer);
	return stat(path, &about) ? 0 : about.st_mtime;
}

static void write_stamp(const char *path, time_t seconds)
{
	const struct timespec times[] = {{.tv_sec = seconds}, {.tv_sec = seconds}};
	AUTO_CLOSE int fd = -1;

	mkdir(STAMPS, 0755);
	fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0644);
	if (fd < 0 || futimens(fd, times))
		fsd_log('W', "dqlitefs: cannot write %s, so a job may run again: %s", path,
			strerror(errno));
}

void fsd_timers_adopt(struct fsd_workload *w, const char *const *units)
{
	json_auto_t *list = NULL;
	char key[KEY_LEN + 1], path[PATH_MAX];

	FSD_EACH_STRING(timer, units) {
		const char *entry;
		time_t seconds;

		if (!fsd_unit_is(timer, ".timer") || (!list && !(list = exchange(w, NULL))))
			continue;
		entry = find_entry(json_string_value(list), timer, key);
		seconds = entry ? strtoll(entry + KEY_LEN, NULL, 10) : 0;
		json_object_set_new(w->memory, timer, json_integer(seconds));
		if (seconds > read_stamp(timer, path))
			write_stamp(path, seconds);
	}
}

/* Stores in the cluster that `timer` elapsed at `seconds`, unless it has a later time. False: that has failed. The entry
 * goes first, so that the timers of an earlier application drop out. */
static bool store(const struct fsd_workload *w, const char *timer, time_t seconds)
{
	json_auto_t *known = exchange(w, NULL);
	json_auto_t *stored = NULL;
	const char *old = json_string_value(known), *entry;
	char key[KEY_LEN + 1], list[LIST_SIZE];

	if (!old)
		return false;
	entry = find_entry(old, timer, key);
	if (entry && strtoll(entry + KEY_LEN, NULL, 10) >= seconds)
		return true;
	if (snprintf(list, sizeof(list), "%s%010lld %.*s%s", key, (long long)seconds,
		     (int)(entry ? (size_t)(entry - old) : strlen(old)), old,
		     entry ? entry + ENTRY_LEN : "") > 0)
		stored = exchange(w, list);
	return stored;
}

void fsd_timers_share(struct fsd_workload *w, const char *const *units)
{
	char path[PATH_MAX];

	FSD_EACH_STRING(timer, units) {
		const time_t seconds = fsd_unit_is(timer, ".timer") ? read_stamp(timer, path) : 0;

		if (seconds <= json_integer_value(json_object_get(w->memory, timer)))
			continue;
		json_object_set_new(w->memory, timer, json_integer(seconds));
		if (!store(w, timer, seconds))
			fsd_log('W',
				"dqlitefs: the cluster has not stored when %s elapsed, so the next leader may repeat its job",
				timer);
	}
}

/* See databases.h. */
#include "backup/take/databases.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "backup/take/damage.h"
#include "backup/take/disturbance.h"
#include "backup/tree/sink.h"
#include "backup/tree/walk.h"
#include "base/json.h"
#include "base/values.h"
#include "client/cli.h"
#include "client/client.h"
#include "copies.h"
#include "scope.h"

#define SQLITE_PATH_MAX 504
#define ATTEMPTS 20   /* databases come and go */
#define LASTS_MS 2000 /* and one for each database */
/* Besides those for the databases; the daemon keeps up to 128 from applications. */
#define OWN_DESCRIPTORS 16
#define DAEMON_DESCRIPTORS 192

/* No database can be opened while the daemon pauses the writers. So they are opened first; if the daemon then lists
 * others, those are opened too, and the attempt is repeated.
 */

static int by_name(const void *a, const void *b)
{
	return strcmp(((const struct fsd_backup_database *)a)->name,
		      ((const struct fsd_backup_database *)b)->name);
}

struct fsd_backup_database *fsd_backup_find_database(const struct fsd_backup *b, const char *name)
{
	const struct fsd_backup_database key = {.name = (char *)name};

	return b->count ? bsearch(&key, b->databases, b->count, sizeof(key), by_name) : NULL;
}

void fsd_backup_close_view(struct fsd_backup_database *d)
{
	wrep_view_close(d->view);
	if (d->view && d->dir_fd >= 0)
		close(d->dir_fd);
	d->view = NULL;
}

void fsd_backup_close_databases(struct fsd_backup *b)
{
	for (size_t i = 0; i < b->count; i++) {
		fsd_backup_close_view(&b->databases[i]);
		free(b->databases[i].name);
	}
	free(b->databases);
	b->databases = NULL;
	b->count = 0;
}

/* Opens a database through the descriptor of its directory, whose owner could replace that with a link. Returns 1 if it is
 * open; 0: not now; FSD_DISTURBED; or -errno after an error message. */
static int open_database(struct fsd_backup *b, const char *name, struct fsd_backup_database *out)
{
	char path[2 * PATH_MAX], problem[WREP_PROBLEM_SIZE] = "";
	AUTO_CLOSE int dir_fd = -1;
	struct fsd_sink place;
	const char *why;
	int rv = 0;

	if (snprintf(path, sizeof(path), "%s/%s", b->mountpoint, name) > SQLITE_PATH_MAX)
		return fsd_backup_disturbed(b,
					    "a database has a path that is too long for SQLite: %s",
					    name);
	if (strchr(name, '/'))
		rv = dir_fd = fsd_sink_find(&place, b->root_fd, name, false);
	if (rv >= 0)
		rv = lstat(fsd_name_path(dir_fd < 0 ? b->root_fd : dir_fd, basename(name), path),
			   &out->st)
			     ? -errno
			     : 0;
	if (!rv)
		rv = wrep_view_open(&out->view, path, problem);
	if (!rv) {
		out->dir_fd = TAKE_FD(dir_fd);
		return 1;
	}
	why = fsd_backup_await_repair(b, name);
	if (why)
		return fsd_backup_leave_out(b, name, why);
	fsd_backup_cannot_read(b, name, problem[0] ? problem : strerror(-rv));
	return 0;
}

bool fsd_backup_is_wanted(const struct fsd_backup *b, const char *name)
{
	return !*b->wanted || json_object_get(b->wanted_set, name);
}

/* Is this item of the daemon's list a wanted database? The list also has regular files that are damaged or behind. */
static bool is_database_item(const struct fsd_backup *b, const json_t *item)
{
	AUTO_FREE char *name = fsd_bytes_of(json_object_get(item, "name"));

	return !fsd_says_at(item, "mode", "file") && !json_object_get(b->damaged, name) &&
	       (!name || fsd_backup_is_wanted(b, name)); /* without memory it fails later */
}

int fsd_backup_no_such_database(const struct fsd_backup *b, const char *name)
{
	fsd_complain("there is no database %s: 'dqlitefs status %s' lists the databases", name,
		     b->mountpoint);
	return -ENOENT;
}

/* Checks that each database that the user has named is open. 0, or -ENOENT after an error message. */
static int find_wanted(const struct fsd_backup *b)
{
	for (char **wanted = b->wanted; *wanted; wanted++)
		if (!fsd_backup_find_database(b, *wanted))
			return fsd_backup_no_such_database(b, *wanted);
	return 0;
}

/* Makes the daemon's list that of the backup, and opens the databases that are new in it. 0 or -errno. */
static int take_list(struct fsd_backup *b, const json_t *listed)
{
	struct fsd_backup_database *now = calloc(json_array_size(listed) + 1, sizeof(*now));
	size_t n = 0, i;
	json_t *item;
	int rv = now ? 0 : -ENOMEM;

	json_array_foreach(listed, i, item)
	{
		struct fsd_backup_database *known;

		if (rv < 0 || !is_database_item(b, item))
			continue;
		now[n].name = fsd_bytes_of(json_object_get(item, "name"));
		known = now[n].name ? fsd_backup_find_database(b, now[n].name) : NULL;
		if (known && known->view) {
			now[n].view = known->view;
			now[n].dir_fd = known->dir_fd;
			now[n].st = known->st;
			known->view = NULL;
			rv = 1;
		} else {
			rv = now[n].name ? open_database(b, now[n].name, &now[n]) : -ENOMEM;
		}
		if (rv > 0)
			n++;
		else
			free(now[n].name);
	}
	fsd_backup_close_databases(b);
	b->databases = now;
	b->count = n;
	if (n)
		qsort(now, n, sizeof(*now), by_name);
	return rv < 0 ? rv : 0;
}

/* Is every wanted database of the daemon's list open? Also marks which of the open ones are listed. */
static bool is_all_open(struct fsd_backup *b, const json_t *listed)
{
	json_t *item;
	size_t i;

	for (i = 0; i < b->count; i++)
		b->databases[i].listed = false;
	json_array_foreach(listed, i, item)
	{
		const bool counts = is_database_item(b, item);
		AUTO_FREE char *name = counts ? fsd_bytes_of(json_object_get(item, "name")) : NULL;
		struct fsd_backup_database *known = name ? fsd_backup_find_database(b, name) : NULL;

		if (known)
			known->listed = true;
		if (!known && counts)
			return false;
	}
	return true;
}

typedef int step_fn(struct wrep_view *v, char problem[WREP_PROBLEM_SIZE]);

static int each_listed(struct fsd_backup *b, step_fn *step)
{
	char problem[WREP_PROBLEM_SIZE] = "";
	int rv = 0;

	for (size_t i = 0; i < b->count && !rv; i++) {
		assert(b->databases[i].view); /* none can be opened while writers are paused */
		if (b->databases[i].listed && step(b->databases[i].view, problem))
			rv = fsd_backup_cannot_read(b, b->databases[i].name, problem);
	}
	return rv;
}

/* Checks that each database still has its name. 0 or FSD_DISTURBED. A name with the same inode before the open and after the
 * moment had it at the moment too, because a database gets a new inode number with each name. */
static int check_names(struct fsd_backup *b)
{
	for (const struct fsd_backup_database *d = b->databases; d < b->databases + b->count; d++)
		if (d->listed && !fsd_name_leads_to(b->root_fd, d->name, &d->st))
			return fsd_backup_disturbed(b, "%s was replaced, renamed or removed",
						    d->name);
	return 0;
}

/* Sends `request` to the daemon, and consumes it. Returns the answer; or NULL, and then `*rv` becomes FSD_DISTURBED, or -EMFILE
 * after an error message, if it was 0. */
static json_t *call(struct fsd_backup *b, json_t *request, const char *refusal, int *rv)
{
	json_t *answer = fsd_client_ask(b->data, request);

	if (answer && !json_object_get(answer, "error"))
		return answer;
	if (!*rv &&
	    json_object_get(answer, "out_of_descriptors")) { /* which the second way needs too */
		*rv = -EMFILE;
		return fsd_client_unless_error(answer);
	}
	if (!*rv)
		*rv = fsd_backup_disturbed(b, "%s", refusal);
	json_decref(answer);
	return NULL;
}

/* Pauses the node's writers, and begins a read transaction in each database. Returns 1 if all have begun, as of b->index; 0
 * if new databases have appeared, which are open now; FSD_DISTURBED; or -errno after an error message. No database can be opened
 * or closed during the pause. */
static int try_to_begin(struct fsd_backup *b)
{
	int rv = 0;
	json_t *still =
		call(b,
		     json_pack("{s:s, s:i, s:o}", "command", "quiesce", "lasts_ms",
			       LASTS_MS + (int)b->count, "opened", fsd_number_json(b->count)),
		     "the node could not pause its writers, as when a transaction stays open", &rv);
	const json_t *listed = json_object_get(still, "databases");
	const bool begins = still && is_all_open(b, listed);

	if (!still)
		return rv;
	b->index = fsd_number_at(still, "index");
	rv = begins ? each_listed(b, wrep_view_hold) : 0;
	json_decref(call(b,
			 json_pack("{s:s, s:O}", "command", "resume", "ticket",
				   json_object_get(still, "ticket")),
			 "it took too long to start reading all databases", &rv));
	if (!rv && begins)
		rv = each_listed(b, wrep_view_begin);
	if (!rv && begins)
		rv = check_names(b);
	if (!rv)
		rv = take_list(b, listed);
	json_decref(b->local);
	b->local = json_incref(json_object_get(still, "local"));
	json_decref(still);
	return rv ? rv : begins;
}

static bool has_descriptors(const char *whose, uint64_t needed, uint64_t limit)
{
	if (needed > limit)
		fsd_complain(
			"a backup opens all its databases at once, so %s needs %" PRIu64
			" file descriptors, and its limit is %" PRIu64
			": raise that (ulimit -Hn, or LimitNOFILE= of a service), or name fewer "
			"databases after FILE",
			whose, needed, limit);
	return needed <= limit;
}

/* Refuses a backup for which the daemon has too few descriptors, because its applications would fail too. 0, or -EMFILE
 * after an error message. */
static int check_descriptors(const struct fsd_backup *b, const json_t *listed)
{
	json_t *item, *daemon = fsd_client_ask(b->data, json_pack("{s:s}", "command", "pid"));
	const uint64_t limit = fsd_number_at(daemon, "descriptor_limit");
	uint64_t own = OWN_DESCRIPTORS, daemons = DAEMON_DESCRIPTORS;
	size_t i;

	json_decref(daemon);
	json_array_foreach(listed, i, item)
	{
		const bool is_wal = fsd_says_at(item, "mode", "wal");

		if (!is_database_item(b, item))
			continue;
		own += (is_wal ? 4 : 2) + !!strchr(fsd_text_at(item, "name"), '/');
		daemons += is_wal ? 9 : 3; /* with the write fence */
	}
	if (limit && !has_descriptors("the daemon", daemons, limit))
		return -EMFILE;
	return has_descriptors("this command", own, (uint64_t)sysconf(_SC_OPEN_MAX)) ? 0 : -EMFILE;
}

int fsd_backup_begin_reading(struct fsd_backup *b, const json_t *listed)
{
	int rv = check_descriptors(b, listed);

	if (!rv)
		rv = take_list(b, listed);
	for (int i = 0; i < ATTEMPTS && rv >= 0; i++) {
		rv = try_to_begin(b);
		if (rv)
			return rv < 0 ? rv : find_wanted(b);
	}
	if (rv < 0 || b->why[0])
		return rv < 0 ? rv : FSD_DISTURBED;
	return fsd_backup_disturbed(b, "databases were being created all the time");
}

void fsd_backup_open_copied(struct fsd_backup *b)
{
	for (char **name = b->wanted; *name; name++) {
		if (name == b->wanted)
			fsd_client_node(b->data, b->node);
		if (fsd_client_is_regular(b->data, b->node, *name) <= 0)
			continue;
		struct fsd_sink place;
		AUTO_CLOSE const int dir_fd = fsd_sink_find(&place, b->root_fd, *name, false);

		if (dir_fd >= 0)
			fsd_mimic_query(dir_fd, place.name, O_RDWR);
	}
}

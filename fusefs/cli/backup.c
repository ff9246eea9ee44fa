/* No database can be opened while the daemon lets all of them stand still. So they are opened first; if the daemon then lists
 * others, those are opened too, and the attempt is repeated.
 */
#include "cli/backup.h"

#include <assert.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "cli/cli.h"
#include "cli/client.h"
#include "cli/walk.h"
#include "scope.h"

#define ATTEMPTS 20   /* databases come and go */
#define LASTS_MS 2000 /* and one for each database */
/* Besides those for the databases; the daemon keeps up to 128 from applications. */
#define OWN_DESCRIPTORS 16
#define DAEMON_DESCRIPTORS 192

static int by_name(const void *a, const void *b)
{
	return strcmp(((const struct fsd_backup_database *)a)->name,
		      ((const struct fsd_backup_database *)b)->name);
}

struct fsd_backup_database *fsd_backup_find(const struct fsd_backup *b, const char *name)
{
	const struct fsd_backup_database key = {.name = (char *)name};

	return b->count ? bsearch(&key, b->databases, b->count, sizeof(key), by_name) : NULL;
}

void fsd_backup_close_databases(struct fsd_backup *b)
{
	for (size_t i = 0; i < b->count; i++) {
		wrep_view_close(b->databases[i].view);
		free(b->databases[i].name);
	}
	free(b->databases);
	b->databases = NULL;
	b->count = 0;
}

int fsd_backup_disturbed(struct fsd_backup *b, const char *format, ...)
{
	va_list args;

	va_start(args, format);
	vsnprintf(b->why, sizeof(b->why), format, args);
	va_end(args);
	return FSD_DISTURBED;
}

int fsd_backup_cannot_read(struct fsd_backup *b, const char *name, const char *problem)
{
	struct stat st;
	AUTO_CLOSE const int fd = fsd_name_open_file(b->root_fd, name, &st);

	if (fd != -EBADMSG)
		return fsd_backup_disturbed(b, "%s could not be read (%s)", name, problem);
	fsd_complain("%s is damaged, and no other node has a copy: restore it as the daemon log "
		     "describes, or list the other databases after FILE to back up only those",
		     name);
	return fd;
}

/* 1: it is open; 0: not now; -EBADMSG after a line. */
static int open_database(struct fsd_backup *b, const char *name, struct fsd_backup_database *out)
{
	char path[2 * PATH_MAX], problem[WREP_PROBLEM_SIZE] = "";
	int rv;

	snprintf(path, sizeof(path), "%s/%s", b->mountpoint, name);
	rv = lstat(path, &out->st) ? -errno : 0;
	if (!rv)
		rv = wrep_view_open(&out->view, path, problem);
	if (!rv)
		return 1;
	rv = fsd_backup_cannot_read(b, name, problem[0] ? problem : strerror(-rv));
	return rv == FSD_DISTURBED ? 0 : rv;
}

bool fsd_backup_is_wanted(const struct fsd_backup *b, const char *name)
{
	return !*b->wanted || json_object_get(b->wanted_set, name);
}

/* Is this item of the daemon's list a wanted database? The list also has regular files that are damaged or behind. */
static bool is_database_item(const struct fsd_backup *b, const json_t *item)
{
	AUTO_FREE char *name = fsd_bytes_of(json_object_get(item, "name"));

	return strcmp(json_string_value(json_object_get(item, "mode")), "file") != 0 &&
	       (!name || fsd_backup_is_wanted(b, name)); /* without memory it fails later */
}

int fsd_backup_no_such_database(const struct fsd_backup *b, const char *name)
{
	fsd_complain("there is no database %s: 'dqlitefs status %s' lists the databases", name,
		     b->mountpoint);
	return -ENOENT;
}

/* Are those there that were asked for? 0; -ENOENT after a line. */
static int find_wanted(const struct fsd_backup *b)
{
	for (char **wanted = b->wanted; *wanted; wanted++)
		if (!fsd_backup_find(b, *wanted))
			return fsd_backup_no_such_database(b, *wanted);
	return 0;
}

/* Take `listed`, what the daemon says there is, for what is to be backed up, and open what is not open yet. 0 or -errno. */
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
		known = now[n].name ? fsd_backup_find(b, now[n].name) : NULL;
		if (known && known->view) {
			now[n].view = known->view;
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

/* Are all of those open? */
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
		struct fsd_backup_database *known = name ? fsd_backup_find(b, name) : NULL;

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

/* A name that leads to the same inode before the open and after the moment has led to it at the moment: a database gets a new
 * inode number with each name. */
static int check_names(struct fsd_backup *b)
{
	for (const struct fsd_backup_database *d = b->databases; d < b->databases + b->count; d++)
		if (d->listed && !fsd_name_leads_to(b->root_fd, d->name, &d->st))
			return fsd_backup_disturbed(b, "%s was replaced, renamed or removed",
						    d->name);
	return 0;
}

/* Consumes the request. Returns the answer; or NULL, and then `*rv` becomes FSD_DISTURBED, or -EMFILE after a line, if it was 0. */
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

/* 1: all are in their transactions, as of b->index; 0: others are there now, and open; FSD_DISTURBED; -errno after a line. While
 * the databases stand still none can be opened, nor closed. */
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
	b->index = fsd_number_of(json_object_get(still, "index"));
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

/* Refuses before the daemon runs out of them, which would fail its applications too. 0; -EMFILE after a line. */
static int check_descriptors(const struct fsd_backup *b, const json_t *listed)
{
	json_t *item, *daemon = fsd_client_ask(b->data, json_pack("{s:s}", "command", "pid"));
	const uint64_t limit = fsd_number_of(json_object_get(daemon, "descriptor_limit"));
	uint64_t own = OWN_DESCRIPTORS, daemons = DAEMON_DESCRIPTORS;
	size_t i;

	json_decref(daemon);
	json_array_foreach(listed, i, item)
	{
		const bool is_wal =
			!strcmp(json_string_value(json_object_get(item, "mode")), "wal");

		if (!is_database_item(b, item))
			continue;
		own += is_wal ? 4 : 2;
		daemons += is_wal ? 9 : 3; /* with the write fence */
	}
	if (limit && !has_descriptors("the daemon", daemons, limit))
		return -EMFILE;
	return has_descriptors("this command", own, (uint64_t)sysconf(_SC_OPEN_MAX)) ? 0 : -EMFILE;
}

int fsd_backup_begin(struct fsd_backup *b, const json_t *listed)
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

/* The daemon pauses the writers of all databases for some milliseconds (wrep_quiesce()). Meanwhile this command begins a read
 * transaction in each, which shows the state as of one Raft log entry while applications continue. The other files follow, and
 * each that existed then has to be unchanged (inventory.h), or only longer (growth.h). So a file that a row names is in the backup.
 * The daemon hands over most directories and small files in bulk, and walks through the mount find the rest.
 *
 * All of that goes by names, so programs can disturb it: another node renames a database that is being read, a transaction
 * does not end, a file changes before the walk reads it. The backup then starts over by another way, which depends on no
 * name and no lock: it takes a base as the archive does, applies the Raft log to it in a temporary directory, and packs that.
 */
#include "backup/backup.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <jansson.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <time.h>
#include <unistd.h>
#include "backup/access.h"
#include "backup/bulk.h"
#include "backup/inventory.h"
#include "backup/point_in_time.h"
#include "backup/staleness.h"
#include "backup/tree/destination.h"
#include "backup/tree/growth.h"
#include "backup/tree/hard_links.h"
#include "backup/tree/output.h"
#include "backup/tree/room.h"
#include "backup/tree/sink.h"
#include "backup/tree/tar.h"
#include "backup/tree/top.h"
#include "backup/tree/walk.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/health.h"
#include "client/progress.h"
#include "conditions/inquiry.h"
#include "copies.h"
#include "node/identity.h"
#include "node/owners.h"
#include "raftlog.h"
#include "scope.h"
#include "whole.h"

#define BEGINS_MS 1000		/* an SQLite writes the first pages of a database */
#define SPARE_BYTES (64u << 20) /* for the Raft log of a temporary copy */
#define SQLITE_PATH_MAX 504
#define KEY_SIZE 24
#define PIECE_BYTES (1u << 20)
#define ATTEMPTS 20   /* databases come and go */
#define LASTS_MS 2000 /* and one for each database */
/* Besides those for the databases; the daemon keeps up to 128 from applications. */
#define OWN_DESCRIPTORS 16
#define DAEMON_DESCRIPTORS 192

/* A result without a line on stderr: reading through the mount cannot give a correct backup. `why` has the reason. */
#define DISTURBED (-ERESTART)

struct backup_database {
	char *name;
	struct wrep_view *view;
	int dir_fd; /* of its directory, while `view` is open; -1 at the top of the mount */
	struct stat st;
	bool listed; /* it existed during the pause */
};

struct backup {
	const struct fsd_mountinfo *mount;
	const char *mountpoint, *data;
	char node[FSD_SHOWN_SIZE];
	int root_fd;	    /* of the mount, or of the temporary copy */
	bool is_via_copy;   /* it reads a temporary copy, instead of the mount */
	char why[PATH_MAX]; /* the reason why it stopped reading the mount; or "" */
	char **wanted;	    /* names of databases, then NULL; none: all, and the other files */
	json_t *wanted_set; /* the same names */
	struct fsd_staleness staleness; /* at the start */
	struct fsd_owners owners;
	struct fsd_output output;
	struct fsd_tar *tar;
	struct backup_database *databases; /* by name */
	size_t count;
	json_t *directories; /* those that are written: a set of paths */
	/* What was there at the start and is not written yet: paths and inode_key()s. The key of a directory has its time. */
	json_t *owed;
	json_t *inventory;	    /* the files of the moment that are not written yet */
	json_t *listed_directories; /* an inventory too, from before the moment */
	json_t *settled;	    /* the paths at and below which a walk has nothing to write */
	json_t *unstamped;	    /* the listed paths that are not in the inventory yet */
	time_t listed_s;	    /* when the listing began */
	struct fsd_growth *growth;
	struct fsd_growing
		*growing; /* the file that is being written, if it has grown; else NULL */
	json_t *damaged;  /* the set of paths that are left out, because they cannot be opened */
	json_t *firsts;	  /* hard_links.h */
	json_t *regular;  /* the paths of regular files that begin like a database; or NULL */
	bool has_torn_database; /* the temporary copy has one */
	bool is_half_restored;	/* a restore was unfinished at some time of the backup */
	bool is_incomplete;	/* it lacks a file of the moment, and could not start over */
	int result;		/* for which a walk was stopped */
	json_t *local;		/* the patterns of local files */
	uint64_t index, rate;
	uint64_t begun_ms, paced_bytes;	     /* of the phase that keeps to the rate */
	uint64_t file_bytes, database_bytes; /* at the start */
	uint64_t hole_bytes; /* a part of `file_bytes`; counted only when room is short */
	bool has_counted_holes;
	size_t databases_written, files;
	struct fsd_progress progress;
};

/* ---- the databases as of one moment ------------------------------------------------------------- */

/* No database can be opened while the daemon pauses the writers. So they are opened first; if the daemon then lists
 * others, those are opened too, and the attempt is repeated.
 */

static int by_name(const void *a, const void *b)
{
	return strcmp(((const struct backup_database *)a)->name,
		      ((const struct backup_database *)b)->name);
}

/* The open database of that name, or NULL. */
static struct backup_database *find_database(const struct backup *b, const char *name)
{
	const struct backup_database key = {.name = (char *)name};

	return b->count ? bsearch(&key, b->databases, b->count, sizeof(key), by_name) : NULL;
}

static void close_view(struct backup_database *d)
{
	wrep_view_close(d->view);
	if (d->view && d->dir_fd >= 0)
		close(d->dir_fd);
	d->view = NULL;
}

static void close_databases(struct backup *b)
{
	for (size_t i = 0; i < b->count; i++) {
		close_view(&b->databases[i]);
		free(b->databases[i].name);
	}
	free(b->databases);
	b->databases = NULL;
	b->count = 0;
}

/* Notes the reason, and returns DISTURBED. */
static __attribute__((format(printf, 2, 3))) int disturbed(struct backup *b, const char *format,
							   ...)
{
	va_list args;

	va_start(args, format);
	vsnprintf(b->why, sizeof(b->why), format, args);
	va_end(args);
	return DISTURBED;
}

/* Handles a database that SQLite could not read. Returns DISTURBED, because a backup from a temporary copy can read it; or
 * -EBADMSG after an error message if it is damaged. */
static int cannot_read(struct backup *b, const char *name, const char *problem)
{
	struct stat st;
	AUTO_CLOSE const int fd = fsd_name_open_file(b->root_fd, name, &st);

	if (fd != -EBADMSG)
		return disturbed(b, "%s could not be read (%s)", name, problem);
	fsd_complain("%s is damaged, and no other node has a copy: restore it as the daemon log "
		     "describes, or list the other databases after FILE to back up only those",
		     name);
	return fd;
}

/* Leaves the file out of a backup of everything, if it is damaged. Returns whether it did. */
static bool leave_out_if_damaged(struct backup *b, const char *path)
{
	struct stat st;
	AUTO_CLOSE const int fd = fsd_name_open_file(b->root_fd, path, &st);

	if (fd != -EBADMSG || *b->wanted ||
	    json_object_set_new_nocheck(b->damaged, path, json_true()))
		return false;
	fsd_progress_clear(&b->progress);
	fsd_complain("%s is damaged, and no other node has a copy: restore it or remove it", path);
	json_object_del(b->inventory, path);
	return true;
}

/* Opens a database through the descriptor of its directory, whose owner could replace that with a link. Returns 1 if it is
 * open; 0: not now; DISTURBED; or -EBADMSG after an error message. */
static int open_database(struct backup *b, const char *name, struct backup_database *out)
{
	char path[2 * PATH_MAX], problem[WREP_PROBLEM_SIZE] = "";
	AUTO_CLOSE int dir_fd = -1;
	struct fsd_sink place;
	int rv = 0;

	if (snprintf(path, sizeof(path), "%s/%s", b->mountpoint, name) > SQLITE_PATH_MAX)
		return disturbed(b, "a database has a path that is too long for SQLite: %s", name);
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
	if (leave_out_if_damaged(b, name))
		return 0;
	rv = cannot_read(b, name, problem[0] ? problem : strerror(-rv));
	return rv == DISTURBED ? 0 : rv;
}

static bool is_wanted(const struct backup *b, const char *name)
{
	return !*b->wanted || json_object_get(b->wanted_set, name);
}

/* Is this item of the daemon's list a wanted database? The list also has regular files that are damaged or behind. */
static bool is_database_item(const struct backup *b, const json_t *item)
{
	AUTO_FREE char *name = fsd_bytes_of(json_object_get(item, "name"));

	return !fsd_says_at(item, "mode", "file") && !json_object_get(b->damaged, name) &&
	       (!name || is_wanted(b, name)); /* without memory it fails later */
}

static int no_such_database(const struct backup *b, const char *name)
{
	fsd_complain("there is no database %s: 'dqlitefs status %s' lists the databases", name,
		     b->mountpoint);
	return -ENOENT;
}

/* Checks that each database that the user has named is open. 0, or -ENOENT after an error message. */
static int find_wanted(const struct backup *b)
{
	for (char **wanted = b->wanted; *wanted; wanted++)
		if (!find_database(b, *wanted))
			return no_such_database(b, *wanted);
	return 0;
}

/* Makes the daemon's list that of the backup, and opens the databases that are new in it. 0 or -errno. */
static int take_list(struct backup *b, const json_t *listed)
{
	struct backup_database *now = calloc(json_array_size(listed) + 1, sizeof(*now));
	size_t n = 0, i;
	json_t *item;
	int rv = now ? 0 : -ENOMEM;

	json_array_foreach(listed, i, item)
	{
		struct backup_database *known;

		if (rv < 0 || !is_database_item(b, item))
			continue;
		now[n].name = fsd_bytes_of(json_object_get(item, "name"));
		known = now[n].name ? find_database(b, now[n].name) : NULL;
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
	close_databases(b);
	b->databases = now;
	b->count = n;
	if (n)
		qsort(now, n, sizeof(*now), by_name);
	return rv < 0 ? rv : 0;
}

/* Is every wanted database of the daemon's list open? Also marks which of the open ones are listed. */
static bool is_all_open(struct backup *b, const json_t *listed)
{
	json_t *item;
	size_t i;

	for (i = 0; i < b->count; i++)
		b->databases[i].listed = false;
	json_array_foreach(listed, i, item)
	{
		const bool counts = is_database_item(b, item);
		AUTO_FREE char *name = counts ? fsd_bytes_of(json_object_get(item, "name")) : NULL;
		struct backup_database *known = name ? find_database(b, name) : NULL;

		if (known)
			known->listed = true;
		if (!known && counts)
			return false;
	}
	return true;
}

typedef int step_fn(struct wrep_view *v, char problem[WREP_PROBLEM_SIZE]);

static int each_listed(struct backup *b, step_fn *step)
{
	char problem[WREP_PROBLEM_SIZE] = "";
	int rv = 0;

	for (size_t i = 0; i < b->count && !rv; i++) {
		assert(b->databases[i].view); /* none can be opened while writers are paused */
		if (b->databases[i].listed && step(b->databases[i].view, problem))
			rv = cannot_read(b, b->databases[i].name, problem);
	}
	return rv;
}

/* Checks that each database still has its name. 0 or DISTURBED. A name with the same inode before the open and after the
 * moment had it at the moment too, because a database gets a new inode number with each name. */
static int check_names(struct backup *b)
{
	for (const struct backup_database *d = b->databases; d < b->databases + b->count; d++)
		if (d->listed && !fsd_name_leads_to(b->root_fd, d->name, &d->st))
			return disturbed(b, "%s was replaced, renamed or removed", d->name);
	return 0;
}

/* Sends `request` to the daemon, and consumes it. Returns the answer; or NULL, and then `*rv` becomes DISTURBED, or -EMFILE
 * after an error message, if it was 0. */
static json_t *call(struct backup *b, json_t *request, const char *refusal, int *rv)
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
		*rv = disturbed(b, "%s", refusal);
	json_decref(answer);
	return NULL;
}

/* Pauses the node's writers, and begins a read transaction in each database. Returns 1 if all have begun, as of b->index; 0
 * if new databases have appeared, which are open now; DISTURBED; or -errno after an error message. No database can be opened
 * or closed during the pause. */
static int try_to_begin(struct backup *b)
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
static int check_descriptors(const struct backup *b, const json_t *listed)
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

/* Opens the wanted databases, and begins a read transaction in each, all as of b->index. `listed`: the databases in the node's
 * status. 0, DISTURBED, or -errno after an error message. Close them in every case. */
static int begin_reading(struct backup *b, const json_t *listed)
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
		return rv < 0 ? rv : DISTURBED;
	return disturbed(b, "databases were being created all the time");
}

/* ---- files that change --------------------------------------------------------------------------- */

/* The free bytes that a temporary copy needs: for the base, and for the files that are made of it. */
static uint64_t room_for_copy(const struct backup *b)
{
	return 2 * (b->file_bytes - MIN(b->hole_bytes, b->file_bytes) + b->database_bytes) +
	       SPARE_BYTES;
}

static int count_holes(void *backup, struct fsd_entry *e)
{
	struct backup *b = backup;

	if (S_ISREG(e->st.st_mode) && e->st.st_nlink)
		b->hole_bytes +=
			((uint64_t)e->st.st_size - fsd_holes_stored_bytes(&e->st)) / e->st.st_nlink;
	return strcmp(e->path, FSD_STATE_DIR) ? 0 : FSD_WALK_SKIP;
}

static bool lacks_room_for_copy(struct backup *b)
{
	AUTO_CLOSE const int fd = open(fsd_temporary_directory(), O_PATH | O_CLOEXEC);
	AUTO_CLOSE const int data_fd = open(b->data, O_PATH | O_CLOEXEC);
	uint64_t free_bytes;
	struct statvfs fs;

	if (fd < 0 || fstatvfs(fd, &fs))
		return false;
	free_bytes = MIN((uint64_t)fs.f_bavail * fs.f_frsize,
			 fsd_room_spare_bytes(fd, FSD_RESERVE_COMMITS));
	if (free_bytes < room_for_copy(b) && !b->has_counted_holes) {
		b->has_counted_holes = true;
		fsd_walk(&(struct fsd_walk){count_holes, .ctx = b, .root = b->data}, data_fd);
	}
	return free_bytes < room_for_copy(b);
}

static bool can_start_over(struct backup *b)
{
	return fsd_output_can_rewind(&b->output) && !lacks_room_for_copy(b) &&
	       !access(fsd_temporary_directory(), W_OK);
}

/* Handles a file that existed at the backup's moment, but was changed or removed before it was read. Returns DISTURBED if
 * the backup can start over; otherwise warns, marks it as incomplete, and returns 0. */
static int lose_file(struct backup *b, const char *path, const char *how)
{
	if (can_start_over(b))
		return disturbed(b, "%s was %s", path, how);
	fsd_complain("%s was %s meanwhile, so the backup may not have it as its databases expect",
		     path, how);
	b->is_incomplete = true;
	return 0;
}

/* Checks that a file or a link, which has just been written, is still as it was at the backup's moment. 0 or DISTURBED. */
static int check_unchanged(struct backup *b, const struct fsd_entry *e)
{
	struct stat now = e->st;
	const bool is_torn = !b->growing && e->read && e->st.st_size &&
			     (fstat(e->fd, &now) || now.st_size != e->st.st_size ||
			      memcmp(&now.st_mtim, &e->st.st_mtim, sizeof(now.st_mtim)) != 0);
	const bool is_same =
		b->growing ? e->first_name || fsd_growing_is_intact(b->growing)
			   : !is_torn && fsd_inventory_matches(b->inventory, e->path, &now);

	if (!json_object_del(b->inventory, e->path))
		return is_same ? 0 : lose_file(b, e->path, "changed or replaced");
	if (is_torn) /* it is newer than the databases */
		fsd_complain("%s changed while it was read", e->path);
	return 0;
}

/* ---- what is written ------------------------------------------------------------------------------ */

/* Is a database that was asked for in the directory `path`? */
static bool leads_to_wanted(const struct backup *b, const char *path)
{
	char **wanted = b->wanted;

	while (*wanted && !fsd_leads_to(path, *wanted))
		wanted++;
	return *wanted || !*b->wanted;
}

static void begin_pacing(struct backup *b)
{
	b->begun_ms = rlog_clock_ms();
	b->paced_bytes = 0;
}

/* Keeps to --rate, after `len` bytes were read. */
static void pace(void *backup, size_t len)
{
	struct backup *b = backup;

	b->paced_bytes += len;
	while (b->rate && rlog_clock_ms() < b->begun_ms + b->paced_bytes * 1000 / b->rate)
		usleep(10000);
}

/* Shows the progress, and keeps to --rate. */
static void has_read(void *backup, size_t len)
{
	struct backup *b = backup;

	b->progress.passed += len;
	fsd_progress_show(&b->progress, 0);
	pace(b, len);
}

static int put(struct backup *b, const void *bytes, size_t len)
{
	int rv = fsd_room_admit(b->output.fd, len);

	if (!rv)
		rv = fsd_tar_put(b->tar, bytes, len);
	has_read(b, len);
	return rv ? rv : fsd_output_flow(&b->output);
}

/* Makes a key of an inode number, which a rename does not change. It begins with a slash, and so equals no path. */
static const char *inode_key(const struct stat *st, char key[KEY_SIZE])
{
	snprintf(key, KEY_SIZE, "/%jx", (uintmax_t)st->st_ino);
	return key;
}

/* Gives a directory or a database of the temporary copy its time from the data directory, because the Raft log has none for
 * them. */
static void take_time_from_node(const struct backup *b, struct fsd_entry *e)
{
	AUTO_CLOSE int data_fd = -1;
	struct stat st;

	if (!S_ISDIR(e->st.st_mode) && !(e->read && fsd_file_is_database(e->fd)))
		return;
	data_fd = open(b->data, O_PATH | O_CLOEXEC);
	if (!fstatat(data_fd, e->path, &st, AT_SYMLINK_NOFOLLOW) && st.st_mode == e->st.st_mode)
		e->st.st_mtim = st.st_mtim;
}

/* Gives a directory the time that it had when the backup began. This command changes it, by opening a database in WAL mode. */
static void take_time_from_start(const struct backup *b, struct fsd_entry *e)
{
	char key[KEY_SIZE];
	json_int_t seconds, nanoseconds;

	if (!json_unpack(json_object_get(b->owed, inode_key(&e->st, key)), "[II]", &seconds,
			 &nanoseconds))
		e->st.st_mtim = (struct timespec){(time_t)seconds, (long)nanoseconds};
}

/* Begins the tar member of an entry, and notes it as written. `map`: its holes, or NULL. 0 or -errno. */
static int add(struct backup *b, const struct fsd_entry *e, const struct fsd_data_map *map)
{
	struct fsd_entry member = *e;
	char key[KEY_SIZE];

	if (b->is_via_copy)
		take_time_from_node(b, &member);
	else if (S_ISDIR(e->st.st_mode))
		take_time_from_start(b, &member);
	if (!b->is_via_copy) /* the copy has the cluster's numbers already */
		fsd_owners_to_cluster(&b->owners, &member.st);
	json_object_del(b->owed, e->path);
	json_object_del(b->owed, inode_key(&e->st, key));
	if (!e->first_name && fsd_hard_links_note(&b->firsts, e->path, &e->st)) {
		fsd_complain("out of memory");
		return -ENOMEM;
	}
	return map ? fsd_tar_add_sparse(b->tar, &member, map) : fsd_tar_add(b->tar, &member);
}

static int put_database(struct backup *b, struct backup_database *d)
{
	struct fsd_entry e = {.path = d->name, .st = d->st, .dir_fd = b->root_fd, .name = d->name};
	char problem[WREP_PROBLEM_SIZE] = "", path[PATH_MAX];
	const void *page;
	size_t len = 1;
	int rv;

	/* Its directories may have gone since it was opened. `restore` makes them. */
	snprintf(path, sizeof(path), "%s", d->name);
	for (char *slash; (slash = strrchr(path, '/'));) {
		*slash = '\0';
		json_object_set_new_nocheck(b->directories, path, json_true());
	}
	e.st.st_size = (off_t)wrep_view_size(d->view);
	rv = add(b, &e, NULL);
	*(e.st.st_size ? &b->databases_written : &b->files) += 1;
	while (!rv && len) {
		rv = wrep_view_next(d->view, &page, &len, problem);
		if (rv)
			rv = cannot_read(b, d->name, problem);
		else if (len)
			rv = put(b, page, len);
	}
	close_view(d);
	return rv;
}

/* Writes all databases; first those whose writers wait while they are read. */
static int put_databases(struct backup *b)
{
	int rv = 0;

	for (int keeps_out = 1; keeps_out >= 0; keeps_out--)
		for (size_t i = 0; i < b->count && !rv; i++)
			if (b->databases[i].view &&
			    wrep_view_keeps_writers_out(b->databases[i].view) == keeps_out)
				rv = put_database(b, &b->databases[i]);
	return rv;
}

/* Handles the -errno `error` of a file's read. Returns DISTURBED, or -EIO after an error message. */
static int cannot_read_file(struct backup *b, const char *path, int error)
{
	if (error == -ESTALE)
		return disturbed(b, "%s was overwritten", path);
	fsd_complain("cannot read %s: %s", path, strerror(-error));
	return -EIO;
}

/* Writes the bytes from `at` to `end`. They are zeros in a hole, and where the file was truncated meanwhile. */
static int put_range(struct backup *b, const struct fsd_entry *e, uint64_t at, uint64_t end,
		     bool is_hole)
{
	static char piece[PIECE_BYTES];
	int rv = 0;

	for (size_t len; at < end && !rv; at += len) {
		len = MIN(sizeof(piece), end - at);
		const ssize_t got = is_hole ? 0 : rlog_read_some(e->fd, piece, len, at);

		if (got < 0)
			return cannot_read_file(b, e->path, (int)got);
		memset(piece + got, 0, len - (size_t)got);
		fsd_growing_add(b->growing, piece, len);
		rv = put(b, piece, len);
	}
	return rv;
}

/* Writes the member of an open file, with as many bytes as e->st says, whatever becomes of the file. */
static int put_regular(struct backup *b, const struct fsd_entry *e)
{
	struct fsd_data_map map;
	uint64_t at = 0;
	int rv = fsd_holes_map(e->fd, &e->st, &map);

	rv = rv ? cannot_read_file(b, e->path, rv) : add(b, e, &map);
	for (size_t i = 0; i < map.count && !rv; i++) {
		const struct fsd_extent data = map.extents[i];

		rv = put_range(b, e, at, data.offset, true);
		at = data.offset + data.len;
		if (!rv)
			rv = put_range(b, e, data.offset, at, false);
	}
	free(map.extents);
	return rv ? rv : put_range(b, e, at, (uint64_t)e->st.st_size, false);
}

/* Is the open file a database? Waits for one that is being created. SQLite makes the -journal before it writes the first
 * page, which others may not see before the commit. So a file without a -journal has its header by now, or is no database. */
static bool is_database(const struct fsd_entry *e)
{
	const uint64_t until_ms = rlog_clock_ms() + BEGINS_MS;
	char journal[NAME_MAX + 16];
	bool begins;

	snprintf(journal, sizeof(journal), "%s-journal", e->name);
	for (;;) {
		begins = !faccessat(e->dir_fd, journal, F_OK, AT_SYMLINK_NOFOLLOW);
		if (fsd_file_is_database(e->fd))
			return true;
		if (!begins || rlog_clock_ms() >= until_ms)
			return false;
		usleep(1000);
	}
}

/* Stores `rv` as the backup's result, and returns FSD_WALK_STOP unless it is 0. */
static int stop_unless_ok(struct backup *b, int rv)
{
	b->result = rv;
	return rv ? FSD_WALK_STOP : 0;
}

/* Adds an open file that begins like a database to the list of regular files, if it is no database, so that `restore`
 * reports no damage. 1: it is a regular file; 0; -errno after an error message. */
static int note_if_regular(struct backup *b, const struct fsd_entry *e)
{
	const int rv = b->is_via_copy
			       ? !b->has_torn_database && fsd_file_is_torn(e->dir_fd, e->name)
			       : fsd_client_is_regular(b->data, b->node, e->path);

	if (rv < 0)
		fsd_complain(
			"the daemon did not answer whether %s is a database: check 'dqlitefs status %s', "
			"and repeat the backup",
			e->path, b->mountpoint);
	if (rv <= 0)
		return rv;
	if (!b->regular)
		b->regular = json_array();
	if (!json_array_append_new(b->regular, fsd_bytes_json(e->path)))
		return 1;
	fsd_complain("out of memory");
	return -ENOMEM;
}

/* Writes the member of a regular file or a link. */
static int put_file(struct backup *b, struct fsd_entry *e)
{
	size_t *count = &b->files;
	int rv;

	e->first_name = fsd_hard_links_first(b->firsts, &e->st);
	rv = e->first_name ? 0 : fsd_entry_open(e);
	if (rv)
		return rv == -EBADMSG && leave_out_if_damaged(b, e->path) ? 0 : rv;
	if (e->read && (b->is_via_copy ? fsd_file_is_database(e->fd) : is_database(e))) {
		rv = note_if_regular(b, e);
		if (rv < 0 ||
		    (!rv && !b->is_via_copy)) /* such a database is newer than the moment */
			return stop_unless_ok(b, rv);
		count = rv ? count : &b->databases_written;
	}
	*count += 1;
	b->growing = fsd_growth_rewind(b->growth, e->path, &e->st);
	rv = e->read ? put_regular(b, e) : add(b, e, NULL);
	return stop_unless_ok(b, rv ? rv : check_unchanged(b, e));
}

/* Is `path` a side file of a database? A replicated file can have the suffix of one, but not beside a database. */
static bool is_side_file(const struct backup *b, const char *path)
{
	char database[PATH_MAX];
	size_t length;

	if (!wrep_is_side_file(path, &length))
		return false;
	snprintf(database, sizeof(database), "%.*s", (int)length, path);
	if (b->is_via_copy)
		return find_database(b, database);
	return !json_object_get(b->inventory, path) &&
	       fsd_client_is_unreplicated(b->data, b->node, path);
}

/* Does the walk skip this file? It skips databases, side files and local files. A replicated file can have the name of a
 * local one. */
static bool is_left_out(const struct backup *b, const char *path, const char *name)
{
	size_t i;
	json_t *glob;

	if (find_database(b, path) || json_object_get(b->directories, path) ||
	    json_object_get(b->damaged, path) || !strcmp(path, FSD_TAR_LIST) ||
	    is_side_file(b, path))
		return true;
	json_array_foreach(b->local, i, glob)
	{
		AUTO_FREE char *pattern = fsd_bytes_of(glob);

		if (pattern && !fnmatch(pattern, name, 0))
			return fsd_client_is_unreplicated(b->data, b->node, path);
	}
	return false;
}

/* Writes a directory's member, unless an earlier walk has. A name is of one kind in the backup, whatever it has become
 * meanwhile. */
static int put_directory(void *backup, struct fsd_entry *e)
{
	struct backup *b = backup;

	if (!S_ISDIR(e->st.st_mode))
		return 0;
	if (find_database(b, e->path) || !leads_to_wanted(b, e->path))
		return FSD_WALK_SKIP;
	if (json_object_get(b->directories, e->path))
		return 0;
	json_object_set_new_nocheck(b->directories, e->path, json_true());
	return stop_unless_ok(b, add(b, e, NULL));
}

/* The visit that writes each directory, regular file and link that is not written yet. */
static int put_rest(void *backup, struct fsd_entry *e)
{
	struct backup *b = backup;

	if (S_ISDIR(e->st.st_mode))
		return put_directory(b, e);
	if (is_left_out(b, e->path, e->name))
		return 0;
	return S_ISREG(e->st.st_mode) || S_ISLNK(e->st.st_mode) ? put_file(b, e) : 0;
}

static bool is_settled(void *backup, const char *path)
{
	return json_object_get(((struct backup *)backup)->settled, path);
}

/* Walks the mount with `visit`; `is_brief` is as in walk.h. Returns 0, DISTURBED, or -errno after an error message. */
static int walk(struct backup *b, fsd_visit_fn *visit, bool is_brief)
{
	const struct fsd_walk walk = {visit, .ctx = b, .root = b->mountpoint, .is_brief = is_brief,
				      .skips = is_settled};
	const int rv = fsd_walk(&walk, b->root_fd);

	assert(rv != FSD_WALK_STOP || b->result < 0); /* a stopped walk is no complete backup */
	return rv == FSD_WALK_STOP ? b->result : rv;
}

static int begin_tar(struct backup *b, uint64_t bytes)
{
	assert(!b->tar && !b->files && !b->databases_written); /* nothing of an earlier attempt */
	b->directories = json_object();
	b->tar = fsd_tar_write(b->output.fd, b->output.shown);
	begin_pacing(b);
	fsd_progress_begin(&b->progress, "backing up", bytes, NULL);
	return b->tar ? 0 : -EIO;
}

static int finish_tar(struct backup *b, time_t taken)
{
	json_t *list, *top = *b->wanted ? NULL : fsd_saved_top_json(b->data);

	list = json_pack("{s:o, s:O*, s:o*}", "index", fsd_number_json(b->index), "regular",
			 b->regular, FSD_TOP_KEY, top);
	fsd_staleness_date(&b->staleness, taken, list);
	/* A restore may have begun meanwhile. */
	b->is_half_restored |= fsd_restore_is_unfinished(b->mountpoint, b->data);
	if (b->is_half_restored)
		json_object_set_new(list, FSD_TAR_HALF_RESTORED, json_true());
	if (json_object_size(b->damaged))
		json_object_set_new(list, FSD_TAR_LACKS_DAMAGED, json_true());
	if (b->is_incomplete || json_object_size(b->damaged))
		json_object_set_new(list, FSD_TAR_INCOMPLETE, json_true());
	return fsd_tar_finish(b->tar, list);
}

/* ---- the first way: through the mount ------------------------------------------------------------- */

static int load(struct backup *b, json_t *paths, bool is_brief, fsd_bulk_fn *each)
{
	return fsd_bulk_read(&(struct fsd_bulk){b->mount, b->root_fd, is_brief, each, b}, paths);
}

static int note_owed(struct backup *b, const struct fsd_entry *e)
{
	char key[KEY_SIZE];

	if (S_ISREG(e->st.st_mode) || S_ISLNK(e->st.st_mode) || S_ISDIR(e->st.st_mode)) {
		json_t *mtime = S_ISDIR(e->st.st_mode)
					? json_pack("[II]", (json_int_t)e->st.st_mtim.tv_sec,
						    (json_int_t)e->st.st_mtim.tv_nsec)
					: json_true();

		json_object_set_new_nocheck(b->owed, e->path, json_true());
		json_object_set_new_nocheck(b->owed, inode_key(&e->st, key), mtime);
	}
	if (S_ISDIR(e->st.st_mode))
		return fsd_inventory_add(b->listed_directories, e->path, &e->st);
	if (wrep_is_transient_file(e->path) &&
	    fsd_client_is_unreplicated(b->data, b->node, e->path))
		return 0;
	if (S_ISREG(e->st.st_mode))
		fsd_growth_offer(b->growth, e->path, &e->st);
	if (S_ISREG(e->st.st_mode) || S_ISLNK(e->st.st_mode))
		return fsd_inventory_add(b->inventory, e->path, &e->st);
	return 0;
}

/* Notes a directory, or the name of a file, which stamp_file() completes. */
static int note_name(void *backup, struct fsd_entry *e)
{
	struct backup *b = backup;

	if (S_ISDIR(e->st.st_mode))
		return note_owed(b, e);
	return json_object_set_new_nocheck(b->unstamped, e->path, json_true()) ? -ENOMEM : 0;
}

/* A file whose attributes cannot be read gets a stamp that matches nothing. */
static int stamp_file(void *backup, const struct fsd_entry *loaded, const char *unused)
{
	struct backup *b = backup;
	struct fsd_entry e = *loaded;

	json_object_del(b->unstamped, e.path);
	if (!e.st.st_mode && fstatat(b->root_fd, e.path, &e.st, AT_SYMLINK_NOFOLLOW)) {
		if (errno == ENOENT || errno == ENOTDIR)
			return 0;
		e.st = (struct stat){.st_mode = S_IFREG};
	}
	if (S_ISDIR(e.st.st_mode) || !note_owed(b, &e))
		return 0;
	fsd_complain("out of memory");
	return -ENOMEM;
}

/* Lists, before the backup's moment, the files that it has to contain. Returns as walk(). */
static int list_files(struct backup *b)
{
	int rv;

	b->growth = fsd_growth_new(b->root_fd, pace, b);
	b->listed_s = time(NULL);
	b->unstamped = json_object();
	rv = walk(b, note_name, true);
	if (!rv)
		rv = load(b, b->unstamped, true, stamp_file);
	json_decref(TAKE_POINTER(b->unstamped));
	begin_pacing(b);
	/* The second round is short, so that little is appended between it and the moment. */
	for (int round = 0; round < 2 && !rv; round++)
		fsd_growth_read(b->growth, b->inventory);
	return rv;
}

/* Adds the files that were created during list_files() to the inventory, right after the moment. `walked` is the Raft log
 * index from before that list. 0 or DISTURBED. */
static int complete_inventory(struct backup *b, uint64_t walked)
{
	const int rv = fsd_inventory_complete(b->inventory, b->data, b->root_fd, walked, b->index);
	const char *path;
	json_t *stamp;
	void *next;

	if (rv && can_start_over(b))
		return disturbed(b, "the Raft log %s while the files were listed",
				 rv == -ENOENT ? "was compacted" : "could not be read");
	if (rv)
		fsd_complain(
			"cannot read the Raft log (%s), so the backup may lack a file that was "
			"created at its start and removed since",
			rv == -ENOENT ? "it was compacted" : strerror(-rv));
	b->is_incomplete |= rv != 0;
	json_object_foreach_safe(b->inventory, next, path, stamp)
	{
		const char *slash = strrchr(path, '/');

		if (is_left_out(b, path, slash ? slash + 1 : path))
			json_object_del(b->inventory, path);
	}
	return 0;
}

/* When all is written, reports the files of the inventory that no walk has met. 0 or DISTURBED. */
static int find_removed(struct backup *b)
{
	const char *path;
	json_t *stamp;

	json_object_foreach(b->inventory, path, stamp)
	{
		if (lose_file(b, path, "removed or renamed"))
			return DISTURBED;
	}
	return 0;
}

/* The last visit: reports a name or a file that is there before and after the backup, but not in it. The databases are
 * complete even so, and are not given up if the backup cannot start over. */
static int find_missed(void *backup, struct fsd_entry *e)
{
	struct backup *b = backup;
	char key[KEY_SIZE];

	if ((!json_object_get(b->owed, e->path) &&
	     !json_object_get(b->owed, inode_key(&e->st, key))) ||
	    is_left_out(b, e->path, e->name))
		return 0;
	return stop_unless_ok(b, lose_file(b, e->path, "moved or replaced"));
}

/* Makes the walks reach `path`. Returns 0. */
static int leave_to_walk(struct backup *b, const char *path)
{
	char above[PATH_MAX];

	snprintf(above, sizeof(above), "%s/", path);
	for (char *slash; (slash = strrchr(above, '/'));) {
		*slash = '\0';
		json_object_del(b->settled, above);
	}
	return 0;
}

/* May a member follow at `path`? Its directory comes first, and no name comes twice. */
static bool has_place(const struct backup *b, const char *path)
{
	const char *slash = strrchr(path, '/');
	char above[PATH_MAX];

	snprintf(above, sizeof(above), "%.*s", slash ? (int)(slash - path) : 0, path);
	return (!slash || json_object_get(b->directories, above)) &&
	       !json_object_get(b->directories, path) && !find_database(b, path);
}

/* Writes a directory from the daemon. Unless it is as it was listed, a walk looks for new names in it. A change in the same
 * tick of the clock would leave no trace. */
static int put_loaded_directory(void *backup, const struct fsd_entry *e, const char *unused)
{
	struct backup *b = backup;

	if (!S_ISDIR(e->st.st_mode) || !has_place(b, e->path))
		return leave_to_walk(b, e->path);
	if (e->st.st_ctime < b->listed_s &&
	    fsd_inventory_matches(b->listed_directories, e->path, &e->st))
		json_object_set_new_nocheck(b->settled, e->path, json_true());
	else
		leave_to_walk(b, e->path);
	json_object_set_new_nocheck(b->directories, e->path, json_true());
	return add(b, e, NULL);
}

/* Writes a file from the daemon, if it is as at the backup's moment, and needs none of the rules of put_file(). */
static int put_loaded_file(void *backup, const struct fsd_entry *e, const char *content)
{
	struct backup *b = backup;
	size_t length;
	int rv;

	if (!S_ISREG(e->st.st_mode) || !fsd_inventory_matches(b->inventory, e->path, &e->st) ||
	    !has_place(b, e->path) || fsd_bytes_are_database(content, e->st.st_size) ||
	    wrep_is_side_file(e->path, &length))
		return leave_to_walk(b, e->path);
	b->files++;
	json_object_del(b->inventory, e->path);
	json_object_set_new_nocheck(b->settled, e->path, json_true());
	rv = add(b, e, NULL);
	return rv ? rv : put(b, content, (size_t)e->st.st_size);
}

static int read_through_mount(struct backup *b, const json_t *listed, uint64_t applied)
{
	const bool is_all = !*b->wanted;
	uint64_t bytes = is_all ? b->file_bytes : 0;
	time_t taken;
	int rv;

	b->damaged = json_object();
	b->owed = json_object();
	b->inventory = json_object();
	b->listed_directories = json_object();
	b->settled = json_object();
	rv = is_all ? list_files(b) : 0;
	if (!rv)
		rv = begin_reading(b, listed);
	if (!rv && is_all)
		rv = complete_inventory(b, applied);
	if (rv)
		return rv;
	taken = time(NULL);
	begin_pacing(b);
	fsd_growth_read(b->growth, b->inventory);
	for (size_t i = 0; i < b->count; i++)
		bytes += wrep_view_size(b->databases[i].view);
	rv = begin_tar(b, bytes);
	if (!rv)
		rv = load(b, b->listed_directories, true, put_loaded_directory);
	if (!rv)
		rv = walk(b, put_directory, true);
	if (!rv)
		rv = put_databases(b);
	if (!rv)
		rv = load(b, b->inventory, false, put_loaded_file);
	if (!rv && is_all)
		rv = walk(b, put_rest, false);
	if (!rv && json_object_size(b->owed))
		rv = walk(b, find_missed, true);
	if (!rv)
		rv = find_removed(b);
	return rv ? rv : finish_tar(b, taken);
}

/* ---- the second way: via a temporary copy --------------------------------------------------------- */

/* Fills `copy` with all files as of one entry. 0, or -errno after an error message. */
static int make_copy(struct backup *b, const struct fsd_staging *copy, struct fsd_restored *out)
{
	struct fsd_staging archive;
	const struct fsd_restore_request request = {.from.dir = archive.path,
						    .moment.kind = FSD_MOMENT_LAST,
						    .progress = &b->progress};
	int rv = fsd_staging_begin_temporary(&archive);

	if (rv)
		return rv;
	begin_pacing(b);
	fsd_progress_begin(&b->progress, "copying", b->file_bytes + b->database_bytes, NULL);
	rv = fsd_archiver_once(b->data, archive.fd, has_read, b);
	if (!rv)
		rv = fsd_restore_moment_in(&request, copy, out);
	else
		*out = (struct fsd_restored){.from_ms = (int64_t)time(NULL) * 1000};
	fsd_staging_end(&archive, false);
	return rv < 0 ? rv : 0;
}

static int put_wanted(void *backup, struct fsd_entry *e)
{
	struct backup *b = backup;

	if (S_ISDIR(e->st.st_mode))
		return put_directory(b, e);
	return is_wanted(b, e->path) ? put_rest(b, e) : 0;
}

static int find_wanted_in_copy(const struct backup *b)
{
	for (char **wanted = b->wanted; *wanted; wanted++) {
		struct stat st;
		AUTO_CLOSE const int fd = fsd_name_open_file(b->root_fd, *wanted, &st);

		if (fd < 0 || (st.st_size && !fsd_file_is_database(fd)))
			return no_such_database(b, *wanted);
	}
	return 0;
}

static int pack_copy(struct backup *b, const struct fsd_restored *copied)
{
	int rv = find_wanted_in_copy(b);

	b->rate = 0; /* the node is not read any more */
	b->index = copied->index;
	b->has_torn_database = copied->has_torn_database;
	b->is_half_restored |= copied->restore_began_s != 0;
	if (!rv)
		rv = begin_tar(b, b->file_bytes + b->database_bytes);
	if (!rv)
		rv = walk(b, put_wanted, false);
	if (!rv && *b->wanted &&
	    b->databases_written + b->files < json_object_size(b->wanted_set)) {
		fsd_complain("give each database as 'dqlitefs status %s' lists it", b->mountpoint);
		rv = -ENOENT;
	}
	return rv ? rv : finish_tar(b, (time_t)(copied->from_ms / 1000));
}

static int read_via_copy(struct backup *b)
{
	const int mount_fd = b->root_fd;
	struct fsd_restored copied;
	struct fsd_staging copy;
	int rv;

	if (lacks_room_for_copy(b)) {
		fsd_complain("a temporary copy needs %" PRIu64 " MiB in %s: set TMPDIR to a "
			     "directory with that much room, beyond any reserve for commits",
			     room_for_copy(b) >> 20, fsd_temporary_directory());
		return -ENOSPC;
	}
	rv = fsd_staging_begin_temporary(&copy);
	if (rv)
		return rv;
	b->is_via_copy = true;
	b->root_fd = copy.fd;
	rv = make_copy(b, &copy, &copied);
	if (!rv)
		rv = pack_copy(b, &copied);
	b->root_fd = mount_fd;
	fsd_staging_end(&copy, false);
	return rv;
}

/* ---- all of it ------------------------------------------------------------------------------------ */

/* Forgets what one attempt at the backup has read and written. */
static void clear(struct backup *b)
{
	close_databases(b);
	json_decref(b->local);
	json_decref(b->directories);
	json_decref(TAKE_POINTER(b->damaged));
	json_decref(TAKE_POINTER(b->listed_directories));
	json_decref(TAKE_POINTER(b->settled));
	json_decref(b->owed);
	json_decref(b->inventory);
	json_decref(b->firsts);
	json_decref(b->regular);
	fsd_tar_free(b->tar);
	fsd_growth_free(TAKE_POINTER(b->growth));
	b->regular = b->firsts = b->local = b->directories = b->owed = b->inventory = NULL;
	b->tar = NULL;
	b->databases_written = b->files = 0;
	b->is_incomplete = false;
}

static int start_over(struct backup *b)
{
	int rv = -ESPIPE;

	clear(b);
	fsd_progress_clear(&b->progress);
	if (fsd_output_rewind(&b->output))
		rv = read_via_copy(b);
	else
		fsd_complain("cannot start over on %s: write to a file, or give --via-copy",
			     b->output.shown);
	if (rv)
		fsd_complain("the backup could not be read through the mount: %s", b->why);
	return rv;
}

static int write_all(struct backup *b)
{
	json_t *item;
	json_auto_t *status = fsd_client_call(b->data, json_pack("{s:s}", "command", "status"));
	const json_t *listed = json_object_get(status, "databases");
	size_t i;
	int rv;

	if (!status)
		return -EIO;
	fsd_client_text(status, "node", b->node);
	fsd_owners_of_status(status, &b->owners);
	b->file_bytes = fsd_number_at(status, "files.bytes");
	json_array_foreach(listed, i, item)
	{
		b->database_bytes +=
			fsd_number_at(item, "pages") * fsd_number_at(item, "page_size");
	}
	b->staleness = fsd_staleness_ask(b->data);
	fsd_staleness_warn(&b->staleness);
	rv = b->is_via_copy ? read_via_copy(b)
			    : read_through_mount(b, listed, fsd_number_at(status, "applied_index"));
	return rv == DISTURBED ? start_over(b) : rv;
}

/* Opens each named database that is still a regular file as SQLite would, which makes it a database: one that was copied
 * with a side file needs that. find_wanted() reports a failure. */
static void open_copied(struct backup *b)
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

static void summarize(const struct backup *b, struct fsd_backed_up *out)
{
	*out = (struct fsd_backed_up){.index = b->index,
				      .bytes = b->progress.passed,
				      .databases = b->databases_written,
				      .files = b->files,
				      .is_stdout = b->output.is_stdout};
	if (b->is_via_copy)
		memcpy(out->why, b->why, sizeof(out->why));
}

#define NOT_A_DATABASE \
	"a backup is a tar file, and 'dqlitefs export' writes files that SQLite can open"

/* Refuses a backup file that is a database, or is named like one: its user expects a database. 0, or -EEXIST after an error
 * message. */
static int check_name(const char *file)
{
	static const char *const ends[] = {".db", ".db3", ".sqlite", ".sqlite3", ".sql"};
	const char *end = strrchr(file, '.');
	struct stat st;
	const bool is_file = strcmp(file, "-") != 0 && !stat(file, &st) && S_ISREG(st.st_mode);
	AUTO_CLOSE const int fd = is_file ? open(file, O_RDONLY | O_CLOEXEC | O_NONBLOCK) : -1;

	if (is_file && (fd < 0 || pread(fd, &(char){0}, 1, 0) < 0)) {
		fsd_complain("%s may be a database, and stays: %s: remove it, or give another name",
			     file, strerror(errno));
		return -EEXIST;
	}
	if (fd >= 0 && fsd_file_is_database(fd)) {
		fsd_complain("%s is a database, and stays: give another name; " NOT_A_DATABASE,
			     file);
		return -EEXIST;
	}
	for (size_t i = 0; end && i < sizeof(ends) / sizeof(ends[0]); i++)
		if (!strcasecmp(end, ends[i]))
			fsd_complain("%s will not be a database: " NOT_A_DATABASE, file);
	return 0;
}

static bool has_content(const char *file)
{
	struct stat st;

	if (!strcmp(file, "-") || stat(file, &st))
		return false;
	return S_ISREG(st.st_mode) ? st.st_size > 0 : S_ISBLK(st.st_mode) || S_ISCHR(st.st_mode);
}

/* Refuses to replace `file` if an unfinished restore or a damaged file may need that very backup. 0, or -EEXIST after an
 * error message. */
static int spare_earlier_backup(const struct backup *b, const char *file, bool would_replace)
{
	if (json_object_size(b->damaged) && would_replace) {
		fsd_complain("%s is unchanged, because it may have the last good copy: give a new "
			     "name to back up the other files",
			     file);
		return -EEXIST;
	}
	if (!b->is_half_restored || !would_replace)
		return 0;
	fsd_complain(FSD_HALF_RESTORED
		     ", and %s is unchanged: finish that command, give a new name for a rescue "
		     "copy, or accept the files with 'dqlitefs app start %s --force'",
		     file, FSD_SHELL_WORD(b->mountpoint));
	return -EEXIST;
}

/* Reports the backup's flaws. It is kept, because it may be the best that there is. 0, or -EUCLEAN after a line for each
 * flaw. */
static int report_flaws(const struct backup *b)
{
	if (b->is_half_restored)
		fsd_complain(FSD_HALF_RESTORED
			     ": %s has them, but only as a rescue copy; keep your earlier backups",
			     b->output.shown);
	if (b->is_incomplete)
		fsd_complain("%s has the new backup with all databases, but its other files may "
			     "not match them: repeat it with --via-copy, which needs %" PRIu64
			     " MiB in a writable TMPDIR (now %s)",
			     b->output.shown, room_for_copy(b) >> 20, fsd_temporary_directory());
	if (json_object_size(b->damaged))
		fsd_complain("%s has the new backup, but without the damaged files: keep your "
			     "earlier backups",
			     b->output.shown);
	return b->is_half_restored || b->is_incomplete || json_object_size(b->damaged) ? -EUCLEAN
										       : 0;
}

static int back_up(struct backup *b, const char *file, const struct fsd_mountinfo *mount,
		   struct fsd_backed_up *out)
{
	int rv;

	b->is_half_restored = fsd_restore_is_unfinished(b->mountpoint, b->data);
	rv = spare_earlier_backup(b, file, has_content(file));
	if (rv)
		return rv;
	rv = fsd_output_open(&b->output, file, mount);
	if (!rv)
		rv = check_name(file);
	fsd_raise_descriptor_limit(); /* each database takes some */
	b->wanted_set = json_object();
	for (char **name = b->wanted; *name; name++)
		json_object_set_new_nocheck(b->wanted_set, *name, json_true());
	b->root_fd = rv ? rv : fsd_mount_root_open(mount);
	if (b->root_fd >= 0)
		open_copied(b);
	rv = b->root_fd < 0 ? b->root_fd : write_all(b);
	fsd_progress_clear(&b->progress);
	if (rv && b->root_fd >= 0 && fsd_mount_is_dead(mount))
		fsd_complain("the daemon of %s has ended, so there is no new backup, and %s is %s: "
			     "start the node again, and repeat the command",
			     mount->mountpoint, b->output.shown,
			     fsd_output_can_rewind(&b->output) ? "unchanged" : "incomplete");
	if (!rv)
		rv = spare_earlier_backup(b, file,
					  fsd_output_can_rewind(&b->output) && has_content(file));
	if (!rv && fsd_output_is_file(&b->output) && has_content(file) &&
	    !fsd_staleness_may_replace(&b->staleness, b->index, file))
		rv = -EEXIST;
	if (!rv)
		rv = fsd_output_commit(&b->output);
	if (!rv)
		rv = report_flaws(b);
	if (!rv)
		summarize(b, out);
	clear(b);
	if (b->root_fd >= 0)
		close(b->root_fd);
	json_decref(b->wanted_set);
	fsd_output_close(&b->output);
	return rv;
}

int fsd_backup(const struct fsd_backup_request *request, struct fsd_backed_up *out)
{
	struct backup b = {.mountpoint = request->mountpoint,
			   .mount = &request->mount,
			   .data = request->mount.source,
			   .is_via_copy = request->is_via_copy,
			   .wanted = request->wanted,
			   .rate = request->rate};

	fsd_progress_init(&b.progress, request->wants_progress);
	fsd_warn_of_hidden_xattrs(b.data);
	return back_up(&b, request->file, &request->mount, out);
}

/* The daemon hands over each page as newly committed as it is when its turn comes, and the Raft log from its last snapshot on
 * (feed.h). The pages go into a private data directory. Applying that log there brings every file to the last entry, and proves its
 * checksum (replay.h).
 */
#include "backup/node_copy.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/statvfs.h>
#include <sys/vfs.h>
#include <unistd.h>
#include "backup/backup.h"
#include "backup/point_in_time.h"
#include "backup/repairs.h"
#include "backup/replay.h"
#include "backup/tree/destination.h"
#include "backup/tree/holes.h"
#include "backup/tree/room.h"
#include "backup/tree/sink.h"
#include "base/identity.h"
#include "base/json.h"
#include "base/values.h"
#include "client/cli.h"
#include "client/client.h"
#include "feed.h"
#include "scope.h"
#include "whole.h"

#define SPARE_BYTES (64U << 20) /* for the Raft log of the copy */
#define SPARE_INODES 2048	/* more than a node reserves */
#define LOOK_MS 200 /* at the node's log, which may be compacted; that also keeps the connection */
#define PAUSE_US 20000
#define AGAIN_US 500000
#define REFUSALS_MS 30000
#define BACKLOG_PREFIX "backlog-"

/* The state of one attempt. */
struct transfer {
	struct fsd_node_copy *copy;
	int data_fd; /* the node's data directory */
	struct wrep_feed *feed;
	struct wrep_feed_base base;
	bool skips;	 /* the content of files that are not wanted */
	json_t *omitted; /* as in struct fsd_replay */
	int feed_error;	 /* the -errno of the connection, not of the copy */
	int entries_fd;	 /* the log so far: pieces, each after its size_t of bytes */
	uint64_t next;	 /* the first entry that it lacks */
	uint64_t begun_ms, looked_ms, read_bytes;
	bool has_awaited_repair, has_all_entries;
};

bool fsd_node_copy_is_wanted(const struct fsd_node_copy *copy, const char *path)
{
	const size_t folder = strlen(copy->mount->folder);

	if (strncmp(path, copy->mount->folder, folder) != 0)
		return false;
	for (char **name = copy->wanted; name && *name; name++)
		if (!strcmp(path + folder, *name) || fsd_is_side_of(path + folder, *name))
			return true;
	return !copy->wanted;
}

bool fsd_node_copy_is_regular(const struct fsd_node_copy *copy, const struct fsd_entry *e)
{
	return !copy->has_torn_database && fsd_file_is_torn(e->dir_fd, e->name);
}

/* ---- room ---------------------------------------------------------------------------------------- */

static uint64_t wanted_bytes(const struct fsd_node_copy *copy, const json_t *status)
{
	uint64_t bytes = copy->wanted ? 0 : fsd_number_at(status, "files.bytes");

	FSD_EACH(item, json_object_get(status, "databases")) {
		AUTO_FREE char *name = fsd_bytes_of(json_object_get(item, "name"));

		if (!copy->wanted || !name || fsd_node_copy_is_wanted(copy, name))
			bytes += fsd_number_at(item, "pages") * fsd_number_at(item, "page_size");
	}
	return bytes;
}

static int add_holes(void *bytes, struct fsd_entry *e)
{
	if (S_ISREG(e->st.st_mode) && e->st.st_nlink)
		*(uint64_t *)bytes +=
			((uint64_t)e->st.st_size - fsd_holes_stored_bytes(&e->st)) / e->st.st_nlink;
	return strcmp(e->path, FSD_STATE_DIR) ? 0 : FSD_WALK_SKIP;
}

static uint64_t needed_inodes(const struct fsd_node_copy *copy)
{
	return SPARE_INODES + 2 * copy->files; /* a second file may have the hashes */
}

static bool has_room(int dir_fd, uint64_t bytes, uint64_t inodes)
{
	struct statvfs fs;

	return dir_fd >= 0 && !fstatvfs(dir_fd, &fs) && !faccessat(dir_fd, ".", W_OK, 0) &&
	       !fsd_directory_is_in_a_mount(dir_fd) && (!fs.f_files || fs.f_favail >= inodes) &&
	       MIN((uint64_t)fs.f_bavail * fs.f_frsize,
		   fsd_room_spare_bytes(dir_fd, FSD_RESERVE_COMMITS)) >= bytes;
}

static bool is_in_memory(int dir_fd)
{
	struct statfs fs;

	return !fstatfs(dir_fd, &fs) && fs.f_type == TMPFS_MAGIC;
}

/* The room that a copy of `bytes` and the command's output need together on the file system of `dir_fd`. */
static uint64_t with_output(const struct fsd_node_copy *copy, int dir_fd, uint64_t bytes)
{
	struct stat dir, output;

	return !fstat(dir_fd, &dir) && !fstat(copy->spare_fd, &output) &&
			       dir.st_dev == output.st_dev
		       ? 2 * bytes
		       : bytes;
}

/* Opens the first directory that has room for `bytes`, and sets `*shown` to its name. -1: there is none.
 *
 * The data directory precedes the system's temporary one, because it may be on an encrypted disk. Other programs need that temporary
 * one, so the copy takes at most half of its room. Memory comes last, and only by the operator's choice.
 */
static int open_place(struct fsd_node_copy *copy, int data_fd, uint64_t bytes, const char **shown)
{
	const char *temporary = fsd_temporary_directory();
	const bool is_chosen = getenv("TMPDIR") && *getenv("TMPDIR");
	AUTO_CLOSE const int temporary_fd = open(temporary, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	AUTO_CLOSE const int state_fd = openat(data_fd, FSD_STATE_DIR, FSD_OPEN_DIRECTORY);
	const bool is_outside =
		temporary_fd >= 0 && !fsd_directory_is_within(temporary_fd, copy->mount->source);
	const bool is_disk = is_outside && !is_in_memory(temporary_fd);
	const struct {
		int fd;
		const char *shown;
		uint64_t bytes;
	} places[] = {
		{copy->prefers_spare ? copy->spare_fd : -1, "the destination", bytes},
		{is_disk && is_chosen ? temporary_fd : -1, temporary, bytes},
		{state_fd, copy->mount->source, with_output(copy, state_fd, bytes)},
		{is_disk ? temporary_fd : -1, temporary, 2 * bytes},
		{copy->spare_fd, "the destination", bytes},
		{is_outside && is_chosen ? temporary_fd : -1, temporary, bytes},
	};

	fsd_staging_sweep(temporary_fd, true);
	fsd_staging_sweep(state_fd, false);
	fsd_staging_sweep(copy->spare_fd, true);
	for (size_t i = 0; i < sizeof(places) / sizeof(places[0]); i++) {
		*shown = places[i].shown;
		copy->is_in_spare = places[i].fd == copy->spare_fd;
		if (has_room(places[i].fd, places[i].bytes + SPARE_BYTES, needed_inodes(copy)))
			return openat(places[i].fd, ".", FSD_OPEN_DIRECTORY);
	}
	return -1;
}

/* Begins copy->staging. 0, or -errno after an error message. */
static int begin_staging(struct fsd_node_copy *copy, int data_fd)
{
	uint64_t bytes = copy->bytes, hole_bytes = 0;
	const char *shown;
	int fd = open_place(copy, data_fd, bytes, &shown);

	if (fd < 0 && !copy->wanted) {
		fsd_walk(&(struct fsd_walk){add_holes, .ctx = &hole_bytes,
					    .root = copy->mount->source},
			 data_fd);
		bytes -= MIN(hole_bytes, copy->bytes);
		fd = open_place(copy, data_fd, bytes, &shown);
	}
	if (fd >= 0)
		return fsd_staging_begin_in(&copy->staging, fd, shown);
	fsd_complain("a temporary copy needs %" PRIu64 " MiB and %" PRIu64
		     " inodes: set TMPDIR to a "
		     "directory with that much room, beyond any reserve for commits",
		     (bytes + SPARE_BYTES) >> 20, needed_inodes(copy));
	return -ENOSPC;
}

/* ---- from the daemon ----------------------------------------------------------------------------- */

static int note_feed(struct transfer *t, int rv)
{
	if (rv < 0)
		t->feed_error = rv;
	return rv;
}

/* Saves the node's new entries. 0 or -errno. */
static int look(struct transfer *t, unsigned wait_ms)
{
	struct wrep_feed_log log;
	int rv;

	do {
		rv = note_feed(t, wrep_feed_log(t->feed, t->next, wait_ms, &log));
		if (rv)
			return rv;
		rv = log.bytes ? fsd_room_admit(t->entries_fd, log.bytes) : 0;
		if (!rv && log.bytes)
			rv = rlog_stream_write(t->entries_fd, &log.bytes, sizeof(log.bytes));
		if (!rv && log.bytes)
			rv = rlog_stream_write(t->entries_fd, log.entries, log.bytes);
		t->next = log.next;
	} while (!rv && !t->base.until && log.bytes && log.next <= log.committed);
	t->looked_ms = rlog_clock_ms();
	return rv;
}

static int look_if_due(struct transfer *t)
{
	return t->has_all_entries || rlog_clock_ms() - t->looked_ms < LOOK_MS ? 0 : look(t, 0);
}

/* Pauses while the daemon repairs the file that comes next. Returns -EINPROGRESS, or another -errno. */
static int await_repair(struct transfer *t)
{
	fsd_progress_clear(t->copy->progress);
	if (!t->has_awaited_repair)
		fsd_complain("waiting for the repair of a file");
	t->has_awaited_repair = true;
	usleep(PAUSE_US);
	const int rv = look_if_due(t);

	return rv ? rv : -EINPROGRESS;
}

static int keep_to_rate(struct transfer *t)
{
	const uint64_t rate = t->copy->rate;
	int rv = look_if_due(t);

	while (!rv && rate && rlog_clock_ms() < t->begun_ms + t->read_bytes * 1000 / rate) {
		usleep(PAUSE_US);
		rv = look_if_due(t);
	}
	return rv;
}

static ssize_t read_item(struct fsd_entry *e, const void **bytes)
{
	struct transfer *t = e->source;
	size_t len = 0;
	int rv = keep_to_rate(t);

	for (bool is_due = !rv; is_due; is_due = rv == -EINPROGRESS) {
		rv = wrep_feed_read(t->feed, bytes, &len);
		rv = rv == -EINPROGRESS ? await_repair(t) : note_feed(t, rv);
	}
	t->read_bytes += len;
	fsd_progress_show(t->copy->progress, t->read_bytes);
	return rv ? rv : (ssize_t)len;
}

static int store(const struct transfer *t, struct fsd_entry *e)
{
	struct fsd_sink to = {0};
	AUTO_CLOSE const int dir_fd = fsd_sink_find(&to, t->copy->staging.fd, e->path, false);

	e->st.st_atim = e->st.st_mtim;
	return dir_fd < 0 ? dir_fd : fsd_sink_store(&to, e);
}

/* Copies a file of the node's FSD_STATE_DIR if it is a backlog. One that has just been removed is no longer needed. */
static int store_backlog(void *transfer, const char *name)
{
	const struct transfer *t = transfer;
	char path[PATH_MAX];
	struct fsd_entry e = {.path = path, .read = fsd_entry_read_fd};

	if (strncmp(name, BACKLOG_PREFIX, strlen(BACKLOG_PREFIX)) != 0)
		return 0;
	snprintf(path, sizeof(path), FSD_STATE_DIR "/%s", name);
	AUTO_CLOSE const int fd = e.fd = fsd_name_open_file(t->data_fd, path, &e.st);

	return fd >= 0 ? store(t, &e) : fd == -ESTALE ? 0 : fd;
}

static int store_item(struct transfer *t, const struct wrep_feed_item *item)
{
	return store(t, &(struct fsd_entry){item->path, item->st, .read = read_item, .source = t});
}

static int store_items(struct transfer *t)
{
	struct wrep_feed_item item;
	int rv;

	do {
		rv = wrep_feed_next(t->feed, &item);
		rv = rv == -EINPROGRESS ? await_repair(t) : note_feed(t, rv);
		if (rv <= 0)
			continue;
		rv = store_item(t, &item);
		rv = rv ? rv : 1;
	} while (rv > 0 || rv == -EINPROGRESS);
	return rv;
}

static bool is_skipped(void *node_copy, const char *path)
{
	const struct fsd_node_copy *copy = node_copy;
	const char *folder = copy->mount->folder;

	if (fsd_node_copy_is_wanted(copy, path) || !strcmp(path, FSD_RESTORE_MARKER))
		return false;
	if (strncmp(path, folder, strlen(folder)) != 0)
		return !fsd_leads_to(path, folder);
	path += strlen(folder);
	for (char **name = copy->wanted; *name; name++)
		if (fsd_leads_to(path, *name) || fsd_is_side_of(*name, path))
			return false;
	return true;
}

/* Was nothing ever written to the mount? Then the node has no snapshot to give. */
static bool is_empty(struct transfer *t)
{
	struct wrep_feed_log log;

	return !wrep_feed_log(t->feed, 1, 0, &log) && !log.bytes && log.next > log.committed;
}

/* Gets the files, and the entries that complete them. 0 or -errno. */
static int receive(struct transfer *t)
{
	AUTO_CLOSE const int state_fd = openat(t->data_fd, FSD_STATE_DIR, FSD_OPEN_DIRECTORY);
	char errmsg[FSD_ERRMSG_SIZE];
	struct fsd_identity identity = {0};
	struct wrep_feed_item manifest;
	int rv = fsd_identity_read(state_fd, &identity, errmsg);

	wrep_feed_for_copy(t->feed, t->skips ? is_skipped : NULL, t->copy);
	if (!rv)
		rv = note_feed(t, wrep_feed_begin(t->feed, identity.cluster, &t->base));
	t->next = t->base.index + 1;
	t->begun_ms = rlog_clock_ms();
	if (!rv)
		rv = fsd_each_name(state_fd, store_backlog, t);
	if (!rv)
		rv = store_items(t);
	for (bool waits = false; !rv && (!waits || t->next <= t->base.until); waits = true)
		rv = look(t, waits ? LOOK_MS : 0);
	t->has_all_entries = true;
	if (!rv && (rv = wrep_feed_narrow(t->feed, &manifest)) > 0)
		rv = store_item(t, &manifest);
	if (t->skips || t->base.omitted_count)
		t->omitted = json_object();
	return rv;
}

/* ---- the moment ---------------------------------------------------------------------------------- */

static int add_entries(void *transfer, struct rlog_composing *log)
{
	const struct transfer *t = transfer;
	uint64_t offset = 0;
	size_t bytes;
	ssize_t got;
	int rv = 0;

	while (!rv && (got = rlog_read_some(t->entries_fd, &bytes, sizeof(bytes), offset))) {
		AUTO_FREE uint8_t *piece = got < 0 ? NULL : malloc(bytes);
		struct rlog_kept entry;
		size_t at = 0;

		if (!piece)
			return got < 0 ? (int)got : -ENOMEM;
		rv = fsd_room_admit(t->entries_fd, bytes);
		if (!rv)
			rv = rlog_read_exact(t->entries_fd, piece, bytes, offset + sizeof(bytes));
		while (!rv && (rv = wrep_feed_entry(piece, bytes, &at, &entry)) > 0)
			rv = rlog_compose_add(log, &entry);
		offset += sizeof(bytes) + bytes;
	}
	return rv ? rv : ftruncate(t->entries_fd, 0) ? -errno : 0;
}

/* Gives a directory its time from the data directory, because the Raft log has none for it. */
static int take_directory_time(void *transfer, struct fsd_entry *e)
{
	const struct transfer *t = transfer;
	struct stat st;

	if (S_ISDIR(e->st.st_mode) && !fstatat(t->data_fd, e->path, &st, AT_SYMLINK_NOFOLLOW) &&
	    S_ISDIR(st.st_mode) &&
	    utimensat(e->dir_fd, e->name, (struct timespec[]){st.st_atim, st.st_mtim}, 0))
		return -errno;
	return 0;
}

/* Applies the entries to the files. 0, or -errno after an error message. */
static int apply(struct transfer *t)
{
	struct fsd_node_copy *copy = t->copy;
	struct fsd_replay replay = {.staging = &copy->staging,
				    .first = t->base.index,
				    .term = t->base.term,
				    .last = t->next - 1,
				    .add_entries = add_entries,
				    .ctx = t,
				    .progress = copy->progress,
				    .omitted = t->omitted,
				    .is_quiet = t->skips};
	const int rv = fsd_replay(&replay);
	struct stat marker;

	copy->index = replay.last;
	copy->has_torn_database = replay.has_torn_database;
	/* Under `run`, only the marker shows it. */
	copy->is_half_restored =
		replay.restore_began_s ||
		(!fstatat(copy->staging.fd, FSD_RESTORE_MARKER, &marker, AT_SYMLINK_NOFOLLOW) &&
		 marker.st_size);
	return rv ? rv
		  : fsd_walk(&(struct fsd_walk){take_directory_time, .ctx = t,
						.root = "the temporary copy", .is_brief = true},
			     copy->staging.fd);
}

/* Fills the empty staging directory. Returns 0; -errno with t->feed_error, and without a message; or -errno after an error message. */
static int fill(struct transfer *t)
{
	struct fsd_node_copy *copy = t->copy;
	const int root_fd = copy->staging.fd;
	AUTO_CLOSE int entries_fd = -1;
	int rv = 0;

	copy->taken = time(NULL);
	if (is_empty(t))
		return 0;
	fsd_progress_begin(copy->progress, "copying", copy->bytes, NULL);
	if (!mkdirat(root_fd, FSD_STATE_DIR, 0700))
		entries_fd = openat(root_fd, FSD_STATE_DIR "/entries",
				    O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	t->entries_fd = entries_fd;
	rv = entries_fd < 0 ? -errno : receive(t);
	copy->taken = time(NULL);
	if (rv && !t->feed_error)
		fsd_complain("cannot write a temporary copy: %s: set TMPDIR to another directory",
			     strerror(-rv));
	if (rv)
		return rv;
	wrep_feed_free(TAKE_POINTER(t->feed)); /* the node may compact its log again */
	return apply(t);
}

/* Does the copy lack a wanted file that was skipped under another name? */
static bool has_skipped_wanted(const struct transfer *t)
{
	const char *path;
	json_t *unused;

	json_object_foreach(t->omitted, path, unused)
	{
		if (t->skips && fsd_node_copy_is_wanted(t->copy, path))
			return true;
	}
	return false;
}

/* Names the wanted files that the copy lacks, and puts them into copy->damaged. The mount tells why. */
static void report_damaged(const struct transfer *t)
{
	const struct fsd_mountinfo *mount = t->copy->mount;
	struct fsd_repairs repairs = {.data = mount->source};
	AUTO_CLOSE int root_fd = -1;
	const char *path;
	json_t *unused;

	t->copy->damaged = json_object();
	json_object_foreach(t->omitted, path, unused)
	{
		if (!fsd_node_copy_is_wanted(t->copy, path))
			continue;
		const char *name = path + strlen(mount->folder);

		fsd_progress_clear(t->copy->progress);
		if (root_fd < 0)
			root_fd = fsd_mount_root_open(mount);
		const char *why = fsd_repairs_await(&repairs, root_fd, name, path);

		fsd_complain("%s is damaged, and %s", name,
			     why ? why : "its repair came too late: repeat the command");
		if (json_object_set_new_nocheck(t->copy->damaged, name, json_true()))
			abort(); /* the copy must not pass for whole */
	}
	fsd_repairs_clear(&repairs);
}

/* Makes one attempt. Returns 0; -EAGAIN, if `may_repeat`; -ENODATA, if `skips`: repeat it without; or -errno after an error message. */
static int attempt(struct fsd_node_copy *copy, int data_fd, bool skips, bool may_repeat)
{
	struct transfer t = {.copy = copy, .data_fd = data_fd, .skips = skips};
	int rv = begin_staging(copy, data_fd), fd;

	if (rv)
		return rv;
	fd = note_feed(&t, fsd_client_feed(copy->mount->source));
	t.feed = fd < 0 ? NULL : wrep_feed_new(fd);
	rv = t.feed ? fill(&t) : note_feed(&t, fd < 0 ? fd : -ENOMEM);
	if (t.feed_error && t.feed && may_repeat) {
		rv = -EAGAIN;
	} else if (t.feed_error) {
		fsd_complain(
			"cannot copy the files from the daemon: %s: use another node; 'dqlitefs export' into a new directory rescues what the mount shows",
			t.feed && *wrep_feed_refusal(t.feed) ? wrep_feed_refusal(t.feed)
							     : strerror(-t.feed_error));
		rv = -EIO;
	} else if (rv) {
		rv = -EIO;
	} else if (has_skipped_wanted(&t)) {
		rv = -ENODATA;
	} else {
		report_damaged(&t);
	}
	wrep_feed_free(t.feed);
	json_decref(t.omitted);
	if (rv)
		fsd_staging_end(&copy->staging, false);
	return rv;
}

int fsd_node_copy_make(struct fsd_node_copy *copy)
{
	const struct fsd_mountinfo *mount = copy->mount;
	json_auto_t *status =
		fsd_client_call(mount->source, json_pack("{s:s}", "command", "status"));
	AUTO_CLOSE const int data_fd = open(mount->source, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	char top[PATH_MAX + 1];
	bool skips = copy->wanted;
	uint64_t until_ms = UINT64_MAX;
	int rv;

	if (!status)
		return -EIO;
	fsd_raise_descriptor_limit(); /* a skipped file may take one while the log is applied */
	fsd_owners_of_status(status, &copy->owners);
	copy->bytes = wanted_bytes(copy, status);
	if (!copy->wanted)
		copy->files = fsd_number_at(status, "files.count") +
			      json_array_size(json_object_get(status, "databases"));
	/* The node refuses while it catches up, renames a database, or serves too many others. */
	do {
		rv = attempt(copy, data_fd, skips, !copy->is_stale && rlog_clock_ms() < until_ms);
		skips &= rv != -ENODATA;
		until_ms = MIN(until_ms, rlog_clock_ms() + REFUSALS_MS);
		if (rv == -EAGAIN)
			usleep(AGAIN_US);
	} while (rv == -EAGAIN || rv == -ENODATA);
	if (rv)
		return rv;
	snprintf(top, sizeof(top), "%s.", mount->folder);
	copy->fd = fsd_sink_find(&(struct fsd_sink){0}, copy->staging.fd, top, false);
	if (copy->fd >= 0)
		return 0;
	fsd_complain("cannot read the folder %s of the mount: %s", mount->folder,
		     strerror(-copy->fd));
	fsd_node_copy_end(copy);
	return -EIO;
}

void fsd_node_copy_end(struct fsd_node_copy *copy)
{
	if (copy->fd >= 0)
		close(copy->fd);
	json_decref(TAKE_POINTER(copy->damaged));
	fsd_staging_end(&copy->staging, false);
}

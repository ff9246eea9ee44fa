/* See store.h. The request's thread works in rounds: one for each level of new directories, one for the files, and one for the
 * times. Each starts its items together, and waits until walrepl has ended the last. Another thread then announces them. */
#include "daemon/store.h"

#include <poll.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include "base/file_time.h"
#include "base/json.h"
#include "base/log.h"
#include "base/owners.h"
#include "base/stop.h"
#include "base/values.h"
#include "core/inode.h"
#include "core/name_cache.h"
#include "core/waiters.h"
#include "mount/clone.h"
#include "mount/place.h"
#include "mount/session.h"
#include "ops/announce.h"
#include "peer_disks.h"
#include "plug.h"
#include "publish.h"
#include "scope.h"
#include "watched.h"
#include "whole.h"

#define SILENCE_MS 5000 /* of a command that has announced files */
/* Each file takes a descriptor until it is synced, and applications must not run out of them. */
#define DESCRIPTORS_MIN (8L * FSD_STORE_FILES_MAX)
#define UNSYNCED_MAX MIN(sysconf(_SC_OPEN_MAX) / 4, 32768L)
#define UNSYNCED_LOOK_US 2000

struct file {
	struct wrep_op op; /* first */
	struct batch *batch;
	const char *path, *content;
	struct stat st;
	uint64_t dir_id;       /* of the directory that it changes; these two once it has begun */
	fuse_ino_t dir_number; /* 0 before */
	bool is_stored, is_announced;
};

struct batch {
	_Atomic unsigned
		references; /* the request, the announcer, and each file that is under way */
	_Atomic unsigned unfinished;
	sem_t finished;
	int top_fd; /* of the clone, or -errno */
	unsigned count;
	struct file files[FSD_STORE_ITEMS_MAX];
	char bytes[];
};

static void unref(struct batch *b)
{
	if (atomic_fetch_sub(&b->references, 1) != 1)
		return;
	if (b->top_fd >= 0)
		close(b->top_fd);
	sem_destroy(&b->finished);
	free(b);
}

static int wait_for_command(void *arg, int fd, short events)
{
	return poll(&(struct pollfd){fd, events, 0}, 1, SILENCE_MS) ? 0 : -ETIMEDOUT;
}

const struct rlog_waiter fsd_store_waiter = {.wait = wait_for_command};

/* Fills the batch's files from its `size` bytes. False: those are no list of files. */
static bool decode(struct batch *b, size_t size)
{
	const char *at = b->bytes, *end = at + size;
	struct fsd_store_header h;

	while ((size_t)(end - at) > sizeof h && b->count < FSD_STORE_ITEMS_MAX) {
		const char *path = at + sizeof h, *nul = memchr(path, 0, (size_t)(end - path));

		memcpy(&h, at, sizeof h);
		if (!nul || nul - path > WREP_PATH_MAX || h.content_bytes >= (size_t)(end - nul) ||
		    (uint64_t)h.mtime_ns >= RLOG_NS_PER_S)
			return false;
		const struct timespec mtime = {h.mtime_s, h.mtime_ns};

		b->files[b->count++] = (struct file){.batch = b,
						     .path = path,
						     .content = nul + 1,
						     .st = {.st_mode = h.mode,
							    .st_uid = h.uid,
							    .st_gid = h.gid,
							    .st_size = h.content_bytes,
							    .st_mtim = fsd_file_time_clamp(mtime)}};
		at = nul + 1 + h.content_bytes;
	}
	return b->count && at == end;
}

static void ended(struct wrep_op *op, int result)
{
	struct file *f = (struct file *)op;
	struct batch *b = f->batch;

	f->is_stored = !result;
	fsd_name_cache_resume(f->dir_id);
	if (atomic_fetch_sub(&b->unfinished, 1) == 1)
		sem_post(&b->finished);
	unref(b);
}

/* Finds the directory that the item changes. False: there is none yet. */
static bool find_directory(struct fsd *fs, struct file *f)
{
	const char *end = strrchr(f->path, f->st.st_mode == FSD_STORE_TIME ? '\0' : '/');
	char path[WREP_PATH_MAX + 1];
	struct wrep_dir *dir = NULL;

	(void)snprintf(path, sizeof path, "%.*s", end ? (int)(end - f->path) : 0, f->path);
	if (fsd_is_hidden(FUSE_ROOT_ID, f->path) || (end && wrep_dir_lookup(fs->wrep, path, &dir)))
		return false;
	f->dir_id = wrep_dir_id(dir);
	f->dir_number = dir ? fsd_inode_number_of_dir(fs, dir) : FUSE_ROOT_ID;
	wrep_dir_unref(dir);
	return true;
}

static int set_time(struct fsd *fs, struct file *f)
{
	const struct wrep_attr times = {.valid = WREP_ATTR_TIMES,
					.atime.tv_nsec = UTIME_OMIT,
					.mtime = f->st.st_mtim};
	struct wrep_dir *dir;
	int rv = wrep_dir_lookup(fs->wrep, f->path, &dir);

	if (!rv)
		rv = wrep_dir_setattr(dir, &times, &f->op);
	wrep_dir_unref(dir);
	return rv;
}

/* Begins to store the file. Returns WREP_PENDING or -errno. */
static int start(struct fsd *fs, struct file *f)
{
	const struct wrep_whole_file whole = {f->path, f->dir_id, &f->st, f->content};
	int rv;

	f->op.done = ended;
	fsd_owners_to_cluster(&fsd_node_owners, &f->st);
	wrep_paths_hold(fs->wrep);
	rv = f->st.st_mode == FSD_STORE_TIME ? set_time(fs, f)
					     : wrep_publish(fs->wrep, &whole, &f->op);
	wrep_paths_let_go(fs->wrep);
	return rv;
}

/* Waits for the batch. False: the daemon stops. Files that wait for space end only with walrepl, which stops after this. */
static bool await(struct fsd *fs, struct batch *b)
{
	struct timespec until;
	int rv;

	do {
		clock_gettime(CLOCK_REALTIME, &until);
		until.tv_sec++;
		rv = sem_timedwait(&b->finished, &until);
	} while (rv && !fsd_stop_is_asked(fs->stop));
	return !rv;
}

/* Stores the remaining items of one type whose directories exist. Returns how many it has tried, or -1 if the daemon stops. */
static int store_round(struct fsd *fs, struct batch *b, mode_t type)
{
	struct file *due[FSD_STORE_ITEMS_MAX];
	bool is_forgotten = true;
	unsigned count = 0;

	for (struct file *f = b->files; f < b->files + b->count && is_forgotten; f++) {
		if ((f->st.st_mode & S_IFMT) != type || f->dir_number || !find_directory(fs, f))
			continue;
		due[count++] = f;
		is_forgotten = fsd_name_cache_suspend(f->dir_id);
	}
	if (!count)
		return 0;
	b->references += count;
	b->unfinished = count;
	rlog_plug_many(count);
	for (unsigned i = 0; i < count; i++) {
		const int rv = is_forgotten ? start(fs, due[i]) : -ETIMEDOUT;

		if (rv != WREP_PENDING)
			ended(&due[i]->op, rv);
	}
	rlog_unplug(wrep_log(fs->wrep));
	return await(fs, b) ? (int)count : -1;
}

/* False: the daemon stops. */
static bool store_all(struct fsd *fs, struct batch *b)
{
	while (wrep_unsynced_count(fs->wrep) > UNSYNCED_MAX && !fsd_stop_is_asked(fs->stop))
		usleep(UNSYNCED_LOOK_US);
	for (int tried; (tried = store_round(fs, b, S_IFDIR));) {
		if (tried < 0)
			return false;
		for (const struct file *f = b->files; f < b->files + b->count; f++)
			if (f->dir_number && !f->is_stored)
				return true;
	}
	return store_round(fs, b, S_IFREG) >= 0 && store_round(fs, b, FSD_STORE_TIME) >= 0;
}

/* Makes the kernel forget the times that were set, and chooses the names to announce. Nobody watches a directory that the
 * kernel does not know, and whoever comes later finds the names there. */
static void tell_kernel(struct fsd *fs, struct batch *b)
{
	for (struct file *f = b->files; f < b->files + b->count; f++) {
		struct fsd_inode *dir = fsd_inode_find(fs, f->dir_number);

		if (f->st.st_mode != FSD_STORE_TIME)
			f->is_announced = f->is_stored && (dir || f->dir_number == FUSE_ROOT_ID);
		else if (dir)
			fsd_session_invalidate(fs->session, dir->id, FSD_ATTRIBUTES_ONLY, 0);
		if (dir)
			fsd_inode_unref(fs, dir);
	}
}

static void report_unannounced(int error)
{
	static struct fsd_log_limit limit;

	fsd_log_limited(&limit, 'W', "inotify may miss restored or imported files error=\"%s\"",
			strerror(-error));
}

static void *announcer_main(void *batch)
{
	struct fsd_new_name names[FSD_STORE_ITEMS_MAX];
	struct batch *b = batch;
	unsigned count = 0;
	int rv;

	prctl(PR_SET_NAME, "fsd-announce");
	for (const struct file *f = b->files; f < b->files + b->count; f++)
		if (f->is_announced)
			names[count++] = (struct fsd_new_name){f->path, S_ISDIR(f->st.st_mode)};
	rv = fsd_announce(b->top_fd, names, count);
	if (rv)
		report_unannounced(rv);
	close(TAKE_FD(b->top_fd));
	sem_post(&b->finished);
	unref(b);
	return NULL;
}

/* Announces the stored files in another thread, because a request that ends only with walrepl may hold a directory's lock. */
static bool announce_all(struct fsd *fs, struct batch *b)
{
	pthread_t thread;
	int rv;

	tell_kernel(fs, b);
	b->top_fd = fsd_clone_dir(fs->clone);
	b->references++;
	rv = b->top_fd < 0 ? b->top_fd : -pthread_create(&thread, NULL, announcer_main, b);
	if (rv) {
		b->references--;
		report_unannounced(rv);
		return true;
	}
	pthread_detach(thread);
	return await(fs, b);
}

json_int_t fsd_store_user_namespace(void)
{
	struct stat st;

	return stat("/proc/self/ns/user", &st) ? 0 : (json_int_t)st.st_ino;
}

bool fsd_store_admits(struct fsd *fs, const json_t *request)
{
	const json_int_t users = json_integer_value(json_object_get(request, "user_namespace"));

	return fsd_number_at(request, "bytes") <= FSD_STORE_BYTES_MAX &&
	       fsd_number_at(request, "device") == fsd_place_device(fs->place) && users &&
	       users == fsd_store_user_namespace();
}

static json_t *store(struct fsd *fs, const json_t *request, int fd)
{
	const uint64_t size = fsd_number_at(request, "bytes");
	json_t *stored = NULL;
	struct batch *b;

	if (!fsd_store_admits(fs, request) || sysconf(_SC_OPEN_MAX) < DESCRIPTORS_MIN ||
	    fsd_waiters_are_barred)
		return json_pack("{s:s}", "error", "write these files through the mount");
	b = calloc(1, sizeof *b + size);
	if (!b)
		return NULL;
	b->references = 1;
	b->top_fd = -EBADF;
	sem_init(&b->finished, 0, 0);
	if (!rlog_send_whole(fd, "{}", 2, &fsd_store_waiter) &&
	    !rlog_receive_whole(fd, b->bytes, size, &fsd_store_waiter) && decode(b, size) &&
	    store_all(fs, b) && announce_all(fs, b))
		stored = json_array();
	for (unsigned i = 0; stored && i < b->count; i++)
		json_array_append_new(stored, json_boolean(b->files[i].is_stored));
	unref(b);
	return stored ? json_pack("{s:o}", "stored", stored)
		      : json_pack("{s:s}", "error",
				  "not a list of files, or the daemon is stopping");
}

json_t *fsd_store_answer(struct fsd *fs, const json_t *request, int fd)
{
	json_t *answer;

	fsd_waiters++;
	answer = store(fs, request, fd);
	fsd_waiters--;
	return answer;
}

json_t *fsd_store_answer_room(struct fsd *fs, const json_t *request)
{
	return json_pack("{s:i}", "refusal",
			 -wrep_admits_room(fs->wrep, fsd_number_at(request, "bytes"),
					   fsd_number_at(request, "file_bytes")));
}

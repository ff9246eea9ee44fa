/* See store.h. The request's thread starts all files, and waits until walrepl has ended the last.
 * Another thread then announces them. */
#include "daemon/store.h"

#include <poll.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include "core/inode.h"
#include "core/name_cache.h"
#include "mount/clone.h"
#include "mount/place.h"
#include "node/file_time.h"
#include "node/json.h"
#include "node/log.h"
#include "node/owners.h"
#include "node/stop.h"
#include "node/values.h"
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

struct file {
	struct wrep_op op; /* first */
	struct batch *batch;
	const char *path, *content;
	struct stat st;
	uint64_t dir_id;
	bool suspends_cache, is_stored;
};

struct batch {
	_Atomic unsigned
		references; /* the request, the announcer, and each file that is under way */
	_Atomic unsigned unfinished;
	sem_t finished;
	int top_fd; /* of the clone, or -errno */
	unsigned count;
	struct file files[FSD_STORE_FILES_MAX];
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

/* Fills the batch's files from its `size` bytes. False: those are no list of files. */
static bool decode(struct batch *b, size_t size)
{
	const char *at = b->bytes, *end = at + size;
	struct fsd_store_header h;

	while ((size_t)(end - at) > sizeof h && b->count < FSD_STORE_FILES_MAX) {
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
	if (f->suspends_cache)
		fsd_name_cache_resume(f->dir_id);
	if (atomic_fetch_sub(&b->unfinished, 1) == 1)
		sem_post(&b->finished);
	unref(b);
}

/* Finds the file's directory, and suspends its name cache. 0 or -errno; -ETIMEDOUT if the kernel has not forgotten it. */
static int prepare_directory(struct fsd *fs, struct file *f)
{
	const char *slash = strrchr(f->path, '/');
	char above[WREP_PATH_MAX + 1];
	struct wrep_dir *dir = NULL;

	(void)snprintf(above, sizeof above, "%.*s", slash ? (int)(slash - f->path) : 0, f->path);
	if (fsd_is_hidden(FUSE_ROOT_ID, f->path) ||
	    (slash && wrep_dir_lookup(fs->wrep, above, &dir)))
		return -ENOENT;
	f->dir_id = wrep_dir_id(dir);
	wrep_dir_unref(dir);
	f->suspends_cache = true;
	return fsd_name_cache_suspend(f->dir_id) ? 0 : -ETIMEDOUT;
}

/* Begins to store the file. Returns WREP_PENDING or -errno. */
static int start(struct fsd *fs, struct file *f)
{
	int rv;

	f->op.done = ended;
	fsd_owners_to_cluster(&fsd_node_owners, &f->st);
	wrep_paths_hold(fs->wrep);
	rv = wrep_publish(fs->wrep,
			  &(struct wrep_whole_file){f->path, f->dir_id, &f->st, f->content},
			  &f->op);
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

static bool store_all(struct fsd *fs, struct batch *b)
{
	int errors[FSD_STORE_FILES_MAX] = {0};

	b->references += b->count;
	b->unfinished = b->count;
	for (unsigned i = 0; i < b->count; i++)
		errors[i] = i && errors[i - 1] == -ETIMEDOUT ? -ETIMEDOUT
							     : prepare_directory(fs, &b->files[i]);
	rlog_plug_many(b->count);
	for (unsigned i = 0; i < b->count; i++) {
		const int rv = errors[i] ? errors[i] : start(fs, &b->files[i]);

		if (rv != WREP_PENDING)
			ended(&b->files[i].op, rv);
	}
	rlog_unplug(wrep_log(fs->wrep));
	return await(fs, b);
}

static void report_unannounced(int error)
{
	static struct fsd_log_limit limit;

	fsd_log_limited(&limit, 'W', "inotify may miss restored or imported files error=\"%s\"",
			strerror(-error));
}

static void *announcer_main(void *batch)
{
	const char *paths[FSD_STORE_FILES_MAX];
	struct batch *b = batch;
	unsigned count = 0;
	int rv;

	prctl(PR_SET_NAME, "fsd-announce");
	for (unsigned i = 0; i < b->count; i++)
		if (b->files[i].is_stored)
			paths[count++] = b->files[i].path;
	rv = fsd_announce(b->top_fd, paths, count);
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

json_t *fsd_store_answer(struct fsd *fs, const json_t *request, int fd)
{
	const struct rlog_waiter waiter = {.wait = wait_for_command};
	const uint64_t size = fsd_number_at(request, "bytes");
	const uint64_t device = fsd_number_at(request, "device");
	const json_int_t users = json_integer_value(json_object_get(request, "user_namespace"));
	json_t *stored = NULL;
	struct batch *b;

	if (size > FSD_STORE_BYTES_MAX || device != fsd_place_device(fs->place) || !users ||
	    users != fsd_store_user_namespace() || sysconf(_SC_OPEN_MAX) < DESCRIPTORS_MIN)
		return json_pack("{s:s}", "error", "write these files through the mount");
	b = calloc(1, sizeof *b + size);
	if (!b)
		return NULL;
	b->references = 1;
	b->top_fd = -EBADF;
	sem_init(&b->finished, 0, 0);
	if (!rlog_send_whole(fd, "{}", 2, &waiter) &&
	    !rlog_receive_whole(fd, b->bytes, size, &waiter) && decode(b, size) &&
	    store_all(fs, b) && announce_all(fs, b))
		stored = json_array();
	for (unsigned i = 0; stored && i < b->count; i++)
		json_array_append_new(stored, json_boolean(b->files[i].is_stored));
	unref(b);
	return stored ? json_pack("{s:o}", "stored", stored)
		      : json_pack("{s:s}", "error",
				  "not a list of files, or the daemon is stopping");
}

json_t *fsd_store_answer_room(struct fsd *fs, const json_t *request)
{
	return json_pack("{s:i}", "refusal",
			 -wrep_admits_room(fs->wrep, fsd_number_at(request, "bytes"),
					   fsd_number_at(request, "file_bytes")));
}

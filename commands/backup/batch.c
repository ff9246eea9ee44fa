/* See batch.h. A list holds the files in the form in which the daemon gets them. The command fills one while the daemon
 * stores the other. */
#include "backup/batch.h"

#include <assert.h>
#include <fcntl.h>
#include <string.h>
#include <sys/statvfs.h>
#include "backup/point_in_time.h"
#include "client/client.h"
#include "copies.h"
#include "daemon/store.h"
#include "scope.h"
#include "whole.h"

#define FILE_BYTES_MAX (256 << 10) /* a larger file gains little from sharing a disk write */
#define TOP_INODE 1		   /* a bind mount of a subdirectory has another */

struct file {
	struct fsd_entry entry;
	const char *content;
	bool is_read;
};

struct list {
	unsigned count, regular_count;
	size_t size;
	struct file files[FSD_STORE_ITEMS_MAX];
	char bytes[FSD_STORE_BYTES_MAX];
};

struct fsd_batch {
	const struct fsd_mountinfo *mount;
	fsd_batch_fn *finish;
	void *ctx;
	const char *below;
	int fd; /* on which the answer about `sent` comes; or -1 */
	struct list *open, *sent, lists[2];
};

/* Does the mount, whose top is `root_fd`, show the daemon's own paths and owners? */
static bool suits(const struct fsd_mountinfo *mount, int root_fd)
{
	struct stat st;

	return !fstat(root_fd, &st) && st.st_ino == TOP_INODE && !mount->is_idmapped;
}

static json_t *store_request(const struct fsd_mountinfo *mount, size_t size)
{
	return json_pack("{s:s, s:i, s:i, s:I}", "command", "store", "device", (int)mount->device,
			 "bytes", (int)size, "user_namespace", fsd_store_user_namespace());
}

struct fsd_batch *fsd_batch_new(const struct fsd_mountinfo *mount, int root_fd,
				fsd_batch_fn *finish, void *ctx)
{
	struct fsd_batch *b;
	struct statvfs fs;

	fsd_raise_descriptor_limit(); /* each entry keeps its directory open */
	if (sysconf(_SC_OPEN_MAX) < 4L * FSD_STORE_ITEMS_MAX || !suits(mount, root_fd) ||
	    fstatvfs(root_fd, &fs) || (fs.f_flag & ST_RDONLY))
		return NULL;
	b = calloc(1, sizeof(*b));
	if (!b)
		return NULL;
	b->mount = mount;
	b->finish = finish;
	b->ctx = ctx;
	b->below = "";
	b->fd = -1;
	b->open = &b->lists[0];
	b->sent = &b->lists[1];
	return b;
}

static void clear(struct list *l)
{
	for (unsigned i = 0; i < l->count; i++)
		if (l->files[i].entry.dir_fd >= 0)
			close(l->files[i].entry.dir_fd);
	l->size = l->count = l->regular_count = 0;
}

void fsd_batch_free(struct fsd_batch *b)
{
	if (!b)
		return;
	json_decref(fsd_client_collect(b->fd)); /* nothing is written after a command's end */
	clear(b->sent);
	clear(b->open);
	free(b);
}

void fsd_batch_store_below(struct fsd_batch *b, const char *below)
{
	if (b)
		b->below = below;
}

static int any_xattr(void *ctx, const char *name, const void *value, size_t size)
{
	return 1;
}

bool fsd_batch_takes(const struct fsd_batch *b, const struct fsd_entry *e)
{
	const bool is_small =
		S_ISREG(e->st.st_mode) && e->st.st_size <= FILE_BYTES_MAX && e->st.st_nlink <= 1;
	size_t length;

	return b && (is_small || S_ISDIR(e->st.st_mode)) &&
	       !wrep_is_side_file(basename(e->path), &length) &&
	       !fsd_entry_each_xattr(e, any_xattr, NULL);
}

static ssize_t read_file(struct fsd_entry *e, const void **bytes)
{
	struct file *f = e->source;
	const bool was_read = f->is_read;

	f->is_read = true;
	*bytes = f->content;
	return was_read ? 0 : e->st.st_size;
}

static int read_content(struct fsd_entry *e, char *to)
{
	off_t left = e->st.st_size;
	const void *bytes;
	ssize_t len;

	while ((len = e->read(e, &bytes)) > 0 && len <= left) {
		to = mempcpy(to, bytes, (size_t)len);
		left -= len;
	}
	if (len < 0)
		return (int)len;
	return len || left ? -ESTALE : 0;
}

/* Waits for the daemon, and finishes the files that were sent. Returns 0 or FSD_WALK_STOP. */
static int finish_sent(struct fsd_batch *b)
{
	json_auto_t *answer = fsd_client_collect(TAKE_FD(b->fd));
	const json_t *stored = json_object_get(answer, "stored");
	const char *late = ""; /* the last path that was left to `finish` */
	int rv = 0;

	if (json_array_size(stored) != b->sent->count)
		stored = NULL;
	for (unsigned i = 0; i < b->sent->count && !rv; i++) {
		struct fsd_entry *e = &b->sent->files[i].entry;
		const bool is_stored = json_is_true(json_array_get(stored, i));

		if (!is_stored)
			late = e->path;
		/* A late entry has changed the time of its directory again. */
		rv = b->finish(b->ctx, e, is_stored && !fsd_leads_to(e->path, late));
	}
	assert(!rv || rv == FSD_WALK_STOP);
	clear(b->sent);
	return rv;
}

/* Sends the open list, once the previous one is finished. Returns 0 or FSD_WALK_STOP. */
static int send_open(struct fsd_batch *b)
{
	struct list *l = b->open;

	if (finish_sent(b))
		return FSD_WALK_STOP;
	b->open = b->sent;
	b->sent = l;
	if (l->count > 1) /* a single file shares nothing */
		b->fd = fsd_client_upload(b->mount->source, store_request(b->mount, l->size),
					  l->bytes, l->size);
	return 0;
}

int fsd_batch_add(struct fsd_batch *b, struct fsd_entry *e)
{
	const bool is_regular = S_ISREG(e->st.st_mode);
	const size_t content_bytes = is_regular ? (size_t)e->st.st_size : 0;
	const struct fsd_store_header header = {.mtime_s = e->st.st_mtim.tv_sec,
						.mtime_ns = e->st.st_mtim.tv_nsec,
						.mode = e->st.st_mode,
						.uid = e->st.st_uid,
						.gid = e->st.st_gid,
						.content_bytes = (uint32_t)content_bytes};
	const size_t size = sizeof(header) + strlen(b->below) + strlen(e->path) + 1 + content_bytes;
	char *path, *content;
	struct file *f;
	int rv, dir_fd;

	if (size > sizeof(b->open->bytes))
		return -ESTALE;
	if ((b->open->count == FSD_STORE_ITEMS_MAX ||
	     b->open->regular_count + is_regular > FSD_STORE_FILES_MAX ||
	     size > sizeof(b->open->bytes) - b->open->size) &&
	    send_open(b))
		return FSD_WALK_STOP;
	path = stpcpy(mempcpy(b->open->bytes + b->open->size, &header, sizeof(header)), b->below);
	content = stpcpy(path, e->path) + 1;
	rv = is_regular ? read_content(e, content) : 0;
	if (rv)
		return rv;
	dir_fd = e->name ? fcntl(e->dir_fd, F_DUPFD_CLOEXEC, 0) : -1;
	if (e->name && dir_fd < 0)
		return -errno;
	b->open->regular_count += is_regular;
	b->open->size += size;
	f = &b->open->files[b->open->count++];
	*f = (struct file){.content = content,
			   .entry = {.path = path,
				     .st = e->st,
				     .read = is_regular ? read_file : NULL,
				     .source = f,
				     .dir_fd = dir_fd,
				     .depth = e->depth,
				     .fd = -1}};
	return 0;
}

int fsd_batch_add_time(struct fsd_batch *b, const char *path, struct timespec mtime)
{
	struct fsd_entry e = {.path = path, .st = {.st_mode = FSD_STORE_TIME, .st_mtim = mtime}};

	return fsd_batch_add(b, &e);
}

int fsd_batch_flush(struct fsd_batch *b)
{
	return b && (send_open(b) || finish_sent(b)) ? FSD_WALK_STOP : 0;
}

bool fsd_batch_matches(const struct fsd_entry *e, int dir_fd, const char *name)
{
	const size_t size = (size_t)e->st.st_size;
	struct stat st;
	AUTO_CLOSE const int fd = e->read == read_file ? fsd_name_open_file(dir_fd, name, &st) : -1;
	AUTO_FREE char *bytes = fd < 0 ? NULL : malloc(size + 1);

	return bytes && rlog_read_some(fd, bytes, size + 1, 0) == (ssize_t)size &&
	       !memcmp(bytes, ((const struct file *)e->source)->content, size);
}

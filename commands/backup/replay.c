/* The daemon's own code applies the log, and compares the files with it (walrepl/snapshot/restore.c). Without applications it
 * never waits for a lock, and as the only voter it commits everything at once.
 */
#include "backup/replay.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/xattr.h>
#include "backup/tree/room.h"
#include "backup/tree/sink.h"
#include "base/identity.h"
#include "client/cli.h"
#include "daemon/app/maintenance.h"
#include "daemon/mountless.h"
#include "feed.h"
#include "requests.h"
#include "scope.h"
#include "whole.h"

#define LOOK_NS 100000000L /* at the progress */
#define SEGMENT_BYTES \
	(256U << 10) /* the node fills a spare one with zeros, and appends only a barrier */
#define NODE_ID 1U
#define CLUSTER_ID 1U
#define ADDRESS "127.0.0.1:1" /* nobody is told */

struct node {
	struct wrep_request request; /* first */
	struct wrep_op op;
	struct fsd_replay *r;
	char log[PATH_MAX]; /* its directory */
	int data_fd, state_fd, shm_fd, listen_fd;
	struct wrep *wrep;
	size_t hidden, hidden_databases; /* see is_hidden(); the first includes the second */
	struct fixup *fixups;		 /* a directory follows its content */
	pthread_mutex_t lock;
	pthread_cond_t changed;
	bool is_ready GUARDED_BY(lock), failed GUARDED_BY(lock);
};

/* ---- in the place of a mount --------------------------------------------------------------------- */

static int mounted_open(void *ctx, const char *name, int flags)
{
	const struct node *n = ctx;

	return fsd_mountless_open(n->data_fd, n->shm_fd, name, flags);
}

static void change(struct node *n, bool ready)
{
	LOCK_SCOPE(n->lock);
	n->is_ready |= ready;
	n->failed |= !ready;
	pthread_cond_broadcast(&n->changed);
}

static void fatal(void *ctx, const char *msg)
{
	fsd_complain("%s", msg);
	change(ctx, false);
}

static void log_line(void *ctx, char level, const char *line)
{
	const struct node *n = ctx;

	/* The node reports an omitted file as an error of its own disk. The caller names such files instead. */
	if (level != 'I' && !n->r->is_quiet && (level != 'E' || !n->r->omitted))
		fsd_complain("%s", line);
}

static void view(void *ctx, const struct rlog_view *view)
{
}

static const struct wrep_host host = {
	.mounted_open = mounted_open,
	.fatal = fatal,
	.log = log_line,
	.view = view,
};

/* ---- the node ------------------------------------------------------------------------------------ */

/* Returns a listening socket whose name nobody knows, because raftlog needs one. */
static int listen_to_nobody(void)
{
	const struct sockaddr any = {.sa_family = AF_UNIX};
	AUTO_CLOSE int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);

	if (fd >= 0 && !bind(fd, &any, sizeof(any.sa_family)) && !listen(fd, 1))
		return TAKE_FD(fd);
	return -1;
}

static int open_directories(struct node *n)
{
	n->data_fd = open(n->r->staging->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	n->state_fd = openat(n->data_fd, FSD_STATE_DIR, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	n->shm_fd = n->state_fd < 0 ? -errno : fsd_mountless_shm_open(n->state_fd);
	return n->shm_fd < 0 ? n->shm_fd : 0;
}

static struct rlog_buf *read_manifest(int data_fd)
{
	struct stat st;
	AUTO_CLOSE const int fd = fsd_name_open_file(data_fd, WREP_FEED_MANIFEST, &st);
	struct rlog_buf *buf = fd < 0 ? NULL : rlog_buf_new((size_t)st.st_size);

	if (!buf || !rlog_read_exact(fd, buf->data, buf->len, 0))
		return buf;
	rlog_buf_unref(buf);
	return NULL;
}

/* Makes a Raft log of the base's manifest and the entries. 0, or -errno after an error message. */
static int compose(struct node *n)
{
	const struct rlog_compose_options options = {.id = NODE_ID,
						     .cluster_id = CLUSTER_ID,
						     .address = ADDRESS,
						     .index = n->r->first,
						     .term = n->r->term,
						     .payload = read_manifest(n->data_fd)};
	char errmsg[RLOG_ERRMSG_SIZE] = "its manifest cannot be read";
	struct rlog_composing *log = NULL;
	int rv;

	snprintf(n->log, sizeof(n->log), "%s/" FSD_STATE_DIR "/" FSD_LOG_DIR, n->r->staging->path);
	rv = options.payload ? rlog_compose(&log, n->log, &options, errmsg) : -EBADMSG;
	if (!rv) {
		int end;

		rv = n->r->add_entries(n->r->ctx, log);
		end = rlog_compose_end(log);
		rv = rv ? rv : end;
		snprintf(errmsg, sizeof(errmsg), "%s", strerror(-rv));
	}
	if (rv)
		fsd_complain("cannot build a Raft log for the base: %s", errmsg);
	rlog_buf_unref(options.payload);
	return rv;
}

static bool has_no_signal(struct wrep_request *request)
{
	return false;
}

static void await_ready(struct wrep_request *request, int result)
{
	struct node *n = (struct node *)request;

	if (result == WREP_AGAIN) {
		wrep_request_begin(n->wrep, request, &n->op);
		result = wrep_wait_ready(n->wrep, &n->op);
	}
	if (!wrep_request_waits(n->wrep, request, &result))
		change(n, !result);
}

/* Waits for a moment. 1: the log is still being applied; 0: it is applied; -EIO. */
static int wait_ready(struct node *n)
{
	struct timespec until;
	int rv;

	clock_gettime(CLOCK_MONOTONIC, &until);
	until.tv_nsec += LOOK_NS;
	until.tv_sec += until.tv_nsec / 1000000000;
	until.tv_nsec %= 1000000000;
	pthread_mutex_lock(&n->lock);
	if (!n->is_ready && !n->failed)
		pthread_cond_clockwait(&n->changed, &n->lock, CLOCK_MONOTONIC, &until);
	rv = n->failed ? -EIO : !n->is_ready;
	pthread_mutex_unlock(&n->lock);
	return rv;
}

static void show_progress(const struct node *n)
{
	struct rlog_status status;

	rlog_status(wrep_log(n->wrep), &status);
	if (status.delivered_index > n->r->first)
		fsd_progress_show(n->r->progress, status.delivered_index - n->r->first);
}

static int start(struct node *n)
{
	char errmsg[RLOG_ERRMSG_SIZE] = "out of memory";
	struct wrep_config config = {
		.data_fd = n->data_fd,
		.state_fd = n->state_fd,
		.shm_fd = n->shm_fd,
		.replicates_files = true,
		.scrub_rate = WREP_NEVER,
		.log = {.dir = n->log,
			.id = NODE_ID,
			.cluster_id = CLUSTER_ID,
			.address = ADDRESS,
			.listen_fd = n->listen_fd,
			.segment_bytes = SEGMENT_BYTES},
		.host = host,
		.host_ctx = n,
	};
	int rv;

	fsd_mountless_complete(&config.host);
	rv = wrep_open(&n->wrep, &config, errmsg);
	if (rv) {
		fsd_complain("cannot apply the log: %s", errmsg);
		return rv;
	}
	n->listen_fd = -1; /* raftlog's */
	n->request = (struct wrep_request){.resume = await_ready,
					   .has_signal = has_no_signal,
					   .catch_up_ms = WREP_WAITS_LONG};
	await_ready(&n->request, WREP_AGAIN);
	fsd_progress_begin(n->r->progress, "applying", n->r->last - n->r->first, "entries");
	while ((rv = wait_ready(n)) > 0) {
		if (fsd_room_admit(n->data_fd, 0))
			return -ENOSPC;
		show_progress(n);
	}
	return rv;
}

static int is_name(void *wanted, const char *name, mode_t type)
{
	return !strcmp(wanted, name);
}

/* Is `path` the staging file through which a local file is renamed? No mount lists it, but the restored moment may lie in
 * the middle of the rename. */
static bool is_hidden(const struct node *n, const char *path)
{
	return !strncmp(path, ".~", 2) && !strchr(path, '/') &&
	       wrep_list(n->wrep, "", is_name, (void *)path) == 0;
}

#define REPAIR_POLL_US 10000

/* As wrep_databases(), once no repair is running. A node is ready without waiting for that of a regular file. */
static int list_after_repairs(struct node *n, struct wrep_db_status **all, size_t *count,
			      struct wrep_files_status *files)
{
	for (;; usleep(REPAIR_POLL_US)) {
		const int rv = wrep_databases(n->wrep, all, count, files);
		bool is_running = false;

		for (size_t i = 0; !rv && i < *count; i++)
			is_running |= (*all)[i].repair == WREP_REPAIR_RUNNING;
		if (!is_running)
			return rv;
		free(*all);
	}
}

/* Checks that every replayed database matches the Raft log, and counts the databases and files. 0, -EUCLEAN after an error
 * message, or -errno. */
static int check(struct node *n)
{
	struct wrep_files_status files;
	struct wrep_db_status *all;
	size_t count, omitted = 0;
	int rv = list_after_repairs(n, &all, &count, &files);

	if (rv)
		return rv;
	for (size_t i = 0; i < count; i++) {
		if (all[i].repair && n->r->omitted) {
			omitted++;
			if (json_object_set_new_nocheck(n->r->omitted, all[i].name, json_true()))
				rv = -ENOMEM;
			continue;
		}
		if (all[i].page_count) {
			n->r->databases++;
			n->hidden_databases += is_hidden(n, all[i].name);
			n->r->has_torn_database |= fsd_file_is_torn(n->data_fd, all[i].name);
		}
		if (!all[i].repair && !all[i].behind)
			continue;
		fsd_complain("%s does not match the Raft log", all[i].name);
		rv = -EUCLEAN;
	}
	n->r->files = files.count + count - omitted - n->r->databases;
	free(all);
	return rv;
}

/* ---- what is not in the files -------------------------------------------------------------------- */

/* What is done to an entry when the node has ended, in this order. */
enum action {
	MAKE_LINK,	/* of its empty file */
	MAKE_HARD_LINK, /* the same; the target may be a symbolic link */
	REMOVE,
	SET_TIME, /* of a directory, which those and the removal of side files change; or of a database */
};

struct fixup {
	struct fixup *next;
	enum action action;
	char *path, *target;
	struct stat st;
};

static int note_fixup(struct node *n, enum action action, const struct fsd_entry *e,
		      const char *target)
{
	struct fixup *fixup = calloc(1, sizeof(*fixup));

	if (!fixup)
		return -ENOMEM;
	*fixup = (struct fixup){n->fixups, action, strdup(e->path), strdup(target), e->st};
	n->fixups = fixup;
	return fixup->path && fixup->target ? 0 : -ENOMEM;
}

/* Copies the extended attributes of a replayed file or directory to the path `to`. */
static int give_xattrs(struct wrep_file *file, struct wrep_dir *dir, const char *to)
{
	char names[WREP_XATTR_ROOM], value[WREP_XATTR_ROOM];
	const ssize_t len = wrep_xattr_list(file, dir, names);

	for (const char *name = names; name < names + len; name += strlen(name) + 1) {
		const ssize_t size = wrep_xattr_get(file, dir, name, value);

		if (size >= 0 && lsetxattr(to, name, value, (size_t)size, 0))
			return -errno;
	}
	return 0;
}

static int complete(void *node, struct fsd_entry *e)
{
	char target[WREP_LINK_MAX + 1], path[FSD_NAME_PATH_SIZE];
	struct node *n = node;
	struct wrep_file *file = NULL;
	struct wrep_dir *dir = NULL;
	int rv = 0;

	if (!strcmp(e->path, FSD_STATE_DIR))
		return FSD_WALK_SKIP;
	if (S_ISDIR(e->st.st_mode) ? wrep_dir_lookup(n->wrep, e->path, &dir)
				   : wrep_lookup(n->wrep, e->path, &file))
		return 0;
	if (file && json_object_get(n->r->omitted, wrep_file_name(file))) {
		/* A part of its content is there, or this is one of its hard links. */
		n->r->files -= !json_object_get(n->r->omitted, e->path);
		rv = json_object_set_new_nocheck(n->r->omitted, e->path, json_true())
			     ? -ENOMEM
			     : note_fixup(n, REMOVE, e, "");
	} else if (file && is_hidden(n, e->path)) {
		n->hidden++;
		rv = note_fixup(n, REMOVE, e, "");
	} else if (file && strcmp(wrep_file_name(file), e->path) != 0) {
		rv = note_fixup(n, MAKE_HARD_LINK, e, wrep_file_name(file));
	} else if (file && !wrep_file_readlink(file, target)) {
		rv = note_fixup(n, MAKE_LINK, e, target);
	} else {
		const int lost = give_xattrs(file, dir, fsd_name_path(e->dir_fd, e->name, path));

		if (lost)
			fsd_sink_lost_xattrs(e->path, lost);
		if (dir || (wrep_file_is_database(file) && !wrep_file_stat(file, &e->st)))
			rv = note_fixup(n, SET_TIME, e, "");
	}
	wrep_file_unref(file);
	wrep_dir_unref(dir);
	return rv;
}

static int apply_fixup(int data_fd, const struct fixup *c)
{
	const struct timespec times[2] = {c->st.st_atim, c->st.st_mtim};

	if (c->action != SET_TIME && unlinkat(data_fd, c->path, 0))
		return -errno;
	if (c->action == MAKE_HARD_LINK)
		return linkat(data_fd, c->target, data_fd, c->path, 0) ? -errno : 0;
	if (c->action == MAKE_LINK &&
	    (symlinkat(c->target, data_fd, c->path) ||
	     fchownat(data_fd, c->path, c->st.st_uid, c->st.st_gid, AT_SYMLINK_NOFOLLOW)))
		return -errno;
	return c->action != REMOVE && utimensat(data_fd, c->path, times, AT_SYMLINK_NOFOLLOW)
		       ? -errno
		       : 0;
}

/* Creates the links, and sets the attributes, that the replay has collected, unless `rv` is an error. Frees their list. */
static int apply_fixups(struct node *n, int rv)
{
	for (enum action action = MAKE_LINK; action <= SET_TIME; action++)
		for (const struct fixup *c = n->fixups; c && !rv; c = c->next) {
			rv = c->action == action ? apply_fixup(n->data_fd, c) : 0;
			if (rv)
				fsd_complain("cannot restore %s in %s: %s", c->path,
					     n->r->staging->path, strerror(-rv));
		}
	while (n->fixups) {
		struct fixup *fixup = n->fixups;

		n->fixups = fixup->next;
		free(fixup->path);
		free(fixup->target);
		free(fixup);
	}
	return rv;
}

/* ---- all of it ----------------------------------------------------------------------------------- */

static void close_all(const struct node *n)
{
	const int fds[] = {n->data_fd, n->state_fd, n->shm_fd, n->listen_fd};

	for (size_t i = 0; i < sizeof(fds) / sizeof(fds[0]); i++)
		if (fds[i] >= 0)
			close(fds[i]);
}

int fsd_replay(struct fsd_replay *r)
{
	struct node n = {.r = r,
			 .data_fd = -1,
			 .state_fd = -1,
			 .shm_fd = -1,
			 .listen_fd = listen_to_nobody(),
			 .lock = PTHREAD_MUTEX_INITIALIZER,
			 .changed = PTHREAD_COND_INITIALIZER};
	int rv = n.listen_fd < 0 ? -errno : open_directories(&n);

	if (rv)
		fsd_complain("cannot apply the log in %s: %s", r->staging->path, strerror(-rv));
	else
		rv = compose(&n);
	if (!rv)
		rv = start(&n);
	if (!rv)
		rv = check(&n);
	if (!rv) {
		fsd_saved_top_update(&r->top, n.wrep);
		r->restore_began_s = fsd_maintenance_restore_began(n.wrep);
	}
	if (!rv)
		rv = fsd_walk(&(struct fsd_walk){complete, .ctx = &n, .root = r->staging->path},
			      n.data_fd);
	if (n.wrep)
		wrep_feed_node_close(n.wrep);
	rv = apply_fixups(&n, rv);
	close_all(&n);
	if (!rv && (rv = fsd_tree_remove(r->staging->fd, FSD_STATE_DIR)))
		fsd_complain("cannot remove the applied log: %s", strerror(-rv));
	r->databases -= n.hidden_databases;
	r->files -= n.hidden - n.hidden_databases;
	return rv;
}

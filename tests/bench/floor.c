/* The floor of a commit or an open through FUSE: the least that any durable FUSE file system has to do for SQLite in WAL mode.
 *
 *   floor BACKING MOUNTPOINT [FUSE OPTIONS]
 *
 * It serves files and directories from BACKING, without listings and renames, and replicates nothing. Writes go to the
 * page cache of BACKING. Each fsync of a -wal makes one synchronous write to a preallocated log, as dqlitefs does. That
 * write holds no real data, so this is a measuring device and no place to store anything.
 *
 * With FLOOR_LOCKS in the environment, POSIX locks come as requests too, and all are granted.
 */
#define FUSE_USE_VERSION 312
#define _FILE_OFFSET_BITS 64

#include <errno.h>
#include <fcntl.h>
#include <fuse3/fuse_lowlevel.h>
#include <limits.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>
#include <uthash.h>

#define FILES_MAX 65536
#define CACHE_S 3600.0
#define BLOCK_BYTES 4096
#define RECORD_BYTES (2 * BLOCK_BYTES) /* one frame of a -wal, in whole blocks */
#define LOG_RECORDS 1024

struct name {
	fuse_ino_t parent; /* 0 once it is unlinked */
	char text[NAME_MAX + 1];
};

struct file {
	struct name name;
	UT_hash_handle hh;
	fuse_ino_t next_free;
	int fd;
	int is_wal, is_shm;
	int backing_id; /* for passthrough; 0: none */
};

/* Indexed by inode number. The lock guards the names and the free places. */
static struct file files[FILES_MAX], *by_name;
static fuse_ino_t file_count = FUSE_ROOT_ID + 1, first_free;
static pthread_mutex_t names_lock = PTHREAD_MUTEX_INITIALIZER;

static int has_passthrough;
static int log_fd;
static atomic_uint log_records;
static _Alignas(BLOCK_BYTES) char record[RECORD_BYTES];

static void fail(const char *what)
{
	fprintf(stderr, "floor: %s: %s\n", what, strerror(errno));
	exit(1);
}

static int write_record(void)
{
	off_t offset = (off_t)(log_records++ % LOG_RECORDS) * RECORD_BYTES;

	return pwrite(log_fd, record, sizeof record, offset) == sizeof record ? 0 : EIO;
}

/* Writes the whole log once, so that later writes allocate nothing. */
static void open_log(int folder)
{
	const int flags = O_RDWR | O_CREAT | O_DSYNC | O_CLOEXEC;

	log_fd = openat(folder, ".log", flags | O_DIRECT, 0600);
	if (log_fd < 0 && errno == EINVAL)
		log_fd = openat(folder, ".log", flags, 0600);
	if (log_fd < 0)
		fail("opening the log");
	memset(record, 1, sizeof record);
	for (int i = 0; i < LOG_RECORDS; i++)
		if (write_record() != 0)
			fail("writing the log");
}

static unsigned key_bytes(const struct name *name)
{
	return (unsigned)(offsetof(struct name, text) + strlen(name->text));
}

/* Returns 0 if there is no such file. */
static fuse_ino_t find(fuse_ino_t parent, const char *text)
{
	struct name name = {.parent = parent};
	struct file *found;

	snprintf(name.text, sizeof name.text, "%s", text);
	pthread_mutex_lock(&names_lock);
	HASH_FIND(hh, by_name, &name, key_bytes(&name), found);
	pthread_mutex_unlock(&names_lock);
	return found != NULL ? (fuse_ino_t)(found - files) : 0;
}

/* Takes `fd`. Returns 0 if the table is full. */
static fuse_ino_t add(fuse_ino_t parent, const char *text, int fd)
{
	fuse_ino_t ino = 0;

	pthread_mutex_lock(&names_lock);
	if (first_free != 0) {
		ino = first_free;
		first_free = files[ino].next_free;
	} else if (file_count < FILES_MAX) {
		ino = file_count++;
	}
	if (ino != 0) {
		struct file *file = &files[ino];

		*file = (struct file){.name.parent = parent,
				      .fd = fd,
				      .is_wal = strstr(text, "-wal") != NULL,
				      .is_shm = strstr(text, "-shm") != NULL};
		snprintf(file->name.text, sizeof file->name.text, "%s", text);
		HASH_ADD(hh, by_name, name, key_bytes(&file->name), file);
	} else {
		close(fd);
	}
	pthread_mutex_unlock(&names_lock);
	return ino;
}

static struct fuse_entry_param entry_of(fuse_ino_t ino)
{
	struct fuse_entry_param entry = {.ino = ino,
					 .attr_timeout = CACHE_S,
					 .entry_timeout = CACHE_S};

	if (fstat(files[ino].fd, &entry.attr) != 0)
		fail("fstat");
	entry.attr.st_ino = ino;
	return entry;
}

static void on_init(void *context, struct fuse_conn_info *connection)
{
	(void)context;
	connection->want &= ~(unsigned)(FUSE_CAP_AUTO_INVAL_DATA | FUSE_CAP_SPLICE_READ);
#ifdef FUSE_CAP_PASSTHROUGH
	has_passthrough = (connection->capable & FUSE_CAP_PASSTHROUGH) != 0;
	connection->want |= connection->capable & FUSE_CAP_PASSTHROUGH;
#endif
}

/* As in dqlitefs, the kernel passes a -shm through if it can. */
static void choose_io(fuse_req_t request, struct file *file, struct fuse_file_info *info)
{
	info->keep_cache = 1;
	if (!file->is_shm || !has_passthrough)
		return;
#ifdef FUSE_CAP_PASSTHROUGH
	if (file->backing_id == 0)
		file->backing_id = fuse_passthrough_open(request, file->fd);
	info->backing_id = file->backing_id;
	info->keep_cache = file->backing_id == 0;
#else
	(void)request;
#endif
}

/* The kernel forgets all lookups of an unlinked file at once. */
static void on_forget(fuse_req_t request, fuse_ino_t ino, uint64_t lookups)
{
	(void)lookups;
	pthread_mutex_lock(&names_lock);
	if (ino != FUSE_ROOT_ID && files[ino].name.parent == 0) {
#ifdef FUSE_CAP_PASSTHROUGH
		if (files[ino].backing_id != 0)
			fuse_passthrough_close(request, files[ino].backing_id);
#endif
		close(files[ino].fd);
		files[ino].next_free = first_free;
		first_free = ino;
	}
	pthread_mutex_unlock(&names_lock);
	fuse_reply_none(request);
}

static void on_lookup(fuse_req_t request, fuse_ino_t parent, const char *name)
{
	fuse_ino_t ino = find(parent, name);
	struct fuse_entry_param entry = {.entry_timeout = CACHE_S};

	if (ino != 0)
		entry = entry_of(ino);
	fuse_reply_entry(request, &entry);
}

static void on_getattr(fuse_req_t request, fuse_ino_t ino, struct fuse_file_info *info)
{
	struct fuse_entry_param entry = entry_of(ino);

	(void)info;
	fuse_reply_attr(request, &entry.attr, CACHE_S);
}

static void on_setattr(fuse_req_t request, fuse_ino_t ino, struct stat *attributes, int which,
		       struct fuse_file_info *info)
{
	if ((which & FUSE_SET_ATTR_SIZE) != 0 && ftruncate(files[ino].fd, attributes->st_size) != 0)
		fuse_reply_err(request, errno);
	else
		on_getattr(request, ino, info);
}

static void on_create(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode,
		      struct fuse_file_info *info)
{
	int fd = openat(files[parent].fd, name, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, mode);
	struct fuse_entry_param entry;
	fuse_ino_t ino;

	if (fd < 0) {
		fuse_reply_err(request, errno);
		return;
	}
	ino = add(parent, name, fd);
	if (ino == 0) {
		fuse_reply_err(request, ENOSPC);
		return;
	}
	entry = entry_of(ino);
	choose_io(request, &files[ino], info);
	fuse_reply_create(request, &entry, info);
}

static void on_mkdir(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode)
{
	struct fuse_entry_param entry;
	fuse_ino_t ino;
	int fd = -1;

	if (mkdirat(files[parent].fd, name, mode) == 0)
		fd = openat(files[parent].fd, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	ino = fd < 0 ? 0 : add(parent, name, fd);
	if (ino == 0) {
		fuse_reply_err(request, fd < 0 ? errno : ENOSPC);
		return;
	}
	entry = entry_of(ino);
	fuse_reply_entry(request, &entry);
}

static void on_open(fuse_req_t request, fuse_ino_t ino, struct fuse_file_info *info)
{
	choose_io(request, &files[ino], info);
	fuse_reply_open(request, info);
}

static void on_read(fuse_req_t request, fuse_ino_t ino, size_t bytes, off_t offset,
		    struct fuse_file_info *info)
{
	struct fuse_bufvec data = FUSE_BUFVEC_INIT(bytes);

	(void)info;
	data.buf[0].flags = FUSE_BUF_IS_FD;
	data.buf[0].flags |= FUSE_BUF_FD_SEEK;
	data.buf[0].fd = files[ino].fd;
	data.buf[0].pos = offset;
	fuse_reply_data(request, &data, FUSE_BUF_NO_SPLICE);
}

static void on_write(fuse_req_t request, fuse_ino_t ino, const char *data, size_t bytes,
		     off_t offset, struct fuse_file_info *info)
{
	ssize_t written = pwrite(files[ino].fd, data, bytes, offset);

	(void)info;
	if (written < 0)
		fuse_reply_err(request, errno);
	else
		fuse_reply_write(request, (size_t)written);
}

static void on_fsync(fuse_req_t request, fuse_ino_t ino, int data_only, struct fuse_file_info *info)
{
	(void)data_only;
	(void)info;
	fuse_reply_err(request, files[ino].is_wal ? write_record() : 0);
}

static void on_unlink(fuse_req_t request, fuse_ino_t parent, const char *name)
{
	fuse_ino_t ino = find(parent, name);

	if (ino == 0 || unlinkat(files[parent].fd, name, 0) != 0) {
		fuse_reply_err(request, ino == 0 ? ENOENT : errno);
		return;
	}
	pthread_mutex_lock(&names_lock);
	HASH_DEL(by_name, &files[ino]);
	files[ino].name.parent = 0;
	pthread_mutex_unlock(&names_lock);
	fuse_reply_err(request, 0);
}

static void on_getlk(fuse_req_t request, fuse_ino_t ino, struct fuse_file_info *info,
		     struct flock *lock)
{
	(void)ino;
	(void)info;
	lock->l_type = F_UNLCK;
	fuse_reply_lock(request, lock);
}

static void on_setlk(fuse_req_t request, fuse_ino_t ino, struct fuse_file_info *info,
		     struct flock *lock, int waits)
{
	(void)ino;
	(void)info;
	(void)lock;
	(void)waits;
	fuse_reply_err(request, 0);
}

int main(int argc, char **argv)
{
	struct fuse_lowlevel_ops operations = {
		.init = on_init,
		.lookup = on_lookup,
		.forget = on_forget,
		.getattr = on_getattr,
		.setattr = on_setattr,
		.create = on_create,
		.mkdir = on_mkdir,
		.open = on_open,
		.read = on_read,
		.write = on_write,
		.fsync = on_fsync,
		.unlink = on_unlink,
	};
	/* libfuse takes the mount point for the program's name, and reads the options after it. */
	struct fuse_args options = FUSE_ARGS_INIT(argc - 2, argv + 2);
	struct fuse_session *session;
	struct rlimit descriptors;
	int result;

	if (argc < 3) {
		fprintf(stderr, "usage: floor BACKING MOUNTPOINT [FUSE OPTIONS]\n");
		return 2;
	}
	if (getenv("FLOOR_LOCKS") != NULL) {
		operations.getlk = on_getlk;
		operations.setlk = on_setlk;
	}
	if (getrlimit(RLIMIT_NOFILE, &descriptors) == 0) { /* each file stays open */
		descriptors.rlim_cur = descriptors.rlim_max;
		setrlimit(RLIMIT_NOFILE, &descriptors);
	}
	files[FUSE_ROOT_ID].fd = open(argv[1], O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (files[FUSE_ROOT_ID].fd < 0)
		fail(argv[1]);
	open_log(files[FUSE_ROOT_ID].fd);
	session = fuse_session_new(&options, &operations, sizeof operations, NULL);
	if (session == NULL || fuse_set_signal_handlers(session) != 0 ||
	    fuse_session_mount(session, argv[2]) != 0)
		return 1;
	result = fuse_session_loop_mt(session, NULL);
	fuse_session_unmount(session);
	return result == 0 ? 0 : 1;
}

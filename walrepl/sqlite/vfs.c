/* The VFS of the daemon's own SQLite connections.
 *
 * In the good case: conn.c opens a database in WAL mode. SQLite asks for the main file (ours
 * already), takes SHARED on it, finds in page 1 that it is in WAL mode, opens the -wal, maps the
 * -shm. From then on SHARED stays, as with any connection to a WAL database, and each transaction
 * is a handful of locks in the -shm, some writes to the -wal and stores to the mapped wal-index.
 *
 * That SHARED is also why the descriptors of the -wal and the -shm never go stale: the last closer
 * of a WAL database deletes both only after it got EXCLUSIVE on the database, which it does not get
 * while we are here. The same holds for leaving WAL mode. So an application cannot do either while
 * the daemon is attached; it finds the database locked, as beside any other connection.
 *
 * Not here: journals and temporary files. The connection writes nothing but WAL transactions and
 * checkpoints; the open of any other file is refused. There is also no fsync: what these files hold
 * can be made again from the Raft log, and who needs the database itself durable syncs it.
 */
#include "sqlite/vfs.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sqlite3.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include "base/alarm.h"
#include "base/io.h"
#include "sqlite/conn_host.h"
#include "sqlite/formats.h"
#include "sqlite/names.h"
#include "sqlite/shm_mirror.h"
#include "sqlite/wal_index.h"
#include "whole.h"

/* A file that is open through the mount, for its locks. */
struct lockable {
	int fd;
	struct wrep_file *file; /* of the host's `take_file`, or NULL */
};

/* One database and its open files. The connection's thread owns all of it. */

struct wrep_vfs {
	sqlite3_vfs base; /* registered under vfs_name; base.pAppData is this struct */
	char vfs_name[32];
	char *filename; /* "/" and the name: never a URI, never ":memory:" */
	const char *name;
	char *wal_name, *shm_name;
	struct wrep_conn_host host;

	int db_fd; /* backing */
	struct lockable db_lock;
	bool shared;   /* SQLite holds SHARED */
	unsigned held; /* WREP_HOLD_*, conn.c's */

	int shm_fd; /* backing, or with host.cached_shm mounted; -1 while SQLite is not attached to the wal-index */
	struct lockable shm_lock;
	unsigned shm_shared, shm_exclusive; /* SQLite's locks, a bit each */
	bool keep_wal;
	bool veils;	     /* all bytes behind the write lock are at least shared */
	uint64_t wal_end;    /* of what this transaction has written to the -wal, or 0 */
	int transient_error; /* the last open failed for it: wrep_is_shortage(), -EBUSY, or 0 */
	struct wrep_vfs_failure failure; /* the last one that nobody took */
	struct wrep_shm_mirror *mirror;	 /* or NULL */
	void **regions;
	int region_count, region_size;
};

/* One open file of SQLite's. Its size is what szOsFile tells SQLite to allocate. */
struct wrep_vfs_file {
	sqlite3_file base;
	struct wrep_vfs *v;
	int fd;
	int mounted_fd;	     /* the same file through the mount; owned only for the -wal */
	sqlite3_int64 known; /* the kernel knows the mounted file to be at least this long */
	enum wrep_kind kind; /* WREP_DB or WREP_WAL */
};

/* Records the failed call and its error (an errno, or 0: it did too little). Returns `code`, which
 * is all that SQLite gets. */
static inline int wrep_vfs_fails(struct wrep_vfs *v, const char *call, int error, int code)
{
	v->failure = (struct wrep_vfs_failure){.call = call, .error = error, .code = code};
	return code;
}

/* Records why an open failed (0: it did not). SQLite gets only SQLITE_CANTOPEN. */
static inline void wrep_vfs_opened(struct wrep_vfs *v, const char *call, int error)
{
	if (error == -ENOENT || error == -ESTALE)
		v->transient_error = -EBUSY; /* an application has just removed the file */
	else
		v->transient_error = wrep_is_shortage(error) ? error : 0;
	if (error < 0)
		wrep_vfs_fails(v, call, -error, SQLITE_CANTOPEN);
}

/* ---- reading and writing ---- */

/* SQLite reads and writes the backing files. Each write invalidates the kernel's cache of the mounted file. */

#define SHM_RECOVER 2 /* SQLite's lock for a recovery of the wal-index */

/* Does a read at `off` begin a recovery that the host refuses? */
static bool bars_recovery(const struct wrep_vfs_file *f, sqlite3_int64 off)
{
	const struct wrep_vfs *v = f->v;
	const struct wrep_conn_write write = {.step = WREP_CONN_RECOVER};

	return f->kind == WREP_WAL && !off && v->shm_exclusive & 1u << SHM_RECOVER &&
	       v->host.write && v->host.write(v->host.ctx, &write);
}

static int vfs_read(sqlite3_file *file, void *buf, int len, sqlite3_int64 off)
{
	struct wrep_vfs_file *f = (struct wrep_vfs_file *)file;
	ssize_t got;

	if (bars_recovery(f, off))
		return SQLITE_PROTOCOL; /* after SQLITE_BUSY, SQLite would retry for ten seconds */
	got = rlog_read_some(f->fd, buf, (size_t)len, (uint64_t)off);
	if (got < 0)
		return wrep_vfs_fails(f->v, "pread", (int)-got, SQLITE_IOERR_READ);
	if (got == len)
		return SQLITE_OK;
	memset((char *)buf + got, 0, (size_t)(len - got));
	return wrep_vfs_fails(f->v, "pread", 0, SQLITE_IOERR_SHORT_READ);
}

#define WAL_GROWTH (1 << 20)
#define LEARN_TRIES 1000

/* Records a failed call that needs room on the disk. Returns SQLITE_FULL for a full disk, else `code`. */
static int fails_to_write(struct wrep_vfs_file *f, const char *call, int error, int code)
{
	return wrep_vfs_fails(f->v, call, error,
			      error == ENOSPC || error == EDQUOT ? SQLITE_FULL : code);
}

/* Invalidates a partial frame at the end of a -wal of `size` bytes, before that grows for a write at `off`.
 *
 * The file may end within the commit frame of an application that was refused, or died. If that page ends in zeros, a longer
 * file makes the transaction whole, and a recovery takes it for committed. Our frames would overwrite it, but they may be put
 * off (grow()). So the cut frame loses its page number first: no frame of page 0 is valid. It is not committed, since it is not
 * whole; and it is not ours unless it begins in front of `off`, since we hold the write lock and only append. */
static int spoil_cut_frame(struct wrep_vfs_file *f, uint64_t size, uint64_t off)
{
	static const uint8_t no_page[4];
	uint8_t bytes[WREP_WAL_HEADER_BYTES];
	struct wrep_wal_header header;
	uint64_t start;
	int rc;

	if (size <= sizeof bytes)
		return SQLITE_OK;
	rc = vfs_read(&f->base, bytes, sizeof bytes, 0);
	if (rc || !wrep_wal_header_parse(bytes, &header))
		return rc;
	start = size - (size - sizeof bytes) % wrep_wal_frame_bytes(header.page_size);
	if (start < off || size - start < sizeof no_page)
		return SQLITE_OK;
	rc = rlog_write_all(f->fd, no_page, sizeof no_page, start);
	if (rc)
		return fails_to_write(f, "pwrite", -rc, SQLITE_IOERR_WRITE);
	f->v->host.invalidate(f->v->host.ctx, WREP_WAL, start, sizeof no_page);
	return SQLITE_OK;
}

/* For a write at `off`, make the file at least `end` long, and let the kernel know before anybody may need to.
 *
 * A reader that reads behind the size that the kernel knows makes it ask for the size; but the answer
 * is dropped when an invalidation came in between, and then the read ends short: of the -wal an I/O
 * error, of the database a page of zeros. In a storm of applies that happens. So the size grows
 * first, in large steps for the -wal (SQLite does not mind what lies behind the last frame), and is
 * proven known, before the page and the wal-index that leads to it are written. (By statx(), which
 * takes no lock: lseek(SEEK_END) would wait for an application's change of the attributes, and that
 * may wait for us.) Only then it stays known: what the kernel is told in an answer to such a change it
 * takes in at any time, however old. These are waited for in between.
 *
 * The kernel drops every answer while an application's write or truncation of that file is on its way. It is asked
 * a number of times, then the applier does something else and comes back: SQLITE_BUSY, and nothing is written. */
static int grow(struct wrep_vfs_file *f, sqlite3_int64 off, sqlite3_int64 end)
{
	sqlite3_int64 want = end;
	struct statx known = {0};
	struct stat st;

	if (end <= f->known)
		return SQLITE_OK;
	if (f->kind == WREP_WAL)
		want = (end + WAL_GROWTH - 1) / WAL_GROWTH * WAL_GROWTH;
	if (fstat(f->fd, &st))
		return wrep_vfs_fails(f->v, "fstat", errno, SQLITE_IOERR_FSTAT);
	if (st.st_size < want) {
		int rc = SQLITE_OK;

		if (f->kind == WREP_WAL)
			rc = spoil_cut_frame(f, (uint64_t)st.st_size, (uint64_t)off);
		if (rc)
			return rc;
		if (ftruncate(f->fd, want))
			return fails_to_write(f, "ftruncate", errno, SQLITE_IOERR_TRUNCATE);
	} else {
		want = st.st_size;
	}
	f->v->host.invalidate(f->v->host.ctx, f->kind, (uint64_t)end, (uint64_t)(want - end + 1));
	if (f->v->host.settle(f->v->host.ctx, f->kind, f->mounted_fd))
		/* for want of memory or descriptors: later */
		return wrep_vfs_fails(f->v, "settle", 0, SQLITE_BUSY);
	/* The host may have told the kernel a database's size already. This causes no request. */
	if (f->kind == WREP_DB &&
	    statx(f->mounted_fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_SIZE, &known))
		known.stx_size = 0;
	for (int i = 0; i < LEARN_TRIES && known.stx_size < (uint64_t)want; i++)
		/* ask; then see what the kernel kept of the answer */
		if (statx(f->mounted_fd, "", AT_EMPTY_PATH | AT_STATX_FORCE_SYNC, STATX_SIZE,
			  &known) ||
		    statx(f->mounted_fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_SIZE,
			  &known))
			return wrep_vfs_fails(f->v, "statx of the mounted file", errno,
					      errno == EINTR || errno == ENOMEM
						      ? SQLITE_BUSY
						      : SQLITE_IOERR_FSTAT);
	if (known.stx_size < (uint64_t)want)
		return wrep_vfs_fails(f->v, "statx of the mounted file", 0, SQLITE_BUSY);
	f->known = want;
	return SQLITE_OK;
}

int wrep_vfs_grow_database(struct wrep_vfs *v, uint64_t size)
{
	struct wrep_vfs_file f = {.v = v,
				  .fd = v->db_fd,
				  .mounted_fd = v->db_lock.fd,
				  .kind = WREP_DB};
	struct statx known;

	/* This causes no request. */
	if (!statx(f.mounted_fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_SIZE, &known) &&
	    known.stx_size >= size)
		return SQLITE_OK;
	return grow(&f, 0, (sqlite3_int64)size);
}

int wrep_vfs_write_page(struct wrep_vfs *v, enum wrep_conn_step step, const void *page, size_t len,
			uint64_t off)
{
	const struct wrep_conn_write write = {step, v->db_fd, v->db_fd, page, len, off};

	return v->host.write ? v->host.write(v->host.ctx, &write)
			     : rlog_write_all(v->db_fd, page, len, off);
}

/* May a transaction begin at `off` of the -wal? At 0 that ends the frames which are there. */
static bool admits_to_wal(struct wrep_vfs_file *f, const void *bytes, size_t len, uint64_t off)
{
	const struct wrep_conn_write write =
		{off ? WREP_CONN_APPEND : WREP_CONN_RESTART, f->fd, f->v->db_fd, bytes, len, off};

	return !f->v->host.write || !f->v->host.write(f->v->host.ctx, &write);
}

static int vfs_write(sqlite3_file *file, const void *buf, int len, sqlite3_int64 off)
{
	struct wrep_vfs_file *f = (struct wrep_vfs_file *)file;
	struct wrep_vfs *v = f->v;
	const uint64_t at = (uint64_t)off, bytes = (uint64_t)len;
	int rc;

	if (f->kind == WREP_WAL && !v->wal_end && !admits_to_wal(f, buf, bytes, at))
		return SQLITE_BUSY;
	rc = grow(f, off, off + len);
	if (rc)
		return rc;
	if (f->kind == WREP_WAL && v->wal_end < at + bytes)
		v->wal_end = at + bytes;
	rc = f->kind == WREP_WAL ? rlog_write_all(f->fd, buf, bytes, at)
				 : wrep_vfs_write_page(v, WREP_CONN_CHECKPOINT, buf, bytes, at);
	if (rc == -EBUSY)
		return SQLITE_BUSY;
	/* A write that failed may have written a part. */
	v->host.invalidate(v->host.ctx, f->kind, at, bytes);
	return rc ? fails_to_write(f, "pwrite", -rc, SQLITE_IOERR_WRITE) : SQLITE_OK;
}

uint64_t wrep_vfs_take_wal_end(struct wrep_vfs *v)
{
	const uint64_t end = v->wal_end;

	v->wal_end = 0;
	return end;
}

static int vfs_truncate(sqlite3_file *file, sqlite3_int64 size)
{
	struct wrep_vfs_file *f = (struct wrep_vfs_file *)file;
	struct stat st;
	uint64_t lo, hi;

	if (f->kind == WREP_WAL && !size && !admits_to_wal(f, NULL, 0, 0))
		return SQLITE_BUSY;
	if (fstat(f->fd, &st) || ftruncate(f->fd, size))
		return wrep_vfs_fails(f->v, "ftruncate", errno, SQLITE_IOERR_TRUNCATE);
	if (f->known > size)
		f->known = size;
	lo = (uint64_t)(size < st.st_size ? size : st.st_size);
	hi = (uint64_t)(size < st.st_size ? st.st_size : size);
	if (lo < hi)
		f->v->host.invalidate(f->v->host.ctx, f->kind, lo, hi - lo);
	return SQLITE_OK;
}

static int vfs_sync(sqlite3_file *file, int flags)
{
	(void)file;
	(void)flags;
	return SQLITE_OK;
}

static int vfs_size(sqlite3_file *file, sqlite3_int64 *size)
{
	struct wrep_vfs_file *f = (struct wrep_vfs_file *)file;
	struct stat st;

	if (fstat(f->fd, &st))
		return wrep_vfs_fails(f->v, "fstat", errno, SQLITE_IOERR_FSTAT);
	*size = st.st_size;
	return SQLITE_OK;
}

/* ---- locks and the wal-index ---- */

/* The byte locks of a database, and its wal-index.
 *
 * The -shm is one file seen on two ways: its backing file is what we map and size, and its name in
 * the mount, which the kernel passes through to the same backing file, is what we lock. Without
 * passthrough everything goes through the mount, and nothing is mapped (shm_mirror.h).
 *
 *	byte of the -shm    120      121    122      123..127    128
 *	lock                WRITE    CKPT   RECOVER  READ(0..4)  dead-man switch
 *
 * A connection that attaches while nobody holds the dead-man switch truncates the -shm: what the dead left is
 * not trusted. All who are attached hold it shared. So does the daemon, through the mount, or an
 * application would believe itself alone and empty the wal-index under it.
 *
 * SQLite's own unix VFS could not do this: it locks the descriptor it writes to, and with locks of
 * the process, which any close() of the same file in this process would drop.
 */

#define SHM_LOCK_BASE WREP_SHM_WRITE /* the byte of SQLite's lock 0 */
#define SHM_WRITE 0
#define SHM_CKPT 1
#define SHM_DMS (SHM_LOCK_BASE + SQLITE_SHM_NLOCK)

#define SHM_TRUNCATED 3 /* what SQLite leaves of a -shm that nobody uses: shorter than a header */

/* ---- byte locks ---- */

static struct flock bytes(short type, off_t start, off_t len)
{
	return (struct flock){.l_type = type, .l_whence = SEEK_SET, .l_start = start, .l_len = len};
}

/* Sets an OFD lock of `type` (F_RDLCK, F_WRLCK or F_UNLCK) on a range of bytes, without waiting. 0, -EBUSY or -errno. */
static int fd_lock(int fd, short type, off_t start, off_t len)
{
	struct flock l = bytes(type, start, len);

	while (fcntl(fd, F_OFD_SETLK, &l)) {
		if (errno == EINTR)
			continue;
		return errno == EAGAIN || errno == EACCES ? -EBUSY : -errno;
	}
	return 0;
}

/* As fd_lock(). With cluster locks a call on the mount only comes back to this daemon, so the host takes the lock instead.
 * The fence stays with the descriptor, on which a thread can wait for it, and which another thread can hand over. */
static int byte_lock(const struct wrep_vfs *v, const struct lockable *l, short type, off_t start,
		     off_t len)
{
	if (!l->file || start == (l == &v->shm_lock ? WREP_SHM_WRITE : WREP_RESERVED_BYTE))
		return fd_lock(l->fd, type, start, len);
	return v->host.lock(l->file, type,
			    (struct wrep_bytes){(uint64_t)start, (uint64_t)(start + len - 1)});
}

static struct lockable lockable_of(const struct wrep_vfs *v, int fd, enum wrep_kind kind)
{
	return (struct lockable){fd, v->host.cluster_locks ? v->host.take_file(v->host.ctx, kind)
							   : NULL};
}

/* Closes the file. With cluster locks it unlocks first: the daemon would learn of the close only some time later. */
static void close_locked(const struct wrep_vfs *v, struct lockable *l)
{
	if (v->host.cluster_locks)
		fd_lock(l->fd, F_UNLCK, 0, 0);
	if (l->file) {
		v->host.lock(l->file, F_UNLCK, (struct wrep_bytes){0, INT64_MAX});
		v->host.drop_file(l->file);
	}
	close(l->fd);
	*l = (struct lockable){.fd = -1};
}

static int lock_rc(struct wrep_vfs *v, int r, int ioerr)
{
	if (r == 0 || r == -EBUSY)
		return r ? SQLITE_BUSY : SQLITE_OK;
	return wrep_vfs_fails(v, "lock", -r, ioerr);
}

static void took_wal_write_lock(struct wrep_vfs *v)
{
	if (v->mirror)
		wrep_shm_mirror_reload_tables(v->mirror);
}

static void now_holds(struct wrep_vfs *v, unsigned lock)
{
	v->held |= lock;
	if (lock == WREP_HOLD_WAL_WRITE)
		took_wal_write_lock(v);
}

int wrep_vfs_hold(struct wrep_vfs *v, unsigned lock)
{
	int r;

	if (v->held & lock)
		return 0;
	switch (lock) {
	case WREP_HOLD_RESERVED:
		r = byte_lock(v, &v->db_lock, F_WRLCK, WREP_RESERVED_BYTE, 1);
		break;
	case WREP_HOLD_SHARED:
		assert(!v->shared && !(v->held & WREP_HOLD_EXCLUSIVE)); /* the same bytes */
		r = byte_lock(v, &v->db_lock, F_RDLCK, WREP_SHARED_FIRST, WREP_SHARED_BYTES);
		break;
	case WREP_HOLD_PENDING:
		r = byte_lock(v, &v->db_lock, F_WRLCK, WREP_PENDING_BYTE, 1);
		break;
	case WREP_HOLD_EXCLUSIVE:
		assert(v->held & WREP_HOLD_PENDING);
		r = byte_lock(v, &v->db_lock, F_WRLCK, WREP_SHARED_FIRST, WREP_SHARED_BYTES);
		break;
	case WREP_HOLD_WAL_WRITE:
		assert(v->shm_lock.fd >= 0);
		/* SQLite never holds it between its transactions */
		assert(!(v->shm_exclusive & 1u << SHM_WRITE));
		r = byte_lock(v, &v->shm_lock, F_WRLCK, SHM_LOCK_BASE + SHM_WRITE, 1);
		break;
	default:
		assert(!"one lock at a time");
		return -EINVAL;
	}
	if (r == 0)
		now_holds(v, lock);
	return r;
}

int wrep_vfs_await(struct wrep_vfs *v, unsigned lock, uint64_t ns)
{
	const bool wal = lock == WREP_HOLD_WAL_WRITE;
	const int fd = wal ? v->shm_lock.fd : v->db_lock.fd;
	struct flock l = bytes(F_WRLCK, wal ? SHM_LOCK_BASE + SHM_WRITE : WREP_RESERVED_BYTE, 1);
	struct wrep_alarm alarm;
	int r;

	assert(wal || lock == WREP_HOLD_RESERVED);
	if (v->held & lock)
		return 0;
	if (fd < 0)
		return -EBUSY; /* not attached */
	r = wrep_alarm_set(&alarm, ns);
	if (r)
		return r;
	r = fcntl(fd, F_OFD_SETLKW, &l) ? -errno : 0;
	wrep_alarm_end(&alarm);
	if (r == 0)
		now_holds(v, lock);
	return r == -EINTR ? -EBUSY : r;
}

void wrep_vfs_drop(struct wrep_vfs *v, unsigned locks)
{
	locks &= v->held;
	v->held &= ~locks;
	/* Dropping a lock cannot fail for a reason that leaves it held. */
	if (locks & (WREP_HOLD_EXCLUSIVE | WREP_HOLD_SHARED))
		byte_lock(v, &v->db_lock, v->shared ? F_RDLCK : F_UNLCK, WREP_SHARED_FIRST,
			  WREP_SHARED_BYTES);
	if (locks & WREP_HOLD_PENDING)
		byte_lock(v, &v->db_lock, F_UNLCK, WREP_PENDING_BYTE, 1);
	if (locks & WREP_HOLD_RESERVED)
		byte_lock(v, &v->db_lock, F_UNLCK, WREP_RESERVED_BYTE, 1);
	if (locks & WREP_HOLD_WAL_WRITE && !(v->shm_exclusive & 1u << SHM_WRITE))
		byte_lock(v, &v->shm_lock, F_UNLCK, SHM_LOCK_BASE + SHM_WRITE, 1);
}

unsigned wrep_vfs_held(const struct wrep_vfs *v)
{
	return v->held;
}

int wrep_vfs_has_writer(const struct wrep_vfs *v)
{
	struct flock l = bytes(F_WRLCK, WREP_RESERVED_BYTE, 1);

	return fcntl(v->db_lock.fd, F_OFD_GETLK, &l) ? -errno : l.l_type != F_UNLCK;
}

/* ---- SQLite's locks on the database ---- */

/* SQLite's xLock: takes the SHARED lock, and answers SQLITE_BUSY for any higher level. This connection writes through the
 * -wal only. SQLite asks for more to roll back a journal, to leave WAL mode, or to delete the -wal at the last close, and
 * none of that is this connection's business. */
static int vfs_lock(sqlite3_file *file, int level)
{
	struct wrep_vfs *v = ((struct wrep_vfs_file *)file)->v;
	int r;

	if (level > SQLITE_LOCK_SHARED)
		return SQLITE_BUSY;
	if (v->shared || level == SQLITE_LOCK_NONE)
		return SQLITE_OK;
	/* Readers pass through PENDING, so that they queue behind a writer who waits for the old
	 * ones to leave. When that is us, it is held, and taking it shared would open it to all. */
	if (!(v->held & WREP_HOLD_PENDING)) {
		r = byte_lock(v, &v->db_lock, F_RDLCK, WREP_PENDING_BYTE, 1);
		if (r)
			return lock_rc(v, r, SQLITE_IOERR_LOCK);
	}
	r = 0;
	if (!(v->held & WREP_HOLD_EXCLUSIVE))
		r = byte_lock(v, &v->db_lock, F_RDLCK, WREP_SHARED_FIRST, WREP_SHARED_BYTES);
	if (!(v->held & WREP_HOLD_PENDING))
		byte_lock(v, &v->db_lock, F_UNLCK, WREP_PENDING_BYTE, 1);
	v->shared = r == 0;
	return lock_rc(v, r, SQLITE_IOERR_LOCK);
}

static int vfs_unlock(sqlite3_file *file, int level)
{
	struct wrep_vfs *v = ((struct wrep_vfs_file *)file)->v;
	int r = 0;

	if (level >= SQLITE_LOCK_SHARED || !v->shared)
		return SQLITE_OK;
	if (!(v->held & WREP_HOLD_EXCLUSIVE))
		r = byte_lock(v, &v->db_lock, F_UNLCK, WREP_SHARED_FIRST, WREP_SHARED_BYTES);
	v->shared = false;
	return r ? wrep_vfs_fails(v, "unlock", -r, SQLITE_IOERR_UNLOCK) : SQLITE_OK;
}

static int vfs_check_reserved(sqlite3_file *file, int *out)
{
	struct wrep_vfs *v = ((struct wrep_vfs_file *)file)->v;
	const int r = v->held & WREP_HOLD_RESERVED ? 1 : wrep_vfs_has_writer(v);

	*out = r != 0;
	return r < 0 ? wrep_vfs_fails(v, "look at a lock", -r, SQLITE_IOERR_CHECKRESERVEDLOCK)
		     : SQLITE_OK;
}

/* ---- the wal-index ---- */

/* Takes the dead-man switch, as os_unix.c's unixLockSharedMemory(). Busy while a process has it
 * exclusively: that one is about to truncate, and may die just before. */
static int shm_dead_man_switch(struct wrep_vfs *v)
{
	struct flock l = {.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = SHM_DMS, .l_len = 1};
	int r;

	if (fcntl(v->shm_lock.fd, F_OFD_GETLK, &l))
		return wrep_vfs_fails(v, "look at a lock", errno, SQLITE_IOERR_LOCK);
	if (l.l_type == F_WRLCK)
		return SQLITE_BUSY;
	if (l.l_type == F_UNLCK) {
		r = byte_lock(v, &v->shm_lock, F_WRLCK, SHM_DMS, 1);
		if (r)
			return lock_rc(v, r, SQLITE_IOERR_LOCK);
		if (ftruncate(v->shm_fd, SHM_TRUNCATED))
			return wrep_vfs_fails(v, "truncate of the -shm", errno,
					      SQLITE_IOERR_SHMOPEN);
	}
	return lock_rc(v, byte_lock(v, &v->shm_lock, F_RDLCK, SHM_DMS, 1), SQLITE_IOERR_LOCK);
}

/* How many regions one mapping holds: it is made of whole pages (os_unix.c, unixShmRegionPerMap()). */
static int regions_per_map(int region_size)
{
	const long page_size = sysconf(_SC_PAGESIZE);

	return page_size > region_size ? (int)(page_size / region_size) : 1;
}

/* Maps the regions of one page from `first` on, or gives them private memory if there is a mirror. `at`: their address so far,
 * or NULL. 0 or -errno. */
static int map_regions(struct wrep_vfs *v, int first, void *at)
{
	const size_t size = (size_t)v->region_size;
	const int count = regions_per_map(v->region_size);
	const int flags =
		(v->mirror ? MAP_PRIVATE | MAP_ANONYMOUS : MAP_SHARED) | (at ? MAP_FIXED : 0);
	char *map = mmap(at, size * count, PROT_READ | PROT_WRITE, flags,
			 v->mirror ? -1 : v->shm_fd, v->mirror ? 0 : (off_t)(first * size));
	int r = 0;

	if (map == MAP_FAILED)
		return -errno;
	for (int i = 0; i < count; i++)
		v->regions[first + i] = map + i * size;
	if (v->mirror)
		r = wrep_shm_mirror_add(v->mirror, size * count, map);
	if (r && !at)
		munmap(map, size * count);
	return r;
}

/* Puts a mirror in the place of the shared mapping, or the reverse. SQLite keeps its addresses and all locks. 0 or -errno. */
static int use_mirror(struct wrep_vfs *v, bool mirrors)
{
	int r = 0;

	if (mirrors == (v->mirror != NULL))
		return 0;
	wrep_shm_mirror_free(v->mirror);
	v->mirror = mirrors ? wrep_shm_mirror_new(v->shm_fd) : NULL;
	if (mirrors && !v->mirror)
		return -ENOMEM;
	for (int i = 0; !r && i < v->region_count; i += regions_per_map(v->region_size))
		r = map_regions(v, i, v->regions[i]);
	if (r && !mirrors)
		abort(); /* SQLite would write a wal-index that nobody sees */
	if (r)
		use_mirror(v, false);
	return r;
}

/* With cluster locks the daemon refuses a recovery itself (lock/fcntl_calls.c), so it takes no lock, and leaves the read marks
 * alone. The mirror lasts no longer than the veil, because it slows each commit down. */
static int veil_header(struct wrep_vfs *v, bool veils)
{
	int r = veils ? use_mirror(v, true) : 0;

	if (!r && v->mirror)
		r = wrep_shm_mirror_veil(v->mirror, veils ? WREP_VEIL_HEADER : WREP_VEIL_NONE);
	return r || veils || v->host.cached_shm ? r : use_mirror(v, false);
}

/* The locks are shared ones. A reader that cannot recover the wal-index then repeats its attempt for ten seconds, whatever its busy
 * timeout is. An exclusive lock would give it SQLITE_BUSY at once. */
int wrep_vfs_veil(struct wrep_vfs *v, bool veils)
{
	const off_t first = SHM_LOCK_BASE + SHM_CKPT;
	int r, failed;

	if (v->host.cluster_locks)
		return veil_header(v, veils);
	if (veils) {
		/* A checkpoint keeps its lock while it waits for a reader. No recovery can mend the header meanwhile. */
		r = v->veils ? 0 : byte_lock(v, &v->shm_lock, F_RDLCK, first, SHM_DMS - first);
		v->veils = !r;
		failed = wrep_shm_mirror_veil(v->mirror, r ? WREP_VEIL_HEADER : WREP_VEIL_ALL);
		return failed ? failed : r;
	}
	r = v->mirror ? wrep_shm_mirror_veil(v->mirror, WREP_VEIL_NONE) : 0;
	if (r || !v->veils)
		return r;
	v->veils = false;
	return byte_lock(v, &v->shm_lock, F_UNLCK, first, SHM_DMS - first);
}

/* Close the -shm, with every lock in it. */
static void vfs_detach(struct wrep_vfs *v)
{
	wrep_vfs_veil(v, false);
	v->veils = false;
	for (int i = 0; i < v->region_count; i += regions_per_map(v->region_size))
		munmap(v->regions[i], (size_t)v->region_size * regions_per_map(v->region_size));
	wrep_shm_mirror_free(v->mirror);
	v->mirror = NULL;
	free(v->regions);
	v->regions = NULL;
	v->region_count = 0;
	if (v->shm_fd >= 0 && v->host.maps_shm)
		v->host.maps_shm(v->host.ctx, false);
	if (v->shm_fd >= 0)
		close(v->shm_fd);
	if (v->shm_lock.fd >= 0)
		close_locked(v, &v->shm_lock);
	v->shm_fd = -1;
	v->shm_shared = v->shm_exclusive = 0;
	v->held &= ~WREP_HOLD_WAL_WRITE;
}

static int shm_open_locked(struct wrep_vfs *v)
{
	/* First through the mount, which makes the file when there is none. */
	int rc = v->host.mounted_open(v->host.ctx, v->shm_name, O_RDWR | O_CREAT | O_CLOEXEC);

	wrep_vfs_opened(v, "open of the mounted -shm", rc);
	if (rc < 0)
		return SQLITE_CANTOPEN;
	v->shm_lock = lockable_of(v, rc, WREP_SHM);
	v->shm_fd = v->host.cached_shm
			    ? fcntl(v->shm_lock.fd, F_DUPFD_CLOEXEC, 0)
			    : openat(v->host.shm_fd, v->shm_name, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
	wrep_vfs_opened(v, "open of the -shm", v->shm_fd < 0 ? -errno : 0);
	rc = v->shm_fd < 0 ? SQLITE_CANTOPEN : shm_dead_man_switch(v);
	if (!rc && (v->host.cached_shm || v->host.may_veil) &&
	    !(v->mirror = wrep_shm_mirror_new(v->shm_fd)))
		rc = SQLITE_IOERR_NOMEM;
	if (rc)
		vfs_detach(v);
	else if (v->host.maps_shm)
		v->host.maps_shm(v->host.ctx, true);
	return rc;
}

/* Make the -shm, which has `was` bytes, `size` long. Allocating now is what keeps a full tmpfs from becoming a
 * SIGBUS at some later store. The bytes that are there already stay as they are. */
static int shm_extend(struct wrep_vfs *v, off_t was, off_t size)
{
	int r;

	if (v->mirror) { /* the mount refuses fallocate(2) for a -shm */
		void *zeros = calloc(1, (size_t)(size - was));

		r = zeros ? -rlog_write_all(v->shm_fd, zeros, (size_t)(size - was), (uint64_t)was)
			  : ENOMEM;
		free(zeros);
	} else {
		do
			r = posix_fallocate(v->shm_fd, 0, size);
		while (r == EINTR);
	}
	return r ? wrep_vfs_fails(v, "allocate the -shm", r, SQLITE_IOERR_SHMSIZE) : SQLITE_OK;
}

static int vfs_shm_map(sqlite3_file *file, int region, int size, int extend, void volatile **out)
{
	struct wrep_vfs *v = ((struct wrep_vfs_file *)file)->v;
	struct stat st;
	void **grown;
	int rc;

	*out = NULL;
	if (v->shm_fd < 0) {
		rc = shm_open_locked(v);
		if (rc)
			return rc;
	}
	if (region >= v->region_count) {
		const int per_map = regions_per_map(size), count = (region / per_map + 1) * per_map;
		const off_t want = (off_t)count * size;

		assert(v->region_count == 0 || v->region_size == size);
		v->region_size = size;
		if (fstat(v->shm_fd, &st))
			return wrep_vfs_fails(v, "fstat of the -shm", errno, SQLITE_IOERR_SHMSIZE);
		if (st.st_size < want) {
			if (!extend)
				return SQLITE_OK;
			rc = shm_extend(v, st.st_size, want);
			if (rc)
				return rc;
		}
		grown = realloc(v->regions, (size_t)count * sizeof(*grown));
		if (!grown)
			return SQLITE_IOERR_NOMEM;
		v->regions = grown;
		while (v->region_count < count) {
			rc = map_regions(v, v->region_count, NULL);
			if (rc)
				return wrep_vfs_fails(v,
						      v->mirror ? "read the -shm" : "map the -shm",
						      -rc, SQLITE_IOERR_SHMMAP);
			v->region_count += per_map;
		}
	}
	*out = v->regions[region];
	return SQLITE_OK;
}

static int shm_lock(struct wrep_vfs *v, int first, int n, int flags)
{
	unsigned mask = (1u << (first + n)) - (1u << first);
	off_t start = SHM_LOCK_BASE + first;
	short type = flags & SQLITE_SHM_EXCLUSIVE ? F_WRLCK : F_RDLCK;
	bool write_held = v->held & WREP_HOLD_WAL_WRITE && mask & 1u << SHM_WRITE;
	off_t len = n;
	int r = 0;

	if (flags & SQLITE_SHM_UNLOCK)
		type = v->veils && first != SHM_WRITE ? F_RDLCK : F_UNLCK;
	else if ((type == F_RDLCK ? v->shm_exclusive : v->shm_shared) & mask)
		return SQLITE_BUSY; /* the kernel would convert our own lock */
	else if (v->keep_wal && first == SHM_CKPT)
		return SQLITE_BUSY;

	/* The fence has the write lock: in the kernel it is and stays locked for writing. */
	if (write_held) {
		start++;
		len--;
	}
	if (len > 0)
		r = byte_lock(v, &v->shm_lock, type, start, len);
	if (r)
		return lock_rc(v, r, SQLITE_IOERR_SHMLOCK);
	if (first == SHM_WRITE && type == F_WRLCK && !write_held)
		took_wal_write_lock(v);

	assert((v->shm_shared & v->shm_exclusive) == 0);
	v->shm_shared &= ~mask;
	v->shm_exclusive &= ~mask;
	if (flags & SQLITE_SHM_LOCK)
		*(type == F_RDLCK ? &v->shm_shared : &v->shm_exclusive) |= mask;
	return SQLITE_OK;
}

/* Stores the mirror, if there is one. A failure is kept for wrep_vfs_shm_result(), and fails every lock until then. */
static void store_mirror(struct wrep_vfs *v)
{
	if (v->mirror)
		wrep_shm_mirror_store(v->mirror, v->shm_exclusive & 1u << SHM_WRITE);
}

static int vfs_shm_lock(sqlite3_file *file, int first, int n, int flags)
{
	struct wrep_vfs *v = ((struct wrep_vfs_file *)file)->v;
	int rc, r;

	store_mirror(v);
	rc = shm_lock(v, first, n, flags);
	if (rc || !v->mirror || flags & SQLITE_SHM_UNLOCK)
		return rc;
	r = wrep_shm_mirror_load(v->mirror);
	if (!r)
		return SQLITE_OK;
	shm_lock(v, first, n, SQLITE_SHM_UNLOCK);
	return wrep_vfs_fails(v, "read the -shm", -r, SQLITE_IOERR_SHMLOCK);
}

static void vfs_shm_barrier(sqlite3_file *file)
{
	struct wrep_vfs *v = ((struct wrep_vfs_file *)file)->v;

	__sync_synchronize();
	store_mirror(v);
	if (v->mirror)
		wrep_shm_mirror_load(v->mirror);
}

int wrep_vfs_shm_result(struct wrep_vfs *v)
{
	const int r = v->mirror ? wrep_shm_mirror_take_error(v->mirror) : 0;

	return r ? wrep_vfs_fails(v, "use the -shm", -r, SQLITE_IOERR_SHMLOCK) : SQLITE_OK;
}

/* SQLite's xShmUnmap: detaches from the -shm, but never deletes it. Only an application's last close may. */
static int vfs_shm_unmap(sqlite3_file *file, int delete_it)
{
	(void)delete_it;
	vfs_detach(((struct wrep_vfs_file *)file)->v);
	return SQLITE_OK;
}

void wrep_vfs_keep_wal(struct wrep_vfs *v, bool keep)
{
	v->keep_wal = keep;
}

bool wrep_vfs_in_wal(const struct wrep_vfs *v)
{
	return v->shm_fd >= 0;
}

/* ---- files ---- */

static int vfs_control(sqlite3_file *file, int op, void *arg)
{
	(void)file;
	(void)op;
	(void)arg;
	return SQLITE_NOTFOUND;
}

static int vfs_sector(sqlite3_file *file)
{
	(void)file;
	return 4096;
}

static int vfs_characteristics(sqlite3_file *file)
{
	(void)file;
	return SQLITE_IOCAP_POWERSAFE_OVERWRITE;
}

static int main_close(sqlite3_file *file)
{
	vfs_unlock(file,
		   SQLITE_LOCK_NONE); /* SQLite leaves SHARED to us, and the file stays open */
	vfs_detach(((struct wrep_vfs_file *)file)->v);
	return SQLITE_OK;
}

static int wal_close(sqlite3_file *file)
{
	struct wrep_vfs_file *f = (struct wrep_vfs_file *)file;

	close(f->mounted_fd);
	close(f->fd);
	return SQLITE_OK;
}

static const sqlite3_io_methods main_methods = {
	.iVersion = 2,
	.xClose = main_close,
	.xRead = vfs_read,
	.xWrite = vfs_write,
	.xTruncate = vfs_truncate,
	.xSync = vfs_sync,
	.xFileSize = vfs_size,
	.xLock = vfs_lock,
	.xUnlock = vfs_unlock,
	.xCheckReservedLock = vfs_check_reserved,
	.xFileControl = vfs_control,
	.xSectorSize = vfs_sector,
	.xDeviceCharacteristics = vfs_characteristics,
	.xShmMap = vfs_shm_map,
	.xShmLock = vfs_shm_lock,
	.xShmBarrier = vfs_shm_barrier,
	.xShmUnmap = vfs_shm_unmap,
};

static const sqlite3_io_methods wal_methods = {
	.iVersion = 1,
	.xClose = wal_close,
	.xRead = vfs_read,
	.xWrite = vfs_write,
	.xTruncate = vfs_truncate,
	.xSync = vfs_sync,
	.xFileSize = vfs_size,
	.xLock = vfs_lock, /* SQLite locks no -wal */
	.xUnlock = vfs_unlock,
	.xCheckReservedLock = vfs_check_reserved,
	.xFileControl = vfs_control,
	.xSectorSize = vfs_sector,
	.xDeviceCharacteristics = vfs_characteristics,
};

/* Creates the -wal, and tells the host before and after. Returns as openat(). */
static int wal_create(struct wrep_vfs *v)
{
	int fd, error;

	if (v->host.creating)
		v->host.creating(v->host.ctx, true);
	fd = openat(v->host.data_fd, v->wal_name, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
	error = errno;
	if (v->host.creating)
		v->host.creating(v->host.ctx, false);
	errno = error;
	return fd;
}

/* Opens the -wal. A new one gets the database's owner and mode, as in os_unix.c's findCreateFileMode(), so
 * that applications can open it. Only root can give it away; without root, the daemon's user owns both. */
static int wal_open(struct wrep_vfs *v)
{
	int fd = openat(v->host.data_fd, v->wal_name, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
	struct stat st;

	if (fd >= 0 || errno != ENOENT)
		return fd;
	if (fstat(v->db_fd, &st))
		return -1;
	fd = wal_create(v);
	if (fd < 0)
		return -1;
	if (geteuid() == 0 && fchown(fd, st.st_uid, st.st_gid))
		goto fail;
	if (fchmod(fd, st.st_mode & 0777)) /* the umask has no say in it */
		goto fail;
	return fd;
fail:
	close(fd);
	return -1;
}

static bool wal_is_taken(const struct wrep_vfs *v)
{
	return v->host.is_taken && v->host.is_taken(v->host.ctx, v->wal_name);
}

static int vfs_open(sqlite3_vfs *vfs, sqlite3_filename name, sqlite3_file *file, int flags,
		    int *out_flags)
{
	struct wrep_vfs *v = vfs->pAppData;
	struct wrep_vfs_file *f = (struct wrep_vfs_file *)file;

	(void)name;
	*f = (struct wrep_vfs_file){.v = v, .fd = -1};
	if (flags & SQLITE_OPEN_MAIN_DB) {
		f->fd = v->db_fd;
		f->mounted_fd = v->db_lock.fd;
		f->kind = WREP_DB;
		f->base.pMethods = &main_methods;
	} else if ((flags & SQLITE_OPEN_WAL) && !wal_is_taken(v)) {
		f->fd = wal_open(v);
		wrep_vfs_opened(v, "open of the -wal", f->fd < 0 ? -errno : 0);
		if (f->fd < 0)
			return SQLITE_CANTOPEN;
		f->mounted_fd =
			v->host.mounted_open(v->host.ctx, v->wal_name, O_RDONLY | O_CLOEXEC);
		wrep_vfs_opened(v, "open of the mounted -wal", f->mounted_fd);
		if (f->mounted_fd < 0) {
			close(f->fd);
			return SQLITE_CANTOPEN;
		}
		f->kind = WREP_WAL;
		f->base.pMethods = &wal_methods;
	} else {
		return SQLITE_CANTOPEN;
	}
	if (out_flags)
		*out_flags = flags;
	return SQLITE_OK;
}

static int vfs_delete(sqlite3_vfs *vfs, const char *name, int sync_dir)
{
	(void)vfs;
	(void)name;
	(void)sync_dir;
	return SQLITE_IOERR_DELETE;
}

/* Reports the -wal if it exists, but never a journal. That belongs to an application's transaction,
 * whose outcome is not decided here. */
static int vfs_access(sqlite3_vfs *vfs, const char *name, int flags, int *out)
{
	struct wrep_vfs *v = vfs->pAppData;

	(void)flags;
	*out = name[0] == '/' && strcmp(name + 1, v->wal_name) == 0 && !wal_is_taken(v) &&
	       faccessat(v->host.data_fd, v->wal_name, F_OK, 0) == 0;
	return SQLITE_OK;
}

static int vfs_full_pathname(sqlite3_vfs *vfs, const char *name, int size, char *out)
{
	(void)vfs;
	return snprintf(out, (size_t)size, "%s", name) < size ? SQLITE_OK : SQLITE_CANTOPEN;
}

static int vfs_randomness(sqlite3_vfs *vfs, int len, char *out)
{
	(void)vfs;
	return (int)getrandom(out, (size_t)len, 0);
}

/* Sleeps for 1 ms at most. SQLite sleeps only for a lock that should be free at once
 * (walTryBeginRead): a hundred times, up to ten seconds in all, before SQLITE_PROTOCOL. The applier
 * has other databases to serve, and tries again later. */
static int vfs_sleep(sqlite3_vfs *vfs, int microseconds)
{
	struct timespec t = {.tv_nsec = (microseconds < 1000 ? microseconds : 1000) * 1000L};

	(void)vfs;
	nanosleep(&t, NULL);
	return microseconds;
}

static int vfs_now_ms(sqlite3_vfs *vfs, sqlite3_int64 *out)
{
	struct timespec t;

	(void)vfs;
	clock_gettime(CLOCK_REALTIME, &t);
	/* the Julian day number of 1970-01-01 is 2440587.5 */
	*out = 210866760000000 + (sqlite3_int64)t.tv_sec * 1000 + t.tv_nsec / 1000000;
	return SQLITE_OK;
}

static int vfs_now(sqlite3_vfs *vfs, double *out)
{
	sqlite3_int64 ms;

	vfs_now_ms(vfs, &ms);
	*out = (double)ms / 86400000.0;
	return SQLITE_OK;
}

static int vfs_last_error(sqlite3_vfs *vfs, int size, char *out)
{
	(void)vfs;
	(void)size;
	(void)out;
	return errno;
}

int wrep_vfs_open(struct wrep_vfs **out, const char *name, const struct wrep_conn_host *host)
{
	struct wrep_vfs *v = calloc(1, sizeof(*v));
	int r = -ENOMEM;

	if (!v)
		return -ENOMEM;
	v->host = *host;
	v->db_fd = v->db_lock.fd = v->shm_fd = v->shm_lock.fd = -1;
	if (asprintf(&v->filename, "/%s", name) < 0) {
		v->filename = NULL;
		goto fail;
	}
	v->name = v->filename + 1;
	if (asprintf(&v->wal_name, "%s%s", name, wrep_kind_suffix(WREP_WAL)) < 0) {
		v->wal_name = NULL;
		goto fail;
	}
	if (asprintf(&v->shm_name, "%s%s", name, wrep_kind_suffix(WREP_SHM)) < 0) {
		v->shm_name = NULL;
		goto fail;
	}
	v->db_fd = openat(host->data_fd, name, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
	if (v->db_fd < 0) {
		r = -errno;
		goto fail;
	}
	r = host->mounted_open(host->ctx, name, O_RDWR | O_CLOEXEC);
	if (r < 0)
		goto fail;
	v->db_lock = lockable_of(v, r, WREP_DB);

	/* One VFS per database: that is how SQLite's calls find their way back here. */
	snprintf(v->vfs_name, sizeof(v->vfs_name), "dqlitefs-%p", (void *)v);
	v->base = (sqlite3_vfs){
		.iVersion = 2,
		.szOsFile = sizeof(struct wrep_vfs_file),
		.mxPathname = WREP_FILE_NAME_SIZE,
		.zName = v->vfs_name,
		.pAppData = v,
		.xOpen = vfs_open,
		.xDelete = vfs_delete,
		.xAccess = vfs_access,
		.xFullPathname = vfs_full_pathname,
		.xRandomness = vfs_randomness,
		.xSleep = vfs_sleep,
		.xCurrentTime = vfs_now,
		.xGetLastError = vfs_last_error,
		.xCurrentTimeInt64 = vfs_now_ms,
	};
	if (sqlite3_vfs_register(&v->base, 0)) {
		v->base.zName = NULL;
		r = -ENOMEM;
		goto fail;
	}
	*out = v;
	return 0;
fail:
	wrep_vfs_close(v);
	return r;
}

void wrep_vfs_close(struct wrep_vfs *v)
{
	if (!v)
		return;
	if (v->base.zName)
		sqlite3_vfs_unregister(&v->base);
	vfs_detach(v);
	if (v->db_lock.fd >= 0)
		close_locked(v, &v->db_lock);
	if (v->db_fd >= 0)
		close(v->db_fd);
	free(v->shm_name);
	free(v->wal_name);
	free(v->filename);
	free(v);
}

const char *wrep_vfs_filename(const struct wrep_vfs *v)
{
	return v->filename;
}

const char *wrep_vfs_name(const struct wrep_vfs *v)
{
	return v->vfs_name;
}

int wrep_vfs_database_fd(const struct wrep_vfs *v)
{
	return v->db_fd;
}

int wrep_vfs_transient_error(const struct wrep_vfs *v)
{
	return v->transient_error;
}

struct wrep_vfs_failure wrep_vfs_take_failure(struct wrep_vfs *v)
{
	struct wrep_vfs_failure last = v->failure;

	v->failure = (struct wrep_vfs_failure){0};
	return last;
}

/* They are counted from the time at which the mount was made. A mount gives less than one each tick, so those of
 * former ones lie before it. All stay below 2^53 for 13 years without a reboot: some languages have no larger whole
 * numbers.
 */
#include "mount/numbers.h"

#include <assert.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <sched.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
#include "base/carry.h"
#include "base/process.h"
#include "base/values.h"
#include "scope.h"
#include "walrepl.h"

#define TICK_NS 100
/* Above the inode numbers of any disk. A container's overlay shows those, and may get the device of a previous mount. */
#define LOWEST (UINT64_C(1) << 48)
#define OTHERS (UINT64_C(1) << 52) /* so far behind the databases */
#define SHM_SLOTS (1 << 20)	   /* only the pages that are used take memory */

struct fsd_numbers {
	uint64_t first;
	_Atomic uint64_t databases, others; /* so many have been given */
	_Atomic bool has_cluster_locks;
	_Atomic int shm_slots_used;
	_Atomic uint64_t shms[SHM_SLOTS];
};

struct fsd_numbers *fsd_numbers_new(void)
{
	struct fsd_numbers *n =
		mmap(NULL, sizeof(*n), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);

	if (n == MAP_FAILED)
		return NULL;
	n->first = fsd_carried("numbers") ? fsd_number_of(fsd_carried("numbers.first"))
					  : LOWEST + rlog_clock_ns() / TICK_NS;
	n->databases = fsd_number_of(fsd_carried("numbers.databases"));
	n->others = fsd_number_of(fsd_carried("numbers.others"));
	return n;
}

void fsd_numbers_carry(const struct fsd_numbers *n)
{
	fsd_carry("numbers",
		  json_pack("{s:o, s:o, s:o}", "first", fsd_number_json(n->first), "databases",
			    fsd_number_json(n->databases), "others", fsd_number_json(n->others)));
}

uint64_t fsd_numbers_next(struct fsd_numbers *n, bool database)
{
	return n->first + (database ? atomic_fetch_add(&n->databases, 1)
				    : OTHERS + atomic_fetch_add(&n->others, 1));
}

uint64_t fsd_numbers_of_databases(const struct fsd_numbers *n, uint64_t *first)
{
	*first = n->first;
	return n->first + atomic_load(&n->databases);
}

uint64_t fsd_numbers_place(uint64_t number)
{
	return number % OTHERS;
}

int fsd_numbers_set_shm(struct fsd_numbers *n, int slot, uint64_t number)
{
	assert(slot >= 0);
	if (slot >= SHM_SLOTS)
		return -EMFILE;
	atomic_store(&n->shms[slot], number);
	if (atomic_load(&n->shm_slots_used) <= slot)
		atomic_store(&n->shm_slots_used, slot + 1);
	return 0;
}

void fsd_numbers_note_cluster_locks(struct fsd_numbers *n)
{
	atomic_store(&n->has_cluster_locks, true);
}

/* What is in a slot. False: neither this one nor any later one was used. */
static bool numbers_get_shm(const struct fsd_numbers *n, uint64_t slot, uint64_t *number)
{
	if (slot >= (uint64_t)atomic_load(&n->shm_slots_used))
		return false;
	*number = atomic_load(&n->shms[slot]);
	return true;
}

/* ---- emptying the kernel's cache of a mount that has ended -------------------------------------- */

#define LOOK_NS 200000
#define LOOKS_MAX 2500 /* without progress, where /proc does not tell what a helper does */

static int invalidate(int device, uint64_t number, int64_t off)
{
	const struct {
		struct fuse_out_header header;
		struct fuse_notify_inval_inode_out inode;
	} message = {.header = {.len = sizeof(message), .error = FUSE_NOTIFY_INVAL_INODE},
		     .inode = {.ino = number, .off = off}};

	return write(device, &message, sizeof(message)) < 0 ? -errno : 0;
}

int fsd_notify_result(int device, int result)
{
	/* No inode has the number 0, so a live connection answers ENOENT. */
	return result == -EINVAL && invalidate(device, 0, 0) == -EINVAL ? -ENOTCONN : result;
}

int fsd_forget_inode(int device, uint64_t number)
{
	return fsd_notify_result(device, invalidate(device, number, 0));
}

void fsd_forget_attributes(int device, uint64_t number)
{
	invalidate(device, number, -1);
}

int fsd_raise_size(int device, uint64_t number, uint64_t size)
{
	struct {
		struct fuse_out_header header;
		struct fuse_notify_store_out store;
	} note = {{.len = sizeof(note) + 1, .error = FUSE_NOTIFY_STORE},
		  {.nodeid = number, .offset = size - 1, .size = 1}};
	/* fuse_notify_store() raises the size before it copies. The one byte has no address, so the copy fails: a real byte
	 * could overwrite a newer one in a mapping. */
	const struct iovec parts[] = {{&note, sizeof(note)}, {NULL, 1}};

	return writev(device, parts, 2) < 0 && errno != EFAULT ? fsd_notify_result(device, -errno)
							       : 0;
}

int fsd_prune_inode(int device, uint64_t number)
{
	enum { NOTIFY_PRUNE = 9 }; /* older headers lack it, and struct fuse_notify_prune_out */
	const struct {
		struct fuse_out_header header;
		uint32_t count, padding;
		uint64_t spare, number;
	} note = {{.len = sizeof(note), .error = NOTIFY_PRUNE}, .count = 1, .number = number};

	return write(device, &note, sizeof(note)) < 0 ? -errno : 0;
}

static int invalidate_name(int device, uint64_t parent, const char *name, uint32_t flags)
{
	const size_t len = strlen(name);
	struct fuse_notify_inval_entry_out entry = {parent, (uint32_t)len, flags};
	struct fuse_out_header header = {.len = (uint32_t)(sizeof(header) + sizeof(entry) + len +
							   1),
					 .error = FUSE_NOTIFY_INVAL_ENTRY};
	const struct iovec parts[] = {
		{&header, sizeof(header)},
		{&entry, sizeof(entry)},
		{(char *)name, len + 1},
	};

	return writev(device, parts, 3) < 0 ? fsd_notify_result(device, -errno) : 0;
}

int fsd_expire_name(int device, uint64_t parent, const char *name)
{
	return invalidate_name(device, parent, name, FUSE_EXPIRE_ONLY);
}

int fsd_drop_name(int device, uint64_t parent, const char *name)
{
	return invalidate_name(device, parent, name, 0);
}

int fsd_forget_cached_wal_index(int device, uint64_t number)
{
	struct __attribute__((packed)) {
		struct fuse_out_header header;
		struct fuse_notify_store_out store;
		uint8_t is_init;
	} message = {.header = {.len = sizeof(message), .error = FUSE_NOTIFY_STORE},
		     .store = {.nodeid = number, .size = 1}};

	/* The pages are changed, not dropped: a process that has them mapped would get SIGBUS. */
	for (unsigned copy = 0; copy < 2; copy++) {
		message.store.offset = WREP_WAL_INDEX_INIT_BYTE(copy);
		if (write(device, &message, sizeof(message)) < 0)
			return fsd_notify_result(device, -errno);
	}
	return 0;
}

/* Ends the wal-index of inode `number` in the kernel's cache, as end_wal_index() does in a backing file. 0 or -errno. */
static int end_cached_wal_index(const struct fsd_numbers *numbers, int device, uint64_t number)
{
	struct {
		struct fuse_out_header header;
		struct fuse_notify_store_out store;
		uint8_t bytes[WREP_WAL_INDEX_HEADERS_BYTES];
	} message = {.header = {.len = sizeof(message), .error = FUSE_NOTIFY_STORE},
		     .store = {.nodeid = number, .size = sizeof(message.bytes)}};

	if (!atomic_load(&numbers->has_cluster_locks))
		return fsd_forget_cached_wal_index(device, number);
	wrep_wal_index_unusable(message.bytes);
	return write(device, &message, sizeof(message)) < 0 ? fsd_notify_result(device, -errno) : 0;
}

/* Drops the databases and then the cached -shm files. `*begun` counts those that any process has begun to drop. */
static void forget_rest(const struct fsd_numbers *numbers, int device, _Atomic uint64_t *begun)
{
	uint64_t first, shm;
	const uint64_t end = fsd_numbers_of_databases(numbers, &first), databases = end - first;
	int rv = 0;

	while (!rv || rv == -ENOENT) { /* the kernel knows it no more, or never has */
		const uint64_t next = atomic_fetch_add(begun, 1);

		if (next < databases)
			rv = fsd_forget_inode(device, first + next);
		else if (numbers_get_shm(numbers, next - databases, &shm))
			rv = shm ? end_cached_wal_index(numbers, device, shm) : 0;
		else
			return;
	}
}

/* Waits for the helper. True: it is stuck in the kernel, until the connection's end. False: it has ended. */
static bool gets_stuck(pid_t helper, _Atomic uint64_t *begun)
{
	const struct timespec pause = {.tv_nsec = LOOK_NS};
	uint64_t before = UINT64_MAX;

	for (unsigned looks = 0; waitpid(helper, NULL, WNOHANG) == 0; looks++) {
		const uint64_t now = atomic_load(begun);

		if (now != before)
			looks = 0;
		else if (fsd_process_state(helper) == 'D' || looks > LOOKS_MAX)
			return true;
		before = now;
		nanosleep(&pause, NULL);
	}
	return false;
}

void fsd_forget_databases(const struct fsd_numbers *numbers, int device)
{
	_Atomic uint64_t *begun = mmap(NULL, sizeof(*begun), PROT_READ | PROT_WRITE,
				       MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	pid_t helper;

	if (begun == MAP_FAILED)
		return;
	do {
		helper = _Fork();
		if (!helper) {
			forget_rest(numbers, device, begun);
			_exit(0);
		}
	} while (helper > 0 && gets_stuck(helper, begun));
}

void fsd_forget_databases_end(const struct fsd_numbers *numbers, int device)
{
	_Atomic uint64_t begun = 0;

	while (waitpid(-1, NULL, 0) > 0 || errno == EINTR)
		;
	forget_rest(numbers, device, &begun);
}

typedef void entry_visitor(int dir, const struct dirent64 *entry, const void *arg);

/* Visits the entries of the directory `path` below `parent`. Unlike opendir(3), it allocates nothing. */
static void visit_entries(int parent, const char *path, entry_visitor *visit, const void *arg)
{
	alignas(struct dirent64) char entries[2048];
	const struct dirent64 *entry;
	const int dir = openat(parent, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
	ssize_t len;

	if (dir < 0)
		return;
	while ((len = getdents64(dir, entries, sizeof(entries))) > 0) {
		for (ssize_t at = 0; at < len; at += entry->d_reclen) {
			entry = (const void *)(entries + at);
			if (strcmp(entry->d_name, ".") && strcmp(entry->d_name, ".."))
				visit(dir, entry, arg);
		}
	}
	close(dir);
}

/* Ends the wal-index of `entry`, which is a -shm or a directory of such. */
static void end_wal_index(int dir, const struct dirent64 *entry, const void *arg)
{
	const struct fsd_numbers *numbers = arg;
	uint8_t headers[WREP_WAL_INDEX_HEADERS_BYTES];

	if (entry->d_type == DT_DIR) {
		visit_entries(dir, entry->d_name, end_wal_index, numbers);
		return;
	}
	AUTO_CLOSE const int fd = openat(dir, entry->d_name, O_RDWR | O_CLOEXEC | O_NOFOLLOW);

	if (fd < 0 || wrep_wal_index_spoil(fd) != 1 || !atomic_load(&numbers->has_cluster_locks))
		return;
	wrep_wal_index_unusable(headers);
	if (pwrite(fd, headers, sizeof(headers), 0) != sizeof(headers))
		wrep_wal_index_spoil(fd);
}

void fsd_forget_wal_indexes(const struct fsd_numbers *numbers, int dir)
{
	visit_entries(dir, ".", end_wal_index, numbers);
}

/* ---- descriptors that bypass the kernel's cache ------------------------------------------------- */

struct bypassing {
	const struct fsd_bypass *request;
	int pidfd; /* of the process whose descriptors are visited */
};

/* Asks no file system: it may be dead or hung. */
static bool is_concerned(const struct fsd_bypass *request, int dir, const char *name)
{
	struct statx about;

	return !statx(dir, name, AT_STATX_DONT_SYNC | AT_NO_AUTOMOUNT | AT_EMPTY_PATH,
		      STATX_TYPE | STATX_INO, &about) &&
	       !about.stx_dev_major && about.stx_dev_minor == request->device &&
	       S_ISREG(about.stx_mode) &&
	       (!request->number || (about.stx_ino & ~FSD_LOST_ITS_NAME) == request->number);
}

static void bypass_descriptor(int dir, const struct dirent64 *entry, const void *arg)
{
	const struct bypassing *b = arg;

	if (!is_concerned(b->request, dir, entry->d_name))
		return;
	const int copy =
		(int)syscall(SYS_pidfd_getfd, b->pidfd, strtol(entry->d_name, NULL, 10), 0);

	/* The process may have given the descriptor's number to another file meanwhile. */
	if (copy < 0 || !is_concerned(b->request, copy, ""))
		return;
	const int flags = fcntl(copy, F_GETFL);

	if (flags >= 0)
		fcntl(copy, F_SETFL, b->request->is_undone ? flags & ~O_DIRECT : flags | O_DIRECT);
}

/* Visits the entries of /proc/PID/fd or /proc/PID/task. `name` begins with the slash. */
static void visit_process(pid_t pid, const char *name, entry_visitor *visit, const void *arg)
{
	char path[sizeof("/proc/2147483647/task")], digits[12] = {};
	char *first = digits + sizeof(digits) - 1;

	for (; pid; pid /= 10) /* printf(3) is not safe here */
		*--first = (char)('0' + pid % 10);
	stpcpy(stpcpy(stpcpy(path, "/proc/"), first), name);
	visit_entries(AT_FDCWD, path, visit, arg);
}

static void bypass_process(const struct fsd_bypass *request, pid_t pid)
{
	if (pid <= 0 || pid == request->daemon || pid == getpid())
		return;
	AUTO_CLOSE const int pidfd = (int)syscall(SYS_pidfd_open, pid, 0);

	if (pidfd >= 0)
		visit_process(pid, "/fd", bypass_descriptor, &(struct bypassing){request, pidfd});
}

static void bypass_entry(int proc, const struct dirent64 *entry, const void *request)
{
	bypass_process(request, (pid_t)strtol(entry->d_name, NULL, 10));
}

void fsd_bypass_cache(const struct fsd_bypass *request)
{
	pid_t pid;

	if (!request->number)
		visit_entries(AT_FDCWD, "/proc", bypass_entry, request);
	while (request->number && read(request->processes_fd, &pid, sizeof(pid)) == sizeof(pid))
		bypass_process(request, pid);
}

static void raise_thread(int dir, const struct dirent64 *entry, const void *daemon)
{
	const pid_t tid = (pid_t)strtol(entry->d_name, NULL, 10);

	if (!tgkill(*(const pid_t *)daemon, tid, 0) && sched_getscheduler(tid) == SCHED_IDLE)
		sched_setscheduler(tid, SCHED_OTHER, &(struct sched_param){});
}

void fsd_raise_threads(pid_t daemon)
{
	visit_process(daemon, "/task", raise_thread, &daemon);
}

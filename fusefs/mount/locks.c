/* /proc/locks tells of all locks of the machine, and taking it stops every lock call there for as long as it
 * is read. /proc/PID/fdinfo/FD tells of one process's locks on one file, and stops nobody.
 */
#include "mount/locks.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>
#include "base/process.h"
#include "clock.h"
#include "mount/numbers.h"
#include "scope.h"

/* All of /proc/locks, to be freed; NULL: no memory. `*at_once`: as of one moment. The kernel hands it out in
 * pieces, and from one to the next counts lines: when a lock goes that was told of already, another one
 * is passed over. */
static char *read_locks(bool *at_once)
{
	size_t len = 0, room = 8192;
	char *text = malloc(room);
	unsigned pieces = 0;
	ssize_t n = 0;
	int fd = open("/proc/locks", O_RDONLY | O_CLOEXEC);

	while (text && fd >= 0 && (n = read(fd, text + len, room - 1 - len)) > 0) {
		len += (size_t)n;
		pieces++;
		if (room - len < 4096 + 1) {
			char *more = realloc(text, room *= 2);

			if (!more)
				free(text);
			text = more;
		}
	}
	if (fd >= 0)
		close(fd);
	if (text)
		text[len] = '\0';
	*at_once = pieces <= 1 && n == 0;
	return text;
}

/* A line of it, "1: POSIX  ADVISORY  WRITE 4711 00:2a:5 120 120": process, device and inode, first and last byte. An OFD
 * lock has "OFDLCK" and the process -1, and a flock has "FLOCK". The last byte may be "EOF". */
struct lock {
	char style[8];
	int pid;
	bool is_write;
	uint64_t number, first, last;
};

/* False: the line tells of no lock that is held on that device. */
static bool parse_line(const char *line, unsigned device, struct lock *lock)
{
	unsigned long long ino, first, last = UINT64_MAX;
	unsigned major, minor;
	char type[6];

	if (sscanf(line, "%*s %7s ADVISORY %5s %d %x:%x:%llu %llu %llu", lock->style, type,
		   &lock->pid, &major, &minor, &ino, &first, &last) < 7 ||
	    major != 0 || minor != device)
		return false;
	lock->number = ino & ~FSD_LOST_ITS_NAME;
	lock->is_write = !strcmp(type, "WRITE");
	lock->first = first;
	lock->last = last;
	return true;
}

/* The same for one file. */
static bool parse_lock(const char *line, const struct fsd_locked_file *file, struct lock *lock)
{
	return parse_line(line, file->device, lock) && lock->number == file->number;
}

void fsd_locks_each(unsigned device, void (*each)(void *arg, uint64_t number, pid_t pid), void *arg)
{
	bool at_once;
	char *text = read_locks(&at_once), *rest = text, *line;
	struct lock lock;

	while ((line = strsep(&rest, "\n")))
		if (parse_line(line, device, &lock))
			each(arg, lock.number, lock.pid > 0 ? lock.pid : 0);
	free(text);
}

/* Which locks are looked for. */
struct wanted {
	const struct fsd_locked_file *file;
	struct wrep_bytes bytes; /* on one of them at least */
	bool is_write; /* write locks only; else any but OFD locks, which the daemon's own are */
	pid_t known;		 /* of several holders this one, if it is among them */
};

/* Who holds one according to this text; -1: one that is not known here; 0: nobody. */
static pid_t find_lock(char *text, const struct wanted *wanted)
{
	pid_t holder = 0;
	struct lock lock;
	char *line;

	while ((line = strsep(&text, "\n")) && (!holder || holder != wanted->known)) {
		if (!parse_lock(line, wanted->file, &lock) || !strcmp(lock.style, "FLOCK") ||
		    (wanted->is_write ? !lock.is_write : lock.pid < 0) ||
		    lock.first > wanted->bytes.last || lock.last < wanted->bytes.first)
			continue;
		if (!lock.pid)
			lock.pid = -1;
		if (!holder || lock.pid == wanted->known)
			holder = lock.pid;
	}
	return holder;
}

/* Where there are too many locks for one piece, so often until one is believed not to be held. */
#define LOCKS_READS 20

static pid_t find_holder(const struct wanted *wanted, char *(*list)(bool *at_once))
{
	const pid_t known = wanted->known;
	bool at_once = false;
	pid_t holder = 0;

	for (int i = 0; i < LOCKS_READS && !at_once && (!holder || (known && holder != known));
	     i++) {
		char *text = list(&at_once);

		holder = find_lock(text, wanted);
		free(text);
	}
	return holder;
}

pid_t fsd_lock_holder(const struct fsd_locked_file *file, uint64_t byte)
{
	return find_holder(&(struct wanted){file, {byte, byte}, .is_write = true}, read_locks);
}

/* Each piece of a long list stops all lock calls of the machine again, so messages about many databases share one reading. */
#define LONG_LIST_BYTES 16384
#define SHARED_MS 1000

/* Returns a recent list for the caller to free. `*is_enough`: it is of one moment, or too long to be read again. */
static char *share_locks(bool *is_enough)
{
	static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
	static uint64_t until_ms;
	static char *shared;

	LOCK_SCOPE(lock);
	if (!shared || rlog_clock_ms() >= until_ms) {
		free(shared);
		shared = read_locks(is_enough);
		if (!shared || strlen(shared) < LONG_LIST_BYTES)
			return TAKE_POINTER(shared);
		until_ms = rlog_clock_ms() + SHARED_MS;
	}
	*is_enough = true;
	return strdup(shared);
}

pid_t fsd_lock_owner(const struct fsd_locked_file *file, const struct wrep_bytes *bytes,
		     pid_t known)
{
	return find_holder(&(struct wanted){file, *bytes, .known = known}, read_locks);
}

pid_t fsd_lock_recent_owner(const struct fsd_locked_file *file, const struct wrep_bytes *bytes,
			    pid_t known)
{
	return find_holder(&(struct wanted){file, *bytes, .known = known}, share_locks);
}

/* ---- one process --------------------------------------------------------------------------------- */

/* Is this descriptor in `dir`, the process's /proc/PID/fd, one of the file? `*hidden` becomes true if it cannot be looked at. */
static bool is_of_file(DIR *dir, const char *descriptor, const struct fsd_locked_file *file,
		       bool *hidden)
{
	struct statx about;

	/* The kernel's own knowledge: asking for more would come back here as a request. */
	if (statx(dirfd(dir), descriptor, AT_STATX_DONT_SYNC, STATX_INO, &about)) {
		*hidden |= errno != ENOENT;
		return false;
	}
	return about.stx_dev_major == 0 && about.stx_dev_minor == file->device &&
	       (about.stx_ino & ~FSD_LOST_ITS_NAME) == file->number;
}

/* The next descriptor of the file that `dir` lists; NULL: there is no more. */
static const char *next_descriptor(DIR *dir, const struct fsd_locked_file *file, bool *hidden)
{
	const struct dirent *entry;

	while (dir && (entry = readdir(dir)))
		if (entry->d_name[0] != '.' && is_of_file(dir, entry->d_name, file, hidden))
			return entry->d_name;
	return NULL;
}

/* Finds a wanted lock of any style that was taken through the descriptor. Each lock has a line "lock:" and then that
 * of /proc/locks. 1: `*lock` is one; 0: there is none; -1: the descriptor is closed by now. */
static int find_lock_through(const struct wanted *wanted, pid_t pid, const char *descriptor,
			     struct lock *lock)
{
	char path[64], line[256];
	int found = -1;
	FILE *text;

	snprintf(path, sizeof(path), "/proc/%d/fdinfo/%.20s", pid, descriptor);
	text = fopen(path, "re");
	while (text && found <= 0 && fgets(line, sizeof(line), text))
		found = !strncmp(line, "lock:", 5) && parse_lock(line + 5, wanted->file, lock) &&
			(lock->is_write || !wanted->is_write) && lock->first <= wanted->bytes.last &&
			lock->last >= wanted->bytes.first;
	if (text)
		fclose(text);
	return found;
}

/* What the locks that were taken through one descriptor amount to. */
static enum wrep_hold hold_through(const struct fsd_locked_file *file, pid_t pid,
				   const char *descriptor)
{
	const struct wanted wanted = {
		file, {WREP_EXCLUSIVE_BYTE, WREP_EXCLUSIVE_BYTE}, .is_write = true};
	struct lock lock;
	const int found = find_lock_through(&wanted, pid, descriptor, &lock);

	if (found <= 0)
		return found ? WREP_HOLD_UNKNOWN : WREP_HOLD_OPEN;
	if (!lock.first)
		return WREP_HOLD_MUTEX;
	if (lock.pid < 0)
		return WREP_HOLD_OFD;
	return lock.first < WREP_EXCLUSIVE_BYTE ? WREP_HOLD_POSIX : WREP_HOLD_KEPT;
}

static DIR *open_descriptors(pid_t pid)
{
	char path[64];

	snprintf(path, sizeof(path), "/proc/%d/fd", pid);
	return fsd_process_execs(pid) ? NULL : opendir(path);
}

bool fsd_has_lock(const struct fsd_locked_file *file, pid_t pid, const struct wrep_bytes *bytes,
		  bool or_read)
{
	const struct wanted wanted = {file, *bytes, .is_write = !or_read};
	DIR *dir = open_descriptors(pid);
	bool has = false, hidden = false;
	const char *descriptor;
	struct lock lock;

	while (!has && (descriptor = next_descriptor(dir, file, &hidden)))
		has = find_lock_through(&wanted, pid, descriptor, &lock) > 0 &&
		      strcmp(lock.style, "FLOCK") != 0;
	if (dir)
		closedir(dir);
	return has;
}

static bool is_dead_writer(pid_t pid, const char *descriptor, unsigned own_device)
{
	struct fsd_locked_file file;
	struct statfs mount;
	struct statx about;
	char path[64];

	snprintf(path, sizeof(path), "/proc/%d/fd/%.20s", pid, descriptor);
	if (statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, STATX_TYPE | STATX_INO, &about) ||
	    !S_ISREG(about.stx_mode) || about.stx_dev_major || about.stx_dev_minor == own_device)
		return false;
	file = (struct fsd_locked_file){.device = about.stx_dev_minor,
					.number = about.stx_ino & ~FSD_LOST_ITS_NAME};
	return hold_through(&file, pid, descriptor) > WREP_HOLD_MUTEX && statfs(path, &mount) &&
	       errno == ENOTCONN;
}

bool fsd_writes_on_dead_mount(pid_t pid, unsigned own_device)
{
	DIR *dir = open_descriptors(pid);
	const struct dirent *entry;
	bool writes = false;

	while (dir && !writes && (entry = readdir(dir)))
		writes = is_dead_writer(pid, entry->d_name, own_device);
	if (dir)
		closedir(dir);
	return writes;
}

/* The numbers of descriptors that have ended a search, in any process. A server has thousands, and uses the same few again. */
#define HINTS 8
static _Atomic int hints[HINTS];

/* What a hinted descriptor holds, if that is `enough`; else WREP_HOLD_NONE. */
static enum wrep_hold hinted_hold(DIR *dir, const struct fsd_locked_file *file, pid_t pid,
				  enum wrep_hold enough)
{
	for (int i = 0; i < HINTS; i++) {
		enum wrep_hold hold = WREP_HOLD_NONE;
		const int hint = hints[i];
		char descriptor[16];

		snprintf(descriptor, sizeof(descriptor), "%d", hint);
		if (hint && is_of_file(dir, descriptor, file, &(bool){false}))
			hold = hold_through(file, pid, descriptor);
		if (hold >= enough)
			return hold;
	}
	return WREP_HOLD_NONE;
}

enum wrep_hold fsd_hold_of(const struct fsd_locked_file *file, pid_t pid)
{
	static _Atomic unsigned turn;
	/* Only one lock can cover the byte that makes a hold exclusive, so the order of the search does not matter. */
	const enum wrep_hold enough = file->has_own_locks ? WREP_HOLD_OPEN : WREP_HOLD_KEPT;
	enum wrep_hold most;
	const char *descriptor;
	bool hidden = false, closed = false;
	DIR *dir = open_descriptors(pid);

	if (!dir)
		return WREP_HOLD_UNKNOWN;
	most = hinted_hold(dir, file, pid, enough);
	while (most < enough && (descriptor = next_descriptor(dir, file, &hidden))) {
		const enum wrep_hold hold = hold_through(file, pid, descriptor);

		closed |= hold == WREP_HOLD_UNKNOWN;
		if (hold > most)
			most = hold;
		if (hold >= enough)
			hints[turn++ % HINTS] = (int)strtol(descriptor, NULL, 10);
	}
	closedir(dir);
	if (most == WREP_HOLD_NONE ? hidden || closed : most == WREP_HOLD_OPEN && closed)
		return WREP_HOLD_UNKNOWN;
	return most;
}

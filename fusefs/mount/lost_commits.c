/* DATA/.dqlitefs/lost-commits is an array of struct record. The first one names the latest mount, and has its first inode number
 * in place of a journal. No writer outlives the machine, so the file is never synced.
 *
 * A daemon that cannot write a record empties the file, which needs no space. An earlier release has left no file. The next
 * daemon then records ANY_JOURNAL for each dead mount of dqlitefs that the kernel still has, unless that belongs to another node.
 */
#include "mount/lost_commits.h"

#include <assert.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <xxhash.h>
#include "base/log.h"
#include "base/open_files.h"
#include "mount/former.h"
#include "mount/kernel.h"
#include "mount/mountinfo.h"
#include "scope.h"

#define FILE_NAME "lost-commits"
#define ANY_JOURNAL 0

struct record {
	uint32_t device;	/* the mount's minor number; 0: the record is free */
	uint32_t serial;	/* tells apart the mounts that have had this number; 0: unknown */
	uint64_t boot, journal; /* hashes of the boot ID and of the path */
};
_Static_assert(sizeof(struct record) == 24, "the layout of the file");

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct record *records GUARDED_BY(lock);
static size_t record_count GUARDED_BY(lock);
static uint64_t boot GUARDED_BY(lock);
static int records_fd GUARDED_BY(lock) = -1;
static int directory_fd GUARDED_BY(lock) = -1; /* the state directory; borrowed */
static bool is_emptied GUARDED_BY(lock);       /* the next change writes all records */
static bool lacks_records GUARDED_BY(lock);    /* of previous mounts */

static uint64_t read_boot(void)
{
	char id[FSD_BOOT_ID_SIZE];

	return fsd_boot_id(id) ? XXH3_64bits(id, strlen(id)) : 0;
}

/* Returns a number that tells this mount from earlier ones on the same device, or -errno. It is the inode number of the
 * mount's directory in sysfs, and those only grow. */
static int64_t find_serial(unsigned device)
{
	char path[48];
	struct stat st;

	snprintf(path, sizeof(path), "devices/virtual/bdi/0:%u", device);
	AUTO_CLOSE const int fd = fsd_kernel_open_in("sysfs", path, O_PATH);

	if (fd < 0)
		return fd;
	if (fstat(fd, &st))
		return -errno;
	return (uint32_t)st.st_ino;
}

static uint32_t read_serial(unsigned device)
{
	const int64_t serial = find_serial(device);

	return serial < 0 ? 0 : (uint32_t)serial;
}

/* Does the record's mount exist? In doubt it does. The kernel lists a connection until its mount's last file is closed. */
static bool mount_exists(const struct record *r) REQUIRES(lock)
{
	char name[16];

	if (!r->device || (r->boot && boot && r->boot != boot))
		return false;
	snprintf(name, sizeof(name), "%u", r->device);
	AUTO_CLOSE const int fd = fsd_kernel_open_in("fusectl", name, O_PATH);
	const int64_t serial = r->serial ? find_serial(r->device) : 0;

	/* The connection may be that of a later mount with this number, which has ended between the two lookups. */
	return fd != -ENOENT && serial != -ENOENT && (serial <= 0 || serial == r->serial);
}

static bool write_records(size_t from, size_t count) REQUIRES(lock)
{
	const size_t len = count * sizeof(*records);

	return pwrite(records_fd, &records[from], len, (off_t)(from * sizeof(*records))) ==
	       (ssize_t)len;
}

static void store(size_t index, struct record r) REQUIRES(lock)
{
	if (index == record_count) {
		struct record *more = reallocarray(records, ++record_count, sizeof(r));

		if (!more)
			abort(); /* the writer's request then fails */
		records = more;
	}
	records[index] = r;
	if (records_fd < 0)
		return;
	is_emptied = !(is_emptied ? write_records(0, record_count) : write_records(index, 1));
	if (!is_emptied || !ftruncate(records_fd, 0))
		return;
	fsd_log('W',
		"cannot write " FILE_NAME " error=\"%s\": end the applications before the daemon "
		"starts again",
		strerror(errno));
	close(records_fd);
	records_fd = -1;
}

static bool has_setting(DIR *connections, unsigned device, const char *name, const char *value)
{
	char path[48], text[16] = "";

	snprintf(path, sizeof(path), "%u/%s", device, name);
	AUTO_CLOSE const int fd = openat(dirfd(connections), path, O_RDONLY | O_CLOEXEC);

	return fd >= 0 && read(fd, text, sizeof(text) - 1) > 0 && !strcmp(text, value);
}

/* Is it a dead mount of dqlitefs? The end of a daemon lifts the first limit (fuse_abort_conn). The
 * second stays at 3/4 of what ops/ops.c has asked for, which rules out most other file systems. */
static bool is_dead_mount(DIR *connections, unsigned device)
{
	return has_setting(connections, device, "max_background", "4294967295\n") &&
	       has_setting(connections, device, "congestion_threshold", "48\n");
}

/* Is the mount another node's? Another path is no proof: the data directory may have moved, or the daemon into a container. */
static bool is_foreign(unsigned device, const char *data) REQUIRES(lock)
{
	return fsd_mountinfo_has_other_source(device, data) &&
	       !fsd_former_may_have_device(directory_fd, device);
}

static void suspect_dead_mounts(const char *data) REQUIRES(lock)
{
	const int fd = fsd_kernel_open_in("fusectl", ".", O_RDONLY | O_DIRECTORY);
	DIR *connections = fd < 0 ? NULL : fdopendir(fd);

	if (!connections) {
		fsd_log('W',
			"cannot list the FUSE connections: end the applications that have used "
			"the previous mount");
		if (fd >= 0)
			close(fd);
		return;
	}
	store(0, (struct record){0});
	for (const struct dirent *entry; (entry = readdir(connections));) {
		const unsigned device = (unsigned)strtoul(entry->d_name, NULL, 10);

		if (is_dead_mount(connections, device) && !is_foreign(device, data))
			store(record_count,
			      (struct record){device, read_serial(device), boot, ANY_JOURNAL});
	}
	closedir(connections);
}

static int read_records(int state_fd) REQUIRES(lock)
{
	struct stat st;

	records_fd = openat(state_fd, FILE_NAME, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
	if (records_fd < 0) /* a node must be able to start on a full disk */
		return errno == ENOSPC || errno == EDQUOT ? 0 : -errno;
	if (fstat(records_fd, &st))
		return -errno;
	records = calloc(1, (size_t)st.st_size + 1);
	if (!records)
		return -ENOMEM;
	record_count = (size_t)st.st_size / sizeof(*records);
	return pread(records_fd, records, (size_t)st.st_size, 0) < 0 ? -errno : 0;
}

/* Did the mount whose first inode number is `first` maintain the lost-commits file? True if record 0 is from this boot and
 * names that mount, or a later one whose daemon was killed while starting. Without a boot ID, it must name that very mount. */
static bool covers(uint64_t first) REQUIRES(lock)
{
	return record_count && first && records[0].boot == boot &&
	       (boot ? records[0].journal >= first : records[0].journal == first);
}

int fsd_lost_commits_open(int state_fd)
{
	LOCK_SCOPE(lock);
	const int rv = read_records(state_fd);
	uint64_t first;

	directory_fd = state_fd;
	boot = read_boot();
	lacks_records = fsd_former_last(state_fd, &first) && !covers(first);
	return rv;
}

void fsd_lost_commits_mounted(const char *data, unsigned device, uint64_t first,
			      bool has_node_locks)
{
	LOCK_SCOPE(lock);

	for (size_t i = 1; i < record_count; i++)
		if (records[i].device &&
		    (records[i].device == device || !mount_exists(&records[i])))
			store(i, (struct record){0});
	if (lacks_records && has_node_locks)
		suspect_dead_mounts(data);
	store(0, (struct record){has_node_locks ? device : 0, read_serial(device), boot, first});
}

uint32_t fsd_lost_commits_record(const char *journal)
{
	struct record r;
	uint32_t i = 1;
	LOCK_SCOPE(lock);

	if (!record_count || !records[0].device)
		return 0;
	r = records[0];
	r.journal = XXH3_64bits(journal, strlen(journal));
	while (i < record_count && records[i].device)
		i++;
	store(i, r);
	return i;
}

void fsd_lost_commits_erase(uint32_t record)
{
	LOCK_SCOPE(lock);

	assert(record && record < record_count);
	store(record, (struct record){0});
}

bool fsd_lost_commits_bar(const char *journal)
{
	static struct fsd_log_limit limit;
	const uint64_t hash = XXH3_64bits(journal, strlen(journal));
	LOCK_SCOPE(lock);

	for (size_t i = 1; i < record_count; i++) {
		if ((records[i].journal != hash && records[i].journal != ANY_JOURNAL) ||
		    records[i].device == records[0].device)
			continue;
		if (!mount_exists(&records[i])) {
			store(i, (struct record){0});
			continue;
		}
		fsd_log_limited(
			&limit, 'W',
			"refused a journal to a program that the daemon cannot tell from an "
			"interrupted writer name=%s device=0:%u: restart the programs and containers "
			"that still hold the previous mount, or give the daemon --pid=host "
			"and CAP_SYS_PTRACE",
			journal, records[i].device);
		return true;
	}
	return false;
}

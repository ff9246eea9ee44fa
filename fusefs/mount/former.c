/* Each mount leaves a line in DATA/.dqlitefs/mounts, behind one with the number of this boot of the machine:
 *
 *   7b1e6e2c-...                  another boot: nothing of it is open
 *   52 12803711022 2147484031     device, first inode number, id of the mount
 *
 * A file or directory that a process has open is of that mount when it is reached through it: the id of a mount is never
 * used again. In a container the mount has another id. There it counts that the file lies on that device, and has an inode
 * number that was given between the begin of that mount and of the one at hand (numbers.h). The kernel uses the number of a
 * device again as soon as nobody has anything of it open, for another mount of ours, too: then that one is mounted.
 *
 * A line that nobody is found for is left out when the file is written the next time.
 */
#include "mount/former.h"

#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "guarded.h"
#include "mount/mountinfo.h"
#include "mount/numbers.h"
#include "node/log.h"

#ifndef STATX_MNT_ID_UNIQUE /* Linux 6.8 */
#define STATX_MNT_ID_UNIQUE 0x4000U
#endif

#define RECORDS "mounts"
#define RECORDS_MAX 32 /* former mounts that are remembered */
#define BOOT_SIZE 64

struct record {
	unsigned device;
	uint64_t first, mount_id;
	bool used;
};

struct fsd_former {
	struct record records[RECORDS_MAX +
			      1]; /* the last one is the mount that is there; constant then */
	size_t count;
	pthread_mutex_t lock;
	pid_t users[FSD_FORMER_USERS] GUARDED_BY(lock);
	size_t user_count GUARDED_BY(lock);
};

struct fsd_former *fsd_former_new(void)
{
	struct fsd_former *f = calloc(1, sizeof(*f));

	if (f)
		pthread_mutex_init(&f->lock, NULL);
	return f;
}

/* ---- the file ---------------------------------------------------------------------------------- */

static void read_boot(char out[BOOT_SIZE])
{
	FILE *file = fopen("/proc/sys/kernel/random/boot_id", "re");

	if (!file || !fgets(out, BOOT_SIZE, file))
		strcpy(out, "unknown\n");
	if (file)
		fclose(file);
}

static void read_records(struct fsd_former *f, int state_fd)
{
	int fd = openat(state_fd, RECORDS, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	FILE *file = fd < 0 ? NULL : fdopen(fd, "r");
	char boot[BOOT_SIZE], line[BOOT_SIZE + 1];
	struct record r = {0};

	read_boot(boot);
	if (file && fgets(line, sizeof(line), file) && !strcmp(line, boot))
		while (f->count < RECORDS_MAX && fscanf(file, "%u %" SCNu64 " %" SCNu64, &r.device,
							&r.first, &r.mount_id) == 3)
			f->records[f->count++] = r;
	if (file)
		fclose(file);
	else if (fd >= 0)
		close(fd);
}

static void write_records(const struct fsd_former *f, int state_fd)
{
	int fd = openat(state_fd, RECORDS, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW,
			0600);
	FILE *file = fd < 0 ? NULL : fdopen(fd, "w");
	char boot[BOOT_SIZE];
	bool ok = file;

	read_boot(boot);
	if (file) {
		fputs(boot, file);
		for (size_t i = 0; i < f->count; i++)
			if (f->records[i].used || i + 1 == f->count)
				fprintf(file, "%u %" PRIu64 " %" PRIu64 "\n", f->records[i].device,
					f->records[i].first, f->records[i].mount_id);
		ok = !ferror(file);
		ok &= !fclose(file);
	} else if (fd >= 0) {
		close(fd);
	}
	if (!ok)
		fsd_log('W',
			"cannot record this mount error=%s: programs that outlive it will not be "
			"named",
			strerror(errno));
}

/* ---- processes --------------------------------------------------------------------------------- */

/* Is what that name leads to, a descriptor or a working directory, of a former mount? */
static bool is_former(struct fsd_former *f, int dir_fd, const char *name, bool contained)
{
	const uint64_t now = f->records[f->count - 1].first;
	struct statx about;
	uint64_t place;
	bool has_id;

	/* The kernel's own knowledge: a file system that does not answer is not asked. */
	if (statx(dir_fd, name, AT_STATX_DONT_SYNC, STATX_INO | STATX_MNT_ID_UNIQUE, &about) ||
	    about.stx_dev_major)
		return false;
	place = fsd_numbers_place(about.stx_ino);
	has_id = about.stx_mask & STATX_MNT_ID_UNIQUE; /* older kernels use an id again */
	for (size_t i = 0; i + 1 < f->count; i++) {
		struct record *r = &f->records[i];

		if (about.stx_dev_minor != r->device)
			continue;
		if ((has_id && about.stx_mnt_id == r->mount_id) ||
		    ((contained || !has_id) && place >= r->first && place < now &&
		     !fsd_mountinfo_has_device(r->device))) {
			r->used = true;
			return true;
		}
	}
	return false;
}

/* Is it in another mount namespace than this daemon? */
static bool has_own_mounts(pid_t pid)
{
	struct stat own, its;
	char path[64];

	snprintf(path, sizeof(path), "/proc/%d/ns/mnt", pid);
	return !stat("/proc/self/ns/mnt", &own) && !stat(path, &its) && own.st_ino != its.st_ino;
}

static bool has_former(struct fsd_former *f, pid_t pid)
{
	const bool contained = has_own_mounts(pid);
	char path[64];
	struct dirent *entry;
	bool has;
	DIR *dir;

	snprintf(path, sizeof(path), "/proc/%d/cwd", pid);
	has = is_former(f, AT_FDCWD, path, contained);
	snprintf(path, sizeof(path), "/proc/%d/fd", pid);
	dir = has ? NULL : opendir(path);
	while (dir && !has && (entry = readdir(dir)))
		has = entry->d_name[0] != '.' && is_former(f, dirfd(dir), entry->d_name, contained);
	if (dir)
		closedir(dir);
	return has;
}

static void look_at_all(struct fsd_former *f)
{
	DIR *dir = opendir("/proc");
	struct dirent *entry;
	pid_t pid;

	pthread_mutex_lock(&f->lock);
	while (dir && f->user_count < FSD_FORMER_USERS && (entry = readdir(dir))) {
		pid = isdigit((unsigned char)entry->d_name[0]) ? atoi(entry->d_name) : 0;
		if (pid && pid != getpid() && has_former(f, pid))
			f->users[f->user_count++] = pid;
	}
	pthread_mutex_unlock(&f->lock);
	if (dir)
		closedir(dir);
}

size_t fsd_former_users(struct fsd_former *f, pid_t pids[FSD_FORMER_USERS])
{
	size_t count = 0;

	pthread_mutex_lock(&f->lock);
	for (size_t i = 0; i < f->user_count; i++)
		if (has_former(f, f->users[i]))
			f->users[count++] = f->users[i];
	f->user_count = count;
	memcpy(pids, f->users, count * sizeof(*pids));
	pthread_mutex_unlock(&f->lock);
	return count;
}

void fsd_former_mounted(struct fsd_former *f, int state_fd, const struct fsd_mounted *mounted)
{
	struct record *r;
	struct statx about = {0};

	read_records(f, state_fd);
	r = &f->records[f->count++];
	*r = (struct record){.device = mounted->device, .first = mounted->first};
	if (!statx(AT_FDCWD, mounted->mountpoint, AT_STATX_DONT_SYNC | AT_NO_AUTOMOUNT,
		   STATX_MNT_ID_UNIQUE, &about))
		r->mount_id = about.stx_mnt_id;
	if (f->count > 1)
		look_at_all(f);
	write_records(f, state_fd);
}

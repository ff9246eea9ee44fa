#include "client/programs.h"

#include <ctype.h>
#include <fcntl.h>
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "node/paths.h"
#include "node/process.h"
#include "scope.h"

#define NAMED_MAX 5

/* The next one of /proc; 0: that was the last. */
static pid_t next_process(DIR *proc)
{
	struct dirent *entry;

	while ((entry = readdir(proc)))
		if (isdigit((unsigned char)entry->d_name[0]))
			return atoi(entry->d_name);
	return 0;
}

/* ---- who uses a mount ---------------------------------------------------------------------------- */

/* Does the link lead into the mount? */
static bool leads_in(int dir_fd, const char *name, int mount_id)
{
	struct statx about;

	return !statx(dir_fd, name, AT_STATX_DONT_SYNC, STATX_MNT_ID, &about) &&
	       about.stx_mnt_id == (uint64_t)mount_id;
}

/* Does any of those in that directory of the process? */
static bool any_leads_in(int process_fd, const char *name, int mount_id)
{
	const int fd = openat(process_fd, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	AUTO_CLOSEDIR DIR *dir = fd < 0 ? NULL : fdopendir(fd);
	struct dirent *entry;
	bool any = false;

	while (dir && !any && (entry = readdir(dir)))
		any = entry->d_name[0] != '.' && leads_in(fd, entry->d_name, mount_id);
	return any;
}

static bool uses(pid_t pid, int mount_id)
{
	char path[32];
	AUTO_CLOSE int fd = -1;

	snprintf(path, sizeof(path), "/proc/%d", pid);
	fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd < 0)
		return false;
	return leads_in(fd, "cwd", mount_id) || leads_in(fd, "root", mount_id) ||
	       any_leads_in(fd, "fd", mount_id) || any_leads_in(fd, "map_files", mount_id);
}

bool fsd_programs_in(int mount_id, char *out, size_t size)
{
	FILE *to = fmemopen(out, size, "w");
	AUTO_CLOSEDIR DIR *proc = opendir("/proc");
	unsigned count = 0;
	char name[64];
	pid_t pid;

	while (to && proc && (pid = next_process(proc))) {
		if (!uses(pid, mount_id) || ++count > NAMED_MAX)
			continue;
		fsd_process_name(pid, name, sizeof(name));
		fprintf(to, "%s%s (pid %d)", count > 1 ? ", " : "", name, pid);
	}
	if (count > NAMED_MAX)
		fprintf(to, " and %u more", count - NAMED_MAX);
	if (to)
		fclose(to);
	return count;
}

/* ---- who makes one ------------------------------------------------------------------------------- */

/* Is that word of its command line the directory? */
static bool is_path(pid_t pid, const char *word, const char *mountpoint)
{
	char path[PATH_MAX + 32], resolved[PATH_MAX];

	if (word[0] == '/')
		snprintf(path, sizeof(path), "%s", word);
	else
		snprintf(path, sizeof(path), "/proc/%d/cwd/%s", pid, word);
	return !fsd_path_resolve(path, resolved) && !strcmp(resolved, mountpoint);
}

/* "dqlitefs mount ... MOUNTPOINT", or as mount(8) calls it: "mount.dqlitefs DATA MOUNTPOINT ...". */
static bool is_mount_of(pid_t pid, const char *mountpoint)
{
	char path[32], *word = NULL;
	bool is = false, is_data = false;
	size_t room = 0;
	FILE *file;

	fsd_process_name(pid, path, sizeof(path));
	is_data = !strncmp(path, "mount.", 6) && strstr(path, ".dqli"); /* it has 15 bytes */
	if (!is_data && strcmp(path, "dqlitefs") != 0)
		return false;
	snprintf(path, sizeof(path), "/proc/%d/cmdline", pid);
	file = fopen(path, "re");
	for (int i = 0; file && !is && getdelim(&word, &room, '\0', file) > 0; i++) {
		if (i == 1 && !is_data && strcmp(word, "mount") != 0)
			break;
		is = i > 1 && !is_data && is_path(pid, word, mountpoint);
		is_data = i ? !strcmp(word, "--data") : is_data;
	}
	free(word);
	if (file)
		fclose(file);
	return is;
}

/* Has the process a descriptor for `path` itself, or with `below` for a file under it? */
static bool has_open(pid_t pid, const char *path, bool below)
{
	const ssize_t path_len = (ssize_t)strlen(path);
	char fds[32], target[PATH_MAX];
	struct dirent *entry;
	bool has = false;
	AUTO_CLOSEDIR DIR *dir = NULL;

	snprintf(fds, sizeof(fds), "/proc/%d/fd", pid);
	dir = opendir(fds);
	while (dir && !has && (entry = readdir(dir))) {
		const ssize_t len = readlinkat(dirfd(dir), entry->d_name, target, sizeof(target));

		has = (below ? len > path_len && target[path_len] == '/' : len == path_len) &&
		      !memcmp(target, path, (size_t)path_len);
	}
	return has;
}

pid_t fsd_programs_mounting(const char *mountpoint)
{
	AUTO_CLOSEDIR DIR *proc = opendir("/proc");
	pid_t pid = 0;

	/* A process with the device has mounted already, and ends when its files are closed. */
	while (proc && (pid = next_process(proc)))
		if (!has_open(pid, "/dev/fuse", false) && is_mount_of(pid, mountpoint))
			break;
	return pid;
}

/* ---- who has a data directory -------------------------------------------------------------------- */

static bool shares_mounts(pid_t pid)
{
	struct stat own, other;
	char path[32];

	snprintf(path, sizeof(path), "/proc/%d/ns/mnt", pid);
	return !stat("/proc/self/ns/mnt", &own) && !stat(path, &other) &&
	       own.st_dev == other.st_dev && own.st_ino == other.st_ino;
}

bool fsd_programs_hold(const char *path)
{
	AUTO_CLOSEDIR DIR *proc = opendir("/proc");
	pid_t pid = 0;

	while (proc && (pid = next_process(proc)))
		if (shares_mounts(pid) && has_open(pid, path, true))
			break;
	return pid;
}

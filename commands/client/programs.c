#include "client/programs.h"

#include <ctype.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "base/identity.h"
#include "base/paths.h"
#include "base/process.h"
#include "scope.h"

/* The next one of /proc; 0: that was the last. */
static pid_t next_process(DIR *proc)
{
	struct dirent *entry;

	while ((entry = readdir(proc)))
		if (isdigit((unsigned char)entry->d_name[0]))
			return atoi(entry->d_name);
	return 0;
}

/* ---- who makes a mount --------------------------------------------------------------------------- */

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

pid_t fsd_programs_serving(const char *mountpoint)
{
	AUTO_CLOSEDIR DIR *proc = opendir("/proc");
	pid_t pid = 0;

	while (proc && (pid = next_process(proc)))
		if (is_mount_of(pid, mountpoint) && shares_mounts(pid) &&
		    has_open(pid, "/dev/fuse", false))
			break;
	return pid;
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

/* ---- which nodes run ----------------------------------------------------------------------------- */

/* Tells mount namespaces apart for every user; shares_mounts() works only for root. -1: unknown. */
static long first_mount_id(pid_t pid)
{
	char path[32], text[16] = "";
	AUTO_CLOSE int fd = -1;

	snprintf(path, sizeof(path), "/proc/%d/mountinfo", pid);
	fd = open(path, O_RDONLY | O_CLOEXEC);
	return fd >= 0 && read(fd, text, sizeof(text) - 1) > 0 ? strtol(text, NULL, 10) : -1;
}

/* Returns whether the process is a `dqlitefs mount`. */
static bool visit_arguments(pid_t pid, fsd_path_fn *visit, void *arg)
{
	AUTO_FREE char *word = NULL;
	bool is_mount = false, is_data = false;
	char path[32];
	size_t room = 0;
	FILE *file;

	snprintf(path, sizeof(path), "/proc/%d/cmdline", pid);
	file = fopen(path, "re");
	for (int i = 0; file && getdelim(&word, &room, '\0', file) > 0; i++) {
		if (is_mount && !is_data && word[0] == '/')
			visit(arg, word);
		is_mount |= i == 1 && !strcmp(word, "mount");
		is_data = !strcmp(word, "--data");
	}
	if (file)
		fclose(file);
	return is_mount;
}

static void visit_data_directory(pid_t pid, fsd_path_fn *visit, void *arg)
{
	AUTO_CLOSEDIR DIR *dir = NULL;
	char fds[32];

	snprintf(fds, sizeof(fds), "/proc/%d/fd", pid);
	dir = opendir(fds);
	for (const struct dirent *entry; dir && (entry = readdir(dir));) {
		char target[PATH_MAX] = "", *name;

		if (readlinkat(dirfd(dir), entry->d_name, target, sizeof(target) - 1) < 0)
			continue;
		name = strrchr(target, '/');
		if (name && !strcmp(name + 1, FSD_STATE_DIR)) {
			*name = '\0';
			visit(arg, target);
			return;
		}
	}
}

/* Any user can give a process our name and command line. */
static bool is_our_program(pid_t pid)
{
	struct stat st;
	char text[32];

	fsd_process_name(pid, text, sizeof(text));
	if (strncmp(text, "dqlitefs", strlen("dqlitefs")) != 0)
		return false;
	snprintf(text, sizeof(text), "/proc/%d", pid);
	return !stat(text, &st) && !st.st_uid;
}

void fsd_programs_each_node_path(fsd_path_fn *visit, void *arg)
{
	AUTO_CLOSEDIR DIR *proc = opendir("/proc");
	const long own = first_mount_id(getpid());

	for (pid_t pid; proc && (pid = next_process(proc));)
		if (is_our_program(pid) && first_mount_id(pid) == own &&
		    !has_open(pid, "/dev/fuse", false) && visit_arguments(pid, visit, arg))
			visit_data_directory(pid, visit, arg);
}

#include "client/programs.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "base/identity.h"
#include "base/open_files.h"
#include "base/paths.h"
#include "base/process.h"
#include "scope.h"

static DIR *open_descriptors(pid_t pid)
{
	char path[32];

	snprintf(path, sizeof(path), "/proc/%d/fd", pid);
	return opendir(path);
}

/* Sets `target` to the path of the next descriptor. False after the last. `descriptors` may be NULL. */
static bool next_target(DIR *descriptors, char target[PATH_MAX])
{
	for (const struct dirent *entry; descriptors && (entry = readdir(descriptors));) {
		const ssize_t len = readlinkat(dirfd(descriptors), entry->d_name, target, PATH_MAX - 1);

		if (len >= 0) {
			target[len] = '\0';
			return true;
		}
	}
	return false;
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
	AUTO_FREE char *words = NULL;
	char name[32];
	bool is_data;

	fsd_process_name(pid, name, sizeof(name));
	is_data = !strncmp(name, "mount.", 6) && strstr(name, ".dqli"); /* it has 15 bytes */
	if (!is_data && strcmp(name, "dqlitefs") != 0)
		return false;
	const size_t len = fsd_process_read_all(pid, "cmdline", &words);

	for (size_t i = 0, at = 0; at < len; i++, at += strlen(words + at) + 1) {
		if (i == 1 && !is_data && strcmp(words + at, "mount") != 0)
			break;
		if (i > 1 && !is_data && is_path(pid, words + at, mountpoint))
			return true;
		is_data = i ? !strcmp(words + at, "--data") : is_data;
	}
	return false;
}

/* Has the process a descriptor for `path` itself, or with `below` for a file under it? */
static bool has_open(pid_t pid, const char *path, bool below)
{
	AUTO_CLOSEDIR DIR *descriptors = open_descriptors(pid);
	const size_t len = strlen(path);

	for (char target[PATH_MAX]; next_target(descriptors, target);)
		if (!strncmp(target, path, len) && target[len] == (below ? '/' : '\0'))
			return true;
	return false;
}

pid_t fsd_programs_mounting(const char *mountpoint)
{
	AUTO_CLOSEDIR DIR *proc = opendir("/proc");
	pid_t pid;

	/* A process with the device has mounted already, and ends when its files are closed. */
	while ((pid = fsd_process_next(proc)))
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
	pid_t pid;

	while ((pid = fsd_process_next(proc)))
		if (is_mount_of(pid, mountpoint) && shares_mounts(pid) &&
		    has_open(pid, "/dev/fuse", false))
			break;
	return pid;
}

bool fsd_programs_hold(const char *path)
{
	AUTO_CLOSEDIR DIR *proc = opendir("/proc");
	pid_t pid;

	while ((pid = fsd_process_next(proc)))
		if (shares_mounts(pid) && has_open(pid, path, true))
			break;
	return pid;
}

/* ---- which nodes run ----------------------------------------------------------------------------- */

/* Tells mount namespaces apart for every user; shares_mounts() works only for root. -1: unknown. */
static long first_mount_id(pid_t pid)
{
	char text[16];

	return fsd_process_read(pid, "mountinfo", text, sizeof(text)) ? strtol(text, NULL, 10) : -1;
}

/* Returns whether the process is a `dqlitefs mount`. */
static bool visit_arguments(pid_t pid, fsd_path_fn *visit, void *arg)
{
	AUTO_FREE char *words = NULL;
	const size_t len = fsd_process_read_all(pid, "cmdline", &words);
	bool is_mount = false, is_data = false;

	for (size_t i = 0, at = 0; at < len; i++, at += strlen(words + at) + 1) {
		const char *word = words + at;

		if (is_mount && !is_data && word[0] == '/')
			visit(arg, word);
		is_mount |= i == 1 && !strcmp(word, "mount");
		is_data = !strcmp(word, "--data");
	}
	return is_mount;
}

static void visit_data_directory(pid_t pid, fsd_path_fn *visit, void *arg)
{
	AUTO_CLOSEDIR DIR *descriptors = open_descriptors(pid);

	for (char target[PATH_MAX]; next_target(descriptors, target);) {
		char *name = strrchr(target, '/');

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

	for (pid_t pid; (pid = fsd_process_next(proc));)
		if (is_our_program(pid) && first_mount_id(pid) == own &&
		    !has_open(pid, "/dev/fuse", false) && visit_arguments(pid, visit, arg))
			visit_data_directory(pid, visit, arg);
}

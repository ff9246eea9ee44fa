#include "base/open_files.h"

#include <ctype.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include "scope.h"
#include "whole.h"

#define STAT_SIZE 1280 /* 52 numbers */
#define PF_EXITING 4

/* -errno if an open has lacked descriptors or memory. Else 0: the process has ended, or the caller may not inspect it. */
static int shortage(void)
{
	return errno == EMFILE || errno == ENFILE || errno == ENOMEM ? -errno : 0;
}

/* Fills `p` from the text of /proc/PID/stat: "PID (NAME) STATE PARENT GROUP ...". NAME may hold any byte. False if it is malformed. */
static bool parse_stat(char *text, struct fsd_process *p)
{
	const char *name = strchr(text, '(');
	char *at = strrchr(text, ')');
	unsigned long long fields[53]; /* by their numbers in proc_pid_stat(5) */

	if (!name || !at || strlen(at) < 3)
		return false;
	snprintf(p->name, sizeof(p->name), "%.*s", (int)(at - name - 1), name + 1);
	p->state = at[2];
	at += 3;
	for (int i = 4; i <= 52; i++)
		fields[i] = strtoull(at, &at, 10);
	p->parent = (pid_t)fields[4];
	p->group = (pid_t)fields[5];
	p->has_terminal = fields[7];
	p->is_exiting = fields[9] & PF_EXITING;
	p->started_ticks = fields[22];
	p->exit_status = (int)fields[52];
	return true;
}

int fsd_process_open(pid_t pid, const char *name)
{
	char path[64];

	snprintf(path, sizeof(path), "/proc/%d/%s", pid, name);
	return open(path, O_RDONLY | O_CLOEXEC);
}

/* Reads as fsd_process_read(), and closes `opened`, which may be -1. */
static size_t read_start(int opened, char *text, size_t size)
{
	AUTO_CLOSE const int fd = opened;
	const ssize_t got = fd < 0 ? 0 : read(fd, text, size - 1);
	const size_t len = got < 0 ? 0 : (size_t)got;

	text[len] = '\0';
	return len;
}

size_t fsd_process_read(pid_t pid, const char *name, char *text, size_t size)
{
	return read_start(fsd_process_open(pid, name), text, size);
}

size_t fsd_boot_id(char out[FSD_BOOT_ID_SIZE])
{
	return read_start(open("/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC), out,
			  FSD_BOOT_ID_SIZE);
}

size_t fsd_process_read_all(pid_t pid, const char *name, char **text)
{
	AUTO_CLOSE const int fd = fsd_process_open(pid, name);
	const ssize_t len = fd < 0 ? 0 : rlog_stream_read_all(fd, SIZE_MAX, text);

	return len < 0 ? 0 : (size_t)len;
}

const char *fsd_process_field(const char *text, const char *label)
{
	const size_t len = strlen(label);

	for (const char *at = text; at && (at = strstr(at, label)); at += len)
		if ((at == text || at[-1] == '\n') && at[len] == ':')
			return at + len + 1 + strspn(at + len + 1, " \t");
	return "";
}

struct fsd_process fsd_process_stat(pid_t pid)
{
	struct fsd_process process = {.fd = -1};
	char text[STAT_SIZE];

	if (fsd_process_read(pid, "stat", text, sizeof(text)) && parse_stat(text, &process))
		process.pid = pid;
	return process;
}

int fsd_process_visit(pid_t pid, fsd_process_visitor *visit, void *arg)
{
	AUTO_CLOSE const int fd = fsd_process_open(pid, "");
	struct fsd_process process = {.fd = fd, .pid = pid};
	char text[STAT_SIZE];

	if (fd < 0 || !read_start(openat(fd, "stat", O_RDONLY | O_CLOEXEC), text, sizeof(text)))
		return shortage();
	return parse_stat(text, &process) ? visit(&process, arg) : 0;
}

pid_t fsd_process_next(DIR *proc)
{
	for (const struct dirent *entry; proc && (entry = readdir(proc));)
		if (isdigit((unsigned char)entry->d_name[0]))
			return (pid_t)strtol(entry->d_name, NULL, 10);
	return 0;
}

int fsd_process_visit_all(fsd_process_visitor *visit, void *arg)
{
	AUTO_CLOSEDIR DIR *proc = opendir("/proc");
	int rv = proc ? 0 : shortage();

	for (pid_t pid; !rv && (pid = fsd_process_next(proc));)
		rv = fsd_process_visit(pid, visit, arg);
	return rv;
}

/* A walk over the files of one process. */
struct walk {
	int fd; /* its directory in /proc */
	bool includes_disks;
	fsd_file_visitor *note;
	void *arg;
};

/* The access mode of a descriptor, as S_IRUSR and S_IWUSR, from the mode of its link `name` in /proc/PID/fd; or 0. */
static mode_t access_of(int dir_fd, const char *name)
{
	struct stat link;

	return fstatat(dir_fd, name, &link, AT_SYMLINK_NOFOLLOW)
		       ? 0
		       : link.st_mode & (S_IRUSR | S_IWUSR);
}

static void follow_link(const struct walk *w, int dir_fd, const char *name)
{
	const unsigned wanted = STATX_TYPE | STATX_INO | STATX_MNT_ID_UNIQUE;
	struct statx about;

	if (statx(dir_fd, name, AT_STATX_DONT_SYNC | AT_NO_AUTOMOUNT, wanted, &about) ||
	    (about.stx_dev_major && !w->includes_disks))
		return;
	const mode_t access = S_ISREG(about.stx_mode) ? access_of(dir_fd, name) : S_IRUSR;
	const struct fsd_open_file file = {.major = about.stx_dev_major,
					   .device = about.stx_dev_minor,
					   .inode = about.stx_ino,
					   .mount_id = about.stx_mask & STATX_MNT_ID_UNIQUE
							       ? about.stx_mnt_id
							       : 0,
					   .is_directory = S_ISDIR(about.stx_mode),
					   .is_regular = S_ISREG(about.stx_mode),
					   .is_readable = access & S_IRUSR,
					   .is_writable = access & S_IWUSR,
					   .is_path = !access,
					   .dir_fd = dir_fd,
					   .link = name};

	w->note(&file, w->arg);
}

static int walk_descriptors(const struct walk *w)
{
	AUTO_CLOSE int fd = openat(w->fd, "fd", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	AUTO_CLOSEDIR DIR *dir = fd < 0 ? NULL : fdopendir(fd);
	const struct dirent *entry;

	if (!dir)
		return shortage();
	TAKE_FD(fd);
	follow_link(w, w->fd, "cwd");
	while ((entry = readdir(dir)))
		if (entry->d_name[0] != '.')
			follow_link(w, dirfd(dir), entry->d_name);
	return 0;
}

/* A line of /proc/PID/maps is "FROM-TO RIGHTS OFFSET MAJOR:MINOR INODE PATH". Only the inode is decimal. */
static void note_mapping(const struct walk *w, char *line)
{
	const unsigned long long from = strtoull(line, &line, 16),
				 to = strtoull(line + 1, &line, 16);
	struct fsd_open_file file = {.dir_fd = w->fd};
	char link[64];

	line++;
	file.rights = strsep(&line, " ");
	if (!strsep(&line, " ") || !line)
		return;
	file.major = (unsigned)strtoul(line, &line, 16);
	file.device = (unsigned)strtoul(line + 1, &line, 16);
	file.inode = strtoull(line, &line, 10);
	file.path = line + strspn(line, " ");
	line[strcspn(line, "\n")] = '\0';
	if (file.rights[3] == 's' && snprintf(link, sizeof(link), "map_files/%llx-%llx", from, to))
		file.link = link;
	if (file.inode && (!file.major || w->includes_disks))
		w->note(&file, w->arg);
}

static int walk_mappings(const struct walk *w)
{
	AUTO_CLOSE int fd = openat(w->fd, "maps", O_RDONLY | O_CLOEXEC);
	FILE *maps = fd < 0 ? NULL : fdopen(fd, "r");
	AUTO_FREE char *line = NULL;
	size_t room = 0;

	if (!maps)
		return shortage();
	TAKE_FD(fd);
	while (getline(&line, &room, maps) > 0)
		note_mapping(w, line);
	// NOLINTNEXTLINE(clang-analyzer-unix.Malloc): the analyzer does not see AUTO_FREE
	fclose(maps);
	return 0;
}

int fsd_process_descriptors(const struct fsd_process *process, fsd_file_visitor *note, void *arg)
{
	return walk_descriptors(&(struct walk){process->fd, false, note, arg});
}

int fsd_process_mappings(const struct fsd_process *process, fsd_file_visitor *note, void *arg)
{
	return process->state == 'D' ? 0
				     : walk_mappings(&(struct walk){process->fd, false, note, arg});
}

int fsd_process_files(pid_t pid, unsigned which, fsd_file_visitor *note, void *arg)
{
	AUTO_CLOSE const int fd = fsd_process_open(pid, "");
	const struct walk w = {fd, true, note, arg};
	int rv;

	if (fd < 0)
		return shortage();
	rv = which & FSD_DESCRIPTORS ? walk_descriptors(&w) : 0;
	return rv || !(which & FSD_MAPPINGS) ? rv : walk_mappings(&w);
}

int fsd_process_signal(const struct fsd_process *process, int signal)
{
	return syscall(SYS_pidfd_send_signal, process->fd, signal, NULL, 0) ? -errno : 0;
}

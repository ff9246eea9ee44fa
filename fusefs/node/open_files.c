#include "node/open_files.h"

#include <ctype.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include "scope.h"

/* -errno if an open has lacked descriptors or memory. Else 0: the process has ended, or the caller may not inspect it. */
static int shortage(void)
{
	return errno == EMFILE || errno == ENFILE || errno == ENOMEM ? -errno : 0;
}

/* /proc/PID/stat is "PID (NAME) STATE PARENT GROUP ...", with the start time as its 22nd field. NAME may hold any byte. */
static bool parse_stat(char *text, struct fsd_process *p)
{
	const char *name = strchr(text, '(');
	char *at = strrchr(text, ')');

	if (!name || !at || strlen(at) < 3)
		return false;
	snprintf(p->name, sizeof(p->name), "%.*s", (int)(at - name - 1), name + 1);
	p->state = at[2];
	p->parent = (pid_t)strtol(at + 3, &at, 10);
	p->group = (pid_t)strtol(at, &at, 10);
	for (int field = 6; field <= 22; field++)
		p->started_ticks = strtoull(at, &at, 10);
	return true;
}

int fsd_process_visit(pid_t pid, fsd_process_visitor *visit, void *arg)
{
	AUTO_CLOSE int fd = -1, stat_fd = -1;
	struct fsd_process process = {.pid = pid};
	char text[1024];
	ssize_t len;

	snprintf(text, sizeof(text), "/proc/%d", pid);
	process.fd = fd = open(text, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd >= 0)
		stat_fd = openat(fd, "stat", O_RDONLY | O_CLOEXEC);
	len = stat_fd < 0 ? -1 : read(stat_fd, text, sizeof(text) - 1);
	if (len < 0)
		return shortage();
	text[len] = '\0';
	return parse_stat(text, &process) ? visit(&process, arg) : 0;
}

int fsd_process_visit_all(fsd_process_visitor *visit, void *arg)
{
	AUTO_CLOSEDIR DIR *proc = opendir("/proc");
	const struct dirent *entry;
	int rv = proc ? 0 : shortage();

	while (proc && !rv && (entry = readdir(proc)))
		if (isdigit((unsigned char)entry->d_name[0]))
			rv = fsd_process_visit((pid_t)strtol(entry->d_name, NULL, 10), visit, arg);
	return rv;
}

/* The mode of a link in /proc/PID/fd is the access mode of the descriptor. */
static mode_t access_of(int dir_fd, const char *name)
{
	struct stat link;

	return fstatat(dir_fd, name, &link, AT_SYMLINK_NOFOLLOW)
		       ? 0
		       : link.st_mode & (S_IRUSR | S_IWUSR);
}

static void follow_link(int dir_fd, const char *name, fsd_file_visitor *note, void *arg)
{
	const unsigned wanted = STATX_TYPE | STATX_INO | STATX_MNT_ID_UNIQUE;
	struct statx about;

	if (statx(dir_fd, name, AT_STATX_DONT_SYNC | AT_NO_AUTOMOUNT, wanted, &about) ||
	    about.stx_dev_major)
		return;
	const mode_t access = S_ISREG(about.stx_mode) ? access_of(dir_fd, name) : S_IRUSR;

	note(&(struct fsd_open_file){.device = about.stx_dev_minor,
				     .inode = about.stx_ino,
				     .mount_id = about.stx_mask & STATX_MNT_ID_UNIQUE
							 ? about.stx_mnt_id
							 : 0,
				     .is_directory = S_ISDIR(about.stx_mode),
				     .is_writable = access & S_IWUSR,
				     .is_path = !access},
	     arg);
}

int fsd_process_descriptors(const struct fsd_process *process, fsd_file_visitor *note, void *arg)
{
	AUTO_CLOSE int fd = openat(process->fd, "fd", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	AUTO_CLOSEDIR DIR *dir = fd < 0 ? NULL : fdopendir(fd);
	const struct dirent *entry;

	if (!dir)
		return shortage();
	TAKE_FD(fd);
	follow_link(process->fd, "cwd", note, arg);
	while ((entry = readdir(dir)))
		if (entry->d_name[0] != '.')
			follow_link(dirfd(dir), entry->d_name, note, arg);
	return 0;
}

/* A line of /proc/PID/maps is "RANGE MODE OFFSET MAJOR:MINOR INODE PATH". The device is in hexadecimal. */
static bool parse_mapping(char *line, struct fsd_open_file *file)
{
	for (int field = 0; line && field < 3; field++)
		line = strchr(line + 1, ' ');
	if (!line || strtoul(line, &line, 16) || *line != ':')
		return false;
	file->device = (unsigned)strtoul(line + 1, &line, 16);
	file->inode = strtoull(line, NULL, 10);
	return file->inode;
}

int fsd_process_mappings(const struct fsd_process *process, fsd_file_visitor *note, void *arg)
{
	struct fsd_open_file file = {0};
	AUTO_FREE char *line = NULL;
	AUTO_CLOSE int fd = -1;
	size_t room = 0;
	FILE *maps;

	if (process->state == 'D')
		return 0;
	fd = openat(process->fd, "maps", O_RDONLY | O_CLOEXEC);
	maps = fd < 0 ? NULL : fdopen(fd, "r");
	if (!maps)
		return shortage();
	TAKE_FD(fd);
	while (getline(&line, &room, maps) > 0)
		if (parse_mapping(line, &file))
			note(&file, arg);
	fclose(maps);
	return 0;
}

int fsd_process_signal(const struct fsd_process *process, int signal)
{
	return syscall(SYS_pidfd_send_signal, process->fd, signal, NULL, 0) ? -errno : 0;
}

#include "base/process.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#ifndef RWF_NOAPPEND
#define RWF_NOAPPEND 0x20 /* Linux 6.9 */
#endif

/* The number behind `label` in /proc/TID/status, or `otherwise`. */
static pid_t status_pid(pid_t tid, const char *label, pid_t otherwise)
{
	char path[64], line[128];
	pid_t pid = otherwise;
	FILE *file;

	snprintf(path, sizeof(path), "/proc/%d/status", tid);
	file = fopen(path, "re");
	if (!file)
		return otherwise;
	while (fgets(line, sizeof(line), file)) {
		if (strncmp(line, label, strlen(label)) == 0) {
			pid = (pid_t)strtol(line + strlen(label), NULL, 10);
			break;
		}
	}
	fclose(file);
	return pid;
}

pid_t fsd_process_of(pid_t tid)
{
	/* It opens processes only, so threads that have the number of theirs, as most do, and costs a tenth of /proc. */
	int fd = (int)syscall(SYS_pidfd_open, tid, 0);

	if (fd >= 0) {
		close(fd);
		return tid;
	}
	return status_pid(tid, "Tgid:", tid);
}

pid_t fsd_process_parent(pid_t pid)
{
	return status_pid(pid, "PPid:", 0);
}

void fsd_process_name(pid_t pid, char *out, size_t size)
{
	char path[64];
	FILE *file;

	snprintf(path, sizeof(path), "/proc/%d/comm", pid);
	file = fopen(path, "re");
	if (!file || !fgets(out, (int)size, file))
		out[0] = '\0';
	if (file)
		fclose(file);
	out[strcspn(out, "\n")] = '\0';
}

/* The pages of its address space, and those of its program's code; 0 where /proc does not tell. Never waits for an exec. */
static void count_pages(pid_t tid, unsigned long *all, unsigned long *code)
{
	char path[64], text[128] = "", *at = text;
	int fd;

	snprintf(path, sizeof(path), "/proc/%d/statm", tid);
	fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd >= 0 && read(fd, text, sizeof(text) - 1) < 0)
		text[0] = '\0';
	if (fd >= 0)
		close(fd);
	*all = strtoul(at, &at, 10);
	for (int field = 2; field <= 4; field++)
		*code = strtoul(at, &at, 10);
}

/* A thread that ends gives up its memory before it closes its files. */
static bool has_memory(pid_t tid)
{
	unsigned long all, code;

	count_pages(tid, &all, &code);
	return all;
}

/* Newer kernels close files when the new address space has a stack, but no program yet. */
bool fsd_process_execs(pid_t tid)
{
	unsigned long all, code;

	count_pages(tid, &all, &code);
	return all && !code;
}

/* /proc/TID/stat: what follows the name, which may hold anything, is the 3rd field on. The 9th are its
 * flags, the 52nd is what it exits with, as of wait(2). */
int fsd_process_ends(pid_t tid, int *status)
{
	const unsigned long exiting = 4; /* PF_EXITING */
	unsigned long flags = 0, code = 0;
	char path[64], text[1024], *at;
	size_t len;
	FILE *file;

	/* A read of that file waits for an exec, which may be waiting for the daemon to close a file. */
	*status = 0;
	if (has_memory(tid))
		return 0;
	snprintf(path, sizeof(path), "/proc/%d/stat", tid);
	file = fopen(path, "re");
	if (!file)
		return -ESRCH;
	len = fread(text, 1, sizeof(text) - 1, file);
	fclose(file);
	text[len] = '\0';
	at = strrchr(text, ')');
	for (int field = 3; at && field <= 52; field++) {
		at = strchr(at + 1, ' ');
		if (at && field == 9)
			flags = strtoul(at, NULL, 10);
		else if (at && field == 52)
			code = strtoul(at, NULL, 10);
	}
	*status = (int)code;
	return at ? (flags & exiting) != 0 : -ESRCH;
}

/* When the process of /proc/NAME started, in clock ticks since the boot; 0 if that cannot be told. */
static unsigned long long start_ticks(const char *name)
{
	char path[64], text[1024];
	const char *at;
	FILE *file;

	snprintf(path, sizeof(path), "/proc/%s/stat", name);
	file = fopen(path, "re");
	if (!file)
		return 0;
	text[fread(text, 1, sizeof(text) - 1, file)] = '\0';
	fclose(file);
	at = strrchr(text, ')');
	for (int field = 3; at && field <= 22; field++)
		at = strchr(at + 1, ' ');
	return at ? strtoull(at, NULL, 10) : 0;
}

bool fsd_process_is_younger(pid_t tid)
{
	const unsigned long long own = start_ticks("self");
	char name[16];

	snprintf(name, sizeof(name), "%d", (int)fsd_process_of(tid));
	return tid && own && start_ticks(name) > own;
}

bool fsd_process_is_killed(pid_t tid)
{
	int status;

	return fsd_process_ends(tid, &status) > 0 && (status & 0x7f);
}

#define SIGNAL_BIT(number) (1ULL << ((number)-1))

struct signals {
	unsigned long long due;	     /* the thread meets these when its call returns */
	unsigned long long survived; /* they do not end the process */
};

/* A signal to the process is due only in a thread that the kernel has woken for one. In a FUSE request that thread goes from
 * state S to D. All is zero where /proc does not tell. */
static struct signals signals_of(pid_t tid)
{
	unsigned long long own = 0, shared = 0, blocked = 0, caught = 0, ignored = 0;
	char path[64], line[256], state = '\0';
	FILE *file;

	snprintf(path, sizeof(path), "/proc/%d/status", tid);
	file = tid ? fopen(path, "re") : NULL;
	if (!file)
		return (struct signals){0};
	while (fgets(line, sizeof(line), file)) {
		sscanf(line, "State: %c", &state);
		sscanf(line, "SigPnd: %llx", &own);
		sscanf(line, "ShdPnd: %llx", &shared);
		sscanf(line, "SigBlk: %llx", &blocked);
		sscanf(line, "SigIgn: %llx", &ignored);
		sscanf(line, "SigCgt: %llx", &caught);
	}
	fclose(file);
	return (struct signals){.due = (own | (state == 'D' ? shared : 0)) & ~blocked,
				.survived = caught | ignored | SIGNAL_BIT(SIGCHLD) |
					    SIGNAL_BIT(SIGURG) | SIGNAL_BIT(SIGWINCH) |
					    SIGNAL_BIT(SIGCONT) | SIGNAL_BIT(SIGSTOP) |
					    SIGNAL_BIT(SIGTSTP) | SIGNAL_BIT(SIGTTIN) |
					    SIGNAL_BIT(SIGTTOU)};
}

bool fsd_process_has_signal(pid_t tid)
{
	return signals_of(tid).due != 0;
}

/* The kernel turns most of them into SIGKILL for each thread, but not one that dumps core or that follows a pending signal. */
bool fsd_process_has_fatal_signal(pid_t tid)
{
	const struct signals signals = signals_of(tid);

	return (signals.due & ~signals.survived) != 0;
}

/* The main thread has ended, but the process has not. */
char fsd_process_state(pid_t pid)
{
	char path[64], text[512];
	const char *after_name;
	ssize_t got;
	int fd;

	snprintf(path, sizeof(path), "/proc/%d/stat", (int)pid);
	fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return '\0';
	got = read(fd, text, sizeof(text) - 1);
	close(fd);
	text[got > 0 ? got : 0] = '\0';
	after_name = strrchr(text, ')');
	return after_name && after_name[1] ? after_name[2] : '\0';
}

bool fsd_process_is_dying(pid_t pid)
{
	return fsd_process_state(pid) == 'Z';
}

/* Is the `first`th of the numbers in `text`, counted from 0, or a later one `id`? */
static bool lists_id(const char *text, unsigned first, unsigned long id)
{
	for (unsigned i = 0;; i++) {
		char *end;
		const unsigned long number = strtoul(text, &end, 10);

		if (end == text)
			return false;
		if (i >= first && number == id)
			return true;
		text = end;
	}
}

static bool shares_user_namespace(pid_t tid)
{
	struct stat own, other;
	char path[64];

	snprintf(path, sizeof(path), "/proc/%d/ns/user", tid);
	if (stat("/proc/self/ns/user", &own))
		return errno == ENOENT; /* the kernel has only one */
	return !stat(path, &other) && own.st_ino == other.st_ino;
}

/* The fourth number of "Uid:" and "Gid:" is the one that counts for files. */
struct fsd_rights fsd_process_rights(pid_t tid, const struct stat *file)
{
	struct fsd_rights rights = {0};
	unsigned long long capabilities = 0;
	char path[64], *line = NULL;
	size_t room = 0;
	FILE *status;

	snprintf(path, sizeof(path), "/proc/%d/status", tid);
	status = fopen(path, "re");
	if (!status)
		return rights;
	rights.is_complete = shares_user_namespace(tid);
	while (getline(&line, &room, status) > 0) {
		if (!strncmp(line, "Uid:", 4))
			rights.is_owner = lists_id(line + 4, 3, file->st_uid);
		else if (!strncmp(line, "Gid:", 4))
			rights.is_in_group = lists_id(line + 4, 3, file->st_gid);
		else if (!strncmp(line, "Groups:", 7))
			rights.is_in_group |= lists_id(line + 7, 0, file->st_gid);
		else if (!strncmp(line, "CapEff:", 7) && rights.is_complete)
			capabilities = strtoull(line + 7, NULL, 16);
	}
	free(line);
	fclose(status);
	const mode_t bit = rights.is_owner ? S_IWUSR : rights.is_in_group ? S_IWGRP : S_IWOTH;

	rights.may_write = (file->st_mode & bit) || (capabilities & 1ULL << CAP_DAC_OVERRIDE);
	rights.keeps_set_id = capabilities & 1ULL << CAP_FSETID;
	rights.is_owner |= (capabilities & 1ULL << CAP_FOWNER) != 0;
	return rights;
}

/* /proc does not tell whether the program is a 32-bit one, so the numbers of i386 and arm count too. */
static bool is_rename(long number)
{
	static const long numbers[] = {
#ifdef SYS_rename
		SYS_rename,
#endif
#ifdef SYS_renameat
		SYS_renameat,
#endif
		SYS_renameat2, 38, 302, 353, 329, 382};

	for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
		if (number == numbers[i])
			return true;
	return false;
}

#define CALL_SIZE 256
#define STILL_RUNNING (-2)

/* /proc/TID/syscall has "running", or the call's number first and the program counter last. That is 0 for a thread of the
 * kernel, such as a worker of io_uring, whose number means nothing. Returns the number, STILL_RUNNING or -1. */
static long read_call(pid_t tid, int tries, char text[CALL_SIZE])
{
	char path[64], *last;
	ssize_t len = 0;
	int fd;

	snprintf(path, sizeof(path), "/proc/%d/syscall", tid);
	fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return -1;
	for (int i = 0; i < tries; i++) {
		len = pread(fd, text, CALL_SIZE - 1, 0);
		if (len <= 0 || text[0] != 'r')
			break;
		usleep(200);
	}
	close(fd);
	text[len > 0 ? len : 0] = '\0';
	if (text[0] == 'r')
		return STILL_RUNNING;
	last = strrchr(text, ' ');
	return last && strtoull(last, NULL, 16) ? strtol(text, NULL, 10) : -1;
}

bool fsd_process_may_be_renaming(pid_t tid)
{
	char text[CALL_SIZE];
	const long number = read_call(tid, 500, text);

	return number < 0 || is_rename(number);
}

bool fsd_process_seeks_end(pid_t tid)
{
	char text[CALL_SIZE], whence[20];

	return read_call(tid, 1, text) == SYS_lseek &&
	       sscanf(text, "%*s %*s %*s %19s", whence) == 1 && strtol(whence, NULL, 16) == SEEK_END;
}

/* Is the thread's descriptor one of that inode, with O_DIRECT? In doubt it is. "ino:" needs Linux 5.14. */
static bool is_direct_descriptor(pid_t tid, unsigned fd, ino_t ino)
{
	char path[64], line[256];
	bool matches = true;
	FILE *file;

	snprintf(path, sizeof(path), "/proc/%d/fdinfo/%u", tid, fd);
	file = fopen(path, "re");
	if (!file)
		return true;
	while (matches && fgets(line, sizeof(line), file)) {
		if (!strncmp(line, "flags:", 6))
			matches = strtoul(line + 6, NULL, 8) & O_DIRECT;
		else if (!strncmp(line, "ino:", 4))
			matches = strtoull(line + 4, NULL, 10) == ino;
	}
	fclose(file);
	return matches;
}

int fsd_process_appends(pid_t tid, ino_t ino, int open_flags)
{
	char text[CALL_SIZE], first[20], sixth[20];
	const long number = read_call(tid, 50000, text);
	unsigned long flags = 0;

	if (number == STILL_RUNNING)
		return -ETIMEDOUT;
	if (number == SYS_pwritev2 && sscanf(text, "%*s %19s %*s %*s %*s %*s %19s", first, sixth) == 2)
		flags = strtoul(sixth, NULL, 16);
	/* A thread may make an O_DIRECT write for its io_uring on the way out of any system call. */
	if (flags && (open_flags & O_DIRECT) &&
	    !is_direct_descriptor(tid, (unsigned)strtoul(first, NULL, 16), ino))
		flags = 0;
	return open_flags & O_APPEND ? !(flags & RWF_NOAPPEND) : (flags & RWF_APPEND) != 0;
}

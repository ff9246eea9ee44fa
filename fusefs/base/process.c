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
#include "base/open_files.h"
#include "scope.h"

#ifndef RWF_NOAPPEND
#define RWF_NOAPPEND 0x20 /* Linux 6.9 */
#endif

/* The number behind `label` in /proc/TID/status, or `otherwise`. */
static pid_t status_pid(pid_t tid, const char *label, pid_t otherwise)
{
	AUTO_FREE char *status = NULL;

	fsd_process_read_all(tid, "status", &status);
	return status ? (pid_t)strtol(fsd_process_field(status, label), NULL, 10) : otherwise;
}

pid_t fsd_process_of(pid_t tid)
{
	/* It opens processes only, so threads that have the number of theirs, as most do, and costs a tenth of /proc. */
	int fd = (int)syscall(SYS_pidfd_open, tid, 0);

	if (fd >= 0) {
		close(fd);
		return tid;
	}
	return status_pid(tid, "Tgid", tid);
}

pid_t fsd_process_parent(pid_t pid)
{
	return status_pid(pid, "PPid", 0);
}

void fsd_process_name(pid_t pid, char *out, size_t size)
{
	fsd_process_read(pid, "comm", out, size);
	out[strcspn(out, "\n")] = '\0';
}

/* The pages of its address space, and those of its program's code; 0 where /proc does not tell. Never waits for an exec. */
static void count_pages(pid_t tid, unsigned long *all, unsigned long *code)
{
	char text[128], *at = text;

	fsd_process_read(tid, "statm", text, sizeof(text));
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

int fsd_process_ends(pid_t tid, int *status)
{
	struct fsd_process thread;

	/* A read of /proc/TID/stat waits for an exec, which may be waiting for the daemon to close a file. */
	*status = 0;
	if (has_memory(tid))
		return 0;
	thread = fsd_process_stat(tid);
	*status = thread.exit_status;
	return thread.pid ? thread.is_exiting : -ESRCH;
}

bool fsd_process_is_younger(pid_t tid)
{
	const uint64_t own = fsd_process_stat(getpid()).started_ticks;

	return tid && own && fsd_process_stat(fsd_process_of(tid)).started_ticks > own;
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

/* A set of signals or capabilities. */
static unsigned long long mask_of(const char *status, const char *label)
{
	return strtoull(fsd_process_field(status, label), NULL, 16);
}

/* A signal to the process is due only in a thread that the kernel has woken for one. In a FUSE request that thread goes from
 * state S to D. None is due where /proc does not tell. */
static struct signals signals_of(pid_t tid)
{
	AUTO_FREE char *status = NULL;

	fsd_process_read_all(tid, "status", &status);
	const unsigned long long shared = *fsd_process_field(status, "State") == 'D' ? mask_of(status, "ShdPnd") : 0;
	const unsigned long long caught = mask_of(status, "SigCgt"), ignored = mask_of(status, "SigIgn");

	return (struct signals){.due = (mask_of(status, "SigPnd") | shared) & ~mask_of(status, "SigBlk"),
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

char fsd_process_state(pid_t pid)
{
	return fsd_process_stat(pid).state;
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
	AUTO_FREE char *status = NULL;

	if (!fsd_process_read_all(tid, "status", &status))
		return rights;
	rights.is_complete = shares_user_namespace(tid);
	rights.is_owner = lists_id(fsd_process_field(status, "Uid"), 3, file->st_uid);
	rights.is_in_group = lists_id(fsd_process_field(status, "Gid"), 3, file->st_gid) ||
			     lists_id(fsd_process_field(status, "Groups"), 0, file->st_gid);
	const unsigned long long capabilities = rights.is_complete ? mask_of(status, "CapEff") : 0;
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
	AUTO_CLOSE const int fd = fsd_process_open(tid, "syscall");
	ssize_t len = 0;
	char *last;

	if (fd < 0)
		return -1;
	for (int i = 0; i < tries; i++) {
		len = pread(fd, text, CALL_SIZE - 1, 0);
		if (len <= 0 || text[0] != 'r')
			break;
		usleep(200);
	}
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

enum fsd_intent fsd_process_intent(pid_t tid)
{
	char text[CALL_SIZE], second[20] = "", third[20] = "";
	const long number = read_call(tid, 500, text);
	const char *open_flags = third;

	if (number >= 0)
		sscanf(text, "%*s %*s %19s %19s", second, third);
	switch (number) {
#ifdef SYS_open /* newer architectures have only the calls that take a directory */
	case SYS_open:
		open_flags = second;
		[[fallthrough]];
#endif
	case SYS_openat:
		return strtoul(open_flags, NULL, 16) & O_CREAT ? FSD_MAY_CREATE_NAME
							       : FSD_READS_NAME;
#ifdef SYS_open
	case SYS_creat:
	case SYS_link:
	case SYS_mkdir:
	case SYS_mknod:
	case SYS_rmdir:
	case SYS_symlink:
	case SYS_unlink:
#endif
	case SYS_bind:
	case SYS_linkat:
	case SYS_mkdirat:
	case SYS_mknodat:
	case SYS_symlinkat:
	case SYS_unlinkat:
		return FSD_CHANGES_NAME;
	default:
		return is_rename(number) ? FSD_CHANGES_NAME : FSD_READS_NAME;
	}
}

bool fsd_process_is_unlinking(pid_t tid)
{
	char text[CALL_SIZE];

	switch (read_call(tid, 500, text)) {
#ifdef SYS_open
	case SYS_unlink:
#endif
	case SYS_unlinkat:
		return true;
	default:
		return false;
	}
}

bool fsd_process_only_reads(pid_t tid)
{
	char text[CALL_SIZE];

	switch (read_call(tid, 500, text)) {
#ifdef SYS_open
	case SYS_open:
#endif
	case SYS_openat:
		return fsd_process_intent(tid) == FSD_READS_NAME;
#ifdef SYS_open
	case SYS_lstat:
	case SYS_stat:
#endif
#ifdef SYS_newfstatat
	case SYS_newfstatat:
#endif
	case SYS_fchdir:
	case SYS_fstat:
	case SYS_statx:
		return true;
	default:
		return false;
	}
}

bool fsd_process_may_be_in_fstat(pid_t tid)
{
	char text[CALL_SIZE], third[20] = "", fourth[20] = "";
	const long number = read_call(tid, 500, text);

	if (number < 0)
		return true;
	sscanf(text, "%*s %*s %*s %19s %19s", third, fourth);
	switch (number) {
#ifdef SYS_newfstatat
	case SYS_newfstatat:
		return strtoul(fourth, NULL, 16) & AT_EMPTY_PATH;
#endif
	case SYS_statx:
	case 383: /* statx of i386, and of arm */
	case 397:
		return strtoul(third, NULL, 16) & AT_EMPTY_PATH;
	default:
		return number == SYS_fstat || number == 197; /* fstat64 of both */
	}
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
	char name[32], text[256];

	snprintf(name, sizeof(name), "fdinfo/%u", fd);
	if (!fsd_process_read(tid, name, text, sizeof(text)))
		return true;
	const char *its_ino = fsd_process_field(text, "ino");

	return (strtoul(fsd_process_field(text, "flags"), NULL, 8) & O_DIRECT) &&
	       (!*its_ino || strtoull(its_ino, NULL, 10) == ino);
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

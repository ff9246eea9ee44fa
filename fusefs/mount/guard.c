/* In the good case: a thread is made that does nothing but fork the guard and wait for its end. The
 * mount is there, and fsd_guard_watch() sends its number; the guard opens the connection's `abort`
 * file, answers, and sleeps. fsd_guard_hold() gives it a descriptor that keeps the mount. When the daemon
 * stops it says so, and the guard goes.
 *
 * Why the guard keeps the mount until the daemon is gone, threads and all: whoever drops the last
 * reference takes the file system down, and waits for the requests that are still in the rings. If that
 * is a dying thread of the daemon's whose ring holds one of them, it waits for itself (seen on Linux
 * 6.18): the process never ends, nor does any sync(2) on that machine.
 *
 * Four things wake the guard when the daemon dies, each for what the others do not see:
 *
 *   PDEATHSIG     The kernel sends it when the *thread* dies that forked, whatever becomes of the
 *                 daemon's other threads. That thread never touches the mount, so it begins to exit at
 *                 once; the main thread, which does, would not be good enough.
 *   a mutex       PDEATHSIG comes at the end of that exit. If the thread is the last one, it first
 *                 closes the daemon's files, and without FOPEN_NOFLUSH (Linux 5.16, libfuse 3.11) it
 *                 waits for the mount there. So it holds a robust mutex, which the kernel releases
 *                 earlier. The guard tries that mutex while no message comes.
 *   the socket    is closed when the whole process is gone: before PDEATHSIG was set.
 *   a message     from the handler of signals that dump core. The kernel waits for all threads
 *                 before it dumps, and only then lets them die.
 *
 * To abort is not always enough then: a request that the kernel has put into a ring, but whose thread has
 * not been told yet, ends with that thread, and that one waits for the dump, which waits for the thread of
 * the daemon's that made the request (seen on Linux 6.18). So where the limit on core files says that no core
 * is wanted, none is dumped: the threads die at once.
 *
 * The execve(2) of a reload ends the thread that forked. So from the message RELOAD on, the guard heeds only the socket, which the
 * successor inherits. The successor makes a guard of its own program, and then relieves this one with the byte RELIEVED.
 */
#include "mount/guard.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <pthread.h>
#include <sched.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>
#include "base/carry.h"
#include "base/identity.h"
#include "base/log.h"
#include "base/process.h"
#include "base/values.h"
#include "mount/kernel.h"
#include "mount/mountinfo.h"
#include "mount/numbers.h"

#define ANSWER_TIMEOUT_MS 5000
#define PARENT_CHECK_MS 500
#define BYPASS_TIMEOUT_S 2
#define RELIEF_MS 20000
/* In a fork of a process with threads, ThreadSanitizer runs only the handlers of synchronous signals. */
#define DEATH_SIGNAL SIGPIPE
#define SOCKET 0 /* the guard's only descriptor, at first */

/* The first byte of the daemon's messages to it. Others are an enum fsd_guarded, and come with the descriptor. */
enum { CRASHING = 100, ABORT, STOPPED, WATCH, PROBE, BYPASS, UNDO_BYPASS, URING_ON, URING_OFF, RELOAD };
enum { RELIEVED = 200 }; /* comes from another release, so it never changes */

/* The guard answers WATCH, PROBE, URING_ON, URING_OFF and RELOAD with the same `number`, and with a `result`. For WATCH, `off` is
 * the connection's number. */
struct message {
	uint8_t kind;
	int result;
	uint64_t number, off;
};

/* Closes both ends of the pipe or socket on which a bypass is reported, and waits for that report in between. */
static void await_bypass(const int ends[2])
{
	struct pollfd pfd = {.fd = ends[0], .events = POLLIN};

	close(ends[1]);
	while (poll(&pfd, 1, BYPASS_TIMEOUT_S * 1000) < 0 && errno == EINTR)
		;
	close(ends[0]);
}

/* ---- in the guard ------------------------------------------------------------------------------ */

/* A fork of a process with threads: only what is safe in a signal handler may be called here. */

static int abort_fd = -1, daemon_fd = -1;
static volatile sig_atomic_t uring_lock_fd = -1; /* while it has io_uring switched on */
static int guarded[] =
	{[FSD_GUARDED_MOUNT] = -1, [FSD_GUARDED_DEVICE] = -1, [FSD_GUARDED_SHM] = -1};
static const struct fsd_numbers *numbers; /* in memory that it shares with the daemon */
static pthread_mutex_t *parent_alive; /* shared too; robust, and held by the thread that forked */
static struct fsd_bypass all_files;

/* Calls fsd_bypass_cache() in a child, which closes its `report_fd` when that has returned. */
static void start_bypass(uint64_t number, bool is_undone, int report_fd)
{
	struct fsd_bypass request = all_files;
	sigset_t alarms;

	if (_Fork())
		return;
	request.number = number;
	request.is_undone = is_undone;
	request.processes_fd = report_fd;
	sigemptyset(&alarms);
	sigaddset(&alarms, SIGALRM);
	signal(SIGALRM, SIG_DFL);
	sigprocmask(SIG_UNBLOCK, &alarms, NULL);
	alarm(BYPASS_TIMEOUT_S);
	fsd_bypass_cache(&request);
	close(report_fd);
	_exit(0);
}

/* 0 or -errno. */
static int end_connection(void)
{
	int ends[2], rv = 0;

	if (abort_fd < 0)
		return 0;
	if (!pipe2(ends, O_CLOEXEC)) {
		start_bypass(0, false, ends[1]);
		await_bypass(ends);
	}
	fsd_forget_databases(numbers, guarded[FSD_GUARDED_DEVICE]);
	if (write(abort_fd, "1", 1) < 0)
		rv = -errno;
	fsd_forget_databases_end(numbers, guarded[FSD_GUARDED_DEVICE]);
	fsd_forget_wal_indexes(numbers, guarded[FSD_GUARDED_SHM]);
	return rv;
}

/* 0 or -errno. */
static int restore_uring(void)
{
	const int fd = uring_lock_fd, rv = fd < 0 ? 0 : fsd_kernel_switch_uring(false);

	uring_lock_fd = -1;
	if (fd >= 0)
		close(fd);
	return rv;
}

/* The mount that it holds goes with the guard. `dead`: not before the daemon. */
static void leave(bool dead) __attribute__((noreturn));
static void leave(bool dead)
{
	struct pollfd gone = {.fd = daemon_fd, .events = POLLIN};
	int rv;

	if (dead)
		fsd_raise_threads(all_files.daemon);
	restore_uring();
	rv = end_connection();
	/* A listing of threads can miss some while others exit. */
	while (dead && daemon_fd >= 0 && poll(&gone, 1, PARENT_CHECK_MS) <= 0)
		fsd_raise_threads(all_files.daemon);
	_exit(rv != 0);
}

static void on_death(int signal)
{
	(void)signal;
	leave(true);
}

/* Safe after the fork: these calls neither allocate nor take another lock. */
static bool parent_is_exiting(void)
{
	const int rv = pthread_mutex_trylock(parent_alive);

	if (!rv)
		pthread_mutex_unlock(parent_alive);
	return rv == EOWNERDEAD;
}

/* The next message's byte; -1: the daemon is dead. `*fd`: the descriptor that came along. */
static int next_message(struct message *message, int *fd)
{
	union {
		struct cmsghdr header;
		char bytes[CMSG_SPACE(sizeof(int))];
	} control;
	struct iovec iov = {.iov_base = message, .iov_len = sizeof(*message)};
	struct msghdr msg = {.msg_iov = &iov,
			     .msg_iovlen = 1,
			     .msg_control = &control,
			     .msg_controllen = sizeof(control)};
	struct pollfd pfd = {.fd = SOCKET, .events = POLLIN};
	ssize_t got;

	while (poll(&pfd, 1, PARENT_CHECK_MS) <= 0) {
		if (parent_is_exiting())
			return -1;
	}
	do
		got = recvmsg(SOCKET, &msg, MSG_CMSG_CLOEXEC);
	while (got < 0 && errno == EINTR);
	*fd = -1;
	if (got > 0 && msg.msg_controllen >= CMSG_LEN(sizeof(int)))
		memcpy(fd, CMSG_DATA(&control.header), sizeof(int));
	return got > 0 ? message->kind : -1;
}

/* The child answers first. Its exit unmaps the page, and may wait for the daemon. Before Linux 5.16 a close waits for the
 * file's writer, so the child shares the guard's descriptors, and closes the file for both. */
static void probe(struct message *message, int fd)
{
	const long child = syscall(SYS_clone, CLONE_FILES | SIGCHLD, NULL, NULL, NULL, NULL);
	unsigned char is_there = 0;
	void *page;

	message->result = -errno;
	if (!child) {
		page = mmap(NULL, 1, PROT_READ, MAP_SHARED, fd, (off_t)message->off);
		message->result =
			page == MAP_FAILED || mincore(page, 1, &is_there) ? -errno : is_there & 1;
	}
	if (child > 0)
		return;
	send(SOCKET, message, sizeof(*message), MSG_NOSIGNAL);
	close(fd);
	if (!child)
		_exit(0);
}

static int watch(unsigned connection)
{
	all_files = (struct fsd_bypass){.device = connection, .daemon = getppid()};
	abort_fd = fsd_kernel_open_abort(connection);
	return abort_fd < 0 ? abort_fd : 0;
}

static void answer(struct message *message, int result)
{
	message->result = result;
	send(SOCKET, message, sizeof(*message), MSG_NOSIGNAL);
}

/* Ends the process if the successor relieves it. One that does not report would keep applications waiting, and is killed. */
static void await_relief(struct message *message)
{
	uint8_t byte = 0;

	prctl(PR_SET_PDEATHSIG, 0);
	answer(message, 0);
	if (poll(&(struct pollfd){.fd = SOCKET, .events = POLLIN}, 1, RELIEF_MS) == 1 &&
	    read(SOCKET, &byte, 1) == 1 && byte == RELIEVED)
		_exit(0);
	if (getppid() == all_files.daemon)
		kill(all_files.daemon, SIGKILL);
}

/* Until the daemon stops, or is dead. Which? */
static bool hold_until_dead(void)
{
	struct message message;
	int kind, fd;

	while ((kind = next_message(&message, &fd)) >= 0 && kind != CRASHING && kind != STOPPED) {
		if (kind == ABORT) {
			end_connection();
		} else if (kind == WATCH) {
			answer(&message, watch((unsigned)message.off));
		} else if (kind == URING_ON) {
			uring_lock_fd = fd;
			answer(&message, fd < 0 ? -EMFILE : fsd_kernel_switch_uring(true));
		} else if (kind == URING_OFF) {
			answer(&message, restore_uring());
		} else if (kind == RELOAD) {
			await_relief(&message);
			return true;
		} else if (kind == PROBE) {
			probe(&message, fd);
		} else if (kind == BYPASS || kind == UNDO_BYPASS) {
			start_bypass(message.number, kind == UNDO_BYPASS, fd);
			close(fd);
		} else {
			guarded[kind] = fd;
		}
	}
	return kind != STOPPED;
}

static void keep_nothing(int socket)
{
	dup2(socket, SOCKET);
	close_range(SOCKET + 1, ~0U, 0);
	if (chdir("/"))
		_exit(1);
}

/* Not to be killed along with the daemon by what looks for its name, its command line, or its process
 * group. ps shows the command line, killall and pkill go by the name. */
static void look_different(void)
{
	static const char line[] = "dqlitefs-guard";
	char *old = program_invocation_name; /* glibc: argv[0], which the other arguments follow */
	int fd = open("/proc/self/cmdline", O_RDONLY | O_CLOEXEC);
	char piece[256];
	size_t size = 0;
	ssize_t got;

	setsid();
	prctl(PR_SET_NAME, FSD_GUARD_NAME);
	if (fd < 0)
		return;
	while ((got = read(fd, piece, sizeof(piece))) > 0)
		size += (size_t)got;
	close(fd);
	if (size >= sizeof(line)) {
		memset(old, 0, size);
		memcpy(old, line, sizeof(line));
	}
}

static void guard_main(int socket) __attribute__((noreturn));
static void guard_main(int socket)
{
	struct sigaction action = {.sa_handler = on_death};
	sigset_t signals;

	sigaction(DEATH_SIGNAL, &action, NULL);
	signal(SIGCHLD, SIG_IGN); /* its children leave no zombies */
	sigfillset(&signals);
	sigdelset(&signals, DEATH_SIGNAL);
	sigprocmask(SIG_SETMASK, &signals, NULL);
	prctl(PR_SET_PDEATHSIG, DEATH_SIGNAL);
	keep_nothing(socket);
	daemon_fd = (int)syscall(SYS_pidfd_open, getppid(), 0);
	look_different();
	leave(hold_until_dead());
}

/* ---- in the daemon ----------------------------------------------------------------------------- */

struct fsd_guard {
	int fd, child_fd; /* the socket's ends */
	pid_t pid;
	pthread_t thread; /* the guard's parent */
	sem_t forked;
	bool is_there;
	uint64_t questions;
	_Atomic bool stopping;
};

static int crash_fd = -1;
static bool dumps_core;

static void on_crash(int signal)
{
	static const uint8_t crashing = CRASHING;

	if (!dumps_core)
		prctl(PR_SET_DUMPABLE, 0);
	send(crash_fd, &crashing, 1, MSG_DONTWAIT | MSG_NOSIGNAL);
	fsd_log_crash(signal);
	raise(signal); /* delivered when we return, to nobody's handler */
}

static void watch_crashes(int fd)
{
	static const int signals[] = {SIGABRT, SIGBUS,	SIGFPE, SIGILL,	 SIGQUIT,
				      SIGSEGV, SIGTRAP, SIGSYS, SIGXCPU, SIGXFSZ};
	const struct sigaction ours = {.sa_handler = on_crash, .sa_flags = SA_RESETHAND};
	struct sigaction now;
	struct rlimit core;

	dumps_core = getrlimit(RLIMIT_CORE, &core) || core.rlim_cur > 0;
	crash_fd = fd;
	fsd_log_crash_prepare();
	for (size_t i = 0; i < sizeof(signals) / sizeof(signals[0]); i++) {
		/* A sanitizer may have its own. */
		if (!sigaction(signals[i], NULL, &now) && now.sa_handler == SIG_DFL)
			sigaction(signals[i], &ours, NULL);
	}
}

static void *parent_main(void *arg)
{
	struct fsd_guard *guard = arg;

	prctl(PR_SET_NAME, "fsd-guarded");
	pthread_mutex_lock(parent_alive);
	guard->pid = fork();
	if (!guard->pid)
		guard_main(guard->child_fd);
	if (guard->pid < 0)
		guard->pid = -errno;
	sem_post(&guard->forked);
	while (guard->pid > 0 && waitpid(guard->pid, NULL, 0) < 0 && errno == EINTR)
		;
	pthread_mutex_unlock(parent_alive);
	if (guard->pid > 0 && !atomic_load(&guard->stopping))
		fsd_log('W',
			"the guard process died pid=%d: if this daemon is killed too, it may hang "
			"until its FUSE connection is aborted; mount again when convenient",
			guard->pid);
	return NULL;
}

/* 0 or -errno. It is never freed. */
static int make_parent_mutex(void)
{
	pthread_mutexattr_t attr;

	parent_alive = mmap(NULL, sizeof(*parent_alive), PROT_READ | PROT_WRITE,
			    MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	if (parent_alive == MAP_FAILED)
		return -errno;
	pthread_mutexattr_init(&attr);
	pthread_mutexattr_setpshared(&attr, PTHREAD_PROCESS_SHARED);
	pthread_mutexattr_setrobust(&attr, PTHREAD_MUTEX_ROBUST);
	/* User-mode emulators lack robust mutexes. A plain one never reports a death. */
	if (pthread_mutex_init(parent_alive, &attr))
		pthread_mutex_init(parent_alive, NULL);
	pthread_mutexattr_destroy(&attr);
	return 0;
}

/* Fork it. 0 or -errno. */
static int guard_fork(struct fsd_guard *guard)
{
	int ends[2], rv = make_parent_mutex();

	if (rv)
		return rv;
	if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends))
		return -errno;
	guard->fd = ends[0];
	guard->child_fd = ends[1];
	sem_init(&guard->forked, 0, 0);
	rv = -pthread_create(&guard->thread, NULL, parent_main, guard);
	if (!rv) {
		while (sem_wait(&guard->forked))
			;
		if (guard->pid < 0) {
			rv = guard->pid;
			pthread_join(guard->thread, NULL);
		}
	}
	close(guard->child_fd);
	if (rv) {
		close(guard->fd);
		sem_destroy(&guard->forked);
	}
	return rv;
}

int fsd_guard_start(struct fsd_guard **out, const struct fsd_numbers *of_files,
		    char errmsg[FSD_ERRMSG_SIZE])
{
	struct fsd_guard *guard = calloc(1, sizeof(*guard));
	int rv;

	numbers = of_files;
	rv = guard ? guard_fork(guard) : -ENOMEM;
	if (rv) {
		free(guard);
		guard = NULL;
		snprintf(
			errmsg, FSD_ERRMSG_SIZE,
			"cannot start the daemon's guard process (%s): raise the limits on processes, open "
			"files or memory",
			strerror(-rv));
	} else {
		guard->is_there = true;
	}
	*out = guard;
	return rv;
}

void fsd_guard_log_crashes(void)
{
	watch_crashes(-1);
}

/* `fd` may be -1. */
static int send_with(struct fsd_guard *guard, struct message *message, int fd)
{
	union {
		struct cmsghdr header;
		char bytes[CMSG_SPACE(sizeof(int))];
	} control = {.header = {.cmsg_level = SOL_SOCKET,
				.cmsg_type = SCM_RIGHTS,
				.cmsg_len = CMSG_LEN(sizeof(int))}};
	struct iovec iov = {.iov_base = message, .iov_len = sizeof(*message)};
	struct msghdr msg = {.msg_iov = &iov,
			     .msg_iovlen = 1,
			     .msg_control = &control,
			     .msg_controllen = fd < 0 ? 0 : sizeof(control)};

	memcpy(CMSG_DATA(&control.header), &fd, sizeof(fd));
	return sendmsg(guard->fd, &msg, MSG_NOSIGNAL) < 0 ? -errno : 0;
}

int fsd_guard_hold(struct fsd_guard *guard, enum fsd_guarded what, int fd)
{
	return send_with(guard, &(struct message){.kind = (uint8_t)what}, fd);
}

/* The guard's result, or -errno. */
static int ask(struct fsd_guard *guard, uint8_t kind, uint64_t off, int fd)
{
	struct pollfd pfd = {.fd = guard->fd, .events = POLLIN};
	struct message message = {.kind = kind, .number = ++guard->questions, .off = off};
	const int rv = send_with(guard, &message, fd);

	if (rv)
		return rv;
	do { /* an earlier answer may have come too late */
		if (poll(&pfd, 1, ANSWER_TIMEOUT_MS) != 1)
			return -ETIMEDOUT;
		if (read(guard->fd, &message, sizeof(message)) != sizeof(message))
			return -EPIPE;
	} while (message.number != guard->questions);
	return message.result;
}

int fsd_guard_watch(struct fsd_guard *guard, unsigned connection)
{
	const int rv = ask(guard, WATCH, connection, -1);

	if (!rv)
		watch_crashes(guard->fd);
	return rv;
}

int fsd_guard_uring_on(struct fsd_guard *guard, int lock_fd)
{
	return ask(guard, URING_ON, 0, lock_fd);
}

int fsd_guard_uring_off(struct fsd_guard *guard)
{
	return ask(guard, URING_OFF, 0, -1);
}

int fsd_guard_has_page(struct fsd_guard *guard, int fd, uint64_t off)
{
	return ask(guard, PROBE, off, fd);
}

void fsd_guard_bypass_cache(struct fsd_guard *guard, uint64_t number, bool on,
			    const pid_t *processes, size_t count)
{
	int ends[2];

	if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, ends))
		return;
	/* The socket's buffer takes tens of thousands. After a failure nobody has the other end, so the wait ends at once. */
	if (!count || send(ends[0], processes, count * sizeof(*processes), MSG_NOSIGNAL) > 0)
		send_with(guard, &(struct message){.kind = on ? BYPASS : UNDO_BYPASS, .number = number},
			  ends[1]);
	await_bypass(ends);
}

bool fsd_guard_has_thread(const struct fsd_guard *guard, pid_t tid)
{
	return tid && getsid(tid) == guard->pid;
}

void fsd_guard_abort(struct fsd_guard *guard)
{
	static const uint8_t abort_ = ABORT;

	send(guard->fd, &abort_, 1, MSG_NOSIGNAL);
}

void fsd_guard_carry(struct fsd_guard *guard)
{
	ask(guard, RELOAD, 0, -1); /* a guard that has died needs no relief */
	fsd_carry_fd("guard", guard->fd);
	fsd_carry("guard", fsd_number_json((uint64_t)guard->pid));
}

void fsd_guard_relieve_previous(void)
{
	const int fd = fsd_carried_fd("guard");

	if (send(fd, &(uint8_t){RELIEVED}, 1, MSG_NOSIGNAL) == 1)
		waitpid((pid_t)fsd_number_of(fsd_carried("guard")), NULL, 0);
	close(fd);
}

void fsd_guard_stop(struct fsd_guard *guard)
{
	static const uint8_t stopped = STOPPED;

	if (!guard || !guard->is_there)
		return;
	guard->is_there = false;
	atomic_store(&guard->stopping, true);
	send(guard->fd, &stopped, 1, MSG_NOSIGNAL);
	shutdown(guard->fd, SHUT_RDWR); /* not closed: a crash at this moment still writes to it */
	pthread_join(guard->thread, NULL);
	sem_destroy(&guard->forked);
}

/* ---- in the next program ----------------------------------------------------------------------- */

/* The holder of the lock of a data directory; 0: nobody. */
static pid_t owner_of(const char *data)
{
	char path[PATH_MAX + 32];
	pid_t owner = 0;
	int fd, state_fd;

	snprintf(path, sizeof(path), "%s/%s", data, FSD_STATE_DIR);
	state_fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (state_fd < 0)
		return 0;
	fd = fsd_identity_lock(state_fd, false, &owner);
	if (fd >= 0)
		close(fd);
	close(state_fd);
	return fd == -EWOULDBLOCK ? owner : 0;
}

void fsd_guard_stand_in(const char *mountpoint)
{
	struct fsd_mountinfo mount;
	struct statx stx;
	pid_t owner;
	int fd;

	if (fsd_mountinfo_at(mountpoint, &mount) || strcmp(mount.fstype, FSD_FSTYPE))
		return;
	owner = owner_of(mount.source);
	/* Nobody is asked for this: the device is the kernel's own knowledge. */
	if (!owner || !fsd_process_is_dying(owner) ||
	    statx(AT_FDCWD, mountpoint, AT_STATX_DONT_SYNC | AT_NO_AUTOMOUNT, 0, &stx))
		return;
	fd = fsd_kernel_open_abort(stx.stx_dev_minor);
	if (fd < 0)
		return;
	if (write(fd, "1", 1) == 1)
		fsd_log('W', "the daemon pid=%d was killed and hung: its mount was aborted", owner);
	close(fd);
}

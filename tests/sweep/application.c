/*
 * An application of the system's SQLite that can stop before any call on a file. Each argument is
 * a socket. It gets a thread, which has one connection and runs one script after the other.
 *
 * A script is a line of fields with tabs between them: where to stop, and then the steps. A step
 * is SQL, or "open" PATH, "close", "mkdir" PATH or "rename" FROM TO. After an error, only "close"
 * still runs. A thread can stop before each step and each call. It stops at the Nth such point, or
 * at the first whose label begins with a given text. It then reads a line that says where to stop
 * next. It reports in lines:
 *
 *   step TEXT                  it begins this step
 *   row TEXT                   the first column of a result
 *   error CODE TEXT            the step has failed, with SQLite's primary code or with 0
 *   failed TEXT                a call has failed in a way that a sound local disk does not know
 *   stopped MUTEXES LABEL      it has stopped, and holds so many of SQLite's mutexes
 *   running THREAD_ID          it goes on
 *   idle                       the script has ended
 *
 * The first thread handles SIGUSR1.
 */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <sqlite3.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { LABEL_BYTES = 80, NAME_BYTES = 40, MAX_FDS = 256 };

static __thread FILE *orders, *reports;
static __thread sqlite3 *connection;
static __thread char stop_label[LABEL_BYTES];
static __thread long points_to_go;
static __thread int held_mutexes;

static char fd_names[MAX_FDS][NAME_BYTES];
static sqlite3_mutex_methods real_mutexes;

static void set_stop(const char *where)
{
	snprintf(stop_label, sizeof(stop_label), "%s", where);
	points_to_go = strtol(where, NULL, 10);
}

/* Returns a line that the caller frees. The process ends with the socket. */
static char *read_order(void)
{
	char *line = NULL;
	size_t bytes = 0;

	fflush(reports);
	while (getline(&line, &bytes, orders) < 0) {
		if (feof(orders) || errno != EINTR)
			_exit(0);
		clearerr(orders);
	}
	line[strcspn(line, "\n")] = 0;
	return line;
}

static void pass_point(const char *label)
{
	if (--points_to_go && strncmp(label, stop_label, strlen(stop_label)))
		return;
	fprintf(reports, "stopped %d %s\n", held_mutexes, label);
	char *where = read_order();

	set_stop(where);
	free(where);
	fprintf(reports, "running %d\n", gettid());
	fflush(reports);
}

static const char *by_path(const void *path)
{
	const char *slash = strrchr(path, '/');

	return slash ? slash + 1 : path;
}

static const char *by_fd(const void *fd)
{
	return fd_names[(unsigned long)fd % MAX_FDS];
}

static void before_call(const char *call, const char *file)
{
	char label[LABEL_BYTES];

	snprintf(label, sizeof(label), "%s(%s)", call, file);
	pass_point(label);
}

static long after_call(const char *call, const char *file, long result)
{
	int error = errno;

	if (result == -1 && error != ENOENT && !(error == EAGAIN && !strcmp(call, "fcntl")))
		fprintf(reports, "failed %s(%s): %s\n", call, file, strerror(error));
	if (result >= 0 && !strcmp(call, "open"))
		snprintf(fd_names[result % MAX_FDS], NAME_BYTES, "%s", file);
	errno = error;
	return result;
}

/*
 * The calls in SQLite's table, with their result and their file. All arguments fit in registers,
 * so one signature serves them. lstat() is left out: its count depends on the depth of the path.
 */
#define CALLS(X)                    \
	X(open, int, by_path(a))    \
	X(access, int, by_path(a))  \
	X(stat, int, by_path(a))    \
	X(unlink, int, by_path(a))  \
	X(close, int, by_fd(a))     \
	X(fstat, int, by_fd(a))     \
	X(ftruncate, int, by_fd(a)) \
	X(fcntl, int, by_fd(a))     \
	X(fchmod, int, by_fd(a))    \
	X(fchown, int, by_fd(a))    \
	X(read, long, by_fd(a))     \
	X(pread, long, by_fd(a))    \
	X(pread64, long, by_fd(a))  \
	X(write, long, by_fd(a))    \
	X(pwrite, long, by_fd(a))   \
	X(pwrite64, long, by_fd(a)) \
	X(mmap, long, by_fd(e))     \
	X(munmap, int, "")

#define DEFINE_WRAPPER(call, type, file)                                              \
	static type (*real_##call)(void *, void *, void *, void *, void *, void *);   \
	static type wrap_##call(void *a, void *b, void *c, void *d, void *e, void *f) \
	{                                                                             \
		const char *name = strstr(#call, "write") ? "write" : #call;          \
		before_call(name, file);                                              \
		return (type)after_call(name, file, real_##call(a, b, c, d, e, f));   \
	}
CALLS(DEFINE_WRAPPER)

#define INSTALL_WRAPPER(call, type, file)                                             \
	if ((real_##call = (__typeof__(real_##call))vfs->xGetSystemCall(vfs, #call))) \
		vfs->xSetSystemCall(vfs, #call, (sqlite3_syscall_ptr)wrap_##call);

static int sync_file(long number, int fd)
{
	before_call("sync", fd_names[fd % MAX_FDS]);
	return (int)after_call("sync", fd_names[fd % MAX_FDS], syscall(number, fd));
}

/* These two are not in the table. They take the place of the C library's. */
int fsync(int fd)
{
	return sync_file(SYS_fsync, fd);
}

int fdatasync(int fd)
{
	return sync_file(SYS_fdatasync, fd);
}

static void enter_mutex(sqlite3_mutex *mutex)
{
	real_mutexes.xMutexEnter(mutex);
	held_mutexes++;
}

static void leave_mutex(sqlite3_mutex *mutex)
{
	held_mutexes--;
	real_mutexes.xMutexLeave(mutex);
}

static void instrument_sqlite(void)
{
	/* SQLite chooses its mutexes when it starts, and accepts others only while it is shut down. */
	sqlite3_initialize();
	sqlite3_shutdown();
	sqlite3_config(SQLITE_CONFIG_GETMUTEX, &real_mutexes);
	sqlite3_mutex_methods counting = real_mutexes;

	counting.xMutexEnter = enter_mutex;
	counting.xMutexLeave = leave_mutex;
	sqlite3_config(SQLITE_CONFIG_MUTEX, &counting);
	sqlite3_config(SQLITE_CONFIG_MULTITHREAD);
	sqlite3_config(SQLITE_CONFIG_MEMSTATUS, 0);
	char byte;

	sqlite3_randomness(1, &byte); /* reads /dev/urandom now */
	sqlite3_vfs *vfs = sqlite3_vfs_find(NULL);

	CALLS(INSTALL_WRAPPER)
}

static int report_row(void *unused, int count, char **values, char **names)
{
	(void)unused, (void)count, (void)names;
	fputs("row ", reports);
	for (const char *next = values[0]; next && *next; next++)
		fputc(*next < ' ' ? ' ' : *next, reports);
	fputc('\n', reports);
	return 0;
}

static bool check_system(int result)
{
	if (result)
		fprintf(reports, "error 0 %s\n", strerror(errno));
	return !result;
}

static bool check_sqlite(int code)
{
	if (code)
		fprintf(reports, "error %d %s\n", code, sqlite3_errmsg(connection));
	return !code;
}

/* Takes the step's arguments from `rest`. Returns whether it has succeeded. */
static bool run_step(const char *step, char **rest)
{
	pass_point(step);
	fprintf(reports, "step %s\n", step);
	if (!strcmp(step, "open"))
		return check_sqlite(sqlite3_open(strsep(rest, "\t"), &connection));
	if (!strcmp(step, "mkdir"))
		return check_system(mkdir(strsep(rest, "\t"), 0755));
	if (!strcmp(step, "rename")) {
		const char *from = strsep(rest, "\t");

		return check_system(rename(from, strsep(rest, "\t")));
	}
	if (!strcmp(step, "close")) {
		bool is_closed = check_sqlite(sqlite3_close(connection));

		connection = NULL;
		return is_closed;
	}
	return check_sqlite(sqlite3_exec(connection, step, report_row, NULL, NULL));
}

static void *serve(void *socket)
{
	int fd = (int)strtol(socket, NULL, 10);

	orders = fdopen(fd, "r");
	reports = fdopen(fd, "w");
	while (orders && reports) {
		char *script = read_order(), *rest = script;
		bool is_well = true;

		set_stop(strsep(&rest, "\t"));
		for (const char *step; (step = strsep(&rest, "\t"));)
			if (is_well || !strcmp(step, "close"))
				is_well &= run_step(step, &rest);
		fputs("idle\n", reports);
		free(script);
	}
	abort();
}

static void handle_signal(int number)
{
	(void)number;
}

int main(int argc, char **argv)
{
	sigset_t handled;
	pthread_t thread;

	if (argc < 2)
		return 2;
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	instrument_sqlite();
	sigaction(SIGUSR1, &(struct sigaction){.sa_handler = handle_signal}, NULL);
	sigemptyset(&handled);
	sigaddset(&handled, SIGUSR1);
	pthread_sigmask(SIG_BLOCK, &handled, NULL);
	for (int i = 2; i < argc; i++)
		if (pthread_create(&thread, NULL, serve, argv[i]))
			return 1;
	pthread_sigmask(SIG_UNBLOCK, &handled, NULL);
	serve(argv[1]);
}

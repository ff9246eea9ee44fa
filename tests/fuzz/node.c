#include "node.h"

#include <errno.h>
#include <limits.h>
#include <net/if.h>
#include <pthread.h>
#include <sanitizer/lsan_interface.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>
#include "cli/command.h"
#include "fuzz.h"
#include "mount/mountinfo.h"

int __real_main(int argc, char **argv);
int __wrap_main(int argc, char **argv);

static const int crashes[] = {SIGABRT, SIGSEGV, SIGBUS, SIGILL, SIGFPE};
static struct sigaction handlers[FUZZ_COUNT(crashes)]; /* before the daemon has set its own */
static char mountpoint[PATH_MAX], data[PATH_MAX];
static pthread_t daemon_thread;
static _Atomic bool is_ending, has_ended;

static void enter_namespaces(void)
{
	struct ifreq loopback = {.ifr_name = "lo", .ifr_flags = IFF_UP};
	int fd;

	MUST(unshare(CLONE_NEWNS | CLONE_NEWNET) == 0);
	MUST(mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) == 0);
	fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	MUST(fd >= 0 && ioctl(fd, SIOCSIFFLAGS, &loopback) == 0 && close(fd) == 0);
}

/* Leaks are counted while the node runs: a daemon does not free everything before it exits. */
static void stop(void)
{
	__lsan_do_leak_check();
	is_ending = true;
	// NOLINTNEXTLINE(bugprone-bad-signal-to-kill-thread): the thread reads it from a signalfd
	MUST(pthread_kill(daemon_thread, SIGTERM) == 0);
	while (!has_ended)
		usleep(10000);
}

static void write_files(void)
{
	// NOLINTNEXTLINE(bugprone-command-processor): the command is a constant
	MUST(system("cd \"$MOUNT\" && until echo text >notes; do sleep 0.1; done && "
		    "for mode in wal delete; do sqlite3 $mode.db 'PRAGMA page_size=512' "
		    "\"PRAGMA journal_mode=$mode\" 'CREATE TABLE t AS SELECT zeroblob(3000)' "
		    ">/dev/null || exit; done") == 0);
}

static void *run_fuzzer(void *argv)
{
	static struct fsd_mountinfo mounted;
	int argc = 0;

	while (fsd_mountinfo_at(mountpoint, &mounted))
		usleep(10000);
	write_files();
	/* The daemon's own handlers would keep libFuzzer from saving the input. */
	for (size_t i = 0; i < FUZZ_COUNT(crashes); i++)
		sigaction(crashes[i], &handlers[i], NULL);
	MUST(atexit(stop) == 0);
	while (((char **)argv)[argc])
		argc++;
	exit(__real_main(argc, argv));
}

static void run_daemon(void)
{
	static char words[][32] = {"mount",    "--foreground", "--no-protect", "--fuse-uring=off",
				   "--listen", NODE_ADDRESS,   "--http",       NODE_HTTP_ADDRESS,
				   "--data"};
	char *argv[FUZZ_COUNT(words) + 3] = {[FUZZ_COUNT(words)] = data, mountpoint};
	sigset_t timer;

	/* libFuzzer's time limit works only in its own thread. */
	sigemptyset(&timer);
	sigaddset(&timer, SIGALRM);
	pthread_sigmask(SIG_BLOCK, &timer, NULL);
	for (size_t i = 0; i < FUZZ_COUNT(words); i++)
		argv[i] = words[i];
	MUST(fsd_cmd_mount((int)FUZZ_COUNT(argv) - 1, argv) == 0 && is_ending);
	has_ended = true;
}

/* The daemon has to start in the first thread, so libFuzzer's main() gets another one. */
int __wrap_main(int argc, char **argv)
{
	pthread_t fuzzer;

	snprintf(mountpoint, sizeof mountpoint, "%s/mnt", fuzz_directory());
	snprintf(data, sizeof data, "%s/data", fuzz_directory());
	MUST(mkdir(mountpoint, 0755) == 0 && setenv("MOUNT", mountpoint, 1) == 0);
	enter_namespaces();
	for (size_t i = 0; i < FUZZ_COUNT(crashes); i++)
		sigaction(crashes[i], NULL, &handlers[i]);
	daemon_thread = pthread_self();
	MUST(pthread_create(&fuzzer, NULL, run_fuzzer, argv) == 0);
	run_daemon();
	return pthread_join(fuzzer, NULL);
}

int node_connect(void)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	int fd, len;

	len = snprintf(address.sun_path, sizeof address.sun_path, "%s/.dqlitefs/control", data);
	MUST(len < (int)sizeof address.sun_path);
	fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	MUST(fd >= 0 && connect(fd, (struct sockaddr *)&address, sizeof address) == 0);
	return fd;
}

json_t *node_ask(int fd, const void *request, size_t len)
{
	static char line[1 << 20];
	static struct fuzz_bytes sent;
	size_t received = 0;
	json_t *answer = NULL;

	sent.len = 0;
	fuzz_append(&sent, request, len);
	fuzz_append(&sent, "\n", 1);
	MUST(send(fd, sent.data, sent.len, MSG_NOSIGNAL) == (ssize_t)sent.len);
	while (!answer) {
		const ssize_t n =
			TEMP_FAILURE_RETRY(read(fd, line + received, sizeof line - received));

		MUST(n > 0);
		received += (size_t)n;
		answer = json_loadb(line, received, 0, NULL);
	}
	MUST(json_is_object(answer));
	return answer;
}

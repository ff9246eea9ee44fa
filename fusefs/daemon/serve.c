/* The daemon's main loop, and its end.
 *
 * The loop sleeps until a signal asks it to stop, the table of mounts changes, or somebody wakes it. It ends when the
 * visible mount is gone and no application has a file open. After `umount -l`, applications go on until they close their files.
 * But the node hands leadership over (handover.c), and their transactions with a rollback journal end (wrep_unmounted()).
 *
 * The shutdown, in order:
 *
 *   1. `run` stops the application.
 *   2. Leadership goes to another node, so that the others do not wait for an election.
 *   3. The control socket closes, and applications' changes are refused.
 *   4. walrepl stops. The FUSE session still answers walrepl's own requests, and applications' reads.
 *   5. Applications' descriptors get O_DIRECT (mount/numbers.h). The visible mount goes, and all requests are refused.
 *   6. walrepl closes, and the clone and the session go.
 *
 * The visible mount goes that late because of rollback journals. SQLite finds them by their path. A reader
 * that does not see a -journal takes what a writer left half done for committed, and a writer whose -journal has gone cannot
 * finish. So the names stay until walrepl has rolled back whatever is not committed.
 *
 * A reload (reload.h) leaves out the steps 1 and 5, and keeps the clone, the session and the listening sockets.
 */
#include "daemon/serve.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/signalfd.h>
#include <unistd.h>
#include "base/carry.h"
#include "base/log.h"
#include "base/stop.h"
#include "base/systemd.h"
#include "base/task.h"
#include "core/admission.h"
#include "core/handle.h"
#include "daemon/app/address.h"
#include "daemon/app/application.h"
#include "daemon/app/deposed.h"
#include "daemon/app/move.h"
#include "daemon/app/peer_calls.h"
#include "daemon/app/runs.h"
#include "daemon/app/shared_options.h"
#include "daemon/archivers.h"
#include "daemon/control.h"
#include "daemon/daemon.h"
#include "daemon/disks.h"
#include "daemon/facts.h"
#include "daemon/follow.h"
#include "daemon/handover.h"
#include "daemon/holders.h"
#include "daemon/leaving.h"
#include "daemon/lock_mode.h"
#include "daemon/machine_names.h"
#include "daemon/missed_bar.h"
#include "daemon/mode.h"
#include "daemon/own_files.h"
#include "daemon/plain.h"
#include "daemon/questions.h"
#include "daemon/reload.h"
#include "daemon/self_check.h"
#include "daemon/starts.h"
#include "mount/guard.h"
#include "mount/numbers.h"
#include "mount/place.h"
#include "mount/status_socket.h"
#include "requests.h"

/* ---- the deadline for stopping ------------------------------------------------------------------ */

/* The daemon ends once it is asked to, whatever holds it up.
 *
 * To end in order it uses its own mount, and waits for threads that may wait for the kernel. Should that take too long,
 * the guard aborts the FUSE connection, on which all of that fails. Applications get the errors that they would get a
 * moment later. If even that does not help, the process ends as if it were killed, and the next mount applies
 * what the log holds.
 */

#define ABORT_AFTER_S 30
#define EXIT_AFTER_S 120 /* behind that: what is synced at the end may be large */

static struct fsd_task task;

static int give_up(void *arg)
{
	static bool has_aborted;
	struct fsd *fs = arg;

	if (has_aborted) {
		fsd_log('E',
			"cannot shut down cleanly: the daemon exits at once, and the next mount "
			"replays the Raft log");
		_exit(1);
	}
	has_aborted = true;
	fsd_log('W', "shutting down takes longer than %d s: the FUSE connection is aborted",
		ABORT_AFTER_S);
	fsd_guard_abort(fs->guard);
	return EXIT_AFTER_S * 1000;
}

/* Starts the deadline for stopping. [main thread] */
static void deadline_set(struct fsd *fs)
{
	fsd_task_start(&task, FSD_ON_TIMER, give_up, fs, ABORT_AFTER_S * 1000);
}

/* Cancels the deadline, when the shutdown has ended. [main thread] */
static void deadline_met(void)
{
	fsd_task_stop(&task);
}

/* ---- the loop ----------------------------------------------------------------------------------- */

#define READY_MS 1500 /* less than `run` waits for an answer */

/* The sockets that the daemon serves besides the mount. */
struct serving {
	int control_fd;
	struct fsd_server *control, *status;
	bool is_ready; /* the start is over, and so is its import */
};

static struct serving serving = {.control_fd = -1}; /* until the threads have started */

static void start_servers(struct fsd *fs, struct serving *s)
{
	s->control = fsd_server_start(fs, &fsd_control_service, s->control_fd);
	if (!s->control) {
		fsd_log('E', "cannot serve the control socket error=\"%s\"", strerror(errno));
		fsd_stop_ask(fs->stop, 1);
	}
	if (fs->status_fd < 0)
		return;
	s->status = fsd_server_start(fs, &fsd_status_service, fs->status_fd);
	if (!s->status) {
		fsd_log('W',
			"cannot serve the status socket, so only root can query this node error=\"%s\"",
			strerror(errno));
		fsd_status_socket_close(fs);
	}
}

/* After a reload, requests wait in the sockets. They should find the node as ready as it was, or their senders would take it out of
 * service. */
static void resume_http(struct fsd *fs)
{
	const uint64_t until_ms = rlog_clock_ms() + READY_MS;
	struct fsd_daemon *d = fs->daemon;
	char errmsg[FSD_ERRMSG_SIZE];

	while (!fsd_leaving_reason(fs) && !fsd_http_is_ready(&d->monitor) &&
	       rlog_clock_ms() < until_ms)
		usleep(1000);
	if (d->options->http && fsd_http_start(&d->monitor, d->options->http, &d->http_fd, errmsg))
		fsd_log('E', "%s", errmsg);
}

static void start_threads(struct fsd *fs, struct serving *s)
{
	if (fs->cluster_locks)
		fsd_numbers_note_cluster_locks(fs->numbers);
	fsd_handover_start(fs);
	fsd_lock_mode_start(fs);
	fsd_follow_start(fs->daemon->follow);
	fsd_questions_start(fs->daemon->questions, fsd_move, fsd_move_without_clients);
	fsd_monitor_start(&fs->daemon->monitor, fs->daemon->tls, fs->daemon->state_fd);
	fsd_deposed_start(fs, fsd_runs_may_have_instance);
	fsd_machine_names_start();
	fsd_mode_start(fs);
	fsd_facts_start(fs);
	fsd_starts_publish(fs);
	fsd_missed_bar_start(fs);
	fsd_peer_calls_start(fs);
	fsd_plain_start(fs);
	fsd_address_facts_start(fs);
	fsd_application_start(fs, fsd_move, fsd_follow_pin);
	fsd_archivers_start(fs);
	fsd_disks_start(fs);
	fsd_lock_holders_start(fs);
	fsd_self_check_start(fs);
	fsd_shared_options_start(fs);
	if (s->is_ready) /* whoever gets a status may ask HTTP next */
		fsd_http_note_serving(&fs->daemon->monitor);
	if (fsd_is_successor())
		resume_http(fs);
	start_servers(fs, s);
	fsd_own_files_start(fs, s->control, s->control_fd, fsd_control_listen);
}

/* Stops all that start_threads() has started. The listening sockets of the control and status servers stay open. */
static void stop_threads(struct fsd *fs, const struct serving *s, bool reloads)
{
	struct rlog_status status;

	deadline_set(fs);
	/* From here on the node does not pass leadership on, except in the handover below. */
	fsd_application_stop();
	rlog_status(wrep_log(fs->wrep), &status);
	if (!fsd_stop_exit_code(fs->stop) && !reloads)
		fsd_move_await_standby(fs, &status);
	fsd_address_facts_stop();
	fsd_plain_stop();
	fsd_peer_calls_stop();
	fsd_missed_bar_stop();
	fsd_lock_holders_stop();
	fsd_facts_stop();
	fsd_mode_stop(fs);
	fsd_deposed_stop();
	fsd_archivers_stop();
	fsd_disks_stop();
	fsd_shared_options_stop();
	fsd_machine_names_stop();
	fsd_follow_stop(fs->daemon->follow);
	if (!fsd_stop_exit_code(fs->stop) && !reloads)
		fsd_hand_over(fs, "handed over because this node is stopping");
	fsd_own_files_stop(fs);
	fsd_self_check_stop();
	fsd_monitor_stop(&fs->daemon->monitor);
	fsd_questions_stop(fs->daemon->questions);
	fsd_lock_mode_stop();
	/* Their threads use walrepl. */
	fsd_http_stop(&fs->daemon->monitor);
	fsd_server_stop(s->status);
	fsd_server_stop(s->control);
	fsd_handover_stop();
}

[[noreturn]] static void reload(struct fsd *fs, const struct serving *s)
{
	fsd_log('I', "reloading");
	fsd_carry_fd("control", s->control_fd);
	fsd_carry_fd("http", fcntl(fs->daemon->http_fd, F_DUPFD_CLOEXEC, 0));
	fsd_http_stop(&fs->daemon->monitor); /* so that no request sees the node stop */
	fsd_stop_ask(fs->stop, 0);
	stop_threads(fs, s, true);
	fsd_admission_restrict(fs, FSD_ADMITS_READING);
	wrep_stop(fs->wrep);
	fsd_admission_restrict(fs, FSD_ADMITS_NONE);
	wrep_close(fs->wrep);
	fsd_end_errands(fs);
	fsd_reload_exec(fs);
}

static void shut_down(struct fsd *fs, const struct serving *s)
{
	fsd_log('I', "shutting down");
	stop_threads(fs, s, false);
	fsd_status_socket_close(fs);
	close(s->control_fd);
	fsd_admission_restrict(fs, FSD_ADMITS_READING);
	wrep_stop(fs->wrep);
	if (fsd_app_opens(fs))
		fsd_guard_bypass_cache(fs->guard, 0, true, NULL, 0);
	if (!fs->daemon->identity.is_tiebreaker)
		fsd_place_detach(fs);
	fsd_admission_restrict(fs, FSD_ADMITS_NONE);
	wrep_close(fs->wrep);
	fsd_end_session(fs);
	deadline_met();
	unlinkat(fs->daemon->state_fd, FSD_CONTROL_SOCKET, 0);
	fsd_log('I', "ended exit=%d", fsd_stop_exit_code(fs->stop));
}

void fsd_serve_early(struct fsd *fs, int control_fd)
{
	if (serving.control_fd >= 0)
		return;
	serving.control_fd = control_fd;
	start_threads(fs, &serving);
}

bool fsd_serve_abandon(struct fsd *fs)
{
	if (serving.control_fd < 0)
		return false;
	fsd_stop_ask(fs->stop, 1);
	shut_down(fs, &serving);
	return true;
}

static int signals_open(void)
{
	sigset_t signals;

	sigemptyset(&signals);
	sigaddset(&signals, SIGTERM);
	sigaddset(&signals, SIGINT);
	sigaddset(&signals, SIGHUP);
	return signalfd(-1, &signals, SFD_CLOEXEC | SFD_NONBLOCK);
}

static void take_signals(struct fsd *fs, int fd)
{
	struct signalfd_siginfo info;

	while (read(fd, &info, sizeof(info)) == sizeof(info)) {
		if (info.ssi_signo == SIGHUP) {
			fsd_log_reopen(); /* certificates are read again by themselves */
			continue;
		}
		fsd_log('I', "asked to stop by a signal");
		fsd_stop_ask(fs->stop, 0);
	}
}

/* Lets `run` stop its commands while the node still serves them. A failure of the node ends the wait. */
static void stop_application(struct fsd *fs)
{
	const uint64_t until_ms = rlog_clock_ms() + FSD_MOVE_PATIENCE_MS;

	fsd_leaving_begin(fs);
	for (bool is_first = true; !fsd_stop_exit_code(fs->stop) && fsd_runs_state().runs_command;
	     is_first = false) {
		if (is_first)
			fsd_log('I', "waiting for 'dqlitefs run' to stop the application");
		if (rlog_clock_ms() >= until_ms) {
			fsd_log('W', "the application has not stopped, and its next writes fail");
			return;
		}
		usleep(FSD_MOVE_LOOK_MS * 1000);
	}
}

/* Is this node's mount still visible, after a change of the machine's mounts? If not, notes the unmount. */
static bool look_at_mount(struct fsd *fs)
{
	if (fs->daemon->identity.is_tiebreaker || fsd_place_look(fs))
		return true;
	fs->daemon->unmounted = true;
	wrep_unmounted(fs->wrep);
	if (fsd_app_opens(fs))
		fsd_log('I',
			"unmounted, serving until the last file is closed; "
			"leadership goes to another node open=%ld",
			fsd_app_opens(fs));
	return false;
}

int fsd_serve(struct fsd *fs, int control_fd)
{
	enum { SIGNALS, WAKE, MOUNTS, COUNT };
	struct pollfd fds[COUNT] = {
		[SIGNALS] = {.fd = signals_open(), .events = POLLIN},
		[WAKE] = {.fd = fsd_stop_fd(fs->stop), .events = POLLIN},
		[MOUNTS] = {.events = POLLPRI},
	};
	bool visible;

	fds[MOUNTS].fd = fsd_place_watch(fs->place);
	if (fds[SIGNALS].fd < 0 || fds[MOUNTS].fd < 0) {
		fsd_log('E', "cannot watch for signals or mounts: is /proc mounted?");
		fsd_stop_ask(fs->stop, 1);
	}
	/* It may have gone before we watched. */
	visible = fs->daemon->identity.is_tiebreaker || fsd_place_is_visible(fs);
	if (!visible)
		wrep_unmounted(fs->wrep);

	if (fs->daemon->identity.is_tiebreaker)
		fsd_guard_log_crashes();
	serving.is_ready = true;
	fsd_serve_early(fs, control_fd);
	fsd_http_note_serving(&fs->daemon->monitor); /* after an import */
	fsd_systemd_notify("READY=1");
	fsd_reload_done(fs);
	while (!fsd_stop_is_asked(fs->stop) && !fsd_reload_is_due()) {
		if (!visible && !fsd_app_opens_watch(fs)) {
			fsd_log('I', "unmounted");
			fsd_stop_ask(fs->stop, 0);
			break;
		}
		wrep_note_progress(fs->wrep);
		if (!visible)
			fsd_handover_look();
		if (poll(fds, COUNT, -1) < 0) {
			if (errno == EINTR)
				continue;
			fsd_log('E', "poll failed error=%s", strerror(errno));
			fsd_stop_ask(fs->stop, 1);
			break;
		}
		fsd_stop_drain(fs->stop);
		if (fds[SIGNALS].revents & POLLIN)
			take_signals(fs, fds[SIGNALS].fd);
		if ((fds[MOUNTS].revents & (POLLPRI | POLLERR)) && visible)
			visible = look_at_mount(fs);
	}
	if (fsd_reload_settle(fs))
		reload(fs, &serving);
	fsd_systemd_notify("STOPPING=1");
	if (visible)
		stop_application(fs);
	shut_down(fs, &serving);
	if (fds[SIGNALS].fd >= 0)
		close(fds[SIGNALS].fd);
	if (fds[MOUNTS].fd >= 0)
		close(fds[MOUNTS].fd);
	return fsd_stop_exit_code(fs->stop);
}

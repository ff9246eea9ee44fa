/* Leadership is pinned for a few seconds at a time, by the request of `transfer --keep`. A thread renews the pin, so the pin ends
 * soon after a killed command. Maintenance is in the Raft log, so it outlasts the command and its node.
 */
#include "backup/access.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>
#include <time.h>
#include <unistd.h>
#include "base/instance.h"
#include "base/paths.h"
#include "client/client.h"
#include "client/health.h"
#include "client/maintenance.h"
#include "client/move.h"

#define PIN_MS 3000
#define RENEW_S 1
#define LEADS_LOOKS 1500 /* a new leader first applies what the previous one has committed */
#define LEADS_US 20000
#define OTHERS_US 500000

static json_t *transfer_request(const char *node, int pin_ms)
{
	return json_pack("{s:s, s:s, s:i}", "command", "transfer", "to", node, "keep_ms", pin_ms);
}

static bool is_voter(const json_t *status)
{
	const json_t *members = json_object_get(status, "members");

	FSD_EACH(member, members)
		if (json_equal(json_object_get(member, "node"), json_object_get(status, "node")))
			return fsd_says_at(member, "role", "voter");
	return false;
}

int fsd_access_check_leader(const struct fsd_mountinfo *mount, const char *what)
{
	json_auto_t *status = fsd_client_call(mount->source, fsd_client_brief_status());
	char why[FSD_SHOWN_SIZE];

	if (!status)
		return -EIO;
	if (json_is_object(json_object_get(status, "leader")))
		return 0;
	fsd_complain("cannot %s without a leader, and %s", what,
		     fsd_client_text(status, "why_no_leader", why));
	return -EAGAIN;
}

int fsd_access_check(const struct fsd_mountinfo *mount, const char *what)
{
	const int rv = fsd_access_check_leader(mount, what);
	json_auto_t *status = NULL;
	char leader[FSD_SHOWN_SIZE];

	if (rv || !fsd_client_follows_without_writing(mount))
		return rv;
	status = fsd_client_call(mount->source, fsd_client_brief_status());
	if (!status)
		return -EIO;
	fsd_client_text(status, "leader.address", leader);
	if (fsd_flag_at(status, "follow_writer.drained"))
		fsd_complain("this node is drained, so it may not write: %s on the leader (%s), or "
			     "run 'dqlitefs drain --undo %s' first",
			     what, leader, FSD_DIRECTORY_WORD(mount->mountpoint));
	else if (!is_voter(status))
		fsd_complain("only the leader may write, and this node is no voter: %s on the "
			     "leader (%s)",
			     what, leader);
	else
		return 0;
	return -EROFS;
}

/* ---- leadership ---------------------------------------------------------------------------------- */

/* For how long to pin leadership: 0 if an operator has set a longer pin, which must stay. */
static int pin_ms_for(const json_t *status)
{
	const json_t *follow = json_object_get(status, "follow_writer");

	return fsd_number_at(follow, "pinned_ms") > PIN_MS ? 0 : PIN_MS;
}

/* The thread that renews the pin while this node leads. It does not fetch back leadership that an election or an operator
 * has moved. */
static void *keep_leadership(void *access)
{
	struct fsd_access *a = access;
	struct timespec until;

	do {
		json_auto_t *status = fsd_client_ask(a->mount->source, fsd_client_brief_status());

		if (fsd_says_at(status, "role", "leader") && pin_ms_for(status))
			json_decref(fsd_client_ask(a->mount->source,
						   transfer_request(a->node, PIN_MS)));
		clock_gettime(CLOCK_MONOTONIC, &until);
		until.tv_sec += RENEW_S;
	} while (sem_clockwait(&a->ended, CLOCK_MONOTONIC, &until));
	return NULL;
}

static int wait_until_leading(const struct fsd_access *a)
{
	for (int i = 0; i < LEADS_LOOKS; i++) {
		json_auto_t *role = fsd_client_ask(a->mount->source, fsd_client_role());

		if (fsd_flag_at(role, "leads"))
			return 0;
		usleep(LEADS_US);
	}
	fsd_complain("this node has not become the leader: see 'dqlitefs status %s', and repeat "
		     "the command",
		     FSD_DIRECTORY_WORD(a->mount->mountpoint));
	return -ETIMEDOUT;
}

/* Makes this node the leader, if only the leader may write. 0, or -errno after an error message. Call return_leadership() in
 * any case. */
static int take_leadership(struct fsd_access *a)
{
	json_auto_t *status = fsd_client_call(a->mount->source, fsd_client_brief_status());
	json_auto_t *answer = NULL;
	int rv;

	if (!status)
		return -EIO;
	if (!fsd_says_at(status, "mode", "single") && !fsd_client_follows_without_writing(a->mount))
		return 0;
	fsd_client_text(status, "node", a->node);
	answer = fsd_client_move(a->mount->source, transfer_request(a->node, pin_ms_for(status)));
	if (!answer)
		return -EROFS;
	if (!fsd_says_at(status, "role", "leader"))
		fsd_client_text(status, "leader.address", a->previous_leader);
	sem_init(&a->ended, 0, 0);
	rv = -pthread_create(&a->keeper, NULL, keep_leadership, a);
	a->has_keeper = !rv;
	if (rv)
		fsd_complain("cannot start a thread: %s", strerror(-rv));
	return rv ? rv : wait_until_leading(a);
}

/* Gives leadership back to the previous leader, because the application may be able to run only there. */
static void return_leadership(struct fsd_access *a)
{
	json_auto_t *answer = NULL;

	if (a->has_keeper) {
		sem_post(&a->ended);
		pthread_join(a->keeper, NULL);
		sem_destroy(&a->ended);
	}
	if (!a->previous_leader[0])
		return;
	answer = fsd_client_ask(a->mount->source, transfer_request(a->previous_leader, 0));
	if (!json_object_get(answer, "leader"))
		fsd_complain("leadership has not gone back to %s: 'dqlitefs status %s' shows the "
			     "leader",
			     a->previous_leader, FSD_DIRECTORY_WORD(a->mount->mountpoint));
}

/* ---- maintenance --------------------------------------------------------------------------------- */

/* Is ready before maintenance begins, because a signal handler prints it. */
static char unfinished_line[FSD_SHOWN_SIZE + 256];

static void print_unfinished(void)
{
	(void)!write(STDERR_FILENO, unfinished_line, strlen(unfinished_line));
}

static void end_by_signal(int number)
{
	print_unfinished();
	signal(number, SIG_DFL);
	raise(number);
}

/* Sets the handler of SIGINT, SIGTERM and SIGHUP. A signal that the caller ignores, as under nohup, stays ignored. */
static void handle_signals(sighandler_t handler)
{
	static const int numbers[] = {SIGINT, SIGTERM, SIGHUP};

	for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
		if (signal(numbers[i], handler) == SIG_IGN)
			signal(numbers[i], SIG_IGN);
}

static void prepare_unfinished_line(const struct fsd_access *a)
{
	char shown[FSD_SHOWN_SIZE];

	snprintf(unfinished_line, sizeof(unfinished_line),
		 "dqlitefs: the application stays stopped on all nodes, because %s did not finish: "
		 "%s, or start the application on the files as they are with "
		 "'dqlitefs app start %s --force'\n",
		 a->is_whole_restore ? "a restore" : "a restore or an import",
		 a->is_whole_restore
			 ? "remove the cause, and repeat the restore with --force or --exact"
			 : "repeat that command",
		 fsd_shown(FSD_DIRECTORY_WORD(a->mount->mountpoint), shown));
}

/* Stops the application by turning maintenance on. 0, also if this process may not; or -errno after an error
 * message. Call resume_application() in any case. */
static int stop_application(struct fsd_access *a)
{
	unsigned previous = 0;
	int rv;

	handle_signals(end_by_signal);
	rv = fsd_maintenance_begin(a->mount->mountpoint, FSD_MAINTENANCE_RESTORE, &previous);
	a->was_unfinished = previous & FSD_MAINTENANCE_RESTORE;
	a->has_maintenance = rv != -EOPNOTSUPP && rv != -EACCES;
	if (a->has_maintenance)
		return rv;
	handle_signals(SIG_DFL);
	if (a->is_whole_restore && !getenv(FSD_UNDER_RUN))
		fsd_complain(
			"this user may not stop the application: make sure that it runs on no node until the restore has ended");
	return 0;
}

static int resume_application(const struct fsd_access *a, enum fsd_access_outcome outcome)
{
	const char *mountpoint = a->mount->mountpoint;
	const bool has_restored = a->is_whole_restore && outcome != FSD_ACCESS_UNCHANGED;
	const bool stays = has_restored ? outcome != FSD_ACCESS_DONE : a->was_unfinished;
	unsigned left = FSD_MAINTENANCE_RESTORE;
	int rv = 0;

	if (!stays)
		rv = fsd_maintenance_end(mountpoint, FSD_MAINTENANCE_RESTORE, &left);
	handle_signals(SIG_DFL);
	if (rv)
		fsd_complain("the application may still be stopped: start it with 'dqlitefs app "
			     "start %s --force'",
			     FSD_DIRECTORY_WORD(mountpoint));
	else if (stays)
		print_unfinished();
	else if (left & FSD_MAINTENANCE_OPERATOR)
		fsd_complain("the application stays stopped, as it was: 'dqlitefs app start %s' "
			     "starts it",
			     FSD_DIRECTORY_WORD(mountpoint));
	return rv;
}

/* Prints a line if an earlier, unfinished restore keeps the application stopped. */
static void tell_if_unfinished(const struct fsd_access *a)
{
	unsigned reasons = 0;

	fsd_maintenance_get(a->mount->mountpoint, FSD_MAINTENANCE_RESTORE, &reasons);
	if (reasons & FSD_MAINTENANCE_RESTORE)
		fsd_complain(
			"the application stays stopped, because an earlier restore or import did "
			"not finish: if the files are complete now, start it with 'dqlitefs app "
			"start %s --force'",
			FSD_DIRECTORY_WORD(a->mount->mountpoint));
}

int fsd_access_await_others(const struct fsd_mountinfo *mount)
{
	for (bool is_told = false;; is_told = true) {
		unsigned reasons = 0;
		const int rv =
			fsd_maintenance_get(mount->mountpoint, FSD_MAINTENANCE_RESTORE, &reasons);

		if (!(reasons & FSD_MAINTENANCE_RESTORE))
			return rv == -EACCES ? 0 : rv;
		if (!is_told)
			fsd_complain("waiting for another restore or import to finish: if it was "
				     "interrupted, repeat it, or accept the files as they are with "
				     "'dqlitefs app start %s --force'",
				     FSD_DIRECTORY_WORD(mount->mountpoint));
		usleep(OTHERS_US);
	}
}

/* ---- both ---------------------------------------------------------------------------------------- */

bool fsd_mount_is_dead(const struct fsd_mountinfo *mount)
{
	struct statvfs st; /* the kernel keeps none of that */

	return statvfs(mount->mountpoint, &st) && fsd_path_error_is_dead(errno);
}

int fsd_access_begin(struct fsd_access *a)
{
	int rv = 0;

	prepare_unfinished_line(a);
	if (a->is_whole_restore || fsd_client_follows_without_writing(a->mount))
		rv = stop_application(a);
	if (!rv)
		rv = take_leadership(a);
	if (rv)
		fsd_access_end(a, FSD_ACCESS_UNCHANGED);
	return rv;
}

int fsd_access_end(struct fsd_access *a, enum fsd_access_outcome outcome)
{
	if (a->is_whole_restore && outcome != FSD_ACCESS_DONE && fsd_mount_is_dead(a->mount))
		fsd_complain("the daemon of %s has ended during the restore: start the node again",
			     a->mount->mountpoint);
	return_leadership(a);
	if (a->has_maintenance)
		return resume_application(a, outcome);
	tell_if_unfinished(a);
	return 0;
}

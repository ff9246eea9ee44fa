/* Leadership is pinned for a few seconds at a time, by the request of `transfer --keep`. A thread renews the pin, so the pin ends
 * soon after a killed command.
 */
#include "backup/access.h"

#include <errno.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#include "client/client.h"

#define PIN_MS 3000
#define RENEW_S 1
#define LEADS_LOOKS 1500 /* a new leader first applies what the previous one has committed */
#define LEADS_US 20000

static json_t *ask_role(const struct fsd_mountinfo *mount)
{
	return fsd_client_ask(mount->source, fsd_client_role());
}

static json_t *transfer_request(const char *node, int pin_ms)
{
	return json_pack("{s:s, s:s, s:i}", "command", "transfer", "to", node, "keep_ms", pin_ms);
}

static bool is_voter(const json_t *status)
{
	const json_t *members = json_object_get(status, "members");

	for (size_t i = 0; i < json_array_size(members); i++)
		if (json_equal(json_object_get(json_array_get(members, i), "node"),
			       json_object_get(status, "node")))
			return fsd_client_says(json_array_get(members, i), "role", "voter");
	return false;
}

int fsd_access_check(const struct fsd_mountinfo *mount, const char *what)
{
	const int rv = fsd_client_wants_leader(mount, what);
	json_auto_t *status = NULL;
	char leader[FSD_SHOWN_SIZE];

	if (rv || !fsd_client_follows_without_writing(mount))
		return rv;
	status = fsd_client_call(mount->source, fsd_client_brief_status());
	if (!status)
		return -EIO;
	fsd_client_text(json_object_get(status, "leader"), "address", leader);
	if (fsd_client_flag(json_object_get(status, "follow_writer"), "drained"))
		fsd_complain("this node is drained, so it may not write: %s on the leader (%s), or "
			     "run 'dqlitefs drain --undo %s' first",
			     what, leader, mount->mountpoint);
	else if (!is_voter(status))
		fsd_complain("only the leader may write, and this node is no voter: %s on the "
			     "leader (%s)",
			     what, leader);
	else
		return 0;
	return -EROFS;
}

/* ---- leadership ---------------------------------------------------------------------------------- */

/* A longer pin, which an operator has set, stays. */
static int pin_ms_for(const json_t *status)
{
	const json_t *follow = json_object_get(status, "follow_writer");

	return fsd_client_number(follow, "pinned_ms") > PIN_MS ? 0 : PIN_MS;
}

/* Leadership that an election or an operator has moved is not fetched again. */
static void *keep_leadership(void *access)
{
	struct fsd_access *a = access;
	struct timespec until;

	do {
		json_auto_t *status = fsd_client_ask(a->mount->source, fsd_client_brief_status());

		if (fsd_client_says(status, "role", "leader") && pin_ms_for(status))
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
		json_auto_t *role = ask_role(a->mount);

		if (fsd_client_flag(role, "leads"))
			return 0;
		usleep(LEADS_US);
	}
	fsd_complain("this node has not become the leader: see 'dqlitefs status %s', and repeat "
		     "the command",
		     a->mount->mountpoint);
	return -ETIMEDOUT;
}

/* 0, or -errno after a line. return_leadership() follows in any case. */
static int take_leadership(struct fsd_access *a)
{
	json_auto_t *status = fsd_client_call(a->mount->source, fsd_client_brief_status());
	json_auto_t *answer = NULL;
	int rv;

	if (!status)
		return -EIO;
	if (!fsd_client_says(status, "mode", "single") &&
	    !fsd_client_follows_without_writing(a->mount))
		return 0;
	fsd_client_text(status, "node", a->node);
	answer = fsd_client_call(a->mount->source, transfer_request(a->node, pin_ms_for(status)));
	if (!answer)
		return -EROFS;
	if (!fsd_client_says(status, "role", "leader"))
		fsd_client_text(json_object_get(status, "leader"), "address", a->previous_leader);
	sem_init(&a->ended, 0, 0);
	rv = -pthread_create(&a->keeper, NULL, keep_leadership, a);
	a->has_keeper = !rv;
	if (rv)
		fsd_complain("cannot start a thread: %s", strerror(-rv));
	return rv ? rv : wait_until_leading(a);
}

/* The application may be able to run only where it ran before. */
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
			     a->previous_leader, a->mount->mountpoint);
}

/* ---- both ---------------------------------------------------------------------------------------- */

int fsd_access_begin(struct fsd_access *a)
{
	const int rv = take_leadership(a);

	if (rv)
		fsd_access_end(a, FSD_ACCESS_UNCHANGED);
	return rv;
}

int fsd_access_end(struct fsd_access *a, enum fsd_access_outcome outcome)
{
	return_leadership(a);
	return 0;
}

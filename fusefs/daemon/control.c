/* The daemon's answers at the control socket, DATA/.dqlitefs/control, and at the status socket.
 *
 * A client connects, sends one line of JSON and gets JSON back:
 *
 *   {"command": "status", "ask": true}     the keys of `status --json`; with "ask", the node asks the other members
 *                                          for their state. With "brief": true, "databases" and "files" are left out
 *   {"command": "role"}                    {"serves": true, "leads": false, "has_leader": true, "forwards": true,
 *                                           "election_timeout_ms": 500, "maintenance": null, ...}: see runs.h
 *   {"command": "maintenance", ...}        see fsd_maintenance_answer()
 *   {"command": "forget_application"}      see fsd_application_forget()
 *   {"command": "timers", ...}             see fsd_timers_answer()
 *   {"command": "url", ...}                see fsd_url_answer()
 *   {"command": "revoked"}                 see fsd_revoked_files_json()
 *   {"command": "application", ...}        see fsd_application_answer()
 *   {"command": "facts", ...}              see fsd_facts_answer()
 *   {"command": "options", ...}            see fsd_shared_options_answer()
 *   {"command": "settings", ...}           see fsd_mode_answer()
 *   {"command": "prove"}                   {"ticket": N} of fsd_fitness_renew(); "transfer" renews too, unless it has "proved"
 *   {"command": "call", ...}               see fsd_peer_calls_answer()
 *   {"command": "record_tour", ...}        see fsd_tours_answer()
 *   {"command": "last_lines", ...}         see fsd_last_lines_answer()
 *   {"command": "quorum", "index": 17}     see fsd_control_quorum(); "index" may be absent
 *   {"command": "pid"}                     {"pid": 4711, "descriptor_limit": 1024}
 *   {"command": "transfer", "to": "...",   {"leader": {...}}; "to" may be absent, and so may "keep_ms": for so long
 *    "keep_ms": 10000}                     leadership stays there, even if other nodes write
 *   {"command": "drain", "on": true}       {"leader": {...}}: this node hands leadership over, and writes no more
 *                                          Both are planned moves (move.h). With "repeats": true, the answer may be
 *                                          {"stopping": TERM, "claiming": BOOL}, which the next request includes. With
 *                                          "force": true, no claim is tried; "to" then counts as having the clients,
 *                                          and without "to" no other node needs a `run`
 *   {"command": "leave", "on": true}       see leaving.h
 *   {"command": "reload", ...}             see fsd_reload_answer()
 *   {"command": "stop"}                    {}: the daemon ends as after SIGTERM; only for a tiebreaker
 *   {"command": "list", "to": "DIR"}       see fsd_tiebreaker_list()
 *   {"command": "stand_by", "on": true}    {}: what --role says, until the next mount
 *   {"command": "remove", "to": "..."}     {"removed": {...}}: a member
 *   {"command": "voters", "wanted": 3}     {}: sets the cluster's number of voters; 0: all members
 *   {"command": "token", "minutes": 60}    see tokens.h
 *   {"command": "conversion"}              see plain.h
 *   {"command": "events", "after": 17}     {"events": [...], "last": 18, "missed": 0}: see monitor/events.h; "after" may be
 *                                          absent, for future events only
 *   {"command": "verify", "to": "...", "name": "...", "page": 1, "more": ["...", ...]}
 *                                          {"page": 0, "damaged": false, ..., "more": [{...}, ...]}: see
 *                                          wrep_verify_pages(). "more" names files to go on with, and has such an answer
 *                                          for each that was begun; it may be absent
 *   {"command": "store", ...}              see store.h
 *   {"command": "archive", ...}            {}: see monitor/archives.c
 *   {"command": "origin", "members": B}    the cluster's origin: see fsd_ask_origin()
 *   {"command": "catch_up"}                {"current": true}: this node has all that the cluster had committed
 *   anything that fails                    {"error": "one line"}
 *
 * Names and texts in it are as values.h says.
 *
 * The directory is 0700, so only root gets here. A path in sockaddr_un ends at 108 bytes, and a data
 * directory's may be longer: the socket is named through /proc/self/fd.
 */
#include "daemon/control.h"

#include <errno.h>
#include <fcntl.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>
#include "base/contact.h"
#include "base/instance.h"
#include "base/json.h"
#include "base/log.h"
#include "base/split.h"
#include "base/stop.h"
#include "base/values.h"
#include "conditions/conditions.h"
#include "daemon/app/application.h"
#include "daemon/app/clients.h"
#include "daemon/app/fitness.h"
#include "daemon/app/last_lines.h"
#include "daemon/app/maintenance_request.h"
#include "daemon/app/move.h"
#include "daemon/app/peer_calls.h"
#include "daemon/app/runs.h"
#include "daemon/app/shared_options.h"
#include "daemon/app/timers.h"
#include "daemon/app/tours.h"
#include "daemon/app/url.h"
#include "daemon/archivers.h"
#include "daemon/daemon.h"
#include "daemon/facts.h"
#include "daemon/follow.h"
#include "daemon/leaving.h"
#include "daemon/mode.h"
#include "daemon/plain.h"
#include "daemon/policy_request.h"
#include "daemon/questions.h"
#include "daemon/reload.h"
#include "daemon/revoked.h"
#include "daemon/settings.h"
#include "daemon/store.h"
#include "daemon/tiebreaker.h"
#include "daemon/tokens.h"
#include "policy.h"
#include "reads.h"

#define TRANSFER_TIMEOUT_MS 5000
#define STOP_WAIT_MS 2000	/* for the application, within one request */
#define ONLY_STOP_WAIT_MS 20000 /* if the client does not repeat it */
#define VERIFY_MORE_MS 500	/* no further file is begun after that */

int fsd_control_listen(int state_fd, char errmsg[FSD_ERRMSG_SIZE])
{
	struct sockaddr_un sa = {.sun_family = AF_UNIX};
	int rv, fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);

	snprintf(sa.sun_path, sizeof(sa.sun_path), "/proc/self/fd/%d/%s", state_fd,
		 FSD_CONTROL_SOCKET);
	/* We hold the lock: what is there was left by a daemon that died. */
	unlinkat(state_fd, FSD_CONTROL_SOCKET, 0);
	if (fd >= 0 && !bind(fd, (struct sockaddr *)&sa, sizeof(sa)) && !listen(fd, 16))
		return fd;
	rv = -errno;
	snprintf(errmsg, FSD_ERRMSG_SIZE, "cannot create the control socket: %s", strerror(-rv));
	if (fd >= 0)
		close(fd);
	return rv;
}

static json_t *error_answer(const char *format, ...) __attribute__((format(printf, 1, 2)));
static json_t *error_answer(const char *format, ...)
{
	char line[FSD_ERRMSG_SIZE];
	va_list args;

	va_start(args, format);
	vsnprintf(line, sizeof(line), format, args);
	va_end(args);
	return json_pack("{s:o}", "error", fsd_bytes_json(line));
}

/* ---- quorum ------------------------------------------------------------------------------------- */

/* Would the cluster still commit after one more failure? This is the answer behind `status --check=cluster`.
 *
 * A follower does not know how far the other followers are, and a frozen node keeps its connections. So each voter
 * reports on itself, and the result is the same on every node.
 */

enum voter_health {
	HEALTHY,
	PORT_CLOSED,
	NOT_CONNECTED,
	SILENT,
	DISK_FULL,
	STUCK,
	NO_LEADER,
	CATCHING_UP,
	LACKS_ENTRIES,
	REACHES_FEW,
};

/* Programs decide by the code. For people, `why` follows the voter's address. */
static const struct {
	const char *code, *why;
} unhealthy_texts[] = {
	[PORT_CLOSED] = {"port-closed", "runs, but its port cannot be reached"},
	[NOT_CONNECTED] = {"not-connected", "is not connected"},
	[SILENT] = {"silent", "does not answer"},
	[DISK_FULL] = {"disk-full", "has a full disk"},
	[STUCK] = {"request-stuck", "has a stuck request"},
	[NO_LEADER] = {"no-leader", "has no connection to a leader"},
	[CATCHING_UP] = {"catching-up", "is catching up"},
	[LACKS_ENTRIES] = {"lacks-entries", "lacks committed entries"},
	[REACHES_FEW] = {"reaches-few", "does not reach the other followers"},
};

/* Returns why the cluster cannot count on this voter, or HEALTHY. */
static enum voter_health health_of(const struct rlog_member *member,
				   const struct fsd_member_state *state, uint64_t index)
{
	if (!member->connected)
		return member->is_heard ? PORT_CLOSED : NOT_CONNECTED;
	if (!state->replied)
		return SILENT;
	if (state->bits & FSD_IS_FULL)
		return DISK_FULL;
	if (state->bits & FSD_IS_STUCK)
		return STUCK;
	if (state->bits & FSD_HAS_NO_LEADER)
		return NO_LEADER;
	if (state->bits & FSD_IS_CATCHING_UP)
		return CATCHING_UP;
	if ((int32_t)(state->durable_low - (uint32_t)index) < 0)
		return LACKS_ENTRIES;
	return HEALTHY;
}

/* If the leader fails, a healthy follower must reach a majority without it. Marks the followers if none does. */
static void check_successor(const struct rlog_status *status, const struct fsd_member_state *states,
			    enum voter_health *why)
{
	bool is_follower[RLOG_MEMBERS_MAX];
	unsigned voters = 0, healthy = 0;

	for (unsigned i = 0; i < status->member_count; i++) {
		const bool votes = status->members[i].role == RLOG_VOTER;

		voters += votes;
		healthy += votes && !why[i];
		is_follower[i] =
			votes && !why[i] && status->members[i].id != status->view.leader_id;
		if (is_follower[i] && !(states[i].bits & FSD_REACHES_FEW))
			return;
	}
	if (healthy <= fsd_majority_of(voters))
		return; /* the missing voters are the cause */
	for (unsigned i = 0; i < status->member_count; i++)
		if (is_follower[i])
			why[i] = REACHES_FEW;
}

/* If the members' new secrets differ: the first member that has one, and those that have another. */
static json_t *secret_conflict(const struct rlog_status *status,
			       const struct fsd_member_state *states)
{
	json_t *addresses = json_array();
	uint32_t first = 0;
	bool differ = false;

	for (unsigned i = 0; i < status->member_count; i++) {
		const uint32_t secret = states[i].bits & FSD_NEW_SECRET;

		if (!secret || secret == first)
			continue;
		differ = first != 0;
		first = first ? first : secret;
		json_array_append_new(addresses, fsd_bytes_json(status->members[i].address));
	}
	if (!differ)
		json_array_clear(addresses);
	return addresses;
}

/* Returns each difference of fsd_ask_differences() as one sentence, in a new array. */
static json_t *sentences_of(const json_t *differences)
{
	json_t *sentences = json_array();

	FSD_EACH(difference, differences)
		json_array_append_new(sentences,
				      json_sprintf("%s: %s", fsd_text_at(difference, "message"),
						   fsd_text_at(difference, "remedy")));
	return sentences;
}

/* Asks every voter, and returns a new object, or NULL when out of memory:
 *
 *   {"voters": 3, "needed": 2, "index": 17, "unhealthy": [{"node": "...", "address": "...", "code": "...", "why": "..."}]}
 *
 * "secret_conflict" also lists the addresses of members whose new secrets differ during a rotation, or none.
 * "other_locks" lists those of the members that have the other --locks mode.
 * "mount_differences" is the result of fsd_ask_differences(), and "differences" has a sentence for each.
 * "tiebreakers" counts those among the voters, and "healthy_servers" the healthy voters that are none. "split" is as in the status.
 *
 * A healthy voter has stored the Raft log up to "index". That is `index`, or the current commit index if `index` is 0. On a
 * busy cluster a voter is always a little behind, so a caller asks again with the "index" of the first answer.
 * Waits as long as fsd_ask_states(). [any thread that may wait for a peer] */
json_t *fsd_control_quorum(struct fsd *fs, uint64_t index)
{
	struct fsd_member_state states[RLOG_MEMBERS_MAX];
	enum voter_health why[RLOG_MEMBERS_MAX] = {HEALTHY};
	json_t *unhealthy = json_array(), *differences;
	struct rlog_status status;
	int voters = 0, tiebreakers = 0, healthy_servers = 0;

	rlog_status(wrep_log(fs->wrep), &status);
	if (!index)
		index = status.commit_index;
	fsd_ask_states(fs->daemon->questions, status.members, status.member_count, states);
	for (unsigned i = 0; i < status.member_count; i++) {
		if (status.members[i].id == fs->daemon->identity.node)
			fsd_own_state(fs, &states[i]);
		if (status.members[i].role != RLOG_VOTER)
			continue;
		voters++;
		why[i] = health_of(&status.members[i], &states[i], index);
	}
	check_successor(&status, states, why);
	for (unsigned i = 0; i < status.member_count; i++) {
		const struct rlog_member *m = &status.members[i];

		tiebreakers += m->role == RLOG_VOTER && m->profile.is_tiebreaker;
		healthy_servers += m->role == RLOG_VOTER && !m->profile.is_tiebreaker && !why[i];
		if (why[i])
			json_array_append_new(unhealthy,
					      json_pack("{s:o, s:o, s:b, s:s, s:s}", "node",
							fsd_hex_json(8, m->id), "address",
							fsd_bytes_json(m->address), "connected",
							(int)m->connected, "code",
							unhealthy_texts[why[i]].code, "why",
							unhealthy_texts[why[i]].why));
	}
	differences = fsd_ask_differences(fs->daemon->questions, &status, states);
	return json_pack("{s:o, s:i, s:i, s:i, s:i, s:o, s:o, s:o, s:o, s:o, s:o}", "split",
			 fsd_split_json(&status, fs->mountpoint), "voters", voters, "tiebreakers",
			 tiebreakers, "healthy_servers", healthy_servers, "needed",
			 fsd_majority_of(voters), "index", fsd_number_json(index), "unhealthy",
			 unhealthy, "secret_conflict", secret_conflict(&status, states),
			 "other_locks", fsd_mode_other_locks(fs), "differences",
			 sentences_of(differences), "mount_differences", differences);
}

/* ---- commands ----------------------------------------------------------------------------------- */

static const struct rlog_member *find_member(const struct rlog_status *status, const char *name)
{
	char id[17];

	for (unsigned i = 0; i < status->member_count; i++) {
		snprintf(id, sizeof(id), "%08" PRIx64, status->members[i].id);
		if (!strcmp(id, name) || !strcmp(status->members[i].address, name))
			return &status->members[i];
	}
	return NULL;
}

static json_t *no_member(const char *name)
{
	return error_answer("no member %s: name one that 'dqlitefs status' lists", name);
}

static json_t *not_the_leader(const struct rlog_status *status)
{
	char advice[FSD_ADVICE_SIZE];

	if (!status->leader_address[0])
		return error_answer("there is no leader now, and %s",
				    fsd_contact_advice(status, advice));
	return error_answer("this node is not the leader: run the command on the leader (%s)",
			    status->leader_address);
}

static json_t *silent_leader(const struct rlog_status *status)
{
	return error_answer("the leader (%s) does not answer, and may have done it: see "
			    "'dqlitefs status', or run the command there",
			    status->leader_address);
}

static bool is_drained(struct fsd *fs, const struct rlog_member *member)
{
	struct fsd_member_state state;

	if (member->id == fs->daemon->identity.node)
		return fs->daemon->drained;
	fsd_ask_states(fs->daemon->questions, member, 1, &state);
	return state.bits & FSD_IS_DRAINED;
}

/* Moves leadership to the next leader of `change`, or to any voter for 0. A follower passes the request on to the leader, but only with such a node: a
 * script may run a bare `transfer` on any node, to make sure that this node does not lead. */
static int transfer_to(struct fsd *fs, const struct fsd_member_change *change, const char *why,
		       struct rlog_status *status)
{
	fsd_move_fn *move = change->ignores_clients ? fsd_move_without_clients : fsd_move;
	const uint64_t id = change->next_leader, term = change->term;
	struct rlog_quorum unused;

	rlog_status(wrep_log(fs->wrep), status);
	if (term && status->view.term != term)
		return -ESTALE;
	if (id && status->view.leader_id && status->view.role != RLOG_LEADER)
		return fsd_change_members(fs, change, &unused, status);
	return move(fs, id, TRANSFER_TIMEOUT_MS, why);
}

static bool repeats(const json_t *request)
{
	return fsd_flag_at(request, "repeats");
}

/* Repeats transfer_to() while the application stops, for a limited time. The move must end in the term in which that stop began. */
static int await_transfer(struct fsd *fs, const json_t *request, uint64_t id, const char *why,
			  struct rlog_status *status)
{
	const uint64_t until_ms =
		rlog_clock_ms() + (repeats(request) ? STOP_WAIT_MS : ONLY_STOP_WAIT_MS);
	struct fsd_member_change change = {.next_leader = id,
					   .ignores_clients = fsd_flag_at(request, "force"),
					   .term = fsd_number_at(request, "stopping")};
	int rv;

	while ((rv = transfer_to(fs, &change, why, status)) == -EINPROGRESS &&
	       rlog_clock_ms() < until_ms) {
		change.term = status->view.term;
		usleep(FSD_MOVE_LOOK_MS * 1000);
	}
	return rv;
}

/* Are all other voters that are connected tiebreakers, and is there one? */
static bool reaches_only_tiebreakers(const struct rlog_status *status)
{
	bool reaches = false;

	for (const struct rlog_member *m = status->members;
	     m < status->members + status->member_count; m++) {
		if (m->is_self || !m->connected || m->role != RLOG_VOTER)
			continue;
		if (!m->profile.is_tiebreaker)
			return false;
		reaches = true;
	}
	return reaches;
}

static json_t *transfer_error(struct fsd *fs, int rv, const char *to,
			      const struct rlog_status *status)
{
	switch (rv) {
	case -ENETUNREACH:
		return json_pack("{s:o}", "error", fsd_clients_refusal(fs, status));
	case -ESTALE:
		return error_answer(
			"leadership moved before the application had stopped, so its last "
			"writes may have been refused: see its log");
	case -EINPROGRESS:
		return error_answer(
			"the application is still stopping: wait, then run 'dqlitefs transfer'");
	case -EAGAIN:
		return error_answer(
			"%s is drained or catching up, or its disk is full or hangs: see 'dqlitefs "
			"status' there, then try again",
			to ? to : "each other server");
	case -EALREADY:
		if (!to && status->leader_address[0])
			return error_answer(
				"this node is not the leader, %s is: name the next leader with --to; this node is %s",
				status->leader_address, fs->daemon->identity.address);
		return not_the_leader(status);
	case -ENOMSG:
		return silent_leader(status);
	case -ENOENT:
		return error_answer(
			to ? "%s is not a voter yet: wait until 'dqlitefs status' lists it as one"
			   : "there is no other voter%s: add a node with --join",
			to ? to : "");
	case -EHOSTUNREACH:
		return error_answer(to ? "%s does not answer: see its log, or name another voter"
				       : "no other voter answers%s: see their logs",
				    to ? to : "");
	case -ETIMEDOUT:
		return error_answer("no other node took over in %d ms: see its log, then try again",
				    TRANSFER_TIMEOUT_MS);
	default:
		return error_answer("the transfer failed: see the daemon's log");
	}
}

static json_t *transfer(struct fsd *fs, const json_t *request, const char *to, const char *why)
{
	struct rlog *log = wrep_log(fs->wrep);
	const struct rlog_member *member;
	struct rlog_status status;
	json_t *refusal = NULL;
	uint64_t id = 0;
	int rv;

	if (!json_object_get(request, "stopping") && !json_object_get(request, "proved"))
		fsd_fitness_renew(log, false);
	rlog_status(log, &status);
	if (to) {
		member = find_member(&status, to);
		if (!member)
			return no_member(to);
		id = member->id;
		if (member->profile.is_tiebreaker)
			return error_answer(
				"%s is a tiebreaker, which runs no application and does not "
				"keep leadership: name a server",
				to);
		if (id == status.view.leader_id && !json_object_get(request, "stopping"))
			return json_pack("{s:o}", "leader", fsd_status_leader(&status));
		if (is_drained(fs, member))
			return error_answer(
				"%s is drained: run 'dqlitefs drain --undo %s' there first", to,
				FSD_DIRECTORY_WORD(fs->mountpoint));
		if (!json_object_get(request, "stopping"))
			refusal = fsd_move_refusal(fs, &status, member,
						   fsd_number_at(request, "keep_ms"));
	} else if (status.view.role == RLOG_LEADER && reaches_only_tiebreakers(&status)) {
		return error_answer(
			"only a tiebreaker could take over, and it runs no application: "
			"start another server first");
	} else if (status.view.role == RLOG_LEADER && status.member_count > 1) {
		const bool is_forced = fsd_flag_at(request, "force");

		if (!is_forced || !json_object_get(request, "stopping"))
			fsd_move_await_standby(fs, &status);
		if (!is_forced && status.view.role == RLOG_LEADER)
			refusal = fsd_move_refusal(fs, &status, NULL, 0);
	}
	/* A drill, which has proved its target, is the way to try a failed claim again. */
	if (!refusal && (to || status.view.role == RLOG_LEADER) && !fsd_flag_at(request, "force") &&
	    !fsd_flag_at(request, "proved") && !json_object_get(request, "stopping"))
		refusal = fsd_clients_doubt(fs, &status, id);
	if (refusal)
		return json_pack("{s:o}", "error", refusal);
	rv = await_transfer(fs, request, id, why, &status);
	if (rv == -EINPROGRESS && repeats(request))
		return json_pack("{s:o, s:b}", "stopping", fsd_number_json(status.view.term),
				 "claiming", (int)fsd_clients_are_claimed(&status));
	if (rv == -EALREADY && fsd_says_at(request, "command", "drain") && status.view.leader_id &&
	    status.view.role != RLOG_LEADER)
		rv = 0; /* leadership has left by itself */
	if (rv)
		return transfer_error(fs, rv, to, &status);
	rlog_status(log, &status);
	return json_pack("{s:o}", "leader", fsd_status_leader(&status));
}

static json_t *answer_prove(struct fsd *fs)
{
	return json_pack("{s:o}", "ticket",
			 fsd_number_json(fsd_fitness_renew(wrep_log(fs->wrep), true)));
}

/* Answers "transfer", and pins leadership for `keep_ms`, also if it was on that node already. */
static json_t *answer_transfer(struct fsd *fs, const json_t *request, const char *to, int keep_ms)
{
	json_t *answer;

	if (keep_ms > 0)
		fsd_follow_pin(fs->daemon->follow, (unsigned)keep_ms);
	answer = transfer(fs, request, to, "handed over by 'dqlitefs transfer'");
	if (keep_ms > 0)
		fsd_follow_pin(fs->daemon->follow,
			       json_object_get(answer, "leader") ? (unsigned)keep_ms : 0);
	/* The operator has chosen where the clients are, so the application must not return. */
	if (to && fsd_flag_at(request, "force") && fsd_string_at(answer, "leader.node") &&
	    fsd_clients_place(fs, strtoull(fsd_text_at(answer, "leader.node"), NULL, 16))) {
		json_decref(answer);
		return error_answer("leadership has moved, but the cluster has not recorded that "
				    "the clients are there: repeat the command");
	}
	return answer;
}

static json_t *stays_tiebreaker(void)
{
	return error_answer("this node is a tiebreaker: to change that, 'dqlitefs umount' it, and "
			    "mount it with --role=voter and the options of the servers");
}

static json_t *answer_stop(struct fsd *fs)
{
	if (!fs->daemon->identity.is_tiebreaker)
		return error_answer(
			"this node has a mount: give its mount point to 'dqlitefs umount'");
	fsd_log('I', "asked to stop by 'dqlitefs umount'");
	fsd_stop_ask(fs->stop, 0);
	return json_object();
}

/* Sets or clears the fact "drain", which tells the members that an operator is about to stop this tiebreaker. Returns the
 * previous value. A tiebreaker needs that fact because it always counts as drained for leadership. */
static bool mark_tiebreaker(bool on)
{
	static _Atomic bool is_marked;
	json_auto_t *fact = on ? json_pack("{s:b}", "on", 1) : NULL;

	fsd_facts_put("drain", fact, UINT64_MAX / 2);
	return atomic_exchange(&is_marked, on);
}

static json_t *answer_drain(struct fsd *fs, const json_t *request)
{
	const bool on = fsd_flag_at(request, "on");
	struct rlog_status status;
	json_t *answer;

	rlog_status(wrep_log(fs->wrep), &status);
	if (!on && fs->daemon->identity.is_tiebreaker)
		return mark_tiebreaker(false) ? json_object() : stays_tiebreaker();
	if (on && !status.leader_address[0])
		return not_the_leader(&status);
	fs->daemon->drained = on;
	if (!on || (status.view.role != RLOG_LEADER && !json_object_get(request, "stopping")))
		answer = json_pack("{s:o}", "leader", fsd_status_leader(&status));
	else
		answer = transfer(fs, request, NULL, "handed over because this node is drained");
	if (!json_object_get(answer, "leader"))
		fs->daemon->drained = fs->daemon->identity.is_tiebreaker;
	else if (fs->daemon->identity.is_tiebreaker)
		mark_tiebreaker(true);
	wrep_leads_last(fs->wrep, fs->daemon->drained);
	fsd_application_review();
	return answer;
}

static json_t *answer_stand_by(struct fsd *fs, bool stands_by)
{
	if (fs->daemon->identity.is_tiebreaker)
		return stays_tiebreaker();
	if (wrep_stand_by(fs->wrep, stands_by))
		return error_answer("the daemon is stopping");
	fs->daemon->stands_by = stands_by;
	return json_object();
}

/* Lets members that a split has stopped elect a leader, and waits a while for one. Call it after the removal of a recovered
 * member, which is the operator's choice of this cluster. */
static void continue_after_split(struct fsd *fs, struct rlog_status *status)
{
	const uint64_t until_ms = rlog_clock_ms() + 4 * (uint64_t)fs->daemon->election_timeout_ms;

	if (rlog_continue(wrep_log(fs->wrep)))
		return;
	for (; !status->view.leader_id && rlog_clock_ms() < until_ms; usleep(20000))
		rlog_status(wrep_log(fs->wrep), status);
}

static json_t *answer_remove(struct fsd *fs, const char *name)
{
	struct rlog *log = wrep_log(fs->wrep);
	const struct rlog_member *found;
	struct rlog_quorum left = {0};
	struct rlog_member member;
	struct rlog_status status;

	rlog_status(log, &status);
	found = name ? find_member(&status, name) : NULL;
	if (!found)
		return no_member(name ? name : "");
	member = *found;
	if (member.is_recovered)
		continue_after_split(fs, &status);
	switch (fsd_change_members(fs, &(struct fsd_member_change){.remove = member.id}, &left,
				   &status)) {
	case 0:
		return json_pack("{s:o, s:o*}", "removed", fsd_status_member(&member), "rejoin",
				 member.is_recovered ? fsd_bytes_json(fs->daemon->identity.address)
						     : NULL);
	case -EALREADY:
		return not_the_leader(&status);
	case -ENOENT:
		return no_member(name);
	case -EBUSY:
		return error_answer(
			"%s is the leader: hand over first (dqlitefs transfer), then remove it",
			name);
	case -EHOSTUNREACH:
		return error_answer(
			"without %s the cluster has %u voters, of which %u are needed, and %u "
			"answer: no application could write any more; start another node first, or "
			"add one",
			name, left.voters, left.needed, left.answering);
	case -EAGAIN:
		return error_answer("%s was not removed: the cluster is busy with another change; "
				    "try again",
				    name);
	case -ENOMSG:
		return silent_leader(&status);
	default:
		return error_answer(
			"no majority agreed within %d ms, and the change may still take effect: see 'dqlitefs status'",
			FSD_CHANGE_MS);
	}
}

static json_t *answer_voters(struct fsd *fs, int wanted)
{
	const struct fsd_member_change change = {.voters = (unsigned)wanted};
	struct rlog_quorum left = {0};
	struct rlog_status status;

	if (wanted < 0 || wanted > RLOG_MEMBERS_MAX)
		return error_answer("not a number of voters");
	switch (fsd_change_members(fs, &change, &left, &status)) {
	case 0:
		return json_object();
	case -EALREADY:
		return not_the_leader(&status);
	case -EAGAIN:
		return error_answer("the cluster is busy with another change: try again");
	case -ENOMSG:
		return silent_leader(&status);
	default:
		return error_answer(
			"no majority agreed within %d ms, and the change may still take effect: see 'dqlitefs status'",
			FSD_CHANGE_MS);
	}
}

static bool is_in_transfer(struct fsd *fs)
{
	struct wrep_health health;

	wrep_health(fs->wrep, &health);
	return health.state == WREP_FETCHING;
}

/* Is the member catching up? A new node knows no member but the leader until its first snapshot transfer has ended. It accepts
 * the others' connections, but sends them neither answers nor its profile. */
static bool is_catching_up(struct fsd *fs, const struct rlog_member *member)
{
	struct fsd_member_state state;

	if (member->id == fs->daemon->identity.node)
		fsd_own_state(fs, &state);
	else
		fsd_ask_states(fs->daemon->questions, member, 1, &state);
	return state.replied ? state.bits & FSD_IS_CATCHING_UP
			     : member->connected && !member->profile.format_reads;
}

static json_t *verify_too_early(const char *address)
{
	char line[RLOG_ERRMSG_SIZE];

	snprintf(line, sizeof(line),
		 "the node at %.128s is catching up, as in a snapshot transfer: run verify again "
		 "when 'dqlitefs wait' succeeds there",
		 address);
	return json_pack("{s:o}", "fails", fsd_bytes_json(line));
}

/* Verifies some pages of one file, from `page` on. The answer says where to continue.
 *
 * A node in a snapshot transfer refuses the stream, or has pages that it cannot check yet. During its own transfer this node
 * knows few names, so a file that it does not find need not be gone. */
static json_t *verify_pages(struct fsd *fs, struct wrep_verifier *by, const json_t *name_json,
			    uint32_t page)
{
	const bool was_in_transfer = is_in_transfer(fs);
	struct wrep_verified v = {.page = page};
	char reason[RLOG_ERRMSG_SIZE], *name = fsd_bytes_of(name_json);
	int rv;

	if (!name)
		return error_answer("not a request");
	rv = wrep_verify_pages(by, name, &v, reason);
	free(name);
	if (rv && (was_in_transfer || is_in_transfer(fs)))
		return verify_too_early(fs->daemon->identity.address);
	if (rv == -ENOENT)
		return json_pack("{s:b}", "gone", 1);
	if ((rv || v.page == page) && is_catching_up(fs, by->node))
		return verify_too_early(by->node->address);
	if (rv)
		return json_pack("{s:o}", "fails",
				 fsd_bytes_json(reason[0] ? reason : strerror(-rv)));
	return json_pack("{s:o, s:o, s:o, s:b, s:b, s:o, s:o}", "id", fsd_number_json(v.id), "page",
			 fsd_number_json(v.page), "pages", fsd_number_json(v.page_count), "damaged",
			 (int)v.damaged, "plain", (int)v.plain, "version",
			 fsd_number_json(v.version), "checksum", fsd_hex_json(16, v.checksum));
}

/* Is this file finished, without damage? After damage the node begins a repair, and cannot be asked for a moment. */
static bool may_verify_next(const json_t *answer)
{
	return json_object_get(answer, "gone") ||
	       (json_is_false(json_object_get(answer, "damaged")) &&
		!fsd_number_at(answer, "page"));
}

static json_t *answer_verify(struct fsd *fs, const char *node, const json_t *request)
{
	const uint64_t page = fsd_number_at(request, "page");
	const uint64_t until_ms = rlog_clock_ms() + VERIFY_MORE_MS;
	const json_t *names = json_object_get(request, "more");
	struct wrep_verifier by = {.w = fs->wrep};
	json_t *first, *last, *more;
	struct rlog_status status;

	if (!node || !page || page > UINT32_MAX)
		return error_answer("not a request");
	rlog_status(wrep_log(fs->wrep), &status);
	by.node = find_member(&status, node);
	if (!by.node)
		return no_member(node);
	first = last = verify_pages(fs, &by, json_object_get(request, "name"), (uint32_t)page);
	more = json_array();
	for (size_t i = 0;
	     i < json_array_size(names) && may_verify_next(last) && rlog_clock_ms() < until_ms;
	     i++) {
		last = verify_pages(fs, &by, json_array_get(names, i), 1);
		if (json_array_append_new(more, last))
			break;
	}
	wrep_verifier_hang_up(&by);
	json_object_set_new(first, "more", more);
	return first;
}

static json_t *answer_admits(struct fsd *fs, const char *name, const json_t *request)
{
	const uint64_t bytes = fsd_number_at(request, "bytes");
	const bool is_database = fsd_flag_at(request, "database");

	return json_pack("{s:i}", "refusal", -wrep_admits_copy(fs->wrep, name, bytes, is_database));
}

/* Answers each request "admits" in `files`, up to the first refusal. Returns {"admitted": N}. */
static json_t *answer_admits_all(struct fsd *fs, const json_t *files)
{
	size_t count = 0;

	for (const json_t *file; (file = json_array_get(files, count)); count++) {
		char *name = fsd_bytes_of(json_object_get(file, "to"));
		json_auto_t *answer = name ? answer_admits(fs, name, file) : NULL;

		free(name);
		if (!answer || json_integer_value(json_object_get(answer, "refusal")))
			break;
	}
	return json_pack("{s:i}", "admitted", (int)count);
}

static json_t *answer_events(struct fsd *fs, const json_t *after)
{
	return fsd_events_json(fs->daemon->events,
			       after ? fsd_number_of(after) : fsd_events_last(fs->daemon->events));
}

static json_t *answer_origin(struct fsd *fs, bool asks_members)
{
	const struct fsd_origin origin = fsd_ask_origin(fs->daemon->questions, asks_members);

	return fsd_origin_json(&origin);
}

struct catch_up {
	struct rlog_sync sync; /* first */
	sem_t ended;
	int result;
};

static void caught_up(struct rlog_sync *sync, int result)
{
	struct catch_up *c = (struct catch_up *)sync;

	c->result = result;
	sem_post(&c->ended);
}

static json_t *answer_catch_up(struct fsd *fs)
{
	struct catch_up c = {.sync.done = caught_up};
	struct wrep_reads_status reads;

	sem_init(&c.ended, 0, 0);
	if (!rlog_sync(wrep_log(fs->wrep), &c.sync))
		TEMP_FAILURE_RETRY(sem_wait(&c.ended));
	sem_destroy(&c.ended);
	wrep_reads_status(fs->wrep, &reads);
	return json_pack("{s:b, s:o}", "current", !c.result, "age_ms",
			 fsd_number_json(reads.age_ms));
}

/* Hands the connection to walrepl, which serves the archiver once that has read this answer. */
static json_t *answer_feed(struct fsd *fs, int fd)
{
	const int own = fcntl(fd, F_DUPFD_CLOEXEC, 0);

	if (own < 0)
		return error_answer("not a request");
	wrep_serve(fs->wrep, own);
	return json_object();
}

/* Answers the requests that change nothing and reveal no secret. NULL for any other, and when out of memory. */
static json_t *answer_query(struct fsd *fs, const json_t *request, const struct fsd_caller *caller)
{
	const char *command = fsd_string_at(request, "command");

	if (!command)
		return NULL;
	if (!strcmp(command, "status"))
		return fsd_status_answer(&fs->daemon->monitor, request);
	if (!strcmp(command, "role"))
		return fsd_runs_answer(fs, request, caller, fsd_leaving_order);
	if (!strcmp(command, "facts") && !caller->user.uid)
		return fsd_facts_answer(request);
	if (!strcmp(command, "options") && !caller->user.uid)
		return fsd_shared_options_answer(fs, request);
	if (!strcmp(command, "revoked"))
		return fsd_revoked_files_json(fs->daemon->revoked);
	if (!strcmp(command, "quorum"))
		return fsd_control_quorum(fs, fsd_number_at(request, "index"));
	if (!strcmp(command, "events"))
		return answer_events(fs, json_object_get(request, "after"));
	return NULL;
}

static bool is_command(const json_t *request, const char *command)
{
	return fsd_says_at(request, "command", command);
}

static bool is_about_application(const json_t *request)
{
	return is_command(request, "application") || is_command(request, "maintenance") ||
	       is_command(request, "forget_application") || is_command(request, "timers");
}

static json_t *forget_application(struct fsd *fs)
{
	json_t *answer = fsd_application_forget(fs);
	const int rv = json_object_get(answer, "error") ? 0 : fsd_tours_forget(fs);

	if (rv)
		json_object_set_new(answer, "error", json_string(fsd_setting_strerror(rv)));
	return answer;
}

static json_t *answer_application(struct fsd *fs, const json_t *request, uid_t uid)
{
	json_t *denial = fsd_application_denial(fs, uid);

	if (denial)
		return denial;
	if (is_command(request, "timers"))
		return fsd_timers_answer(fs, request);
	if (is_command(request, "maintenance"))
		return fsd_maintenance_answer(fs, request);
	return is_command(request, "application") ? fsd_application_answer(fs, request)
						  : forget_application(fs);
}

static bool is_about_drill(const json_t *request)
{
	return is_command(request, "prove") || is_command(request, "call") ||
	       is_command(request, "last_lines") || is_command(request, "record_tour");
}

static json_t *answer_drill(struct fsd *fs, const json_t *request)
{
	if (is_command(request, "prove"))
		return answer_prove(fs);
	if (is_command(request, "call"))
		return fsd_peer_calls_answer(fs, request);
	return is_command(request, "last_lines") ? fsd_last_lines_answer(request)
						 : fsd_tours_answer(fs, request);
}

/* Wakes the main thread after a request that may have drained the node. The frequent ones of `run` and the archiver have not. */
static void wake_main_thread(struct fsd *fs, const json_t *request)
{
	if (!is_command(request, "role") && !is_command(request, "revoked") &&
	    !is_command(request, "application") && !is_command(request, "archive") &&
	    !is_command(request, "catch_up") && !is_command(request, "origin"))
		fsd_stop_wake(fs->stop);
}

static json_t *answer_batch_or_query(struct fsd *fs, json_t *request,
				     const struct fsd_caller *caller)
{
	if (is_command(request, "admits_all"))
		return answer_admits_all(fs, json_object_get(request, "files"));
	if (is_command(request, "admits_room"))
		return fsd_store_answer_room(fs, request);
	if (is_command(request, "url"))
		return fsd_url_answer(fs, request);
	if (is_command(request, "store"))
		return fsd_store_answer(fs, request, caller->fd);
	return answer_query(fs, request, caller);
}

static json_t *answer_root(struct fsd *fs, json_t *request, const struct fsd_caller *caller)
{
	json_t *reply;
	const char *command = NULL;
	json_t *to_json = NULL;
	char *to = NULL;
	int keep_ms = 0;

	if (is_command(request, "reload"))
		return fsd_reload_answer(fs, request, caller);
	if (json_unpack(request, "{s:s, s?o, s?i}", "command", &command, "to", &to_json, "keep_ms",
			&keep_ms) ||
	    (to_json && !(to = fsd_bytes_of(to_json))))
		reply = error_answer("not a request");
	else if (!strcmp(command, "pid"))
		reply = json_pack("{s:i, s:I}", "pid", getpid(), "descriptor_limit",
				  (json_int_t)sysconf(_SC_OPEN_MAX));
	else if (is_about_drill(request))
		reply = answer_drill(fs, request);
	else if (!strcmp(command, "transfer"))
		reply = answer_transfer(fs, request, to, keep_ms);
	else if (is_about_application(request))
		reply = answer_application(fs, request, 0);
	else if (!strcmp(command, "drain"))
		reply = answer_drain(fs, request);
	else if (!strcmp(command, "leave"))
		reply = fsd_leaving_answer(fs, request);
	else if (!strcmp(command, "stop"))
		reply = answer_stop(fs);
	else if (!strcmp(command, "list") && to)
		reply = fsd_tiebreaker_list(fs, to);
	else if (!strcmp(command, "stand_by"))
		reply = answer_stand_by(fs, fsd_flag_at(request, "on"));
	else if (!strcmp(command, "settings"))
		reply = fsd_mode_answer(fs, request);
	else if (!strcmp(command, "policy"))
		reply = fsd_policy_answer(fs, request);
	else if (!strcmp(command, "token"))
		reply = fsd_tokens_answer(fs, request);
	else if (!strcmp(command, "conversion"))
		reply = fsd_plain_answer(fs);
	else if (!strcmp(command, "remove"))
		reply = answer_remove(fs, to);
	else if (!strcmp(command, "feed"))
		reply = answer_feed(fs, caller->fd);
	else if (!strcmp(command, "catch_up"))
		reply = answer_catch_up(fs);
	else if (!strcmp(command, "archive"))
		reply = fsd_archivers_answer(fs, request);
	else if (!strcmp(command, "origin"))
		reply = answer_origin(fs, fsd_flag_at(request, "members"));
	else if (!strcmp(command, "voters"))
		reply = answer_voters(fs,
				      (int)json_integer_value(json_object_get(request, "wanted")));
	else if (!strcmp(command, "admits") && to)
		reply = answer_admits(fs, to, request);
	else if (!strcmp(command, "verify"))
		reply = answer_verify(fs, to, request);
	else
		reply = answer_batch_or_query(fs, request, caller);
	if (!reply)
		reply = error_answer(
			"unknown command: the daemon is older than this program; mount again");
	free(to);
	wake_main_thread(fs, request);
	return reply;
}

const struct fsd_service fsd_control_service = {
	.thread_name = "fsd-clients",
	.worker_name = "fsd-control",
	.connections_max = 32,
	.workers_max = 32,
	.answer = answer_root,
};

/* ---- the status socket -------------------------------------------------------------------------- */

/* Does the answer wait for no peer and no database's lock? `run` and the report of a stuck request need that. */
static bool is_quick(const json_t *request)
{
	if (is_command(request, "status"))
		return fsd_flag_at(request, "brief") && !fsd_flag_at(request, "ask");
	return !is_command(request, "quorum") && !is_command(request, "maintenance") &&
	       !is_command(request, "forget_application") && !is_command(request, "timers");
}

static json_t *answer_user(struct fsd *fs, json_t *request, const struct fsd_caller *caller)
{
	json_t *answer = answer_query(fs, request, caller);
	char *named;

	if (is_about_application(request))
		return answer_application(fs, request, caller->user.uid);
	if (!answer)
		return error_answer(
			"the status socket only answers queries: run this command as root "
			"on the daemon's host, or in its container");
	if (is_command(request, "status")) {
		named = fsd_bytes_of(json_object_get(request, "database"));
		fsd_redact_status(fs, &caller->user, named, answer);
		free(named);
	} else if (is_command(request, "events")) {
		fsd_redact_events(fs, &caller->user, answer);
	}
	return answer;
}

const struct fsd_service fsd_status_service = {
	.thread_name = "fsd-observers",
	.worker_name = "fsd-observed",
	.connections_max = 128,
	.workers_max = 1,
	.keeps_connections = true,
	.is_rationed = true,
	.is_quick = is_quick,
	.answer = answer_user,
	.hung_up = fsd_runs_hung_up,
};

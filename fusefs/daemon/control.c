/* The daemon's answers at the control socket, DATA/.dqlitefs/control. clients.c talks to the clients.
 *
 * A client connects, sends one line of JSON and gets one line back:
 *
 *   {"command": "status", "ask": true}     the keys of `status --json`; "ask" may be absent: whose disk is full among
 *                                          the others? With "brief": true, "databases" and "files" are left out
 *   {"command": "pid"}                     {"pid": 4711}
 *   {"command": "transfer", "to": "...",   {"leader": {...}}; "to" may be absent, and so may "keep_ms": for so long
 *    "keep_ms": 10000}                     the lead stays, wherever somebody wants to write
 *   {"command": "drain", "on": true}       {"leader": {...}}: this node leads no more, nor asks for the lead
 *   {"command": "stand_by", "on": true}    {}: what --role says, until the next mount
 *   {"command": "remove", "to": "..."}     {"removed": {...}}: a member
 *   {"command": "voters", "wanted": 3}     {}: so many are to vote in this cluster; 0: all
 *   {"command": "token", "minutes": 60}    {"token": "..."}: for a node to join
 *   {"command": "events", "after": 17}     {"events": [...], "last": 18, "missed": 0}: see events.h; "after" may be
 *                                          absent: what is yet to come
 *   {"command": "verify", "to": "...", "name": "...", "page": 1}
 *                                          {"page": 0, "damaged": false, ...}: see wrep_verify_pages()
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
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>
#include "daemon/events.h"
#include "daemon/follow.h"
#include "daemon/handover.h"
#include "daemon/hasty.h"
#include "daemon/probe.h"
#include "daemon/questions.h"
#include "daemon/vitals.h"
#include "daemon/wish.h"
#include "mount/former.h"
#include "node/process.h"
#include "node/values.h"
#include "node/words.h"
#include "ops/open_queue.h"
#include "tls.h"
#include "token.h"

#define TRANSFER_TIMEOUT_MS 5000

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
	snprintf(errmsg, FSD_ERRMSG_SIZE, "cannot make the control socket: %s", strerror(-rv));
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

static json_t *leader_json(const struct rlog_status *status)
{
	if (!status->view.leader_id)
		return json_null();
	return json_pack("{s:o, s:o}", "node", fsd_hex_json(8, status->view.leader_id), "address",
			 fsd_bytes_json(status->leader_address));
}

static json_t *member_json(const struct rlog_member *m)
{
	return json_pack("{s:o, s:o, s:s, s:b, s:o, s:o}", "node", fsd_hex_json(8, m->id),
			 "address", fsd_bytes_json(m->address), "role",
			 fsd_member_role_word(m->role), "connected", (int)m->connected,
			 "match_index", fsd_number_json(m->match_index), "files_index",
			 m->missing ? fsd_number_json(m->missing - 1) : json_null());
}

/* `asks`: how the others are. */
static json_t *members_json(struct fsd *fs, const struct rlog_status *status, bool asks)
{
	struct fsd_member_state states[RLOG_MEMBERS_MAX];
	json_t *list = json_array(), *member;

	if (asks)
		fsd_ask_states(fs->questions, status->members, status->member_count, states);
	for (unsigned i = 0; i < status->member_count; i++) {
		member = member_json(&status->members[i]);
		if (asks)
			json_object_update_new(member,
					       json_pack("{s:b, s:o}", "disk_full",
							 states[i].bits & FSD_IS_FULL, "zone",
							 fsd_bytes_json(states[i].zone)));
		json_array_append_new(list, member);
	}
	return list;
}

static json_t *database_json(const struct wrep_db_status *db)
{
	return json_pack("{s:o, s:o, s:o, s:o, s:o, s:s, s:o, s:o, s:o, s:o, s:b, s:b}", "name",
			 fsd_bytes_json(db->name), "version", fsd_number_json(db->version),
			 "checksum", fsd_hex_json(16, db->checksum), "page_size",
			 fsd_number_json(db->page_size), "pages", fsd_number_json(db->page_count),
			 "mode", db->mode, "behind", fsd_number_json(db->behind), "backlog_bytes",
			 fsd_number_json(db->backlog_bytes), "long_wal_bytes",
			 fsd_number_json(db->long_wal_bytes), "held_by",
			 fsd_bytes_json(db->held_by), "damaged", (int)db->damaged, "uncommitted",
			 (int)db->uncommitted);
}

static json_t *databases_json(struct fsd *fs, struct wrep_files_status *files)
{
	struct wrep_db_status *all = NULL;
	json_t *list = json_array();
	size_t count = 0;

	if (wrep_databases(fs->wrep, &all, &count, files))
		count = 0;
	for (size_t i = 0; i < count; i++)
		json_array_append_new(list, database_json(&all[i]));
	free(all);
	return list;
}

static json_t *log_json(const struct rlog_status *status)
{
	return json_pack("{s:o, s:o, s:o, s:o}", "first_index",
			 fsd_number_json(status->first_index), "last_index",
			 fsd_number_json(status->last_index), "snapshot_index",
			 fsd_number_json(status->snapshot_index), "bytes",
			 fsd_number_json(status->log_bytes));
}

/* Levels of formats (format.h); what all members read is known to the leader. */
static json_t *format_json(const struct rlog_status *status)
{
	return json_pack("{s:o, s:o, s:o}", "reads", fsd_number_json(status->format_reads),
			 "needed", fsd_number_json(status->format_needed), "all_read",
			 status->view.role == RLOG_LEADER ? fsd_number_json(status->format_level)
							  : json_null());
}

static json_t *fetch_json(const struct wrep_health *health)
{
	return json_pack("{s:o, s:o, s:o, s:o}", "compared_bytes",
			 fsd_number_json(health->compared_bytes), "fetched_bytes",
			 fsd_number_json(health->fetched_bytes), "files",
			 fsd_number_json(health->fetched_files), "of_files",
			 fsd_number_json(health->files_to_fetch));
}

static json_t *damage_json(const struct wrep_health *health)
{
	return json_pack("{s:o, s:o, s:o}", "found", fsd_number_json(health->damages), "last",
			 fsd_bytes_json(health->last_damage), "last_at",
			 fsd_number_json(health->last_damage_at));
}

static json_t *processes_json(const pid_t *pids, size_t count)
{
	json_t *list = json_array();
	char name[32];

	for (size_t i = 0; i < count; i++) {
		fsd_process_name(pids[i], name, sizeof(name));
		json_array_append_new(list, json_pack("{s:i, s:o}", "pid", pids[i], "name",
						      fsd_bytes_json(name)));
	}
	return list;
}

/* Programs that are at a mount which has ended. */
static json_t *former_json(struct fsd *fs)
{
	pid_t pids[FSD_FORMER_USERS];

	return processes_json(pids, fsd_former_users(fs->former, pids));
}

/* Programs that try to write without a pause where they may not. */
static json_t *hasty_json(struct fsd *fs)
{
	pid_t pids[FSD_HASTY_MAX];

	return processes_json(pids, fsd_hasty_writers(fs->hasty, pids));
}

static json_t *askers_json(const struct fsd_follow_state *s)
{
	const uint64_t now = rlog_clock_ms();
	json_t *list = json_array();

	for (unsigned i = 0; i < s->asker_count; i++)
		json_array_append_new(list,
				      json_pack("{s:o, s:o, s:s}", "node",
						fsd_hex_json(8, s->askers[i].node), "waits_ms",
						fsd_number_json(now - s->askers[i].since_ms),
						"answer", fsd_answer_words(s->askers[i].told)));
	return list;
}

/* The lead follows the writer: wish.h, follow.h. */
static json_t *follow_json(struct fsd *fs)
{
	struct fsd_follow_state f;
	struct fsd_wish_state w;

	fsd_follow_state(fs->follow, &f);
	fsd_wish_state(fs->wish, &w);
	return json_pack("{s:b, s:b, s:b, s:o, s:o, s:o, s:o, s:o, s:o, s:o, s:o, s:o, s:o}", "on",
			 (int)fs->follow_writer, "drained", (int)fs->drained, "deaf",
			 (int)w.is_deaf, "asked", fsd_number_json(w.asked), "got",
			 fsd_number_json(w.got), "got_after_ms", fsd_number_json(w.last_ms),
			 "waits_ms", fsd_number_json(w.waits_ms), "waits_for",
			 w.waits_ms ? json_string(fsd_answer_words(w.answer)) : json_null(),
			 "given", fsd_number_json(f.given), "given_to",
			 f.last_node ? fsd_hex_json(8, f.last_node) : json_null(),
			 "given_within_ms", fsd_number_json(f.last_ms), "pinned_ms",
			 fsd_number_json(f.pinned_ms), "askers", askers_json(&f));
}

static json_t *tls_json(struct fsd *fs)
{
	struct rlog_tls_expiry expiry;

	if (!fs->tls)
		return json_null();
	rlog_tls_expiry(fs->tls, &expiry);
	return json_pack("{s:o, s:o, s:s?}", "expires", fsd_number_json((uint64_t)expiry.expires),
			 "warn_from", fsd_number_json((uint64_t)expiry.warn_from), "warning",
			 expiry.warning[0] ? expiry.warning : NULL);
}

/* What was refused of other nodes, and of who is none. */
static json_t *refused_json(const struct rlog_status *status)
{
	return json_pack("{s:o, s:o}", "messages", fsd_number_json(status->refused_messages),
			 "connections", fsd_number_json(status->refused_connections));
}

/* How nodes of other machines talk to this one, and who of them may join. */
static json_t *network_json(struct fsd *fs)
{
	const bool alone = fsd_identity_is_local(&fs->identity);

	return json_pack("{s:b, s:s}", "insecure", !fs->tls && !alone, "joining",
			 fs->tls				 ? "certificate"
			 : alone				 ? "root"
			 : fs->open_until > (uint64_t)time(NULL) ? "anybody"
								 : "token");
}

static json_t *node_json(struct fsd *fs, bool asks)
{
	static const char *const states[] = {"catching up", "fetching", "serving"};
	struct rlog_status status;
	struct wrep_health health;
	const char *reason = fsd_opens_reason(fs);

	rlog_status(wrep_log(fs->wrep), &status);
	wrep_health(fs->wrep, &health);
	return json_pack(
		"{s:o, s:o, s:o, s:s, s:b, s:s, s:b, s:o, s:o, s:o, s:o, s:o, s:o, s:o, s:o, s:o, "
		"s:o, s:o, s:o, s:o, s:o, s:o, s:i, s:b, s:b}",
		"node", fsd_hex_json(8, fs->identity.node), "address",
		fsd_bytes_json(fs->identity.address), "tls", tls_json(fs), "role",
		fsd_role_word(status.view.role), "leads", (int)wrep_leads(fs->wrep), "state",
		states[health.state], "removed", (int)status.removed, "waits",
		reason ? fsd_bytes_json(reason) : json_null(), "leader", leader_json(&status),
		"term", fsd_number_json(status.view.term), "commit_index",
		fsd_number_json(status.commit_index), "applied_index",
		fsd_number_json(status.delivered_index), "log", log_json(&status), "format",
		format_json(&status), "fetch", fetch_json(&health), "damage", damage_json(&health),
		"refused", refused_json(&status), "network", network_json(fs), "restart",
		former_json(fs), "hasty", hasty_json(fs), "follow_writer", follow_json(fs),
		"members", members_json(fs, &status, asks), "voters_wanted",
		(int)status.voters_wanted, "disk_full", (int)health.disk_full, "hidden_xattrs",
		(int)(health.has_xattrs && !fs->xattrs));
}

/* The list of databases needs the lock of each, which a stuck request may hold: a brief answer does without. */
static json_t *answer_status(struct fsd *fs, const json_t *request)
{
	const bool brief = json_is_true(json_object_get(request, "brief"));
	struct wrep_files_status files;
	json_t *databases = brief ? NULL : databases_json(fs, &files);
	json_t *status = node_json(fs, json_is_true(json_object_get(request, "ask")));

	json_object_update_new(status, fsd_vitals_json(fs->vitals));
	json_object_set_new(status, "paths", fsd_paths_in_use(fs));
	if (!brief)
		json_object_update_new(status, json_pack("{s:o, s:{s:o, s:o}}", "databases", databases,
						 "files", "count", fsd_number_json(files.count),
						 "bytes", fsd_number_json(files.bytes)));
	return status;
}

/* ---- commands ----------------------------------------------------------------------------------- */

#define PATIENCE_MS 5000

/* All databases stand still, until "resume", or for so long. */
static json_t *answer_quiesce(struct fsd *fs, int lasts_ms)
{
	struct wrep_files_status files;
	struct wrep_quiesced still;
	json_t *local = json_array();
	const char *glob;
	int rv = wrep_quiesce(fs->wrep, PATIENCE_MS, (unsigned)lasts_ms, &still);

	for (size_t i = 0; (glob = wrep_local_glob(fs->wrep, i)); i++)
		json_array_append_new(local, fsd_bytes_json(glob));
	if (!rv)
		return json_pack("{s:o, s:o, s:o, s:o}", "ticket", fsd_number_json(still.ticket),
				 "index", fsd_number_json(still.index), "databases",
				 databases_json(fs, &files), "local", local);
	json_decref(local);
	if (rv == -EBUSY)
		return error_answer(
			"a transaction is open here for %d s, or a program keeps a database "
			"from showing what was committed: see 'dqlitefs status'; try "
			"again, or on another node",
			PATIENCE_MS / 1000);
	return error_answer(rv == -EAGAIN
				    ? "this node catches up, or the lead just changes: try again"
				    : "the daemon stops: see its log");
}

static json_t *answer_resume(struct fsd *fs, uint64_t ticket)
{
	if (wrep_quiesce_end(fs->wrep, ticket))
		return error_answer(
			"it took too long to begin to read all databases: try again when "
			"there is less load");
	return json_object();
}

/* What `dqlitefs run` asks again and again: it costs no look at the databases. */
static json_t *answer_role(struct fsd *fs)
{
	struct rlog_status status;
	struct wrep_health health;

	rlog_status(wrep_log(fs->wrep), &status);
	wrep_health(fs->wrep, &health);
	return json_pack("{s:b, s:b, s:b}", "serves",
			 (int)(health.state == WREP_SERVING && !status.removed), "leads",
			 (int)wrep_leads(fs->wrep), "has_leader", status.view.leader_id != 0);
}

/* A member named by its node id or its address, or NULL. */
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
	if (!status->leader_address[0])
		return error_answer(
			"there is no leader now: see that a majority of the members runs; "
			"if most are lost for good, see 'dqlitefs help recover'");
	return error_answer("this node does not lead: run it on the leader (%s)",
			    status->leader_address);
}

static bool is_drained(struct fsd *fs, const struct rlog_member *member)
{
	struct fsd_member_state state;

	fsd_ask_states(fs->questions, member, 1, &state);
	return state.bits & FSD_IS_DRAINED;
}

static json_t *transfer(struct fsd *fs, const char *to, const char *why)
{
	struct rlog *log = wrep_log(fs->wrep);
	const struct rlog_member *member;
	struct rlog_status status;
	uint64_t id = 0;

	rlog_status(log, &status);
	if (to) {
		member = find_member(&status, to);
		if (!member)
			return no_member(to);
		id = member->id;
		if (id == status.view.leader_id)
			return json_pack("{s:o}", "leader", leader_json(&status));
		if (status.view.role == RLOG_LEADER && is_drained(fs, member))
			return error_answer(
				"%s is drained: say 'dqlitefs drain --undo MOUNTPOINT' there first",
				to);
	}
	switch (fsd_transfer(fs, id, TRANSFER_TIMEOUT_MS, why)) {
	case 0:
		rlog_status(log, &status);
		return json_pack("{s:o}", "leader", leader_json(&status));
	case -EALREADY:
		return not_the_leader(&status);
	case -ENOENT:
		return error_answer(to ? "%s is no voter yet: wait until 'dqlitefs status' says so"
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

/* It stays where a person has moved it, also if it was there already. */
static json_t *answer_transfer(struct fsd *fs, const char *to, int keep_ms)
{
	json_t *answer;

	if (keep_ms > 0)
		fsd_follow_pin(fs->follow, (unsigned)keep_ms);
	answer = transfer(fs, to, "handed over by 'dqlitefs transfer'");
	if (keep_ms > 0 && !json_object_get(answer, "leader"))
		fsd_follow_pin(fs->follow, 0);
	return answer;
}

static json_t *answer_drain(struct fsd *fs, bool on)
{
	struct rlog_status status;
	json_t *answer;

	rlog_status(wrep_log(fs->wrep), &status);
	if (on && !status.leader_address[0])
		return not_the_leader(&status);
	fs->drained = on;
	if (!on || status.view.role != RLOG_LEADER)
		answer = json_pack("{s:o}", "leader", leader_json(&status));
	else
		answer = transfer(fs, NULL, "handed over, since this node is drained");
	if (json_object_get(answer, "error"))
		fs->drained = false;
	wrep_leads_last(fs->wrep, fs->drained);
	return answer;
}

static json_t *answer_stand_by(struct fsd *fs, bool stands_by)
{
	const int rv = rlog_stand_by(wrep_log(fs->wrep), stands_by);

	if (rv)
		return error_answer("the node is ending");
	fs->stands_by = stands_by;
	return json_object();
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
	if (member.id == fs->identity.node && status.view.role != RLOG_LEADER)
		return error_answer("a node does not take itself out: say it on another one");
	switch (fsd_change_members(fs, &(struct fsd_member_change){.remove = member.id}, &left,
				   &status)) {
	case 0:
		return json_pack("{s:o}", "removed", member_json(&member));
	case -EALREADY:
		return not_the_leader(&status);
	case -ENOENT:
		return no_member(name);
	case -EBUSY:
		return error_answer(
			"%s leads: hand over first (dqlitefs transfer), then remove it on another "
			"node",
			name);
	case -EHOSTUNREACH:
		return error_answer("without %s the cluster has %u voters, of which %u are needed, "
				    "and %u answer: nobody could write any more; bring another "
				    "node back first, or add one",
				    name, left.voters, left.needed, left.answering);
	case -EAGAIN:
		return error_answer("%s was not removed: the cluster is busy with another change; "
				    "try again",
				    name);
	case -ENOMSG:
		return error_answer("the leader (%s) does not answer, and may have done it: see "
				    "'dqlitefs status', or say it there",
				    status.leader_address);
	default:
		return error_answer("no majority has agreed to it in %d ms, and it may still "
				    "happen: see 'dqlitefs status'",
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
		return error_answer("the leader (%s) does not answer, or is of an older version: "
				    "see 'dqlitefs status', or say it there",
				    status.leader_address);
	default:
		return error_answer("no majority has agreed to it in %d ms, and it may still "
				    "happen: see 'dqlitefs status'",
				    FSD_CHANGE_MS);
	}
}

/* Some pages of one file on one node: whoever asks goes on with what the answer says. */
static json_t *verify_pages(struct fsd *fs, const char *node, const char *name, uint32_t page)
{
	struct wrep_verified v = {.page = page};
	const struct rlog_member *member;
	char reason[RLOG_ERRMSG_SIZE];
	struct rlog_status status;
	int rv;

	rlog_status(wrep_log(fs->wrep), &status);
	member = find_member(&status, node);
	if (!member)
		return no_member(node);
	rv = wrep_verify_pages(fs->wrep, member, name, &v, reason);
	if (rv == -ENOENT)
		return json_pack("{s:b}", "gone", 1);
	if (rv)
		return json_pack("{s:o}", "fails",
				 fsd_bytes_json(reason[0] ? reason : strerror(-rv)));
	return json_pack("{s:o, s:o, s:o, s:b, s:b, s:o, s:o}", "id", fsd_number_json(v.id), "page",
			 fsd_number_json(v.page), "pages", fsd_number_json(v.page_count), "damaged",
			 (int)v.damaged, "plain", (int)v.plain, "version",
			 fsd_number_json(v.version), "checksum", fsd_hex_json(16, v.checksum));
}

static json_t *answer_verify(struct fsd *fs, const char *node, const json_t *request)
{
	char *name = fsd_bytes_of(json_object_get(request, "name"));
	const uint64_t page = fsd_number_of(json_object_get(request, "page"));
	json_t *reply = node && name && page && page <= UINT32_MAX
				? verify_pages(fs, node, name, (uint32_t)page)
				: error_answer("not a request");

	free(name);
	return reply;
}

static json_t *answer_admits(struct fsd *fs, const char *name, const json_t *request)
{
	const uint64_t bytes = fsd_number_of(json_object_get(request, "bytes"));
	const bool is_database = json_is_true(json_object_get(request, "database"));

	return json_pack("{s:i}", "refusal", -wrep_admits_copy(fs->wrep, name, bytes, is_database));
}

static json_t *answer_token(struct fsd *fs, const json_t *request)
{
	const uint64_t minutes = fsd_number_of(json_object_get(request, "minutes"));
	const uint64_t expires = (uint64_t)time(NULL) + minutes * 60;
	struct rlog_status status;
	struct rlog_token token;
	char text[RLOG_TOKEN_TEXT];
	uint32_t id;
	bool taken;

	if (minutes == 0 || expires > UINT32_MAX)
		return error_answer("not a request");
	rlog_status(wrep_log(fs->wrep), &status);
	do {
		id = fsd_identity_random32();
		taken = false;
		for (unsigned i = 0; i < status.member_count; i++)
			taken = taken || status.members[i].id == id;
	} while (taken);
	rlog_token_make(fs->identity.cluster, id, (uint32_t)expires, &token);
	rlog_token_print(&token, text);
	return json_pack("{s:s}", "token", text);
}

static json_t *answer_events(struct fsd *fs, const json_t *after)
{
	return fsd_events_json(fs->events,
			       after ? fsd_number_of(after) : fsd_events_last(fs->events));
}

/* An archive asks walrepl from now on, when it has read this answer. */
static json_t *answer_feed(struct fsd *fs, int fd)
{
	const int own = fd < 0 ? -1 : fcntl(fd, F_DUPFD_CLOEXEC, 0);

	if (own < 0)
		return error_answer("not a request");
	wrep_serve(fs->wrep, own);
	return json_object();
}

char *fsd_control_answer(struct fsd *fs, const char *line, int fd)
{
	json_t *request = json_loads(line, 0, NULL), *reply;
	const char *command = NULL;
	json_t *to_json = NULL, *ticket = NULL;
	char *text, *to = NULL;
	int keep_ms = 0, lasts_ms = 0;

	if (json_unpack(request, "{s:s, s?o, s?i, s?i, s?o}", "command", &command, "to", &to_json,
			"keep_ms", &keep_ms, "lasts_ms", &lasts_ms, "ticket", &ticket) ||
	    (to_json && !(to = fsd_bytes_of(to_json))))
		reply = error_answer("not a request");
	else if (!strcmp(command, "status"))
		reply = answer_status(fs, request);
	else if (!strcmp(command, "role"))
		reply = answer_role(fs);
	else if (!strcmp(command, "pid"))
		reply = json_pack("{s:i}", "pid", getpid());
	else if (!strcmp(command, "transfer"))
		reply = answer_transfer(fs, to, keep_ms);
	else if (!strcmp(command, "drain"))
		reply = answer_drain(fs, json_is_true(json_object_get(request, "on")));
	else if (!strcmp(command, "stand_by"))
		reply = answer_stand_by(fs, json_is_true(json_object_get(request, "on")));
	else if (!strcmp(command, "events"))
		reply = answer_events(fs, json_object_get(request, "after"));
	else if (!strcmp(command, "quiesce"))
		reply = answer_quiesce(fs, lasts_ms);
	else if (!strcmp(command, "resume"))
		reply = answer_resume(fs, fsd_number_of(ticket));
	else if (!strcmp(command, "token"))
		reply = answer_token(fs, request);
	else if (!strcmp(command, "remove"))
		reply = answer_remove(fs, to);
	else if (!strcmp(command, "feed"))
		reply = answer_feed(fs, fd);
	else if (!strcmp(command, "voters"))
		reply = answer_voters(fs,
				      (int)json_integer_value(json_object_get(request, "wanted")));
	else if (!strcmp(command, "admits") && to)
		reply = answer_admits(fs, to, request);
	else if (!strcmp(command, "verify"))
		reply = answer_verify(fs, to, request);
	else
		reply = error_answer(
			"unknown command: the daemon is older than this program; mount "
			"again");
	json_decref(request);
	free(to);
	text = json_dumps(reply, JSON_COMPACT);
	json_decref(reply);
	return text;
}

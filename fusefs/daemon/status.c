#include "daemon/status.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#include "core/catch_up.h"
#include "daemon/archives.h"
#include "daemon/daemon.h"
#include "daemon/follow.h"
#include "daemon/freshness.h"
#include "daemon/hasty.h"
#include "daemon/installed.h"
#include "daemon/lock_mode.h"
#include "daemon/probe.h"
#include "daemon/questions.h"
#include "daemon/revoked.h"
#include "daemon/vitals.h"
#include "daemon/wish.h"
#include "flocks.h"
#include "node/process.h"
#include "node/values.h"
#include "node/version.h"
#include "tls.h"

/* The value of "delegations". */
static json_t *delegations_json(struct wrep *w)
{
	struct wrep_delegation_counts counts;

	wrep_delegations_count(w, &counts);
	return json_pack("{s:b, s:o, s:o, s:o, s:b}", "on", (int)wrep_delegating(w), "held",
			 fsd_number_json(counts.held), "grants", fsd_number_json(counts.grants),
			 "recalls", fsd_number_json(counts.recalls), "recovering",
			 (int)counts.is_recovering);
}

/* Why a writer waits on this node; NULL: none does. */
static const char *reason_of(const struct wrep_delegation_status *d)
{
	if (!d->waits_ms)
		return NULL;
	if (d->is_granted)
		return "this node has yet to apply the last holder's commits";
	if (d->is_held)
		return "this node is handing the delegation over";
	if (d->holder && d->is_holder_silent)
		return "the holder has not answered the recall";
	return d->holder ? "the holder is writing, or has a transaction open"
			 : "the leader has not answered";
}

/* The value of a database's "delegation". */
static json_t *delegation_json(const struct wrep_delegation_status *d)
{
	json_t *waiting = json_array();

	for (unsigned i = 0; i < d->waiting_count; i++)
		json_array_append_new(waiting, fsd_hex_json(8, d->waiting[i]));
	return json_pack("{s:o, s:b, s:o, s:o, s:s?, s:o}", "holder",
			 d->holder ? fsd_hex_json(8, d->holder) : json_null(), "recalled",
			 (int)d->is_recalled, "waiting", waiting, "waits_ms",
			 fsd_number_json(d->waits_ms), "waits_for", reason_of(d), "open_nodes",
			 fsd_number_json(d->open_nodes));
}

static json_t *text_or_null_json(const char *text)
{
	return text[0] ? fsd_bytes_json(text) : json_null();
}

static json_t *level_or_null_json(unsigned level)
{
	return level ? fsd_number_json(level) : json_null();
}

json_t *fsd_status_leader(const struct rlog_status *status)
{
	if (!status->view.leader_id)
		return json_null();
	return json_pack("{s:o, s:o}", "node", fsd_hex_json(8, status->view.leader_id), "address",
			 fsd_bytes_json(status->leader_address));
}

json_t *fsd_status_member(const struct rlog_member *m)
{
	return json_pack("{s:o, s:o, s:s, s:b, s:o, s:o, s:o, s:o}", "node", fsd_hex_json(8, m->id),
			 "address", fsd_bytes_json(m->address), "role",
			 fsd_member_role_word(m->role), "connected", (int)m->connected,
			 "match_index", fsd_number_json(m->match_index), "files_index",
			 m->missing ? fsd_number_json(m->missing - 1) : json_null(),
			 "program_version", text_or_null_json(m->profile.version), "format_reads",
			 level_or_null_json(m->profile.format_reads));
}

/* `asks`: how the others are. */
static json_t *members_json(struct fsd *fs, const struct rlog_status *status, bool asks)
{
	struct fsd_member_state states[RLOG_MEMBERS_MAX];
	json_t *list = json_array(), *member;

	if (asks)
		fsd_ask_states(fs->daemon->questions, status->members, status->member_count,
			       states);
	for (unsigned i = 0; i < status->member_count; i++) {
		member = fsd_status_member(&status->members[i]);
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
	return json_pack("{s:o, s:o, s:o, s:o, s:o, s:s, s:o, s:o, s:o, s:o, s:b, s:b, s:o}",
			 "name", fsd_bytes_json(db->name), "version", fsd_number_json(db->version),
			 "checksum", fsd_hex_json(16, db->checksum), "page_size",
			 fsd_number_json(db->page_size), "pages", fsd_number_json(db->page_count),
			 "mode", db->mode, "behind", fsd_number_json(db->behind), "backlog_bytes",
			 fsd_number_json(db->backlog_bytes), "long_wal_bytes",
			 fsd_number_json(db->long_wal_bytes), "held_by",
			 fsd_bytes_json(db->held_by), "damaged", (int)db->damaged, "uncommitted",
			 (int)db->uncommitted, "delegation", delegation_json(&db->delegation));
}

json_t *fsd_status_databases(struct fsd *fs, struct wrep_files_status *files)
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
	return json_pack("{s:o, s:o, s:o, s:o}", "reads", fsd_number_json(status->format_reads),
			 "needed", fsd_number_json(status->format_needed), "all_read",
			 status->view.role == RLOG_LEADER ? fsd_number_json(status->format_level)
							  : json_null(),
			 "held", level_or_null_json(status->format_held));
}

static json_t *fetch_json(const struct wrep_health *health)
{
	return json_pack("{s:o, s:o, s:o, s:o, s:o}", "of_bytes",
			 fsd_number_json(health->bytes_to_compare), "compared_bytes",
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

/* Programs that try to write without a pause where they may not. */
static json_t *hasty_json(struct fsd *fs)
{
	pid_t pids[FSD_HASTY_MAX];

	return processes_json(pids, fsd_hasty_writers(fs->daemon->hasty, pids));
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

	fsd_follow_state(fs->daemon->follow, &f);
	fsd_wish_state(fs->daemon->wish, &w);
	return json_pack("{s:b, s:b, s:b, s:o, s:o, s:o, s:o, s:o, s:o, s:o, s:o, s:o, s:o}", "on",
			 (int)fs->follow_writer, "drained", (int)fs->daemon->drained, "deaf",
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
	struct rlog_tls_state state;

	rlog_tls_state(fs->daemon->tls, &state);
	if (!state.has_certificates)
		return json_null();
	rlog_tls_expiry(fs->daemon->tls, &expiry);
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

static json_t *refused_by_json(const struct rlog_status *status)
{
	json_t *addresses = json_array();

	for (unsigned i = 0; i < status->member_count; i++)
		if (status->members[i].refuses)
			json_array_append_new(addresses,
					      fsd_bytes_json(status->members[i].address));
	return addresses;
}

static json_t *fingerprints_json(const struct rlog_tls_state *tls)
{
	json_t *list = json_array();

	for (unsigned i = 0; i < tls->secret_count; i++)
		json_array_append_new(list, fsd_hex_json(8, tls->fingerprints[i]));
	return list;
}

/* How nodes of other machines talk to this one, and who of them may join. */
static json_t *network_json(struct fsd *fs, const struct rlog_status *status)
{
	const bool alone = fsd_identity_is_local(&fs->daemon->identity);
	const char *encryption = "none", *joining;
	struct rlog_tls_state tls;
	bool takes_plain;

	rlog_tls_state(fs->daemon->tls, &tls);
	takes_plain = !fs->daemon->tls || tls.also_plain;
	if (fs->daemon->tls)
		encryption = tls.has_certificates ? "certificate" : "secret";
	if (!takes_plain)
		joining = encryption;
	else if (alone)
		joining = "root";
	else
		joining = status->open_until > (uint64_t)time(NULL) ? "anybody" : "token";
	return json_pack("{s:b, s:s, s:s, s:b, s:o, s:o, s:o, s:o}", "insecure",
			 takes_plain && !alone, "joining", joining, "encryption", encryption,
			 "also_plain", (int)tls.also_plain, "secrets",
			 fsd_number_json(tls.secret_count), "secret_fingerprints",
			 fingerprints_json(&tls), "secret_warning",
			 text_or_null_json(tls.secret_warning), "refused_by",
			 refused_by_json(status));
}

static json_t *program_json(void)
{
	struct fsd_installed installed;

	fsd_installed_get(&installed);
	return json_pack("{s:o, s:o, s:o, s:b}", "pid", json_integer(getpid()), "program_version",
			 json_string(FSD_VERSION), "installed_version",
			 text_or_null_json(installed.version), "installed_is_newer",
			 (int)installed.is_newer);
}

static json_t *config_json(const struct fsd *fs)
{
	return json_pack("{s:o, s:o}", "file",
			 text_or_null_json(fs->daemon->config ? fs->daemon->config : ""), "missing",
			 text_or_null_json(fs->daemon->missing_config ? fs->daemon->missing_config
								      : ""));
}

static bool can_write(struct fsd *fs)
{
	return !fs->read_only && !fs->removed && wrep_is_ready(fs->wrep) &&
	       wrep_may_write(fs->wrep);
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
		"s:o, s:o, s:o, s:o, s:o, s:i, s:b, s:b}",
		"node", fsd_hex_json(8, fs->daemon->identity.node), "address",
		fsd_bytes_json(fs->daemon->identity.address), "tls", tls_json(fs), "role",
		fsd_role_word(status.view.role), "leads", (int)wrep_leads(fs->wrep), "state",
		states[health.state], "removed", (int)status.removed, "waits",
		reason ? fsd_bytes_json(reason) : json_null(), "leader", fsd_status_leader(&status),
		"term", fsd_number_json(status.view.term), "commit_index",
		fsd_number_json(status.commit_index), "applied_index",
		fsd_number_json(status.delivered_index), "log", log_json(&status), "format",
		format_json(&status), "fetch", fetch_json(&health), "damage", damage_json(&health),
		"refused", refused_json(&status), "network", network_json(fs, &status), "hasty",
		hasty_json(fs), "follow_writer", follow_json(fs), "members",
		members_json(fs, &status, asks), "voters_wanted", (int)status.voters_wanted,
		"disk_full", (int)health.disk_full, "hidden_xattrs",
		(int)(health.has_xattrs && !fs->xattrs));
}

static void add_flock_json(void *array, const struct wrep_flock_status *lock)
{
	json_array_append_new(array,
			      json_pack("{s:o, s:o, s:o, s:s, s:s, s:s, s:s}", "name",
					lock->name ? fsd_bytes_json(lock->name) : json_null(),
					"node", fsd_hex_json(8, lock->node), "pid",
					lock->process ? json_integer(lock->process) : json_null(),
					"mode", lock->is_exclusive ? "exclusive" : "shared",
					"state", lock->state, "scope",
					lock->is_local ? "node" : "cluster", "call",
					lock->is_lease ? "fcntl" : "flock"));
}

static json_t *flocks_json(struct fsd *fs)
{
	json_t *array = json_array();

	wrep_flocks_list(fs->wrep, add_flock_json, array);
	return array;
}

/* The list of databases needs the lock of each, which a stuck request may hold: a brief answer does without. */
json_t *fsd_status_answer(struct fsd *fs, const json_t *request)
{
	const bool brief = json_is_true(json_object_get(request, "brief"));
	struct wrep_files_status files;
	json_t *databases = brief ? NULL : fsd_status_databases(fs, &files);
	json_t *status = node_json(fs, json_is_true(json_object_get(request, "ask")));

	json_object_update_new(status, fsd_vitals_json(fs->daemon->vitals));
	json_object_update_new(status, fsd_revoked_json(fs->daemon->revoked));
	json_object_set_new(status, "delegations", delegations_json(fs->wrep));
	json_object_update_new(status, program_json());
	json_object_set_new(status, "can_write", json_boolean(can_write(fs)));
	json_object_set_new(status, "config", config_json(fs));
	json_object_set_new(status, "paths", fsd_paths_in_use(fs));
	json_object_set_new(status, "reads", fsd_freshness_json(fs));
	json_object_set_new(status, "locks", fsd_lock_mode_json(fs));
	if (!brief)
		json_object_set_new(status, "flocks", flocks_json(fs));
	json_object_set_new(status, "archives", fsd_archives_json(fs->daemon->state_fd));
	if (!brief)
		json_object_update_new(status,
				       json_pack("{s:o, s:{s:o, s:o}}", "databases", databases,
						 "files", "count", fsd_number_json(files.count),
						 "bytes", fsd_number_json(files.bytes)));
	return status;
}

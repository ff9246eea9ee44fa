/* Renders the readings (readings.h) and the mount's options as the JSON of `dqlitefs status`. */
#include <string.h>
#include <time.h>
#include <unistd.h>
#include "base/contact.h"
#include "base/json.h"
#include "base/owners.h"
#include "base/process.h"
#include "base/split.h"
#include "base/values.h"
#include "base/version.h"
#include "conditions/holders.h"
#include "core/caller.h"
#include "locks.h"
#include "monitor/internal.h"
#include "monitor/verdict.h"

static json_t *reads_json(const struct fsd *fs, const struct fsd_readings *r)
{
	const char *mode = r->reads.staleness == WREP_STALE_BY_OPTION ? "eventual" : "fresh";
	json_t *late = json_array();

	for (unsigned i = 0; i < r->reads.late_count; i++)
		json_array_append_new(late, fsd_hex_json(8, r->reads.late[i]));
	return json_pack("{s:s, s:b, s:s?, s:o, s:o, s:o, s:o, s:o}", "mode",
			 fs->strict_reads ? "strict" : mode, "fresh",
			 (int)(r->reads.staleness == WREP_NOT_STALE), "stale_because",
			 fsd_freshness_reason(r->reads.staleness), "stale_periods",
			 fsd_number_json(r->reads.stale_periods), "stale_ms",
			 fsd_number_json(r->reads.stale_ms), "late_nodes", late, "waits",
			 fsd_number_json(r->reads.waits), "timeouts",
			 fsd_number_json(r->reads.timeouts));
}

/* Adds a thread to the value of "waiting_reads". */
static void add_waiting_read(void *list, pid_t tid, const char *call, uint64_t waited_ms)
{
	const pid_t pid = fsd_process_of(tid);
	char name[32];

	fsd_process_name(pid, name, sizeof(name));
	json_array_append_new(list, json_pack("{s:i, s:o, s:s, s:o}", "pid", (int)pid, "name",
					      fsd_bytes_json(name), "call", call, "waited_ms",
					      fsd_number_json(waited_ms)));
}

/* The value of "delegations". */
static json_t *delegations_json(const struct fsd_readings *r)
{
	return json_pack("{s:b, s:o, s:o, s:o, s:b}", "on", (int)r->is_delegating, "held",
			 fsd_number_json(r->delegations.held), "grants",
			 fsd_number_json(r->delegations.grants), "recalls",
			 fsd_number_json(r->delegations.recalls), "recovering",
			 (int)r->delegations.is_recovering);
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
		return "the holder has a transaction open, or is not responding";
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
	return text && text[0] ? fsd_bytes_json(text) : json_null();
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
	return json_pack("{s:o, s:o, s:s, s:b, s:o, s:o, s:o, s:o, s:o}", "node",
			 fsd_hex_json(8, m->id), "address", fsd_bytes_json(m->address), "role",
			 fsd_member_role_word(m->role), "connected", (int)m->connected,
			 "match_index", fsd_number_json(m->match_index), "files_index",
			 m->missing ? fsd_number_json(m->missing - 1) : json_null(),
			 "program_version", text_or_null_json(m->profile.version), "format_reads",
			 level_or_null_json(m->profile.format_reads), "tiebreaker",
			 m->profile.version[0] ? json_boolean(m->profile.is_tiebreaker)
					       : json_null());
}

static json_t *members_json(const struct fsd_readings *r)
{
	json_t *list = json_array();

	for (unsigned i = 0; i < r->raft.member_count; i++) {
		json_t *member = fsd_status_member(&r->raft.members[i]);

		json_object_update(member, json_array_get(r->machines, i));
		if (r->asks_members)
			json_object_update_new(member,
					       json_pack("{s:b, s:b, s:o}", "disk_full",
							 (int)r->replies[i].is_disk_full, "drained",
							 (int)r->replies[i].is_drained, "zone",
							 fsd_bytes_json(r->replies[i].zone)));
		json_array_append_new(list, member);
	}
	return list;
}

static json_t *database_json(const struct wrep_db_status *db)
{
	static const char *const repairs[] = {[WREP_REPAIR_RUNNING] = "running",
					      [WREP_REPAIR_MEMBER_SILENT] = "member-silent",
					      [WREP_REPAIR_DISK_FULL] = "disk-full",
					      [WREP_REPAIR_FAILED] = "failed",
					      [WREP_REPAIR_NO_COPY] = "no-copy"};

	return json_pack(
		"{s:o, s:o, s:o, s:o, s:o, s:s, s:o, s:o, s:o, s:o, s:b, s:s?, s:b, s:o, s:s?}",
		"name", fsd_bytes_json(db->name), "version", fsd_number_json(db->version),
		"checksum", fsd_hex_json(16, db->checksum), "page_size",
		fsd_number_json(db->page_size), "pages", fsd_number_json(db->page_count), "mode",
		db->mode, "behind", fsd_number_json(db->behind), "backlog_bytes",
		fsd_number_json(db->backlog_bytes), "long_wal_bytes",
		fsd_number_json(db->long_wal_bytes), "held_by", fsd_bytes_json(db->held_by),
		"damaged", (int)(db->repair == WREP_REPAIR_NO_COPY), "repair", repairs[db->repair],
		"uncommitted", (int)db->uncommitted, "delegation", delegation_json(&db->delegation),
		"encryption_refused", db->cipher_refusal);
}

static json_t *databases_json(const struct fsd_readings *r)
{
	json_t *list = json_array();

	for (size_t i = 0; i < r->database_count; i++)
		json_array_append_new(list, database_json(&r->databases[i]));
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

/* The status' "format": the format levels (format.h). Only the leader knows which one all members read. */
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

/* Scripts may read the keys that have constant values. */
static json_t *follow_json(const struct fsd *fs, const struct fsd_readings *r)
{
	return json_pack("{s:b, s:b, s:b, s:i, s:i, s:i, s:o, s:o, s:o, s:o, s:o, s:o, s:[]}", "on",
			 (int)fs->follow_writer, "drained", (int)r->is_drained, "deaf", 0, "asked",
			 0, "got", 0, "got_after_ms", 0, "waits_ms",
			 fsd_number_json(r->wish.waits_ms), "waits_for",
			 r->wish.waits_ms ? json_string(r->wish.waits_for) : json_null(), "given",
			 fsd_number_json(r->follow.given), "given_to",
			 r->follow.last_node ? fsd_hex_json(8, r->follow.last_node) : json_null(),
			 "given_within_ms", fsd_number_json(r->follow.last_ms), "pinned_ms",
			 fsd_number_json(r->follow.pinned_ms), "askers");
}

static json_t *tls_json(const struct fsd_readings *r)
{
	if (!r->tls.has_certificates)
		return json_null();
	return json_pack("{s:b, s:o, s:o, s:s?}", "valid", (int)!r->expiry.is_invalid, "expires",
			 fsd_number_json((uint64_t)r->expiry.expires), "warn_from",
			 fsd_number_json((uint64_t)r->expiry.warn_from), "warning",
			 r->expiry.warning[0] ? r->expiry.warning : NULL);
}

/* The numbers of refused messages and connections. */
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

static json_t *rejected_by_json(const struct rlog_status *status)
{
	json_t *addresses = json_array();

	for (unsigned i = 0; i < status->member_count; i++)
		if (status->members[i].rejects)
			json_array_append_new(addresses,
					      fsd_bytes_json(status->members[i].address));
	return addresses;
}

static json_t *closed_ports_json(const struct rlog_status *status)
{
	json_t *addresses = json_array();

	for (unsigned i = 0; i < status->member_count; i++)
		if (fsd_contact_is_closed(status, &status->members[i]))
			json_array_append_new(addresses,
					      fsd_bytes_json(status->members[i].address));
	return addresses;
}

static json_t *why_no_leader_json(const struct rlog_status *status)
{
	char advice[FSD_ADVICE_SIZE];

	return fsd_contact_has_leader(status) ? json_null()
					      : fsd_bytes_json(fsd_contact_advice(status, advice));
}

static json_t *fingerprints_json(const struct rlog_tls_state *tls)
{
	json_t *list = json_array();

	for (unsigned i = 0; i < tls->secret_count; i++)
		json_array_append_new(list, fsd_hex_json(8, tls->fingerprints[i]));
	return list;
}

/* How nodes of other machines talk to this one, and who of them may join. */
static json_t *network_json(const struct fsd_monitor *m, const struct fsd_readings *r)
{
	const bool alone = fsd_identity_is_local(m->identity);
	const bool takes_plain = !m->tls || r->tls.also_plain;
	const char *encryption = "none";

	if (m->tls)
		encryption = r->tls.has_certificates ? "certificate" : "secret";
	return json_pack("{s:b, s:s, s:s, s:b, s:o, s:o, s:o, s:o, s:o, s:o}", "insecure",
			 takes_plain && !alone, "joining", m->tls ? encryption : "anybody",
			 "encryption", encryption, "also_plain", (int)r->tls.also_plain, "secrets",
			 fsd_number_json(r->tls.secret_count), "secret_fingerprints",
			 fingerprints_json(&r->tls), "secret_warning",
			 text_or_null_json(r->tls.secret_warning), "refused_by",
			 refused_by_json(&r->raft), "closed_ports", closed_ports_json(&r->raft),
			 "rejected_by", rejected_by_json(&r->raft));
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

static json_t *config_json(const struct fsd_readings *r)
{
	return json_pack("{s:o, s:o, s:b}", "file", text_or_null_json(r->config), "missing",
			 text_or_null_json(r->missing_config), "empty", (int)r->is_config_empty);
}

static json_t *disk_json(const struct fsd_space *space)
{
	if (!space->size_bytes)
		return json_null();
	return json_pack("{s:o, s:o, s:b, s:o, s:o}", "free_bytes",
			 fsd_number_json(space->free_bytes), "size_bytes",
			 fsd_number_json(space->size_bytes), "low", (int)space->is_low,
			 "free_inodes", fsd_number_json(space->free_inodes), "inodes",
			 fsd_number_json(space->inodes));
}

static json_t *expected_json(const struct fsd_expected *e)
{
	return json_pack("{s:O, s:b, s:s?, s:o, s:O, s:O}", "application", e->application,
			 "application_expected", (int)e->is_application_expected,
			 "application_state", e->application_state, "application_down_seconds",
			 fsd_number_json(e->down_seconds), "maintenance", e->maintenance,
			 "archivers", e->archivers);
}

static json_t *trouble_json(const struct fsd_trouble *t)
{
	return json_pack("{s:o, s:o, s:o}", "stuck_seconds", fsd_number_json(t->stuck_seconds),
			 "disk_hung_seconds", fsd_number_json(t->disk_hung_seconds), "cannot_open",
			 t->open_error ? json_pack("{s:o, s:s}", "name", fsd_bytes_json(t->name),
						   "error", strerror(t->open_error))
				       : json_null());
}

static json_t *node_json(const struct fsd_monitor *m, const struct fsd_readings *r)
{
	static const char *const states[] = {"catching up", "fetching", "serving"};

	return json_pack(
		"{s:o, s:o, s:o, s:s, s:b, s:s, s:b, s:o, s:o, s:o, s:o, s:o, s:o, s:o, s:o, s:o, "
		"s:o, s:o, s:o, s:o, s:o, s:i, s:b, s:b}",
		"node", fsd_hex_json(8, m->identity->node), "address",
		fsd_bytes_json(m->identity->address), "tls", tls_json(r), "role",
		fsd_role_word(r->raft.view.role), "leads", (int)r->leads, "state",
		states[r->health.state], "removed", (int)r->raft.removed, "waits",
		text_or_null_json(r->opens_wait_for), "leader", fsd_status_leader(&r->raft), "term",
		fsd_number_json(r->raft.view.term), "commit_index",
		fsd_number_json(r->raft.commit_index), "applied_index",
		fsd_number_json(r->raft.delivered_index), "log", log_json(&r->raft), "format",
		format_json(&r->raft), "fetch", fetch_json(&r->health), "damage",
		damage_json(&r->health), "refused", refused_json(&r->raft), "network",
		network_json(m, r), "hasty", json_array() /* scripts may read it */,
		"follow_writer", follow_json(m->fs, r), "members", members_json(r), "voters_wanted",
		(int)r->raft.voters_wanted, "disk_full", (int)r->health.disk_full, "hidden_xattrs",
		(int)(r->health.has_xattrs && !m->fs->xattrs));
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

static json_t *least_json(const struct fsd_monitor *m, const struct fsd_readings *r)
{
	json_t *status = json_pack("{s:o, s:o, s:b}", "node", fsd_hex_json(8, m->identity->node),
				   "address", fsd_bytes_json(m->identity->address), "partial", 1);

	json_object_update_new(status, trouble_json(&r->trouble));
	return status;
}

static json_t *whole_json(const struct fsd_monitor *m, const struct fsd_readings *r)
{
	json_t *status = node_json(m, r);

	json_object_set_new(status, "tiebreaker", json_boolean(m->identity->is_tiebreaker));
	json_object_set_new(status, "why_no_leader", why_no_leader_json(&r->raft));
	json_object_set_new(status, "split", fsd_split_json(&r->raft, m->fs->mountpoint));
	json_object_set_new(status, "partial", json_boolean(r->omission));
	json_object_update_new(status, trouble_json(&r->trouble));
	json_object_update(status, r->revoked);
	json_object_set_new(status, "delegations", delegations_json(r));
	json_object_set_new(json_object_get(status, "delegations"), "waits_ms",
			    fsd_number_json(fsd_monitor_longest_wait_ms(m)));
	json_object_update_new(status, program_json());
	json_object_set_new(status, "can_write", json_boolean(r->can_write));
	json_object_set_new(status, "disk", disk_json(&r->space));
	json_object_set_new(status, "config", config_json(r));
	json_object_set(status, "starts", r->starts);
	json_object_set_new(status, "beneath", json_null()); /* scripts may read it */
	json_object_set_new(status, "lost_own_file", text_or_null_json(r->lost_own_file));
	json_object_set_new(status, "paths", json_incref(r->paths));
	json_object_set_new(status, "reads", reads_json(m->fs, r));
	json_object_set_new(status, "waiting_reads", json_array());
	fsd_callers_waiting(add_waiting_read, json_object_get(status, "waiting_reads"));
	json_object_set_new(status, "locks", json_incref(r->locks));
	json_object_set_new(status, "mode",
			    m->identity->is_tiebreaker
				    ? json_null()
				    : json_string(m->fs->follow_writer ? "all" : "single"));
	if (r->lists_databases)
		json_object_set_new(status, "flocks", flocks_json(m->fs));
	json_object_update_new(status, expected_json(&r->expected));
	json_object_set_new(status, "unmounted", json_boolean(*m->unmounted));
	if (!r->lists_databases)
		json_object_set_new(status, "unlisted", fsd_monitor_unlisted(m));
	json_object_set_new(status, "facts", json_incref(r->facts));
	json_object_set_new(status, "lock_holders", fsd_lock_holders_of(status));
	json_object_set_new(status, "tour", json_incref(r->tour));
	json_object_set_new(status, "archives", json_incref(r->archives));
	json_object_set_new(status, "missed_commits", json_incref(r->missed_commits));
	if (r->lists_databases)
		json_object_update_new(status, json_pack("{s:o, s:{s:o, s:o}}", "databases",
							 databases_json(r), "files", "count",
							 fsd_number_json(r->files.count), "bytes",
							 fsd_number_json(r->files.bytes)));
	return status;
}

json_t *fsd_status_of(const struct fsd_monitor *m, const struct fsd_readings *r)
{
	json_t *status = r->omission == FSD_OMITS_MOST ? least_json(m, r) : whole_json(m, r);

	fsd_owners_add_to_status(&fsd_node_owners, status);
	fsd_verdict_add(status, m->fs->mountpoint);
	return status;
}

json_t *fsd_status_answer(const struct fsd_monitor *m, const json_t *request)
{
	const bool brief = fsd_flag_at(request, "brief");
	struct fsd_readings r = {.is_for_status = true,
				 .lists_databases = !brief,
				 .may_be_partial = !request || fsd_flag_at(request, "partial"),
				 .asks_members = fsd_flag_at(request, "ask")};
	json_t *status;

	fsd_readings_take(m, &r);
	status = fsd_status_of(m, &r);
	fsd_readings_clear(&r);
	return status;
}

json_t *fsd_status_brief(const struct fsd_monitor *m)
{
	json_auto_t *request = json_pack("{s:b, s:b}", "brief", 1, "partial", 1);

	return fsd_status_answer(m, request);
}

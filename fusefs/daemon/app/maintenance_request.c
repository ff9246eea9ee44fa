#include "daemon/app/maintenance_request.h"

#include "base/json.h"
#include "base/values.h"
#include "daemon/app/fitness.h"
#include "daemon/app/maintenance.h"
#include "daemon/app/outdated.h"
#include "daemon/app/peer_calls.h"
#include "daemon/daemon.h"
#include "daemon/questions.h"
#include "daemon/settings.h"

#define USE_MS 1000 /* for the members' replies */

static json_t *ask_members(struct fsd *fs)
{
	json_t *running = json_array(), *silent = json_array(), *absent = json_array();
	json_t *unawaited = json_array();
	struct fsd_member_state states[RLOG_MEMBERS_MAX];
	struct rlog_status status;
	bool has_run = false;

	rlog_status(wrep_log(fs->wrep), &status);
	fsd_ask_states(fs->daemon->questions, status.members, status.member_count, states);
	for (unsigned i = 0; i < status.member_count; i++) {
		const struct rlog_member *m = &status.members[i];

		if (m->id == fs->daemon->identity.node)
			fsd_own_state(fs, &states[i]);
		has_run |= states[i].bits & FSD_HAS_RUN;
		if (states[i].bits & FSD_RUNS_UNAWAITED)
			json_array_append_new(unawaited, fsd_bytes_json(m->address));
		if (!states[i].replied)
			json_array_append_new(m->connected ? silent : absent,
					      fsd_bytes_json(m->address));
		else if (states[i].bits & FSD_RUNS_COMMAND)
			json_array_append_new(running, fsd_bytes_json(m->address));
	}
	return json_pack("{s:b, s:o, s:o, s:o, s:o}", "has_run", (int)has_run, "running", running,
			 "silent", silent, "absent", absent, "unawaited", unawaited);
}

static json_t *members_in_use(struct fsd *fs, bool has_run)
{
	json_auto_t *call = json_pack("{s:{s:s}, s:i}", "call", "name", "use", "wait_ms", USE_MS);
	json_auto_t *answer = fsd_peer_calls_answer(fs, call);
	json_t *addresses = json_array();
	struct rlog_status status;

	rlog_status(wrep_log(fs->wrep), &status);
	for (const struct rlog_member *m = status.members; m < status.members + status.member_count;
	     m++) {
		json_auto_t *node = fsd_hex_json(8, m->id);
		const json_t *reply =
			json_object_get(fsd_at(answer, "replies"), json_string_value(node));

		if (fsd_flag_at(reply, "is_unsupervised") &&
		    (!has_run || m->id == status.view.leader_id))
			json_array_append_new(addresses, fsd_bytes_json(m->address));
	}
	return addresses;
}

/* Consumes `why`. The commands of release 0.10.0 take an error without "unsupported" for a format level that is too low. */
static json_t *error_answer(json_t *why)
{
	return json_pack("{s:o, s:b}", "error", why, "unsupported", 0);
}

/* Why the application must not start now, as a new string; or NULL. */
static json_t *start_refusal(struct fsd *fs, bool ignores_versions)
{
	struct rlog_status status;
	json_t *busy;

	rlog_status(wrep_log(fs->wrep), &status);
	busy = fsd_maintenance_exec_refusal(&status, NULL);
	if (busy || ignores_versions || !fsd_outdated_excludes_all(fs, &status))
		return busy;
	return json_string(
		"'dqlitefs app exec' may have migrated the data, and no machine that answers has a new version of the application: "
		"install it with 'dqlitefs app exec', or add --force to start the old one");
}

json_t *fsd_maintenance_answer(struct fsd *fs, const json_t *request)
{
	const json_t *current = json_object_get(request, "current");
	const json_t *version = current ? current : json_object_get(request, "outdated");
	const char *replaced = fsd_string_at(request, "replaced");
	const json_t *ticket = json_object_get(request, "ticket");
	const bool starts = json_is_false(json_object_get(request, "operator"));
	const bool ignores_versions = json_is_true(current) || fsd_flag_at(request, "keeps_bans");
	json_t *refusal =
		       starts || json_is_true(current) ? start_refusal(fs, ignores_versions) : NULL,
	       *answer;
	int rv = 0;

	if (refusal)
		return error_answer(refusal);
	if (ticket)
		fsd_fitness_order((uint32_t)fsd_number_of(ticket));
	if (replaced)
		rv = fsd_outdated_set_replaced(fs, replaced);
	if (!rv && version)
		rv = fsd_outdated_set(fs, json_string_value(version), !current);
	if (!rv && starts)
		rv = fsd_maintenance_order_start(fs);
	for (enum fsd_reason r = 0; r < FSD_REASONS; r++) {
		const json_t *wish = json_object_get(request, fsd_maintenance_name(r));

		if (!rv && json_is_boolean(wish))
			rv = fsd_maintenance_set(fs, r, json_is_true(wish));
	}
	if (rv)
		return error_answer(json_string(fsd_setting_strerror(rv)));
	answer = ask_members(fs);
	if (fsd_flag_at(request, "asks_use"))
		json_object_set_new(answer, "in_use",
				    members_in_use(fs, fsd_flag_at(answer, "has_run")));
	json_object_set_new(answer, "last_change",
			    fsd_number_json(wrep_last_change_of_files(fs->wrep)));
	json_object_set_new(answer, "outdated", fsd_outdated_json(fs));
	for (enum fsd_reason r = 0; r < FSD_REASONS; r++)
		json_object_set_new(answer, fsd_maintenance_name(r),
				    json_boolean(fsd_maintenance_is_set(fs, r)));
	return answer;
}

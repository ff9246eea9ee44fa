/* Removes from an answer whatever the permissions in the mount hide from an ordinary user.
 *
 * The user sees a database if the user can find it by listing directories, and can read it. The user sees a process if it
 * is the user's own. Root sees everything. The modes come from the backing files at the time of the call.
 */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/json.h"
#include "base/owners.h"
#include "base/values.h"
#include "conditions/conditions.h"
#include "monitor/monitor.h"

#define HIDDEN "(withheld)"

/* The keys of the status that an ordinary user gets. A key that can hold the name of a file, a path or a process also
 * needs a rule in fsd_redact_status(). */
static const char *const public_keys[] = {
	"address",
	"application",
	"application_down_seconds",
	"application_expected",
	"application_state",
	"applied_index",
	"archivers",
	"archives",
	"beneath",
	"can_write",
	"cannot_open",
	"commit_index",
	"conditions", /* judged again from what is left */
	"config",     /* its paths are on the command line too */
	"damage",
	"databases",
	"delegations",
	"disk",
	"disk_full",
	"disk_hung_seconds",
	"facts",
	"fetch",
	"files",
	"follow_writer",
	"format",
	"hasty",
	"hidden_xattrs",
	"installed_is_newer",
	"installed_version",
	"leader",
	"leads",
	"locks",
	"log",
	"lost_own_file",
	"maintenance",
	"members",
	"missed_commits",
	"mode",
	"network",
	"node",
	"owners",
	"partial",
	"paths",
	"pid",
	"program_version",
	"quorum",
	"reads",
	"refused",
	"removed",
	"restart",
	"revoked",
	"role",
	"split",
	"starts", /* its paths are in the mount table, or on the command line */
	"state",
	"stuck_seconds",
	"term",
	"tiebreaker",
	"tls",
	"tour",
	"unlisted",
	"unmounted",
	"voters_wanted",
	"waits",
	"why_no_leader",
};

/* ---- permissions ---------------------------------------------------------------------------------- */

static bool is_in_group(const struct fsd_user *user, gid_t gid)
{
	for (size_t i = 0; i < user->group_count; i++)
		if (user->groups[i] == gid)
			return true;
	return user->gid == gid;
}

/* Has the user the permissions `wanted`, of R_OK and X_OK? The mount has no ACLs, so the mode decides. */
static bool permits(const struct stat *st, const struct fsd_user *user, mode_t wanted)
{
	const uid_t uid = fsd_id_to_local(&fsd_node_owners.users, st->st_uid);
	const gid_t gid = fsd_id_to_local(&fsd_node_owners.groups, st->st_gid);
	const unsigned shift = uid == user->uid ? 6 : is_in_group(user, gid) ? 3 : 0;

	return (st->st_mode >> shift & wanted) == wanted;
}

/* Does the user have the permissions `wanted` on every directory on the way to `name`? */
static bool passes_directories(const struct fsd *fs, const struct fsd_user *user, const char *name,
			       mode_t wanted)
{
	char path[WREP_PATH_MAX + 1];
	struct stat st;

	if (fstat(fs->top_fd, &st) || !permits(&st, user, wanted))
		return false;
	for (const char *slash = strchr(name, '/'); slash; slash = strchr(slash + 1, '/')) {
		snprintf(path, sizeof(path), "%.*s", (int)(slash - name), name);
		if (fstatat(fs->data_fd, path, &st, AT_SYMLINK_NOFOLLOW) || !S_ISDIR(st.st_mode) ||
		    !permits(&st, user, wanted))
			return false;
	}
	return true;
}

static bool is_listed(const struct fsd *fs, const struct fsd_user *user, const json_t *name)
{
	char *bytes = fsd_bytes_of(name);
	const bool listed = bytes && passes_directories(fs, user, bytes, R_OK | X_OK);

	free(bytes);
	return listed;
}

static bool is_readable(const struct fsd *fs, const struct fsd_user *user, const json_t *name,
			const char *named)
{
	char *bytes = fsd_bytes_of(name);
	const bool is_named = bytes && named && !strcmp(bytes, named);
	struct stat st;
	const bool readable =
		bytes && passes_directories(fs, user, bytes, is_named ? X_OK : R_OK | X_OK) &&
		!fstatat(fs->data_fd, bytes, &st, AT_SYMLINK_NOFOLLOW) && permits(&st, user, R_OK);

	free(bytes);
	return readable;
}

static bool owns_process(const struct fsd_user *user, uint64_t pid)
{
	char path[32];
	struct stat st;

	snprintf(path, sizeof(path), "/proc/%" PRIu64, pid);
	return !stat(path, &st) && st.st_uid == user->uid;
}

/* ---- the status ----------------------------------------------------------------------------------- */

static bool is_public(const char *key)
{
	for (size_t i = 0; i < sizeof(public_keys) / sizeof(public_keys[0]); i++)
		if (!strcmp(key, public_keys[i]))
			return true;
	return false;
}

static void keep_public_keys(json_t *status)
{
	const char *key;
	json_t *value;
	void *next;

	json_object_foreach_safe(status, next, key, value)
	{
		if (!is_public(key))
			json_object_del(status, key);
	}
}

static void keep_own_processes(const struct fsd_user *user, json_t *list)
{
	for (size_t i = json_array_size(list); i-- > 0;)
		if (!owns_process(user, fsd_number_at(json_array_get(list, i), "pid")))
			json_array_remove(list, i);
}

/* Hides another user's process in "held_by", which starts with a pid. */
static void redact_holder(const struct fsd_user *user, json_t *db)
{
	const char *holder = fsd_string_at(db, "held_by");

	if (holder && holder[0] && !owns_process(user, strtoull(holder, NULL, 10)))
		json_object_set_new(db, "held_by", json_string("a process of another user"));
}

/* Removes unreadable databases. "withheld" keeps what `status --check` needs, so that every user sees the same health. */
static void redact_databases(const struct fsd *fs, const struct fsd_user *user, const char *named,
			     json_t *status)
{
	json_t *shown = json_array(), *db;
	bool damaged = false, backlog = false, refused = false;
	bool repair_runs = false, repair_waits = false, repair_failed = false;
	size_t i;

	json_array_foreach(json_object_get(status, "databases"), i, db)
	{
		if (is_readable(fs, user, json_object_get(db, "name"), named)) {
			redact_holder(user, db);
			json_array_append(shown, db);
		} else {
			damaged |= fsd_flag_at(db, "damaged");
			repair_runs |= fsd_repair_runs(db);
			repair_waits |= fsd_repair_waits(db);
			repair_failed |= fsd_repair_has_failed(db);
			refused |= json_is_string(json_object_get(db, "encryption_refused"));
			backlog |= fsd_number_at(db, "backlog_bytes") > 0;
		}
	}
	/* Deleted first, so that nothing stays if memory runs out. */
	json_object_del(status, "databases");
	json_object_del(status, "files");
	json_object_update_new(status, json_pack("{s:o, s:n, s:{s:b, s:b, s:b, s:b, s:b, s:b}}",
						 "databases", shown, "files", "withheld", "damaged",
						 (int)damaged, "backlog", (int)backlog, "refused",
						 (int)refused, "repair_runs", (int)repair_runs,
						 "repair_waits", (int)repair_waits, "repair_failed",
						 (int)repair_failed));
}

static void redact_archives(json_t *archives)
{
	FSD_EACH(archive, archives) {
		json_object_set_new(archive, "directory", json_string(HIDDEN));
		if (json_is_string(json_object_get(archive, "problem")))
			json_object_set_new(archive, "problem", json_string(HIDDEN));
	}
}

/* Hides the process and file of every hint. The process may have ended long ago, so its number does not tell whose it was. */
static void redact_hints(json_t *hints)
{
	FSD_EACH(hint, hints)
		json_object_update_new(hint, json_pack("{s:n, s:s, s:s}", "pid", "name", HIDDEN,
						       "file", HIDDEN));
}

static void redact_beneath(json_t *beneath)
{
	json_object_set_new(beneath, "names", json_string(HIDDEN));
	if (fsd_string_at(beneath, "database"))
		json_object_set_new(beneath, "database", json_string(HIDDEN));
}

void fsd_redact_status(const struct fsd *fs, const struct fsd_user *user, const char *named,
		       json_t *status)
{
	json_t *damage = json_object_get(status, "damage");
	json_t *failure = json_object_get(status, "cannot_open");
	bool has_flocks;

	if (user->uid == 0)
		return;
	has_flocks = json_object_get(status, "flocks");
	keep_public_keys(status);
	if (has_flocks) /* they name files and processes */
		json_object_set_new(status, "flocks", json_null());
	redact_archives(json_object_get(status, "archives"));
	redact_archives(json_object_get(status, "archivers"));
	keep_own_processes(user, json_object_get(status, "restart"));
	keep_own_processes(user, json_object_get(status, "hasty"));
	redact_hints(fsd_at(status, "locks.hints"));
	FSD_EACH(missed, json_object_get(status, "missed_commits"))
		json_object_update_new(missed, json_pack("{s:n, s:s, s:s, s:n}", "pid", "name",
							 HIDDEN, "program", HIDDEN, "wal"));
	redact_beneath(fsd_at(status, "beneath"));
	keep_own_processes(user, fsd_at(status, "revoked.processes"));
	if (json_string_length(json_object_get(damage, "last")))
		json_object_set_new(damage, "last", json_string(HIDDEN));
	if (json_is_object(failure) && !is_listed(fs, user, json_object_get(failure, "name")))
		json_object_set_new(failure, "name", json_string(HIDDEN));
	if (json_object_get(status, "databases"))
		redact_databases(fs, user, named, status);
	fsd_conditions_judge(status, fs->mountpoint);
}

/* ---- events --------------------------------------------------------------------------------------- */

void fsd_redact_events(const struct fsd *fs, const struct fsd_user *user, json_t *answer)
{
	json_t *events = json_object_get(answer, "events");

	if (user->uid == 0)
		return;
	for (size_t i = json_array_size(events); i-- > 0;) {
		json_t *event = json_array_get(events, i);
		const json_t *name = json_object_get(event, "database");
		const char *kind = fsd_string_at(event, "kind");

		/* "databases-changed" counts databases in all directories. The text of "damage-found" names a file. */
		if ((json_is_string(name) && !is_listed(fs, user, name)) ||
		    !strcmp(kind, "databases-changed"))
			json_array_remove(events, i);
		else if (!strcmp(kind, "damage-found"))
			json_object_set_new(event, "text", json_string("this node found damage"));
		else if (!strcmp(kind, "revoked-held") || !strcmp(kind, "revoked-signaled") ||
			 !strcmp(kind, "archiver-gone") || !strcmp(kind, "archiver-back"))
			json_object_set_new(event, "text", json_string(HIDDEN)); /* names */
	}
}

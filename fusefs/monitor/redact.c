/* Removes from an answer whatever the permissions in the mount hide from an ordinary user.
 *
 * The user sees a database if the user can find it by listing directories, and can read it. The user sees a process if it
 * is the user's own, or holds a lock on such a database. Root sees everything. The modes come from the backing files at the
 * time of the call.
 *
 * The status socket and HTTP both answer through this file. The metrics take their labels from a redacted status.
 */
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/json.h"
#include "base/owners.h"
#include "base/strv.h"
#include "base/values.h"
#include "conditions/conditions.h"
#include "conditions/uses.h"
#include "monitor/monitor.h"

#define HIDDEN "(withheld)"
#define ANYBODY ((uid_t)-1) /* the ID of no user and no group */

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
	"lock_holders",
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
	"waiting_reads",
	"waits",
	"why_no_leader",
	NULL,
};

/* The same for the topics of the members' facts. Those that begin with FSD_USES_TOPIC are public too. */
static const char *const public_topics[] = {
	"address", "address-taken", "application", "calls",  "claim",  FSD_CONDITIONS_TOPIC,
	"drain",   "exec",	    "machine",	   "missed", "notify", "notify-test",
	"options", "settings",	    "start",	   "tour",   "url",    NULL,
};

/* The kinds of events whose text names no file and no process, except for the event's "database". */
static const char *const public_kinds[] = {
	"application-back",
	"application-down",
	"application-fail",
	"certificate-expires",
	"certificate-renewed",
	"damage-repaired",
	"database-damaged",
	"database-made",
	"database-removed",
	"disk-free",
	"disk-full",
	"fetched",
	"fresh",
	"lead-lost",
	"lead-moved",
	"lead-none",
	"lead-won",
	"lock-blocks", /* these two name a process, so the database must be readable */
	"lock-cleared",
	"maintenance-off",
	"maintenance-on",
	"member-added",
	"member-address",
	"member-back",
	"member-caught-up",
	"member-gone",
	"member-lags",
	"member-removed",
	"member-role",
	"opens-fail",
	"opens-work",
	"port-closed",
	"ready",
	"reloaded",
	"removed",
	"requests-answered",
	"requests-stuck",
	"revoked-released",
	"stale",
	"waits",
	NULL,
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

	if (user->uid == ANYBODY) /* who may be in the file's group */
		return (st->st_mode & st->st_mode >> 3 & wanted) == wanted;
	return (st->st_mode >> shift & wanted) == wanted;
}

/* May every user pass the directories above the mount point? A caller on the status socket has passed them. */
static bool is_reachable(const char *mountpoint)
{
	char path[PATH_MAX];
	struct statx st;

	for (const char *slash = mountpoint; slash; slash = strchr(slash + 1, '/')) {
		snprintf(path, sizeof(path), "%.*s/", (int)(slash - mountpoint), mountpoint);
		if (statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, STATX_MODE, &st) ||
		    !(st.stx_mode & S_IXGRP) || !(st.stx_mode & S_IXOTH))
			return false;
	}
	return true;
}

struct fsd_user fsd_anybody(const struct fsd_monitor *m)
{
	struct fsd_trouble trouble = {0};

	fsd_monitor_trouble(m, &trouble);
	/* A tiebreaker has no mount, and a disk that hangs tells no modes. */
	return (struct fsd_user){.uid = ANYBODY,
				 .gid = ANYBODY,
				 .sees_no_file = m->identity->is_tiebreaker ||
						 trouble.disk_hung_seconds ||
						 !is_reachable(m->fs->mountpoint)};
}

/* Does the user have the permissions `wanted` on every directory on the way to `name`? */
static bool passes_directories(const struct fsd *fs, const struct fsd_user *user, const char *name,
			       mode_t wanted)
{
	char path[WREP_PATH_MAX + 1];
	struct stat st;

	if (user->sees_no_file || fstat(fs->top_fd, &st) || !permits(&st, user, wanted))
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

/* Removes the keys that are not among `keys`, and do not begin with `prefix`, which may be NULL. */
static void keep_only(json_t *object, const char *const *keys, const char *prefix)
{
	const char *key;
	json_t *value;
	void *next;

	json_object_foreach_safe(object, next, key, value)
	{
		if (!fsd_strv_contains(keys, key) &&
		    (!prefix || strncmp(key, prefix, strlen(prefix)) != 0))
			json_object_del(object, key);
	}
}

static void redact_facts(json_t *all)
{
	const char *node, *topic;
	json_t *facts, *fact;

	json_object_foreach(all, node, facts)
	{
		keep_only(facts, public_topics, FSD_USES_TOPIC);
		json_object_foreach(facts, topic, fact)
		{
			FSD_EACH(port, json_object_get(fact, "taken"))
				json_object_del(port, "holder"); /* a process */
		}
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

/* Adds a database to "withheld", which keeps the totals, and what the conditions need, so that every user sees the same health. */
static void withhold(json_t *withheld, const json_t *db)
{
	const struct {
		const char *key;
		uint64_t value;
	} totals[] =
		{
			{"count", db != NULL},
			{"version", fsd_number_at(db, "version")},
			{"bytes", fsd_number_at(db, "page_size") * fsd_number_at(db, "pages")},
			{"behind", fsd_number_at(db, "behind")},
			{"backlog_bytes", fsd_number_at(db, "backlog_bytes")},
		},
	  flags[] = {
		  {"damaged", fsd_flag_at(db, "damaged")},
		  {"backlog", fsd_number_at(db, "backlog_bytes")},
		  {"refused", fsd_string_at(db, "encryption_refused") != NULL},
		  {"repair_runs", fsd_repair_runs(db)},
		  {"repair_waits", fsd_repair_waits(db)},
		  {"repair_failed", fsd_repair_has_failed(db)},
		  {"long_wal", fsd_number_at(db, "long_wal_bytes")},
		  {"uncommitted", fsd_flag_at(db, "uncommitted")},
	  };

	for (size_t i = 0; i < sizeof(totals) / sizeof(totals[0]); i++)
		json_object_set_new(withheld, totals[i].key,
				    fsd_number_json(fsd_number_at(withheld, totals[i].key) +
						    totals[i].value));
	for (size_t i = 0; i < sizeof(flags) / sizeof(flags[0]); i++)
		json_object_set_new(withheld, flags[i].key,
				    json_boolean(fsd_flag_at(withheld, flags[i].key) ||
						 flags[i].value));
}

/* Moves unreadable databases to "withheld". */
static void redact_databases(const struct fsd *fs, const struct fsd_user *user, const char *named,
			     json_t *status)
{
	json_t *shown = json_array(), *withheld = json_object();

	withhold(withheld, NULL); /* so that it has every key */
	FSD_EACH(db, json_object_get(status, "databases")) {
		if (is_readable(fs, user, json_object_get(db, "name"), named)) {
			redact_holder(user, db);
			json_array_append(shown, db);
		} else {
			withhold(withheld, db);
		}
	}
	/* Deleted first, so that nothing stays if memory runs out. */
	json_object_del(status, "databases");
	json_object_set_new(status, "databases", shown);
	json_object_set_new(status, "withheld", withheld);
}

/* Replaces each directory by a number, which keeps the archives apart. `numbers` has those that are given already. */
static void redact_archives(json_t *archives, json_t *numbers)
{
	FSD_EACH(archive, archives) {
		const char *directory = fsd_text_at(archive, "directory");

		if (!json_object_get(numbers, directory))
			json_object_set_new(numbers, directory,
					    json_sprintf("(withheld %zu)",
							 json_object_size(numbers) + 1));
		if (json_object_set(archive, "directory", json_object_get(numbers, directory)))
			json_object_del(archive, "directory");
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

void fsd_redact_status(const struct fsd *fs, const struct fsd_user *user, const char *named,
		       json_t *status)
{
	json_t *damage = json_object_get(status, "damage");
	json_t *failure = json_object_get(status, "cannot_open");
	json_auto_t *numbers = json_object();
	bool has_flocks;

	if (user->uid == 0)
		return;
	has_flocks = json_object_get(status, "flocks");
	keep_only(status, public_keys, NULL);
	redact_facts(json_object_get(status, "facts"));
	if (has_flocks) /* they name files and processes */
		json_object_set_new(status, "flocks", json_null());
	/* "archivers" comes first, because it is the same on all nodes. */
	redact_archives(json_object_get(status, "archivers"), numbers);
	redact_archives(json_object_get(status, "archives"), numbers);
	keep_own_processes(user, json_object_get(status, "restart"));
	keep_own_processes(user, json_object_get(status, "waiting_reads"));
	redact_hints(fsd_at(status, "locks.hints"));
	FSD_EACH(holder, json_object_get(status, "lock_holders"))
		if (!is_readable(fs, user, json_object_get(holder, "database"), named))
			json_object_update_new(holder, json_pack("{s:n, s:n, s:n}", "database",
								 "pid", "program"));
	FSD_EACH(missed, json_object_get(status, "missed_commits"))
		json_object_update_new(missed, json_pack("{s:n, s:s, s:s, s:n}", "pid", "name",
							 HIDDEN, "program", HIDDEN, "wal"));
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
	if (user->uid == 0)
		return;
	FSD_EACH(event, json_object_get(answer, "events")) {
		const json_t *name = json_object_get(event, "database");
		const bool is_hidden = json_is_string(name) && !is_listed(fs, user, name);
		const char *kind = fsd_text_at(event, "kind");

		if (is_hidden)
			json_object_set_new(event, "database", json_null());
		if (is_hidden || !fsd_strv_contains(public_kinds, kind) ||
		    (!strncmp(kind, "lock-", strlen("lock-")) &&
		     !is_readable(fs, user, name, NULL))) {
			json_object_del(event, "text"); /* first, in case memory runs out */
			json_object_set_new(event, "text", json_sprintf("%s " HIDDEN, kind));
		}
	}
}

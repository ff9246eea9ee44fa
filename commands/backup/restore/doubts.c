/* See doubts.h. */
#include "backup/restore/doubts.h"

#include <stdio.h>
#include "backup/archive/archive.h"
#include "backup/restore/members.h"
#include "backup/restore/target.h"
#include "backup/tree/sink.h"
#include "backup/tree/tar.h"
#include "backup/tree/top.h"
#include "base/escape.h"
#include "base/json.h"
#include "base/owners.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/progress.h"

bool fsd_restore_refuses_exact(const struct fsd_restore *r)
{
	const json_t *list = r->tar ? fsd_tar_list(r->tar) : NULL;
	const char *why = NULL;

	if (fsd_restore_may_be_partial(r))
		why = "the backup may have only the databases that were named";
	if (fsd_flag_at(list, FSD_TAR_INCOMPLETE) || fsd_flag_at(list, FSD_TAR_HALF_RESTORED))
		why = "the backup may lack files";
	if (!fsd_restore_is_at_top(r))
		why = "the destination is only a folder of the mount";
	if (why)
		fsd_complain(
			"nothing was changed: --exact removes nothing here, because %s; --force restores without removing",
			why);
	return why;
}

/* Has the source none of the mount's databases, or would it give the mount point to another user? */
static bool looks_foreign(const struct fsd_restore *r, const struct fsd_saved_top *top)
{
	bool has_common = false;
	struct stat st;

	for (size_t i = 0; i < r->count; i++)
		has_common |= r->members[i].is_database && !r->members[i].is_new;
	return !has_common ||
	       (top->uid && !fstat(r->mount_fd, &st) && st.st_uid && st.st_uid != top->uid);
}

/* Prints a line if the mount has a database that the source lacks, or if the daemon does not say. Returns whether it did. */
static bool warn_of_other_database(const struct fsd_restore *r)
{
	json_auto_t *status =
		fsd_client_call(r->mount.source, json_pack("{s:s}", "command", "status"));
	char name[FSD_SHOWN_SIZE];

	FSD_EACH(database, json_object_get(status, "databases")) {
		snprintf(name, sizeof(name), "%s", fsd_text_at(database, "name"));
		if (fsd_says_at(database, "mode", "file") || fsd_unescape(name) ||
		    fsd_restore_find_member(r, name) || json_object_get(r->omitted, name))
			continue;
		fsd_complain(
			"%s%s may belong to another application: it lacks the mount's database %s%s",
			r->is_exact ? "" : "warning: ", r->source, name,
			r->is_exact ? ", so nothing was changed: if the source is right, remove "
				      "the mount's databases first"
				    : ", which stays as it is");
		return true;
	}
	return !status;
}

/* The source's owner and mode of the mount point, with this node's IDs. */
static struct fsd_saved_top source_top(const struct fsd_restore *r)
{
	struct fsd_saved_top top =
		r->tar ? fsd_saved_top_of_list(fsd_tar_list(r->tar)) : r->restored->top;

	top.uid = fsd_id_to_local(&r->owners.users, top.uid);
	top.gid = fsd_id_to_local(&r->owners.groups, top.gid);
	return top;
}

bool fsd_restore_refuses_foreign(const struct fsd_restore *r)
{
	const struct fsd_saved_top top = source_top(r);

	return r->is_exact && looks_foreign(r, &top) && warn_of_other_database(r);
}

int fsd_restore_set_top(const struct fsd_restore *r)
{
	const struct fsd_saved_top top = source_top(r);
	bool is_foreign;

	if (r->only || !top.is_known)
		return 0;
	is_foreign = r->marker_fd < 0 && !r->is_exact && looks_foreign(r, &top) &&
		     warn_of_other_database(r);
	return fsd_saved_top_apply(&top, &r->mount, r->mount_fd, r->force && !is_foreign);
}

/* Names all of them, because no other command lists them. */
static void name_omitted(const struct fsd_restore *r)
{
	char shown[FSD_SHOWN_SIZE];
	const char *path;
	json_t *unused;

	json_object_foreach(r->omitted, path, unused)
	{
		fsd_complain("%s lacks %s", r->source, fsd_shown(path, shown));
	}
}

bool fsd_restore_warn_of_flaws(const struct fsd_restore *r)
{
	const json_t *list = r->tar ? fsd_tar_list(r->tar) : NULL;
	const bool is_half = fsd_flag_at(list, FSD_TAR_HALF_RESTORED);
	const bool is_incomplete = fsd_flag_at(list, FSD_TAR_INCOMPLETE);
	const bool omits = json_object_size(r->omitted);
	const bool is_stale = fsd_flag_at(list, FSD_TAR_STALE);

	fsd_progress_clear(r->progress);
	if (is_half)
		fsd_complain("%s is a rescue copy of an unfinished restore, so its files may be "
			     "half old and half new: prefer another backup",
			     r->source);
	name_omitted(r);
	if (omits || fsd_flag_at(list, FSD_TAR_LACKS_DAMAGED))
		fsd_complain("%s lacks files that were damaged: take those from an earlier backup",
			     r->source);
	else if (is_incomplete)
		fsd_complain("%s has all databases, but other files may have changed during that "
			     "backup: prefer another backup",
			     r->source);
	if (is_stale)
		fsd_complain("%s is from a node that was cut off or lagged, so it may lack the "
			     "commits after %s: prefer a backup from another node",
			     r->source, r->taken);
	if (is_stale || (!r->only && (is_half || is_incomplete)))
		fsd_sink_note_loss();
	return is_half || is_incomplete || is_stale || omits;
}

bool fsd_restore_refuses_flaws(const struct fsd_restore *r)
{
	if (!fsd_restore_warn_of_flaws(r) || r->force || r->only || !r->tar ||
	    !fsd_flag_at(fsd_tar_list(r->tar), FSD_TAR_HALF_RESTORED))
		return false;
	fsd_complain("nothing was restored: only 'restore --force' accepts a whole rescue copy");
	return true;
}

bool fsd_restore_is_half_restored(const struct fsd_restored *restored)
{
	char when[FSD_TIME_SIZE];

	if (restored->restore_began_s)
		fsd_complain("at that moment a restore or an import had not finished, so the files "
			     "may be half old and half new: with --to, choose a time before %s, "
			     "or after its end",
			     fsd_time_text((int64_t)restored->restore_began_s * 1000, when));
	return restored->restore_began_s;
}

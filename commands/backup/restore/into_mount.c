/* See into_mount.h. */
#include "backup/restore/into_mount.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>
#include "backup/access.h"
#include "backup/backup.h"
#include "backup/draft.h"
#include "backup/extraneous.h"
#include "backup/point_in_time.h"
#include "backup/restore/doubts.h"
#include "backup/restore/judge.h"
#include "backup/restore/marker.h"
#include "backup/restore/members.h"
#include "backup/restore/reading.h"
#include "backup/restore/store.h"
#include "backup/restore/summary.h"
#include "backup/restore/target.h"
#include "backup/restore/users.h"
#include "backup/tree/destination.h"
#include "backup/tree/staging.h"
#include "base/owners.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/maintenance.h"
#include "client/progress.h"
#include "scope.h"

/* Removes what the source lacks, after the members are stored. Keeps it if the source has a damaged database, and so may be
 * worth less. 0, or -errno after an error message. */
static int remove_extraneous(struct fsd_restore *r)
{
	if (!r->is_exact || !r->unsound)
		return r->is_exact ? fsd_extraneous_remove(&r->extraneous) : 0;
	fsd_complain(
		"the source has a damaged database, so the files that it lacks were not removed");
	return 0;
}

/* Turns maintenance on, because `run` does not know the marker. 0, also if this process may not; or -errno after a
 * line. */
static int stop_application(struct fsd_restore *r)
{
	const int rv = fsd_maintenance_begin(r->mount.mountpoint, FSD_MAINTENANCE_RESTORE, NULL);

	r->has_stopped = !rv;
	return rv == -EOPNOTSUPP || rv == -EACCES ? 0 : rv;
}

/* Records in the data directory from which moment of an archive the cluster continues. Returns 0, or -errno after an error
 * message. */
static int record_origin(const struct fsd_restore *r)
{
	return r->restored && !r->only ? fsd_restored_record(r->restored, r->mount.source) : 0;
}

/* Does the archive omit a file? Then the restore fails at its end. `backup` has reported that itself, but no command has failed for
 * an archive. */
static bool is_incomplete_archive(const struct fsd_restore *r)
{
	return r->restored && json_object_size(r->omitted);
}

static int store_source(struct fsd_restore *r)
{
	const bool is_marked = r->marker_fd >= 0;

	fsd_drafts_remove(r->mount_fd, fsd_restore_is_left_draft, r);
	/* Such a name is never local. */
	r->refuses_files =
		r->force &&
		fsd_restore_ask_daemon(r, &(struct fsd_member){.path = (char *)FSD_RESTORE_MARKER
							       ".db",
							       .bytes = 1}) == -EPERM;
	fsd_restore_query_replaced(r);
	if (fsd_restore_set_top(r) || fsd_restore_store_members(r) || remove_extraneous(r) ||
	    fsd_restore_set_times(r) || record_origin(r)) {
		fsd_complain(
			"the files restored so far stay: remove the cause, and repeat the command%s",
			is_marked || r->is_exact ? "" : " with --force");
		return FSD_EXIT_FAILED;
	}
	fsd_progress_clear(r->progress);
	if (r->local_files > FSD_RESTORE_SHOWN)
		fsd_complain("%u more files were restored as local files",
			     r->local_files - FSD_RESTORE_SHOWN);
	if (is_marked && r->unsound)
		fsd_complain("the restore is finished, so the next --if-empty will exit with 0: "
			     "repair or replace the databases named above before you use them");
	if (is_incomplete_archive(r))
		fsd_complain("all is restored but the files that %s lacks%s", r->source,
			     is_marked ? ", so the next --if-empty will exit with 0" : "");
	/* Before the marker goes, so that the next --if-empty ends what a killed one has left. */
	if (r->has_stopped &&
	    fsd_maintenance_end(r->mount.mountpoint, FSD_MAINTENANCE_RESTORE, NULL))
		return FSD_EXIT_FAILED;
	r->resumes = false;
	return fsd_restore_release_marker(r, 0) ||
	       fsd_restore_print_summary("restored", r->databases, r->files, r->taken) ||
	       fsd_restore_print_extraneous(r) || r->unsound || is_incomplete_archive(r);
}

/* Ends `--if-empty` on a cluster with data, once no other restore is under way: the application starts after this command.
 * Returns the exit code. */
static int skip_filled_cluster(const struct fsd_restore *r)
{
	return fsd_access_await_others(&r->mount)
		       ? FSD_EXIT_FAILED
		       : fsd_restore_print_skipped("the cluster is not empty");
}

static int restore_marked(struct fsd_restore *r)
{
	int rv;

	if (!r->resumes && !fsd_restore_source_has_data(r) && !is_incomplete_archive(r))
		return record_origin(r) ? FSD_EXIT_FAILED
					: fsd_restore_print_skipped("the source has no data");
	rv = r->defers ? fsd_restore_claim(r) : 0;
	if (rv > 0)
		return skip_filled_cluster(r);
	if (rv || fsd_restore_judge(r) || fsd_restore_begin_marked(r) || stop_application(r))
		return FSD_EXIT_FAILED;
	return store_source(r);
}

/* Restores into a mount, and returns the exit code. The mount is judged twice: a refusal should not stop the application,
 * but the application changes the mount until it stops. */
static int restore_source(struct fsd_restore *r)
{
	struct fsd_access access = {.mount = &r->mount, .is_whole_restore = !r->only};
	enum fsd_access_outcome outcome = FSD_ACCESS_UNCHANGED;

	if (fsd_restore_refuses_flaws(r) || (r->is_exact && fsd_restore_refuses_exact(r)))
		return FSD_EXIT_FAILED;
	if (r->marker_fd >= 0 || r->defers)
		return restore_marked(r);
	r->is_early = true;
	if (fsd_restore_judge(r) || fsd_restore_refuses_foreign(r))
		return FSD_EXIT_FAILED;
	r->is_early = false;
	fsd_progress_clear(r->progress);
	if (fsd_access_begin(&access))
		return FSD_EXIT_FAILED;
	if (!fsd_restore_judge_finally(r)) {
		if (r->is_exact || r->replaces_files)
			fsd_restore_warn_of_users(r);
		outcome = store_source(r) ? FSD_ACCESS_FAILED : FSD_ACCESS_DONE;
		if (r->is_exact || r->replaces_files)
			fsd_restore_warn_of_binds(r);
	}
	fsd_extraneous_clear(&r->extraneous);
	if (outcome == FSD_ACCESS_DONE && !r->only && fsd_restore_abandon_marked(r->mount_fd))
		outcome = FSD_ACCESS_FAILED;
	return fsd_access_end(&access, outcome) || outcome != FSD_ACCESS_DONE ? FSD_EXIT_FAILED : 0;
}

static int restore_archive(struct fsd_restore *r, const struct fsd_restore_request *request)
{
	struct fsd_restored restored = {0};
	struct fsd_staging staging;
	int rv, code;

	if (fsd_staging_begin_temporary(&staging))
		return FSD_EXIT_FAILED;
	rv = fsd_restore_moment_in(request, &staging, &restored);
	if (rv == -ENODATA && request->may_be_empty)
		code = fsd_restore_print_skipped("the archive is empty");
	else if (rv || (fsd_restore_is_half_restored(&restored) && !r->only))
		code = FSD_EXIT_FAILED;
	else
		code = fsd_restore_use_tree(r, staging.fd, &restored, restore_source);
	json_decref(restored.omitted);
	fsd_staging_end(&staging, false);
	return code;
}

/* Does `restore --if-empty`. A cluster with data needs no source, so this looks at the source only after the claim. */
static int restore_if_empty(struct fsd_restore *r, struct fsd_restore_options *a)
{
	const char *file = a->request.from.dir;
	const int rv = fsd_restore_claim(r);
	int code;

	if (rv)
		return rv < 0 ? FSD_EXIT_FAILED : skip_filled_cluster(r);
	a->request.empty_data = r->mount.source;
	a->request.may_be_empty = a->if_exists && !r->resumes;
	if (a->request.may_be_empty && file && !a->request.from.fetch && strcmp(file, "-") != 0 &&
	    access(file, F_OK) && errno == ENOENT)
		return fsd_restore_print_skipped("the source does not exist");
	code = fsd_restore_refuse_source(a);
	if (code)
		return code;
	if (r->resumes && !a->request.moment.has_line)
		fsd_restore_resume_line(r, &a->request.moment);
	return !file || fsd_restore_is_directory(file)
		       ? restore_archive(r, &a->request)
		       : fsd_restore_use_backup(r, file, restore_source);
}

/* Asks the daemon how this node maps user and group IDs. False after an error message. */
static bool ask_owners(struct fsd_restore *r)
{
	json_auto_t *status = fsd_client_call(r->mount.source, fsd_client_brief_status());

	fsd_owners_of_status(status, &r->owners);
	return status;
}

/* The attributes of the source `file`; zeros if there is none. */
static struct stat stat_source(const char *file)
{
	struct stat st;

	if (!file || (strcmp(file, "-") != 0 ? stat(file, &st) : fstat(STDIN_FILENO, &st)))
		return (struct stat){0};
	return st;
}

int fsd_restore_into_mount(struct fsd_restore *r, struct fsd_restore_options *a, bool is_archive)
{
	const bool if_empty = a->mode == FSD_RESTORE_IF_EMPTY;
	AUTO_CLOSE int mount_fd = -1;
	char path[PATH_MAX];

	if (fsd_client_find(a->target, path, &r->mount) ||
	    (!if_empty && fsd_access_check(&r->mount, "restore")))
		return FSD_EXIT_FAILED;
	r->mount_fd = mount_fd = fsd_mount_root_open(&r->mount);
	if (mount_fd < 0 || !ask_owners(r))
		return FSD_EXIT_FAILED;
	a->request.target_data = r->mount.source;
	r->extraneous =
		(struct fsd_extraneous){&r->mount, mount_fd,
					r->node,   fsd_restore_in_source,
					r,	   .source = stat_source(a->request.from.dir)};
	if (if_empty)
		return fsd_restore_release_marker(r, restore_if_empty(r, a));
	return is_archive ? restore_archive(r, &a->request)
			  : fsd_restore_use_backup(r, a->request.from.dir, restore_source);
}

/* See retry.h. */
#include "setup/retry.h"

#include <glob.h>
#include <string.h>
#include "base/paths.h"
#include "setup/base/files.h"
#include "setup/units/application.h"

bool fsd_retry_save(const struct fsd_job *job, const struct fsd_plan *plan)
{
	return fsd_job_write_plan(fsd_job_file(job, "undone"), plan);
}

/* Returns the file that has `directory`, and its plan in `out`; or NULL. */
static const char *find(const char *directory, struct fsd_plan *out)
{
	const char *found = NULL;
	glob_t files = {0};

	glob(FSD_SETUP_ETC "/setup/*.undone", 0, NULL, &files);
	for (size_t i = 0; !found && i < files.gl_pathc; i++) {
		json_auto_t *object = json_load_file(files.gl_pathv[i], 0, NULL);

		if (fsd_plan_of_json(object, FSD_KEY_ANY, out) &&
		    (fsd_plan_says(out, FSD_PLAN_DIRECTORY, directory) ||
		     fsd_plan_has(out, FSD_PLAN_DIRECTORIES, directory)))
			found = fsd_setup_text("%s", files.gl_pathv[i]);
	}
	globfree(&files);
	return found;
}

/* Does a typed option make the earlier value of `key` wrong? */
static bool is_superseded(const struct fsd_plan *given, enum fsd_plan_key key)
{
	const char *mount_options = given->of[FSD_PLAN_MOUNT_OPTION];

	if (fsd_plan_removes_group(given, key))
		return true;
	if (key == FSD_PLAN_ELECTION_TIMEOUT)
		return mount_options && strstr(mount_options, "election-timeout=");
	if (key == FSD_PLAN_MACHINE || key == FSD_PLAN_TIEBREAKER)
		return given->of[FSD_PLAN_MACHINE] || given->of[FSD_PLAN_TIEBREAKER];
	return key == FSD_PLAN_HTTP && given->of[FSD_PLAN_LISTEN];
}

void fsd_retry_complete(struct fsd_setup_request *r)
{
	const struct fsd_plan typed = r->given;
	struct fsd_plan failed;
	char path[PATH_MAX];

	if (r->invitation || !r->directory || fsd_path_resolve(r->directory, path) ||
	    !find(path, &failed))
		return;
	if (r->undoes) {
		r->directory = failed.of[FSD_PLAN_DIRECTORY];
		return;
	}
	if (typed.of[FSD_PLAN_MODE] || fsd_setup_application_key(&typed) != FSD_PLAN_KEYS ||
	    failed.of[FSD_PLAN_JOIN])
		return;
	for (enum fsd_plan_key key = 0; key < FSD_PLAN_KEYS; key++)
		if (key == FSD_PLAN_DIRECTORIES || key == FSD_PLAN_LEAVE)
			fsd_plan_set_list(&r->given, key,
					  fsd_setup_list(
						  fsd_strv_union(fsd_plan_list(&failed, key),
								 fsd_plan_list(&typed, key))));
		else if ((fsd_plan_is(key, FSD_KEY_OPTION) || key == FSD_PLAN_THEIR_DATA) &&
			 !typed.of[key] && !is_superseded(&typed, key))
			r->given.of[key] = failed.of[key];
	r->further =
		fsd_setup_list(fsd_strv_union(fsd_plan_list(&failed, FSD_PLAN_LINK), r->further));
	if (failed.of[FSD_PLAN_DIRECTORIES]) /* the first one names the common mount point */
		r->directory = *fsd_plan_list(&failed, FSD_PLAN_DIRECTORIES);
}

bool fsd_retry_was_member(const struct fsd_job *job)
{
	struct fsd_plan undone;

	return find(job->mountpoint, &undone) && undone.of[FSD_PLAN_JOIN];
}

bool fsd_retry_forget(const struct fsd_job *job)
{
	AUTO_STRV const char **paths =
		fsd_strv_union(FSD_STRV(job->mountpoint),
			       fsd_plan_list(&job->plan, FSD_PLAN_DIRECTORIES));
	struct fsd_plan failed;
	bool has_found = false;

	FSD_EACH_STRING(path, paths) {
		const char *file = find(path, &failed);

		has_found |= file != NULL;
		if (file && !job->request->is_dry_run)
			fsd_setup_file_remove(file);
	}
	return has_found;
}

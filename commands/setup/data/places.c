/* See places.h. */
#include "setup/data/places.h"

#include <string.h>
#include "base/paths.h"
#include "scope.h"

bool fsd_places_is_common(const struct fsd_job *job)
{
	return fsd_path_within(job->mountpoint, FSD_COMMON_MOUNTS);
}

const char *const *fsd_places_replicated(const struct fsd_job *job)
{
	return fsd_setup_list(
		fsd_strv_union(FSD_STRV(fsd_places_is_common(job) ? NULL : job->mountpoint),
			       fsd_plan_list(&job->plan, FSD_PLAN_DIRECTORIES)));
}

const char *fsd_places_around(const struct fsd_job *job, const char *path)
{
	const char *const *directory = fsd_places_replicated(job);

	while (*directory && !fsd_path_within(path, *directory))
		directory++;
	return *directory;
}

const char *fsd_places_name(const struct fsd_job *job)
{
	const char *const *path = fsd_places_replicated(job);
	const char *name = *path ? *path++ : job->mountpoint;

	for (; *path; path++)
		name = fsd_setup_text("%s%s%s", name, path[1] ? ", " : " and ", *path);
	return name;
}

/* ---- from the request --------------------------------------------------------------------------- */

static bool has_record(const char *mountpoint)
{
	return !access(fsd_setup_text(FSD_SETUP_ETC "/setup/%s.json",
				      FSD_UNITS_INSTANCE(mountpoint)),
		       F_OK);
}

const char *fsd_places_mountpoint(const struct fsd_setup_request *request)
{
	char path[PATH_MAX], *common;

	if (fsd_path_resolve(request->directory, path))
		return request->directory;
	if (fsd_layout_find(path, true) || has_record(path) || request->undoes ||
	    !*fsd_setup_list(
		    fsd_strv_difference(fsd_plan_list(&request->given, FSD_PLAN_DIRECTORIES),
					FSD_STRV(path))))
		return fsd_setup_text("%s", path);
	/* A volume is .../NAME/_data. */
	if (!strcmp(strrchr(path, '/'), "/_data") && strrchr(path, '/') != path)
		*strrchr(path, '/') = '\0';
	common = fsd_setup_text(FSD_COMMON_MOUNTS "%s", strrchr(path, '/'));
	for (unsigned number = 2; has_record(common); number++)
		common = fsd_setup_text(FSD_COMMON_MOUNTS "%s.%u", strrchr(path, '/'), number);
	return common;
}

/* The typed path, made absolute with its links unresolved, if that differs from the resolved one: the application may know
 * its directory by that name. Else NULL. */
static const char *link_of(const char *typed)
{
	AUTO_FREE char *here = getcwd(NULL, 0);
	char *rest = fsd_setup_text("%s/%s", typed[0] == '/' || !here ? "" : here, typed);
	const char *path = "";
	char target[PATH_MAX];

	for (const char *name; (name = strsep(&rest, "/"));) {
		if (!strcmp(name, ".."))
			return NULL;
		if (name[0] && strcmp(name, ".") != 0)
			path = fsd_setup_text("%s/%s", path, name);
	}
	return !fsd_path_resolve(typed, target) && strcmp(path, target) != 0 &&
			       fsd_plan_is_text(path)
		       ? path
		       : NULL;
}

/* Forgets the left paths in an added directory, which is replicated whole, except for what this very command leaves. */
static void forget_left_in(struct fsd_job *job, const char *directory)
{
	FSD_EACH_STRING(path, fsd_plan_list(&job->plan, FSD_PLAN_LEAVE))
		if (fsd_path_within(path, directory) &&
		    !fsd_plan_has(&job->request->given, FSD_PLAN_LEAVE, path))
			fsd_plan_remove(&job->plan, FSD_PLAN_LEAVE, path);
}

void fsd_places_take(struct fsd_job *job)
{
	const struct fsd_setup_request *r = job->request;
	const char **of = job->plan.of;
	char first[PATH_MAX];

	if (!of[FSD_PLAN_ID] && !fsd_path_resolve(r->directory, first)) {
		const char *const *others = fsd_plan_list(&job->plan, FSD_PLAN_DIRECTORIES);

		fsd_plan_set_list(&job->plan, FSD_PLAN_DIRECTORIES, FSD_STRV(first));
		fsd_plan_add(&job->plan, FSD_PLAN_DIRECTORIES, others);
		of[FSD_PLAN_LINK] = link_of(r->directory);
	}
	fsd_plan_remove(&job->plan, FSD_PLAN_DIRECTORIES, job->mountpoint);
	FSD_EACH_STRING(typed, r->further)
		fsd_plan_add(&job->plan, FSD_PLAN_LINK, FSD_STRV(link_of(typed)));
	FSD_EACH_STRING(path, fsd_plan_list(&r->given, FSD_PLAN_DIRECTORIES))
		if (!fsd_plan_has(&job->record, FSD_PLAN_DIRECTORIES, path) &&
		    strcmp(path, job->mountpoint) != 0)
			forget_left_in(job, path);
}

/* ---- the bindings ------------------------------------------------------------------------------- */

const struct fsd_binding *fsd_places_bindings(const struct fsd_job *job)
{
	AUTO_FREE struct fsd_binding *all = NULL;
	size_t bytes = sizeof(*all);

	fsd_layout_assume(job->mountpoint, fsd_plan_json(&job->plan, FSD_KEY_ANY));
	all = fsd_layout_read(job->mountpoint);
	if (!all)
		abort(); /* as fsd_setup_text() */
	for (const struct fsd_binding *b = all; b->path[0]; b++)
		bytes += sizeof(*b);
	return memcpy(fsd_setup_memory(bytes), all, bytes);
}

const char *const *fsd_places_pending(const struct fsd_job *job)
{
	const char **paths = NULL;

	FSD_EACH_BINDING(b, job)
		if (!b->is_ready)
			fsd_strv_add_once(&paths, b->path);
	return fsd_setup_list(paths);
}

bool fsd_places_is_adding(const struct fsd_job *job)
{
	return job->stage == FSD_STAGE_MOVED &&
	       (*fsd_places_pending(job) || job->plan.of[FSD_PLAN_PAUSED]);
}

bool fsd_places_imports(const struct fsd_job *job, const struct fsd_binding *b)
{
	return fsd_plan_has(&job->plan, FSD_PLAN_IMPORTED, b->path);
}

bool fsd_places_is_in_cluster(const struct fsd_job *job, const struct fsd_binding *b)
{
	return job->stage != FSD_STAGE_PLANNED &&
	       !access(fsd_setup_text("%s%s", fsd_job_data(job),
				      b->source + strlen(job->mountpoint)),
		       F_OK);
}

bool fsd_places_is_moved(const struct fsd_job *job, const char *directory)
{
	return strcmp(directory, job->mountpoint) != 0
		       ? fsd_plan_has(&job->plan, FSD_PLAN_BOUND, directory)
		       : job->stage >= FSD_STAGE_MOVED;
}

const char *fsd_places_aside(const struct fsd_job *job, const char *directory)
{
	const char *const *aside = fsd_plan_list(&job->plan, FSD_PLAN_ASIDE);
	const char *start = fsd_setup_text("%s" FSD_ASIDE_SUFFIX, directory);

	if (!strcmp(directory, job->mountpoint))
		return job->plan.of[FSD_PLAN_ORIGINAL];
	while (*aside && strncmp(*aside, start, strlen(start)) != 0)
		aside++;
	return *aside;
}

const char *fsd_places_below(const struct fsd_job *job, const char *path)
{
	const size_t top = strlen(job->mountpoint) + 1;

	FSD_EACH_BINDING(b, job)
		if (!b->is_left && fsd_path_within(path, b->path))
			return fsd_setup_text("%s%s", b->source + top, path + strlen(b->path));
	return path + top;
}

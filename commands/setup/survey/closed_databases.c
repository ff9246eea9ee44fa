/* See closed_databases.h. */
#include "setup/survey/closed_databases.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include "scope.h"
#include "setup/data/directory.h"
#include "setup/data/places.h"
#include "setup/data/processes.h"
#include "supervise/base/state.h"
#include "supervise/base/step.h"

#define SKIPPED                                                                             \
	"-path /var/lib/dqlitefs -o -path /var/lib/docker -o -path /var/lib/containers -o " \
	"-name *.before-*"
/* With stdbuf, a search that is stopped has printed what it found. */
#define FIND                                                                                   \
	"stdbuf -oL find -H /var/lib /var/www /opt /srv -maxdepth 6 -type d ( %s ) -prune -o " \
	"-type f -size +0 -uid %s -printf %%s%%p\\n"
#define SMALLEST_PAGE_BYTES 512
#define FOUND_MAX 8 /* they only have to point to the right directory */

/* The users of the application's processes other than root, as a new list of decimal IDs. */
static const char **users_of(struct fsd_job *job)
{
	const char **users = NULL;
	struct stat st;

	FSD_EACH_STRING(process, fsd_processes_of(&job->application))
		if (!stat(process, &st) && st.st_uid)
			fsd_strv_add_sorted(&users, fsd_setup_text("%u", st.st_uid));
	return users;
}

/* The directories that the search skips, as an expression of find(1). */
static const char *skipped_directories(void)
{
	const char *expression = SKIPPED;

	FSD_EACH_PART(type, FSD_SHARED_FILE_SYSTEMS, " ")
		expression = fsd_setup_text("%s -o -fstype %s", expression, type);
	return expression;
}

/* Adds the databases of `user` on this machine's disks to `state`. Returns false if the search took too long. */
static bool search(struct fsd_job *job, const char *user, json_t *state)
{
	const char *command = fsd_setup_text(FIND, skipped_directories(), user);
	AUTO_STRV const char **words = fsd_strv_split(command, " ");
	AUTO_FREE char *text = NULL;
	char *path;
	int rv;

	/* It also fails if one of the places is missing. */
	rv = fsd_step_ask(&job->application, (struct fsd_call){.words = words}, &text);
	for (char *rest = text; rest && json_object_size(state) < FOUND_MAX;)
		if (strtoull(strsep(&rest, "\n"), &path, 10) % SMALLEST_PAGE_BYTES == 0)
			fsd_state_add(state, FSD_STATE_DATABASE, path, NULL, user);
	return rv != -ETIMEDOUT;
}

bool fsd_closed_databases_find(struct fsd_job *job)
{
	const char **of = job->plan.of, *path;
	json_auto_t *state = json_object();
	bool is_in_time = true;
	json_t *unused;

	if (job->stage != FSD_STAGE_PLANNED || of[FSD_PLAN_JOIN] || !of[FSD_PLAN_SERVICE] ||
	    fsd_directory_has_database(fsd_places_replicated(job)))
		return true;
	FSD_EACH_OWNED(user, users_of(job))
		is_in_time = is_in_time && search(job, user, state);
	if (!is_in_time || json_object_size(state) == FOUND_MAX)
		fsd_job_warn(
			job,
			fsd_setup_text(
				"the search for the application's databases %s, and was stopped.\n"
				"Look up their directory in the application's configuration",
				is_in_time ? "found too many" : "took too long"));
	json_object_foreach(state, path, unused)
	{
		if (fsd_plan_is_text(path))
			fsd_plan_add(&job->plan, FSD_PLAN_DATABASES, FSD_STRV(path));
	}
	return true;
}

/* See closed_databases.h. */
#include "setup/closed_databases.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include "scope.h"
#include "setup/directory.h"
#include "setup/places.h"
#include "setup/processes.h"
#include "supervise/state.h"
#include "supervise/step.h"

#define SKIPPED                                                                             \
	"-path /var/lib/dqlitefs -o -path /var/lib/docker -o -path /var/lib/containers -o " \
	"-name *.before-*"
/* With stdbuf, a search that is stopped has printed what it found. */
#define FIND                                                                                   \
	"stdbuf -oL find -H /var/lib /var/www /opt /srv -maxdepth 6 -type d ( %s ) -prune -o " \
	"-type f -size +0 -uid %s -printf %%s%%p\\n"
#define SMALLEST_PAGE_BYTES 512
#define FOUND_MAX 8 /* they only have to point to the right directory */

/* The users of the application's processes other than root, as a new array of decimal IDs. */
static json_t *users_of(struct fsd_job *job)
{
	json_t *users = json_array();
	struct stat st;

	for (const char *const *process = fsd_processes_of(&job->application); *process; process++)
		if (!stat(*process, &st) && st.st_uid)
			fsd_words_insert(users, fsd_setup_text("%u", st.st_uid));
	return users;
}

/* The directories that the search skips, as an expression of find(1). */
static const char *skipped_directories(void)
{
	json_auto_t *types = fsd_words_of(FSD_SHARED_FILE_SYSTEMS, " ");
	const char *expression = SKIPPED;

	for (size_t i = 0; i < json_array_size(types); i++)
		expression = fsd_setup_text("%s -o -fstype %s", expression, fsd_word(types, i));
	return expression;
}

/* Adds the databases of `user` on this machine's disks to `state`. Returns false if the search took too long. */
static bool search(struct fsd_job *job, const char *user, json_t *state)
{
	const char *command = fsd_setup_text(FIND, skipped_directories(), user);
	const struct fsd_call call = {.words = fsd_words_of(command, " ")};
	AUTO_FREE char *text = NULL;
	char *path;
	int rv;

	/* It also fails if one of the places is missing. */
	rv = fsd_step_ask(&job->application, call, &text);
	for (char *rest = text; rest && json_object_size(state) < FOUND_MAX;)
		if (strtoull(strsep(&rest, "\n"), &path, 10) % SMALLEST_PAGE_BYTES == 0)
			fsd_state_add(state, FSD_STATE_DATABASE, path, NULL, user);
	return rv != -ETIMEDOUT;
}

bool fsd_closed_databases_find(struct fsd_job *job)
{
	const char **of = job->plan.of, *path;
	json_auto_t *state = json_object();
	json_auto_t *users = NULL;
	bool is_in_time = true;
	json_t *unused;

	if (job->stage != FSD_STAGE_PLANNED || of[FSD_PLAN_JOIN] || !of[FSD_PLAN_SERVICE] ||
	    fsd_directory_has_database(fsd_places_lines(job)))
		return true;
	users = users_of(job);
	for (size_t i = 0; is_in_time && i < json_array_size(users); i++)
		is_in_time = search(job, fsd_word(users, i), state);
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
			of[FSD_PLAN_DATABASES] =
				fsd_places_join(of[FSD_PLAN_DATABASES], fsd_setup_text("%s", path));
	}
	return true;
}

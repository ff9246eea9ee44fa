/* See writable_commands.h. */
#include "setup/survey/writable_commands.h"

#include <libgen.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include "supervise/base/traits.h"

/* Can a user other than root change `path`? In a sticky directory, only the owner can replace a file. */
static bool is_open_to_others(const char *path)
{
	struct stat st;

	if (stat(path, &st))
		return false;
	if (S_ISDIR(st.st_mode) && (st.st_mode & S_ISVTX))
		return st.st_uid;
	return st.st_uid || (st.st_mode & S_IWOTH) || (st.st_gid && (st.st_mode & S_IWGRP));
}

/* `file` or the nearest of its directories that a user other than root can change; or NULL. */
static const char *open_part(const char *file)
{
	for (char *path = fsd_setup_text("%s", file); path[0] && path[1]; path = dirname(path))
		if (is_open_to_others(path))
			return path;
	return NULL;
}

/* As open_part(), also for the path that the links in `file` lead to. */
static const char *open_part_or_target(const char *file)
{
	const char *part = open_part(file);
	char target[PATH_MAX];

	return !part && realpath(file, target) ? open_part(target) : part;
}

/* Warns if another user can change the program that root runs for `key`. Only a shell command's first word is sure to be run. */
static void check_command(struct fsd_job *job, enum fsd_plan_key key)
{
	const char *command = fsd_job_sets(job, key) ? job->plan.of[key] : "";
	const char *program = fsd_setup_text("%.*s", (int)strcspn(command, " \t;|&"), command);
	const char *part = program[0] == '/' ? open_part_or_target(program) : NULL;

	if (part)
		fsd_job_warn(
			job,
			fsd_setup_text(
				"a user other than root can change %s, and root runs %s for --%s. Move that program to /usr/local/sbin.",
				part, program, fsd_plan_name(key)));
}

bool fsd_writable_commands_check(struct fsd_job *job)
{
	const json_t *traits = job->application.traits;
	const char *directory = fsd_trait(traits, FSD_TRAIT_DIRECTORY), *part = NULL;
	json_auto_t *files = json_array();

	FSD_EACH_KEY(key, FSD_KEY_COMMAND)
		check_command(job, key);
	if (!job->application.kind || !job->plan.of[FSD_PLAN_COMPOSE])
		return true;
	json_array_extend(files, json_object_get(traits, FSD_TRAIT_FILE));
	if (json_array_extend(files, json_object_get(traits, FSD_TRAIT_ENV_FILE)) && directory)
		json_array_append_new(files, json_sprintf("%s/.env", directory));
	json_array_append_new(files, json_string(job->plan.of[FSD_PLAN_COMPOSE]));
	for (size_t i = 0; !part && i < json_array_size(files); i++)
		part = open_part_or_target(json_string_value(json_array_get(files, i)));
	if (part)
		fsd_job_warn(
			job,
			fsd_setup_text(
				"a user other than root can change %s, and root runs the Compose project's files at a failover.\n"
				"Unless that user may be root, let only root write those files and the directories above them.",
				part));
	return true;
}

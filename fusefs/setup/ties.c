/* See ties.h. */
#include "setup/ties.h"

#include <libgen.h>
#include <string.h>
#include "node/json.h"
#include "scope.h"
#include "setup/directory.h"
#include "setup/places.h"
#include "supervise/step.h"
#include "supervise/unit_state.h"

/* These say nothing about the application that is in them, or has them. */
#define COMMON_NAMES "www html srv opt private data db sessions files uploads cache log"

const char *fsd_ties_directory_in(const struct fsd_job *job, const char *text)
{
	for (const char *const *path = fsd_places_replicated(job); *path; path++)
		for (const char *at = text; (at = strstr(at, *path)); at++)
			if ((at == text || strchr(" \t\n\"'=:/<>-!", at[-1])) &&
			    strchr(" \t\n\"':/;)", at[strlen(*path)]))
				return *path;
	return NULL;
}

const char *fsd_ties_directory_of(const struct fsd_job *job, const json_t *unit)
{
	json_auto_t *properties = fsd_words_of(FSD_TIES_PATH_PROPERTIES, ",");
	json_auto_t *states = fsd_unit_names(unit, "StateDirectory");
	const char *found = NULL;

	for (size_t i = 0; !found && i < json_array_size(properties); i++)
		found = fsd_ties_directory_in(job, fsd_text_at(unit, fsd_word(properties, i)));
	for (size_t i = 0; !found && i < json_array_size(states); i++)
		found = fsd_ties_directory_in(job,
					      fsd_setup_text("/var/lib/%s", fsd_word(states, i)));
	return found;
}

/* The nearest directory, from `path` upward, whose name is no common one. NULL if that belongs to the system. */
static const char *named_directory(const char *path)
{
	json_auto_t *common = fsd_words_of(COMMON_NAMES, " ");
	char *place = fsd_setup_text("%s", path);

	while (place[1] && fsd_words_have(common, strrchr(place, '/') + 1))
		place = dirname(place);
	return fsd_directory_is_of_system(place) ? NULL : place;
}

bool fsd_ties_is_named_alike(const struct fsd_job *job, const char *name)
{
	for (const char *const *path = fsd_places_replicated(job); *path; path++) {
		const char *named = named_directory(*path);
		const char *word = named ? strrchr(named, '/') + 1 : NULL;

		if (!word || !strcmp(word, "php")) /* all sites share PHP's sessions */
			continue;
		for (const char *at = name; (at = strstr(at, word)); at++)
			if ((at == name || strchr("-_@", at[-1])) &&
			    strchr("-_.@", at[strlen(word)]))
				return true;
	}
	return false;
}

/* `path` without a leading /usr, because dpkg may know /usr/lib as /lib, or the reverse. */
static const char *without_usr(const char *path)
{
	return strncmp(path, "/usr/", strlen("/usr/")) ? path : path + strlen("/usr");
}

/* The lines that dpkg-query prints, as a new array. It is empty without dpkg. */
static json_t *ask_dpkg(struct fsd_job *job, json_t *words)
{
	AUTO_FREE char *text = NULL;

	fsd_step_ask(&job->application, (struct fsd_call){.words = words}, &text);
	return fsd_words_of(text ? text : "", "\n");
}

static void add_files(struct fsd_job *job, const char *package, json_t *files)
{
	json_auto_t *lines =
		ask_dpkg(job, fsd_words("dpkg-query", "--listfiles", "--", package, NULL));

	fsd_words_and(files, lines);
}

void fsd_ties_add_package(struct fsd_job *job, const char *path, json_t *files)
{
	const char *bare = without_usr(path);
	json_auto_t *lines = NULL;

	if (path[0] != '/' || strpbrk(path, "*?[\\")) /* dpkg would take it for a pattern */
		return;
	lines = ask_dpkg(job, fsd_words("dpkg-query", "--search", bare,
					fsd_setup_text("/usr%s", bare), NULL));
	for (size_t i = 0; i < json_array_size(lines); i++) { /* "A, B: PATH" */
		char *line = fsd_setup_text("%s", fsd_word(lines, i)), *end = strstr(line, ": /");
		json_auto_t *packages = NULL;

		if (!end || line[strcspn(line, " ,:")] == ' ') /* a line about a diversion */
			continue;
		*end = '\0';
		packages = fsd_words_of(line, ", ");
		for (size_t k = 0; k < json_array_size(packages); k++)
			add_files(job, fsd_word(packages, k), files);
	}
}

/* Appends the files of the directory's package. A package's script may have made the directory, and then only its name tells. */
static void add_directory(struct fsd_job *job, const char *path, json_t *files)
{
	const size_t before = json_array_size(files);
	const char *named = named_directory(path);

	for (const char *place = named; place && json_array_size(files) == before;
	     place = named_directory(dirname(fsd_setup_text("%s", place))))
		fsd_ties_add_package(job, place, files);
	if (named && json_array_size(files) == before &&
	    !strcmp(dirname(fsd_setup_text("%s", named)), "/var/lib"))
		add_files(job, strrchr(named, '/') + 1, files);
}

json_t *fsd_ties_files_of_directories(struct fsd_job *job)
{
	static const char *directories = "";
	static json_t *files;

	if (files && !strcmp(directories, fsd_places_lines(job)))
		return files;
	json_decref(files);
	files = json_array();
	directories = fsd_places_lines(job);
	for (const char *const *path = fsd_places_replicated(job); *path; path++)
		add_directory(job, *path, files);
	return files;
}

bool fsd_ties_has_file(const json_t *files, const char *path)
{
	const char *bare = without_usr(path);

	return path[0] && (fsd_words_have(files, bare) ||
			   fsd_words_have(files, fsd_setup_text("/usr%s", bare)));
}

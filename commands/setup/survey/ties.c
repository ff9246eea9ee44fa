/* See ties.h. */
#include "setup/survey/ties.h"

#include <libgen.h>
#include <string.h>
#include "base/json.h"
#include "scope.h"
#include "setup/data/directory.h"
#include "setup/data/places.h"
#include "supervise/base/packages.h"
#include "supervise/systemd/unit_state.h"

/* These say nothing about the application that is in them, or has them. */
#define COMMON_NAMES "www html srv opt private data db sessions files uploads cache log"

const char *fsd_ties_directory_in(const struct fsd_job *job, const char *text)
{
	FSD_EACH_STRING(path, fsd_places_replicated(job))
		for (const char *at = text; (at = strstr(at, path)); at++)
			if ((at == text || strchr(" \t\n\"'=:/<>-!", at[-1])) &&
			    strchr(" \t\n\"':/;)", at[strlen(path)]))
				return path;
	return NULL;
}

const char *fsd_ties_directory_of(const struct fsd_job *job, const json_t *unit)
{
	const char *found = NULL;

	FSD_EACH_PART(property, FSD_TIES_PATH_PROPERTIES, ",")
		found = found ? found : fsd_ties_directory_in(job, fsd_text_at(unit, property));
	FSD_EACH_OWNED(name, fsd_unit_names(unit, "StateDirectory"))
		found = found ? found
			      : fsd_ties_directory_in(job, fsd_setup_text("/var/lib/%s", name));
	return found;
}

/* The nearest directory, from `path` upward, whose name is no common one. NULL if that belongs to the system. */
static const char *named_directory(const char *path)
{
	AUTO_STRV const char **common = fsd_strv_split(COMMON_NAMES, " ");
	char *place = fsd_setup_text("%s", path);

	while (place[1] && fsd_strv_contains(common, strrchr(place, '/') + 1))
		place = dirname(place);
	return fsd_directory_is_of_system(place) ? NULL : place;
}

bool fsd_ties_is_named_alike(const struct fsd_job *job, const char *name)
{
	FSD_EACH_STRING(path, fsd_places_replicated(job)) {
		const char *named = named_directory(path);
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

/* `path` without a leading /usr, because a package may know /usr/lib as /lib, or the reverse. */
static const char *without_usr(const char *path)
{
	return strncmp(path, "/usr/", strlen("/usr/")) ? path : path + strlen("/usr");
}

void fsd_ties_add_package(struct fsd_job *job, const char *path, const char ***files)
{
	AUTO_STRV const char **groups = NULL;

	if (!strpbrk(path, "*?[\\"))
		fsd_packages_owners(&job->application, path, true, &groups);
	FSD_EACH_STRING(group, groups)
		FSD_EACH_PART(package, group, ", ")
			fsd_packages_files(&job->application, package, files);
}

/* Appends the files of the directory's package. A package's script may have made the directory, and then only its name tells. */
static void add_directory(struct fsd_job *job, const char *path, const char ***files)
{
	const size_t before = fsd_strv_length(*files);
	const char *named = named_directory(path);

	for (const char *place = named; place && fsd_strv_length(*files) == before;
	     place = named_directory(dirname(fsd_setup_text("%s", place))))
		fsd_ties_add_package(job, place, files);
	if (named && fsd_strv_length(*files) == before &&
	    !strcmp(dirname(fsd_setup_text("%s", named)), "/var/lib"))
		fsd_packages_files(&job->application, strrchr(named, '/') + 1, files);
}

const char *const *fsd_ties_files_of_directories(struct fsd_job *job)
{
	static const char *const *directories;
	static const char **files;

	if (fsd_strv_equal(directories, fsd_places_replicated(job)))
		return files;
	fsd_strv_clear(&files);
	directories = fsd_places_replicated(job);
	FSD_EACH_STRING(path, fsd_places_replicated(job))
		add_directory(job, path, &files);
	return files;
}

bool fsd_ties_has_file(const char *const *files, const char *path)
{
	const char *bare = without_usr(path);

	return path[0] && (fsd_strv_contains(files, bare) ||
			   fsd_strv_contains(files, fsd_setup_text("/usr%s", bare)));
}

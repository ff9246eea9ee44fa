/* What ties a unit or a cron file to the replicated directories: a path in its settings, its name, or its package. [main thread] */
#ifndef COMMANDS_SETUP_SURVEY_TIES_H
#define COMMANDS_SETUP_SURVEY_TIES_H

#include "setup/base/job.h"

#define FSD_TIES_PATH_PROPERTIES \
	"ExecStartPre,ExecStart,WorkingDirectory,ReadWritePaths,BindPaths,Environment,Listen,Paths"
/* The properties that fsd_ties_directory_of() reads. */
#define FSD_TIES_PROPERTIES "StateDirectory," FSD_TIES_PATH_PROPERTIES

/* The replicated directory that a text or a unit's properties name, or NULL. */
const char *fsd_ties_directory_in(const struct fsd_job *job, const char *text);
const char *fsd_ties_directory_of(const struct fsd_job *job, const json_t *unit);

/* Is a unit or a file named after a directory, as wiki-php.service after /var/lib/wiki/data or /srv/www/wiki? */
bool fsd_ties_is_named_alike(const struct fsd_job *job, const char *name);

/* Appends to `files` those of the packages that have `path`. */
void fsd_ties_add_package(struct fsd_job *job, const char *path, const char ***files);

/* The files of the packages that have the directories, borrowed. A directory that no package has counts as part of its parent,
 * unless that holds many applications, as /var/www/html does. */
const char *const *fsd_ties_files_of_directories(struct fsd_job *job);

/* Is `path` among the `files` of packages, as fsd_ties_add_package() lists them? */
bool fsd_ties_has_file(const char *const *files, const char *path);

#endif

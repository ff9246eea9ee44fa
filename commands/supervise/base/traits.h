/* How a workload of containers runs. Setup surveys that on the first machine, and gives it to `run` on every machine.
 *
 * Traits are an object that maps these names, which are also options of `run`, to arrays of strings. [any thread]
 */
#ifndef COMMANDS_SUPERVISE_BASE_TRAITS_H
#define COMMANDS_SUPERVISE_BASE_TRAITS_H

#include <jansson.h>
#include <limits.h>

#define FSD_TRAIT_NAME "project-name"
#define FSD_TRAIT_DIRECTORY "project-dir"
#define FSD_TRAIT_FILE "project-file"
#define FSD_TRAIT_ENV_FILE "project-env-file"
#define FSD_TRAIT_PROFILE "project-profile"
#define FSD_TRAIT_SERVICE "project-service" /* NAME, or NAME=COUNT */
#define FSD_TRAIT_BIND "bind"		    /* binds.h */

struct fsd_bind {
	char service[NAME_MAX + 1]; /* empty: every container */
	char source[PATH_MAX], target[PATH_MAX];
};

/* Parses a value of FSD_TRAIT_BIND. False also for "none", which turns the check off. */
bool fsd_bind_parse(const char *text, struct fsd_bind *out);

/* The last value, borrowed; NULL if there is none. */
const char *fsd_trait(const json_t *traits, const char *name);

/* Replaces the values of a trait, without a check. */
void fsd_trait_set(json_t *traits, const char *name, const char *const *values);

/* Appends a value to `*traits`, which may be NULL at first. Returns NULL, or a static text that says what to give instead. */
const char *fsd_trait_add(json_t **traits, const char *name, const char *value);

#endif

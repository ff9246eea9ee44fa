/* What the files of the kind `compose` share.
 *
 *   compose.c          finds, starts and stops a project
 *   compose_labels.c   reads the containers' labels: which belong to the project, and how Compose was called
 *   compose_call.c     calls Compose, and reads what the project's files define
 *   compose_volumes.c  gives the files' named volumes their names, paths and labels
 *   compose_pull.c     keeps a failover from pulling an image
 *   compose_survey.c   for setup: notes how the project runs, and checks that a machine could run it so
 *   compose_proof.c    for a standby: checks what else a start needs, and takes the fingerprint
 *
 * `how` says how to call Compose, in the form of a workload's `traits`. `services` is the object of that name in Compose's
 * configuration. The workload's memory has "is_version_1", and the "directory" and perhaps the "file" that the operator has
 * named. A returned json_t or list is new. An int is 0, or -errno with a line in the workload's `error`. [main thread]
 */
#ifndef COMMANDS_SUPERVISE_CONTAINERS_COMPOSE_H
#define COMMANDS_SUPERVISE_CONTAINERS_COMPOSE_H

#include "supervise/base/step.h"
#include "supervise/containers/engine.h"

/* The project's containers, and those of a second project that the same files have made on the mount. Those must stop too. */
fsd_engine_lister fsd_compose_list;

/* The containers of the last look that have the project's name, as a new array. */
json_t *fsd_compose_own(const struct fsd_workload *w);

/* The sorted names of the services of `containers`. */
const char **fsd_compose_names(const json_t *containers);

/* How many of `containers` belong to the service? */
size_t fsd_compose_count(const json_t *containers, const char *service);

/* Sets the name, directory and files in `how` to those of the newest of `containers`. False: a file is gone, and was not set. */
bool fsd_compose_read_labels(const struct fsd_workload *w, const json_t *containers, json_t *how);

/* How to call Compose. The labels of `containers` count first, then the traits, and then what the operator has named. */
json_t *fsd_compose_how(struct fsd_workload *w, const json_t *containers);

/* The name of the file that Compose finds by itself in `directory`, or NULL. */
const char *fsd_compose_default_file(const char *directory);

/* The command line of Compose with these `arguments`, as a new list. */
const char **fsd_compose_words(const struct fsd_workload *w, const json_t *how,
			       const char *const *arguments);
/* These run Compose with `arguments`: to change something, as fsd_step_run(); or to ask, as fsd_step_ask(). */
int fsd_compose_run(struct fsd_workload *w, const json_t *how, const char *const *arguments,
		    uint64_t limit_ms);
int fsd_compose_ask(struct fsd_workload *w, const json_t *how, const char *const *arguments,
		    char **out);
/* Set `*config` to what `compose config` prints for the services `names`, or for all if that is NULL; and `*services` to that part of it. */
int fsd_compose_config(struct fsd_workload *w, const json_t *how, const char *const *names,
		       json_t **config);
int fsd_compose_read(struct fsd_workload *w, const json_t *how, const char *const *names,
		     json_t **services);

/* Gives each service of `config` the key FSD_COMPOSE_VOLUMES. That has the project's volumes as volumes.h reads them, with "labels". */
#define FSD_COMPOSE_VOLUMES "x-volumes"
int fsd_compose_add_volumes(struct fsd_workload *w, const json_t *how, json_t *config);

/* Has the service no profile, or one of `how`? */
bool fsd_compose_is_enabled(const json_t *how, const json_t *service);

/* The service's count in FSD_TRAIT_SERVICE, or -1 if it has none. */
long fsd_compose_scale(const json_t *how, const char *name);

/* The sorted names in FSD_TRAIT_SERVICE, without those of count 0. */
const char **fsd_compose_noted(const json_t *how);

/* Does one of the services `names` depend on `name`? */
bool fsd_compose_is_needed(const json_t *services, const char *const *names, const char *name);

/* The sorted names of the enabled services, without those of count 0 that no other one needs. */
const char **fsd_compose_wanted(const json_t *how, json_t *services);

/* The services as containers, as far as binds.h and state.h read them. It leaves out those that borrow the volumes of others. */
json_t *fsd_compose_as_containers(const json_t *how, json_t *services);

/* As fsd_binds_of(), for the containers that the files would make. */
json_t *fsd_compose_binds(const struct fsd_workload *w, const json_t *how, json_t *services);

/* The shell command that removes `containers`, and keeps their volumes. Returns `out`. */
const char *fsd_compose_removal(const struct fsd_workload *w, const json_t *containers,
				char out[FSD_STRV_LINE_SIZE]);

/* Checks the binds of the containers that the files would make; or of those that exist. */
int fsd_compose_check_files(struct fsd_workload *w, const json_t *how, json_t *services);
int fsd_compose_check_containers(struct fsd_workload *w, const json_t *containers);

/* Would a start of `run` take the application over from another machine? Also true if the node does not tell. */
bool fsd_compose_is_failover(const struct fsd_workload *w);

/* Does `up` accept --pull=never? Compose 1 and podman-compose have no such option. */
bool fsd_compose_can_forbid_pull(struct fsd_workload *w);

/* For a Compose without that option: fails if the creation of the services `names` would pull an image. NULL names all wanted ones.
 * `replaces`: the services that have containers are created too. */
int fsd_compose_refuse_pull(struct fsd_workload *w, const json_t *how, const char *const *names,
			    bool replaces);

/* Fails if the service's "pull_policy" would make this Compose pull an image that the machine has. */
int fsd_compose_check_policy(struct fsd_workload *w, const json_t *service);

/* Sets the workload's traits to how the project runs here, and checks its binds. See fsd_workload_survey(). */
int fsd_compose_survey(struct fsd_workload *w);
/* Would the project start here as the traits say? See fsd_workload_check(). */
int fsd_compose_check(struct fsd_workload *w);

#endif

/* The unit or the container that a process belongs to. Texts last as long as the process. Nothing here prints. [main thread] */
#ifndef COMMANDS_SETUP_BASE_MANAGER_H
#define COMMANDS_SETUP_BASE_MANAGER_H

#include <sys/types.h>

struct fsd_manager {
	pid_t pid;
	const char *unit;      /* the system service whose control group has the process, or NULL */
	const char *container; /* its full ID, or NULL */
	const char *engine;    /* of the container: "docker" or "podman" */
	bool has_terminal;
};

struct fsd_manager fsd_manager_of(pid_t pid);

/* Asks the engine for the container's name. NULL if there is no container, or root's engine does not know it. */
const char *fsd_manager_container_name(const struct fsd_manager *manager);

/* Is the process a program such as `docker run`, whose containers lie outside of its own control group? */
bool fsd_manager_is_engine_client(pid_t pid);

/* Is the process, or one of its ancestors, in one of these units? */
bool fsd_manager_descends_from(pid_t pid, const char *const *units);

#endif

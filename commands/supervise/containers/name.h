/* The name of a container, which is an element of what the engine's `inspect` prints. */
#ifndef COMMANDS_SUPERVISE_CONTAINERS_NAME_H
#define COMMANDS_SUPERVISE_CONTAINERS_NAME_H

#include "base/json.h"

/* The container's name, without the slash that Docker puts first. */
static inline const char *fsd_engine_name(const json_t *container)
{
	const char *name = fsd_text_at(container, "Name");

	return name + (name[0] == '/');
}

#endif

/* Reads the YAML in which `compose config` prints a project. Compose 1 cannot print JSON. [any thread] */
#ifndef COMMANDS_SUPERVISE_CONTAINERS_YAML_H
#define COMMANDS_SUPERVISE_CONTAINERS_YAML_H

#include <jansson.h>

/* Returns the first document as a new value, with aliases and merge keys expanded. Every scalar but null becomes a string, with
 * Compose's "$$" as "$". After an error it returns NULL, and `*why` is a static text that quotes nothing. */
json_t *fsd_yaml_read(const char *text, const char **why);

#endif

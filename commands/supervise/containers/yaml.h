/* Reads the block style in which `compose config` prints a project. Compose 1 cannot print JSON. It is no reader for YAML that
 * people write. [any thread] */
#ifndef COMMANDS_SUPERVISE_CONTAINERS_YAML_H
#define COMMANDS_SUPERVISE_CONTAINERS_YAML_H

#include <jansson.h>

/* Returns a new object or array. Every scalar becomes a string, with Compose's "$$" as "$". It becomes null if it is missing, has
 * several paragraphs, or has escapes that JSON lacks. Changes `text`. */
json_t *fsd_yaml_read(char *text);

#endif

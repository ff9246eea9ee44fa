/* The files that the mount hides. The status names them until they are gone, as after an import. */
#ifndef FUSEFS_DAEMON_HIDDEN_H
#define FUSEFS_DAEMON_HIDDEN_H

#include <jansson.h>

/* Looks into the directory beneath the mount, and keeps looking while that has files. `fd` stays the caller's. [main thread] */
void fsd_hidden_start(int fd);
void fsd_hidden_stop(void);

/* The status' "beneath" as a new value: {"names": TEXT, "database": PATH or null}, or null without files. [any thread] */
json_t *fsd_hidden_json(void);

#endif

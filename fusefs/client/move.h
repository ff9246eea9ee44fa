/* The command line's side of a planned move: daemon/app/move.h. */
#ifndef FUSEFS_CLIENT_MOVE_H
#define FUSEFS_CLIENT_MOVE_H

#include <jansson.h>

/* As fsd_client_call(), for the requests "transfer" and "drain". It repeats the request while the application stops, which only
 * the application's own stop timeout limits. */
json_t *fsd_client_move(const char *data, json_t *request);

#endif

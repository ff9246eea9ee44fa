/* The command line's side of a planned move: daemon/app/move.h. */
#ifndef COMMANDS_CLIENT_MOVE_H
#define COMMANDS_CLIENT_MOVE_H

#include <jansson.h>

struct fsd_query;

/* What a command says during the steps of daemon/leaving.h. */
#define FSD_AWAITS_BALANCER "waiting for the load balancer to notice that /readyz fails"
#define FSD_AWAITS_RUN "waiting for 'dqlitefs run' to stop the application"

/* As fsd_client_call(), for the requests "transfer" and "drain". It repeats the request while the application stops, which only
 * the application's own stop timeout limits. */
json_t *fsd_client_move(const char *data, json_t *request);

/* Has node `leader` call its --claim command now, and waits for the outcome. `to` is the node of the planned move, or NULL.
 * Returns the last reply of fsd_move_try_claim(), which is JSON's null if the leader is silent, or NULL after an error message. */
json_t *fsd_client_try_claim(struct fsd_query *q, const char *leader, const char *to);

#endif

/* What a node's status comes to, for programs: the exit codes of `status --check`. */
#ifndef FUSEFS_HEALTH_H
#define FUSEFS_HEALTH_H

#include "cli/cli.h"
#include "node/values.h"

enum fsd_health {
	FSD_HEALTHY = 0,
	/* 1 and 2 are those of every command: no answer, not understood */
	FSD_NO_LEADER = 3,
	FSD_NOT_READY = 4,
	FSD_REMOVED = 5,
	FSD_DAMAGED = 6,
	FSD_BEHIND = 7,
	FSD_EXPIRES = 8,
	FSD_CANNOT_OPEN = 9,
	FSD_STUCK = 10,
	FSD_AT_RISK = 11,
};

/* The worst of what the daemon's answer to "status" says, and one line of it for people. */
enum fsd_health fsd_health_of(json_t *status, char line[FSD_SHOWN_SIZE]);
/* Judges the daemon's answer to "quorum" (daemon/control.c): FSD_HEALTHY, or FSD_AT_RISK if the next failure would stop
 * writes. `line` gets the counts and the causes, for people. */
enum fsd_health fsd_health_of_quorum(json_t *quorum, char line[FSD_SHOWN_SIZE]);
/* From the same answer: would the end of a rotation split the cluster? Then `line` gets the cause and the remedy. */
bool fsd_secrets_conflict(json_t *quorum, char line[FSD_SHOWN_SIZE]);
/* The entry of a database, or NULL. `name` may hold any byte. */
json_t *fsd_status_database(json_t *status, const char *name);

/* What is wrong with the certificates in the status' "tls", which may be null; NULL if nothing is. */
const char *fsd_status_tls_warning(json_t *tls);

#endif

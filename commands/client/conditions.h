/* Filters and prints the conditions (conditions/conditions.h) for the commands. All entries are borrowed from the status. */
#ifndef COMMANDS_CLIENT_CONDITIONS_H
#define COMMANDS_CLIENT_CONDITIONS_H

#include "base/parse.h"
#include "client/cli.h"
#include "conditions/inquiry.h"

/* The list of any status, worst first. It judges a status that has none. NULL for NULL. */
json_t *fsd_conditions_of(json_t *status, const char *mountpoint);

/* The first entry of a judged status that fails `check` but no narrower one, or NULL. */
json_t *fsd_conditions_failure(const json_t *status, enum fsd_check check);

/* The entry of a judged status that best explains why a failover would fail, or NULL. */
json_t *fsd_conditions_blocker(const json_t *status);

/* The entry of a status' "conditions" that a single line should name, borrowed; or NULL if there is none. */
json_t *fsd_conditions_worst(const json_t *list);

/* The entry's message for people. "on ADDRESS: " precedes another node's own condition. Returns `line`. */
const char *fsd_condition_message(const json_t *status, const json_t *entry,
				  char line[FSD_SHOWN_SIZE]);

/* The entry's message for people, a colon, and the remedy. Returns `line`. */
const char *fsd_condition_line(const json_t *status, const json_t *entry,
			       char line[FSD_SHOWN_SIZE]);

/* The time since that Unix time, for people: "35 min". Returns `out`. */
const char *fsd_age_text(uint64_t since, char out[FSD_QUANTITY_SIZE]);

/* Prints an entry on stdout in a few lines, with its age and its command. */
void fsd_condition_print(const json_t *status, json_t *entry);

#endif

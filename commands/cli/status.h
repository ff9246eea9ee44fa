/* The parts of `dqlitefs status` for one directory. */
#ifndef COMMANDS_CLI_STATUS_H
#define COMMANDS_CLI_STATUS_H

#include "client/client.h"
#include "client/conditions.h"

/* Prints a judged status for people. */
void fsd_status_print(json_t *status, const char *mountpoint);

/* The node's judged status, which is partial if the node hangs. NULL after an error message. */
json_t *fsd_status_ask(struct fsd_query *q, bool is_brief);

/* As fsd_status_ask(), for a check: with the voters' present answers, and after a few seconds' wait for what may pass by itself. */
json_t *fsd_status_settle(struct fsd_query *q, enum fsd_check check);

/* Prints a check's `line`, or with `as_json` adds "check" to `status` and prints that. False: stdout has failed. */
bool fsd_status_print_check(json_t *status, int code, const char *line, bool as_json);

/* Runs a check other than the strict one, prints its result, and returns its exit code. */
int fsd_status_check(struct fsd_query *q, enum fsd_check check, bool as_json);

/* The exit codes of the strict check, as for a Nagios plugin. */
enum fsd_strict { FSD_STRICT_OK, FSD_STRICT_WARNING, FSD_STRICT_CRITICAL, FSD_STRICT_UNKNOWN };

/* Prints exactly one line or object, whatever fails. If the node does not answer in time, it also ends the process. */
enum fsd_strict fsd_status_check_strictly(const char *mountpoint, bool as_json);

/* Prints the strict check's result for the cause that fsd_complain() has just named. Returns `code`. */
enum fsd_strict fsd_status_fail_strictly(enum fsd_strict code, bool as_json);

#endif

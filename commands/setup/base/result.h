/* The object that `setup --json` prints: docs/reference/formats.md. Setup reads it from the other machines too (remote_setup.h), so its
 * keys and codes never change. The process collects one such object while it works. [main thread]
 */
#ifndef COMMANDS_SETUP_BASE_RESULT_H
#define COMMANDS_SETUP_BASE_RESULT_H

#include <jansson.h>

/* The values of "reason" that a caller can act on. Any other failure is "failed". */
#define FSD_REASON_BUSY "busy"
#define FSD_REASON_HEALTH "health"
#define FSD_REASON_IN_USE "in-use"
#define FSD_REASON_INTERRUPTED "interrupted"
#define FSD_REASON_NOT_SET_UP "not-set-up"
#define FSD_REASON_OTHER_CLUSTER "other-cluster"

/* The object so far, as a borrowed reference. */
json_t *fsd_result(void);

/* Sets a key, and steals the reference. */
void fsd_result_set(const char *key, json_t *value);

/* Appends a text to the array under `key`. */
void fsd_result_add(const char *key, const char *text);

/* Notes the reason that the object names if the command fails. NULL withdraws it. */
void fsd_result_blame(const char *reason);

/* From now on, only fsd_result_print() reaches standard output. Returns 0 or -errno. */
int fsd_result_take_stdout(void);

/* Completes the object with the exit code, and prints it. Returns 0 or -errno. */
int fsd_result_print(int code);

#endif

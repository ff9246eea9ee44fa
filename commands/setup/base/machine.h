/* The programs that setup calls: dqlitefs itself, and systemctl. A program ends with setup, and reads no input.
 * One that cannot start, or is killed by a signal or at its time limit, has failed, and a line on stderr says so. */
#ifndef COMMANDS_SETUP_BASE_MACHINE_H
#define COMMANDS_SETUP_BASE_MACHINE_H

#include <jansson.h>
#include <sys/types.h>
#include "base/strv.h"

enum fsd_machine_output {
	FSD_OUTPUT_SHOWN,      /* its errors as they come, and its output as a detail */
	FSD_OUTPUT_ON_FAILURE, /* on stderr */
	FSD_OUTPUT_DROPPED,
};

/* Runs `words`, which end with NULL. "dqlitefs" is this very program. Returns whether it has exited with 0. */
bool fsd_machine_run(enum fsd_machine_output output, const char *const *words);

/* As fsd_machine_run(), for a question, which may take 30 s. `*output` gets the program's output and errors, which last as long as the process. */
bool fsd_machine_capture(const char *const *words, const char **output);
/* The same for a command that may take five minutes. Returns its exit code, or -1 if it has not ended by itself. */
int fsd_machine_exit_code(const char *const *words, const char **output);

/* As fsd_machine_run(), but `*output` gets its output, its errors go to stderr, and an interrupt (interrupt.h) sends it SIGTERM. */
bool fsd_machine_run_interruptibly(const char *const *words, const char **output);

/* As fsd_machine_capture(), but returns the output and errors; "" if the program has failed. */
const char *fsd_machine_ask(const char *const *words);

bool fsd_machine_has_systemd(void);

/* Asks systemd for the unit's `properties`, which have commas between. Returns a new object of strings, or NULL. */
json_t *fsd_machine_unit(const char *unit, const char *properties);
/* Asks systemd for one property of the unit; "" if it has none. The text lasts as long as the process. */
const char *fsd_machine_unit_property(const char *unit, const char *property);

bool fsd_machine_unit_exists(const char *unit);
bool fsd_machine_unit_is_on(const char *unit);	/* enabled and active */
bool fsd_machine_unit_is_off(const char *unit); /* neither, nor about to restart */
/* Is its start under way, or queued behind other units, as during a boot? */
bool fsd_machine_unit_is_starting(const char *unit);

/* The unit's main process, or 0. */
pid_t fsd_machine_unit_pid(const char *unit);

/* Enables and starts the unit, or restarts it. Returns false after its last lines of the journal. */
bool fsd_machine_unit_turn_on(const char *unit, bool restarts);
/* The same without enabling it. */
bool fsd_machine_unit_start(const char *unit, bool restarts);
/* Disables and stops it. Returns false after an error message. */
bool fsd_machine_unit_turn_off(const char *unit);

/* Stops it, and clears its failed state. Returns false after an error message. */
bool fsd_machine_unit_stop(const char *unit);

/* Lets systemd see what has been enabled and disabled, if anything. */
void fsd_machine_reload(void);

/* Prints the last lines of the unit's journal on stderr. */
void fsd_machine_show_journal(const char *unit);

/* Makes the changes to units survive a power cut; systemctl does not sync them. */
void fsd_machine_sync(void);

#endif

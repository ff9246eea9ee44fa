/* The warnings of all machines. Each is printed once, with the names of the machines that it concerns. [main thread] */
#ifndef COMMANDS_SETUP_BASE_WARNINGS_H
#define COMMANDS_SETUP_BASE_WARNINGS_H

/* Adds a warning about `machine`, or with NULL about this one, unless it is there. Both texts are copied. */
void fsd_warnings_add(const char *machine, const char *text);

/* Prints the warnings that are new since the last call, and adds them to the result. With `repeats`, it prints the earlier
 * ones too. */
void fsd_warnings_print(bool repeats);

#endif

/* Common to the subcommands. Exit codes: 0 done, 1 failed, 2 not understood. */
#ifndef FUSEFS_CLI_H
#define FUSEFS_CLI_H

#include <getopt.h>
#include <limits.h>
#include <stdbool.h>
#include <stdint.h>
#include "base/escape.h"
#include "walrepl.h"

#define FSD_EXIT_FAILED 1
#define FSD_EXIT_USAGE 2
#define FSD_EXIT_NEEDS_RESTART 3 /* of `reload` */
#define FSD_EXIT_NOT_REFUSED 4	 /* of `reload`: it has begun, and no success is known */

/* One line on stderr: "dqlitefs: ...". It is escaped as a whole: names are put into it as they are. */
void fsd_complain(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* The text of the last such line. It lasts until the next one. */
const char *fsd_last_complaint(void);

/* What is complained of from now on is said there: "FILE:LINE", which the caller keeps; NULL: on the command line. */
void fsd_complain_of(const char *where);
/* The same for a mount point, by the name that its operator knows. */
void fsd_complain_of_mount(const char *mountpoint);

/* The only argument that is not an option; NULL after a complaint. `what` is its name. */
const char *fsd_only_argument(int argc, char **argv, const char *what);

/* The only two that are no options. False after a complaint. `what` names them. */
bool fsd_two_arguments(int argc, char **argv, const char *what, const char *out[2]);

/* A name or a text of others, for people (escape.h): returns `out`. */
#define FSD_SHOWN_SIZE FSD_ESCAPED_SIZE(WREP_DAMAGE_SIZE)
const char *fsd_shown(const char *bytes, char out[FSD_SHOWN_SIZE]);

/* A number of voters that makes sense: 3, 5 or 7. 0: it is none. */
unsigned fsd_parse_voters(const char *text);

#endif

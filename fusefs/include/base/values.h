/* How values appear in the output of commands, in the control protocol and in the daemon log. */
#ifndef FUSEFS_BASE_VALUES_H
#define FUSEFS_BASE_VALUES_H

#include <inttypes.h>
#include <jansson.h>
#include "walrepl.h"

/* ---- JSON --------------------------------------------------------------------------------------- */

/* Bytes that need not be UTF-8, and numbers of 64 bits, go into JSON and come out of it again.
 *
 * A string is what FSD_FOR_JSON makes of the bytes (escape.h). A number above 2^63 - 1, which JSON libraries
 * cannot hold, becomes a string of its decimal digits; only damage and hostile peers make such.
 */

json_t *fsd_bytes_json(const char *bytes);
json_t *fsd_number_json(uint64_t number);
json_t *fsd_hex_json(int digits, uint64_t number);

/* The bytes of a string, to be freed; NULL when it is none, or out of memory. */
char *fsd_bytes_of(const json_t *string);
/* The value of a number, or of a string of digits; 0 for anything else. */
uint64_t fsd_number_of(const json_t *number);

/* ---- roles -------------------------------------------------------------------------------------- */

/* The words that the command line and the log have for what raftlog says. */

const char *fsd_role_word(enum rlog_role role);		      /* follower, candidate, leader */
const char *fsd_member_role_word(enum rlog_member_role role); /* voter, standby, spare */

#endif

/* Puts the name of a member's machine beside its address: "10.0.0.3:7000 (m3)".
 *
 * The names come from "members" in the status (daemon/machine_names.h), which may be NULL. A name that the
 * address already shows is left out. Texts stay as the status has them (FSD_FOR_JSON). [any thread]
 */
#ifndef FUSEFS_CONDITIONS_LABELS_H
#define FUSEFS_CONDITIONS_LABELS_H

#include <jansson.h>

/* The name of the machine of the member at `address`, borrowed; or NULL. */
json_t *fsd_label_name(const json_t *status, const char *address);

/* Is `name` the host of `address`, or the first labels of that host? */
bool fsd_label_is_in_address(const char *name, const char *address);

/* A new string: `text`, with the name after each word that is a member's address. Not for a text with a command. NULL without
 * memory. */
json_t *fsd_label_addresses(const json_t *status, const char *text);

#endif

/* Members as people name them: on the command line, and in what the commands print. `status` is a daemon's answer to "status". */
#ifndef COMMANDS_CLIENT_MEMBERS_H
#define COMMANDS_CLIENT_MEMBERS_H

#include <jansson.h>
#include "base/log.h"
#include "client/cli.h"

/* The member that `text` names, borrowed from `status`. The first of these forms that fits any member decides:
 *
 *   1. a node ID, or an address with its port
 *   2. the machine's name, as `status` shows it
 *   3. the machine's host name, with or without its domain, or the host of the address
 *   4. any other name or IP address that resolves to the host of the address; this may wait for a name server
 *
 * Forms 2 and 3 ignore case, and may have a "USER@" before them and a ":PORT" after them. If no member or several members fit,
 * returns NULL, and `error` gets an unescaped message that lists the choices. */
json_t *fsd_members_find(const json_t *status, const char *text, char error[FSD_ERRMSG_SIZE]);

/* "ADDRESS (NAME)", or only the address, for an `entry` with the key "address"; "-" for any other. Returns `out`. The text is
 * unescaped, as fsd_complain() takes it. */
const char *fsd_members_label(const json_t *status, const json_t *entry, char out[FSD_SHOWN_SIZE]);

/* The result of fsd_members_label(), unescaped and escaped for people. Both last until the end of the block. */
#define FSD_MEMBER_LABEL(status, entry) fsd_members_label(status, entry, (char[FSD_SHOWN_SIZE]){0})
#define FSD_MEMBER_SHOWN(status, entry) \
	fsd_shown(FSD_MEMBER_LABEL(status, entry), (char[FSD_SHOWN_SIZE]){0})

/* For a request to the daemon that serves `data`: the ID or address of the member that `text` names, as a new string. `*status`
 * gets that daemon's status or NULL, which the caller releases. Returns NULL after an error message. */
json_t *fsd_members_ask(const char *data, const char *text, json_t **status);

#endif

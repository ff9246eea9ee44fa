/* Tells whether a replaced package that is not the application's own may have migrated the data: base/outdated.h.
 *
 * The functions need root, and wait for the node and its databases. [main thread]
 */
#ifndef COMMANDS_SUPERVISE_RUN_SCHEMAS_H
#define COMMANDS_SUPERVISE_RUN_SCHEMAS_H

#include "client/client.h"

/* Hashes the distinct schemas of the node's databases. Where a schema cannot be read, as with encryption, the whole content counts.
 * False: the node does not list its databases. */
bool fsd_schemas_hash(struct fsd_query *q, uint32_t *out);

/* Writes an installed minor part of `list` that bans this machine to `out`, or "". `runs`: this machine's `run` has an instance, which
 * a leader notes in the list. Schemas count as changed until all are hashed. False: the node or rpm does not answer. */
bool fsd_schemas_find_ban(const char *mountpoint, const char *list, bool runs, char *out,
			  size_t size);

#endif

/* Reads what each member's `run` has observed of its application. supervise/run/uses.h describes those facts. [any thread] */
#ifndef FUSEFS_CONDITIONS_USES_H
#define FUSEFS_CONDITIONS_USES_H

#include <jansson.h>

#define FSD_USES_TOPIC "uses-"	/* followed by a hash, because a node may have several `run` */
#define FSD_USES_VALID_MS 85000 /* the period of the proofs, and the time limit of one */
#define FSD_USES_DIGEST_LEN 6

/* The value of `key` in the first of the member's topics that has it, borrowed; or NULL. */
json_t *fsd_uses_at(const json_t *status, const json_t *member, const char *key);

/* Where the member's instances listen, as a new array of {"protocol": "tcp" or "udp", "address": "0.0.0.0", "port": 80,
 * "shared": BOOL, "published": BOOL}. "::" usually includes IPv4. Another program uses a shared port too, and a container's engine
 * holds a published one. Random ports are left out. NULL: no instance was observed there. */
json_t *fsd_uses_ports(const json_t *status, const json_t *member);

/* Is one of the `digests` of a file among `all`? Both are digests without a separator. */
bool fsd_uses_has_digest(const char *all, const char *digests);

#endif

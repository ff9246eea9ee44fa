/* A node's banner: a short text of its owner, which another node can read before it joins or opens its own log.
 *
 * It travels in the answer to a JOIN that names a wrong cluster, so asking changes nothing. Every host that passes the
 * handshake can read it, so it holds no secret. Only nodes that read format level 11 are sent it.
 */
#ifndef RAFTLOG_BANNER_H
#define RAFTLOG_BANNER_H

#include "raftlog.h"

#define RLOG_BANNER_SIZE 256 /* with the NUL */

/* Replaces the banner, which is empty at first. [any thread] */
void rlog_banner_set(struct rlog *log, const char *text);

/* Reads the banner of the node at `address`, which may belong to any cluster. Blocks. Returns 0, -ENOTSUP if that node's release
 * has no banners, or -errno. `claim` is that of struct rlog_joiner, with which a node repeats a join by its used token; or 0.
 * [any thread but the loop] */
int rlog_banner_read(const char *address, struct rlog_tls *tls, uint64_t claim, unsigned timeout_ms,
		     char out[RLOG_BANNER_SIZE]);

#endif

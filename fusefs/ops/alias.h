/* One thread must not find one file under two names in a row.
 *
 * rename(2) looks up its source and then its target. If both lead to the same inode, the kernel takes them for hard links and
 * returns success without a request. That happens when another node makes the same rename between the two lookups, and then
 * both callers would have won.
 *
 * The second lookup is therefore answered with an alias: a node ID that stands for nothing. A rename goes on to the daemon,
 * which finds its source gone. Any other call gets ESTALE when it uses the alias, and the kernel resolves its path again.
 */
#ifndef FUSEFS_ALIAS_H
#define FUSEFS_ALIAS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

/* Notes that thread `tid` has looked up `name` in `parent` and found the inode `found`, or nothing (0). True: answer with an
 * alias. Always false for the threads of an unseen PID namespace (`tid` 0). [any thread] */
bool fsd_alias_is_due(pid_t tid, uint64_t parent, const char *name, uint64_t found);

#endif

/* POSIX access control lists, which a mount does not have.
 *
 * With a list, the group's bits of the mode show the list's mask. A copy with that mode would give the group all that the list
 * gives to anybody. So a copy gets the widest mode that admits nobody whom the list keeps out.
 * The functions take a file or a directory of a tree (walk.h). [one thread]
 */
#ifndef COMMANDS_BACKUP_TREE_ACL_H
#define COMMANDS_BACKUP_TREE_ACL_H

#include "backup/tree/walk.h"

/* Narrows the mode in `st`, which describes the entry, so that a copy without its access control list allows nobody more.
 * Returns 1 if the entry has a list, 0 if it has none, or -errno if the list cannot be read. */
int fsd_acl_narrow(const struct fsd_entry *e, struct stat *st);

/* Does the directory pass a list on to its new files? */
bool fsd_acl_is_inherited(const struct fsd_entry *e);

/* Would a new file get the same list and the same security label in both directories? False if that cannot be read. */
bool fsd_acl_passes_on_the_same(int dir_fd, int other_fd);

struct fsd_acl_user {
	uid_t uid;
	const gid_t *groups; /* with the primary one */
	size_t group_count;
};

/* Would the narrowed mode give `user` less access than the list does? NULL stands for any user. */
bool fsd_acl_is_needed(const struct fsd_entry *e, const struct fsd_acl_user *user);

#endif

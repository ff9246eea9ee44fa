/* Whether a user's descriptors may continue with a file for which the kernel has checked no permission. */
#ifndef WALREPL_SHARING_H
#define WALREPL_SHARING_H

#include <sys/stat.h>

/* Is that user root or the owner of the file `st`, or does its mode let the user read and write? Supplementary groups are
 * unknown, and do not count. */
static inline bool wrep_is_shared_with(const struct stat *st, uid_t uid, gid_t gid)
{
	const mode_t needed = st->st_gid == gid ? S_IRGRP | S_IWGRP : S_IROTH | S_IWOTH;

	return !uid || st->st_uid == uid || (st->st_mode & needed) == needed;
}

#endif

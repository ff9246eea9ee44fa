/* Files and directories come and go while a command walks through a tree that is in use. */
#ifndef FUSEFS_VANISHED_H
#define FUSEFS_VANISHED_H

#include <errno.h>
#include <stdbool.h>

/* Does this errno, of a call on a name that was listed before, mean that the name is gone or leads to another kind of file? */
static inline bool fsd_has_vanished(int error)
{
	return error == ENOENT || error == ENOTDIR || error == ELOOP || error == ESTALE;
}

#endif

/* The version of the installed program: the file that is now at the path from which this daemon was started. */
#ifndef FUSEFS_INSTALLED_H
#define FUSEFS_INSTALLED_H

#include <stdbool.h>
#include "raftlog.h"

struct fsd_installed {
	char version
		[RLOG_VERSION_SIZE]; /* empty: the file is gone, or is not of release 0.2.0 or later */
	bool is_newer;		     /* than the running program */
};

/* Remembers the path. Call it at the start, before any other thread exists. */
void fsd_installed_init(void);

/* Reads the file only if it has changed since the last call. [any thread] */
void fsd_installed_get(struct fsd_installed *out);

#endif

/* Writes a backup of a mount: all databases and files as of one moment, or the named databases. */
#ifndef FUSEFS_BACKUP_BACKUP_H
#define FUSEFS_BACKUP_BACKUP_H

#include <limits.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "mount/mountinfo.h"

struct fsd_backup_request {
	struct fsd_mountinfo mount;
	char mountpoint[PATH_MAX]; /* without symbolic links */
	const char *file;	   /* as in fsd_output_open() */
	char **wanted; /* names of databases, then NULL; none: all, and the other files */
	uint64_t rate; /* in bytes a second; 0: no limit */
	bool is_via_copy, wants_progress;
};

struct fsd_backed_up {
	uint64_t index; /* of the Raft log */
	uint64_t bytes; /* before compression */
	size_t databases, files;
	bool is_stdout;	    /* then no message may go to standard output */
	char why[PATH_MAX]; /* it started over via a temporary copy; or "" */
};

/* Raises this process's limit of descriptors, and may warn on stderr. Returns 0 and fills `out`, or -errno after a line. */
int fsd_backup(const struct fsd_backup_request *request, struct fsd_backed_up *out);

#endif

/* The process of `dqlitefs archive`: follows a node's Raft log into an archive (archive.h). */
#ifndef FUSEFS_BACKUP_ARCHIVER_H
#define FUSEFS_BACKUP_ARCHIVER_H

#include <stddef.h>
#include <stdint.h>

struct fsd_archiver_options {
	const char *data;	   /* the node's data directory */
	const char *dir;	   /* the archive; absolute */
	int dir_fd;		   /* of `dir`, locked by the caller */
	const char *command;	   /* uploads a file (remote.h), or NULL */
	const char *list, *delete; /* list and expire the uploaded files; or NULL */
	uint64_t interval_ms, base_every_ms;
	uint64_t keep_ms; /* 0: forever */
};

/* Archives until SIGTERM or SIGINT, and logs to stderr. Returns the command's exit code. */
int fsd_archiver_run(const struct fsd_archiver_options *options);

/* Writes one base, with the log that completes it, into the empty directory `dir_fd`. The node's status does not show this
 * archive. `has_read` is called with the size of each piece of the base. Returns 0; 1 without a base if nothing was ever
 * written to the mount; or -errno after a line on stderr. */
int fsd_archiver_once(const char *data, int dir_fd, void (*has_read)(void *ctx, size_t bytes),
		      void *ctx);

#endif

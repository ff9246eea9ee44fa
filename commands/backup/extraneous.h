/* The extraneous entries of a mount: the replicated files and the directories that the source of a restore lacks.
 *
 * `restore --exact` removes them, and any other whole restore names them. These are never extraneous, nor are the directories
 * that hold them: local files, left folders, other mounts, the cluster's bound directories (client/layout.h), and the source itself.
 * Functions that return int give 0, or -errno after an error message. One thread.
 */
#ifndef COMMANDS_BACKUP_EXTRANEOUS_H
#define COMMANDS_BACKUP_EXTRANEOUS_H

#include <jansson.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>
#include "mount/mountinfo.h"

enum fsd_in_source {
	FSD_SOURCE_LACKS,
	FSD_SOURCE_HAS_DIRECTORY,
	FSD_SOURCE_HAS_FILE,
	FSD_SOURCE_HAS_DATABASE,
};

struct fsd_extraneous {
	const struct fsd_mountinfo *mount;
	int mount_fd;	  /* the top of the mount */
	const char *node; /* the ID of its node */
	enum fsd_in_source (*in_source)(const void *ctx,
					const char *path); /* a link counts as a file */
	const void *ctx;
	struct stat source; /* the file or directory that the user has named; or zeros */

	/* private; zeros at first */
	struct fsd_extraneous_entry *entries; /* a directory follows its content */
	size_t count, room;
	json_t *blocked; /* for a path of the source, the indexes of the entries in its way */
	size_t removed_files, removed_directories;
	uint64_t removed_bytes;
};

/* Lists the extraneous entries, and changes nothing. With `for_removal`, it fails if one of them is an open database, or if
 * something that must stay has a name that the source needs for another kind of entry. Call fsd_extraneous_clear() in any case. */
int fsd_extraneous_find(struct fsd_extraneous *s, bool for_removal);
void fsd_extraneous_clear(struct fsd_extraneous *s);

/* Is an extraneous entry in the way of the source's `path`? That is a directory where the source has a file, and the reverse. A
 * database and an entry that is named like its side file exclude each other too. */
bool fsd_extraneous_blocks(const struct fsd_extraneous *s, const char *path);
/* Removes what is in the way of `path`. Call it as late as possible. */
int fsd_extraneous_make_way(struct fsd_extraneous *s, const char *path);
/* Removes the extraneous entries that fsd_extraneous_make_way() has left. */
int fsd_extraneous_remove(struct fsd_extraneous *s);

/* These print to stdout: how much was removed; and the files that stay, if there are any. */
void fsd_extraneous_print_removed(const struct fsd_extraneous *s);
void fsd_extraneous_print_remaining(const struct fsd_extraneous *s);

#endif

/* The state of one `import` or `export` command, which the files of this folder share. One thread. */
#ifndef COMMANDS_BACKUP_COPY_JOB_H
#define COMMANDS_BACKUP_COPY_JOB_H

#include <jansson.h>
#include <limits.h>
#include "backup/backup.h"
#include "backup/batch.h"
#include "backup/demand.h"
#include "backup/draft.h"
#include "backup/node_copy.h"
#include "backup/repairs.h"
#include "backup/tree/sink.h"
#include "backup/tree/top.h"
#include "backup/tree/walk.h"
#include "client/cli.h"
#include "client/progress.h"

#define FSD_EXPORT_DRAFT ".dqlitefs-export" /* the one copy of an export that is not complete yet */
#define FSD_WRITER_ADVICE "check whether a program is writing to it"
#define FSD_NO_METADATA "its owner, mode or time cannot be set: %s"

struct fsd_copy {
	const char *from, *to; /* in messages */
	const char *
		own_data; /* of an import: the mount's data directory, which is not read; else NULL */
	int temp_fd;	  /* of an import: a directory for temporary files */
	const char *data;		   /* of an export: the mount's data directory */
	const struct fsd_mountinfo *mount; /* of an export */
	char node[FSD_SHOWN_SIZE];
	/* Copies one regular file to `place`, or leaves it out. Returns 0; or, without a line, -ESTALE if its name has changed, and
	 * -EBADMSG if it is damaged. */
	int (*file)(struct fsd_copy *c, struct fsd_entry *e);
	/* Links `place` to the copy `first`. Returns as fsd_hard_link_store(); -ECANCELED if it has left the entry out. */
	int (*hard_link)(struct fsd_copy *c, struct fsd_entry *e, const struct fsd_sink *first);
	fsd_visit_fn *damaged;		  /* of an export; as in struct fsd_walk */
	struct fsd_repairs repairs;	  /* for that */
	const struct fsd_node_copy *copy; /* that an export reads; NULL if it reads the mount */
	bool shares_syncs; /* syncfs() has made that copy durable, and will do so for the new names */
	struct fsd_sink place;
	json_t *firsts; /* hard_links.h */
	struct fsd_batch
		*batch; /* of an import; it is flushed before one of `to_fds` opens or closes */
	char unmade
		[PATH_MAX]; /* the last directory of a batch that was left out, with its content */
	int from_fd;
	int root_fd;		/* the top of the mount */
	struct fsd_draft draft; /* of an import, once a file has needed it */
	bool has_draft;
	char draft_key[PATH_MAX]; /* `from`, however it was spelled */
	struct fsd_demand demand;
	int data_fd;	    /* the data directory, while that demand is added up */
	const char *folder; /* of struct fsd_mountinfo; `part` lies below it */
	struct fsd_part part;
	struct fsd_saved_top
		top; /* of the source, if its entries must stay as private; else unknown */

	dev_t device, to_device;
	int to_fds[PATH_MAX / 2 +
		   1]; /* the destination's directories, by depth; -1: left to the batch */
	struct fsd_progress progress;

	unsigned databases, files, present, left_out, local_files, lists, closed;
	unsigned unsound; /* of the databases */
	uint64_t bytes;	  /* copied */
};

#endif

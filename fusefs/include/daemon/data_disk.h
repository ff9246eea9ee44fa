/* What the mount point remembers of its node, so that no node starts empty by mistake.
 *
 * The data directory cannot tell when it is missing, or when the operator forgets to name it. So the directory beneath the mount
 * keeps a note (mount/beneath.h): the data directory, the file system that held it, and how to join again without it. All paths
 * are absolute and resolved. [main thread, unless noted]
 */
#ifndef FUSEFS_DATA_DISK_H
#define FUSEFS_DATA_DISK_H

#include "daemon/start.h"

#define FSD_DEFAULT_DATA_PARENT "/var/lib/dqlitefs/"
#define FSD_DATA_NOTE_SIZE (3 * PATH_MAX)

/* Each string is empty if it is not known. They point into `bytes`, or into `mounted`. */
struct fsd_data_note {
	const char *data;
	const char *disk,
		*disk_id;    /* where its file system was mounted, and that file system's ID */
	const char *options; /* of the last mount, as fsd_words_quoted() */
	const char *peers;   /* the other members, as a word " --join=A,B" */
	bool is_of_earlier_release; /* which has recorded no options in the data directory */
	char bytes[FSD_DATA_NOTE_SIZE], mounted[PATH_MAX];
};

/* Reads the note of the mount point `place`. A mount that is there, alive or dead, names the data directory too. */
void fsd_data_disk_recall(const char *place, struct fsd_data_note *out);

/* Does the directory `data` hold a node? */
bool fsd_data_disk_has_node(const char *data);

/* Does the directory `data` hold a tiebreaker, and belong to root? False also for a user who may not look into it. */
bool fsd_data_disk_has_tiebreaker(const char *data);

/* Does `path` name a tiebreaker, running or not, as its mount point or as its data directory? `data` then gets the latter. */
bool fsd_data_disk_find_tiebreaker(const char *path, char data[PATH_MAX]);

/* The data directory of a mount point that remembers none: /var/lib/dqlitefs/srv-app for /srv/app. If another mount point has that
 * name too, and was first, a hash of the path is added. It may contain links. */
void fsd_data_disk_default(const char *place, char out[PATH_MAX]);

/* Refuses a start without an identity in `data` if `place` remembers a node there, and the start
 * may be a mistake. Returns 0, or -ENOMEDIUM with one line. Changes nothing. */
int fsd_data_disk_check(const struct fsd_options *options, const char *place, const char *data,
			char errmsg[FSD_ERRMSG_SIZE]);

/* After a start that has formed a new cluster: warns if `before`, the note from before that start, knew another. */
void fsd_data_disk_warn_of_previous(const struct fsd *fs, const struct fsd_options *options,
				    const struct fsd_data_note *before);

/* After a start: writes the note to `beneath_fd`, which may be -errno. `peers` ends with NULL, and stands in for the members
 * until the node knows them. Does nothing where that directory cannot have extended attributes. */
void fsd_data_disk_note(const struct fsd *fs, const struct fsd_options *options,
			const char *const *peers, int beneath_fd);

/* Updates the note if the members have changed. Does nothing before fsd_data_disk_note(). [one thread at a time; may wait for the disk] */
void fsd_data_disk_note_members(const struct fsd *fs, const struct rlog_status *status);

#endif

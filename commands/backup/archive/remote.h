/* An archive's remote storage, which the user's shell commands reach: `archive --command`, and `restore --list --fetch`. */
#ifndef COMMANDS_BACKUP_ARCHIVE_REMOTE_H
#define COMMANDS_BACKUP_ARCHIVE_REMOTE_H

#include <limits.h>
#include <sys/types.h>
#include "backup/archive/catalog.h"
#include "backup/archive/read_back.h"
#include "backup/archive/stall.h"
#include "backup/tree/staging.h"
#include "base/child.h"
#include "client/progress.h"

/* ---- uploads ------------------------------------------------------------------------------------ */

/* The uploader sends the finished files of an archive one at a time, and repeats the command until it succeeds. An uploaded
 * file becomes empty, and its name tells a later start where the archive ends. Stamps of steps and origins go first. When no
 * file waits, the uploader uploads the idle mark now and then. The failure of a stamp delays no other file.
 *
 * Each file is read back before its upload, so a damaged one never reaches the store. */
struct fsd_uploader {
	const char *command; /* for sh, with the file as $1; NULL: nothing is uploaded */
	const char *dir;     /* absolute */
	int dir_fd;
	uint64_t idle_every_ms;
	bool notes_gaps; /* nothing lists the store, so a file that is lost before its upload gets a gap stamp */
	/* private; zeros at first */
	struct fsd_child child;
	struct fsd_stall stall;
	struct fsd_archived file;
	struct fsd_file_version version; /* of that file, at its last attempt */
	unsigned failures;
	uint64_t not_before_ms;
	char problem[128];
	bool has_idle_mark, sends_stamp, stamp_fails, has_uploaded;
	struct fsd_stamp idle, stamp; /* the offered one, and the one that is being sent */
	uint64_t idle_not_before_ms, stamp_not_before_ms;
};

/* Takes the result of a command that has ended or hangs (stall.h), and starts the next one. Does not wait. */
void fsd_uploader_turn(struct fsd_uploader *c);
/* Is every file uploaded, or has the last attempt failed? */
bool fsd_uploader_is_idle(const struct fsd_uploader *c);
/* Makes the next turn act at once, whatever pause it was in. */
void fsd_uploader_hurry(struct fsd_uploader *c);

/* Is the idle mark being uploaded? It must not be removed then. */
bool fsd_uploader_sends_idle_mark(const struct fsd_uploader *c);
/* Notes that the directory has this new idle mark, so that it is uploaded when no file waits. */
void fsd_uploader_offer_idle_mark(struct fsd_uploader *c, const struct fsd_stamp *idle);
/* Is it known that the store exists? True without an upload command, or after its first success. */
bool fsd_uploader_has_place(const struct fsd_uploader *c);

/* Returns the number of files that wait, and the lowest of their last entries in `*oldest`: UINT64_MAX if none waits, 0 if the
 * directory cannot be read. */
size_t fsd_uploader_backlog(const struct fsd_uploader *c, uint64_t *oldest);
/* Why the last upload failed, or NULL. */
const char *fsd_uploader_problem(const struct fsd_uploader *c);

/* ---- downloads ---------------------------------------------------------------------------------- */

/* Downloads go to a private temporary directory, which is removed however the process ends. */
struct fsd_remote {
	struct fsd_staging downloads; /* `downloads.fd` is the directory */

	/* private */
	const char *fetch;
	char path[PATH_MAX]; /* of the downloads, valid in other processes too */
};

/* Makes the temporary directory for downloads by the command `fetch`, which must outlive the struct. This and the other
 * functions with a result return 0, or -errno after an error message. */
int fsd_remote_open(struct fsd_remote *r, const char *fetch);
void fsd_remote_close(struct fsd_remote *r);

/* Runs the list command, and adds the archive's files to the catalog. A file's name may stand
 * anywhere in the output, between blanks or quotes or after a slash. */
int fsd_remote_list(const char *command, struct fsd_catalog *catalog);

/* Downloads those of the files that are not there yet, several at a time. Each gets three attempts. */
int fsd_remote_fetch(struct fsd_remote *r, const struct fsd_archived *files, size_t count,
		     struct fsd_progress *progress);

/* Downloads one stamp, as fsd_remote_fetch() does files. */
int fsd_remote_fetch_stamp(struct fsd_remote *r, const struct fsd_stamp *stamp);

/* ---- removals ----------------------------------------------------------------------------------- */

#define FSD_FAILURE_SIZE 64

/* Runs the delete command, and waits up to an hour for it. Returns 0, or -EIO with `why`. */
int fsd_remote_delete(const char *command, const char *name, char why[FSD_FAILURE_SIZE]);

#endif

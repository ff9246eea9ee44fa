/* An archive's remote storage, which the user's shell commands reach: `archive --command`, and `restore --list --fetch`. */
#ifndef FUSEFS_BACKUP_REMOTE_H
#define FUSEFS_BACKUP_REMOTE_H

#include <limits.h>
#include <sys/types.h>
#include "backup/archive.h"
#include "backup/staging.h"
#include "client/progress.h"

/* ---- uploads ------------------------------------------------------------------------------------ */

/* The courier uploads the finished files of an archive one at a time, and repeats the command until it succeeds. An uploaded
 * file becomes empty, and its name tells a later start where the archive ends. When no file waits, the courier uploads the idle
 * mark now and then. That stays in the directory, and its failure delays nothing. After a base, a
 * second process deletes the uploaded files that have expired. */
struct fsd_courier {
	const char *command; /* for sh, with the file as $1; NULL: nothing is uploaded */
	const char *dir;     /* absolute */
	int dir_fd;
	uint64_t idle_every_ms;
	const char *list,
		*delete; /* the commands that expire uploaded files; both or neither NULL */
	uint64_t keep_ms;
	/* private; zeros at first */
	pid_t child, expirer;
	struct fsd_archived new_base; /* uploaded since the last expiry; or zeros */
	struct fsd_archived carries;
	unsigned failures;
	uint64_t not_before_ms;
	char problem[128];
	bool has_idle_mark, carries_idle_mark, idle_mark_fails;
	uint32_t idle_cluster;
	uint64_t idle_not_before_ms;
};

/* Takes the result of a command that has ended, and starts the next one. Does not wait. */
void fsd_courier_turn(struct fsd_courier *c);
/* Is every file uploaded, or has the last attempt failed? */
bool fsd_courier_rests(const struct fsd_courier *c);
/* Makes the next turn act at once, whatever pause it was in. */
void fsd_courier_hurry(struct fsd_courier *c);

/* The idle mark must not be replaced while this is true. */
bool fsd_courier_carries_idle_mark(const struct fsd_courier *c);
/* The cluster's idle mark is new. */
void fsd_courier_offer_idle_mark(struct fsd_courier *c, uint32_t cluster);

/* Returns the number of files that wait, and the lowest of their last entries in `*oldest`: UINT64_MAX if none waits, 0 if the
 * directory cannot be read. */
size_t fsd_courier_backlog(const struct fsd_courier *c, uint64_t *oldest);
/* Why the last upload failed, or NULL. */
const char *fsd_courier_problem(const struct fsd_courier *c);

/* ---- downloads ---------------------------------------------------------------------------------- */

/* Downloads go to a private temporary directory, which is removed however the process ends. */
struct fsd_remote {
	struct fsd_staging downloads; /* `downloads.fd` is the directory */

	/* private */
	const char *list, *fetch;
	char path[PATH_MAX]; /* of the downloads, valid in other processes too */
	char *listing;	     /* the output of the list command */
};

/* All but close return 0, or -errno after a line on stderr. The commands must outlive the struct. */
int fsd_remote_open(struct fsd_remote *r, const char *list, const char *fetch);
void fsd_remote_close(struct fsd_remote *r);

/* Runs the list command, and appends the archive's files to the malloc'd array `*all`, unsorted. A file's name may stand
 * anywhere in the output, between blanks or quotes or after a slash. */
int fsd_remote_list(struct fsd_remote *r, struct fsd_archived **all, size_t *count);

/* Downloads those of the files that are not there yet, several at a time. Each gets three attempts. */
int fsd_remote_fetch(struct fsd_remote *r, const struct fsd_archived *files, size_t count,
		     struct fsd_progress *progress);

/* Downloads the cluster's idle mark, if the listing has one. */
int fsd_remote_fetch_idle_mark(struct fsd_remote *r, uint32_t cluster);

#endif

/* Takes finished files of an archive elsewhere, by a command: one after the other, each again until the command has
 * succeeded. What is taken is made empty, and its name tells a later start how far the archive is.
 * When no file waits, the idle mark is uploaded now and then. It stays in the directory, and its failure delays nothing.
 */
#ifndef FUSEFS_COURIER_H
#define FUSEFS_COURIER_H

#include <stdint.h>
#include <sys/types.h>
#include "cli/archive.h"

struct fsd_courier {
	const char *command; /* for sh, with the file as $1; NULL: all stays where it is */
	const char *dir;     /* absolute */
	int dir_fd;
	uint64_t idle_every_ms;
	/* private; zeros at first */
	pid_t child;
	struct fsd_archived carries;
	unsigned failures;
	uint64_t not_before_ms;
	char problem[128];
	bool has_idle_mark, carries_idle_mark, idle_mark_fails;
	uint32_t idle_cluster;
	uint64_t idle_not_before_ms;
};

/* Has the command ended, and is there something for it? Does not wait. */
void fsd_courier_turn(struct fsd_courier *c);
/* Is all that is there taken, or has the last attempt failed? */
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

#endif

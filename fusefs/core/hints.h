/* Hints: what programs on this node have done that does not work across nodes as they expect. Each kind is logged once for
 * each mount, and `status` shows it from then on. A node that is the only member gives none, nor does one with
 * --follow-writer=off, where programs write on the leader only. [any thread, holding no lock]
 */
#ifndef FUSEFS_CORE_HINTS_H
#define FUSEFS_CORE_HINTS_H

#include <stdbool.h>
#include <sys/types.h>
#include "mount/mount.h"

enum fsd_hint_kind {
	FSD_HINT_WRITER,    /* it met the write fence, and did not retry */
	FSD_HINT_FCNTL,	    /* on a regular file */
	FSD_HINT_FLOCK,	    /* on a database */
	FSD_HINT_DIRECTORY, /* locked; the only kind with --locks=cluster */
	FSD_HINT_KINDS,
};

/* The process and the file that a hint names. */
struct fsd_hint_case {
	pid_t pid; /* 0: not known */
	char process[32];
	char file[WREP_PATH_MAX + 16];
};

struct fsd_hint {
	const char *kind, *text; /* constants: a word for programs; cause and remedy for people */
	struct fsd_hint_case of;
};

/* Is that kind still to be given? Cheap. */
bool fsd_hint_is_open(const struct fsd *fs, enum fsd_hint_kind kind);
/* Gives the hint of that kind about thread `tid` (0: not known) and the file at `path`, if it is due. */
void fsd_hint_give(struct fsd *fs, enum fsd_hint_kind kind, pid_t tid, const char *path);
/* The first function records the process and the file of a hint, and the second gives it: fsd_hint_give() in two steps, for
 * a process that may end between them. */
void fsd_hint_describe(struct fsd_hint_case *out, pid_t tid, const char *path);
void fsd_hint_give_case(struct fsd *fs, enum fsd_hint_kind kind, const struct fsd_hint_case *of);
/* The hint of that kind, which never changes; NULL: there is none. */
const struct fsd_hint *fsd_hint_given(enum fsd_hint_kind kind);

#endif

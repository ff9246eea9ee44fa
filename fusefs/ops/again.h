/* Requests that only the leader can carry out are made again when this node leads; and those that a directory's rename has
 * overtaken, at once.
 *
 * A directory is made, a database created, renamed or removed, an ordinary file written where another node leads: walrepl
 * refuses that with EROFS. The
 * request is not answered then. The node asks for the lead (daemon/wish.h), and when it has that, the request goes through
 * its handler once more, from the beginning. If it does not come in time, the request goes there for the last time, and is
 * answered as it was before.
 *
 * The kernel holds the directory's lock meanwhile, and in a removal or renaming the file's, too. Nothing that this node does
 * to become the leader needs them: a leader whose own request is on its way through Raft is in the same place, and
 * its applier has all that was before to bring into the files. So files are opened by their numbers, not by a walk to
 * their names (daemon/host.c), and who waits for a file's lock only wants to know that its owner's request is here, which
 * the handler has told him (settle.h). Others who look up a name in that directory wait, as they do during a commit. A
 * write waits only where it goes past the kernel's cache: else it keeps a page locked, which the applier may have to drop.
 */
#ifndef FUSEFS_AGAIN_H
#define FUSEFS_AGAIN_H

#include <sys/queue.h>
#include <sys/stat.h>
#include "mount/fuse.h"
#include "mount/mount.h"

struct fsd_agains;
struct fsd_pend;

/* What a handler was called with, and its call. */
struct fsd_again {
	void (*run)(fuse_req_t req, const struct fsd_again *a);
	uint64_t parent, new_parent;
	char *name, *new_name; /* behind the struct */
	mode_t mode;
	unsigned flags;
	struct fuse_file_info fi;
	bool has_fi; /* of a change of attributes, which may come without: */
	struct stat st;
	int valid;
	uint64_t off, size; /* of a write, whose bytes are `name` */
	/* again.c's alone */
	struct fsd *fs;
	fuse_req_t req;
	pid_t tid;
	uint64_t since_ms, until_ms;
	uint64_t dir_changes; /* wrep_dir_changes() when its handler last took it */
	bool is_last;
	TAILQ_ENTRY(fsd_again) entry;
};

/* NULL: out of memory. */
struct fsd_agains *fsd_agains_new(void);

/* Call the handler, by `a->run`; of `a` and the names copies are kept as long as need be. `new_name` may be NULL. */
void fsd_again_begin(fuse_req_t req, const struct fsd_again *a, const char *name,
		     const char *new_name);
/* The same for a request that is in its handler already; NULL: out of memory, or it is not to be made again. `bytes`: of a
 * write, else "". */
struct fsd_again *fsd_again_within(fuse_req_t req, const struct fsd_again *a, const char *bytes);
/* What this thread's request can be made again with, if it can; the caller's, to be free()d. */
struct fsd_again *fsd_again_take(void);
/* It was about a name in the directory `parent`. If it failed with -ENOENT while a directory was renamed or removed, `parent`
 * may have another path now. As fsd_again_waits(). False: answer `*result`; on -ESTALE the kernel walks the path again,
 * once. */
bool fsd_again_finds(struct fsd *fs, struct fsd_again **a, fuse_ino_t parent, int *result);
/* It was refused with `result`. True: it will be made again, and is not to be answered; `*a` is taken. `max_ms`: it waits no
 * longer than that, nor than --commit-timeout. [any thread] */
#define FSD_AGAIN_LONG UINT32_MAX
bool fsd_again_waits(struct fsd *fs, struct fsd_again **a, int result, unsigned max_ms);

/* Has the thread's last request waited for as long as it may, a moment ago? [any thread] */
bool fsd_again_was_in_vain(struct fsd *fs, pid_t tid);

/* Make those again for which it is time. `in_vain`: the lead will not come. Milliseconds until it wants to be called
 * again; -1: nobody waits. [serve.c's loop] */
int fsd_agains_tick(struct fsd *fs, bool in_vain);
/* All of them, for the last time: nobody waits any more. [main thread] */
void fsd_agains_end(struct fsd *fs);

#endif

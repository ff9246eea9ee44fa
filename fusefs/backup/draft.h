/* Drafts: files that `restore` and `import` write under another name, so that no failure leaves half a file under the real one.
 *
 * A draft is in the top directory of the mount. Its name consists of FSD_RESTORE_MARKER, the hash of a key, and a random number. So
 * a repeated command finds what a killed one has left, and leaves the drafts of other commands alone. A private draft is a
 * directory of that name which only its creator may enter.
 */
#ifndef FUSEFS_BACKUP_DRAFT_H
#define FUSEFS_BACKUP_DRAFT_H

#include "backup/sink.h"

struct fsd_draft {
	struct fsd_sink
		file; /* where to write; in a private draft, the caller may change the name */

	/* private */
	int top_fd;
	char name[NAME_MAX + 1];
};

/* Begins a draft in the directory `top_fd`. Returns 0, and fsd_draft_end() must follow; or -errno, and it may follow. */
int fsd_draft_begin(struct fsd_draft *draft, int top_fd, const char *key, bool is_private);

/* Renames the draft's file to `to`. Returns 0; -EEXIST if that exists, unless to->overwrites; or -errno. */
int fsd_draft_rename(const struct fsd_draft *draft, const struct fsd_sink *to);

/* As fsd_draft_rename(), unless `result` is an error already. Removes the draft's file after either error, and returns that. */
int fsd_draft_finish(const struct fsd_draft *draft, const struct fsd_sink *to, int result);

/* Closes a private draft, and removes it if it is empty. */
void fsd_draft_end(const struct fsd_draft *draft);

/* Is `name` that of a draft with this key? NULL stands for any key. */
bool fsd_draft_has_key(const char *name, const char *key);

/* The bytes that the draft `name` in the directory `top_fd` takes on the disk. */
uint64_t fsd_draft_stored_bytes(int top_fd, const char *name);

#endif

/* Drafts: files that `restore` and `import` write under another name, so that no failure leaves half a file under the real one.
 *
 * A draft is in the top directory of the mount. Its name consists of FSD_RESTORE_MARKER, the hash of a key, and a random number. So
 * a repeated command finds what a killed one has left, and leaves the drafts of other commands alone. A private draft is a
 * directory of that name which only its creator may enter.
 */
#ifndef COMMANDS_BACKUP_DRAFT_H
#define COMMANDS_BACKUP_DRAFT_H

#include "backup/tree/sink.h"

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

/* Is `name` that of a draft with this key? */
bool fsd_draft_has_key(const char *name, const char *key);

/* Selects the drafts that a killed command has left, and that this one removes. */
typedef bool fsd_draft_filter(const void *ctx, const char *name);

/* The bytes that the selected drafts take in the data directory `data`, as far as they can be read. */
uint64_t fsd_drafts_stored_bytes(const char *data, fsd_draft_filter *is_left, const void *ctx);

/* Removes the selected drafts from the directory `top_fd`. One that stays does no harm, so no failure is reported. */
void fsd_drafts_remove(int top_fd, fsd_draft_filter *is_left, const void *ctx);

#endif

/* Changes to a directory that survive a crash. [any thread; these functions wait for the disk]
 *
 * A file is replaced through a draft in the same directory: write the draft, sync it, rename it, and sync the directory.
 * After a crash the name therefore has the whole old content or the whole new content. The draft may remain, and the next
 * replacement overwrites it. Only one writer at a time may use a draft's name.
 *
 * Paths are relative to `dir_fd`, which may be AT_FDCWD. All functions return 0 or -errno unless stated otherwise.
 */
#ifndef RAFTLOG_DURABLE_H
#define RAFTLOG_DURABLE_H

#include <stddef.h>

/* Replaces or creates `name`, with mode 0600 less the umask. After an error the draft is gone. The name then has its old
 * content, unless the last sync failed: then it has the new content, which a crash may still take back. */
[[nodiscard]] int rlog_replace_file(int dir_fd, const char *draft, const char *name,
				    const void *bytes, size_t len);

/* Replaces a file in two steps, for a caller that writes the content or sets the attributes itself.
 *
 * rlog_draft_open() returns a descriptor for writing the empty draft, or -errno. It follows no symbolic link in the last
 * component. rlog_draft_finish() closes `fd`, which may also be a draft that the caller has created, and renames the draft
 * as rlog_replace_file() does. If `result` is an error, it removes the draft and returns that error. */
[[nodiscard]] int rlog_draft_open(int dir_fd, const char *draft);
[[nodiscard]] int rlog_draft_finish(int dir_fd, const char *draft, const char *name, int fd,
				    int result);

/* Syncs `fd` unless `result` is an error, and closes it. Returns the first error. */
[[nodiscard]] int rlog_sync_and_close(int fd, int result);

/* Syncs the directory that contains `path`. */
[[nodiscard]] int rlog_sync_parent(int dir_fd, const char *path);

/* Removes the file `name`, and syncs its directory. A missing file is no error, and its absence is synced too. */
[[nodiscard]] int rlog_remove_file(int dir_fd, const char *name);

#endif

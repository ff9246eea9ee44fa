/* Reads and writes one configuration file as root, below folders that other users may control.
 *
 * A file is a JSON object, and null if it is absent:
 *
 *   content, or link   the bytes in base64, or the target of a symbolic link
 *   size               in bytes
 *   rights             "USER:GROUP:MODE" for each name of its path, the file's own last
 *   obstacle           why it can be neither copied nor replaced; then any other key may be missing
 *
 * A `path` is absolute, and has no "." or "..". No link on it is followed. The rights of a folder come from the descriptor
 * through which the file is reached, so a swap of folders never puts a file where more users can read it. [main thread]
 */
#ifndef COMMANDS_SETUP_SYNC_FILE_H
#define COMMANDS_SETUP_SYNC_FILE_H

#include <jansson.h>

/* Returns the file as a new reference. */
json_t *fsd_sync_file_read(const char *path);

/* The file's content with a zero after its `*len` bytes, which the caller frees. NULL if it has none. */
char *fsd_sync_file_content(const json_t *file, size_t *len);

/* Makes `path` below the directory `top` equal to `file`, atomically and durably. Only one process may do so at a time. Returns
 * false after an error message. */
bool fsd_sync_file_write(const char *top, const char *path, const json_t *file);

/* Adds to the sorted `*paths` each link on the way to `path`, and the regular file at its end. Stops at a link that a user other
 * than root could have put there. This `path` may have "." and "..". */
void fsd_sync_file_trace(const char *path, const char ***paths);

#endif

/* Files with several names. A copy stores the content under the first name that it meets, and links the others to that. */
#ifndef COMMANDS_HARD_LINKS_H
#define COMMANDS_HARD_LINKS_H

#include <jansson.h>
#include "backup/tree/sink.h"

/* Notes `path` as the first name of the file in `st`, if it has several. `*firsts` is NULL at first; the caller releases it
 * with json_decref(). 0 or -ENOMEM. */
int fsd_hard_links_note(json_t **firsts, const char *path, const struct stat *st);

/* The noted name of the file in `st`, or NULL. It lasts until that file is noted again. */
const char *fsd_hard_links_first(const json_t *firsts, const struct stat *st);

/* Makes `to` another name of the stored file `first`. Returns 0; 1 if it was one already; -EEXIST if another file has the name,
 * unless to->overwrites; or -errno. */
int fsd_hard_link_store(const struct fsd_sink *to, const struct fsd_sink *first);

/* Does that -errno mean that the destination needs a separate copy of `path`? Then a line says so, for the first few. */
bool fsd_hard_link_needs_copy(int result, const char *path);

#endif

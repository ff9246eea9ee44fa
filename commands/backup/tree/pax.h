/* Reads the extended attributes of a tar member from its pax header, where libarchive may have skipped some.
 *
 * Newer releases of libarchive, such as 3.8, write a name of any length, but skip one of over 128 encoded bytes when they read.
 * They only warn, as they do of every name that is not ASCII. This module decompresses the file a second time for such members.
 */
#ifndef COMMANDS_BACKUP_TREE_PAX_H
#define COMMANDS_BACKUP_TREE_PAX_H

#include <archive_entry.h>
#include <stdint.h>

struct fsd_pax;

/* Creates a reader of the pax headers in the tar file `fd`. The caller keeps `fd`, whose position does not change. Reads
 * nothing yet. NULL without memory. */
struct fsd_pax *fsd_pax_new(int fd);
void fsd_pax_free(struct fsd_pax *pax); /* accepts NULL */

/* Replaces the attributes of `entry`, if the member has a pax header. `position` is that of the member, in bytes of the
 * decompressed file, and grows with each call. Returns 0, -EBADMSG or -ENOMEM. */
int fsd_pax_read_xattrs(struct fsd_pax *pax, int64_t position, struct archive_entry *entry);

#endif

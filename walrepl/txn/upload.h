/* A file that begins like a database, and that another program than SQLite writes.
 *
 * It is written as a regular file (plain.h), and each commit that finds a complete image promotes it to a database. That may be
 * too early: the file was preallocated, or more bytes follow. So until SQLite commits to it, these changes continue the upload,
 * and make it a regular file again up to their commit:
 *
 *  - any change through a handle that has written it as a regular file
 *  - a write that destroys nothing, because it meets only zeros or the end of the file
 *  - a write behind the header through a handle whose close could not commit it (closes.h)
 *
 * Any other change is a copy over a database (unjournaled.h), and so is every change beside an SQLite connection of this node.
 */
#ifndef WALREPL_TXN_UPLOAD_H
#define WALREPL_TXN_UPLOAD_H

#include "db/db.h"
#include "txn/writer.h"

/* Does `w`, which writes a database header into an empty file, begin an upload: a copy by another program than SQLite? */
bool wrep_upload_begins(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock);
/* Is it a copied database without a transaction, which another program than SQLite changes by `w`? */
bool wrep_upload_may_continue(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock);
/* Does `w` continue an upload? wrep_upload_may_continue() holds, and upload.h lists the change. */
bool wrep_upload_continues(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock);
/* Gives the handle of `w` the role BYTE_WRITER if it is not SQLite's, before the change of a
 * regular file may have to wait for the commits of other nodes. */
void wrep_upload_note_attempt(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock);
/* Makes the handle of `w` an uploader, before its copy is committed as it is. An incomplete copy becomes a regular file. */
void wrep_upload_from_copy(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock);
/* Makes an open with SQLite's flags wait while another program has written only the uncommitted beginning of a database,
 * which SQLite would report as damaged. 0, WREP_AGAIN, or -EBUSY if that takes too long. */
int wrep_upload_admit_open(struct wrep_db *db, int flags, struct wrep_op *op) REQUIRES(db->lock);
/* Would a connection that has opened the empty file read an uncommitted copy into it? That may still fail. */
bool wrep_upload_keeps_out(struct wrep_db *db, const struct wrep_handle *reader) REQUIRES(db->lock);

#endif

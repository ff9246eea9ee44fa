/* Regular files, as applications here write them.
 *
 * In the state a file is what a database is: pages, a version, a checksum, a name. What its last commit said makes it an
 * ordinary one (WREP_COMMIT_PLAIN); one without content is neither, and the first write decides. Of SQLite's rules none
 * holds: nobody takes a lock, any number of programs write at once, and readers see what was written before it is
 * committed, as on a local disk. So:
 *
 *  - What is written gathers in the overlay, as under a journal. All of that is one transaction up to the next fsync, or
 *    the next close of a descriptor that could write: these wait for Raft. So what a program was told to be on the disk is
 *    on those of a majority. What nobody syncs nor closes (a log that stays open) is committed when the commit interval
 *    has passed.
 *  - While a transaction is on its way nothing is written: who comes then waits for its end. So each commit holds all
 *    that was written before it, and no other node ever shows a later write without an earlier one.
 *  - A refused or unknown commit fails the calls that wait for it. While a writer has the file open, the writes stay for a
 *    retry (retry.h). Otherwise they are rolled back, in the kernel's cache too, and their handles fail for good.
 *  - Where each file has a delegation, a write waits until this node holds it and has applied the previous holder's commits.
 *    So the holder knows the end of the file, and chooses the offset of an append. A recall commits what has gathered.
 *  - On the other nodes the pages go into the file beneath those who read it. As with a local write(2) they may see some
 *    of it before the rest; who wants all or nothing writes another file, and renames it.
 *
 * A file that was removed while it was open is its holders' alone, and needs nobody's consent.
 */
#ifndef WALREPL_TXN_PLAIN_H
#define WALREPL_TXN_PLAIN_H

#include <sys/stat.h>
#include "db/db.h"
#include "kind/kind.h"
#include "txn/writer.h"

/* ---- deferred attributes ------------------------------------------------------------------------ */

/* Attributes of a regular file that go with what is written.
 *
 * tar, cp and rsync make a file, write it, set its owner, mode and times, each by a call of its own, and close it. As entries
 * that somebody waits for these would cost more than the content. So what the thread that writes the file sets before that is
 * committed is kept here, and seen at once. It becomes one entry, which is submitted just ahead of the content. A request that
 * waits for the one waits for both.
 *
 * Only a file without a commit gets that. Content that other nodes can read never stays under an outdated mode or owner.
 */

/* Defers `attr` to the next commit of the content. False: the change needs its own entry. */
bool wrep_kept_attr_add(struct wrep_db *db, const struct wrep_attr *attr, pid_t tid)
	REQUIRES(db->lock);
/* Overrides the fields of `st` with the deferred attributes. */
void wrep_kept_attr_show(const struct wrep_db *db, struct stat *st) REQUIRES(db->lock);
/* Submits the deferred attributes, just before the content is committed. No lock held. */
void wrep_kept_attr_submit(struct wrep_db *db);
/* Submits the deferred attributes, and shows them only until the file has them. So they neither overtake nor hide a later change.
 * No lock held. */
void wrep_kept_attr_end(struct wrep_db *db);

/* ---- content ------------------------------------------------------------------------------------ */

/* wrep_kind_decide() for the first change of an empty file. Adds the content and the writer's lock to `facts`. */
enum wrep_content_kind wrep_kind_of_first_write(struct wrep *w, const struct wrep_write *change,
						struct wrep_kind_facts facts);

/* Is the write or truncation `w` one of a regular file, or does it make the file one? */
bool wrep_plain_takes(const struct wrep_write *w) REQUIRES(w->file->db->lock);
/* Is it a regular file, or an empty and unused one that an open with these `flags` truncates? */
bool wrep_plain_takes_open(const struct wrep_db *db, int flags) REQUIRES(db->lock);

/* Writes or truncates a regular file. 0; WREP_AGAIN: a commit is undecided; -EROFS: this node may not write; -EFBIG; -errno. */
int wrep_plain_write(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock);
/* As wrep_plain_write(), for an application's truncation. Also -EROFS while that waits for the read lease. */
int wrep_plain_truncate(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock);
/* May another node have written the file, although this one believes that it holds the delegation? A commit would find that
 * out. The truncation of an empty file commits nothing, so it has to wait for the read lease. Others that keep the size
 * wait too, instead of failing at their commit. The rest wait for a second at most. */
bool wrep_plain_size_is_doubtful(const struct wrep_db *db);
/* Begins the commit of a complete upload before an open that may be SQLite's, which then waits for it. No lock held. */
void wrep_plain_prepare_open(struct wrep_db *db, int flags, struct wrep_op *op);
int wrep_plain_admit_open(struct wrep_db *db, int flags, struct wrep_op *op) REQUIRES(db->lock);

/* Lends the overlay's pages to a new `spool`, if that is for this node's commit of a whole file. This saves a copy. */
void wrep_plain_lend_pages(struct wrep_db *db, struct wrep_spool *spool) REQUIRES(db->lock);

/* Commits the file's writes when nobody may begin to write it here, or discards them if this node may not write at all.
 * True: call again, because the commit is on its way or waits for the rest of an append. No lock held. [applier] */
bool wrep_plain_settle(struct wrep_db *db);
/* The same, but it never discards. No lock held. [any thread] */
bool wrep_plain_commit(struct wrep_db *db);
/* Commits the regular files that are closed, or whose commit interval has passed. No lock held. */
void wrep_plain_tick(struct wrep *w);

/* Does `change` begin the copy of a side file? That is replicated under any name and any --files, as a database is. */
bool wrep_plain_begins_side_file(const struct wrep_write *change);

#endif

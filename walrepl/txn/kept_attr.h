/* Attributes of an ordinary file that go with what is written.
 *
 * tar, cp and rsync make a file, write it, set its owner, mode and times, each by a call of its own, and close it. As entries
 * that somebody waits for these would cost more than the content. So what the thread that writes the file sets before that is
 * committed is kept here, and seen at once. It becomes one entry, which is submitted just ahead of the content: whoever
 * waits for the one waits for both.
 *
 * Only a file without a commit gets that. Content that other nodes can read never stays under an outdated mode or owner.
 */
#ifndef WALREPL_TXN_KEPT_ATTR_H
#define WALREPL_TXN_KEPT_ATTR_H

#include <sys/stat.h>
#include "db/db.h"

/* True: nobody has to wait for that alone. db->lock held. */
bool wrep_kept_attr_add(struct wrep_db *db, const struct wrep_attr *attr, pid_t tid)
	REQUIRES(db->lock);
/* The file is seen with them. db->lock held. */
void wrep_kept_attr_show(const struct wrep_db *db, struct stat *st) REQUIRES(db->lock);
/* The content is about to be committed. No lock held. */
void wrep_kept_attr_submit(struct wrep_db *db);
/* A later change is about to be submitted, which they must neither overtake nor hide. No lock held. */
void wrep_kept_attr_end(struct wrep_db *db);

#endif

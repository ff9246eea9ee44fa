/* A database that was copied together with its -wal, -journal or -shm.
 *
 * Until SQLite uses such a *pair*, all its files are regular files. So programs copy, rename and link them in any order and from
 * any node, and the daemon makes no side file of its own. The Raft log allows no database beside such a name
 * (state/side_names.h). A database therefore becomes a regular file before the two meet.
 *
 * SQLite's first open *joins* the pair, in the order of SQLite's own recovery:
 *
 *   1. A commit plays the side files into the regular file. Nothing can replace that until a query (state/unqueried.h).
 *   2. Entries remove the side files, each only in the version that was played.
 *   3. A commit makes the file a database. The Raft log refuses that if a side file has come meanwhile.
 *
 * Playing a file twice changes nothing. So SQLite would read the same rows after each entry, and any node can continue after a
 * crash. A request keeps no state: each attempt starts the next step that the files need.
 *
 * The functions come before an operation. 0: it continues; WREP_AGAIN; -EROFS: this node may not write yet; -EBUSY, -EPERM or
 * -EISDIR, with a log line; -errno. No lock is held. [any thread]
 */
#ifndef WALREPL_FILE_PAIR_H
#define WALREPL_FILE_PAIR_H

#include "txn/writer.h"

/* `f` is a side file that only this node has. Does a copier open it, and keep none of its content? Then a replicated file has to
 * take its place. */
bool wrep_pair_replaces(struct wrep_file *f, int flags);
/* Makes `db` a regular file, before a copier creates a side file of it. */
int wrep_pair_before_copy(struct wrep_db *db, struct wrep_op *op);
/* False: wrep_pair_before_name() has nothing to do for this name. */
bool wrep_pair_concerns_name(struct wrep *w, const char *to);
/* Before any file `f` gets the name `to` by a rename or link: if that forms a pair, makes its database a regular file. The same for
 * a database that is older than the -oal of `to`. */
int wrep_pair_before_name(struct wrep *w, struct wrep_file *f, const char *to, struct wrep_op *op);
/* SQLite's RBU extension builds an update in NAME-oal, and commits it by a rename to NAME-wal. Connections stay open meanwhile, so
 * that forms no pair: the pages are committed to the database at once, as if a checkpoint had followed the rename. If
 * `op->notes.joins_id` is set after 0, that has happened, and only the removal of `from` is left. The host has checked that the
 * caller may write the database. */
int wrep_pair_before_rename(struct wrep *w, const char *from, const char *to, struct wrep_op *op);
/* Refuses a rename over `name` if that database was joined with its copied side files, and has had no query since. */
int wrep_pair_before_replace(struct wrep *w, const char *name, struct wrep_op *op);

/* Check an open, create, removal, write or truncation before it is carried out, and refuse what would damage a database that
 * was copied with its side files. SQLite's open or write of a replicated file, or its create of any file, first joins such a
 * pair. */
int wrep_pair_before_open(struct wrep_file *f, int flags, struct wrep_op *op);
int wrep_pair_before_create(struct wrep *w, const char *name, int flags, struct wrep_op *op);
int wrep_pair_before_unlink(struct wrep_db *db, const char *name, struct wrep_op *op);
int wrep_pair_before_write(const struct wrep_write *w);
int wrep_pair_before_truncate(const struct wrep_write *w);

/* May thread `tid` open or create `name`, which is no database's own side file? Not if it may be SQLite on a previous database
 * (db/previous.h): its pages would be played into the next copy. 0; -EISDIR, with a log line. */
int wrep_pair_admit_side(struct wrep *w, const char *name, int flags, pid_t tid);

/* On the leader, starts the step of a join that a node which never writes asks for. False: another note. [raftlog's thread] */
bool wrep_pair_told(struct wrep *w, const struct rlog_note *note);

#endif

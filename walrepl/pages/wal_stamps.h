/* Recognizes a WAL transaction that would break the page checksums of SQLite's checksum VFS.
 *
 * That VFS (ext/misc/cksumvfs.c) keeps a checksum, here called a stamp, in the 8 reserved bytes of each
 * page. In SQLite 3.53 it leaves the -wal alone and stamps a page when a checkpoint copies it. The
 * replicated page is the one in the -wal: the daemon refuses such a checkpoint, and its own checkpoint
 * writes pages that the VFS then rejects. The transaction must therefore not commit.
 */
#ifndef WALREPL_PAGES_WAL_STAMPS_H
#define WALREPL_PAGES_WAL_STAMPS_H

#include "pages/capture.h"

/* `txn` is the undecided transaction of `c`, and `db_fd` its database file. Returns -ENOTSUP if a page of
 * `txn` lacks a valid stamp, and either page 1 of the file has one or `txn` reserves the 8 bytes.
 * Otherwise 0, -ENOMEM, or the -errno of a read. */
int wrep_wal_stamps_check(struct wrep_capture *c, const struct wrep_wal_txn *txn, int db_fd);

#endif

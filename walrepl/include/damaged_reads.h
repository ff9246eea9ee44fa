/* Reads of a damaged file. Some kernels turn each failed READ into EIO, which SQLite reports as "malformed". */
#ifndef WALREPL_DAMAGED_READS_H
#define WALREPL_DAMAGED_READS_H

#include "walrepl.h"

/* Repeats a wrep_file_read() that has failed with -EBADMSG. It checks each page, and takes a bad one from another member.
 * It does not need the repair: that runs through the applier, which may be waiting for the kernel's lock on the page being read.
 * Returns as wrep_file_read(), or -EAGAIN if a later call may succeed. [a thread that may wait a few seconds for members] */
ssize_t wrep_file_read_damaged(struct wrep_file *f, void *buf, size_t len, uint64_t off);

#endif

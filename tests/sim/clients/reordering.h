/* In some runs, half of the processes reorder, split and merge their writes to a -wal (tests/rig/reorder.h). sqlite_os.c calls
 * these functions for each descriptor, in the calling process. `--set reorders=1` forces that. Errors are -errno. */
#ifndef TESTS_SIM_CLIENTS_REORDERING_H
#define TESTS_SIM_CLIENTS_REORDERING_H

#include <stdint.h>
#include <sys/types.h>

void reordering_open(int fd, const char *path);
void reordering_close(int fd);

/* As sys_pwrite(). */
ssize_t reordering_write(int fd, const void *buf, size_t len, uint64_t off);

/* These write the frames that are held back: before a read, before a sync or a truncation, and before any lock call. */
int reordering_read(int fd, size_t len, uint64_t off);
int reordering_flush(int fd);
void reordering_lock(void);

#endif

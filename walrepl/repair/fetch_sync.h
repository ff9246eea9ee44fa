/* Makes the files of a snapshot transfer durable, with far fewer waits for the disk than one for each file. */
#ifndef WALREPL_REPAIR_FETCH_SYNC_H
#define WALREPL_REPAIR_FETCH_SYNC_H

#include <stddef.h>

#define WREP_FETCH_SYNC_BATCH 32

/* One thread at a time. */
struct wrep_fetch_sync {
	int file_system_fd; /* for syncfs(); -1: each file is synced */
	int fds[WREP_FETCH_SYNC_BATCH];
	size_t count;
};

/* About `files` files in or below the directory `dir_fd` are going to be written. */
void wrep_fetch_sync_begin(struct wrep_fetch_sync *s, int dir_fd, size_t files);
/* The file is complete. Takes `fd`, also on failure. 0 or -errno, which may concern an earlier file. */
int wrep_fetch_sync_add(struct wrep_fetch_sync *s, int fd);
/* Makes all added files durable. The caller syncs their directories afterwards. 0 or -errno. */
int wrep_fetch_sync_all(struct wrep_fetch_sync *s);
/* Closes what is left, without a sync. */
void wrep_fetch_sync_end(struct wrep_fetch_sync *s);

#endif

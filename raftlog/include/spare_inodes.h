/* Inodes that this process holds for its own files, in case another program takes all others. A commit needs no inode on a plain
 * disk, but a segment of the Raft log and a snapshot do.
 *
 * A spare inode is an empty file without a name. Only a mapping holds it, so it takes no descriptor and ends with the process.
 * [any thread] */
#ifndef RAFTLOG_SPARE_INODES_H
#define RAFTLOG_SPARE_INODES_H

/* Takes spare inodes in the directory `dir_fd`, up to 32 in all, if its file system has few left. Call it regularly. */
void rlog_spare_inodes_take(int dir_fd);

/* The number of spare inodes beyond the half that the Raft log may need. Never waits. */
unsigned rlog_spare_inodes_surplus(void);

/* As openat(2) with mode 0600, but uses a spare inode if no other is free. Returns a descriptor, or -1 with errno. */
int rlog_open_own(int dir_fd, const char *name, int flags);

#endif

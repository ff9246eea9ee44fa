/* The calls on open files of a volume. Each returns its result or -errno. */
#ifndef TESTS_SIM_FILES_H
#define TESTS_SIM_FILES_H

#include "lossy/disk.h"
#include "world/descriptor.h"

/* read(2) and write(2). */
ssize_t sim_file_read_next(struct sim_file *f, void *buf, size_t len);
ssize_t sim_file_write_next(struct sim_file *f, const void *buf, size_t len);

int sim_inode_stat(struct sim_volume *v, uint64_t ino, struct stat *st);
int sim_inode_chmod(struct sim_volume *v, uint64_t ino, mode_t mode);
int sim_inode_chown(struct sim_volume *v, uint64_t ino, uid_t uid, gid_t gid);
int sim_inode_utimens(struct sim_volume *v, uint64_t ino, const struct timespec times[2]);

/* A descriptor of the top of a volume. */
int sim_volume_open(struct sim_volume *v);

#endif

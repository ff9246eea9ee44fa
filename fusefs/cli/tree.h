/* A directory outside of the mount, with all that is in it. */
#ifndef FUSEFS_TREE_H
#define FUSEFS_TREE_H

/* Remove `name`, with all that is in it, from the directory `dir_fd`. No symbolic link is followed, and no other file system
 * is entered, whatever others rename meanwhile. 0, also if it is not there, or -errno. */
int fsd_tree_remove(int dir_fd, const char *name);

/* Move all that is in `path` into a file that fsd_tar_read() takes, without a name, in the directory `temp`; `taken`: when it
 * was so. A descriptor, or -errno after a line. */
int fsd_tree_pack(const char *path, const char *temp, const char *taken);

#endif

/* Disk space, directories, moving a large file, and the clock. Private to walrepl. */
#ifndef WALREPL_BASE_IO_H
#define WALREPL_BASE_IO_H

#include <dirent.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "whole.h"

/* A large regular file is moved from its temporary file to its place in slices. The page cache and the disk then hold it
 * once, not twice, and other work goes on in between. The last slice moves first, because only truncation frees dirty pages
 * on every kernel without writing them. */
#define WREP_SLICE_BYTES (2u << 20)
/* Copies the last slice of the first `*left` bytes (not 0) of `from_fd` to the same place behind `to_off` in `to_fd`. Then
 * cuts it off `from_fd`, and subtracts it from `*left`. 0; -errno: the call can be repeated. */
int wrep_move_slice(int from_fd, int to_fd, uint64_t to_off, uint64_t *left);

/* Opens the directory `name` of `at_fd` for reading; a link leads nowhere. NULL with errno. */
DIR *wrep_opendir_at(int at_fd, const char *name);
/* Remove the directory `name` of `at_fd`, if it is one, with all that is in it, as far as that goes. Links lead nowhere. */
void wrep_remove_tree(int at_fd, const char *name);

/* Is it space, or descriptors, that an attempt lacked? Then it is worth another one after a while. */
bool wrep_is_shortage(int rc);
/* What the operator has to do about the error of a file operation, such as "free some space". */
const char *wrep_remedy(int rc);
#define WREP_LEFT_BYTES (4u << 20) /* stay free, at the least */
/* Would its disk take `bytes` more, and leave what it takes to make the databases durable? That cuts the log, which gives space
 * back. 0 or -ENOSPC. */
int wrep_ask_room(int fd, uint64_t bytes);
/* The same for the file, if it were `size` bytes long; `more` are to be left besides. */
int wrep_ask_to_grow(int fd, uint64_t size, uint64_t more);
/* Take that room. 0 or -errno: nothing was taken. */
int wrep_make_room(int fd, uint64_t size);
/* Frees the blocks that were reserved behind the end of the file, and keeps its times. 0 or -errno. */
int wrep_release_room(int fd);
/* Does an overwrite of the file need new blocks? May read the list of all its extents. */
bool wrep_is_copy_on_write(int fd);

uint64_t wrep_now_ms(void); /* of a clock that only goes forward */

#endif

/* The application's directory, before it becomes a mount point and after. Paths are absolute and resolved. Functions that
 * return bool for success print a line on failure. */
#ifndef COMMANDS_SETUP_DATA_DIRECTORY_H
#define COMMANDS_SETUP_DATA_DIRECTORY_H

#include <stdint.h>

#define FSD_DIRECTORY_BLOCK_BYTES 4096U /* what the smallest file takes on a disk */

/* Is it a directory of the system, such as /etc or /var/lib? Prints nothing. */
bool fsd_directory_is_of_system(const char *path);

/* Refuses a directory of the system, a file, and the mount point of another file system. It may be missing. */
bool fsd_directory_can_be_replaced(const char *path);

/* What a copy takes on a disk. */
struct fsd_directory_need {
	uint64_t bytes;
	double inodes;	  /* each name of a file adds its share */
	bool is_for_node; /* a node reserves some inodes */
};

/* Refuses if the disk of `path`, which need not exist, lacks that room. The line ends with `alternative`. */
bool fsd_directory_has_room(const char *path, struct fsd_directory_need need,
			    const char *alternative);

/* Refuses a tree that `export` would not copy whole, or whose copy has no room at `destination`. The folders
 * `skipped` do not count. */
bool fsd_directory_can_be_copied(const char *path, const char *const *skipped,
				 const char *destination);

/* Is it, or would it be, on a file system that no other machine mounts? An unknown kind counts as shared. */
bool fsd_directory_is_on_own_disk(const char *path);

/* Is it a directory with nothing in it, except perhaps lost+found? Prints nothing. */
bool fsd_directory_is_empty(const char *path);

/* Is there a SQLite database in one of these trees? Links do not count. */
bool fsd_directory_has_database(const char *const *paths);

/* The size of the tree's SQLite databases with their -wal files, outside the folders `skipped`. 0 if the tree is missing. */
uint64_t fsd_directory_database_bytes(const char *path, const char *const *skipped);

/* Gives `path` the owner and the mode of `model`, narrowed if that has an access control list. */
bool fsd_directory_make_like(const char *path, const char *model);

#endif

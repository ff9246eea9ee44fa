/* libarchive, which only the commands for backups and archives load (base/dl.h). Call its functions through `fsd_la`. */
#ifndef COMMANDS_BACKUP_TREE_LIBARCHIVE_H
#define COMMANDS_BACKUP_TREE_LIBARCHIVE_H

#include <archive.h>
#include <archive_entry.h>
#include "base/dl.h"

#define FSD_LIBARCHIVE_FUNCTIONS(X)              \
	X(archive_entry_acl_types)               \
	X(archive_entry_copy_gname)              \
	X(archive_entry_copy_hardlink)           \
	X(archive_entry_copy_pathname)           \
	X(archive_entry_copy_symlink)            \
	X(archive_entry_free)                    \
	X(archive_entry_hardlink)                \
	X(archive_entry_new)                     \
	X(archive_entry_pathname)                \
	X(archive_entry_set_gid)                 \
	X(archive_entry_set_mode)                \
	X(archive_entry_set_mtime)               \
	X(archive_entry_set_size)                \
	X(archive_entry_set_uid)                 \
	X(archive_entry_sparse_add_entry)        \
	X(archive_entry_stat)                    \
	X(archive_entry_symlink)                 \
	X(archive_entry_xattr_add_entry)         \
	X(archive_entry_xattr_clear)             \
	X(archive_entry_xattr_next)              \
	X(archive_entry_xattr_reset)             \
	X(archive_errno)                         \
	X(archive_error_string)                  \
	X(archive_filter_bytes)                  \
	X(archive_free)                          \
	X(archive_read_data)                     \
	X(archive_read_free)                     \
	X(archive_read_header_position)          \
	X(archive_read_new)                      \
	X(archive_read_next_header)              \
	X(archive_read_open)                     \
	X(archive_read_open_fd)                  \
	X(archive_read_support_filter_all)       \
	X(archive_read_support_format_raw)       \
	X(archive_read_support_format_tar)       \
	X(archive_write_add_filter_gzip)         \
	X(archive_write_add_filter_lz4)          \
	X(archive_write_add_filter_none)         \
	X(archive_write_add_filter_xz)           \
	X(archive_write_add_filter_zstd)         \
	X(archive_write_close)                   \
	X(archive_write_data)                    \
	X(archive_write_finish_entry)            \
	X(archive_write_header)                  \
	X(archive_write_new)                     \
	X(archive_write_open_fd)                 \
	X(archive_write_set_bytes_in_last_block) \
	X(archive_write_set_format_option)       \
	X(archive_write_set_format_pax)

extern struct fsd_libarchive {
	FSD_LIBARCHIVE_FUNCTIONS(FSD_DL_POINTER)
} fsd_la;

/* Fills in `fsd_la`, once. Without the library the process complains and exits, so that no caller takes a sound backup for a
 * damaged one. Nothing is cleaned up then, so a command calls it before it creates a named file. [any thread] */
void fsd_libarchive_load(void);

#endif

/* The record of a reload: items of one size, each followed by `text_bytes` of text with its NUL, padded to the items' alignment.
 *
 *	VERSION   INODE ...   HANDLE [NAME ...] ...   LOCK ...   COPIER ...
 *
 * It is in the machine's byte order, and never leaves the process. Handles come in the order of their numbers. Any change, also of
 * walrepl's structs or of a stored enum, needs a new FSD_RECORD_VERSION.
 */
#ifndef FUSEFS_RELOAD_RECORD_H
#define FUSEFS_RELOAD_RECORD_H

#include "carried.h"
#include "mount/mount.h"

struct fsd_recorded_inode {
	struct wrep_carried_file file;
	uint64_t lookups, kept_as;
	int64_t size; /* the kernel's; -1: not known */
	uint32_t store_losses, reported_store_losses, owner;
	int32_t backing_id; /* for passthrough, or 0 */
	bool is_open, is_known, has_pages, has_had_flock;
};

struct fsd_recorded_handle {
	uint64_t inode, opened_version;
	int32_t flags, thread, process, flock_process, stale_for;
	uint32_t roles, counter, doubted_counter, store_losses;
	uint8_t opener, io;
	bool closes_unseen, was_synced, refused, lost, is_broken, may_be_late, syncs;
	bool may_drop, has_flock, is_listing_cached;
};

struct fsd_item {
	enum : uint32_t {
		FSD_ITEM_VERSION,
		FSD_ITEM_INODE,
		FSD_ITEM_HANDLE,
		FSD_ITEM_NAME,
		FSD_ITEM_LOCK,
		FSD_ITEM_COPIER
	} type;
	uint32_t text_bytes; /* the path of an inode, or a name of a directory's listing */
	uint64_t
		number; /* the version; that of the inode or handle; or the ID of a copier's file */
	union {
		struct fsd_recorded_inode inode;
		struct fsd_recorded_handle handle;
		uint32_t name_type;
		struct wrep_carried_lock lock;
		struct {
			uint64_t version;
			int32_t process;
		} copier;
	};
};

/* Closes the descriptors that fsd_record_write() has left for a successor. */
void fsd_record_discard(void);

#endif

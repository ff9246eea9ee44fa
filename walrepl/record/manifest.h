/* The manifest: what a snapshot of the Raft log says of this node's files. Private to walrepl.
 *
 * It is the payload of raftlog's snapshot, so it is replaced atomically, together with the index from
 * which the log is delivered again after a restart.
 */
#ifndef WALREPL_RECORD_MANIFEST_H
#define WALREPL_RECORD_MANIFEST_H

#include <stdbool.h>
#include <stddef.h>
#include "base/xattr.h"
#include "record/entry.h"

/* One database: its file on disk holds everything up to `version`, and perhaps more (snapshot/restore.c). */
struct wrep_manifest_db {
	const char *name; /* see wrep_manifest_keep() */
	uint64_t id;
	uint64_t version;
	uint64_t index; /* of the entry that led to it: entries up to here are not applied again */
	/* As of a version that may be newer than `version`, and older than what will be redone. */
	uint64_t checksum;
	int64_t mtime_ns; /* as in struct wrep_version */
	uint32_t page_size, page_count;
	uint16_t tail; /* as in struct wrep_entry */
	uint16_t copy_mark; /* as in struct wrep_version */
	bool wal_mode : 1;
	bool plain : 1;    /* an ordinary file */
	bool is_copy : 1; /* as in struct wrep_version */
	bool is_unqueried : 1; /* the same */
	/* An entry behind `names_index` removes it, and its file was gone already. */
	bool gone : 1;
	/* It has one page, whose hash is `checksum`, and needs no file of hashes. */
	bool without_sumfile : 1;
	bool is_hard_link : 1;
	union {
		uint32_t wal_salt[2];
		uint64_t link_to; /* the file of a hard link, which has a lower id */
	};
	/* Pages that the database file lacks are in the first `wal_frames` frames of the -wal with this
	 * salt (0: it lacks none). */
	uint32_t wal_frames;
	/* Its last so many transactions, up to `version`, are in its backlog (db/backlog.h); 0: there is none. */
	uint32_t backlog;
};

/* How long its file is. */
static inline uint64_t wrep_manifest_file_bytes(const struct wrep_manifest_db *d)
{
	const uint64_t whole = (uint64_t)d->page_count * d->page_size;

	return whole && d->tail ? whole - d->page_size + d->tail : whole;
}

/* One directory, and what it looks like. */
struct wrep_manifest_dir {
	const char *path; /* see wrep_manifest_keep() */
	uint64_t id;
	uint32_t mode, uid, gid;
	int64_t mtime_ns;
};

/* Where a symbolic link leads, which is one of the databases. */
struct wrep_manifest_link {
	uint64_t id;
	char *target;
};

/* An extended attribute of one of the databases, or of the directories. */
struct wrep_manifest_xattr {
	uint64_t id;
	struct wrep_xattr *xattr; /* alone */
};

struct wrep_manifest {
	/* The files may hold what entries up to here wrote: only when these are applied again do they
	 * hold what the checksums say. */
	uint64_t redo_until;
	size_t count, capacity;
	struct wrep_manifest_db *dbs; /* in no order before wrep_manifest_sort() */
	/* Those of the GROUP entries behind the snapshot, up to this one, that took effect: state/multi_list.c
	 * says why. */
	uint64_t judged_until;
	size_t group_count;
	uint64_t *groups; /* indices, ascending */
	/* All names are as this entry left them: those that come up to here make, remove and rename
	 * nothing again. 0 before version 3. */
	uint64_t names_index;
	size_t dir_count, dir_capacity;
	struct wrep_manifest_dir
		*dirs; /* in the order of their paths, so each behind that which it is in */
	size_t link_count, link_capacity;
	struct wrep_manifest_link *links; /* in no order */
	size_t xattr_count, xattr_capacity;
	struct wrep_manifest_xattr *xattrs; /* in no order */
	struct wrep_manifest_texts *texts;  /* wrep_manifest_keep() */
};

void wrep_manifest_clear(struct wrep_manifest *m);
/* Copies `len` bytes of a name and adds a NUL. The copy lasts until wrep_manifest_clear(). NULL: out of memory. */
const char *wrep_manifest_keep(struct wrep_manifest *m, const char *text, size_t len);
/* Room for one more at the end, zeroed; NULL: out of memory. */
struct wrep_manifest_db *wrep_manifest_add(struct wrep_manifest *m);
/* By id; wrep_manifest_find() wants it so. */
void wrep_manifest_sort(struct wrep_manifest *m);
/* The same for a directory; wrep_manifest_sort_dirs() is to follow. */
struct wrep_manifest_dir *wrep_manifest_add_dir(struct wrep_manifest *m);
/* Take a copy of `len` bytes. 0 or -ENOMEM. */
int wrep_manifest_add_link(struct wrep_manifest *m, uint64_t id, const char *target, size_t len);
/* Take copies of all that are in the list. 0 or -ENOMEM. */
int wrep_manifest_add_xattrs(struct wrep_manifest *m, uint64_t id, const struct wrep_xattr *list);
void wrep_manifest_sort_dirs(struct wrep_manifest *m);
/* The directory at `path`, or NULL. They must be sorted. */
const struct wrep_manifest_dir *wrep_manifest_find_dir(const struct wrep_manifest *m,
						       const char *path);
struct wrep_manifest_db *wrep_manifest_find(const struct wrep_manifest *m, uint64_t id);

/* Take a copy of `indices`. 0 or -ENOMEM. */
int wrep_manifest_set_groups(struct wrep_manifest *m, uint64_t judged_until,
			     const uint64_t *indices, size_t count);

struct rlog_buf *wrep_manifest_encode(const struct wrep_manifest *m); /* NULL: out of memory */
/* 0, -EBADMSG (not one, or of a later version), -ENOMEM. */
int wrep_manifest_decode(const struct rlog_buf *buf, struct wrep_manifest *out);

#endif

/* The entries that walrepl puts into the Raft log, and their encoding. Private to walrepl.
 *
 * A transaction is zero or more PAGES entries (only when it is too large for one entry) followed by
 * one COMMIT entry, all submitted in order by one node within one term: a COMMIT of another term than
 * its PAGES takes no effect. Nothing is visible before the COMMIT. One that was given up after some
 * PAGES is followed by a DISCARD, which changes nothing that a COMMIT could lead to: it lets all nodes
 * forget the PAGES. A transaction over several databases ends in one GROUP entry, which holds the COMMIT
 * of each of them; before it come the PAGES of each.
 *
 * PAGES may be sent before the transaction is complete (txn/streaming.c), so they may hold what is not of it
 * after all. The last image of a page in the log counts; a page above the COMMIT's
 * `page_count`, and one that the COMMIT names as dropped, does not count at all.
 *
 * All numbers are little-endian; a diagram stands in record/entry.c.
 */
#ifndef WALREPL_RECORD_ENTRY_H
#define WALREPL_RECORD_ENTRY_H

#include <stddef.h>
#include "bytes.h"
#include "raftlog.h"
#include "walrepl.h"

enum wrep_entry_type {
	WREP_ENTRY_CREATE = 1, /* a file appears, empty or with its first commit */
	WREP_ENTRY_UNLINK = 2,
	WREP_ENTRY_SETATTR = 3,
	WREP_ENTRY_PAGES = 4,
	WREP_ENTRY_COMMIT = 5,
	WREP_ENTRY_DISCARD = 6, /* the COMMIT of these PAGES will not come */
	WREP_ENTRY_GROUP = 7,	/* the COMMITs of several databases, all or none */
	WREP_ENTRY_MKDIR = 10,	/* a directory appears, empty */
	WREP_ENTRY_RMDIR = 11,
	WREP_ENTRY_RENAME = 12, /* a database gets another name, in place of the one that has it */
	WREP_ENTRY_XATTR = 13, /* a file, or a directory, gets an extended attribute, or loses it */
};

/* Entries stay below this, except a COMMIT or PAGES that holds a single page. */
#define WREP_ENTRY_BYTES (1u << 20)
#define WREP_NAME_MAX WREP_PATH_MAX

/* How the transaction was written, which decides how it is applied. REPLACE: not by SQLite (`cp`
 * over the database). Applications might not notice that their cache is outdated, so their handles
 * are revoked. PLAIN: the result is a regular file, not a database (txn/plain.h). */
enum wrep_commit_mode {
	WREP_COMMIT_WAL = 1,
	WREP_COMMIT_ROLLBACK = 2,
	WREP_COMMIT_REPLACE = 3,
	WREP_COMMIT_PLAIN = 4,
};

/* A regular file is cut into pages of this size, for its checksum and for the log. The last page is
 * padded with zeros. */
#define WREP_PLAIN_PAGE_BYTES 4096u

/* What a conditional RENAME expects of its target. */
struct wrep_rename_condition {
	bool is_set;
	uint64_t id;	  /* of the file that has the name; 0: the name is free */
	uint64_t version; /* that file has no later one */
};

/* What a SETATTR says beside `mode`, `uid`, `gid` and `mtime_ns`. */
struct wrep_entry_setattr {
	uint32_t valid; /* WREP_ATTR_* */
	int64_t atime_ns;
	uint32_t atime_omit, mtime_omit;
};

/* The value of an XATTR. */
struct wrep_entry_xattr {
	const uint8_t *value; /* NULL: the attribute is removed */
	uint32_t bytes;
};

/* Where a symbolic link leads. */
struct wrep_entry_link {
	const char *target; /* without a NUL */
	uint32_t bytes;
};

/* The first commit of a regular file that is complete when it appears: a COMMIT entry with all pages. */
struct wrep_entry_content {
	const uint8_t *commit; /* NULL: the file begins empty, at version 0 */
	uint32_t bytes;
};

/* The `db_id` in such a COMMIT. The file's ID is not known before the entry is in the log. */
#define WREP_CONTENT_ID UINT64_MAX

/* One decoded entry. Pointers point into the buffer it was decoded from. */
struct wrep_entry {
	enum wrep_entry_type type;
	/* CREATE, MKDIR: `name`, mode, uid, gid (the id becomes the index of this entry).
	 * All others: `db_id`, of SETATTR, XATTR and RMDIR that of a directory; RENAME: `name`, too; XATTR: `name` is the
	 * attribute's. */
	uint64_t db_id;
	uint32_t mode, uid, gid;
	bool keep;	  /* RENAME: of no effect where the name is taken */
	bool exchanges;	  /* RENAME: `condition.id` has the name, and gets that of `db_id` */
	int64_t mtime_ns; /* SETATTR, and what is `plain` or `is_timed` */
	struct wrep_entry_setattr setattr;
	struct wrep_entry_xattr xattr;
	uint64_t link_to; /* CREATE of a hard link: the file that gets one more name; else 0 */
	struct wrep_entry_link link;		/* CREATE, if `plain` */
	struct wrep_entry_content content;	/* CREATE */
	struct wrep_rename_condition condition; /* RENAME */
	struct wrep_precondition precondition;
	uint32_t member_count; /* GROUP: see wrep_entry_member() */
	/* PAGES, COMMIT, DISCARD: which transaction; unique over all nodes and restarts. */
	uint64_t origin, sequence;
	bool is_query; /* DISCARD: of no transaction; SQLite has queried version `sequence` */
	uint32_t part; /* PAGES: 0, 1, ...; COMMIT: how many PAGES came before */
	bool plain;    /* PAGES, COMMIT: of a regular file; CREATE: of a symbolic link */
	/* COMMIT */
	enum wrep_commit_mode commit_mode; /* PLAIN, if `plain` */
	bool checks_directories; /* it makes no database if a directory has a side file's name */
	bool is_timed;		 /* it is a database's, and has `mtime_ns` */
	bool joins;		 /* it is a step of a join (state/unqueried.h) */
	uint16_t tail;	       /* of a regular file or a copy: the bytes of its last page; 0: all */
	uint64_t base_version; /* it leads from this version to base_version + 1 */
	uint64_t checksum;     /* of the whole database afterwards (pagesum.h) */
	uint32_t page_count;   /* size of the database afterwards */
	uint32_t total_pages;  /* that count in the whole transaction, all parts */
	uint32_t dropped_count; /* of the parts' pages, those that do not; then no image is in it */
	const uint8_t *dropped; /* dropped_count little-endian u32, ascending */
	/* PAGES, COMMIT */
	uint32_t page_size;
	uint32_t image_count;  /* in this entry */
	const uint8_t *pgnos;  /* image_count little-endian u32, see wrep_entry_pgno() */
	const uint8_t *images; /* image_count * page_size bytes */
	/* Last, so that a commit need not clear or copy it. */
	char name[WREP_NAME_MAX + 1];
};

/* The part of an entry that is in use while its name is empty. */
#define WREP_ENTRY_NAMELESS_BYTES (offsetof(struct wrep_entry, name) + 1)

/* The cluster's settings (include/cluster_settings.h) are stored as the extended attributes of this ID, which no file has. */
#define WREP_SETTINGS_ID 0u

static inline bool wrep_entry_is_setting(const struct wrep_entry *e)
{
	return e->type == WREP_ENTRY_XATTR && e->db_id == WREP_SETTINGS_ID;
}

/* The level of the entry's form (format.h), for struct rlog_request. A form that a higher level adds is recognized here. */
static inline unsigned wrep_entry_level(const struct wrep_entry *e)
{
	return wrep_entry_is_setting(e) && e->precondition.version_below ? 11 : RLOG_FORMAT_OLDEST;
}

/* The file's size in bytes after this COMMIT. */
static inline uint64_t wrep_entry_file_bytes(const struct wrep_entry *e)
{
	return (uint64_t)e->page_count * e->page_size - (e->tail ? e->page_size - e->tail : 0);
}

static inline uint32_t wrep_entry_number(const uint8_t *numbers, uint32_t i)
{
	return rlog_get32(numbers + (size_t)i * 4);
}

static inline uint32_t wrep_entry_pgno(const struct wrep_entry *e, uint32_t i)
{
	return wrep_entry_number(e->pgnos, i);
}

static inline uint32_t wrep_entry_dropped(const struct wrep_entry *e, uint32_t i)
{
	return wrep_entry_number(e->dropped, i);
}

/* Decodes an entry. 0 or -EBADMSG. Checks bounds, enums, names (wrep_names_path_valid()), the page size (a
 * power of two, 512..65536; 0 in a COMMIT that leaves an empty database), and the numbers of present and
 * dropped pages (not 0, ascending, none above a COMMIT's page_count, and not a database's lock page). */
int wrep_entry_decode(const struct rlog_buf *buf, struct wrep_entry *out);

/* The attributes that a SETATTR changes. */
struct wrep_attr wrep_entry_attr(const struct wrep_entry *e);

/* Decodes the next COMMIT of a GROUP that has passed decoding, in ascending order of the databases'
 * IDs. `*at` is 0 at first, and moves on. False after the last. */
bool wrep_entry_member(const struct rlog_buf *buf, size_t *at, struct wrep_entry *out);

/* The COMMIT in a decoded CREATE that has content, for the file `id`. */
void wrep_entry_first_commit(const struct wrep_entry *create, uint64_t id, struct wrep_entry *out);

/* Encode an entry without images. NULL: out of memory. */
struct rlog_buf *wrep_entry_encode(const struct wrep_entry *e);

/* Encodes a PAGES or COMMIT entry with room for `e->image_count` images and `e->dropped_count`
 * dropped page numbers. The pointers in `e` then point into the new buffer, where the caller casts
 * away const and fills in images and numbers before it submits the entry. NULL: out of memory. */
struct rlog_buf *wrep_entry_alloc(struct wrep_entry *e);
void wrep_entry_set_pgno(struct wrep_entry *e, uint32_t i, uint32_t pgno);
void wrep_entry_set_dropped(struct wrep_entry *e, uint32_t i, uint32_t pgno);

/* As wrep_entry_alloc(), for a GROUP of `count` COMMIT entries, at least two, in ascending order of their databases. */
struct rlog_buf *wrep_entry_alloc_group(struct wrep_entry *members, uint32_t count);
/* How many images each of `count` members may have in a GROUP, maybe none. */
uint32_t wrep_entry_group_images_max(uint32_t page_size, uint32_t count);
/* How many dropped pages each of `count` members may name in a GROUP. */
uint32_t wrep_entry_group_dropped_max(uint32_t count);

/* How many images of `page_size` bytes fit into one PAGES or COMMIT entry; at least 1. Decoding
 * refuses an entry with more. */
uint32_t wrep_entry_images_max(uint32_t page_size);
/* How many pages a COMMIT can drop. */
#define WREP_ENTRY_DROPPED_MAX 262000u

#endif

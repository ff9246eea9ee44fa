/* Looking at the Raft log of a node that does not run. */
#ifndef WALREPL_INSPECT_H
#define WALREPL_INSPECT_H

#include "walrepl.h"

/* Is a snapshot transfer unfinished, so that the files in the data directory do not match the log's
 * snapshot? `state_fd` as in wrep_config. */
bool wrep_is_unfit(int state_fd);

enum wrep_description_kind {
	WREP_DESCRIBES_CREATE,
	WREP_DESCRIBES_UNLINK,
	WREP_DESCRIBES_SETATTR,
	WREP_DESCRIBES_PAGES, /* a part of a transaction that one entry cannot hold */
	WREP_DESCRIBES_COMMIT,
	WREP_DESCRIBES_DISCARD, /* the parts before it have no COMMIT */
	WREP_DESCRIBES_GROUP,	/* the COMMITs of several databases, all or none */
	WREP_DESCRIBES_MKDIR,
	WREP_DESCRIBES_RMDIR,
	WREP_DESCRIBES_RENAME,
	WREP_DESCRIBES_XATTR,
};

/* What an entry says, without its page images. */
struct wrep_description {
	enum wrep_description_kind kind;
	/* Index of the database's CREATE entry, or the directory's MKDIR; in these themselves 0. */
	uint64_t db_id;
	uint64_t
		link_to; /* CREATE of a hard link: its file, whose name wrep_history_add() puts in `to` */
	bool has_content; /* CREATE: it is also the file's first COMMIT, and has the fields of one */
	/* CREATE, MKDIR; of others "" unless wrep_history_add() knows it */
	char name[WREP_PATH_MAX + 1];
	bool is_dir; /* as wrep_history_add() knows it; RMDIR */
	char to[WREP_PATH_MAX +
		1]; /* RENAME; CREATE of a symbolic link: where it leads, or the beginning of that; XATTR: which */
	bool keep;    /* RENAME: not if the name is taken */
	bool removes; /* XATTR */
	/* RENAME: only if this file has the name (0: none), and has no later version */
	bool is_conditional;
	bool exchanges; /* and that file or directory gets the previous name */
	uint64_t target_id, target_version;
	struct wrep_precondition precondition;
	uint64_t
		replaced; /* RENAME: by wrep_history_add(), the id of the database, or directory, that goes */
	/* CREATE, MKDIR, SETATTR */
	unsigned attr_valid; /* WREP_ATTR_* */
	mode_t mode;
	uid_t uid;
	gid_t gid;
	/* PAGES, COMMIT, DISCARD */
	uint64_t origin, sequence; /* of the transaction */
	uint32_t node;		   /* that wrote it; 0: unknown */
	bool is_query;		   /* DISCARD: it reports a query of version `sequence` instead */
	/* PAGES, COMMIT */
	uint32_t part; /* PAGES: 0, 1, ...; COMMIT: how many PAGES came before */
	uint32_t page_size;
	uint32_t pages; /* in this entry */
	/* COMMIT */
	uint64_t base_version;	 /* leads from it to base_version + 1 */
	uint64_t checksum;	 /* of the whole database afterwards */
	int64_t time_ms;	 /* of a database's commit, by its node's clock; 0: unknown */
	uint32_t total_pages;	 /* that count, in all parts */
	uint32_t dropped_pages;	 /* of the parts, that do not */
	uint32_t page_count;	 /* of the database afterwards */
	bool wal;		 /* else written with a rollback journal, or: */
	bool plain;		 /* of an ordinary file */
	bool checks_directories; /* it makes no database if a directory has a side file's name */
	bool replaces;		 /* it is a copy of a database */
	bool joins;		 /* it joins a database with its copied side file */
	/* GROUP: the COMMITs */
	struct wrep_description *members; /* NULL for other kinds */
	uint32_t member_count;
};

/* Decodes an entry into `out`. 0; -EBADMSG: damaged, or of a later version; -ENOMEM. */
int wrep_describe(const struct rlog_buf *buf, struct wrep_description *out);
void wrep_description_clear(struct wrep_description *d);

/* A database as the snapshot and the entries so far leave it. */
struct wrep_history_db {
	uint64_t id;
	const char *name;
	uint64_t version, checksum;
	uint32_t page_size, page_count;
	bool plain; /* it is an ordinary file; one without pages may become either */
	/* From the snapshot, 0 without: the entry that led to the version in the files, and how many
	 * frames of its -wal the database file needs. */
	uint64_t index;
	uint32_t wal_frames;
};

/* The replicated state without the files: which databases there are and at which versions, from a
 * log's snapshot and entries alone, by the rules of state/. Memory for the names of the databases
 * that live. */
struct wrep_history;
struct wrep_history *wrep_history_new(void); /* NULL when out of memory */
void wrep_history_free(struct wrep_history *h);

/* Begin with the log's snapshot, at `index`, before the first entry. Checksums and sizes may be
 * of a later version until the entries have been added. 0; -EBADMSG: the payload is damaged or of a later version; -ENOMEM. */
int wrep_history_start(struct wrep_history *h, uint64_t index, const struct rlog_buf *payload);

/* The index that the log must reach for the files to be whole, because a leader may have sent pages
 * that are newer than the snapshot. 0: any. */
uint64_t wrep_history_wants(const struct wrep_history *h);

/* wrep_history_add() takes the next entry, of `term`, in the order of the log, without those that were dropped. It fills in
 * `d->db_id` and `d->name` where they are known, also of a group's members. Returns one of these, or -ENOMEM. */
enum {
	/* Every node passes it over: built on another version, an incomplete transaction, a database
	 * that is gone or is there already. */
	WREP_HISTORY_PASSED_OVER,
	WREP_HISTORY_TAKES_EFFECT,
	WREP_HISTORY_IN_SNAPSHOT, /* the snapshot includes it already */
};
int wrep_history_add(struct wrep_history *h, uint64_t index, uint64_t term,
		     struct wrep_description *d);

/* Calls `each` for every directory, in no order. */
int wrep_history_directories(const struct wrep_history *h,
			     int (*each)(void *arg, uint64_t id, const char *path), void *arg);

/* Calls `each` for every database that lives, oldest first. Returns 0, or what `each` returned. */
int wrep_history_databases(const struct wrep_history *h,
			   int (*each)(void *arg, const struct wrep_history_db *db), void *arg);

#endif

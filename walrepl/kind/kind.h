/* When a file becomes a database, and when a regular file. Pure rules, for any thread.
 *
 * A new file has no kind yet. It is EMPTY if the Raft log has created it. It is UNDECIDED if only this node has it, because
 * of its name or the mount's options, or because the node cannot write. It becomes a database when
 *
 *   SQLite makes its -journal or -wal       as in every journal mode but MEMORY and OFF,
 *   SQLite writes it under EXCLUSIVE        as in these two, even if the first page that comes has no header, or
 *   a program copies a database into it     as cp does: it is a regular file until a commit finds it complete (txn/upload.h).
 *
 * Any other first write makes a regular file, or a local one. A name like *.db has the Raft log create the file under any
 * options (db/naming.h). It does not decide the kind.
 *
 * Later, only new content changes the kind, at its commit. A regular file that holds a complete database then becomes one,
 * and a database that is overwritten with anything else becomes a regular file. kind.c has the exceptions.
 * An emptied file is decided anew. A rename keeps the kind, but copies a local file to a new EMPTY one if the new name is
 * replicated (file/promotion.c).
 *
 * The writer's node decides. The other nodes take the kind from the COMMIT entry.
 */
#ifndef WALREPL_KIND_KIND_H
#define WALREPL_KIND_KIND_H

#include "sqlite/formats.h"

/* The kind of a file that is not a side file of a database. Those keep the enum wrep_kind of their name. */
enum wrep_content_kind {
	WREP_IS_UNDECIDED,
	WREP_IS_LOCAL,
	WREP_IS_EMPTY,
	WREP_IS_REGULAR,
	WREP_IS_COPY, /* a database that another program than SQLite is writing */
	WREP_IS_DATABASE,
	/* Only as results of wrep_kind_decide(): */
	WREP_IS_REFUSED, /* the mount allows no such file */
	WREP_IS_UP_TO_LOCK, /* DATABASE if the writer holds EXCLUSIVE; else ask again with `lacks_lock` */
};

enum wrep_kind_event {
	WREP_ON_WRITE,	   /* or a change of its size */
	WREP_ON_SIDE_FILE, /* a process that has it open has made its -journal or -wal */
	WREP_ON_COMMIT,	   /* close or fsync */
};

struct wrep_kind_facts {
	enum wrep_content_kind kind; /* so far */
	enum wrep_kind_event event;
	enum wrep_content content; /* how the write begins; at a commit, the file */
	bool replicates_files;	   /* --files=replicate */
	/* UNDECIDED: */
	const char *name;
	bool has_free_name; /* a side-file suffix in it means nothing */
	bool must_be_local; /* a pattern of local names matches */
	bool may_be_local;  /* the same, or --files=local */
	bool is_short;	    /* the write is at offset 0, and shorter than any page */
	/* UNDECIDED and EMPTY: */
	bool lacks_lock; /* the writer is known not to hold SQLite's EXCLUSIVE lock */
	/* EMPTY and COPY: */
	bool is_upload; /* the change begins or continues an upload (txn/upload.h) */
	/* REGULAR and COPY: */
	bool is_image;	      /* it is a complete database */
	bool has_failed;      /* a write has failed */
	bool keeps_lock_page; /* its checksum counts the page at 1 GiB, which no database has */
};

/* The kind of the file after the event. */
enum wrep_content_kind wrep_kind_decide(const struct wrep_kind_facts *facts);
/* May one event, or the begin of a transaction, change the kind like that? Both assert it. */
bool wrep_kind_may_change(enum wrep_content_kind from, enum wrep_content_kind to);

#endif

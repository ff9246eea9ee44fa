/* The table of byte-range locks: which owner has locked which bytes of which file.
 *
 * An owner's ranges on a file are split, merged and converted as fcntl(2) describes. Owners are searched in the order of
 * their first locks, as in Linux. Pure: no thread, no lock, no clock.
 */
#ifndef WALREPL_LOCK_FCNTL_TABLE_H
#define WALREPL_LOCK_FCNTL_TABLE_H

#include "hash.h"
#include "locks.h"

struct wrep_range {
	struct wrep_bytes bytes;
	int type;	     /* F_RDLCK or F_WRLCK */
	uint64_t since_ms;   /* of the oldest lock that was merged into it */
	uint64_t blocked_ms; /* when it was last in another application's way; 0: never */
};

/* What fcntl_expected.c has seen of an owner's transactions. */
struct wrep_lock_pattern {
	enum {
		WREP_PATTERN_READS,  /* or is in no transaction */
		WREP_PATTERN_WAITED, /* for its read mark */
		WREP_PATTERN_REPEATS, /* it has released that mark, perhaps to take a newer snapshot */
		WREP_PATTERN_WRITES, /* it has asked for the write lock */
	} step;
	unsigned score;
	uint64_t turn_until_ms;
};

/* An owner that has locks on one file. */
struct wrep_lock_holder {
	TAILQ_ENTRY(wrep_lock_holder) link;
	struct wrep_lock_owner owner; /* with the handle of its last call */
	pid_t process;
	uint64_t changed_ms; /* its last call */
	bool is_ofd;	     /* for certain: the locks have outlasted a close by `process` */
	bool may_end; /* a descriptor of its handle was closed, and the RELEASE may be on its way */
	bool blocks_applier; /* the daemon was refused a lock that it needs, since these last changed */
	bool tried_to_write; /* it has asked for the WAL write lock since its locks last changed */
	/* Its last read mark has waited for a commit. SQLite takes it again by this time, unless it had seen that commit. */
	uint64_t repeats_until_ms;
	struct wrep_lock_pattern pattern;
	struct wrep_range *ranges; /* ascending, disjoint, at least one */
	size_t count, room;
};

/* A file that has locks. */
struct wrep_locked_file {
	uint64_t number;
	UT_hash_handle hh;
	TAILQ_HEAD(, wrep_lock_holder) holders;
};

/* All zero is empty. */
struct wrep_lock_table {
	struct wrep_locked_file *files;
};

void wrep_lock_table_clear(struct wrep_lock_table *t);
/* The file with that number, or NULL if it has no locks. Every function with a const `file` accepts NULL. */
struct wrep_locked_file *wrep_lock_table_file(const struct wrep_lock_table *t, uint64_t number);
/* The owner's entry for the file, or NULL if it has no lock on it. */
struct wrep_lock_holder *wrep_lock_table_holder(const struct wrep_locked_file *file,
						const struct wrep_lock_owner *owner);

/* Locks or unlocks, whatever other owners hold. 0, or -ENOLCK: out of memory, and nothing has changed. */
int wrep_lock_table_set(struct wrep_lock_table *t, uint64_t number,
			const struct wrep_lock_owner *owner, const struct wrep_lock *lock,
			uint64_t now_ms);
/* Ends all of the holder's locks. Frees it, and also the file if that has no other. */
void wrep_lock_table_drop(struct wrep_lock_table *t, struct wrep_locked_file *file,
			  struct wrep_lock_holder *holder);

/* The holder's first range that is in the way of a lock of `type` on `bytes`, or NULL. `holder` may be NULL. */
const struct wrep_range *wrep_lock_table_meets(const struct wrep_lock_holder *holder, int type,
					       struct wrep_bytes bytes);

/* Has an application had a range that conflicts with a lock of `type` on `bytes` since `before_ms` or earlier? */
bool wrep_lock_table_is_held(const struct wrep_locked_file *file, int type, struct wrep_bytes bytes,
			     uint64_t before_ms);

static inline struct wrep_lock_holder *wrep_lock_table_first(const struct wrep_locked_file *file)
{
	return file ? TAILQ_FIRST(&file->holders) : NULL;
}
#define WREP_EACH_HOLDER(h, file) \
	for (struct wrep_lock_holder *h = wrep_lock_table_first(file); h; h = TAILQ_NEXT(h, link))

#endif

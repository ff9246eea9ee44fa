/* What a daemon carries over to its successor, which continues the same mount. It needs `cluster_locks`.
 *
 *	predecessor   no transaction ──→ wrep_carry_settle() ──→ wrep_freeze() ──→ describes files and locks ──→ wrep_close()
 *	successor     wrep_open() ──→ has caught up ──→ wrep_freeze() ──→ finds, opens and locks the files ──→ wrep_thaw()
 *
 * The successor starts as after a crash, with every database closed. So whatever has happened to a file in between shows only
 * in its two descriptions. Both structs are stored in the host's record. Any thread may call these functions, with no lock held.
 */
#ifndef WALREPL_CARRIED_H
#define WALREPL_CARRIED_H

#include "locks.h"

struct wrep_carried_file {
	uint64_t
		id; /* of the replicated file or directory; of a local file, that of its directory */
	/* The next fields describe the replicated file. For a side file, they describe its database. */
	uint64_t version, checksum;
	uint32_t page_size, counter;
	uint16_t copy_mark;
	bool is_database, is_regular, wal_mode;
	bool is_unread; /* no connection has its present change counter */
	bool unreported_loss, loss_bars_rename;
	uint8_t kind; /* enum wrep_kind */
	bool is_dir, is_nameless, is_revoked;
	int32_t fd; /* if it is open: its backing file, which the host passes on and closes; else -1 */
};

/* One range of fcntl locks, one flock, or the range lease of one owner. */
struct wrep_carried_lock {
	enum : uint8_t { WREP_CARRIED_RANGE, WREP_CARRIED_FLOCK, WREP_CARRIED_LEASE } kind;
	bool is_ofd, is_local, is_lost, is_overtaken, has_lost_writes;
	struct wrep_lock lock;
	uint64_t owner, file, ticket, held_term, held_serial, until_ms, late_version;
	const struct wrep_handle *handle; /* the host translates it */
	struct wrep_flock *claimed;	  /* private to the successor */
};

/* ---- both --------------------------------------------------------------------------------------- */

/* Makes the applier stand still between two jobs, until wrep_thaw(). A stop then applies nothing more, and takes no snapshot.
 * False: it has not come there within `timeout_ms`, or the node has not caught up. */
bool wrep_freeze(struct wrep *w, unsigned timeout_ms);
void wrep_thaw(struct wrep *w);

/* ---- the predecessor ---------------------------------------------------------------------------- */

/* Takes a snapshot, so that the successor has little to replay. */
void wrep_carry_prepare(struct wrep *w);
/* Sets whether WAL connections are kept from sharing a read mark that their process has already, which takes no lock call. SQLite
 * repeats its attempt for ten seconds. */
void wrep_carry_drain(struct wrep *w, bool on);
/* Begins to commit the regular files. True: no file has a transaction, and no flock is changing. Otherwise `name` gets one
 * that has, and `*process` its writer or 0. */
bool wrep_carry_settle(struct wrep *w, char name[WREP_PATH_MAX + 1], pid_t *process);
/* Why a handle of `f` cannot be carried now, as the predicate of a sentence about its program; or NULL. */
const char *wrep_carry_obstacle(struct wrep_file *f, bool is_writable);
/* Is an application's lock on `f` part of a transaction of SQLite? */
bool wrep_lock_is_of_transaction(struct wrep_file *f, const struct wrep_lock *lock);

/* Describe a file or a directory, and copy its path; that of a side file is its database's. */
void wrep_carry_file(struct wrep_file *f, bool is_open, struct wrep_carried_file *out,
		     char path[WREP_PATH_MAX + 1]);
void wrep_carry_dir(struct wrep_dir *d, struct wrep_carried_file *out,
		    char path[WREP_PATH_MAX + 1]);
/* Call `each` for the applications' ranges of fcntl locks; and for their flocks and range leases. It runs under a leaf lock. */
typedef void wrep_carry_lock_fn(void *arg, const struct wrep_carried_lock *lock);
void wrep_carry_ranges(struct wrep *w, wrep_carry_lock_fn *each, void *arg);
void wrep_carry_flocks(struct wrep *w, wrep_carry_lock_fn *each, void *arg);
/* Calls `each` for the processes that may be moving the file `id` out of the mount (db/users.h). It runs under that file's lock. */
typedef void wrep_carry_copier_fn(void *arg, uint64_t id, pid_t process, uint64_t version);
void wrep_carry_copiers(struct wrep *w, wrep_carry_copier_fn *each, void *arg);

/* ---- the successor ------------------------------------------------------------------------------ */

/* Keeps an open -shm, which applications have mapped, from wrep_open(). */
void wrep_carried_keep(int shm_fd, const struct wrep_carried_file *c, const char *path);

/* The rest needs the frozen applier. These two return what has been described, with a reference, and tell the host of a name
 * that has changed. What is gone is NULL, unless it is open. A regular file then continues without a name, and any other is
 * revoked. `*has_changed`: the kernel's pages and size may be outdated. */
struct wrep_file *wrep_carried_file(struct wrep *w, const struct wrep_carried_file *c,
				    const char *path, bool *has_changed);
struct wrep_dir *wrep_carried_dir(struct wrep *w, const struct wrep_carried_file *c,
				  const char *path, bool is_open);
/* Counts the handle as open. The host has restored its flags, opener, roles and errors. No read is fresh until an ordinary open of
 * the file has returned. 0 or -errno. */
int wrep_carried_open(struct wrep_file *f, const struct wrep_carried_file *c,
		      struct wrep_handle *handle);
/* Gives the lock back to c->handle, which has `f` open. 0 or -errno. */
int wrep_carried_lock(struct wrep *w, struct wrep_carried_lock *c, struct wrep_file *f,
		      uint64_t number);
/* Notes a copier again, after the opens. 0 or -ENOMEM. */
int wrep_carried_copier(struct wrep *w, uint64_t id, pid_t process, uint64_t version);
/* Makes the host drop what the kernel has cached of `f`. */
void wrep_carried_invalidate(struct wrep *w, struct wrep_file *f,
			     const struct wrep_carried_file *c);
/* Writes a wal-index into the backing file of the -shm `f`: one that no connection knows, or after a revocation an invalid one.
 * 0 or -errno. */
int wrep_carried_index(struct wrep_file *f, const struct wrep_carried_file *c);

#endif

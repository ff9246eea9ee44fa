/* One round: a few programs on all nodes make random calls on the same few names, in a new directory.
 *
 * The caller provides the processes. It runs posix_round_furnish(), then posix_round_act() for all actors at once, then
 * posix_round_read_back() on each node. Each records its calls in the round's history.
 */
#ifndef TESTS_POSIX_ROUND_H
#define TESTS_POSIX_ROUND_H

#include <sys/stat.h>
#include <sys/types.h>
#include "posix/history.h"

#define POSIX_ACTORS_MAX 5
#define POSIX_PATHS_MAX 5

/* The system calls of a process whose working directory is the round's. Each returns its result or -errno. */
struct posix_system {
	int (*open)(const char *path, int flags, mode_t mode); /* -EISDIR for any directory */
	int (*close)(int fd);				       /* and ends its mapping */
	ssize_t (*pread)(int fd, void *buf, size_t len, uint64_t off);
	ssize_t (*pwrite)(int fd, const void *buf, size_t len, uint64_t off, int rwf_flags);
	int (*store)(int fd, char byte); /* see CALL_STORE; -EFAULT for SIGBUS */
	int (*ftruncate)(int fd, uint64_t size);
	int (*fallocate)(int fd, uint64_t len);
	int (*fsync)(int fd);
	int (*flock)(int fd, int operation);
	int (*lstat)(const char *path, struct stat *st);
	int (*readlink)(const char *path, char *target, size_t room); /* ends it with a zero */
	/* Calls posix_note_name() for each entry but "." and "..". Does not follow a link. */
	int (*list)(const char *path, uint32_t *names);
	int (*chmod)(const char *path, mode_t mode);
	int (*truncate)(const char *path, uint64_t size);
	int (*mkdir)(const char *path, mode_t mode);
	int (*symlink)(const char *target, const char *path);
	int (*unlink)(const char *path);
	int (*rmdir)(const char *path);
	int (*rename)(const char *from, const char *to, unsigned flags);
	int (*link)(const char *from, const char *to);
	int (*linkat)(int fd, const char *to);

	uint64_t (*now)(void); /* nanoseconds; never 0 */
	void (*pause)(uint64_t ns);
	/* 0 while the node is stale; otherwise a number that changes once it has been. If this is NULL, the caller marks the calls
	 * on stale nodes afterwards. */
	uint64_t (*fresh_period)(void);
};

/* Holds no pointers. */
struct posix_round {
	uint64_t seed;
	unsigned actor_count, calls_each;
	unsigned node_of[POSIX_ACTORS_MAX + 1]; /* actors count from 1; 0 furnishes */
	unsigned path_count;
	char paths[POSIX_PATHS_MAX][POSIX_PATH_BYTES];
	uint8_t weights[CALL_VERBS];
	uint64_t pause_ns; /* the longest between two calls */
	bool has_databases;
	unsigned exchange_odds; /* one plain rename in so many becomes an exchange */
	/* The caller may change these two after the plan. */
	int lock_kind;	     /* 0 for flock(2), POSIX_OFD_LOCK or POSIX_PROCESS_LOCK */
	unsigned mode_count; /* how many different modes the calls set */
	unsigned tags;	     /* how many were given out */
	struct posix_history history;
};

/* Chooses the programs, names and kinds of call from `seed`, and empties the history. `without` has a bit for each verb that no
 * program may use; CALL_OPEN and CALL_CLOSE cannot be left out. */
void posix_round_plan(struct posix_round *r, uint64_t seed, unsigned node_count, uint32_t without);

/* Changes the plan for a cluster in which only the node `leader` writes. Every third actor stays on its own node, and only
 * looks if that is another one. Fewer files exist at first, so that more calls meet new ones. */
void posix_round_confine(struct posix_round *r, unsigned leader);

/* Creates the first files and directories. To be called on node_of[0]. */
void posix_round_furnish(struct posix_round *r, const struct posix_system *sys);

/* The program of one actor, from 1 to actor_count. To be called on its node. It stops early after a fault. */
void posix_round_act(struct posix_round *r, const struct posix_system *sys, unsigned actor);

/* Reads the whole tree. Returns false if a call has met a fault: the caller may reset the history's count, and try again. */
bool posix_round_read_back(struct posix_round *r, const struct posix_system *sys, unsigned node);

/* Looks at each of the round's paths in every way, and records nothing. The node's kernel then has all that it may keep. */
void posix_round_warm(const struct posix_round *r, const struct posix_system *sys);

/* Asks for each of the round's paths, since a kernel may keep a name that the listing lacks. Returns as
 * posix_round_read_back(). */
bool posix_round_stat_paths(struct posix_round *r, const struct posix_system *sys, unsigned node);

/* Removes all that the directory holds, and records nothing. Returns 0 or the last -errno. */
int posix_round_clear(const struct posix_system *sys);

/* Adds an entry of a listing to `*names`. */
void posix_note_name(uint32_t *names, const char *name);

#endif

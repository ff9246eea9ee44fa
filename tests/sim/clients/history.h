/* The checker of what applications did and saw. A broken rule ends the run with a finding.
 *
 * A name has a timeline of generations: each creation, replacement or removal begins one. Only one program at a time changes
 * a name, so its generations are ordered.
 *
 * A generation of a database has a tree of versions. A write transaction reads the version that it builds on, and writes the
 * id of its own. A version is confirmed once it is acknowledged or seen, and so are its ancestors. The rules:
 *
 *  - The confirmed versions form one chain. Thus no acknowledged transaction is lost, and write transactions are strictly
 *    serializable: a transaction cannot be the ancestor of one that had ended before it began.
 *  - No version or generation that was refused, rolled back or never committed is seen.
 *  - A reader never sees less than its node had shown or acknowledged before the reader began.
 *  - A reader sees all that any node had acknowledged before the reader began, where freshness.h promises that.
 *  - A transaction over two databases is confirmed and seen in both or in neither, where SQLite promises that.
 *  - No transaction is acknowledged in a generation whose replacement was acknowledged before the transaction began. But a stale
 *    node may lack a rename. The renamed database then takes the transaction along, which databases.c checks.
 *
 * All functions are for a thread of a process, and use its node. None switches fibers.
 */
#ifndef TESTS_SIM_CLIENTS_HISTORY_H
#define TESTS_SIM_CLIENTS_HISTORY_H

#include "clients/freshness.h"

#define ROWS 12

enum outcome {
	OUTCOME_OPEN,	 /* its commit has not begun */
	OUTCOME_UNKNOWN, /* its commit is under way, or gave no answer */
	OUTCOME_ACKNOWLEDGED,
	OUTCOME_REFUSED,
};

/* A logical clock: each call returns a later moment. 0 means never. */
uint64_t history_now(void);

/* The outcome of a change of a name that returned `rv`, which is 0 or -errno. */
enum outcome outcome_of_errno(int rv);

/* ---- names ---- */

struct generation {
	struct generation *previous;
	struct timeline *timeline;
	unsigned serial;
	bool is_void;		/* the name is absent, or its file is empty */
	const char *renamed_to; /* of a void one: where the previous file has gone; or NULL */
	bool has_late_commit;	/* which that file must have */
	enum outcome outcome;
	bool was_seen;
	struct change change;
	uint64_t superseded_at[SIM_NODES_MAX]; /* when each node first showed a later one */
	uint64_t replaced_at;		       /* when a later one was acknowledged */
	struct version *tip;		       /* the last confirmed version */
};

struct timeline {
	char path[PATH_BYTES];
	bool is_regular; /* its versions are those of a regular file */
	struct generation *newest;
	struct generation *known; /* the newest that was acknowledged or seen */
};

/* Starts with a void generation. */
void timeline_init(struct timeline *t, const char *path);
/* Returns NULL if there is none. */
struct generation *timeline_find(const struct timeline *t, unsigned serial);
/* Could the name be void at the end, if nothing more happens? */
bool timeline_may_be_void(const struct timeline *t);
/* Could this node show it void to a program that opened it at `opened_at`? */
bool timeline_may_show_void(const struct timeline *t, uint64_t opened_at);

struct generation *generation_begin(struct timeline *t, bool is_void); /* OUTCOME_OPEN */
void generation_end(struct generation *g, enum outcome outcome);
/* Had this node shown no later generation by `opened_at`? */
bool generation_may_show(const struct generation *g, uint64_t opened_at);
/* A program that opened the name at `opened_at` has found this generation, or a void. */
void generation_seen(struct generation *g, uint64_t opened_at);
void void_seen(struct timeline *t, uint64_t opened_at);

/* ---- versions of a database ---- */

struct row {
	uint32_t writer; /* a version's id; 0: there is no such row */
	uint32_t bytes;
};

struct version {
	uint32_t id;
	struct generation *generation;
	struct version *parent;
	struct version *next;	 /* its confirmed child */
	struct version *partner; /* the other half of an atomic transaction over two databases */
	uint64_t began_at;
	struct change change;
	enum outcome outcome;
	bool is_confirmed;
	/* Written without a journal and without fsync: its node shows and acknowledges it before it is replicated. */
	bool is_early;
	/* Who is in its COMMIT without a journal. If a kill ends that, the version is early too (docs/reference/sqlite.md). */
	const struct process *committer;
	/* Part of a transaction over two databases without journals: SQLite undoes it if the other part fails (docs/reference/sqlite.md). */
	bool is_revocable;
	unsigned node, life;
	uint64_t seen_at[SIM_NODES_MAX]; /* when each node first showed it, or a descendant */
	struct row rows[ROWS];
};

/* A version in OUTCOME_OPEN, with the rows of `parent`. The first of a generation has none. */
struct version *version_begin(struct generation *g, struct version *parent, uint64_t began_at);
void version_end(struct version *v, enum outcome outcome);
/* Returns NULL if there is none. */
struct version *version_find(int64_t id);
/* A transaction that began at `began_at` has found `v`. With 0 the reader is allowed to be stale. */
void version_seen(struct version *v, uint64_t began_at);
/* The same under a lock from `locked_at`, which may be earlier. Other nodes' commits are due only as of that moment. */
void version_seen_under_lock(struct version *v, uint64_t began_at, uint64_t locked_at);
/* `v` must be durable by now. */
void version_confirm(struct version *v);

#endif

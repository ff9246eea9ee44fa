/* The workloads, and what they share.
 *
 * Each seed runs a random choice of them, so that some seeds concentrate on one kind of work. `--set NAME=1` or `=0` forces a
 * workload on or off, and `--set others=0` switches off those that are not named.
 */
#ifndef TESTS_SIM_CLIENTS_WORKLOADS_H
#define TESTS_SIM_CLIENTS_WORKLOADS_H

#include "clients/freshness.h"
#include "clients/sys.h"

/* walrepl streams a transaction of more bytes while it is written. */
#define HUGE_BYTES (16u << 20)

struct workload {
	const char *name;
	unsigned percent; /* of the seeds that run it */
	bool needs_files; /* regular files must be replicated */
	void (*begin)(void);
	/* Once the faults and all roles have ended: check the result, and show that the work can go on. May be NULL. */
	void (*finish)(void);
};

extern const struct workload databases_workload, huge_workload, imports_workload, trees_workload,
	publish_workload, ledger_workload, locals_workload, browser_workload, operator_workload,
	appends_workload, winners_workload, refs_workload, mutex_workload, posix_workload,
	turns_workload, residents_workload, relay_workload, stores_workload, pollers_workload,
	housekeeping_workload;

/* The seed's rules for names and sizes, which are the same on all nodes. */
void workloads_configure(struct wrep_config *config);
bool workloads_replicate_files(void);
bool workloads_include(const struct workload *workload); /* does this seed run it? */

/* ---- roles ---- */

/* Runs `program` again and again, one process at a time, until the workloads end. It pauses for up to `pause_ns` in between.
 * Processes start on any node. If that node does not ask for delegations, `leader_percent` of them move to the leader. */
void role_start(const struct program *program, uint64_t pause_ns, unsigned leader_percent);
/* The same with one process at a time on each node. */
void role_start_on_each_node(const struct program *program, uint64_t pause_ns);
/* Programs return soon once this is true. */
bool workloads_are_ending(void);
/* The caller has got the error `what`. A finding in a gentle run, unless its node stops. */
void expect_no_error(const char *path, const char *what);

/* ---- the end of a run ---- */

/* An attempt returns NULL once it has succeeded, and otherwise what is missing. It runs as a process. */
typedef const char *attempt_fn(void *arg);
/* Repeats `attempt` until it succeeds. A finding if that takes two minutes. */
void eventually_on_each_writer(attempt_fn *attempt, void *arg); /* each node that may write */
void eventually_on_each_node(attempt_fn *attempt, void *arg);
/* Formats the result of an attempt. The text lasts until the next call. */
const char *missing(const char *format, ...) SIM_PRINTF(1);

/* All nodes must come to show the same names, attributes and contents. */
void compare_nodes(void);
/* Is a file of that name, without its directory, meant to stay on its node? */
bool is_local_name(const char *name);

/* ---- contents ---- */

struct bytes {
	uint8_t *data; /* to be freed; never NULL */
	size_t len;
};

/* Bytes that follow from `seed`. The first eight are ~seed. */
struct bytes bytes_pattern(uint64_t seed, size_t len);
struct bytes bytes_copy(const void *data, size_t len);
bool bytes_are_equal(struct bytes a, struct bytes b);
bool bytes_are_database(struct bytes b);

/* Writes all of `content` at `off`, in pieces of a random size. 0 or -errno. */
int write_all(int fd, struct bytes content, uint64_t off);
/* Reads a whole file. 0 or -errno; `out` is set only with 0. */
int read_file(const char *path, struct bytes *out);
/* Writes a file as cp does, sometimes with its times or an fsync. 0 or -errno. `*written`, unless NULL, is set to
 * whether the open and all writes succeeded. */
int copy_file(const char *path, struct bytes content, bool *written);

/* When the first and the last write of a copy returned, by history_now(). SIM_NEVER: not yet. */
struct copy_span {
	unsigned life; /* of the node; 0: there was no copy */
	uint64_t first_at, last_at;
	uint64_t opened_ns; /* by sim_now() */
	uint64_t file_id;   /* as of the last write; 0: it has none yet */
	/* COPY_SETTLED: the whole copy is committed, or the emptying after a failed write. */
	enum { COPY_RUNS, COPY_SETTLED, COPY_FAILED } end;
	bool is_whole; /* all writes have succeeded */
	struct change emptying;
};

/* As copy_file(), but after a failed write it empties the file. A new file would keep the part, as on a local disk. Keeps `*span`
 * current from the open on. */
int copy_file_or_nothing(const char *path, struct bytes content, bool *written,
			 struct copy_span *span);

#endif

/* What the simulated world offers to the code that plays kernel and applications (../clients), and what it asks of it.
 *
 * Each seed runs in a process of its own, so static variables start at zero and nothing needs to be freed. That process
 * has one thread. The product's threads and the test's activities are fibers. A fiber loses the processor only inside
 * sim_yield(), sim_sleep(), sim_wait(), sim_join() and the product (at a mutex, a sleep or a system call). Test code
 * therefore needs no locks.
 *
 * The linker redirects the C library's calls for threads, time, random bytes, files and sockets, in test code too. They
 * act on the machine of the calling fiber's node. For example, mmap() of wrep_file_fd() maps that node's -shm.
 *
 * A seed must repeat exactly: take every choice from sim_random(), and let none depend on an address.
 */
#ifndef TESTS_SIM_WORLD_H
#define TESTS_SIM_WORLD_H

#include <fcntl.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>
#include "walrepl.h"

#define SIM_US 1000ull
#define SIM_MS 1000000ull
#define SIM_S 1000000000ull
#define SIM_NEVER UINT64_MAX
#define SIM_PRINTF(n) __attribute__((format(printf, n, (n) + 1)))

/* ---- chance, reports and memory: none of these switches fibers ---- */

uint64_t sim_seed(void);
bool sim_is_everyday(void); /* is the seed SIM_FIRST_EVERYDAY_SEED or higher? See ../seeds.h. */
uint64_t sim_random(void);
uint64_t sim_below(uint64_t bound);		   /* 0 .. bound - 1 */
uint64_t sim_between(uint64_t low, uint64_t high); /* both included */
bool sim_one_in(uint64_t n);			   /* never if n is 0 */

/* One line of the history that --trace prints, after the time, the node and the fiber's name. The arguments are
 * evaluated only then, so they must have no effect. */
#define sim_trace(...) (sim_tracing ? sim_trace_line(__VA_ARGS__) : (void)0)
extern bool sim_tracing;
void sim_trace_line(const char *format, ...) SIM_PRINTF(1);

/* A rule was broken. Prints the line with the seed, and ends the run. */
_Noreturn void sim_finding(const char *format, ...) SIM_PRINTF(1);

/* Counts an event. The sums over all seeds are printed at the end. `what` is a string constant. */
void sim_count(const char *what);

/* The value of `--set NAME=NUMBER`, or `otherwise`. Narrows a search, for example to one workload. */
uint64_t sim_setting(const char *name, uint64_t otherwise);

/* Memory of the test, zeroed; never NULL. Release it with free(). Memory from malloc() and its relatives, in a fiber of a
 * node, counts as the daemon's: what is left of it after wrep_close() is reported as a leak. SQLite's memory counts only
 * in the daemon's own threads. */
void *sim_alloc(size_t bytes);
void *sim_realloc(void *memory, size_t bytes); /* does not zero */
char *sim_strdup(const char *text);

/* ---- planted faults ---- */

struct sim_plant {
	const char *name; /* for --plant; NULL ends a table */
	const char *breaks;
};

/* Was the run started with `--plant name`? */
bool sim_planted(const char *name);

/* ---- fibers and time ---- */

struct sim_node;
struct sim_fiber; /* stays valid after its end */

/* Starts a fiber that runs later. It ends with `node`'s daemon; with NULL it belongs to no node, and must not call the
 * product. `name` is copied. */
struct sim_fiber *sim_spawn(struct sim_node *node, const char *name, void (*run)(void *arg),
			    void *arg);
/* Ends a fiber where it stands; does not return if that is the caller. The fiber must not be inside the product, whose
 * locks it would keep. Ending it twice is harmless. */
void sim_kill(struct sim_fiber *fiber);
bool sim_is_alive(const struct sim_fiber *fiber);
void sim_join(struct sim_fiber *fiber);

struct sim_fiber *sim_self(void);
pid_t sim_fiber_tid(
	const struct sim_fiber *fiber); /* what gettid() returns; from 1000 on, never reused */
struct sim_node *sim_fiber_node(const struct sim_fiber *fiber);
void **sim_fiber_data(struct sim_fiber *fiber); /* one pointer for the clients; NULL at first */

/* Nanoseconds of true time. A node's clocks, and so rlog_clock_ns(), have an offset from it. */
uint64_t sim_now(void);
/* Other fibers may run, and a little time passes. */
void sim_yield(void);
void sim_sleep(uint64_t ns);
/* Waits for sim_wake() with the same `channel`, which is any address. Returns 0, -ETIMEDOUT at `until` (by sim_now(), or
 * SIM_NEVER), or -EINTR: a timer of the fiber (timer_create()) has expired. Check the condition again afterwards. */
int sim_wait(const void *channel, uint64_t until);
void sim_wake(const void *channel); /* all that wait; does not switch */

/* Calls `hook` before each pthread_mutex_unlock() and pthread_cond_wait(), with the mutex still held. No fiber switches
 * during the call. */
void sim_before_unlock(void (*hook)(void *mutex));

/* ---- descriptors of the mount ---- */

/* What the daemon's system calls do on a descriptor from wrep_host's mounted_open. Each may wait, and returns its result
 * or -errno. A call without a function is a finding. */
struct sim_fd_ops {
	ssize_t (*pread)(void *object, void *buf, size_t len, uint64_t off);
	ssize_t (*pwrite)(void *object, const void *buf, size_t len, uint64_t off);
	int (*truncate)(void *object, uint64_t size);
	int (*sync)(void *object); /* fsync() and fdatasync() */
	/* fstat() with flags 0; statx() with AT_STATX_FORCE_SYNC or AT_STATX_DONT_SYNC. */
	int (*stat)(void *object, int flags, struct stat *st);
	/* fcntl() with F_OFD_SETLK, F_OFD_SETLKW or F_OFD_GETLK. F_OFD_SETLKW passes on sim_wait()'s -EINTR. */
	int (*lock)(void *object, int command, struct flock *lock);
	/* Each close(); `last`: no duplicate is left. Not called when the daemon crashes. */
	int (*close)(void *object, bool last);
};

/* A new descriptor of the calling fiber's daemon, or -EMFILE. */
int sim_fd_new(const struct sim_fd_ops *ops, void *object);
/* The object of such a descriptor, or NULL. */
void *sim_fd_object(int fd);

/* ---- nodes ---- */

#define SIM_NODES_MAX 5

/* A place for a node. A wiped node comes back in the same place, with another id. */
struct sim_node {
	unsigned index;
	uint64_t id;
	unsigned life; /* grows with each start of the daemon */
	struct wrep *
		wrep; /* set from clients_node_up() until clients_node_stopped() returns or a crash */
	/* Since when, by sim_now(), its disk has misbehaved; 0: never. A removed backing file counts as a flip. Reset by a wipe. */
	uint64_t full_since, failed_since, flipped_since;
	/* The first life in which a snapshot transfer skipped a file that was damaged on the leader; 0: none. Reset by a wipe. */
	unsigned skipped_life;
	void *clients; /* theirs */
};

extern struct sim_node sim_nodes[SIM_NODES_MAX];
extern unsigned sim_node_count;
/* The first so many nodes have a mount. A node behind them is a tiebreaker, on which no process starts. */
extern unsigned sim_server_count;
bool sim_node_is_tiebreaker(const struct sim_node *node);

/* Has a commit after `since`, by sim_now(), left a regular file with content? The file has this ID, or with 0 was created as `name`.
 * Does not switch. */
bool sim_has_regular_commit(uint64_t file_id, const char *name, uint64_t since);

enum sim_crash {
	SIM_KILL,      /* the daemon is killed; the machine keeps what was written */
	SIM_POWER_CUT, /* what was not synced may be lost */
};

/* Ends all fibers of the node at once; does not return if the caller is one of them. The node starts again later. For
 * crashes at a chosen step: the world crashes nodes at random steps by itself. Ignored unless sim_in_trouble() and
 * sim_node_may_end(). */
void sim_node_crash(struct sim_node *node, enum sim_crash how);

/* The running node that leads and accepts writers, in the highest term; or NULL. Any fiber may ask; does not switch. */
struct sim_node *sim_leader(void);

/* True until the faults stop, after about ten seconds. */
bool sim_in_trouble(void);
/* In a gentle run, leadership is handed over, and one node at a time ends while all others serve and vote. Nothing else goes
 * wrong, so applications on the other nodes must get no I/O error. */
bool sim_is_gentle(void);
/* A gentle run in which one node stays sick, and nothing else goes wrong (nemesis.h). */
bool sim_has_sickness(void);
/* May the node end now? Always, unless the run is gentle. */
bool sim_node_may_end(void);
/* Is the run gentle, has the cluster formed, and has this node neither fallen sick, nor begun to stop, nor lagged so far
 * that it needed a snapshot transfer? */
bool sim_node_is_undisturbed(const struct sim_node *node);
bool sim_node_disk_has_hung(const struct sim_node *node); /* in this life of its daemon */

/* These three do not switch. Can the node get delegations now, and does it promise fresh reads? */
bool sim_node_delegates(const struct sim_node *node);
bool sim_node_reads_fresh(const struct sim_node *node);
/* Have the nodes --mode=single? Otherwise every node that is no standby may write once the faults have stopped. */
bool sim_only_leader_writes(void);
/* Do the nodes have --locks=cluster, and --reads=strict? All have the same. */
bool sim_has_cluster_locks(void);
bool sim_has_strict_reads(void);

/* ---- what the clients define ---- */

extern const struct sim_plant clients_plants[];

/* First of all, in a fiber of no node: choose the workloads and spawn what drives them. Also configure SQLite's
 * mutexes, so that a killed fiber keeps none that another node needs, and initialize it. The world has configured its
 * memory, and has set sim_node_count. */
void clients_begin(void);

/* The next four are called in the daemon's main fiber, and may wait. A crash can come at any point in between.
 * A tiebreaker gets only the rules from the first, and the others do nothing. */

/* Before wrep_open(): set `host`, `host_ctx`, `cached_shm`, and the rules for names and sizes. The world has set the
 * descriptors, `log`, `log_bytes` and `scrub_rate`, and afterwards sets the host's `fatal`, `log`, `view` and
 * `settings_changed`. The applier may call the host before wrep_open() returns. If that fails,
 * clients_node_crashed() follows. */
void clients_node_configure(struct sim_node *node, struct wrep_config *config);
/* The mount is there. */
void clients_node_up(struct sim_node *node);
/* An orderly stop begins: wrep_stop() is next. Processes may go on. */
void clients_node_stopping(struct sim_node *node);
/* wrep_stop() has returned, and wrep_close() is next. Return when no fiber is inside the product, and every handle and
 * reference is released. Fibers that are left are killed afterwards. */
void clients_node_stopped(struct sim_node *node);

/* The node's fibers have ended, and its daemon's memory must not be used. Must not wait or call the product. */
void clients_node_crashed(struct sim_node *node);

/* A job is about to enter the queue of the node's applier. Does not switch. */
struct wrep_work;
void clients_work_queued(const struct sim_node *node, struct wrep_work *work);

/* In a fiber of no node, once the faults have stopped, all nodes serve and one leads. Let the workloads end, show that
 * every kind of work makes progress, and check the history. Taking more than ten minutes is a finding. Afterwards the
 * world compares the nodes' replicated states and pages, and stops them in order. */
void clients_finish(void);

#endif

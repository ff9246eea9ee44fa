/* Programs on all nodes read and rewrite one file under flock, or with --locks=cluster also under POSIX and OFD locks.
 *
 * The file holds the id of its version, and history.c checks that the versions form one chain. Two programs may hold the lock
 * at once only if a node has lost its lease, which a gentle run rules out. Then the first one must fail to write.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include "clients/history.h"
#include "clients/workloads.h"

#define COUNTER "counter"

static struct timeline counter;
static struct version *first; /* the empty file */
static struct process *holder;
static unsigned holder_node;
static bool uses_fcntl;

static int look(int fd, struct version **out)
{
	const uint64_t began_at = history_now();
	uint64_t id = 0;
	const ssize_t len = sys_pread(fd, &id, sizeof(id), 0);

	if (len < 0)
		return (int)len;
	if (!first) {
		first = version_begin(counter.known, NULL, began_at);
		version_end(first, OUTCOME_ACKNOWLEDGED);
	}
	*out = len ? version_find((int64_t)~id) : first;
	if (!*out || (*out)->generation != counter.known)
		sim_finding(COUNTER " holds no version on node %u", process_node()->index);
	if (holder == process_self())
		version_seen(*out, began_at);
	return 0;
}

/* `operation` is that of flock(2). */
static int call_lock(int fd, int operation)
{
	static const int commands[2][2] = {{F_SETLKW, F_SETLK}, {F_OFD_SETLKW, F_OFD_SETLK}};
	struct flock range = {.l_type = operation == LOCK_UN ? F_UNLCK : F_WRLCK};
	int rv;

	if (!uses_fcntl)
		return sys_flock(fd, operation);
	if (operation != LOCK_UN && sim_one_in(2))
		range.l_len = sizeof(uint64_t);
	rv = sys_lock(fd, commands[process_id() % 2][operation != LOCK_EX], &range);
	sim_trace("fcntl lock with %d: %d", operation, rv);
	return rv;
}

static int lock(int fd)
{
	const int rv = call_lock(fd, LOCK_EX | (sim_one_in(4) ? LOCK_NB : 0));

	if (rv)
		return rv;
	if (holder && process_is_running(holder)) {
		sim_count("locks that a lost lease has ended");
		if (sim_node_is_undisturbed(&sim_nodes[holder_node]))
			sim_finding(COUNTER " is locked on nodes %u and %u at once", holder_node,
				    process_node()->index);
	}
	holder = process_self();
	holder_node = process_node()->index;
	return 0;
}

static void leave(void)
{
	if (holder == process_self())
		holder = NULL;
}

/* The lock is held. */
static int increment(int fd)
{
	struct version *base = NULL, *v;
	struct bytes content;
	bool is_overtaken;
	int rv = look(fd, &base);

	if (rv)
		return rv;
	v = version_begin(counter.known, base, history_now());
	v->outcome = OUTCOME_UNKNOWN;
	v->is_early = true; /* its own node shows it before the commit */
	content = bytes_pattern(v->id, sizeof(uint64_t));
	process_sleep(sim_below(sim_one_in(8) ? SIM_S : 10 * SIM_MS));
	is_overtaken = holder != process_self();
	rv = write_all(fd, content, 0);
	free(content.data);
	if (!rv)
		rv = sys_fsync(fd);
	if (rv)
		return rv;
	if (is_overtaken)
		sim_finding(COUNTER
			    " takes a write on node %u, after another node has got its lock",
			    process_node()->index);
	v->is_early = false;
	version_end(v, OUTCOME_ACKNOWLEDGED);
	sim_count(uses_fcntl ? "writes under an fcntl lock acknowledged"
			     : "writes under flock acknowledged");
	return 0;
}

static int update(void)
{
	const int fd = sys_open(COUNTER, O_CREAT | O_RDWR, 0644);
	int rv = fd < 0 ? fd : lock(fd);

	if (!rv)
		rv = increment(fd);
	if (rv && rv != -EAGAIN && rv != -ENOLCK)
		expect_no_error(COUNTER, strerror(-rv));
	leave();
	if (fd >= 0 && sim_one_in(2))
		call_lock(fd, LOCK_UN);
	if (fd >= 0)
		sys_close(fd);
	return rv;
}

static void locker_main(void *arg)
{
	for (uint64_t n = sim_between(1, 4); n && !workloads_are_ending(); n--)
		if (sim_node_delegates(process_node()))
			update();
}

static const char *takes_an_update(void *arg)
{
	const int rv = sim_node_delegates(process_node()) ? update() : 0;

	return rv ? missing(COUNTER " takes no update: %s", strerror(-rv)) : NULL;
}

static void mutex_finish(void)
{
	eventually_on_each_writer(takes_an_update, NULL);
}

static void mutex_begin(void)
{
	timeline_init(&counter, COUNTER);
	counter.is_regular = true;
	uses_fcntl = sim_has_cluster_locks() && !sim_one_in(4);
	for (uint64_t n = sim_between(2, 3); n; n--)
		role_start(&(struct program){.name = "locker", .run = locker_main}, 300 * SIM_MS,
			   0);
}

const struct workload mutex_workload = {"mutex", 20, true, mutex_begin, mutex_finish};

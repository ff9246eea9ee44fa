/* Rounds of random calls on all nodes, which the model of tests/posix has to explain.
 *
 * Each round is read back and checked when its programs have ended, and again after the faults. The simulated kernel has no
 * fallocate(), and maps no regular file. Where only the leader writes, a change of leader fails calls even without a fault.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "clients/workloads.h"
#include "posix/checker.h"
#include "posix/differences.h"
#include "posix/round.h"
#include "reads.h"

#define ROUNDS 24
#define PAUSE_NS (600 * SIM_MS) /* the longest between two rounds */

static struct trial {
	struct posix_round round;
	char directory[16];
	bool exists;
	bool is_calm; /* no fault has hit a node */
} * trials[ROUNDS];
static unsigned trial_count, running_actors;
static bool is_running;

/* What one process does. */
struct task {
	struct trial *trial;
	unsigned actor;
};

/* ---- the system calls, in the directory of the process's trial ---- */

static void enter(struct trial *t)
{
	*thread_word() = (uintptr_t)t;
}

static const char *inside(const char *path, char whole[PATH_BYTES])
{
	const struct trial *t = (struct trial *)(uintptr_t)*thread_word();

	snprintf(whole, PATH_BYTES, strcmp(path, ".") ? "%s/%s" : "%s", t->directory, path);
	return whole;
}

#define INSIDE(path) inside(path, (char[PATH_BYTES]){0})

static int do_open(const char *path, int flags, mode_t mode)
{
	return sys_open(INSIDE(path), flags, mode);
}

static ssize_t do_pwrite(int fd, const void *buf, size_t len, uint64_t off, int rwf_flags)
{
	const ssize_t written = sys_pwrite(fd, buf, len, off);
	const int rv = written > 0 && rwf_flags ? sys_fsync(fd) : 0;

	return rv ? rv : written;
}

static int do_lstat(const char *path, struct stat *st)
{
	return sys_stat(INSIDE(path), st);
}

static int do_readlink(const char *path, char *target, size_t room)
{
	char whole[WREP_LINK_MAX + 1] = "";
	const int rv = sys_readlink(INSIDE(path), whole);

	snprintf(target, room, "%.*s", (int)room - 1, whole);
	return rv < 0 ? rv : 0;
}

static int do_list(const char *path, uint32_t *names)
{
	struct listing listing;
	const int rv = sys_list(INSIDE(path), &listing);

	for (unsigned i = 0; !rv && i < listing.count; i++)
		posix_note_name(names, listing.names[i]);
	return rv;
}

static int do_chmod(const char *path, mode_t mode)
{
	return sys_chmod(INSIDE(path), mode);
}

static int do_truncate(const char *path, uint64_t size)
{
	return sys_truncate(INSIDE(path), size);
}

static int do_mkdir(const char *path, mode_t mode)
{
	return sys_mkdir(INSIDE(path), mode);
}

static int do_symlink(const char *target, const char *path)
{
	return sys_symlink(target, INSIDE(path));
}

static int do_unlink(const char *path)
{
	return sys_unlink(INSIDE(path));
}

static int do_rmdir(const char *path)
{
	return sys_rmdir(INSIDE(path));
}

static int do_rename(const char *from, const char *to, unsigned flags)
{
	return sys_rename(INSIDE(from), INSIDE(to), flags);
}

static int do_link(const char *from, const char *to)
{
	return sys_link(INSIDE(from), INSIDE(to));
}

static int do_linkat(int fd, const char *to)
{
	return sys_linkat(fd, INSIDE(to));
}

/* Simulated time, made to differ for any two events. */
static uint64_t now(void)
{
	static uint64_t last;

	last = sim_now() > last ? sim_now() : last + 1;
	return last;
}

/* What `dqlitefs status` shows. With strict reads it excuses nothing. */
static uint64_t fresh_period(void)
{
	struct wrep_reads_status status;

	if (sim_has_strict_reads())
		return 1;
	wrep_reads_status(process_node()->wrep, &status);
	return status.staleness == WREP_NOT_STALE ? 1 + status.stale_periods : 0;
}

static const struct posix_system simulated = {
	.open = do_open,
	.close = sys_close,
	.pread = sys_pread,
	.pwrite = do_pwrite,
	.ftruncate = sys_ftruncate,
	.fsync = sys_fsync,
	.flock = sys_flock,
	.lstat = do_lstat,
	.readlink = do_readlink,
	.list = do_list,
	.chmod = do_chmod,
	.truncate = do_truncate,
	.mkdir = do_mkdir,
	.symlink = do_symlink,
	.unlink = do_unlink,
	.rmdir = do_rmdir,
	.rename = do_rename,
	.link = do_link,
	.linkat = do_linkat,
	.now = now,
	.pause = process_sleep,
	.fresh_period = fresh_period,
};

/* ---- a round ---- */

static void furnish_main(void *arg)
{
	struct trial *t = arg;

	enter(t);
	t->exists = !sys_mkdir(t->directory, 0755);
	if (t->exists)
		posix_round_furnish(&t->round, &simulated);
}

/* Only a fresh node is sure to know the directory. */
static void actor_main(void *arg)
{
	const struct task *task = arg;

	enter(task->trial);
	if (!sys_stat(task->trial->directory, &(struct stat){0}))
		posix_round_act(&task->trial->round, &simulated, task->actor);
}

static void actor_start(void *arg)
{
	struct task *task = arg;
	struct sim_node *node = &sim_nodes[task->trial->round.node_of[task->actor]];

	if (!process_run(node, &(struct program){"posix", actor_main, .arg = task}))
		task->trial->is_calm = false;
	running_actors--;
	sim_wake(&running_actors);
}

/* An attempt that meets a fault is forgotten. */
static const char *read_back(void *arg)
{
	struct trial *t = arg;
	const unsigned count = t->round.history.count;

	enter(t);
	if (posix_round_read_back(&t->round, &simulated, process_node()->index))
		return NULL;
	t->round.history.count = count;
	return missing("%s cannot be read: %s", t->directory,
		       strerror(t->round.history.calls[count].error));
}

static void read_back_main(void *arg)
{
	read_back(arg);
}

static void judge(struct trial *t)
{
	struct posix_history *h = &t->round.history;
	struct posix_result result;

	h->has_bystanders = workloads_include(&browser_workload);
	h->differences = t->is_calm ? DIFFERENCES_WITHOUT_FAULTS : DIFFERENCES_ALL;
	if (sim_has_strict_reads())
		h->differences &= ~DIFFERENCE(STALE_NODE);
	if (sim_has_cluster_locks())
		h->differences &= ~DIFFERENCE(DATABASE_FLOCK);
	result = posix_check(h, POSIX_STATES_MAX);
	if (h->has_one_writer)
		sim_count("rounds of POSIX calls checked where only the leader writes");
	if (result.verdict == VERDICT_EXPLAINED)
		return;
	posix_report(h, stdout);
	fflush(stdout);
	sim_finding("%s: %s", t->directory,
		    result.verdict == VERDICT_GAVE_UP
			    ? "the search for an order of the calls gave up"
			    : "no order of the calls above explains their results");
}

/* The sum of the nodes' lives while no fault may cause an error; otherwise 0. */
static unsigned calm_lives(void)
{
	unsigned lives = 1;

	for (unsigned i = 0; i < sim_server_count; i++) {
		if (!sim_node_is_undisturbed(&sim_nodes[i]) || !sim_nodes[i].wrep)
			return 0;
		lives += sim_nodes[i].life;
	}
	return lives;
}

static void run_round(void)
{
	struct trial *t = trials[trial_count] = sim_alloc(sizeof(*t));
	struct task tasks[POSIX_ACTORS_MAX + 1];
	const unsigned lives = calm_lives();

	snprintf(t->directory, sizeof(t->directory), "posix%u", trial_count++);
	posix_round_plan(&t->round, sim_random(), sim_server_count,
			 1U << CALL_STORE | 1U << CALL_FALLOCATE | sim_setting("posix-without", 0));
	if (sim_only_leader_writes())
		posix_round_confine(&t->round, sim_leader()->index % sim_server_count);
	t->is_calm = process_run(&sim_nodes[t->round.node_of[0]],
				 &(struct program){"posix", furnish_main, .arg = t});
	if (!t->exists)
		return;
	for (unsigned actor = 1; actor <= t->round.actor_count; actor++) {
		tasks[actor] = (struct task){t, actor};
		running_actors++;
		sim_spawn(NULL, "posix", actor_start, &tasks[actor]);
	}
	while (running_actors)
		sim_wait(&running_actors, SIM_NEVER);
	t->is_calm &= lives && lives == calm_lives() && !sim_only_leader_writes();
	for (unsigned i = 0; i < sim_server_count; i++)
		t->is_calm &= process_run(&sim_nodes[i], &(struct program){"posix", read_back_main,
									   t, .spared = true});
	judge(t);
	sim_count(t->is_calm ? "rounds of POSIX calls explained without a fault"
			     : "rounds of POSIX calls explained");
}

static void rounds_main(void *arg)
{
	while (!workloads_are_ending() && trial_count < ROUNDS) {
		if (sim_leader())
			run_round();
		sim_sleep(sim_below(PAUSE_NS));
	}
	is_running = false;
	sim_wake(&is_running);
}

/* ---- the end ---- */

static const char *read_back_fresh(void *arg)
{
	if (sim_node_reads_fresh(process_node()) && !fresh_period())
		return missing("the node is stale");
	return read_back(arg);
}

/* A fault can leave an empty file on one node alone, which compare_nodes() would report. */
static void clear_main(void *arg)
{
	enter(arg);
	posix_round_clear(&simulated);
}

static void posix_finish(void)
{
	while (is_running)
		sim_wait(&is_running, SIM_NEVER);
	for (unsigned i = 0; i < trial_count; i++) {
		if (!trials[i]->exists)
			continue;
		eventually_on_each_node(read_back_fresh, trials[i]);
		judge(trials[i]);
		for (unsigned node = 0; node < sim_server_count && !trials[i]->is_calm; node++)
			process_run(&sim_nodes[node], &(struct program){"check", clear_main,
									trials[i], .spared = true});
	}
}

static void posix_begin(void)
{
	is_running = true;
	sim_spawn(NULL, "posix", rounds_main, NULL);
}

const struct workload posix_workload = {"posix", 30, true, posix_begin, posix_finish};

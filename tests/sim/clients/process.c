/* Processes and their threads, and what can happen to them.
 *
 * A kill takes effect as SIGKILL does. Each thread ends at its next step, but first waits for the answer to a request that
 * the daemon has received. The last thread closes the descriptors.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "apply/applier.h"
#include "clients/kernel.h"
#include "txn/waits.h"
#include "world/net.h"
#include "world/node.h"

/* A step that commits a transaction is so many times more likely to be hit than another one. */
#define DECISIVE_WEIGHT 12
#define LATE_WORK_NS (1000 * SIM_MS)

struct thread {
	struct thread *next;
	struct process *process;
	pid_t tid;
	void (*run)(void *arg);
	void *arg;
	uint64_t word;
};

static struct thread *threads; /* all that there ever were, the newest first */

/* This seed's rates: one step in so many is hit; 0 means never. */
static struct {
	unsigned kill, stall, upset;
} odds;

static struct thread *thread_self(void)
{
	return *sim_fiber_data(sim_self());
}

struct process *process_self(void)
{
	const struct thread *t = thread_self();

	return t ? t->process : NULL;
}

struct sim_node *process_node(void)
{
	return process_self()->mount->node;
}

enum lock_style process_locks(void)
{
	return process_self()->program.locks;
}

bool process_unlocks_are_told(void)
{
	return process_self()->mount->can_trace || sim_has_cluster_locks();
}

bool process_locks_are_unseen(void)
{
	return process_locks() == LOCKS_HIDDEN && !process_self()->mount->can_trace;
}

bool process_is_running(const struct process *p)
{
	return !p->is_killed && !p->has_ended;
}

bool process_has_ended(const struct process *p)
{
	return p->has_ended;
}

pid_t process_id(void)
{
	return process_self()->pid;
}

uint64_t *thread_word(void)
{
	return &thread_self()->word;
}

pid_t process_visible_tid(void)
{
	const struct process *p = process_self();

	return p && p->program.locks == LOCKS_HIDDEN ? 0 : sim_fiber_tid(sim_self());
}

struct process *process_find(struct mount *m, pid_t tid)
{
	for (const struct thread *t = threads; t; t = t->next)
		if (t->tid == tid)
			return t->process->mount == m && !t->process->has_ended ? t->process : NULL;
	return NULL;
}

bool process_is_killed(const struct process *p)
{
	return p->is_killed;
}

/* As from Linux 6.15 on, where a pidfd keeps the status. */
enum wrep_fate process_fate(pid_t pid)
{
	const struct thread *t = threads;

	while (t->process->pid != pid)
		t = t->next;
	if (t->process->threads)
		return WREP_FATE_ALIVE;
	return t->process->is_killed ? WREP_FATE_KILLED : WREP_FATE_EXITS;
}

/* ---- the end ---- */

static void process_end(struct process *p)
{
	p->has_ended = true;
	LIST_REMOVE(p, link);
	sim_wake(&p->has_ended);
}

static _Noreturn void thread_exit(struct process *p)
{
	if (--p->threads == 0) {
		files_close_all(p);
		sim_trace("process %d has %s", p->pid, p->is_killed ? "died" : "exited");
		process_end(p);
	}
	sim_kill(sim_self());
	abort();
}

static void process_kill(struct process *p)
{
	if (p->is_killed || p->has_ended)
		return;
	sim_trace("SIGKILL for process %d", p->pid);
	sim_count("processes killed");
	p->is_killed = true;
	sim_wake(p);
}

static void kill_or_defer(struct process *p)
{
	if (p->defers_kill || p->would_tear)
		p->has_pending_kill = true;
	else
		process_kill(p);
}

void process_defer_kill(bool defers)
{
	struct process *p = process_self();

	p->defers_kill = defers;
	if (p->has_pending_kill)
		kill_or_defer(p);
}

void process_begin_unjournaled(bool follows_commits)
{
	struct process *p = process_self();

	p->unjournaled_writers++;
	p->would_tear |= follows_commits;
}

void process_end_unjournaled(void)
{
	struct process *p = process_self();

	if (--p->unjournaled_writers)
		return;
	p->would_tear = false;
	process_defer_kill(p->defers_kill);
}

_Noreturn void process_die(void)
{
	struct process *p = process_self();

	process_kill(p);
	thread_exit(p);
}

void processes_kill(struct mount *m)
{
	struct process *p;

	LIST_FOREACH(p, &m->processes, link)
		process_kill(p);
	/* A handler can queue work after the applier has stopped. The daemon ends that in wrep_close(), which frees what these
	 * processes still use. So that step comes early here. */
	while ((p = LIST_FIRST(&m->processes)))
		if (sim_wait(&p->has_ended, sim_now() + LATE_WORK_NS) == -ETIMEDOUT) {
			wrep_applier_end_rest(m->wrep);
			wrep_waits_end_rest(m->wrep);
		}
}

void processes_vanish(struct mount *m)
{
	struct process *p;

	while ((p = LIST_FIRST(&m->processes))) {
		p->is_killed = true;
		process_end(p);
	}
}

/* ---- waiting ---- */

static void exit_if_killed(struct process *p)
{
	if (p->is_killed)
		thread_exit(p);
}

void process_sleep(uint64_t ns)
{
	struct process *p = process_self();
	const uint64_t until = sim_now() + ns;

	while (!p->is_killed && sim_now() < until)
		sim_wait(p, until);
	exit_if_killed(p);
}

void process_lock(bool *held)
{
	struct process *p = process_self();

	while (*held) {
		exit_if_killed(p);
		sim_wait(p, SIM_NEVER);
	}
	*held = true;
}

void process_unlock(bool *held)
{
	struct process *p = process_self();

	*held = false;
	if (p->threads > 1)
		sim_wake(p);
}

bool *process_vfs_mutex(void)
{
	return &process_self()->vfs_mutex;
}

/* ---- mishaps ---- */

static bool is_hit(unsigned one_in, enum step step)
{
	return one_in && sim_in_trouble() &&
	       sim_below(one_in) < (step == STEP_DECISIVE ? DECISIVE_WEIGHT : 1);
}

static void stall(uint64_t most_ns)
{
	struct process *p = process_self();
	const uint64_t ns = sim_below(most_ns);

	p->would_tear |= p->unjournaled_writers && most_ns > 20 * SIM_MS;
	sim_trace("stalls for %.1f ms", (double)ns / SIM_MS);
	process_sleep(ns);
}

/* The node's entries still reach the others, and no answer comes back. Its next commit has an unknown outcome, and commits. */
static void deafen(const struct sim_node *node)
{
	const uint64_t until = sim_now() + sim_between(200 * SIM_MS, 2 * SIM_S);

	sim_trace("nothing reaches this node for %.0f ms", (double)(until - sim_now()) / SIM_MS);
	for (unsigned i = 0; i < sim_node_count; i++)
		if (i != node->index && sim_routes[i][node->index].cut_until < until)
			sim_routes[i][node->index].cut_until = until;
}

/* Faults at random times rarely fall between two system calls of a commit. These are aimed there. */
static void upset_node(struct mount *m)
{
	struct sim_node *leader = sim_leader();
	struct sim_node *victim = leader && sim_one_in(2) ? leader : m->node;

	if (m->state != MOUNT_SERVING || !sim_setting("faults", 1))
		return;
	sim_count("faults: aimed at a system call");
	switch (sim_below(sim_is_gentle() ? 5 : 10)) {
	case 0:
		sim_node_crash(victim, sim_one_in(2) ? SIM_KILL : SIM_POWER_CUT);
		break;
	case 1:
		if (sim_node_may_end())
			sim_node_stop(victim);
		break;
	case 2:
	case 3:
	case 4:
		if (leader)
			sim_node_visit(leader, request_transfer, NULL);
		break;
	case 5:
	case 6:
		deafen(m->node);
		return;
	default:
		request_evict(m);
	}
	if (sim_one_in(2))
		stall(sim_one_in(4) ? 500 * SIM_MS : 20 * SIM_MS);
}

void process_step(enum step step)
{
	static const uint64_t stalls[] = {2 * SIM_MS, 20 * SIM_MS, 300 * SIM_MS, 4 * SIM_S};
	struct process *p = process_self();

	sim_yield();
	if (is_hit(p->kill_odds, step))
		kill_or_defer(p);
	if (!p->is_killed && is_hit(p->stall_odds, step))
		stall(ONE_OF(stalls));
	if (!p->is_killed && is_hit(p->upset_odds, step))
		upset_node(p->mount);
	exit_if_killed(p);
}

/* ---- the start ---- */

void processes_begin(void)
{
	static const unsigned kills[] = {0, 400, 3000}, stalls[] = {0, 800, 5000};
	static const unsigned upsets[] = {0, 600, 3000};

	odds.kill = sim_is_gentle() ? 0 : ONE_OF(kills);
	odds.stall = sim_is_gentle() ? 0 : ONE_OF(stalls);
	odds.upset = sim_has_sickness() ? 0 : (unsigned)sim_setting("upset-odds", ONE_OF(upsets));
}

static void thread_main(void *arg)
{
	struct thread *t = arg;

	if (!t->process->is_killed)
		t->run(t->arg);
	thread_exit(t->process);
}

static pid_t thread_spawn(struct process *p, void (*run)(void *arg), void *arg)
{
	struct thread *t = sim_alloc(sizeof(*t));
	static unsigned count;
	struct sim_fiber *fiber;
	char name[32];

	snprintf(name, sizeof(name), "%s.%u", p->program.name, ++count);
	fiber = sim_spawn(p->mount->node, name, thread_main, t);
	*t = (struct thread){threads, p, sim_fiber_tid(fiber), run, arg, 0};
	threads = t;
	*sim_fiber_data(fiber) = t;
	p->threads++;
	return t->tid;
}

void thread_start(void (*run)(void *arg), void *arg)
{
	process_self()->has_had_threads = true;
	thread_spawn(process_self(), run, arg);
}

bool process_has_had_threads(void)
{
	return process_self()->has_had_threads;
}

bool process_run(struct sim_node *node, const struct program *program)
{
	struct mount *m = node->clients;
	uint64_t kill_at = SIM_NEVER;
	struct process *p;

	if (!m || m->state != MOUNT_SERVING)
		return false;
	p = sim_alloc(sizeof(*p));
	p->mount = m;
	p->program = *program;
	if (!program->spared && sim_setting("kills", 1)) {
		p->kill_odds = sim_one_in(2) ? odds.kill : 0;
		p->stall_odds = sim_one_in(2) ? odds.stall : 0;
		p->upset_odds = odds.upset;
		if (p->kill_odds && sim_one_in(4))
			kill_at = sim_now() + sim_below(sim_one_in(2) ? 50 * SIM_MS : SIM_S);
	}
	LIST_INSERT_HEAD(&m->processes, p, link);
	p->pid = thread_spawn(p, program->run, program->arg);
	sim_trace("starts %s as process %d on node %u", program->name, p->pid, node->index);
	while (!p->has_ended) {
		sim_wait(&p->has_ended, kill_at);
		if (sim_now() >= kill_at) {
			kill_at = SIM_NEVER;
			kill_or_defer(p);
		}
	}
	return !p->is_killed;
}

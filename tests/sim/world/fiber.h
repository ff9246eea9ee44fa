/* The scheduler, as the rest of the world sees it. world.h has the part that the clients use too. */
#ifndef TESTS_SIM_FIBER_H
#define TESTS_SIM_FIBER_H

#include <sys/queue.h>
#include "world/context.h"
#include "world/world.h"

/* Declares __wrap_NAME, to which the linker redirects NAME, and __real_NAME. meson.build lists the names. */
#define SIM_WRAPS(name) extern __typeof__(name) __wrap_##name, __real_##name

#define SIM_OWNER(pointer, type, field) ((type *)((char *)(pointer)-offsetof(type, field)))

/* Calls `fire` at a time. `fire` runs between two fibers, and must not wait. Zero the struct before its first use. */
struct sim_timer {
	void (*fire)(struct sim_timer *timer);
	uint64_t at, serial;
	size_t place; /* in the heap, from 1; 0: not set */
};

void sim_timer_set(struct sim_timer *timer, uint64_t at); /* replaces an earlier time */
void sim_timer_cancel(struct sim_timer *timer);

enum sim_fiber_state { SIM_READY, SIM_RUNNING, SIM_WAITING, SIM_ENDED };

struct sim_fiber {
	struct sim_context context;
	enum sim_fiber_state state;
	struct sim_node *node;
	char name[24];
	pid_t tid;
	bool is_daemons; /* a thread of the daemon, not of an application */
	void (*run)(void *arg);
	void *arg, *data;
	const void *channel;
	struct sim_timer timeout;
	bool timed_out;
	uint64_t alarm_at; /* 0: none */
	TAILQ_ENTRY(sim_fiber) alive, waiting;
};

/* Runs `first` as a fiber, and all that it starts. Returns when `first` does. */
void sim_schedule(uint64_t seed, void (*first)(void *arg));

/* A hash of every switch so far. Two runs of a seed must agree on it. */
uint64_t sim_digest(void);

/* As sim_wait(), but no alarm interrupts it. Returns false at `until`. */
bool sim_block(const void *channel, uint64_t until);
void sim_wake_one(const void *channel);
/* Time passes, and the caller keeps the processor. */
void sim_spend(uint64_t ns);
/* Between these two, sim_yield() does nothing and waiting is a finding. They nest. */
void sim_atomic_begin(void);
void sim_atomic_end(void);
bool sim_is_atomic(void);

/* Ends the node's fibers, except the caller. */
void sim_kill_others(const struct sim_node *node);
/* The node's fibers stand still until then, as after SIGSTOP. */
void sim_freeze(const struct sim_node *node, uint64_t until);
/* When the last freeze of the node's present life ends or has ended; 0: there was none. */
uint64_t sim_thaw_time(const struct sim_node *node);
/* Calls `fire` in the fiber of the node that makes the `steps`-th sim_yield() from now. 0 steps: never. */
void sim_after_steps(const struct sim_node *node, uint64_t steps,
		     void (*fire)(struct sim_node *node));
/* A fiber of the node that the product has started and that has not ended, or NULL. */
struct sim_fiber *sim_other_thread(const struct sim_node *node);
/* One line for each fiber, with the call stack of its wait. */
void sim_print_fibers(void);

#endif

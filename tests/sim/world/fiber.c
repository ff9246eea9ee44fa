/* The scheduler: one fiber runs at a time, the seed chooses which, and time is a number.
 *
 * Time advances by a little at each step, and jumps to the next timer when no fiber is ready. At a step the running fiber
 * may lose the processor to another ready one, or for a while to nobody, as on a busy machine. How often is the seed's
 * choice too, because some races need many switches and others need long undisturbed stretches.
 */
#include "world/fiber.h"

#include <errno.h>
#include <execinfo.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define FIBERS_MAX 1024 /* alive at once */
#define CHANNEL_BUCKETS 256
#define STEP_NS 100
#define FIRST_TID 1000

TAILQ_HEAD(fibers, sim_fiber);

static struct {
	uint64_t frozen_until, steps_left;
	void (*fire)(struct sim_node *node);
} of_node[SIM_NODES_MAX];

static struct fibers alive = TAILQ_HEAD_INITIALIZER(alive), channels[CHANNEL_BUCKETS];
static struct sim_fiber *current, *first_fiber, *ready[FIBERS_MAX];
static struct sim_fiber *printer; /* of sim_print_fibers() */
static unsigned ready_count, alive_count, atomic_depth;
static pid_t next_tid = FIRST_TID;
static struct sim_context process;

static struct sim_timer **heap; /* from 1 */
static size_t heap_count, heap_room;

static uint64_t now, random_state, digest, timer_serial;
static uint64_t switch_one_in, nap_one_in;

/* ---- chance ---- */

uint64_t sim_random(void) /* splitmix64 */
{
	uint64_t z = random_state += 0x9e3779b97f4a7c15;

	z = (z ^ z >> 30) * 0xbf58476d1ce4e5b9;
	z = (z ^ z >> 27) * 0x94d049bb133111eb;
	return z ^ z >> 31;
}

uint64_t sim_below(uint64_t bound)
{
	if (bound <= UINT32_MAX)
		return (sim_random() >> 32) * bound >> 32;
	return sim_random() % bound;
}

uint64_t sim_between(uint64_t low, uint64_t high)
{
	return low + sim_below(high - low + 1);
}

bool sim_one_in(uint64_t n)
{
	return n && sim_below(n) == 0;
}

uint64_t sim_digest(void)
{
	return digest ^ random_state;
}

/* ---- timers ---- */

static bool is_earlier(const struct sim_timer *a, const struct sim_timer *b)
{
	return a->at != b->at ? a->at < b->at : a->serial < b->serial;
}

static void put(struct sim_timer *timer, size_t place)
{
	heap[place] = timer;
	timer->place = place;
}

/* Moves `timer` up or down from the hole at `place`. */
static void sift(struct sim_timer *timer, size_t place)
{
	for (; place > 1 && is_earlier(timer, heap[place / 2]); place /= 2)
		put(heap[place / 2], place);
	while (2 * place <= heap_count) {
		size_t child = 2 * place;

		if (child < heap_count && is_earlier(heap[child + 1], heap[child]))
			child++;
		if (!is_earlier(heap[child], timer))
			break;
		put(heap[child], place);
		place = child;
	}
	put(timer, place);
}

void sim_timer_cancel(struct sim_timer *timer)
{
	struct sim_timer *last;

	if (!timer->place)
		return;
	last = heap[heap_count--];
	if (last != timer)
		sift(last, timer->place);
	timer->place = 0;
}

void sim_timer_set(struct sim_timer *timer, uint64_t at)
{
	sim_timer_cancel(timer);
	if (heap_count + 2 > heap_room) {
		heap_room = 2 * heap_room + 256;
		heap = sim_realloc(heap, heap_room * sizeof *heap);
	}
	timer->at = at;
	timer->serial = timer_serial++;
	heap_count++;
	sift(timer, heap_count);
}

static void fire_timers(void)
{
	atomic_depth++;
	while (heap_count && heap[1]->at <= now) {
		struct sim_timer *timer = heap[1];

		sim_timer_cancel(timer);
		timer->fire(timer);
	}
	atomic_depth--;
}

uint64_t sim_now(void)
{
	return now;
}

void sim_spend(uint64_t ns)
{
	now += ns;
}

/* ---- switching ---- */

/* The address only selects a bucket. The order of one channel's waiters is that of their arrival. */
static struct fibers *bucket_of(const void *channel)
{
	return &channels[((uintptr_t)channel >> 3) * 0x9e3779b1u / 1024 % CHANNEL_BUCKETS];
}

static void stop_waiting(struct sim_fiber *f)
{
	if (f->channel)
		TAILQ_REMOVE(bucket_of(f->channel), f, waiting);
	sim_timer_cancel(&f->timeout);
}

static void make_ready(struct sim_fiber *f)
{
	if (f->state == SIM_WAITING)
		stop_waiting(f);
	f->state = SIM_READY;
	ready[ready_count++] = f;
}

static void time_out(struct sim_timer *timer)
{
	struct sim_fiber *f = SIM_OWNER(timer, struct sim_fiber, timeout);

	f->timed_out = true;
	make_ready(f);
}

static struct sim_fiber *choose(void)
{
	struct sim_fiber *next;
	size_t i;

	for (fire_timers(); !ready_count; fire_timers()) {
		if (!heap_count)
			sim_finding("every fiber waits, and none for a time");
		now = heap[1]->at;
	}
	i = sim_below(ready_count);
	next = ready[i];
	ready[i] = ready[--ready_count];
	next->state = SIM_RUNNING;
	digest = (digest ^ now ^ (uint64_t)next->tid << 44) * 0x100000001b3;
	return next;
}

static void print_own_stack(void)
{
	void *frames[24];
	const int count = backtrace(frames, 24);

	printf("  fiber %d, %s, node %d:\n", current->tid, current->name,
	       current->node ? (int)current->node->index : -1);
	fflush(stdout);
	backtrace_symbols_fd(frames, count, STDOUT_FILENO);
}

static void switch_to(struct sim_fiber *next)
{
	struct sim_fiber *self = current;
	const int error = errno;

	current = next;
	if (next != self)
		sim_context_switch(&self->context, &next->context);
	errno = error;
}

/* The caller is ready, waits or has ended. */
static void give_way(void)
{
	switch_to(choose());
	if (printer) {
		print_own_stack();
		switch_to(printer);
	}
}

static void suspend(const void *channel, uint64_t until)
{
	struct sim_fiber *self = current;

	if (atomic_depth)
		sim_finding("a fiber waits where it must not");
	self->state = SIM_WAITING;
	self->channel = channel;
	self->timed_out = false;
	if (channel)
		TAILQ_INSERT_TAIL(bucket_of(channel), self, waiting);
	if (until != SIM_NEVER)
		sim_timer_set(&self->timeout, until);
	give_way();
}

static void wait_for_thaw(void)
{
	while (current->node && of_node[current->node->index].frozen_until > now)
		suspend(NULL, of_node[current->node->index].frozen_until);
}

bool sim_block(const void *channel, uint64_t until)
{
	bool timed_out;

	now += STEP_NS;
	suspend(channel, until);
	timed_out = current->timed_out;
	wait_for_thaw();
	return !timed_out;
}

int sim_wait(const void *channel, uint64_t until)
{
	const uint64_t alarm_at = current->alarm_at;

	if (alarm_at && alarm_at < until)
		return sim_block(channel, alarm_at) ? 0 : -EINTR;
	return sim_block(channel, until) ? 0 : -ETIMEDOUT;
}

void sim_sleep(uint64_t ns)
{
	sim_block(NULL, now + ns);
}

void sim_wake(const void *channel)
{
	struct sim_fiber *next;

	for (struct sim_fiber *f = TAILQ_FIRST(bucket_of(channel)); f; f = next) {
		next = TAILQ_NEXT(f, waiting);
		if (f->channel == channel)
			make_ready(f);
	}
}

void sim_wake_one(const void *channel)
{
	struct sim_fiber *f, *chosen = NULL;
	unsigned count = 0;

	TAILQ_FOREACH(f, bucket_of(channel), waiting)
		if (f->channel == channel && sim_one_in(++count))
			chosen = f;
	if (chosen)
		make_ready(chosen);
}

void sim_yield(void)
{
	struct sim_node *node = current->node;

	if (atomic_depth)
		return;
	now += STEP_NS;
	if (node && of_node[node->index].steps_left && --of_node[node->index].steps_left == 0)
		of_node[node->index].fire(node);
	if (!sim_one_in(switch_one_in))
		return;
	if (sim_one_in(nap_one_in)) {
		sim_sleep(sim_below(sim_one_in(50) ? 60 * SIM_MS : 2 * SIM_MS));
		return;
	}
	make_ready(current);
	give_way();
	wait_for_thaw();
}

void sim_atomic_begin(void)
{
	atomic_depth++;
}

void sim_atomic_end(void)
{
	atomic_depth--;
}

bool sim_is_atomic(void)
{
	return atomic_depth > 0;
}

void sim_freeze(const struct sim_node *node, uint64_t until)
{
	of_node[node->index].frozen_until = until;
}

uint64_t sim_thaw_time(const struct sim_node *node)
{
	return of_node[node->index].frozen_until;
}

void sim_after_steps(const struct sim_node *node, uint64_t steps,
		     void (*fire)(struct sim_node *node))
{
	of_node[node->index].steps_left = steps;
	of_node[node->index].fire = fire;
}

/* ---- the life of a fiber ---- */

static void end(struct sim_fiber *f)
{
	if (f->state == SIM_WAITING)
		stop_waiting(f);
	for (unsigned i = 0; f->state == SIM_READY && i < ready_count; i++)
		if (ready[i] == f)
			ready[i] = ready[--ready_count];
	f->state = SIM_ENDED;
	TAILQ_REMOVE(&alive, f, alive);
	alive_count--;
	sim_wake(f);
}

static void fiber_main(void)
{
	struct sim_fiber *self = current;

	if (printer)
		switch_to(printer);
	self->run(self->arg);
	end(self);
	current = self == first_fiber ? NULL : choose();
	sim_context_leave(&self->context, current ? &current->context : &process);
}

struct sim_fiber *sim_spawn(struct sim_node *node, const char *name, void (*run)(void *arg),
			    void *arg)
{
	struct sim_fiber *f = sim_alloc(sizeof *f);

	if (++alive_count > FIBERS_MAX)
		sim_finding("there are more than %d threads", FIBERS_MAX);
	snprintf(f->name, sizeof f->name, "%s", name);
	f->node = node;
	f->tid = next_tid++;
	f->run = run;
	f->arg = arg;
	f->timeout.fire = time_out;
	sim_context_make(&f->context, fiber_main);
	TAILQ_INSERT_TAIL(&alive, f, alive);
	make_ready(f);
	return f;
}

/* Its stack stays as it is, since others may still point into it. */
void sim_kill(struct sim_fiber *f)
{
	if (f->state == SIM_ENDED)
		return;
	end(f);
	if (f == current)
		give_way();
}

void sim_kill_others(const struct sim_node *node)
{
	struct sim_fiber *next;

	for (struct sim_fiber *f = TAILQ_FIRST(&alive); f; f = next) {
		next = TAILQ_NEXT(f, alive);
		if (f->node == node && f != current)
			end(f);
	}
}

struct sim_fiber *sim_other_thread(const struct sim_node *node)
{
	struct sim_fiber *f;

	TAILQ_FOREACH(f, &alive, alive)
		if (f->node == node && f->is_daemons && f != current)
			return f;
	return NULL;
}

bool sim_is_alive(const struct sim_fiber *f)
{
	return f->state != SIM_ENDED;
}

void sim_join(struct sim_fiber *f)
{
	while (f->state != SIM_ENDED)
		sim_block(f, SIM_NEVER);
}

struct sim_fiber *sim_self(void)
{
	return current;
}

pid_t sim_fiber_tid(const struct sim_fiber *f)
{
	return f->tid;
}

struct sim_node *sim_fiber_node(const struct sim_fiber *f)
{
	return f->node;
}

void **sim_fiber_data(struct sim_fiber *f)
{
	return &f->data;
}

/* Each fiber is resumed only to print its own stack, so the run cannot go on afterwards. */
void sim_print_fibers(void)
{
	struct sim_fiber *f;

	printer = current;
	print_own_stack();
	TAILQ_FOREACH(f, &alive, alive)
		if (f != printer)
			switch_to(f);
}

void sim_schedule(uint64_t seed, void (*first)(void *arg))
{
	static const unsigned switches[] = {2, 5, 10, 30, 100}, naps[] = {0, 3000, 300, 100};

	random_state = seed;
	random_state = sim_random(); /* else the sequences of two seeds could overlap */
	switch_one_in = switches[sim_below(sizeof switches / sizeof *switches)];
	nap_one_in = naps[sim_below(sizeof naps / sizeof *naps)] * 10 / switch_one_in;
	for (size_t i = 0; i < CHANNEL_BUCKETS; i++)
		TAILQ_INIT(&channels[i]);
	first_fiber = sim_spawn(NULL, "world", first, NULL);
	current = choose();
	sim_context_switch(&process, &current->context);
}

#include "ops/again.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include "guarded.h"
#include "node/process.h"
#include "node/stop.h"
#include "ops/given_up.h"

#define TICK_MS 5

TAILQ_HEAD(again_list, fsd_again);

struct fsd_agains {
	pthread_mutex_t lock; /* a leaf */
	struct again_list waiting GUARDED_BY(lock);
	struct fsd_given_up given_up GUARDED_BY(lock);
	_Atomic uint64_t given_up_ms; /* the last time */
	bool ended GUARDED_BY(lock);
};

/* Of the handler that this thread is in, until its request is in walrepl's hands. */
static _Thread_local struct fsd_again *current;

struct fsd_agains *fsd_agains_new(void)
{
	struct fsd_agains *all = calloc(1, sizeof(*all));

	if (!all)
		return NULL;
	pthread_mutex_init(&all->lock, NULL);
	TAILQ_INIT(&all->waiting);
	return all;
}

/* NULL: out of memory; it is not made again then. */
static struct fsd_again *copy(const struct fsd_again *a, const char *name, const char *new_name)
{
	const size_t len = a->size ? a->size : strlen(name) + 1;
	const size_t new_len = new_name ? strlen(new_name) + 1 : 0;
	struct fsd_again *c = malloc(sizeof(*c) + len + new_len);

	if (!c)
		return NULL;
	*c = *a;
	c->name = (char *)(c + 1);
	memcpy(c->name, name, len);
	c->new_name = new_len ? c->name + len : NULL;
	if (new_len)
		memcpy(c->new_name, new_name, new_len);
	return c;
}

static void run(fuse_req_t req, const struct fsd_again *a)
{
	a->run(req, a);
	free(current); /* the handler had no use for it */
	current = NULL;
}

/* For its first time. */
static struct fsd_again *keep(fuse_req_t req, const struct fsd_again *a, const char *name,
			      const char *new_name)
{
	struct fsd *fs = fuse_req_userdata(req);
	struct fsd_again *c = copy(a, name, new_name);

	if (!c)
		return NULL;
	c->fs = fs;
	c->req = req;
	c->tid = fuse_req_ctx(req)->pid;
	c->since_ms = rlog_clock_ms();
	return c;
}

void fsd_again_begin(fuse_req_t req, const struct fsd_again *a, const char *name,
		     const char *new_name)
{
	struct fsd_again first = *a;

	first.name = (char *)name; /* as the request has them */
	first.new_name = (char *)new_name;
	current = keep(req, a, name, new_name);
	run(req, &first);
}

struct fsd_again *fsd_again_within(fuse_req_t req, const struct fsd_again *a, const char *bytes)
{
	return keep(req, a, bytes, NULL);
}

struct fsd_again *fsd_again_take(void)
{
	struct fsd_again *a = current;

	current = NULL;
	if (a)
		a->dir_changes = wrep_dir_changes(a->fs->wrep);
	return a;
}

static void give_up(struct fsd_agains *all, const struct fsd_again *a, uint64_t now)
	REQUIRES(all->lock)
{
	fsd_given_up_note(&all->given_up, a->tid, now);
	atomic_store(&all->given_up_ms, now);
}

bool fsd_again_was_in_vain(struct fsd *fs, pid_t tid)
{
	struct fsd_agains *all = fs->agains;
	const uint64_t last = atomic_load(&all->given_up_ms), now = last ? rlog_clock_ms() : 0;
	bool was;

	if (!last || now - last >= FSD_GIVEN_UP_MS) /* the good case */
		return false;
	pthread_mutex_lock(&all->lock);
	was = fsd_given_up_lately(&all->given_up, tid, now, 0);
	pthread_mutex_unlock(&all->lock);
	return was;
}

/* As fsd_again_waits(). */
static bool wait_for_turn(struct fsd *fs, struct fsd_again **a, unsigned max_ms)
{
	struct fsd_agains *all = fs->agains;
	const unsigned limit_ms = max_ms < fs->commit_timeout_ms ? max_ms : fs->commit_timeout_ms;
	const uint64_t now = rlog_clock_ms();
	bool waits;

	if (!*a || (*a)->is_last || !wrep_is_ready(fs->wrep))
		return false;
	pthread_mutex_lock(&all->lock);
	waits = !all->ended && now - (*a)->since_ms < limit_ms &&
		!fsd_given_up_lately(&all->given_up, (*a)->tid, now, 0);
	if (waits) {
		(*a)->until_ms = (*a)->since_ms + limit_ms;
		TAILQ_INSERT_TAIL(&all->waiting, *a, entry);
		*a = NULL;
	}
	pthread_mutex_unlock(&all->lock);
	if (waits)
		fsd_stop_wake(fs->stop); /* to look after it from now on */
	return waits;
}

bool fsd_again_waits(struct fsd *fs, struct fsd_again **a, int result, unsigned max_ms)
{
	struct fsd_agains *all = fs->agains;
	const uint64_t now = rlog_clock_ms();

	if (result != -EROFS)
		return false;
	if (*a && now - (*a)->since_ms >= fs->commit_timeout_ms) { /* for a leader */
		pthread_mutex_lock(&all->lock);
		give_up(all, *a, now);
		pthread_mutex_unlock(&all->lock);
	}
	/* On the leader writers only pause, for a backup or a transfer. */
	return (fs->follow_writer || wrep_leads(fs->wrep)) && wait_for_turn(fs, a, max_ms);
}

bool fsd_again_finds(struct fsd *fs, struct fsd_again **a, fuse_ino_t parent, int *result)
{
	if (*result != -ENOENT || parent == FUSE_ROOT_ID ||
	    (*a && (*a)->dir_changes == wrep_dir_changes(fs->wrep)))
		return false;
	*result = -ESTALE;
	return wait_for_turn(fs, a, FSD_AGAIN_LONG);
}

/* Once more, from the beginning. */
static void make_again(struct fsd_again *a)
{
	current = copy(a, a->name, a->new_name); /* should it have to wait again */
	run(a->req, a);
	free(a);
}

/* Take out those whose time has come. */
static void take_due(struct fsd_agains *all, bool leads, bool in_vain, struct again_list *due)
	REQUIRES(all->lock)
{
	const uint64_t now = rlog_clock_ms();
	struct fsd_again *a, *next;

	for (a = TAILQ_FIRST(&all->waiting); a; a = next) {
		next = TAILQ_NEXT(a, entry);
		if (now >= a->since_ms + a->fs->commit_timeout_ms)
			give_up(all, a, now);
		a->is_last = in_vain || now >= a->until_ms || fsd_process_has_signal(a->tid);
		if (!leads && !a->is_last)
			continue;
		TAILQ_REMOVE(&all->waiting, a, entry);
		TAILQ_INSERT_TAIL(due, a, entry);
	}
}

static int make_due(struct fsd *fs, bool in_vain)
{
	struct fsd_agains *all = fs->agains;
	const bool leads = wrep_may_write(fs->wrep);
	struct again_list due = TAILQ_HEAD_INITIALIZER(due);
	struct fsd_again *a;
	bool more;

	pthread_mutex_lock(&all->lock);
	take_due(all, leads, in_vain, &due);
	more = !TAILQ_EMPTY(&all->waiting);
	pthread_mutex_unlock(&all->lock);
	while ((a = TAILQ_FIRST(&due))) {
		TAILQ_REMOVE(&due, a, entry);
		make_again(a);
	}
	return more ? TICK_MS : -1;
}

int fsd_agains_tick(struct fsd *fs, bool in_vain)
{
	bool is_idle;

	pthread_mutex_lock(&fs->agains->lock);
	is_idle = TAILQ_EMPTY(&fs->agains->waiting);
	pthread_mutex_unlock(&fs->agains->lock);
	if (is_idle)
		return -1;
	return make_due(fs, in_vain || (!fs->follow_writer && !wrep_leads(fs->wrep)));
}

void fsd_agains_end(struct fsd *fs)
{
	pthread_mutex_lock(&fs->agains->lock);
	fs->agains->ended = true;
	pthread_mutex_unlock(&fs->agains->lock);
	make_due(fs, true);
}

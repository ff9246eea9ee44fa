/* See caller.h. A hash table whose chains only grow, so a search needs no lock. A new thread reuses the entry of one that has ended. */
#include "core/caller.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include "clock.h"
#include "scope.h"

#define CHAINS 1024

struct entry {
	struct entry *next;
	_Atomic pid_t tid;
	struct fsd_caller caller;
};

static _Atomic(struct entry *) chains[CHAINS];

static struct entry *find(pid_t tid)
{
	struct entry *entry = chains[tid % CHAINS];

	while (entry && entry->tid != tid)
		entry = entry->next;
	return entry;
}

/* Has the thread `tid` ended? kill(2) accepts the ID of any thread on Linux, and needs neither /proc nor a privilege for
 * this error. */
static bool has_ended(pid_t tid)
{
	return tid && kill(tid, 0) < 0 && errno == ESRCH;
}

/* Gives `tid` the entry of an ended thread, under add()'s lock. The ID is hidden first: the kernel may reuse it at any time. */
static bool take_over(struct entry *entry, pid_t tid)
{
	struct fsd_caller *caller = &entry->caller;
	const pid_t previous = entry->tid;

	entry->tid = -1;
	if (!has_ended(previous)) {
		entry->tid = previous;
		return false;
	}
	caller->lookup.name_hash = caller->lookup.found = caller->lookup.found_before = 0;
	caller->walk.found = 0;
	caller->wait.sent_back = caller->wait.retry_until_ms = 0;
	caller->wait.is_unconfirmed = false;
	entry->tid = tid;
	return true;
}

static struct entry *add(pid_t tid)
{
	static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
	LOCK_SCOPE(lock);
	struct entry *entry = find(tid);

	if (entry)
		return entry;
	for (entry = chains[tid % CHAINS]; entry; entry = entry->next)
		if (take_over(entry, tid))
			return entry;
	entry = calloc(1, sizeof(*entry));
	if (!entry)
		return NULL;
	entry->tid = tid;
	entry->next = chains[tid % CHAINS];
	chains[tid % CHAINS] = entry;
	return entry;
}

struct fsd_caller *fsd_caller_of(pid_t tid)
{
	struct entry *entry = find(tid);

	if (!entry)
		entry = add(tid);
	return entry ? &entry->caller : NULL;
}

void fsd_callers_visit(void (*visit)(struct fsd_caller *caller, uint64_t id), uint64_t id)
{
	for (size_t i = 0; i < CHAINS; i++)
		for (struct entry *entry = chains[i]; entry; entry = entry->next)
			visit(&entry->caller, id);
}

void fsd_callers_waiting(void (*visit)(void *arg, pid_t tid, const char *call, uint64_t waited_ms),
			 void *arg)
{
	for (size_t i = 0; i < CHAINS; i++)
		for (struct entry *entry = chains[i]; entry; entry = entry->next) {
			const char *call = entry->caller.wait.call;
			const uint64_t began_ms = entry->caller.wait.began_ms;

			if (call)
				visit(arg, entry->tid, call, rlog_clock_ms() - began_ms);
		}
}

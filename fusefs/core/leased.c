/* See leased.h. */
#include "core/leased.h"

#include <errno.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdatomic.h>
#include <time.h>
#include <unistd.h>
#include "mount/connection.h"
#include "mount/numbers.h"
#include "mount/session.h"
#include "strict_reads.h"

#ifndef sigev_notify_thread_id
#define sigev_notify_thread_id _sigev_un._tid
#endif

#define LEASED_MS 40  /* the time to send an answer, and also its timeout */
#define JIFFIES_MS 20 /* the kernel rounds a timeout up */
#define ANSWERS 2048  /* in that time; further ones are not cached */
#define SERIES 64

static_assert(2 * LEASED_MS + JIFFIES_MS < WREP_CACHE_MS);

enum { FREE, VOID, DROPPING, CANCELLED, FIRST_TICKET };

/* A GETATTR, from its arrival until its timer has fired or is cancelled. */
static struct answer {
	_Atomic uint64_t state; /* its ticket while the kernel may take it */
	_Atomic fuse_ino_t number;
	int device;
	timer_t timer;
} answers[ANSWERS];
static _Atomic uint64_t next_ticket = FIRST_TICKET;

/* The thread's request and its record, for as long as that has no timer; else NULL. */
static thread_local fuse_req_t own_req;
static thread_local struct answer *own_answer;
static thread_local uint64_t own_ticket;

/* The thread's answers to one caller about one inode. A new series may overwrite another. */
static thread_local struct series {
	pid_t caller;
	fuse_ino_t number;
	uint64_t last_ticket;
} own_series[SERIES];

static void on_timer(int, siginfo_t *info, void *)
{
	struct answer *answer = info->si_value.sival_ptr;
	const int error = errno;

	if (info->si_code != SI_TIMER || answer->state == CANCELLED)
		return;
	if (atomic_exchange(&answer->state, DROPPING) != VOID)
		fsd_forget_attributes(answer->device, answer->number);
	timer_delete(answer->timer);
	answer->state = FREE;
	errno = error;
}

static void handle_timers(void)
{
	const struct sigaction action = {.sa_sigaction = on_timer,
					 .sa_flags = SA_SIGINFO | SA_RESTART};

	sigaction(SIGRTMIN, &action, NULL);
}

void fsd_leased_begin(fuse_req_t req, fuse_ino_t number)
{
	const uint64_t ticket = next_ticket++;
	struct answer *answer = &answers[ticket % ANSWERS];

	if (fsd_connection_held_since_ms() || /* the timer's signal needs a thread that lasts */
	    !atomic_compare_exchange_strong(&answer->state, &(uint64_t){FREE}, VOID))
		return;
	answer->number = number;
	answer->state = ticket;
	own_req = req;
	own_answer = answer;
	own_ticket = ticket;
}

void fsd_leased_end(void)
{
	if (own_req)
		own_answer->state = FREE;
	own_req = NULL;
}

/* Makes the present answer the last of its series, and cancels the timer of the one before. A signal that is pending by then is
 * handled before timer_delete() returns, because it is this thread's. */
static void continue_series(pid_t caller, fuse_ino_t number)
{
	struct series *series = &own_series[((uint64_t)caller + number) % SERIES];
	struct answer *last = &answers[series->last_ticket % ANSWERS];

	if (caller && series->caller == caller && series->number == number &&
	    atomic_compare_exchange_strong(&last->state, &series->last_ticket, CANCELLED)) {
		timer_delete(last->timer);
		last->state = FREE;
	}
	*series = (struct series){caller, number, own_ticket};
}

double fsd_leased_timeout(struct fsd *fs, fuse_req_t req)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	const uint64_t due_ms = rlog_clock_ms() + LEASED_MS;
	const struct itimerspec due = {.it_value = {.tv_sec = (time_t)(due_ms / 1000),
						    .tv_nsec = (long)(due_ms % 1000) * 1'000'000}};
	struct sigevent event = {.sigev_notify = SIGEV_THREAD_ID,
				 .sigev_signo = SIGRTMIN,
				 .sigev_value.sival_ptr = own_answer};
	sigset_t signals;

	if (req != own_req || !wrep_lease_covers_cache(fs->wrep))
		return 0;
	pthread_once(&once, handle_timers);
	sigemptyset(&signals);
	sigaddset(&signals, SIGRTMIN);
	pthread_sigmask(SIG_UNBLOCK, &signals, NULL); /* the daemon's parent may have blocked it */
	event.sigev_notify_thread_id = gettid();
	own_answer->device = fsd_session_device(fs->session);
	if (timer_create(CLOCK_BOOTTIME, &event, &own_answer->timer))
		return 0;
	if (timer_settime(own_answer->timer, TIMER_ABSTIME, &due, NULL)) {
		timer_delete(own_answer->timer);
		return 0;
	}
	own_req = NULL;
	continue_series(fuse_req_ctx(req)->pid, own_answer->number);
	/* The signal of a timer that is set too late does not come at once. */
	return rlog_clock_ms() < due_ms ? LEASED_MS / 1000.0 : 0;
}

void fsd_leased_drop(struct fsd *fs, fuse_ino_t number, uint64_t from)
{
	const uint64_t later_ticket = next_ticket;

	fsd_session_invalidate(fs->session, number, from, 0);
	for (struct answer *answer = answers; answer < answers + ANSWERS; answer++) {
		uint64_t state = answer->state;

		if (state >= FIRST_TICKET && state < later_ticket && answer->number == number)
			atomic_compare_exchange_strong(&answer->state, &state, VOID);
		while (answer->state == DROPPING && answer->number == number)
			sched_yield();
	}
}

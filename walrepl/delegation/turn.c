/* See turn.h.
 *
 * SQLite's busy handler sleeps as sleeps_ms says (sqliteDefaultBusyCallback()). Built without usleep(), it sleeps for whole
 * seconds, and so do many programs' own retry loops.
 */
#include "delegation/turn.h"

#define FORGET_MS 2000	  /* an attempt after a longer pause is a new writer's */
#define LATE_MS 50	  /* how late a program may be on a busy machine */
#define GROWTH_MAX_MS 50  /* a sleep is at most this much longer than the one before */
#define LONG_SLEEP_MS 300 /* other nodes write during a sleep of this length ... */
#define EARLY_MS 150	  /* ... until so long before its end */
#define BLOCKS_MS 1250	  /* a writer that waits in the lock call gives no sign of life */
#define REQUEST_MS 100	  /* the host repeats a waiting request sooner than this */
#define HOT_MS 2	  /* a writer that commits again within this time is not pausing */
/* Writers that do not pause keep a recalled delegation for a quantum that pays for the handover. With this one, three
 * nodes come round within 100 ms. */
#define QUANTUM_MS 15
#define QUANTUM_TRIPS 10
#define HANDOVER_MS 4 /* from the decision to release until the next holder's fence is open ... */
#define HANDOVER_TRIPS 3 /* ... including the last commit, and the age of the recall */
#define SLEEP_MAX_MS 100

static const uint8_t sleeps_ms[] = {1, 2, 5, 10, 15, 20, 25, 25, 25, 50, 50, SLEEP_MAX_MS};

static uint64_t lesser(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

/* A commit since the last attempt ends the wait. */
static bool is_waiting(const struct wrep_turn *t, uint64_t now_ms)
{
	return now_ms < t->until_ms && (t->wrote_ms < t->tried_ms || t->held_ms < t->tried_ms);
}

static uint64_t sleep_behind(unsigned attempt)
{
	return sleeps_ms[lesser(attempt, sizeof sleeps_ms - 1)];
}

/* The sleep that follows attempt number `attempt`, from 0. If the last pause was not SQLite's, the next is as long. */
static uint64_t next_sleep(unsigned attempt, uint64_t pause)
{
	const uint64_t usual = attempt ? sleep_behind(attempt - 1) : 0;

	if (pause + 1 >= usual && pause <= usual + HANDOVER_MS)
		return sleep_behind(attempt);
	return lesser(pause, SLEEP_MAX_MS);
}

void wrep_turn_wish(struct wrep_turn *t, enum wrep_wish wish, uint64_t now_ms)
{
	const bool is_new =
		!t->tried_ms || now_ms - t->tried_ms > FORGET_MS || t->wrote_ms > t->tried_ms;
	const uint64_t pause = is_new ? 0 : now_ms - t->tried_ms;
	uint64_t until = now_ms + pause + lesser(2 * pause, GROWTH_MAX_MS) + LATE_MS;

	if (wish != WREP_WISH_RETRIES)
		until = now_ms + (wish == WREP_WISH_BLOCKS ? BLOCKS_MS : REQUEST_MS);
	if (is_new)
		t->since_ms = now_ms;
	if (is_new || until > t->until_ms)
		t->until_ms = until;
	t->wakes_ms =
		wish == WREP_WISH_RETRIES && pause > LONG_SLEEP_MS ? now_ms + pause - EARLY_MS : 0;
	t->attempts = is_new ? 0 : t->attempts + 1;
	t->next_ms = wish == WREP_WISH_RETRIES ? now_ms + next_sleep(t->attempts, pause) : 0;
	t->wish = wish;
	t->tried_ms = now_ms;
	t->wrote_ms = lesser(t->wrote_ms, now_ms - 1);
}

void wrep_turn_forget_sqlite(struct wrep_turn *t)
{
	if (t->wish != WREP_WISH_REQUEST)
		t->until_ms = t->tried_ms = 0;
}

void wrep_turn_begin(struct wrep_turn *t, uint64_t now_ms)
{
	t->held_ms = t->began_ms = now_ms;
}

void wrep_turn_committed(struct wrep_turn *t, uint64_t now_ms)
{
	if (t->wrote_ms < t->held_ms)
		t->began_ms = now_ms;
	t->wrote_ms = now_ms;
}

void wrep_turn_recalled(struct wrep_turn *t, unsigned wake_ms, unsigned trip_ms, uint64_t now_ms)
{
	const uint64_t handover_ms = HANDOVER_MS + (uint64_t)HANDOVER_TRIPS * trip_ms;

	t->trip_ms = trip_ms;
	t->needed_ms = wake_ms > handover_ms ? now_ms + wake_ms - handover_ms : 0;
}

uint16_t wrep_turn_wake_ms(const struct wrep_turn *t, uint64_t now_ms)
{
	return t->next_ms > now_ms + HANDOVER_MS ? (uint16_t)(t->next_ms - now_ms) : 0;
}

bool wrep_turn_is_wanted(const struct wrep_turn *t, uint64_t now_ms)
{
	return is_waiting(t, now_ms) && now_ms >= t->wakes_ms;
}

uint64_t wrep_turn_next_change(const struct wrep_turn *t, uint64_t now_ms)
{
	if (!is_waiting(t, now_ms))
		return 0;
	return now_ms < t->wakes_ms ? t->wakes_ms : t->until_ms;
}

unsigned wrep_turn_waits_ms(const struct wrep_turn *t, uint64_t now_ms)
{
	return is_waiting(t, now_ms) ? (unsigned)(now_ms - t->since_ms) + 1 : 0;
}

/* The last writer may still wait for the readers' confirmations, or begin again at once. */
static bool is_hot(const struct wrep_turn *t, uint64_t now_ms)
{
	return now_ms <= t->wrote_ms + HOT_MS + 2ull * t->trip_ms;
}

unsigned wrep_turn_keeps_ms(const struct wrep_turn *t, bool is_writing, uint64_t now_ms)
{
	const uint64_t ends_ms = t->began_ms + QUANTUM_MS + (uint64_t)QUANTUM_TRIPS * t->trip_ms;

	if (t->wrote_ms < t->held_ms && !is_writing)
		return wrep_turn_is_wanted(t, now_ms) ? 1 : 0;
	if (!is_writing && !is_hot(t, now_ms))
		return 0;
	return now_ms < ends_ms || (now_ms < t->needed_ms && now_ms < ends_ms + SLEEP_MAX_MS);
}

/* See balancers.h. A balancer has let the node go once it was refused often enough, or has stopped asking. */
#include "monitor/balancers.h"

#include <netinet/in.h>
#include <pthread.h>
#include <string.h>
#include <sys/param.h>
#include "guarded.h"
#include "raftlog.h"
#include "scope.h"

#define BALANCERS_MAX 64
#define REFUSALS 3	 /* the default of HAProxy and Kubernetes */
#define SETTLE_MS 1000	 /* for the requests that are on their way */
#define GAP_MAX_MS 16000 /* a client that asks less often is no balancer */
#define GAPS 6

struct balancer {
	struct in6_addr address;
	uint64_t asked_ms;
	uint64_t until_ms;	/* it may send clients until then */
	uint64_t gaps_ms[GAPS]; /* between its last requests */
	unsigned refusals_due;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* a leaf */
static struct balancer balancers[BALANCERS_MAX] GUARDED_BY(lock);

/* The entry for `from`. A new one replaces the entry that has been silent longest. */
static struct balancer *find(const struct sockaddr *from) REQUIRES(lock)
{
	struct balancer *oldest = balancers;
	struct in6_addr address = {};

	if (from->sa_family == AF_INET6)
		address = ((const struct sockaddr_in6 *)from)->sin6_addr;
	else if (from->sa_family == AF_INET)
		address.s6_addr32[3] = ((const struct sockaddr_in *)from)->sin_addr.s_addr;
	for (struct balancer *b = balancers; b < balancers + BALANCERS_MAX; b++) {
		if (IN6_ARE_ADDR_EQUAL(&b->address, &address))
			return b;
		oldest = b->asked_ms < oldest->asked_ms ? b : oldest;
	}
	*oldest = (struct balancer){.address = address};
	return oldest;
}

/* The second longest gap, or 0 before the third request. Several checks from one address make short gaps, and an operator's
 * single request makes a long one. */
static uint64_t interval_ms(const struct balancer *b)
{
	uint64_t longest = 0, second = 0;

	for (unsigned i = 0; i < GAPS; i++) {
		second = MAX(second, MIN(longest, b->gaps_ms[i]));
		longest = MAX(longest, b->gaps_ms[i]);
	}
	return second;
}

void fsd_balancers_note(const struct sockaddr *address, bool is_ready)
{
	LOCK_SCOPE(lock);
	const uint64_t now_ms = rlog_clock_ms();
	struct balancer *b = find(address);

	if (!b->asked_ms || now_ms - b->asked_ms > GAP_MAX_MS)
		*b = (struct balancer){.address = b->address, .asked_ms = now_ms};
	memmove(b->gaps_ms + 1, b->gaps_ms, (GAPS - 1) * sizeof(*b->gaps_ms));
	b->gaps_ms[0] = now_ms - b->asked_ms;
	b->asked_ms = now_ms;
	if (is_ready ? !interval_ms(b) : !b->refusals_due || now_ms >= b->until_ms)
		return;
	b->refusals_due = is_ready ? REFUSALS : b->refusals_due - 1;
	b->until_ms = now_ms + SETTLE_MS + (b->refusals_due ? 2 * interval_ms(b) : 0);
}

bool fsd_balancers_send_clients(void)
{
	LOCK_SCOPE(lock);

	for (const struct balancer *b = balancers; b < balancers + BALANCERS_MAX; b++)
		if (rlog_clock_ms() < b->until_ms)
			return true;
	return false;
}

/* See tour_lease.h. */
#include "daemon/tour_lease.h"

#include <stdatomic.h>
#include <sys/param.h>
#include "conditions/inquiry.h"
#include "raftlog.h"

#define LEASE_MAX_MS 60000

static uint64_t holder; /* private to the task of peer_calls.c */
static _Atomic uint64_t until_ms;

bool fsd_tour_lease_is_held(void)
{
	return rlog_clock_ms() < until_ms;
}

json_t *fsd_tour_lease_perform(const json_t *call)
{
	const uint64_t tour = fsd_number_at(call, "tour");
	const bool is_granted = tour == holder || !fsd_tour_lease_is_held();

	if (is_granted) {
		holder = tour;
		until_ms = rlog_clock_ms() + MIN(fsd_number_at(call, "ms"), LEASE_MAX_MS);
	}
	return json_pack("{s:b}", "granted", (int)is_granted);
}

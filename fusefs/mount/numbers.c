/* They are counted from the time at which the mount was made. A mount gives less than one each tick, so those of
 * former ones lie before it. All stay below 2^53 for 14 years without a reboot: some languages have no larger whole
 * numbers.
 */
#include "mount/numbers.h"

#include <errno.h>
#include <stdatomic.h>
#include <sys/mman.h>
#include "walrepl.h"

#define TICK_NS 100
#define OTHERS (UINT64_C(1) << 52) /* so far behind the databases */
#define SHM_SLOTS (1 << 20)	   /* only the pages that are used take memory */

struct fsd_numbers {
	uint64_t first;
	_Atomic uint64_t databases, others; /* so many have been given */
	_Atomic int shm_slots_used;
	_Atomic uint64_t shms[SHM_SLOTS];
};

struct fsd_numbers *fsd_numbers_new(void)
{
	struct fsd_numbers *n =
		mmap(NULL, sizeof(*n), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);

	if (n == MAP_FAILED)
		return NULL;
	n->first = rlog_clock_ns() / TICK_NS;
	return n;
}

uint64_t fsd_numbers_next(struct fsd_numbers *n, bool database)
{
	return n->first + (database ? atomic_fetch_add(&n->databases, 1)
				    : OTHERS + atomic_fetch_add(&n->others, 1));
}

uint64_t fsd_numbers_of_databases(const struct fsd_numbers *n, uint64_t *first)
{
	*first = n->first;
	return n->first + atomic_load(&n->databases);
}

uint64_t fsd_numbers_place(uint64_t number)
{
	return number % OTHERS;
}

int fsd_numbers_set_shm(struct fsd_numbers *n, int slot, uint64_t number)
{
	if (slot >= SHM_SLOTS)
		return -EMFILE;
	atomic_store(&n->shms[slot], number);
	if (atomic_load(&n->shm_slots_used) <= slot)
		atomic_store(&n->shm_slots_used, slot + 1);
	return 0;
}

bool fsd_numbers_get_shm(const struct fsd_numbers *n, uint64_t slot, uint64_t *number)
{
	if (slot >= (uint64_t)atomic_load(&n->shm_slots_used))
		return false;
	*number = atomic_load(&n->shms[slot]);
	return true;
}

/* May applications of this node write? */
#include "base/writers.h"

#include <stdatomic.h>
#include "base/wrep.h"

void wrep_writers_keep_out(struct wrep *w)
{
	atomic_store(&w->standing.writers, WREP_WRITERS_KEPT_OUT);
}

void wrep_writers_suspend(struct wrep *w)
{
	int welcome = WREP_WRITERS_WELCOME;

	atomic_compare_exchange_strong(&w->standing.writers, &welcome, WREP_WRITERS_GO_ON);
}

void wrep_writers_welcome(struct wrep *w)
{
	atomic_store(&w->standing.writers, WREP_WRITERS_WELCOME);
}

bool wrep_writers_may_begin(const struct wrep *w)
{
	return atomic_load(&w->standing.writers) == WREP_WRITERS_WELCOME;
}

bool wrep_writers_may_go_on(const struct wrep *w)
{
	return atomic_load(&w->standing.writers) != WREP_WRITERS_KEPT_OUT;
}

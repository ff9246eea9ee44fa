/* See extra.h. */
#include "db/extra.h"

#include <stdlib.h>
#include "db/db.h"

static const struct wrep_extra initial = {.reserved = -1};

void wrep_extra_init(struct wrep_db *db)
{
	atomic_init(&db->extra, &initial);
}

static void destroy(struct wrep_extra *extra)
{
	pthread_cond_destroy(&extra->wal_free);
	free(extra);
}

void wrep_extra_free(struct wrep_db *db)
{
	if (db->extra != &initial)
		destroy(wrep_db_extra(db));
}

struct wrep_extra *wrep_db_extra(struct wrep_db *db)
{
	const struct wrep_extra *found = db->extra;
	struct wrep_extra *fresh;

	if (found != &initial)
		return (struct wrep_extra *)found;
	fresh = malloc(sizeof *fresh);
	if (!fresh)
		abort();
	*fresh = initial;
	pthread_cond_init(&fresh->wal_free, NULL);
	if (atomic_compare_exchange_strong(&db->extra, &found, fresh))
		return fresh;
	destroy(fresh); /* another thread was first */
	return (struct wrep_extra *)found;
}

/* See extra.h. */
#include "db/extra.h"

#include <stdlib.h>
#include "db/db.h"

static const struct wrep_extra initial = {.reserved = -1};

void wrep_extra_init(struct wrep_db *db) UNCHECKED /* nobody else knows it yet */
{
	db->extra = &initial;
}

void wrep_extra_free(struct wrep_db *db) UNCHECKED /* the last reference */
{
	if (db->extra == &initial)
		return;
	pthread_cond_destroy(&wrep_db_extra(db)->wal_free);
	wrep_superseded_clear(&wrep_db_extra(db)->superseded);
	wrep_numbers_clear(&wrep_db_extra(db)->copied_pages);
	free(db->extra->openers.processes);
	free(wrep_db_extra(db));
}

struct wrep_extra *wrep_db_extra(struct wrep_db *db)
{
	if (db->extra == &initial) {
		struct wrep_extra *own = malloc(sizeof *own);

		if (!own)
			abort();
		*own = initial;
		pthread_cond_init(&own->wal_free, NULL);
		db->extra = own;
	}
	return (struct wrep_extra *)db->extra;
}

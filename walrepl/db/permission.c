/* See permission.h. */
#include "db/permission.h"

#include <errno.h>

bool wrep_delegating(const struct wrep *w)
{
	return false;
}

bool wrep_db_may_begin(const struct wrep_db *db)
{
	return wrep_writers_may_begin(db->w);
}

bool wrep_db_may_go_on(const struct wrep_db *db)
{
	return wrep_writers_may_go_on(db->w);
}

bool wrep_db_needs_no_fence(const struct wrep_db *db)
{
	return wrep_db_may_begin(db) && !atomic_load(&db->w->read_only);
}

int wrep_delegation_ask(const struct wrep_db *db)
{
	return -EROFS;
}

unsigned wrep_delegation_readers(const struct wrep_db *db, uint64_t out[RLOG_MEMBERS_MAX])
{
	return 0;
}

/* See permission.h. */
#include "db/permission.h"

#include <errno.h>
#include "delegation/delegation.h"

bool wrep_db_may_begin(const struct wrep_db *db)
{
	const struct wrep *w = db->w;

	return wrep_writers_may_begin(w) &&
	       (!wrep_delegating(w) || wrep_delegation_state(w, db->id) == WREP_CLAIM_HELD);
}

bool wrep_db_may_go_on(const struct wrep_db *db)
{
	const struct wrep *w = db->w;

	return wrep_writers_may_go_on(w) &&
	       (!wrep_delegating(w) || wrep_delegation_state(w, db->id) >= WREP_CLAIM_HELD);
}

bool wrep_db_needs_no_fence(const struct wrep_db *db)
{
	return wrep_db_may_begin(db) && !atomic_load(&db->w->standing.read_only);
}

int wrep_delegation_ask(const struct wrep_db *db)
{
	wrep_delegation_wish(db->w, db->id, WREP_WISH_REQUEST);
	return -EROFS;
}

unsigned wrep_delegation_readers(const struct wrep_db *db, uint64_t out[RLOG_MEMBERS_MAX])
{
	return wrep_db_is_plain(db) ? 0 : wrep_delegation_readers_of(db->w, db->id, out);
}

unsigned wrep_db_use(const struct wrep_db *db, int flags)
{
	return (wrep_db_is_plain(db) ? 0 : WREP_USE_DATABASE) |
	       ((flags & O_ACCMODE) != O_RDONLY ? WREP_USE_WRITABLE : 0);
}

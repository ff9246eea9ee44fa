/* Which states of a file exclude or imply each other. docs/internals/states.md describes the states and their changes.
 *
 * Assertions stay on in releases. So each rule here follows from the code that sets its fields, which its comment names.
 * wrep_txn_check() has the rules of the write transaction, and runs at each write.
 */
#include <assert.h>
#include "db/db.h"

void wrep_db_check(const struct wrep_db *db)
{
	const bool is_live = db->life == WREP_LIVE;
	const bool is_retired = db->life == WREP_RETIRED;

	/* A removal is delivered before anything else of it happens: wrep_db_unlinked(). */
	assert(!is_live || !db->names.removal_applied);
	assert(!is_live || !db->names.is_completed);
	assert(!is_live || !db->names.is_removal_late);
	/* No snapshot writes the page hashes of a file that is gone: wrep_db_end(), wrep_db_written(). */
	assert(is_live || db->sync.sumfile != WREP_SUMFILE_OWED);

	/* A snapshot transfer keeps a file or retires it: wrep_db_retire(), and retire() in repair/fetch.c. */
	assert(!is_retired || !wrep_db_is_kept(db));
	/* The files follow the Raft log. A kept file can be newer than the leader's snapshot, and may be retired like that. */
	assert(db->local.version <= db->state.version || wrep_db_is_kept(db) || is_retired);

	/* The write fence is a lock of the daemon's connection: wrep_db_set_fence(), wrep_db_detach(). */
	assert(!wrep_db_is_fenced(db) || db->conn);

	/* Each handle pins the files, and its marks go with the last one: db/users.c. */
	assert(db->opens <= db->pins);
	assert(db->opens || !db->users.by_sqlite);
	assert(db->opens || !db->users.wrote_header);

	/* A name never leads to a revoked incarnation: txn/abort.c, names/former.c. */
	for (enum wrep_kind kind = WREP_DB; kind <= WREP_JOURNAL; kind++)
		assert(!db->files[kind] || !db->files[kind]->revoked);
	/* The capture goes with its -wal: wrep_db_forget_incarnation(). */
	assert(!db->capture || db->files[WREP_WAL]);
}

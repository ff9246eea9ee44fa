/* Faults planted in walrepl's rules for transactions and names. Each must lead to a finding. */
#include <errno.h>
#include "db/shm.h"
#include "db/users.h"
#include "record/entry.h"
#include "txn/commit.h"
#include "txn/exclusive.h"
#include "txn/lost.h"
#include "txn/proposal.h"
#include "world/world.h"

const struct sim_plant clients_plants[] = {
	{"lost-journal", "a writer whose pages were discarded may commit by ending its journal"},
	{"fsync-without-commit", "fsync returns before its commit is submitted"},
	{"unknown-as-refused", "a commit with an unknown outcome is reported as a full disk"},
	{"stale-wal-index", "the wal-index stays valid when it no longer describes the -wal"},
	{"half-transaction",
	 "writes without a journal are committed while their writer has its lock"},
	{"name-before-commit", "a rename or removal is acknowledged when it is submitted"},
	{NULL, NULL},
};

#define WRAP(name) __typeof__(name) __real_##name, __wrap_##name

WRAP(wrep_lost_add);
void __wrap_wrep_lost_add(struct wrep_db *db, const struct wrep_file *journal)
{
	if (sim_planted("lost-journal"))
		db->files[WREP_JOURNAL]->lost = false;
	else
		__real_wrep_lost_add(db, journal);
}

/* The last step of a revocation, which marks the journal once more. */
WRAP(wrep_users_lose);
void __wrap_wrep_users_lose(struct wrep_db *db)
{
	if (sim_planted("lost-journal") && db->files[WREP_JOURNAL])
		db->files[WREP_JOURNAL]->lost = false;
	__real_wrep_users_lose(db);
}

WRAP(wrep_file_sync);
int __wrap_wrep_file_sync(struct wrep_file *f, struct wrep_op *op)
{
	return sim_planted("fsync-without-commit") ? 0 : __real_wrep_file_sync(f, op);
}

WRAP(wrep_commit_end);
void __wrap_wrep_commit_end(struct wrep_commit *c, int result)
{
	__real_wrep_commit_end(c, result == -EIO && sim_planted("unknown-as-refused") ? -ENOSPC
										      : result);
}

WRAP(wrep_shm_spoil);
int __wrap_wrep_shm_spoil(struct wrep_file *shm)
{
	return sim_planted("stale-wal-index") ? 0 : __real_wrep_shm_spoil(shm);
}

WRAP(wrep_exclusive_released);
bool __wrap_wrep_exclusive_released(struct wrep_db *db)
{
	return __real_wrep_exclusive_released(db) || sim_planted("half-transaction");
}

static void forget_answer(struct wrep_op *op, int result)
{
}

WRAP(wrep_propose);
int __wrap_wrep_propose(struct wrep *w, struct wrep_db *db, const struct wrep_entry *e,
			int open_flags, struct wrep_op *op)
{
	struct wrep_op *unheard;
	int rv;

	if (!sim_planted("name-before-commit") ||
	    (e->type != WREP_ENTRY_RENAME && e->type != WREP_ENTRY_UNLINK))
		return __real_wrep_propose(w, db, e, open_flags, op);
	unheard = sim_alloc(sizeof(*unheard));
	unheard->done = forget_answer;
	rv = __real_wrep_propose(w, db, e, open_flags, unheard);
	return rv == WREP_PENDING ? 0 : rv;
}

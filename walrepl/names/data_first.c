/* See data_first.h. The commits of a directory's files run side by side. */
#include "names/data_first.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include "base/path.h"
#include "base/report.h"
#include "db/directory.h"
#include "db/pin.h"
#include "db/table.h"
#include "txn/abort.h"
#include "txn/kept_attr.h"
#include "txn/sender.h"
#include "txn/unjournaled.h"
#include "txn/waits.h"

struct batch {
	struct wrep *w;
	struct wrep_request *request;
	bool has_commits;
	_Atomic unsigned awaited; /* the commits, and the caller while it starts them */
	_Atomic int error;
};

struct commit {
	struct wrep_op op; /* first */
	struct batch *batch;
};

static void leave(struct batch *b)
{
	if (atomic_fetch_sub(&b->awaited, 1) != 1)
		return;
	wrep_wait_wake(b->w, b->request, b->error);
	free(b);
}

static void committed(struct wrep_op *op, int result)
{
	struct batch *b = ((struct commit *)op)->batch;

	free(op);
	if (result)
		b->error = result;
	leave(b);
}

static int check_loss(struct wrep_db *db) REQUIRES(db->lock)
{
	if (!wrep_txn_bars_rename(db))
		return 0;
	wrep_logf(
		db->w, 'W',
		"refused a rename: the last writes to the file were rolled back; write it again name=%s",
		db->name);
	return -EIO;
}

static void start_commit(struct batch *b, struct wrep_db *db)
{
	struct commit *c = malloc(sizeof *c);
	int rc;

	if (!c) {
		b->error = -ENOMEM;
		return;
	}
	*c = (struct commit){{.done = committed}, b};
	b->awaited++;
	wrep_kept_attr_submit(db);
	pthread_mutex_lock(&db->lock);
	rc = check_loss(db);
	if (!rc && db->txn.kind == WREP_TXN_PLAIN)
		rc = wrep_unjournaled_commit(db, WREP_TRIGGER_SYNC, &c->op);
	wrep_txn_unlock(db);
	b->has_commits |= rc == WREP_PENDING;
	if (rc == WREP_PENDING)
		return; // NOLINT(clang-analyzer-unix.Malloc): committed() frees it
	free(c);
	b->awaited--;
	if (rc)
		b->error = rc;
}

static void start_commits_below(struct batch *b, struct wrep_dir *dir)
{
	const char *path = wrep_dir_path(dir);
	struct wrep_db *db;

	WREP_EACH_USED_DB(db, dir->w)
		if (wrep_path_is_below(db->name, path))
			start_commit(b, db);
}

int wrep_commit_data_first(struct wrep_db *db, struct wrep_dir *dir, struct wrep_op *op)
{
	const uint64_t id = dir ? dir->id : db->id;
	struct batch *b;
	int rc;

	if (op->notes.committed_id == id)
		return 0;
	b = calloc(1, sizeof *b);
	if (!b)
		return -ENOMEM;
	b->w = dir ? dir->w : db->w;
	b->awaited = 1;
	if (dir)
		start_commits_below(b, dir);
	else
		start_commit(b, db);
	if (b->has_commits) {
		op->notes.committed_id = id; /* a failure ends the request */
		b->request = wrep_wait_for_step(op);
		leave(b);
		return WREP_AGAIN; // NOLINT(clang-analyzer-unix.Malloc): leave() frees it
	}
	rc = b->error;
	free(b);
	return rc;
}

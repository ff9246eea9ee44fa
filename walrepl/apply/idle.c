/* Finds out whether the connections to a database are idle. See idle.h. */
#include "apply/idle.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include "base/io.h"
#include "base/path.h"
#include "base/report.h"
#include "base/work.h"
#include "db/files.h"
#include "db/table.h"
#include "db/users.h"
#include "scope.h"
#include "sqlite/formats.h"
#include "sqlite/names.h"
#include "sqlite/wal_index.h"
#include "txn/abort.h"
#include "txn/sender.h"
#include "txn/waits.h"

#define RETRY_MS 10

struct idle_check {
	struct wrep_work work; /* first; the handles of its database, if it has one, are revoked */
	struct wrep_request *request;
	uint64_t until_ms;
	struct wrep_move move;
	char paths[]; /* of `move` */
};

/* Would a lock of `type` on the readers' bytes of the database file or the -shm be refused? In doubt the answer is yes. */
static bool is_locked(struct wrep_db *db, enum wrep_kind kind, short type)
{
	const struct wrep_config *config = &db->w->config;
	struct flock lock = {
		.l_type = type,
		.l_start = kind == WREP_SHM ? WREP_SHM_READERS : WREP_SHARED_FIRST,
		.l_len = kind == WREP_SHM ? WREP_SHM_READERS_COUNT : WREP_SHARED_BYTES,
	};
	char name[WREP_FILE_NAME_SIZE];

	wrep_names_file(db->name, kind, name);
	AUTO_CLOSE const int fd =
		config->host.mounted_open(config->host_ctx, name, O_RDONLY | O_CLOEXEC);

	if (fd < 0)
		return fd != -ENOENT;
	return fcntl(fd, F_OFD_GETLK, &lock) < 0 || lock.l_type != F_UNLCK;
}

/* Is any connection in a transaction? Each holds a reader's lock. In WAL mode that is on the -shm,
 * because idle connections share the database file's. */
static bool is_in_transaction(struct wrep_db *db)
{
	bool writes, wal_mode;

	pthread_mutex_lock(&db->lock);
	writes = db->txn.kind || db->pending;
	wal_mode = db->local.wal_mode;
	pthread_mutex_unlock(&db->lock);
	if (writes)
		return true;
	if (wal_mode)
		return is_locked(db, WREP_DB, F_RDLCK) || is_locked(db, WREP_SHM, F_WRLCK);
	return is_locked(db, WREP_DB, F_WRLCK);
}

/* An open database that moves, and for which `holds` is true, unless that is NULL. A reference, or NULL. */
static struct wrep_db *find_open(struct wrep *w, const struct wrep_move *m,
				 bool (*holds)(struct wrep_db *))
{
	struct wrep_db *db = m->exchanges ? NULL : wrep_db_by_name(w, m->from), *found = NULL;

	if (db) {
		if (wrep_users_keep(db) && (!holds || holds(db)))
			return db;
		wrep_db_unref(db);
		return NULL;
	}
	WREP_EACH_USED_DB(db, w)
		if (!found && wrep_path_moves(db->name, m) && wrep_users_keep(db) &&
		    (!holds || holds(db)))
			found = wrep_db_ref(db);
	return found;
}

static void run(struct wrep *w, struct wrep_work *work)
{
	struct idle_check *c = (struct idle_check *)work;
	struct wrep_db *busy = find_open(w, &c->move, is_in_transaction);

	if (!busy) {
		if (work->db)
			wrep_db_revoke(work->db); /* after a failure the request finds it open */
		wrep_wait_wake(w, c->request, 0);
	} else if (wrep_now_ms() < c->until_ms) {
		wrep_work_put_off(work, RETRY_MS);
	} else {
		wrep_logf(w, 'W',
			  "refused to %s name=%s: an application has a transaction open, or keeps "
			  "its lock; end that first database=%s",
			  work->db ? "overwrite" : "rename", c->move.from, busy->name);
		wrep_wait_wake(w, c->request, -EBUSY);
	}
	wrep_db_unref(busy);
}

static void cancel(struct wrep *w, struct wrep_work *work)
{
	wrep_wait_wake(w, ((struct idle_check *)work)->request, -ENOTCONN);
}

static struct wrep_work *new_check(const struct wrep_move *m, struct wrep_db *revoked,
				   struct wrep_op *op)
{
	static const struct wrep_work_ops ops = {.name = "idle check",
						 .run = run,
						 .cancel = cancel,
						 .is_no_progress = true};
	const size_t from_size = strlen(m->from) + 1, to_size = strlen(m->to) + 1;
	const size_t size = sizeof(struct idle_check) + from_size + to_size;
	struct idle_check *c =
		revoked ? wrep_db_work_make(size, &ops, revoked) : wrep_work_make(size, &ops);

	c->move = *m;
	c->move.from = memcpy(c->paths, m->from, from_size);
	c->move.to = memcpy(c->paths + from_size, m->to, to_size);
	c->until_ms = wrep_wait_is_late(op) ? 0 : op->notes.late_ms;
	c->request = wrep_wait_for_step(op);
	op->notes.found_idle = true; /* a failure ends the request */
	return &c->work;
}

int wrep_idle_check(struct wrep *w, const struct wrep_move *m, struct wrep_op *op)
{
	struct wrep_db *db = op->notes.found_idle ? NULL : find_open(w, m, NULL);

	if (!db)
		return 0;
	wrep_db_unref(db);
	/* In no lane: the transaction that it waits for may need the applier. */
	wrep_queue_push(w->queue, new_check(m, NULL, op));
	return WREP_AGAIN;
}

int wrep_idle_revoke(struct wrep_db *db, struct wrep_op *op)
{
	struct wrep_work *work = new_check(&(struct wrep_move){.from = db->name, .to = ""}, db, op);

	((struct idle_check *)work)->until_ms = 0; /* it would block the database's lane */
	wrep_work_is_about(work, db->id);
	wrep_txn_push_later(db, work);
	wrep_db_extra(db)->overwriter = (struct wrep_overwriter){.tid = op->tid};
	return WREP_AGAIN;
}

int wrep_idle_open_result(struct wrep_db *db, int rc, const struct wrep_op *op)
{
	const struct wrep_overwriter was = db->extra->overwriter;

	if (!was.tid || was.tid != op->tid || !op->request || op->notes.found_idle)
		return rc;
	if (rc == WREP_AGAIN) {
		if (db->opens)
			wrep_db_extra(db)->overwriter.blocked_ms = op->request->arrived_ms;
		return rc;
	}
	wrep_db_extra(db)->overwriter = (struct wrep_overwriter){0};
	if (rc != -ESTALE || was.blocked_ms != op->request->arrived_ms)
		return rc;
	wrep_logf(db->w, 'W',
		  "refused to overwrite name=%s: another program had it open; repeat the command",
		  db->name);
	return -EBUSY;
}

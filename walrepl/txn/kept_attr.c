#include "txn/kept_attr.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include "db/table.h"
#include "txn/proposal.h"

static void merge(struct wrep_attr *into, const struct wrep_attr *attr)
{
	into->valid |= attr->valid;
	if (attr->valid & WREP_ATTR_MODE)
		into->mode = attr->mode;
	if (attr->valid & WREP_ATTR_UID)
		into->uid = attr->uid;
	if (attr->valid & WREP_ATTR_GID)
		into->gid = attr->gid;
	if (attr->valid & WREP_ATTR_TIMES) {
		into->atime = attr->atime;
		into->mtime = attr->mtime;
	}
}

bool wrep_kept_attr_add(struct wrep_db *db, const struct wrep_attr *attr, pid_t tid)
{
	if (db->txn.kind != WREP_TXN_PLAIN || db->pending || !db->overlay || db->txn.several ||
	    !tid || db->txn.tid != tid || db->state.version)
		return false;
	merge(&db->writing->kept.attr, attr);
	db->writing->kept.is_due = true;
	return true;
}

void wrep_kept_attr_show(const struct wrep_db *db, struct stat *st)
{
	const struct wrep_attr *attr;

	if (db->txn.kind != WREP_TXN_PLAIN)
		return;
	attr = &db->writing->kept.attr;
	if (attr->valid & WREP_ATTR_MODE)
		st->st_mode = (st->st_mode & S_IFMT) | attr->mode;
	if (attr->valid & WREP_ATTR_UID)
		st->st_uid = attr->uid;
	if (attr->valid & WREP_ATTR_GID)
		st->st_gid = attr->gid;
	if ((attr->valid & WREP_ATTR_TIMES) && attr->atime.tv_nsec != UTIME_OMIT)
		st->st_atim = attr->atime;
}

struct attr_op {
	struct wrep_op op;  /* first */
	struct wrep_db *db; /* a reference */
};

/* If it was refused, so is the content, unless this node has come to lead again in between. */
static void attr_done(struct wrep_op *op, int result)
{
	struct wrep_db *db = ((struct attr_op *)op)->db;

	if (result) {
		pthread_mutex_lock(&db->lock);
		db->sender.unreported_loss = true;
		pthread_mutex_unlock(&db->lock);
	}
	wrep_db_unref(db);
	free(op);
}

void wrep_kept_attr_submit(struct wrep_db *db)
{
	struct attr_op *a = NULL;
	struct wrep_attr attr;

	pthread_mutex_lock(&db->lock);
	if (db->writing && db->writing->kept.is_due) {
		attr = db->writing->kept.attr;
		a = calloc(1, sizeof *a);
		db->sender.unreported_loss |= !a;
		db->writing->kept.is_due = false;
	}
	pthread_mutex_unlock(&db->lock);
	if (!a)
		return;
	a->op.done = attr_done;
	a->db = wrep_db_ref(db);
	if (wrep_propose_attr(db, &attr, &a->op) != WREP_PENDING)
		attr_done(&a->op, -ENOMEM);
}

void wrep_kept_attr_end(struct wrep_db *db)
{
	wrep_kept_attr_submit(db);
	pthread_mutex_lock(&db->lock);
	if (db->writing && !db->writing->kept.is_due)
		db->writing->kept.attr.valid = 0;
	pthread_mutex_unlock(&db->lock);
}

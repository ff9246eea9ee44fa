/* An application calls fallocate(2).
 *
 * A regular file grows as by ftruncate, but never shrinks: only the holder of its delegation knows its size. A local file
 * gets real blocks. Databases and side files refuse, and the C library then writes zeros, which the usual rules judge.
 */
#include <errno.h>
#include <fcntl.h>
#include "base/io.h"
#include "db/db.h"
#include "db/local.h"
#include "file/becoming.h"
#include "file/undecided.h"
#include "txn/plain.h"
#include "txn/sender.h"

static int allocate_local(struct wrep_file *f, uint64_t end, bool keeps_size, struct wrep_op *op)
{
	int rc;

	switch (keeps_size ? WREP_DECIDED : wrep_undecided_judge(f, NULL, 0, end, op)) {
	case WREP_IS_PLAIN:
		return wrep_become(f, O_RDWR, op);
	case WREP_IS_REFUSED:
		return -EPERM;
	case WREP_IS_COPY:
	case WREP_IS_DATABASE:
		return -EOPNOTSUPP;
	case WREP_DECIDED:
	case WREP_IS_ORDINARY:
		break;
	}
	rc = wrep_local_allocate(f, end, keeps_size);
	return rc == -EAGAIN ? wrep_file_allocate(f, end, keeps_size, op) : rc;
}

static int allocate_regular(struct wrep_db *db, const struct wrep_write *w, bool keeps_size)
	REQUIRES(db->lock)
{
	int rc;

	if (!wrep_plain_takes(w->file, NULL, w->off, 0, wrep_plain_suspect(w->op)))
		return -EOPNOTSUPP;
	if (w->off > db->w->config.max_file_bytes)
		return -EFBIG;
	rc = wrep_ask_to_grow(w->file->fd, w->off, 0);
	return rc || keeps_size ? rc : wrep_plain_write(db, w);
}

int wrep_file_allocate(struct wrep_file *f, uint64_t end, bool keeps_size, struct wrep_op *op)
{
	struct wrep_file *now = wrep_file_now(f);
	const struct wrep_write w = {.file = now, .off = end, .op = op, .only_grows = true};
	struct wrep_db *db = now->db;
	int rc;

	if (now->kind == WREP_LOCAL && wrep_file_is_ordinary(now))
		return allocate_local(now, end, keeps_size, op);
	if (now->kind != WREP_DB)
		return -EOPNOTSUPP;
	pthread_mutex_lock(&db->lock);
	rc = allocate_regular(db, &w, keeps_size);
	wrep_txn_unlock(db);
	return rc;
}

/* An SQLite that has an empty local file open is about to make a database. Where this node may not write it has to find
 * that locked, as any database here: SQLITE_BUSY, which its busy timeout bridges until this node leads, or until
 * another one has made the database.
 *
 * So the daemon holds RESERVED on such a file, through the mount, where its lock meets those of applications. It does so
 * from the moment at which the SQLite looks for the -journal, which it does in each transaction before it takes RESERVED
 * (file/undecided.c). Other programs, which may lock all of an empty file, never meet this lock.
 *
 * When the database comes, the descriptor that holds the lock becomes that of the database's fence, so that no writer
 * gets in between (names/database.c). When this node may write the lock goes, as a fence does.
 */
#include "apply/reserve.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "apply/inside.h"
#include "base/report.h"
#include "base/work.h"
#include "base/wrep.h"
#include "db/files.h"
#include "db/local.h"
#include "db/pin.h"
#include "db/undecided.h"
#include "sqlite/file_format.h"

static int lock(int fd)
{
	struct flock lock = {
		.l_type = F_WRLCK,
		.l_whence = SEEK_SET,
		.l_start = WREP_RESERVED_BYTE,
		.l_len = 1,
	};

	return fcntl(fd, F_OFD_SETLK, &lock) < 0 ? -errno : 0;
}

/* Hold RESERVED on it. 0; -errno: an application has it, for example. */
static int take(struct wrep_file *f)
{
	struct wrep_host *host = &f->w->config.host;
	void *ctx = f->w->config.host_ctx;
	char name[WREP_PATH_MAX + 1];
	struct stat st;
	int fd, rc;

	if (!wrep_local_name(f, name))
		return 0;
	fd = host->mounted_open(ctx, name, O_RDWR | O_CLOEXEC);
	if (fd < 0)
		return fd;
	if (wrep_descriptor_is_spare(f->w, fd))
		rc = -EMFILE;
	else if (fstat(fd, &st) < 0)
		rc = -errno;
	else
		rc = st.st_ino == host->number_of(ctx, f) ? lock(fd) : -EAGAIN; /* renamed */
	if (rc)
		close(fd);
	else
		wrep_local_set_reserved(f, fd);
	return rc;
}

static void let_go(struct wrep_file *f)
{
	int fd = wrep_local_set_reserved(f, -1);

	if (fd >= 0)
		close(fd);
}

/* 0, or as take(). */
static int settle(struct wrep_file *f)
{
	bool wants = !wrep_writers_may_begin(f->w) && wrep_local_wants_fence(f);
	bool has = wrep_local_is_reserved(f);

	if (has && !wants)
		let_go(f);
	return wants && !has ? take(f) : 0;
}

bool wrep_reserved_settle(struct wrep *w)
{
	struct wrep_file **all = wrep_locals_by_sqlite(w);
	bool again = !all;

	for (size_t i = 0; all && all[i]; i++)
		again |= settle(all[i]) != 0;
	wrep_locals_unref(all);
	return again;
}

void wrep_reserved_end(struct wrep *w)
{
	struct wrep_file **all = w->locals ? wrep_locals_by_sqlite(w) : NULL;

	for (size_t i = 0; all && all[i]; i++)
		let_go(all[i]);
	wrep_locals_unref(all);
}

/* ---- the applier's work ---------------------------------------------------------------------------- */

struct reserve_work {
	struct wrep_work work;	/* first */
	struct wrep_file *file; /* a reference; NULL: all */
};

static void run(struct wrep *w, struct wrep_work *work)
{
	struct reserve_work *r = (struct reserve_work *)work;

	if (r->file ? settle(r->file) != 0 : wrep_reserved_settle(w))
		w->applier->fences_unsettled = true; /* as soon as the other one has let go of it */
	wrep_work_end(work, 0);
}

static void cancel(struct wrep *w, struct wrep_work *work)
{
	wrep_work_end(work, 0);
}

static void release(struct wrep_work *work)
{
	wrep_file_unref(((struct reserve_work *)work)->file);
}

static const struct wrep_work_ops ops = {
	.name = "reserve",
	.run = run,
	.cancel = cancel,
	.release = release,
};

int wrep_reserve(struct wrep_file *f, struct wrep_op *op)
{
	struct reserve_work *r = wrep_work_make(sizeof *r, &ops);

	r->file = wrep_file_ref(f);
	r->work.op = op;
	wrep_queue_push(f->w->queue, &r->work);
	return WREP_PENDING;
}

void wrep_reserved_settle_later(struct wrep *w)
{
	struct reserve_work *r = wrep_work_make(sizeof *r, &ops);

	wrep_queue_push(w->queue, &r->work);
}

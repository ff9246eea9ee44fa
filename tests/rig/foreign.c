#include "foreign.h"

#include <fcntl.h>
#include <string.h>
#include <unistd.h>
#include "db/db.h"
#include "db/table.h"
#include "pages/pagesum.h"

static uint64_t number(const char *name, int what)
{
	struct wrep_db *db;
	uint64_t n;

	while (!(db = wrep_db_by_name(w, name))) /* the applier shows it */
		usleep(500);
	pthread_mutex_lock(&db->lock);
	n = what == 0 ? db->state.version : what == 1 ? db->local.version : db->id;
	pthread_mutex_unlock(&db->lock);
	wrep_db_unref(db);
	return n;
}

uint64_t version(const char *name)
{
	return number(name, 0);
}

uint64_t database_id(const char *name)
{
	return number(name, 2);
}

void wait_local_version(const char *name, uint64_t wanted)
{
	while (number(name, 1) != wanted)
		usleep(500);
}

static struct wrep_entry foreign_commit(const struct foreign *t)
{
	struct wrep_entry e = {
		.type = WREP_ENTRY_COMMIT,
		.db_id = t->db_id,
		.origin = 77,
		.sequence = t->base_version,
		.page_size = PAGE,
		.image_count = t->pages,
		.commit_mode = WREP_COMMIT_ROLLBACK,
		.base_version = t->base_version,
		.page_count = t->pages,
		.total_pages = t->pages,
		.checksum = t->wrong,
	};
	uint8_t page[PAGE];

	for (uint32_t pgno = 1; pgno <= t->pages; pgno++) {
		fill_page(page, pgno, t->content);
		e.checksum += wrep_page_hash(pgno, page, PAGE);
	}
	return e;
}

static void fill_commit(struct wrep_entry *e, const struct foreign *t)
{
	for (uint32_t i = 0; i < e->image_count; i++) {
		fill_page((uint8_t *)e->images + (size_t)i * PAGE, i + 1, t->content);
		wrep_entry_set_pgno(e, i, i + 1);
	}
}

struct rlog_buf *foreign_group(const struct foreign *t, uint32_t count)
{
	struct wrep_entry members[4];
	struct rlog_buf *buf;

	for (uint32_t i = 0; i < count; i++)
		members[i] = foreign_commit(&t[i]);
	if (count == 1)
		buf = wrep_entry_alloc(&members[0]);
	else
		buf = wrep_entry_alloc_group(members, count);
	for (uint32_t i = 0; i < count; i++)
		fill_commit(&members[i], &t[i]);
	return buf;
}

void deliver_foreign(const struct foreign *t, uint32_t count)
{
	struct rlog_buf *buf = foreign_group(t, count);

	deliver_buf(buf, NULL);
	rlog_buf_unref(buf);
}

/* A reader of the file, whose SHARED lock keeps the applier out. */
int lock_out(const char *name)
{
	struct flock shared = {.l_type = F_RDLCK, .l_start = 0x40000002, .l_len = 510};
	int fd = openat(dir_fd, name, O_RDWR | O_CLOEXEC);

	assert_int_equal(fcntl(fd, F_OFD_SETLK, &shared), 0);
	return fd;
}

struct wrep_file *open_file(const char *name, int flags)
{
	struct op o = {.op.done = op_done, .result = 1};
	struct wrep_file *f;
	int rc;

	while (wrep_lookup(w, name, &f)) /* until the applier has made it */
		usleep(500);
	o.op.handle = handle_of(f);
	o.op.handle->flags = flags;
	rc = wrep_file_open(f, flags, false, &o.op);
	assert_int_equal(rc == WREP_PENDING ? wait_op(&o) : rc, 0);
	return f;
}

struct wrep_file *open_database(const char *name)
{
	return open_file(name, AS_SQLITE);
}

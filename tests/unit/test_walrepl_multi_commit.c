/* Transactions over several databases: super-journals, the GROUP entry, and what a restart makes of one
 * that is in the files of some.
 *
 * A whole replica runs here (rig/replica_rig.h); this test delivers what was submitted, or what another
 * node might have. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "../rig/foreign.h"
#include "../rig/replica_rig.h"
#include "apply/opening.h"
#include "base/phase.h"
#include "db/db.h"
#include "db/files.h"
#include "db/table.h"
#include "file/file.h"
#include "repair/fetch.h"
#include "snapshot/snapshotter.h"
#include "state/state.h"
#include "txn/abort.h"
#include "txn/commit.h"
#include "txn/streaming.h"
#include "txn/super_journal.h"
#include "txn/unjournaled.h"

/* ---- databases --------------------------------------------------------------------------------- */

/* SQLite makes a side file with that content. */
static void make_file(const char *name, int flags, const void *bytes, size_t len)
{
	const struct wrep_new_file as = {.mode = 0644, .flags = AS_SQLITE | O_CREAT | flags};
	struct op o = {.op.done = op_done, .result = 1};

	assert_int_equal(wrep_create(w, name, &as, false, &o.op), 0);
	assert_int_equal(write_file(o.op.file, bytes, len, 0, &o.op), 0);
	wrep_file_release(o.op.file, NULL, false);
	wrep_file_unref(o.op.file);
}

static bool is_there(const char *name)
{
	struct wrep_file *f;
	bool there = wrep_lookup(w, name, &f) == 0;

	assert_int_equal(faccessat(dir_fd, name, F_OK, 0) == 0, there);
	if (there)
		wrep_file_unref(f);
	return there;
}

/* A hot journal that names `super`, as SQLite writes it. */
static size_t fill_journal(uint8_t *out, const char *super)
{
	static const uint8_t magic[8] = {0xd9, 0xd5, 0x05, 0xf9, 0x20, 0xa1, 0x63, 0xd7};
	uint32_t len = (uint32_t)strlen(super), sum = 0;
	uint8_t *p = out + 516;

	memset(out, 0, 516);
	memcpy(out, magic, sizeof(magic));
	memcpy(p, super, len);
	for (uint32_t i = 0; i < len; i++)
		sum += (uint32_t)super[i];
	p += len;
	for (int i = 0; i < 4; i++) {
		p[i] = (uint8_t)(len >> (24 - 8 * i));
		p[4 + i] = (uint8_t)(sum >> (24 - 8 * i));
	}
	memcpy(p + 8, magic, sizeof(magic));
	return (size_t)(p + 16 - out);
}

/* An application writes `pages` pages up to the end of the first phase. */
static void write_pages(struct wrep_file *f, const char *super, uint32_t pages, uint8_t content)
{
	uint8_t page[PAGE], journal[1024];
	char name[64];
	struct op o = {.op.done = op_done, .result = 1};

	snprintf(name, sizeof(name), "%s-journal", wrep_file_name(f));
	make_file(name, 0, journal, fill_journal(journal, super));
	for (uint32_t pgno = 1; pgno <= pages; pgno++) {
		fill_page(page, pgno, content);
		assert_int_equal(write_file(f, page, PAGE, (uint64_t)(pgno - 1) * PAGE, &o.op), 0);
	}
}

#define SUPER "a.db-mj1234AB9CD"

static void make_super(void)
{
	static const char content[] = "/x/y/a.db-journal\0/x/y/b.db-journal\0/z/c.db-journal";

	make_file(SUPER, O_EXCL, content, sizeof(content));
}

static int unlink_super(struct op *o)
{
	*o = (struct op){.op.done = op_done, .result = 1};
	return wrep_unlink(w, SUPER, &o->op);
}

/* What SQLite does to the journals in the second phase: nothing is to be agreed on. */
static void second_phase(const char *name)
{
	struct op o = {.op.done = op_done, .result = 1};
	char journal[64];

	snprintf(journal, sizeof(journal), "%s-journal", name);
	assert_int_equal(wrep_unlink(w, journal, &o.op), 0);
	assert_int_equal(waiting(), 0);
}

static void foreign_unlink(uint64_t id)
{
	struct wrep_entry e = {.type = WREP_ENTRY_UNLINK, .db_id = id};
	struct rlog_buf *buf = wrep_entry_encode(&e);

	deliver_buf(buf, NULL);
	rlog_buf_unref(buf);
}

/* ---- an application's ------------------------------------------------------------------------------ */

static struct wrep_file *a, *b;

static void two_databases(void)
{
	lead();
	a = make_database("a.db");
	b = make_database("b.db");
}

/* Version 1 of both has two pages of content 1. The applier would revoke the handles of an empty database whose commit fails. */
static void two_filled_databases(void)
{
	struct op o;

	two_databases();
	make_super();
	write_pages(a, SUPER, 2, 1);
	write_pages(b, SUPER, 2, 1);
	assert_int_equal(unlink_super(&o), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_GROUP);
	assert_int_equal(wait_op(&o), 0);
	second_phase("a.db");
	second_phase("b.db");
}

static void close_both(void)
{
	close_database(a);
	close_database(b);
}

static void removal_commits_all_that_name_it(void **state)
{
	struct op o;

	(void)state;
	two_databases();
	make_super();
	assert_true(is_there(SUPER));
	write_pages(a, "/somewhere/" SUPER, 3, 7);
	write_pages(b, "/somewhere/" SUPER, 2, 8);
	assert_int_equal(unlink_super(&o), WREP_PENDING);
	assert_int_equal(waiting(), 1);
	assert_true(is_there(SUPER));
	assert_int_equal(wrep_unlink(w, SUPER, &o.op), -EBUSY);
	assert_int_equal(deliver(true), WREP_ENTRY_GROUP);
	assert_int_equal(wait_op(&o), 0);
	assert_false(is_there(SUPER));
	assert_int_equal(version("a.db"), 1);
	assert_int_equal(version("b.db"), 1);
	expect_content("a.db", 3, 7);
	expect_content("b.db", 2, 8);
	second_phase("a.db");
	second_phase("b.db");
	close_both();
}

/* The super-journal is named after the main database, in which a transaction need not write. */
static void empty_main_database_has_a_super_journal_too(void **state)
{
	static const char *const names[][2] = {{"main.db", "main.db-mj1234AB9CD"},
					       {"main", "main-mj1234AB9CD"}};
	static const char content[] = "/x/a.db-journal\0/x/b.db-journal";

	two_databases();
	for (uint8_t i = 0; i < 2; i++) {
		struct wrep_file *empty = create_file(names[i][0], AS_SQLITE);
		struct op o = {.op.done = op_done, .result = 1};

		make_file(names[i][1], O_EXCL, content, sizeof content);
		write_pages(a, names[i][1], 2, 1 + i);
		write_pages(b, names[i][1], 2, 1 + i);
		assert_int_equal(wrep_unlink(w, names[i][1], &o.op), WREP_PENDING);
		assert_int_equal(deliver(true), WREP_ENTRY_GROUP);
		assert_int_equal(wait_op(&o), 0);
		second_phase("a.db");
		second_phase("b.db");
		close_database(empty);
	}
	close_both();
}

static void removal_commits_nothing_when_a_journal_cannot_be_read(void **state)
{
	struct op o;
	int fd;

	(void)state;
	two_databases();
	make_super();
	write_pages(a, SUPER, 3, 7);
	write_pages(b, SUPER, 2, 8);
	fd = openat(dir_fd, "b.db-journal", O_WRONLY | O_CLOEXEC);
	assert_true(dup2(fd, b->db->files[WREP_JOURNAL]->fd) >= 0);
	close(fd);
	assert_int_equal(unlink_super(&o), -EIO);
	assert_int_equal(waiting(), 0);
	assert_true(is_there(SUPER));
	close_both();
}

static void removal_with_one_or_none_to_commit_is_no_group(void **state)
{
	struct op o;

	(void)state;
	two_databases();
	make_super();
	assert_int_equal(unlink_super(&o), 0);
	assert_false(is_there(SUPER));
	/* another super-journal, or the journal is not in the list */
	make_super();
	write_pages(a, "/somewhere/a.db-mj1234AB9CE", 3, 7);
	assert_int_equal(unlink_super(&o), 0);
	assert_int_equal(wrep_unlink(w, "a.db-journal", &o.op), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), 0);
	/* one */
	make_super();
	write_pages(b, SUPER, 2, 8);
	assert_int_equal(unlink_super(&o), WREP_PENDING);
	assert_true(is_there(SUPER));
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), 0);
	assert_false(is_there(SUPER));
	assert_true(is_there("b.db-journal"));
	expect_content("b.db", 2, 8);
	second_phase("b.db");
	close_both();
}

static void removal_commits_nothing_when_a_member_has_lost_its_pages(void **state)
{
	struct op o;

	(void)state;
	two_databases();
	make_super();
	write_pages(a, "/somewhere/" SUPER, 3, 7);
	write_pages(b, "/somewhere/" SUPER, 2, 8);
	assert_true(wrep_db_revoke(b->db));
	assert_int_equal(unlink_super(&o), -EIO);
	assert_int_equal(waiting(), 0);
	/* the rollback */
	assert_int_equal(truncate_file(a, 0, &o.op), 0);
	second_phase("a.db");
	assert_int_equal(unlink_super(&o), 0);
	assert_int_equal(version("a.db") + version("b.db"), 0);
	close_both();
}

static void sync_that_would_commit_lost_pages_fails(void **state)
{
	struct op o = {.op.done = op_done, .result = 1};

	(void)state;
	two_databases();
	write_pages(b, "/elsewhere/c.db-mj1234AB9CD", 2, 8);
	assert_true(wrep_db_revoke(b->db));
	assert_int_equal(sync_file(b, &o.op), -EIO);
	close_both();
}

static void refused_group_leaves_everything_as_it_is(void **state)
{
	struct foreign t = {.base_version = 1, .pages = 4, .content = 2};
	uint8_t page[PAGE], wanted[PAGE];
	struct op o;
	int fd;

	(void)state;
	two_filled_databases();
	make_super();
	write_pages(a, SUPER, 3, 7);
	write_pages(b, SUPER, 2, 8);
	/* The writer's lock, which SQLite keeps until it has rolled back: until then the daemon leaves the journal
	 * of b.db alone, so that it is the last one. */
	fd = lock_for_writing("b.db");
	assert_int_equal(unlink_super(&o), WREP_PENDING);
	/* meanwhile b.db moved */
	t.db_id = database_id("b.db");
	deliver_foreign(&t, 1);
	assert_int_equal(deliver(true), WREP_ENTRY_GROUP);
	assert_int_equal(wait_op(&o), -EIO);
	assert_true(is_there(SUPER));
	assert_true(is_there("a.db-journal"));
	assert_int_equal(version("a.db"), 1);
	assert_int_equal(version("b.db"), 2);
	expect_content("a.db", 2, 1);
	/* what SQLite rolls back is still there */
	fill_page(wanted, 2, 7);
	assert_int_equal(wrep_file_read(a, page, PAGE, PAGE), PAGE);
	assert_memory_equal(page, wanted, PAGE);
	for (uint32_t pgno = 1; pgno <= 2; pgno++) {
		fill_page(page, pgno, 1);
		assert_int_equal(write_file(a, page, PAGE, (uint64_t)(pgno - 1) * PAGE, &o.op), 0);
	}
	assert_int_equal(truncate_file(a, 2 * PAGE, &o.op), 0);
	assert_int_equal(wrep_unlink(w, "a.db-journal", &o.op), 0);
	assert_true(is_there("b.db-journal"));
	close_both();
	close(fd);
	wait_local_version("b.db", 2);
	expect_content("b.db", 4, 2);
	/* nobody has it open: its journal went, and with the last one the super-journal */
	while (faccessat(dir_fd, SUPER, F_OK, 0) == 0)
		usleep(500);
}

#define NEWER 9

/* `a` holds 3 pages of `content`; another node's transaction is committed on top of them, and waits for the lock that
 * a writer here keeps, whose commit is refused. Returns the lock. */
static int refuse_beside_a_newer_one(uint8_t content)
{
	struct foreign t = {.base_version = 1, .pages = 4, .content = NEWER};
	struct op o = {.op.done = op_done, .result = 1};
	int fd;

	two_databases();
	write_pages(a, "/somewhere/a.db-mj1234AB9CE", 3, content);
	assert_int_equal(wrep_unlink(w, "a.db-journal", &o.op), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), 0);

	fd = lock_for_writing("a.db");
	o.result = 1;
	write_pages(a, "/somewhere/a.db-mj1234AB9CE", 5, content + 1);
	assert_int_equal(wrep_unlink(w, "a.db-journal", &o.op), WREP_PENDING);
	t.db_id = database_id("a.db");
	deliver_foreign(&t, 1);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), -EIO);
	assert_true(is_there("a.db-journal"));
	assert_int_equal(version("a.db"), 2);
	expect_content("a.db", 3, content);
	return fd;
}

static void rollback_while_newer_ones_wait_is_no_commit(void **state)
{
	struct op o = {.op.done = op_done, .result = 1};
	int fd = refuse_beside_a_newer_one(7);
	uint8_t page[PAGE];

	(void)state;
	for (uint32_t pgno = 1; pgno <= 3; pgno++) {
		fill_page(page, pgno, 7);
		assert_int_equal(write_file(a, page, PAGE, (uint64_t)(pgno - 1) * PAGE, &o.op), 0);
	}
	assert_int_equal(truncate_file(a, 3 * PAGE, &o.op), 0);
	assert_int_equal(wrep_unlink(w, "a.db-journal", &o.op), 0);
	assert_false(is_there("a.db-journal"));
	expect_content("a.db", 3, 7);
	close(fd);
	wait_local_version("a.db", 2);
	expect_content("a.db", 4, NEWER);
	close_both();
}

static void half_a_rollback_while_newer_ones_wait_is_refused(void **state)
{
	struct op o = {.op.done = op_done, .result = 1};
	int fd = refuse_beside_a_newer_one(7);
	uint8_t page[PAGE];

	(void)state;
	fill_page(page, 2, 7);
	assert_int_equal(write_file(a, page, PAGE, PAGE, &o.op), 0);
	assert_int_equal(truncate_file(a, 3 * PAGE, &o.op), 0);
	assert_int_equal(wrep_unlink(w, "a.db-journal", &o.op), -EIO);
	assert_true(is_there("a.db-journal"));
	close(fd);
	close_both();
	wait_local_version("a.db", 2);
	expect_content("a.db", 4, NEWER);
}

static void no_majority_is_no_commit(void **state)
{
	struct op o;

	(void)state;
	two_filled_databases();
	make_super();
	write_pages(a, SUPER, 3, 7);
	write_pages(b, SUPER, 2, 8);
	assert_int_equal(unlink_super(&o), WREP_PENDING);
	end(take(), RLOG_REFUSED);
	assert_int_equal(wait_op(&o), -EIO);
	assert_true(is_there(SUPER));
	/* again; it comes after all when the application has been told */
	assert_int_equal(unlink_super(&o), WREP_PENDING);
	assert_int_equal(deliver(false), WREP_ENTRY_GROUP);
	assert_int_equal(wait_op(&o), -EIO);
	assert_int_equal(version("a.db"), 2);
	assert_int_equal(version("b.db"), 2);
	close_both();
	wait_local_version("a.db", 2);
	wait_local_version("b.db", 2);
	expect_content("a.db", 3, 7);
	expect_content("b.db", 2, 8);
	assert_false(is_there("a.db-journal"));
	assert_false(is_there("b.db-journal"));
	assert_false(is_there(SUPER));
}

static void what_one_entry_cannot_hold_goes_ahead(void **state)
{
	enum wrep_entry_type type;
	unsigned pages = 0;
	struct op o;

	(void)state;
	two_databases();
	make_super();
	write_pages(a, SUPER, 600, 7);
	write_pages(b, SUPER, 3000, 8);
	assert_int_equal(unlink_super(&o), WREP_PENDING);
	while ((type = deliver(true)) == WREP_ENTRY_PAGES) {
		assert_int_equal(version("a.db"), 0);
		pages++;
		assert_in_range(waiting(), 0, 8);
	}
	assert_int_equal(type, WREP_ENTRY_GROUP);
	assert_in_range(pages, 3 + 12, 3 + 13);
	assert_int_equal(wait_op(&o), 0);
	expect_content("a.db", 600, 7);
	expect_content("b.db", 3000, 8);
	assert_int_equal(version("a.db"), 1);
	assert_int_equal(version("b.db"), 1);
	close_both();
}

static void failed_part_ends_the_group(void **state)
{
	unsigned discards = 0;
	struct op o;

	(void)state;
	two_databases();
	make_super();
	write_pages(a, SUPER, 300, 7);
	write_pages(b, SUPER, 3000, 8);
	assert_int_equal(unlink_super(&o), WREP_PENDING);
	/* those of a.db, and some of b.db */
	for (int i = 0; i < 5; i++)
		assert_int_equal(deliver(true), WREP_ENTRY_PAGES);
	while (waiting()) {
		struct rlog_request *req = take();
		struct wrep_entry e;

		assert_int_equal(wrep_entry_decode(req->buf, &e), 0);
		discards += e.type == WREP_ENTRY_DISCARD;
		end(req, RLOG_REFUSED);
	}
	assert_int_equal(wait_op(&o), -EIO);
	assert_int_equal(discards, 2);
	assert_int_equal(version("a.db"), 0);
	assert_int_equal(version("b.db"), 0);
	assert_true(is_there(SUPER));
	close_both();
}

static int sync_database(struct wrep_file *f, struct op *o)
{
	*o = (struct op){.op = {.done = op_done, .tid = 7}, .result = 1};
	return sync_file(f, &o->op);
}

static void sync_commits_where_the_super_journal_is_elsewhere(void **state)
{
	uint8_t page[PAGE], old[PAGE];
	struct op o;

	(void)state;
	two_databases();
	/* one of this mount waits for its removal */
	make_super();
	write_pages(a, "/x/" SUPER, 3, 7);
	assert_int_equal(sync_database(a, &o), 0);
	assert_int_equal(waiting(), 0);
	/* and this one is none */
	write_pages(b, "/elsewhere/m.db-mj1234AB9CD", 2, 8);
	o = (struct op){.op = {.done = op_done, .handle = &(struct wrep_handle){.flags = O_RDWR}}};
	assert_int_equal(wrep_file_sync(b, &o.op), 0); /* somebody else's */
	locker = 7;
	assert_int_equal(sync_database(b, &o), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), 0);
	assert_true(is_there("b.db-journal"));
	assert_int_equal(version("b.db"), 1);
	expect_content("b.db", 2, 8);
	assert_int_equal(sync_database(b, &o), 0);
	/* another database failed: it is undone */
	fill_page(old, 2, 1);
	assert_int_equal(write_file(b, old, PAGE, PAGE, &o.op), 0);
	assert_int_equal(sync_database(b, &o), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), 0);
	assert_int_equal(wrep_file_read(b, page, PAGE, PAGE), PAGE);
	assert_memory_equal(page, old, PAGE);
	assert_int_equal(version("b.db"), 2);
	second_phase("b.db");
	locker = 0;
	close_both();
}

/* ---- of another node -------------------------------------------------------------------------------- */

static void group_of_another_node_takes_effect_on_all_or_none(void **state)
{
	struct foreign t[2] = {{.pages = 3, .content = 3}, {.pages = 4, .content = 4}};

	(void)state;
	t[0].db_id = foreign_database("a.db");
	t[1].db_id = foreign_database("b.db");
	deliver_foreign(t, 2);
	wait_local_version("a.db", 1);
	wait_local_version("b.db", 1);
	expect_content("a.db", 3, 3);
	expect_content("b.db", 4, 4);
	t[0].base_version = 1;
	deliver_foreign(t, 2); /* not b.db's version */
	assert_int_equal(version("a.db"), 1);
	t[1].base_version = 1;
	foreign_unlink(t[1].db_id);
	deliver_foreign(t, 2);
	assert_int_equal(version("a.db"), 1);
	deliver_foreign(t, 1);
	wait_local_version("a.db", 2);
}

static void copy_that_differs_stops_the_group_before_it_begins(void **state)
{
	struct foreign t[2] = {{.pages = 3, .content = 3}, {.pages = 4, .content = 4, .wrong = 1}};
	struct rlog_buf *buf;

	(void)state;
	t[0].db_id = foreign_database("a.db");
	t[1].db_id = foreign_database("b.db");
	buf = foreign_group(t, 2);
	assert_int_equal(deliver_once(buf, NULL), -EAGAIN);
	rlog_buf_unref(buf);
	/* the applier is about to take both away, and get them from the leader */
	assert_non_null(strstr(last_error, "b.db"));
	assert_true(wrep_fetching(w));
}

/* ---- order ------------------------------------------------------------------------------------------- */

/* Something in the queue that is done also when a fetch is due: from here on nothing is locked. */
struct unlocking {
	struct wrep_work work; /* first */
	int fd;
};

static void unlock(struct wrep *replica, struct wrep_work *work)
{
	close(((struct unlocking *)work)->fd);
}

static const struct wrep_work_ops unlock_ops = {.name = "unlock", .run = unlock};

static void queue_unlock(const struct wrep_work_ops *ops, int fd)
{
	struct unlocking *u = wrep_work_make(sizeof(*u), ops);

	u->fd = fd;
	wrep_work_is_about_all(&u->work);
	wrep_queue_push(w->queue, &u->work);
}

/* The applier is at this until it is told to go on. */
static _Atomic bool goes_on;

static void stand_still(struct wrep *replica, struct wrep_work *work)
{
	while (!goes_on)
		usleep(500);
}

static const struct wrep_work_ops stand_still_ops = {.name = "stand still", .run = stand_still};

/* The applier does no later work until `goes_on` is set. */
static void hold_applier(void)
{
	struct wrep_work *work = wrep_work_make(sizeof(*work), &stand_still_ops);

	goes_on = false;
	wrep_work_is_about_all(work);
	wrep_queue_push(w->queue, work);
}

/* The applier finds that it has to fetch, and goes on to do it: the database is retired, or kept if it is open. */
static void fetch(const char *name)
{
	struct wrep_db *db = wrep_db_by_name(w, name);

	assert_non_null(db);
	wrep_fetch_wanted(w, "this is a test", NULL);
	goes_on = true;
	for (;;) {
		bool has_begun;

		pthread_mutex_lock(&db->lock);
		has_begun = db->life == WREP_RETIRED || wrep_db_is_kept(db);
		pthread_mutex_unlock(&db->lock);
		if (has_begun)
			break;
		usleep(500);
	}
	wrep_db_unref(db);
}

static void nothing_is_applied_behind_what_a_fetch_passes_over(void **state)
{
	struct foreign t = {.pages = 3, .content = 3};
	int fd;

	(void)state;
	t.db_id = foreign_database("a.db");
	a = open_database("a.db");
	deliver_foreign(&t, 1);
	wait_local_version("a.db", 1);
	fd = lock_out("a.db");
	t.base_version = 1;
	t.content = 4;
	deliver_foreign(&t, 1); /* busy, so passed over by the fetch */
	queue_unlock(&unlock_ops, fd);
	t.base_version = 2;
	t.content = 5;
	deliver_foreign(&t, 1); /* not busy */
	fetch("a.db");
	expect_content("a.db", 3, 3);
	close_database(a);
}

static void nothing_is_applied_behind_a_group_that_a_fetch_passes_over(void **state)
{
	struct foreign t[2] = {{.pages = 3, .content = 3}, {.pages = 4, .content = 4}};
	int fd;

	(void)state;
	t[0].db_id = foreign_database("a.db");
	t[1].db_id = foreign_database("b.db");
	a = open_database("a.db");
	deliver_foreign(t, 2);
	wait_local_version("a.db", 1);
	wait_local_version("b.db", 1);
	fd = lock_out("a.db");
	t[0].base_version = t[1].base_version = 1;
	t[0].content = t[1].content = 5;
	deliver_foreign(t, 2);
	queue_unlock(&unlock_ops, fd);
	t[0].base_version = t[1].base_version = 2;
	t[0].content = t[1].content = 6;
	deliver_foreign(t + 1, 1);
	t[1].base_version = 3;
	deliver_foreign(t, 2);
	fetch("a.db");
	expect_content("a.db", 3, 3);
	expect_content("b.db", 4, 4);
	close_database(a);
}

/* The second attempt finds the new change counter in the first database, which is no reason to revoke its handles. */
static void group_that_takes_two_attempts_revokes_no_handle(void **state)
{
	struct foreign t[2] = {{.pages = 3, .content = 3}, {.pages = 3, .content = 3}};

	(void)state;
	t[0].db_id = foreign_database("a.db");
	t[1].db_id = foreign_database("b.db");
	a = open_database("a.db");
	b = open_database("b.db");
	deliver_foreign(t, 2);
	wait_local_version("b.db", 1);
	t[0].base_version = t[1].base_version = 1;
	t[0].content = t[1].content = 5;
	t[1].pages = 4;
	refused_sizes = 1;
	deliver_foreign(t, 2);
	wait_local_version("b.db", 2);
	assert_int_equal(refused_sizes, 0);
	expect_content("a.db", 3, 5);
	expect_content("b.db", 4, 5);
	assert_false(a->revoked);
	assert_false(b->revoked);
	close_database(a);
	close_database(b);
}

static void names_do_not_move_behind_what_a_fetch_passes_over(void **state)
{
	struct foreign t = {.pages = 3, .content = 3};
	struct wrep_entry e = {.type = WREP_ENTRY_RENAME, .name = "c.db"};
	struct rlog_buf *buf;

	(void)state;
	t.db_id = e.db_id = foreign_database("a.db");
	a = open_database("a.db");
	deliver_foreign(&t, 1);
	wait_local_version("a.db", 1);
	hold_applier(); /* a reader would not hold it: a pending rename revokes the handles at once */
	t.base_version = 1;
	t.content = 4;
	deliver_foreign(&t, 1);
	buf = wrep_entry_encode(&e);
	deliver_buf(buf, NULL);
	rlog_buf_unref(buf);
	foreign_database("a.db"); /* another one, which would make its file */
	fetch("a.db");
	expect_content("a.db", 3, 3);
	assert_int_equal(faccessat(dir_fd, "c.db", F_OK, 0), -1);
	close_database(a);
}

static _Atomic int point_result;

static void *ask_for_point(void *arg)
{
	point_result = wrep_snapshotter_take(w, 30000);
	return NULL;
}

static pthread_t begin_point(void)
{
	pthread_t thread;

	rlog_buf_unref(snapshot);
	snapshot = NULL;
	point_result = 1;
	assert_int_equal(pthread_create(&thread, NULL, ask_for_point, NULL), 0);
	return thread;
}

static void no_durable_point_counts_on_what_a_fetch_passes_over(void **state)
{
	struct foreign t = {.pages = 3, .content = 3};
	pthread_t thread;

	(void)state;
	t.db_id = foreign_database("a.db");
	a = open_database("a.db");
	hold_applier();
	deliver_foreign(&t, 1);
	thread = begin_point();
	while (!wrep_queue_holds(w->queue, "point"))
		usleep(500);
	/* It is not its turn before the transaction is passed over. */
	assert_true(wrep_phase_unfit(w));
	goes_on = true;
	pthread_join(thread, NULL);
	assert_int_equal(point_result, -EAGAIN);
	assert_null(snapshot);
	close_database(a);
}

static void durable_point_lies_in_front_of_what_is_kept_out(void **state)
{
	struct foreign t = {.pages = 3, .content = 3}, other = t;
	uint64_t kept_out;
	int fd;

	(void)state;
	t.db_id = foreign_database("a.db");
	other.db_id = foreign_database("b.db");
	a = open_database("a.db");
	fd = lock_out("a.db");
	deliver_foreign(&t, 1);
	kept_out = index_now;
	deliver_foreign(&other, 1);
	wait_local_version("b.db", 1); /* another database does not wait */
	pthread_join(begin_point(), NULL);
	assert_int_equal(point_result, 0);
	assert_int_equal(snapshot_index, kept_out - 1);
	close(fd);
	wait_local_version("a.db", 1);
	pthread_join(begin_point(), NULL);
	assert_int_equal(point_result, 0);
	assert_int_equal(snapshot_index, index_now);
	close_database(a);
}

static void opens_behind_what_a_fetch_passes_over_wait_for_it(void **state)
{
	struct foreign t = {.pages = 3, .content = 3};
	struct op o = {.op.done = op_done, .result = 1};
	struct wrep_file *f;
	struct wrep_work *work;
	int fd;

	(void)state;
	t.db_id = foreign_database("a.db");
	a = open_database("a.db");
	assert_int_equal(wrep_lookup(w, "a.db", &f), 0);
	fd = lock_out("a.db");
	deliver_foreign(&t, 1);
	queue_unlock(&unlock_ops, fd);
	o.op.state = WREP_OP_OPEN;
	work = wrep_open_new(f->db, NULL, O_RDWR, &o.op);
	/* Else it is served while the transaction is tried again. */
	assert_true(wrep_phase_unfit(w));
	wrep_open_push(work);
	assert_int_equal(wait_op(&o), WREP_AGAIN);
	wrep_file_unref(f);
	close_database(a);
}

static void group_goes_on_without_a_file_that_is_gone_for_good(void **state)
{
	struct foreign t[2] = {{.pages = 3, .content = 3}, {.pages = 4, .content = 4}};

	(void)state;
	only_voter = true;
	t[0].db_id = foreign_database("a.db");
	t[1].db_id = foreign_database("b.db");
	deliver_foreign(t, 2);
	wait_local_version("a.db", 1);
	wait_local_version("b.db", 1);
	assert_int_equal(wrep_snapshotter_take(w, 30000), 0); /* closes what nobody uses */
	assert_int_equal(renameat(dir_fd, "a.db", dir_fd, "away"), 0);
	t[0].base_version = t[1].base_version = 1;
	t[0].content = t[1].content = 5;
	deliver_foreign(t, 2);
	wait_local_version("b.db", 2);
	expect_content("b.db", 4, 5);
	assert_non_null(strstr(last_error, "no other node has a copy"));
	/* it comes back, but what came meanwhile is not in it */
	assert_int_equal(renameat(dir_fd, "away", dir_fd, "a.db"), 0);
	t[0].base_version = t[1].base_version = 2;
	t[0].content = t[1].content = 6;
	deliver_foreign(t, 2);
	wait_local_version("b.db", 3);
	expect_content("a.db", 3, 3);
	expect_content("b.db", 4, 6);
	only_voter = false;
}

/* ---- after a restart --------------------------------------------------------------------------------- */

/* Start again, with a log from behind both CREATEs on, and a manifest that says this of a.db and b.db (index 0: it is not there). */
static void restart(const uint64_t ids[2], uint64_t a_version, uint64_t a_index, uint64_t b_version,
		    uint64_t b_index, uint64_t judged_until, const uint64_t *groups,
		    size_t group_count)
{
	struct wrep_manifest m = {0};
	const uint64_t versions[] = {a_version, b_version}, indices[] = {a_index, b_index};
	uint64_t last = index_now;

	wrep_close(w);
	for (int i = 0; i < 2; i++) {
		struct wrep_manifest_db *d;

		if (!indices[i])
			continue;
		d = wrep_manifest_add(&m);
		d->name = i == 0 ? "a.db" : "b.db";
		d->id = ids[i];
		d->version = versions[i];
		d->index = indices[i];
	}
	assert_int_equal(wrep_manifest_set_groups(&m, judged_until, groups, group_count), 0);
	restored = wrep_manifest_encode(&m);
	restored_index = index_now = ids[1];
	restored_last = last;
	wrep_manifest_clear(&m);
	start();
	rlog_buf_unref(restored);
	restored = NULL;
}

/* The log: CREATE a.db, CREATE b.db, what `first` says of b.db alone, the group, b.db alone again. */
static void run_log(const uint64_t ids[2], bool refused)
{
	struct foreign t[2] = {{.db_id = ids[0], .pages = 3, .content = 3},
			       {.db_id = ids[1], .pages = 4, .content = 4}};
	struct foreign alone = {.db_id = ids[1], .pages = 5, .content = 5};

	if (refused)
		deliver_foreign(&alone, 1); /* the group is built on what was before it */
	deliver_foreign(t, 2);
	alone.base_version = 1;
	alone.content = 6;
	deliver_foreign(&alone, 1);
}

static void group_is_applied_again_where_it_is_missing(void **state)
{
	uint64_t ids[2], group;

	(void)state;
	ids[0] = foreign_database("a.db");
	ids[1] = foreign_database("b.db");
	run_log(ids, false);
	group = ids[1] + 1;
	assert_int_equal(version("a.db"), 1);
	assert_int_equal(version("b.db"), 2);
	wait_local_version("b.db", 2);
	/* a.db was noted before it, b.db with it or behind it */
	for (uint64_t i = 0; i < 2; i++) {
		restart(ids, 0, ids[0], 1 + i, group + i, group + i, &group, 1);
		run_log(ids, false);
		wait_local_version("a.db", 1);
		wait_local_version("b.db", 2);
		expect_content("a.db", 3, 3);
		expect_content("b.db", 5, 6);
	}
	/* the other way round */
	restart(ids, 1, group, 0, ids[1], group, &group, 1);
	run_log(ids, false);
	wait_local_version("b.db", 2);
	expect_content("b.db", 5, 6);
	assert_int_equal(version("a.db"), 1);
	/* none has it, and the manifest does not know of it */
	restart(ids, 0, ids[0], 0, ids[1], ids[1], NULL, 0);
	run_log(ids, false);
	wait_local_version("a.db", 1);
	wait_local_version("b.db", 2);
	assert_int_equal(w->state->multi.count, 1);
	assert_int_equal(w->state->multi.indices[0], group);
	/* b.db had it, and was removed before it was noted */
	restart(ids, 0, ids[0], 0, 0, group + 2, &group, 1);
	run_log(ids, false);
	wait_local_version("a.db", 1);
	expect_content("a.db", 3, 3);
}

static void refused_group_stays_refused(void **state)
{
	uint64_t ids[2], group;

	(void)state;
	ids[0] = foreign_database("a.db");
	ids[1] = foreign_database("b.db");
	run_log(ids, true);
	group = ids[1] + 2;
	assert_int_equal(version("a.db"), 0);
	assert_int_equal(version("b.db"), 2);
	wait_local_version("b.db", 2);
	restart(ids, 0, ids[0], 2, group + 1, group + 1, NULL, 0);
	run_log(ids, true);
	assert_int_equal(version("a.db"), 0);
	assert_int_equal(version("b.db"), 2);
	restart(ids, 0, ids[0], 0, 0, group + 1, NULL, 0); /* removed since */
	run_log(ids, true);
	assert_int_equal(version("a.db"), 0);
	restart(ids, 0, ids[0], 0, ids[1], ids[1], NULL, 0);
	run_log(ids, true);
	assert_int_equal(version("a.db"), 0);
	assert_int_equal(version("b.db"), 2);
	wait_local_version("b.db", 2);
}

static void manifest_names_the_groups_behind_its_snapshot(void **state)
{
	struct foreign t[2] = {{.pages = 3, .content = 3}, {.pages = 4, .content = 4}};
	struct wrep_manifest m;

	(void)state;
	t[0].db_id = foreign_database("a.db");
	t[1].db_id = foreign_database("b.db");
	deliver_foreign(t, 2);
	assert_int_equal(w->state->multi.count, 1);
	while (!wrep_is_ready(w))
		usleep(500);
	assert_int_equal(wrep_snapshotter_take(w, 5000), 0);
	/* everything delivered is in front of it */
	assert_int_equal(w->state->multi.count, 0);
	assert_int_equal(wrep_manifest_decode(snapshot, &m), 0);
	assert_int_equal(m.judged_until, index_now);
	wrep_manifest_clear(&m);
	assert_int_equal(wrep_snapshotter_hold(w, 5000), 0);
	for (int i = 0; i < 3; i++) {
		t[0].base_version++;
		t[1].base_version++;
		deliver_foreign(t, 2);
	}
	/* a peer that holds the former snapshot still needs them */
	assert_int_equal(wrep_snapshotter_take(w, 5000), 0);
	wrep_snapshotter_unhold(w, true);
	pthread_mutex_lock(&w->delivery.lock);
	assert_int_equal(w->state->multi.count, 3);
	pthread_mutex_unlock(&w->delivery.lock);
	memset(&m, 0, sizeof(m));
	wrep_multi_commits_forget(w, index_now - 2);
	assert_int_equal(wrep_multi_commits_note(w, &m), 0);
	assert_int_equal(m.group_count, 2);
	assert_int_equal(m.groups[0], index_now - 1);
	assert_int_equal(m.judged_until, index_now);
	wrep_manifest_clear(&m);
	wait_local_version("b.db", 4);
}

static void failed_node_records_no_verdicts(void **state)
{
	struct wrep_manifest m = {0};

	foreign_database("a.db");
	assert_true(wrep_phase_fail(w));
	assert_int_equal(wrep_multi_commits_note(w, &m), -EBUSY);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
		TEST(removal_commits_all_that_name_it),
		TEST_SINGLE(removal_commits_all_that_name_it),
		TEST(empty_main_database_has_a_super_journal_too),
		TEST(removal_commits_nothing_when_a_journal_cannot_be_read),
		TEST(removal_with_one_or_none_to_commit_is_no_group),
		TEST(removal_commits_nothing_when_a_member_has_lost_its_pages),
		TEST(sync_that_would_commit_lost_pages_fails),
		TEST(refused_group_leaves_everything_as_it_is),
		TEST(rollback_while_newer_ones_wait_is_no_commit),
		TEST(half_a_rollback_while_newer_ones_wait_is_refused),
		TEST(no_majority_is_no_commit),
		TEST(what_one_entry_cannot_hold_goes_ahead),
		TEST(failed_part_ends_the_group),
		TEST(sync_commits_where_the_super_journal_is_elsewhere),
		TEST(group_of_another_node_takes_effect_on_all_or_none),
		TEST(copy_that_differs_stops_the_group_before_it_begins),
		TEST(nothing_is_applied_behind_what_a_fetch_passes_over),
		TEST(nothing_is_applied_behind_a_group_that_a_fetch_passes_over),
		TEST(group_that_takes_two_attempts_revokes_no_handle),
		TEST(names_do_not_move_behind_what_a_fetch_passes_over),
		TEST(no_durable_point_counts_on_what_a_fetch_passes_over),
		TEST(durable_point_lies_in_front_of_what_is_kept_out),
		TEST(opens_behind_what_a_fetch_passes_over_wait_for_it),
		TEST(group_goes_on_without_a_file_that_is_gone_for_good),
		TEST(group_is_applied_again_where_it_is_missing),
		TEST(refused_group_stays_refused),
		TEST(manifest_names_the_groups_behind_its_snapshot),
		TEST(failed_node_records_no_verdicts),
	};

	return replica_run("walrepl_multi_commit", tests, sizeof(tests) / sizeof(tests[0]));
}

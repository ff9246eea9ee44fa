/* The manifest's bytes: what is written is read, and nothing else is taken for one. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <string.h>
#include "record/manifest.h"

static const char *repeated(struct wrep_manifest *m, int letter, size_t count)
{
	char text[WREP_PATH_MAX];

	return wrep_manifest_keep(m, memset(text, letter, count), count);
}

static void fill(struct wrep_manifest *m)
{
	struct wrep_manifest_db *d;

	memset(m, 0, sizeof(*m));
	m->redo_until = 77;
	for (unsigned i = 0; i < 40; i++) {
		d = wrep_manifest_add(m);
		assert_non_null(d);
		d->name = repeated(m, 'a' + (int)(i % 26), i + 1);
		d->id = i + 1;
		d->version = 100 + i;
		d->index = 200 + i;
		d->checksum = UINT64_C(0x0123456789abcdef) * (i + 1);
		d->page_size = 512u << i % 8;
		d->page_count = 1000 + i;
		d->wal_mode = i % 2;
		d->wal_frames = i % 3 ? i : 0;
		d->wal_salt[0] = i;
		d->wal_salt[1] = ~i;
		d->gone = i % 5 == 0;
	}
	m->names_index = 300;
	for (unsigned i = 0; i < 20; i++) {
		struct wrep_manifest_dir *dir = wrep_manifest_add_dir(m);

		assert_non_null(dir);
		dir->path = repeated(m, 'A' + (int)i, i + 1);
		dir->id = 100 + 2 * i;
		dir->mode = 0700 + i;
		dir->uid = i;
		dir->gid = 2 * i;
		dir->mtime_ns = -1 - (int64_t)i;
	}
}

/* Field by field: both structs have padding. */
static void expect_same_db(const struct wrep_manifest_db *a, const struct wrep_manifest_db *b)
{
	assert_string_equal(a->name, b->name);
	assert_int_equal(a->id, b->id);
	assert_int_equal(a->version, b->version);
	assert_int_equal(a->index, b->index);
	assert_int_equal(a->checksum, b->checksum);
	assert_int_equal(a->page_size, b->page_size);
	assert_int_equal(a->page_count, b->page_count);
	assert_int_equal(a->wal_mode, b->wal_mode);
	assert_int_equal(a->plain, b->plain);
	assert_int_equal(a->tail, b->tail);
	assert_int_equal(a->gone, b->gone);
	assert_int_equal(a->without_sumfile, b->without_sumfile);
	assert_int_equal(a->wal_frames, b->wal_frames);
	assert_int_equal(a->wal_salt[0], b->wal_salt[0]);
	assert_int_equal(a->wal_salt[1], b->wal_salt[1]);
	assert_int_equal(a->backlog, b->backlog);
}

static void expect_same_dir(const struct wrep_manifest_dir *a, const struct wrep_manifest_dir *b)
{
	assert_string_equal(a->path, b->path);
	assert_int_equal(a->id, b->id);
	assert_int_equal(a->mode, b->mode);
	assert_int_equal(a->uid, b->uid);
	assert_int_equal(a->gid, b->gid);
	assert_int_equal(a->mtime_ns, b->mtime_ns);
}

static void round_trip_same(void **state)
{
	struct wrep_manifest m, back;
	struct rlog_buf *buf;

	(void)state;
	fill(&m);
	buf = wrep_manifest_encode(&m);
	assert_non_null(buf);
	assert_int_equal(wrep_manifest_decode(buf, &back), 0);
	assert_int_equal(back.redo_until, 77);
	assert_int_equal(back.count, m.count);
	for (size_t i = 0; i < m.count; i++)
		expect_same_db(&back.dbs[i], &m.dbs[i]);
	back.dbs[3].id = 1000;
	wrep_manifest_sort(&back);
	assert_ptr_equal(wrep_manifest_find(&back, 1000), &back.dbs[back.count - 1]);
	assert_ptr_equal(wrep_manifest_find(&back, 40), &back.dbs[back.count - 2]);
	assert_ptr_equal(wrep_manifest_find(&back, 1), &back.dbs[0]);
	assert_null(wrep_manifest_find(&back, 4));
	assert_int_equal(back.names_index, 300);
	assert_int_equal(back.dir_count, m.dir_count);
	for (size_t i = 0; i < m.dir_count; i++)
		expect_same_dir(&back.dirs[i], &m.dirs[i]);
	assert_null(wrep_manifest_find(&back, 41));
	wrep_manifest_clear(&m);
	wrep_manifest_clear(&back);
	rlog_buf_unref(buf);
}

static const uint64_t groups[] = {80, 81, 95, UINT64_C(1) << 40};

static void groups_come_back(void **state)
{
	struct wrep_manifest m, back;
	struct rlog_buf *buf;

	(void)state;
	fill(&m);
	assert_int_equal(wrep_manifest_set_groups(&m, (UINT64_C(1) << 40) + 1, groups, 4), 0);
	buf = wrep_manifest_encode(&m);
	assert_int_equal(wrep_manifest_decode(buf, &back), 0);
	assert_int_equal(back.count, m.count);
	assert_int_equal(back.judged_until, (UINT64_C(1) << 40) + 1);
	assert_int_equal(back.group_count, 4);
	assert_memory_equal(back.groups, groups, sizeof(groups));
	wrep_manifest_clear(&back);
	rlog_buf_unref(buf);
	/* named twice, out of order, or not judged */
	for (int i = 0; i < 3; i++) {
		assert_int_equal(wrep_manifest_set_groups(&m, i == 2 ? 94 : 100, groups, 3), 0);
		if (i < 2)
			m.groups[1] = i == 0 ? 80 : 96;
		buf = wrep_manifest_encode(&m);
		assert_int_equal(wrep_manifest_decode(buf, &back), -EBADMSG);
		assert_null(back.groups);
		rlog_buf_unref(buf);
	}
	wrep_manifest_clear(&m);
}

/* Version 1 knew of no groups, version 2 of no directories. */
static void earlier_versions_are_read(void **state)
{
	struct wrep_manifest m, back;
	struct rlog_buf *buf, *old;

	(void)state;
	fill(&m);
	m.dir_count = 0;
	for (size_t i = 0; i < m.count; i++)
		m.dbs[i].gone = false;
	for (uint8_t version = 1; version <= 2; version++) {
		if (version == 2)
			assert_int_equal(wrep_manifest_set_groups(&m, 100, groups, 3), 0);
		buf = wrep_manifest_encode(&m);
		old = rlog_buf_new(buf->len - 16 - (version == 1 ? 8 : 0));
		memcpy(old->data, buf->data, old->len);
		old->data[4] = version;
		assert_int_equal(wrep_manifest_decode(old, &back), 0);
		assert_int_equal(back.count, m.count);
		assert_int_equal(back.group_count, version == 1 ? 0 : 3);
		assert_int_equal(back.judged_until, version == 1 ? 0 : 100);
		assert_int_equal(back.dir_count, 0);
		assert_int_equal(back.names_index, 0);
		wrep_manifest_clear(&back);
		old->data[20]++;
		assert_int_equal(wrep_manifest_decode(old, &back), -EBADMSG);
		old->data[20]--;
		old->data[4] = version + 1;
		assert_int_equal(wrep_manifest_decode(old, &back), -EBADMSG);
		rlog_buf_unref(old);
		rlog_buf_unref(buf);
	}
	wrep_manifest_clear(&m);
}

static void cut_or_longer_refused(void **state)
{
	struct wrep_manifest m, back;
	struct rlog_buf *buf, *other;

	(void)state;
	fill(&m);
	assert_int_equal(wrep_manifest_set_groups(&m, 100, groups, 3), 0);
	buf = wrep_manifest_encode(&m);
	for (size_t len = 0; len <= buf->len + 1; len++) {
		if (len == buf->len)
			continue;
		other = rlog_buf_new(len);
		memset(other->data, 0, len);
		memcpy(other->data, buf->data, len < buf->len ? len : buf->len);
		assert_int_equal(wrep_manifest_decode(other, &back), -EBADMSG);
		assert_null(back.dbs);
		rlog_buf_unref(other);
	}
	wrep_manifest_clear(&m);
	rlog_buf_unref(buf);
}

static void what_no_database_is_called_refused(void **state)
{
	static const char *const names[] = {"a//b", ".",  "..",	    "",
					    "/a",   "a/", "a/../b", ".dqlitefs"};
	struct wrep_manifest back;

	(void)state;
	for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
		struct wrep_manifest m = {0};
		struct wrep_manifest_db *d = wrep_manifest_add(&m);
		struct rlog_buf *buf;

		d->name = names[i];
		d->id = 1;
		buf = wrep_manifest_encode(&m);
		assert_int_equal(wrep_manifest_decode(buf, &back), -EBADMSG);
		rlog_buf_unref(buf);
		d->name = "a.db";
		d->page_count = 1;
		d->page_size = 1000;
		buf = wrep_manifest_encode(&m);
		assert_int_equal(wrep_manifest_decode(buf, &back), -EBADMSG);
		rlog_buf_unref(buf);
		wrep_manifest_clear(&m);
	}
}

static void directories_out_of_order_refused(void **state)
{
	struct wrep_manifest m, back;
	struct rlog_buf *buf;

	(void)state;
	fill(&m);
	m.dirs[3].id = m.dirs[2].id;
	buf = wrep_manifest_encode(&m);
	assert_int_equal(wrep_manifest_decode(buf, &back), -EBADMSG);
	rlog_buf_unref(buf);
	m.dirs[3].id = 1000;
	wrep_manifest_sort_dirs(&m);
	buf = wrep_manifest_encode(&m);
	assert_int_equal(wrep_manifest_decode(buf, &back), 0);
	wrep_manifest_clear(&back);
	rlog_buf_unref(buf);
	wrep_manifest_clear(&m);
}

/* One that was renamed may be in a younger one. Whoever makes them one after the other finds each in its place. */
static void directories_come_back_behind_those_that_they_are_in(void **state)
{
	static const char *const paths[] = {"b", "b/a", "b/a/c", "b-c", "a"};
	static const uint64_t ids[] = {9, 4, 5, 6, 7};
	struct wrep_manifest m = {0}, back;
	struct rlog_buf *buf;

	(void)state;
	for (int i = 0; i < 5; i++) {
		struct wrep_manifest_dir *d = wrep_manifest_add_dir(&m);

		d->path = paths[i];
		d->id = ids[i];
	}
	buf = wrep_manifest_encode(&m);
	assert_int_equal(wrep_manifest_decode(buf, &back), 0);
	assert_int_equal(back.dir_count, 5);
	for (size_t i = 0; i < back.dir_count; i++) {
		const char *slash = strrchr(back.dirs[i].path, '/');
		size_t at = 0;

		while (slash && at < i &&
		       (strncmp(back.dirs[at].path, back.dirs[i].path,
				(size_t)(slash - back.dirs[i].path)) != 0 ||
			back.dirs[at].path[slash - back.dirs[i].path]))
			at++;
		assert_true(!slash || at < i);
	}
	assert_string_equal(back.dirs[1].path, "b");
	assert_int_equal(back.dirs[1].id, 9);
	rlog_buf_unref(buf);
	wrep_manifest_clear(&m);
	wrep_manifest_clear(&back);
}

static void add_xattrs(struct wrep_manifest *m)
{
	struct wrep_xattr *list = NULL;

	wrep_xattr_put(&list, wrep_xattr_new("user.a", "", 0));
	wrep_xattr_put(&list, wrep_xattr_new("user.b", "one\0two", 7));
	assert_int_equal(wrep_manifest_add_xattrs(m, 3, list), 0);
	assert_int_equal(wrep_manifest_add_xattrs(m, 104, list), 0);
	wrep_xattr_free(&list);
}

static void extended_attributes_come_back(void **state)
{
	struct wrep_manifest m, back;
	struct rlog_buf *buf, *other;

	(void)state;
	fill(&m);
	assert_int_equal(wrep_manifest_add_link(&m, 5, "somewhere", 9), 0);
	add_xattrs(&m);
	buf = wrep_manifest_encode(&m);
	assert_int_equal(buf->data[4], 5);
	assert_int_equal(wrep_manifest_decode(buf, &back), 0);
	assert_int_equal(back.link_count, 1);
	assert_int_equal(back.xattr_count, 4);
	for (size_t i = 0; i < 4; i++) {
		const struct wrep_xattr *x = back.xattrs[i].xattr;

		assert_int_equal(back.xattrs[i].id, i < 2 ? 3 : 104);
		assert_string_equal(x->name, i % 2 ? "user.a" : "user.b");
		assert_int_equal(x->size, i % 2 ? 0 : 7);
		assert_memory_equal(x->value, "one\0two", x->size);
	}
	wrep_manifest_clear(&back);
	for (size_t len = buf->len - 120; len < buf->len; len++) {
		other = rlog_buf_new(len);
		memcpy(other->data, buf->data, len);
		assert_int_equal(wrep_manifest_decode(other, &back), -EBADMSG);
		rlog_buf_unref(other);
	}
	rlog_buf_unref(buf);
	wrep_manifest_clear(&m);
}

static void kept_names_last_while_more_are_added(void **state)
{
	struct wrep_manifest m = {0};
	const char *kept[200];

	for (size_t i = 0; i < 200; i++)
		kept[i] = repeated(&m, 'a' + (int)(i % 26), 5 * i);
	for (size_t i = 0; i < 200; i++) {
		const char letter[] = {(char)('a' + i % 26), '\0'};

		assert_int_equal(strlen(kept[i]), 5 * i);
		assert_int_equal(strspn(kept[i], letter), 5 * i);
	}
	wrep_manifest_clear(&m);
}

static void file_without_sumfile_needs_version_6_and_one_page(void **state)
{
	struct wrep_manifest m, back;
	struct rlog_buf *buf;

	fill(&m);
	m.dbs[3].without_sumfile = true;
	buf = wrep_manifest_encode(&m);
	assert_int_equal(wrep_manifest_decode(buf, &back), -EBADMSG);
	rlog_buf_unref(buf);
	m.dbs[3].page_count = 1;
	buf = wrep_manifest_encode(&m);
	assert_int_equal(buf->data[4], 6);
	assert_int_equal(wrep_manifest_decode(buf, &back), 0);
	for (size_t i = 0; i < back.count; i++)
		assert_int_equal(back.dbs[i].without_sumfile, i == 3);
	rlog_buf_unref(buf);
	wrep_manifest_clear(&m);
	wrep_manifest_clear(&back);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(round_trip_same),
		cmocka_unit_test(groups_come_back),
		cmocka_unit_test(earlier_versions_are_read),
		cmocka_unit_test(cut_or_longer_refused),
		cmocka_unit_test(what_no_database_is_called_refused),
		cmocka_unit_test(directories_out_of_order_refused),
		cmocka_unit_test(directories_come_back_behind_those_that_they_are_in),
		cmocka_unit_test(extended_attributes_come_back),
		cmocka_unit_test(kept_names_last_while_more_are_added),
		cmocka_unit_test(file_without_sumfile_needs_version_6_and_one_page),
	};

	return cmocka_run_group_tests_name("walrepl_manifest", tests, NULL, NULL);
}

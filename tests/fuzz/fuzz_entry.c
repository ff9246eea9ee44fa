/* The entries of the Raft log. An input is a log: a piece for each entry. Each entry is decoded and
 * then added to the replicated state, as `dqlitefs log` and `dqlitefs recover` do. */
#include <errno.h>
#include <string.h>
#include "inspect.h"
#include "record/entry.h"
#include "samples.h"

#define ENVELOPE_BYTES 40 /* before its source name: see record/entry.c */
#define UNLINK_BYTES 16

static void check_pages(const struct wrep_entry *e)
{
	fuzz_touch(e->images, (size_t)e->image_count * e->page_size);
	fuzz_touch(e->dropped, (size_t)e->dropped_count * 4);
	for (uint32_t i = 0; i < e->image_count; i++) {
		MUST(wrep_entry_pgno(e, i) > (i ? wrep_entry_pgno(e, i - 1) : 0));
		MUST(e->type == WREP_ENTRY_PAGES || wrep_entry_pgno(e, i) <= e->page_count);
	}
}

/* The encoder writes an accepted entry as it was, apart from the version in its second byte. In an envelope, that is the
 * version of the inner entry. */
static void check_round_trip(const struct rlog_buf *buf, const struct wrep_entry *e)
{
	const struct wrep_precondition *c = &e->precondition;
	const size_t version_at = (c->is_set ? ENVELOPE_BYTES + strlen(c->source_name) : 0) + 1;
	struct rlog_buf *again = wrep_entry_encode(e);

	MUST(again && again->len == buf->len);
	again->data[version_at] = buf->data[version_at];
	MUST(memcmp(again->data, buf->data, buf->len) == 0);
	rlog_buf_unref(again);
}

static bool decodes(const struct rlog_buf *buf)
{
	struct wrep_entry e, member;
	uint32_t members = 0;

	if (wrep_entry_decode(buf, &e))
		return false;
	if (e.type == WREP_ENTRY_GROUP) {
		for (size_t at = 0; wrep_entry_member(buf, &at, &member); members++)
			check_pages(&member);
		MUST(members == e.member_count);
	} else if (e.type == WREP_ENTRY_PAGES || e.type == WREP_ENTRY_COMMIT) {
		check_pages(&e);
	} else {
		check_round_trip(buf, &e);
	}
	return true;
}

static int check_name(void *arg, const struct wrep_history_db *db)
{
	MUST(db->name[0] && strlen(db->name) <= WREP_PATH_MAX);
	return 0;
}

bool fuzz_one(const uint8_t *input, size_t len)
{
	struct wrep_history *history = wrep_history_new();
	bool all_take_effect = true;
	struct rlog_buf *buf;

	MUST(history);
	for (uint64_t index = 1; (buf = fuzz_next_piece(&input, &len)); index++) {
		struct wrep_description d;
		int rc = wrep_describe(buf, &d);

		MUST((rc == 0) == decodes(buf));
		if (rc == 0) {
			rc = wrep_history_add(history, index, 1, &d);
			wrep_description_clear(&d);
		}
		rlog_buf_unref(buf);
		all_take_effect &= rc == WREP_HISTORY_TAKES_EFFECT;
		if (rc == -ENOMEM)
			break;
	}
	wrep_history_databases(history, check_name, NULL);
	wrep_history_free(history);
	return all_take_effect;
}

static void add_buf(struct fuzz_bytes *log, struct rlog_buf *buf)
{
	MUST(buf);
	fuzz_append_piece(log, buf->data, buf->len);
	rlog_buf_unref(buf);
}

/* Gives `e` the zero page `pgno` as its only image. */
static void fill(struct wrep_entry *e, uint32_t pgno)
{
	memset((uint8_t *)e->images, 0, e->page_size);
	wrep_entry_set_pgno(e, 0, pgno);
}

static void add_pages(struct fuzz_bytes *log, struct wrep_entry *e, uint32_t pgno)
{
	struct rlog_buf *buf = wrep_entry_alloc(e);

	MUST(buf);
	fill(e, pgno);
	add_buf(log, buf);
}

static struct wrep_entry commit_of(uint64_t db_id, uint64_t base_version)
{
	return (struct wrep_entry){
		.type = WREP_ENTRY_COMMIT,
		.db_id = db_id,
		.origin = 1,
		.sequence = base_version + 1,
		.commit_mode = WREP_COMMIT_WAL,
		.base_version = base_version,
		.page_size = SAMPLE_PAGE_BYTES,
		.page_count = 2,
		.total_pages = 1,
		.image_count = 1,
	};
}

static void seed_names(struct fuzz_bytes *log)
{
	static const struct wrep_entry entries[] = {
		{.type = WREP_ENTRY_MKDIR, .name = "d", .mode = 0755},
		{.type = WREP_ENTRY_CREATE, .name = "d/a.db", .mode = 0644},
		{.type = WREP_ENTRY_MKDIR, .name = "d/e", .mode = 0755},
		{.type = WREP_ENTRY_CREATE,
		 .name = "l",
		 .plain = true,
		 .link.target = "d",
		 .link.bytes = 1},
		{.type = WREP_ENTRY_SETATTR,
		 .db_id = 2,
		 .setattr.valid = WREP_ATTR_MODE,
		 .mode = 0600},
		{.type = WREP_ENTRY_XATTR,
		 .db_id = 2,
		 .name = "user.a",
		 .xattr.value = (const uint8_t *)"v",
		 .xattr.bytes = 1},
		{.type = WREP_ENTRY_RENAME, .db_id = 2, .name = "d/e/b.db"},
		{.type = WREP_ENTRY_RENAME, .db_id = 3, .name = "f", .keep = true},
		{.type = WREP_ENTRY_RENAME, .db_id = 4, .name = "m", .condition = {true, 0, 0}},
		{.type = WREP_ENTRY_CREATE, .name = "n", .mode = 0644},
		{.type = WREP_ENTRY_RENAME, .db_id = 10, .name = "m", .condition = {true, 4, 0}},
		{.type = WREP_ENTRY_RENAME,
		 .db_id = 10,
		 .name = "f/m",
		 .precondition = {.is_set = true, .source_name = "m", .target_dir = 3}},
		{.type = WREP_ENTRY_RMDIR, .db_id = 1},
		{.type = WREP_ENTRY_UNLINK,
		 .db_id = 2,
		 .precondition = {.is_set = true, .source_dir = 3, .source_name = "b.db"}},
	};

	log->len = 0;
	for (size_t i = 0; i < FUZZ_COUNT(entries); i++)
		add_buf(log, wrep_entry_encode(&entries[i]));
	fuzz_seed(log->data, log->len);
	log->data[log->len - UNLINK_BYTES + 1] = 1; /* the first version, in an envelope */
	fuzz_seed(log->data, log->len);
}

/* Begins a log with the databases 1 and 2. */
static void begin(struct fuzz_bytes *log)
{
	log->len = 0;
	add_buf(log,
		wrep_entry_encode(&(struct wrep_entry){.type = WREP_ENTRY_CREATE, .name = "a"}));
	add_buf(log,
		wrep_entry_encode(&(struct wrep_entry){.type = WREP_ENTRY_CREATE, .name = "b"}));
}

/* A transaction in two entries, and one that is given up after the first. */
static void seed_parts(struct fuzz_bytes *log)
{
	struct wrep_entry pages = commit_of(1, 0), commit = pages;

	begin(log);
	pages.type = WREP_ENTRY_PAGES;
	add_pages(log, &pages, 1);
	commit.part = 1;
	commit.total_pages = 2;
	add_pages(log, &commit, 2);
	pages.sequence++;
	add_pages(log, &pages, 1);
	pages.type = WREP_ENTRY_DISCARD;
	pages.image_count = 0;
	add_buf(log, wrep_entry_encode(&pages));
	fuzz_seed(log->data, log->len);
}

static void seed_group(struct fuzz_bytes *log)
{
	struct wrep_entry members[] = {commit_of(1, 0), commit_of(2, 0)};
	struct rlog_buf *buf = wrep_entry_alloc_group(members, 2);

	begin(log);
	MUST(buf);
	fill(&members[0], 1);
	fill(&members[1], 1);
	add_buf(log, buf);
	fuzz_seed(log->data, log->len);
}

static void seed_regular_file(struct fuzz_bytes *log)
{
	struct wrep_entry commit = commit_of(1, 0);

	begin(log);
	commit.plain = true;
	commit.commit_mode = WREP_COMMIT_PLAIN;
	commit.page_size = WREP_PLAIN_PAGE_BYTES;
	commit.tail = 10;
	add_pages(log, &commit, 1);
	fuzz_seed(log->data, log->len);
}

/* Format level 8: a copy that ends within a page, hard links, an exchange and a long name. */
static void seed_links(struct fuzz_bytes *log)
{
	static struct wrep_entry entries[] = {
		{.type = WREP_ENTRY_CREATE, .name = "c", .link_to = 2},
		{.type = WREP_ENTRY_MKDIR, .name = "d", .mode = 0755},
		{.type = WREP_ENTRY_CREATE,
		 .name = "d/fix-wal",
		 .link_to = 2,
		 .precondition.target_dir = 5},
		{.type = WREP_ENTRY_RENAME,
		 .db_id = 4,
		 .name = "d",
		 .exchanges = true,
		 .condition = {true, 5, 0},
		 .precondition.source_name = "c"},
		{.type = WREP_ENTRY_RENAME,
		 .db_id = 2,
		 .name = "d",
		 .condition = {true, 4, 0},
		 .precondition.source_name = "b"},
		{.type = WREP_ENTRY_CREATE},
	};
	struct wrep_entry copy = commit_of(1, 0);

	begin(log);
	copy.commit_mode = WREP_COMMIT_REPLACE;
	copy.page_count = 1;
	copy.tail = 200;
	copy.checks_directories = true;
	add_pages(log, &copy, 1);
	memset(entries[FUZZ_COUNT(entries) - 1].name, 'n', 255);
	for (size_t i = 0; i < FUZZ_COUNT(entries); i++) {
		entries[i].precondition.is_set = entries[i].precondition.has_long_names = true;
		add_buf(log, wrep_entry_encode(&entries[i]));
		fuzz_seed(log->data, log->len);
	}
}

/* Format level 8: both commits of a join, its first query, and the removal that this admits. */
static void seed_join(struct fuzz_bytes *log)
{
	static const struct wrep_entry entries[] = {
		{.type = WREP_ENTRY_DISCARD, .db_id = 1, .sequence = 2, .is_query = true},
		{.type = WREP_ENTRY_UNLINK, .db_id = 1},
	};
	struct wrep_entry play = commit_of(1, 0), promotion = commit_of(1, 1);

	begin(log);
	play.joins = play.plain = true;
	play.commit_mode = WREP_COMMIT_PLAIN;
	play.page_size = WREP_PLAIN_PAGE_BYTES;
	add_pages(log, &play, 1);
	promotion.joins = promotion.checks_directories = true;
	promotion.commit_mode = WREP_COMMIT_REPLACE;
	add_pages(log, &promotion, 1);
	for (size_t i = 0; i < FUZZ_COUNT(entries); i++)
		add_buf(log, wrep_entry_encode(&entries[i]));
	fuzz_seed(log->data, log->len);
}

/* Format level 9: a file that appears with its content. */
static void seed_content(struct fuzz_bytes *log)
{
	struct wrep_entry commit = commit_of(WREP_CONTENT_ID, 0);
	struct wrep_entry create = {.type = WREP_ENTRY_CREATE, .name = "whole", .mode = 0644};
	struct rlog_buf *content;

	begin(log);
	commit.plain = true;
	commit.commit_mode = WREP_COMMIT_PLAIN;
	commit.page_size = WREP_PLAIN_PAGE_BYTES;
	commit.page_count = 1;
	content = wrep_entry_alloc(&commit);
	MUST(content);
	fill(&commit, 1);
	create.content = (struct wrep_entry_content){content->data, (uint32_t)content->len};
	add_buf(log, wrep_entry_encode(&create));
	rlog_buf_unref(content);
	fuzz_seed(log->data, log->len);
}

void fuzz_seeds(void)
{
	static struct fuzz_bytes log;

	seed_names(&log);
	seed_parts(&log);
	seed_group(&log);
	seed_links(&log);
	seed_regular_file(&log);
	seed_join(&log);
	seed_content(&log);
}

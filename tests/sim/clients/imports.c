/* A database is copied into the mount together with its -wal or its hot -journal, in either order.
 *
 * The database file holds one generation, and the side file turns it into the next one. The side files are built here, from
 * "Database File Format", sections 3 and 4, at https://sqlite.org/fileformat2.html.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "clients/databases.h"

#define IMPORTS_MAX 8
#define SECTOR_BYTES 512
#define WAL_HEADER_BYTES 32
#define FRAME_HEADER_BYTES 24

static struct database imports[IMPORTS_MAX];
static bool is_complete[IMPORTS_MAX];
static struct bytes unfinished[IMPORTS_MAX]; /* the source of a cp that has not succeeded */
static unsigned import_count;

static uint8_t *put32(uint8_t *at, uint32_t value)
{
	for (int shift = 24; shift >= 0; shift -= 8)
		*at++ = (uint8_t)(value >> shift);
	return at;
}

static uint32_t get32(const uint8_t *at)
{
	return (uint32_t)at[0] << 24 | (uint32_t)at[1] << 16 | (uint32_t)at[2] << 8 | at[3];
}

static void wal_sum(uint32_t sum[2], const uint8_t *bytes, size_t len)
{
	for (size_t i = 0; i < len; i += 8) {
		sum[0] += get32(bytes + i) + sum[1];
		sum[1] += get32(bytes + i + 4) + sum[0];
	}
}

/* One transaction that writes all pages of `image`. */
static struct bytes wal_of(struct bytes image, uint32_t page_bytes)
{
	const uint32_t pages = (uint32_t)(image.len / page_bytes);
	const uint32_t salt = (uint32_t)sim_random();
	const uint32_t header[] = {0x377f0683, 3007000, page_bytes, 0, salt, ~salt};
	struct bytes wal = {.len = WAL_HEADER_BYTES + image.len + pages * FRAME_HEADER_BYTES};
	uint8_t *at = wal.data = sim_alloc(wal.len);
	uint32_t sum[2] = {0};

	for (size_t i = 0; i < COUNT_OF(header); i++)
		at = put32(at, header[i]);
	wal_sum(sum, wal.data, sizeof(header));
	at = put32(put32(at, sum[0]), sum[1]);
	for (uint32_t page = 1; page <= pages; page++) {
		const uint8_t *content = image.data + (size_t)(page - 1) * page_bytes;

		put32(put32(at, page), page == pages ? pages : 0);
		wal_sum(sum, at, 8);
		wal_sum(sum, content, page_bytes);
		at = put32(put32(put32(put32(at + 8, salt), ~salt), sum[0]), sum[1]);
		at = mempcpy(at, content, page_bytes);
	}
	return wal;
}

/* A journal whose rollback restores all pages of `image`. */
static struct bytes journal_of(struct bytes image, uint32_t page_bytes)
{
	const uint32_t pages = (uint32_t)(image.len / page_bytes);
	const uint32_t nonce = (uint32_t)sim_random();
	const uint32_t header[] = {0xd9d505f9, 0x20a163d7,   pages,	nonce,
				   pages,      SECTOR_BYTES, page_bytes};
	struct bytes journal = {.len = SECTOR_BYTES + image.len + pages * 8};
	uint8_t *at = journal.data = sim_alloc(journal.len);

	for (size_t i = 0; i < COUNT_OF(header); i++)
		at = put32(at, header[i]);
	at = journal.data + SECTOR_BYTES;
	for (uint32_t page = 1; page <= pages; page++) {
		const uint8_t *content = image.data + (size_t)(page - 1) * page_bytes;
		uint32_t sum = nonce;

		for (int i = (int)page_bytes - 200; i > 0; i -= 200)
			sum += content[i];
		at = put32(mempcpy(put32(at, page), content, page_bytes), sum);
	}
	return journal;
}

/* As cp, or as rsync, which writes ".NAME.XXXXXX" and renames it. */
static int transfer(const char *path, struct bytes content, bool renames)
{
	char temporary[PATH_BYTES + 16];
	int rv;

	if (!renames)
		return copy_file(path, content, NULL);
	snprintf(temporary, sizeof(temporary), ".%s.Ab3xYz", path);
	rv = copy_file(temporary, content, NULL);
	if (!rv)
		rv = sys_rename(temporary, path, 0);
	if (rv)
		sys_unlink(temporary);
	return rv;
}

static int import(struct database *d, bool is_wal)
{
	struct generation *before = generation_begin(&d->timeline, false);
	struct generation *after = generation_begin(&d->timeline, false);
	struct bytes result = database_image(d, after, is_wal);
	struct bytes contents[2] = {database_image(d, before, is_wal),
				    (is_wal ? wal_of : journal_of)(result, d->page_bytes)};
	const bool renames = sim_one_in(2), side_is_first = sim_one_in(2);
	char side[PATH_BYTES + 16];
	const char *paths[2] = {d->timeline.path, side};
	int rv = 0;

	snprintf(side, sizeof(side), "%s%s", d->timeline.path, is_wal ? "-wal" : "-journal");
	before->outcome = after->outcome = OUTCOME_UNKNOWN;
	if ((d - imports) % 2) /* over an earlier copy that nobody has used */
		rv = transfer(paths[0], contents[0], true);
	for (unsigned i = 0; !rv && i < 2; i++) {
		if (!renames && i == side_is_first)
			unfinished[d - imports] = bytes_copy(contents[0].data, contents[0].len);
		rv = transfer(paths[i ^ side_is_first], contents[i ^ side_is_first], renames);
		if (!rv)
			unfinished[d - imports].len = 0;
	}
	if (rv)
		sys_unlink(side);
	else
		generation_end(after, OUTCOME_ACKNOWLEDGED);
	free(result.data);
	free(contents[0].data);
	free(contents[1].data);
	return rv;
}

static void importer_main(void *arg)
{
	const unsigned i = import_count;
	char path[PATH_BYTES];

	if (i == IMPORTS_MAX)
		return;
	snprintf(path, sizeof(path), "import%u.db", import_count++);
	database_init(&imports[i], path);
	imports[i].is_imported = true;
	if (import(&imports[i], sim_one_in(2)))
		return;
	is_complete[i] = true;
	sim_count("databases copied in with a side file");
	process_sleep(sim_below(sim_one_in(2) ? 1 : 3 * SIM_S));
	database_is_current(&imports[i]);
}

/* As on a local disk, a new file keeps what an interrupted cp has written. */
static bool is_start_of_source(const struct database *d)
{
	const struct bytes source = unfinished[d - imports];
	struct bytes found;
	bool is;

	if (!source.len || read_file(d->timeline.path, &found))
		return false;
	is = found.len && found.len < source.len && !memcmp(found.data, source.data, found.len);
	free(found.data);
	return is;
}

/* An import that failed may have left an orphaned side file, beside which the database cannot be opened (docs/reference/sqlite.md). */
static const char *has_no_orphans(void *database)
{
	static const char *const suffixes[] = {"-wal", "-journal"};
	const struct database *d = database;
	char side[PATH_BYTES + 32];

	for (size_t i = 0; i < COUNT_OF(suffixes); i++) {
		snprintf(side, sizeof(side), "%s%s", d->timeline.path, suffixes[i]);
		sys_unlink(side);
		/* A rename that fails may already have put it beside the temporary file. */
		snprintf(side, sizeof(side), ".%s.Ab3xYz%s", d->timeline.path, suffixes[i]);
		sys_unlink(side);
	}
	return is_start_of_source(d) ? NULL : database_is_current(database);
}

/* Only a node that may write can remove a replicated orphan, so those come first. Any node may have a local one. */
static void imports_finish(void)
{
	for (unsigned i = 0; i < import_count; i++) {
		if (!is_complete[i])
			eventually_on_each_writer(has_no_orphans, &imports[i]);
		eventually_on_each_node(is_complete[i] ? database_is_current : has_no_orphans,
					&imports[i]);
	}
}

static void imports_begin(void)
{
	role_start(&(struct program){.name = "importer", .run = importer_main}, SIM_S, 90);
}

const struct workload imports_workload = {"imports", 20, false, imports_begin, imports_finish};

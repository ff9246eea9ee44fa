/* A log that lets go of its front, or begins anew behind a snapshot, on the lossy disk: nothing behind the
 * snapshot is ever lost, and whatever a crash leaves can be opened. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <raft.h>

#include "../rig/log_rig.h"
#include "../rig/soak.h"
#include "log/log.h"
#include "log/segment.h"

enum { LEN = 700 };
#define SEEDS ROUNDS(12, 40)

/* ---- helpers ------------------------------------------------------------------------------ */

/* The payload of an entry follows from its index and term. */
static void fill(uint8_t *bytes, uint64_t index, uint64_t term)
{
	for (size_t i = 0; i < LEN; i++)
		bytes[i] = (uint8_t)((index * 2654435761u + term * 97 + i * 40503u) >> 7);
}

static void append(struct rlog_log *l, uint64_t term)
{
	struct rlog_record r = {
		.index = rlog_log_last(l) + 1,
		.term = term,
		.type = RAFT_COMMAND,
		.buf = rlog_buf_new(LEN),
	};

	assert_non_null(r.buf);
	fill(r.buf->data, r.index, term);
	assert_int_equal(rlog_log_append(l, &r, 1), 0);
	rlog_buf_unref(r.buf);
}

static void append_many(struct memdisk *m, struct rlog_log *l, uint64_t term, unsigned count)
{
	for (unsigned i = 0; i < count; i++)
		append(l, term);
	assert_int_equal(try_write_all(m, l), 0);
}

static void assert_entry(struct rlog_log *l, uint64_t index, uint64_t term)
{
	uint8_t expected[LEN];
	struct rlog_record r;

	fill(expected, index, term);
	assert_int_equal(rlog_log_read(l, index, &r), 0);
	assert_int_equal(r.index, index);
	assert_int_equal(r.term, term);
	assert_int_equal(r.buf->len, LEN);
	assert_memory_equal(r.buf->data, expected, LEN);
	rlog_buf_unref(r.buf);
}

/* [first, last] of the log is of `term`. */
static void assert_entries(struct rlog_log *l, uint64_t first, uint64_t last, uint64_t term)
{
	for (uint64_t i = first; i <= last; i++)
		assert_entry(l, i, term);
}

static int try_open(struct memdisk *m, struct rlog_log **l, char errmsg[RLOG_ERRMSG_SIZE])
{
	errmsg[0] = 0;
	return rlog_log_open(l, memdisk_disk(m), &options, errmsg);
}

/* A disk with `count` durable entries of term 1 in segments of 16. */
static struct memdisk *disk_with(uint64_t seed, unsigned count)
{
	struct memdisk *m = memdisk_new(seed);
	char errmsg[RLOG_ERRMSG_SIZE];
	struct rlog_log *l;

	assert_int_equal(rlog_log_create(memdisk_disk(m), &options, NULL, errmsg), 0);
	l = open_log(m);
	assert_int_equal(rlog_log_set_meta(l, 9, 0), 0);
	append_many(m, l, 1, count);
	rlog_log_close(l);
	return m;
}

static uint64_t snapshot_index(struct rlog_log *l)
{
	return rlog_log_snapshot(l) != NULL ? rlog_log_snapshot(l)->index : 0;
}

static bool has_segment(struct memdisk *m, uint64_t seq)
{
	char name[RLOG_SEGMENT_NAME_SIZE];

	rlog_segment_name(name, seq);
	return memdisk_file_size(m, name) >= 0;
}

static void hold_segment(struct memdisk *m, uint64_t seq)
{
	char name[RLOG_SEGMENT_NAME_SIZE];

	rlog_segment_name(name, seq);
	memdisk_hold(m, name);
}

/* ---- letting go of the front -------------------------------------------------------------- */

static void compaction_keeps_what_is_behind_the_snapshot(void **state)
{
	(void)state;
	for (uint64_t index = 1; index <= 100; index++) {
		struct memdisk *m = disk_with(index, 100);
		struct rlog_log *l = open_log(m);
		uint64_t first = (index / 16) * 16 + 1; /* that of the segment it needs */
		struct rlog_record r;

		if (first > 97)
			first = 97;
		assert_int_equal(take_snapshot(m, l, index, 1), 0);
		assert_int_equal(rlog_log_first(l), 1);
		rlog_log_compact(l, 0);
		for (int pass = 0; pass < 3; pass++) {
			assert_int_equal(snapshot_index(l), index);
			assert_int_equal(rlog_log_first(l), first);
			assert_int_equal(rlog_log_last(l), 100 + (unsigned)pass);
			assert_int_equal(rlog_log_read(l, first - 1, &r), -ENOENT);
			assert_entries(l, first, rlog_log_last(l), 1);
			assert_int_equal(rlog_log_bytes(l) / SMALL_SEGMENT, 7 - (first - 1) / 16);
			assert_int_equal(rlog_log_bytes_since(l),
					 (rlog_log_last(l) - index) * rlog_record_bytes(LEN));
			append_many(m, l, 1, 1);
			memdisk_disk(m)->sync_dir(memdisk_disk(m)); /* else some come back */
			l = crash(m, l);
		}
		rlog_log_close(l);
		memdisk_free(m);
	}
}

static void compaction_keeps_as_many_bytes_as_it_is_told(void **state)
{
	struct memdisk *m = disk_with(1, 100); /* 7 segments */
	struct rlog_log *l = open_log(m);

	(void)state;
	rlog_log_compact(l, 0); /* no snapshot */
	assert_int_equal(rlog_log_first(l), 1);
	assert_int_equal(take_snapshot(m, l, 70, 1), 0);
	rlog_log_compact(l, 7 * SMALL_SEGMENT);
	assert_int_equal(rlog_log_first(l), 1);
	rlog_log_compact(l, 6 * SMALL_SEGMENT);
	assert_int_equal(rlog_log_first(l), 17);
	rlog_log_compact(l, 5 * SMALL_SEGMENT + 1);
	assert_int_equal(rlog_log_first(l), 17);
	rlog_log_compact(l, 3 * SMALL_SEGMENT - 1);
	assert_int_equal(rlog_log_first(l), 65);
	l = crash(m, l);
	rlog_log_compact(l, 0);
	assert_int_equal(rlog_log_first(l), 65);
	assert_entries(l, 65, 100, 1);
	rlog_log_close(l);
	memdisk_free(m);
}

static void compaction_and_snapshot_cut_short_at_each_call_open_again(void **state)
{
	unsigned old_count = 0, new_count = 0, off = 1;

	(void)state;
	for (unsigned call = 1; off > 0; call++) {
		off = 0;
		for (uint64_t seed = 1; seed <= SEEDS; seed++) {
			struct memdisk *m = disk_with(seed, 100);
			struct rlog_log *l = open_log(m);

			assert_int_equal(take_snapshot(m, l, 20, 1), 0);
			rlog_log_compact(l, 0);
			memdisk_power_fail_at(m, call);
			if (take_snapshot(m, l, 90, 1) == 0)
				rlog_log_compact(l, 0);
			off += memdisk_is_off(m);
			l = crash(m, l);
			assert_true(snapshot_index(l) == 20 || snapshot_index(l) == 90);
			old_count += snapshot_index(l) == 20;
			new_count += snapshot_index(l) == 90;
			assert_true(rlog_log_first(l) <= snapshot_index(l) + 1);
			assert_true(rlog_log_first(l) <= 17 || snapshot_index(l) == 90);
			assert_int_equal(rlog_log_last(l), 100);
			assert_entries(l, rlog_log_first(l), 100, 1);
			append_many(m, l, 2, 20);
			assert_int_equal(take_snapshot(m, l, 110, 2), 0);
			rlog_log_compact(l, 0);
			l = crash(m, l);
			assert_int_equal(rlog_log_last(l), 120);
			assert_entries(l, rlog_log_first(l), 100, 1);
			assert_entries(l, 101, 120, 2);
			rlog_log_close(l);
			memdisk_free(m);
		}
	}
	assert_true(old_count > 0 && new_count > 0);
}

static void segment_left_in_front_is_part_of_the_log_again(void **state)
{
	struct memdisk *m = disk_with(1, 100);
	struct rlog_log *l = open_log(m);
	char name[RLOG_SEGMENT_NAME_SIZE];

	(void)state;
	rlog_segment_name(name, 2);
	memdisk_file_copy(m, name, "aside");
	assert_int_equal(take_snapshot(m, l, 40, 1), 0);
	rlog_log_compact(l, 0);
	assert_int_equal(rlog_log_first(l), 33);
	rlog_log_close(l);
	memdisk_file_copy(m, "aside", name);
	l = open_log(m);
	assert_int_equal(rlog_log_first(l), 17);
	assert_entries(l, 17, 100, 1);
	rlog_log_compact(l, 0);
	assert_int_equal(rlog_log_first(l), 33);
	assert_false(has_segment(m, 2));
	rlog_log_close(l);
	memdisk_free(m);
}

static void snapshot_without_its_log_is_damage(void **state)
{
	struct memdisk *m = disk_with(1, 100);
	struct rlog_log *l = open_log(m);
	char errmsg[RLOG_ERRMSG_SIZE], name[RLOG_SEGMENT_NAME_SIZE];

	(void)state;
	assert_int_equal(take_snapshot(m, l, 40, 1), 0);
	rlog_log_compact(l, 0);
	rlog_log_close(l);
	/* The segment that holds entry 41. */
	rlog_segment_name(name, 3);
	memdisk_file_remove(m, name);
	assert_int_equal(try_open(m, &l, errmsg), -EBADMSG);
	assert_non_null(strstr(errmsg, "file=snapshot "));
	assert_non_null(strstr(errmsg, "begins at 49, the snapshot ends at 40"));
	assert_non_null(strstr(errmsg, "join again"));
	memdisk_free(m);
}

static void segments_without_their_snapshot_are_damage(void **state)
{
	struct memdisk *m = disk_with(1, 100);
	struct rlog_log *l = open_log(m);
	char errmsg[RLOG_ERRMSG_SIZE];

	(void)state;
	assert_int_equal(take_snapshot(m, l, 40, 1), 0);
	rlog_log_compact(l, 0);
	rlog_log_close(l);
	memdisk_file_remove(m, RLOG_SNAPSHOT_NAME);
	assert_int_equal(try_open(m, &l, errmsg), -EBADMSG);
	assert_non_null(strstr(errmsg, "the segment is missing"));
	memdisk_free(m);
}

/* ---- truncations that reach in front of what is left -------------------------------------- */

static void truncation_below_the_first_segment_left_begins_the_log(void **state)
{
	struct memdisk *m = disk_with(1, 40); /* 16, 16, 8 */
	struct rlog_log *l = open_log(m);

	(void)state;
	/* From 8 on everything is replaced; the record of that lies in the third segment. */
	assert_int_equal(rlog_log_truncate(l, 8), 0);
	append_many(m, l, 2, 20);
	assert_int_equal(take_snapshot(m, l, 7, 1), 0);
	rlog_log_compact(l, 0);
	assert_false(has_segment(m, 2));
	for (int pass = 0; pass < 3; pass++) {
		assert_int_equal(rlog_log_first(l), 8);
		assert_int_equal(rlog_log_last(l), 27);
		assert_entries(l, 8, 27, 2);
		assert_int_equal(rlog_log_bytes_since(l), 20 * rlog_record_bytes(LEN));
		l = crash(m, l);
	}
	/* And again, in the same segments. */
	assert_int_equal(rlog_log_truncate(l, 8), 0);
	append_many(m, l, 3, 40);
	l = crash(m, l);
	assert_int_equal(rlog_log_first(l), 8);
	assert_entries(l, 8, 47, 3);
	assert_int_equal(take_snapshot(m, l, 47, 3), 0);
	rlog_log_compact(l, 0);
	l = crash(m, l);
	assert_int_equal(rlog_log_last(l), 47);
	append_many(m, l, 3, 1);
	assert_entry(l, 48, 3);
	rlog_log_close(l);
	memdisk_free(m);
}

static bool keep_none(void *arg, size_t sector)
{
	(void)arg, (void)sector;
	return false;
}

/* The log on disk still ends in 40 entries of term 1 when power fails, since the truncation that replaces
 * them from 8 on was staged only. */
/* No node writes this record, and its checksum is valid. */
static void truncation_to_index_0_is_damage(void **state)
{
	static _Alignas(RLOG_BLOCK) uint8_t block[RLOG_BLOCK];
	const struct iovec iov = {block, RLOG_BLOCK};
	struct memdisk *m = disk_with(1, 1);
	struct rlog_disk *d = memdisk_disk(m);
	struct rlog_log *l = open_log(m);
	struct rlog_record_header entry, truncation;
	struct rlog_segment_header h;
	char name[RLOG_SEGMENT_NAME_SIZE], errmsg[RLOG_ERRMSG_SIZE];
	int handle;

	(void)state;
	assert_int_equal(take_snapshot(m, l, 1, 1), 0);
	rlog_log_close(l);
	rlog_segment_name(name, 1);
	handle = d->open(d, name, false);
	assert_int_equal(d->pread(d, handle, block, RLOG_BLOCK, 0), RLOG_BLOCK);
	assert_int_equal(rlog_segment_header_decode(block, &h), 0);
	assert_int_equal(d->pread(d, handle, block, RLOG_BLOCK, RLOG_BLOCK), RLOG_BLOCK);
	assert_true(rlog_record_decode(block, RLOG_BLOCK, h.epoch, &entry));
	truncation = (struct rlog_record_header){.type = RLOG_RECORD_TRUNCATE,
						 .last = true,
						 .epoch = h.epoch,
						 .batch = entry.batch + 1,
						 .chain = entry.checksum};
	rlog_record_encode(block + rlog_record_bytes(LEN), &truncation, NULL);
	assert_int_equal(d->pwritev(d, handle, &iov, 1, RLOG_BLOCK), RLOG_BLOCK);
	assert_int_equal(d->close(d, handle), 0);
	assert_int_equal(try_open(m, &l, errmsg), -EBADMSG);
	assert_non_null(strstr(errmsg, "truncation outside the log"));
	memdisk_free(m);
}

static void compaction_before_a_truncation_is_durable_waits(void **state)
{
	(void)state;
	for (unsigned in_flight = 0; in_flight < 2; in_flight++) {
		struct memdisk *m = disk_with(1, 40);
		struct rlog_log *l = open_log(m);
		struct rlog_log_write w;

		assert_int_equal(rlog_log_truncate(l, 8), 0);
		append(l, 2);
		if (in_flight) {
			assert_int_equal(rlog_log_write_begin(l, &w), 1);
			memdisk_write_start(m, &w);
		}
		assert_int_equal(take_snapshot(m, l, 7, 1), 0);
		rlog_log_compact(l, 0);
		memdisk_disk(m)->sync_dir(memdisk_disk(m));
		memdisk_crash_keeping(m, keep_none, NULL);
		rlog_log_close(l);
		l = open_log(m);
		assert_int_equal(rlog_log_last(l), 40);
		assert_entries(l, 8, 40, 1);
		/* And once it is durable, the segments go. */
		assert_int_equal(rlog_log_truncate(l, 8), 0);
		append_many(m, l, 2, 1);
		rlog_log_compact(l, 0);
		assert_int_equal(rlog_log_first(l), 8);
		l = crash(m, l);
		assert_int_equal(rlog_log_last(l), 8);
		assert_entry(l, 8, 2);
		rlog_log_close(l);
		memdisk_free(m);
	}
}

/* ---- beginning anew ----------------------------------------------------------------------- */

static void replaced_log_begins_behind_the_snapshot(void **state)
{
	(void)state;
	for (unsigned had = 0; had <= 100; had += 20) {
		struct memdisk *m = disk_with(had + 1, had);
		struct rlog_log *l = open_log(m);
		struct rlog_record r;

		assert_int_equal(take_snapshot(m, l, 150, 2), 0);
		assert_int_equal(rlog_log_replace(l), 0);
		for (int pass = 0; pass < 2; pass++) {
			assert_int_equal(rlog_log_first(l), 151);
			assert_int_equal(rlog_log_last(l), 150);
			assert_int_equal(rlog_log_durable(l), 150);
			assert_int_equal(rlog_log_read(l, 150, &r), -ENOENT);
			assert_int_equal(rlog_log_bytes(l), SMALL_SEGMENT);
			assert_int_equal(rlog_log_bytes_since(l), 0);
			l = crash(m, l);
		}
		append_many(m, l, 3, 60);
		l = crash(m, l);
		assert_int_equal(rlog_log_first(l), 151);
		assert_int_equal(rlog_log_last(l), 210);
		assert_entries(l, 151, 210, 3);
		assert_int_equal(take_snapshot(m, l, 200, 3), 0);
		rlog_log_compact(l, 0);
		assert_int_equal(rlog_log_first(l), 199);
		l = crash(m, l);
		assert_entries(l, 199, 210, 3);
		rlog_log_close(l);
		memdisk_free(m);
	}
}

/* The snapshot is stored, the log is not replaced yet: power fails, and opening goes on with it. */
static void snapshot_that_the_log_does_not_reach_or_contradicts_replaces_it(void **state)
{
	static const struct {
		uint64_t index, term;
		bool replaces;
	} cases[] = {{150, 1, true}, {101, 1, true}, {100, 1, false}, {100, 2, true},
		     {40, 2, true},  {40, 1, false}, {1, 3, true}};

	(void)state;
	for (size_t i = 0; i < sizeof(cases) / sizeof(*cases); i++) {
		struct memdisk *m = disk_with(i + 1, 100);
		struct rlog_log *l = open_log(m);

		assert_int_equal(take_snapshot(m, l, cases[i].index, cases[i].term), 0);
		for (int pass = 0; pass < 2; pass++) {
			l = crash(m, l);
			assert_int_equal(snapshot_index(l), cases[i].index);
			assert_int_equal(rlog_log_first(l),
					 cases[i].replaces ? cases[i].index + 1 : 1);
			assert_int_equal(rlog_log_last(l),
					 cases[i].replaces ? cases[i].index : 100);
		}
		append_many(m, l, 4, 3);
		l = crash(m, l);
		assert_entries(l, rlog_log_last(l) - 2, rlog_log_last(l), 4);
		rlog_log_close(l);
		memdisk_free(m);
	}
}

/* What is staged, also a truncation, goes with the rest. */
static void replaced_log_forgets_what_is_staged(void **state)
{
	struct memdisk *m = disk_with(1, 100);
	struct rlog_log *l = open_log(m);

	(void)state;
	assert_int_equal(rlog_log_truncate(l, 50), 0);
	append(l, 2);
	append(l, 2);
	assert_int_equal(take_snapshot(m, l, 150, 2), 0);
	assert_int_equal(rlog_log_replace(l), 0);
	assert_int_equal(try_write_all(m, l), 0);
	append_many(m, l, 3, 2);
	assert_entries(l, 151, 152, 3);
	l = crash(m, l);
	assert_int_equal(rlog_log_first(l), 151);
	assert_int_equal(rlog_log_last(l), 152);
	assert_entries(l, 151, 152, 3);
	rlog_log_close(l);
	memdisk_free(m);
}

static void replacing_cut_short_at_each_call_opens_as_the_old_or_the_new(void **state)
{
	unsigned old_count = 0, new_count = 0, off = 1;

	(void)state;
	for (unsigned call = 1; off > 0; call++) {
		off = 0;
		for (uint64_t seed = 1; seed <= SEEDS; seed++) {
			struct memdisk *m = disk_with(seed, 100);
			struct rlog_log *l = open_log(m);
			bool is_new;

			assert_int_equal(take_snapshot(m, l, 20, 1), 0);
			rlog_log_compact(l, 0);
			memdisk_power_fail_at(m, call);
			if (take_snapshot(m, l, 150, 2) == 0)
				rlog_log_replace(l);
			off += memdisk_is_off(m);
			/* Power fails while it is opened again, too. */
			if (seed % 3 == 0) {
				char errmsg[RLOG_ERRMSG_SIZE];

				memdisk_crash(m);
				rlog_log_close(l);
				memdisk_power_fail_at(m, 1 + (unsigned)(seed / 3));
				if (try_open(m, &l, errmsg) != 0) {
					memdisk_crash(m);
					l = open_log(m);
				}
			}
			l = crash(m, l);
			is_new = snapshot_index(l) == 150;
			assert_true(is_new || snapshot_index(l) == 20);
			old_count += !is_new;
			new_count += is_new;
			assert_true(rlog_log_first(l) == 151 ||
				    (!is_new && rlog_log_first(l) <= 17));
			assert_int_equal(rlog_log_last(l), is_new ? 150 : 100);
			append_many(m, l, 3, 20);
			l = crash(m, l);
			if (!is_new)
				assert_entries(l, 17, 100, 1);
			assert_entries(l, is_new ? 151 : 101, is_new ? 170 : 120, 3);
			assert_int_equal(rlog_log_last(l), is_new ? 170 : 120);
			rlog_log_close(l);
			memdisk_free(m);
		}
	}
	assert_true(old_count > 0 && new_count > 0);
}

static void error_at_each_call_of_replacing_is_told_and_opening_goes_on(void **state)
{
	static const int errors[] = {-EIO, -ENOSPC};

	(void)state;
	/* Making a segment: create, zeros, header, rename, directory. */
	for (unsigned call = 1; call <= 5; call++) {
		for (unsigned i = 0; i < 2; i++) {
			struct memdisk *m = disk_with(call, 100);
			struct rlog_log *l = open_log(m);
			int rv;

			assert_int_equal(take_snapshot(m, l, 150, 2), 0);
			memdisk_fail_at(m, call, errors[i]);
			rv = rlog_log_replace(l);
			assert_true(rv == -EIO || rv == -ENOSPC);
			if (rv == -ENOSPC) {
				assert_int_equal(rlog_log_last(l), 150);
				assert_true(rlog_log_is_stalled(l));
				assert_int_equal(rlog_log_flush(l), 0);
				assert_false(rlog_log_is_stalled(l));
			} else {
				assert_int_equal(rlog_log_replace(l), -EIO);
			}
			l = crash(m, l);
			assert_int_equal(rlog_log_first(l), 151);
			append_many(m, l, 3, 20);
			l = crash(m, l);
			assert_entries(l, 151, 170, 3);
			rlog_log_close(l);
			memdisk_free(m);
		}
	}
}

/* A crash has come between storing a snapshot of a later term and replacing the log. */
static void opening_on_a_full_disk_postpones_the_replacement(void **state)
{
	unsigned stalled_count = 0;

	(void)state;
	for (unsigned call = 1; call <= 40; call++) {
		struct memdisk *m = disk_with(call, 100);
		struct rlog_log *l = open_log(m);
		char errmsg[RLOG_ERRMSG_SIZE];
		uint64_t term, vote;

		assert_int_equal(take_snapshot(m, l, 150, 10), 0);
		memdisk_crash(m);
		rlog_log_close(l);
		memdisk_fail_at(m, call, -ENOSPC);
		if (try_open(m, &l, errmsg) == 0) {
			stalled_count += rlog_log_is_stalled(l);
			memdisk_fail_at(m, 0, 0);
			append_many(m, l, 10, 20);
			l = crash(m, l);
			assert_entries(l, 151, 170, 10);
			rlog_log_meta(l, &term, &vote);
			assert_int_equal(term, 10);
			rlog_log_close(l);
		}
		assert_null(strstr(errmsg, "snapshot's term: No space"));
		assert_null(strstr(errmsg, "replace the raft log: No space"));
		memdisk_free(m);
	}
	assert_true(stalled_count > 1);
}

static void segments_left_in_front_of_a_replaced_log_are_removed(void **state)
{
	(void)state;
	for (uint64_t left = 1; left <= 7; left++) {
		struct memdisk *m = disk_with(left, 100); /* segments 1 to 7 */
		struct rlog_log *l = open_log(m);
		char name[RLOG_SEGMENT_NAME_SIZE], aside[32];

		for (uint64_t seq = left; seq <= 7; seq++) {
			rlog_segment_name(name, seq);
			snprintf(aside, sizeof(aside), "aside-%u", (unsigned)seq);
			memdisk_file_copy(m, name, aside);
		}
		assert_int_equal(take_snapshot(m, l, 150, 2), 0);
		assert_int_equal(rlog_log_replace(l), 0);
		append_many(m, l, 3, 5);
		rlog_log_close(l);
		for (uint64_t seq = left; seq <= 7; seq++) {
			rlog_segment_name(name, seq);
			snprintf(aside, sizeof(aside), "aside-%u", (unsigned)seq);
			memdisk_file_copy(m, aside, name);
		}
		l = open_log(m);
		assert_int_equal(rlog_log_first(l), 151);
		assert_entries(l, 151, 155, 3);
		assert_int_equal(rlog_log_bytes(l), SMALL_SEGMENT);
		for (uint64_t seq = left; seq <= 7; seq++)
			assert_false(has_segment(m, seq));
		rlog_log_close(l);
		memdisk_free(m);
	}
}

static void segment_that_cannot_be_removed_stays_and_so_do_those_behind_it(void **state)
{
	(void)state;
	for (unsigned held = 1; held <= 5; held++) {
		struct memdisk *m = disk_with(held, 100);
		struct rlog_log *l = open_log(m);

		last_warning[0] = 0;
		assert_int_equal(take_snapshot(m, l, 90, 1), 0);
		hold_segment(m, held);
		rlog_log_compact(l, 0);
		assert_non_null(strstr(last_warning, "file=segment-"));
		assert_int_equal(rlog_log_first(l), 81);
		l = crash(m, l);
		assert_true(rlog_log_first(l) <= 16 * (held - 1) + 1);
		assert_entries(l, rlog_log_first(l), 100, 1);
		memdisk_hold(m, NULL);
		rlog_log_compact(l, 0);
		assert_int_equal(rlog_log_first(l), 81);
		assert_int_equal(rlog_log_bytes(l), 2 * SMALL_SEGMENT);

		/* In front of a log that begins anew, too: the next opening removes them. */
		assert_int_equal(take_snapshot(m, l, 150, 2), 0);
		hold_segment(m, 6);
		assert_int_equal(rlog_log_replace(l), 0);
		assert_true(has_segment(m, 6) && has_segment(m, 7) && has_segment(m, 8));
		append_many(m, l, 3, 40);
		rlog_log_close(l);
		l = open_log(m);
		assert_int_equal(rlog_log_first(l), 151);
		assert_entries(l, 151, 190, 3);
		assert_true(has_segment(m, 6));
		memdisk_hold(m, NULL);
		assert_int_equal(take_snapshot(m, l, 190, 3), 0);
		rlog_log_compact(l, 0);
		assert_int_equal(rlog_log_bytes(l), SMALL_SEGMENT);
		assert_false(has_segment(m, 6) || has_segment(m, 7) || has_segment(m, 8));
		rlog_log_close(l);
		memdisk_free(m);
	}
}

/* ---- files used again ---------------------------------------------------------------------- */

/* A log that has let go of its segments 1 to 6, whose last one, 7, is full. */
static struct memdisk *disk_with_used_files(uint64_t seed, struct rlog_log **l)
{
	struct memdisk *m = disk_with(seed, 112);

	*l = open_log(m);
	assert_int_equal(take_snapshot(m, *l, 112, 1), 0);
	rlog_log_compact(*l, 0);
	assert_int_equal(rlog_log_first(*l), 97);
	return m;
}

static void surplus_segments_are_left_to_the_maker_of_spares(void **state)
{
	static const char *const names[] = {"spare-old-00000000.tmp", "spare-old-00000001.tmp"};
	struct memdisk *m = disk_with(1, 112);
	struct rlog_log *l = open_log(m);
	struct rlog_log_spare job;

	assert_true(rlog_log_spare_begin(l, &job));
	rlog_log_spare_end(l, rlog_log_spare_make(memdisk_disk(m), &job));
	assert_int_equal(take_snapshot(m, l, 112, 1), 0);
	rlog_log_compact(l, 0); /* six segments, of which four are used again */
	assert_false(has_segment(m, 6));
	assert_true(memdisk_file_size(m, names[0]) > 0);
	assert_true(rlog_log_spare_begin(l, &job));
	append_many(m, l, 1, 20); /* the log goes on meanwhile */
	rlog_log_spare_end(l, rlog_log_spare_make(memdisk_disk(m), &job));
	assert_int_equal(memdisk_file_size(m, names[0]), -1);
	assert_true(rlog_log_spare_begin(l, &job));
	assert_false(job.is_surplus); /* the next spare comes first */
	rlog_log_spare_end(l, rlog_log_spare_make(memdisk_disk(m), &job));
	assert_true(memdisk_file_size(m, names[1]) > 0);
	l = crash(m, l);
	assert_int_equal(memdisk_file_size(m, names[1]), -1);
	assert_entries(l, 97, 132, 1);
	rlog_log_close(l);
	memdisk_free(m);
}

static void file_of_a_segment_is_used_again_as_it_is(void **state)
{
	struct rlog_log *l;
	struct memdisk *m = disk_with_used_files(1, &l);
	char name[RLOG_SEGMENT_NAME_SIZE];
	unsigned before = memdisk_changes(m);
	size_t last = RLOG_BLOCK + 15 * rlog_record_bytes(LEN) + RLOG_RECORD_HEADER;

	(void)state;
	for (uint64_t seq = 8; seq <= 11; seq++) {
		append_many(m, l, 1, 1);
		/* The directory for the former name, the header, the name, the directory, the note; and the entry. */
		assert_int_equal(memdisk_changes(m) - before, 6);
		rlog_segment_name(name, seq);
		/* In an entry that lay there before. */
		assert_int_not_equal(memdisk_file_byte(m, name, last + 100), 0);
		append_many(m, l, 1, 15);
		before = memdisk_changes(m);
	}
	append_many(m, l, 1, 1); /* into a new one */
	rlog_segment_name(name, 12);
	assert_int_equal(memdisk_file_byte(m, name, last + 100), 0);
	l = crash(m, l);
	assert_entries(l, 97, 177, 1);
	rlog_log_close(l);
	memdisk_free(m);
}

/* Power fails at each call while files become segments again: what was durable is there, and nothing older. */
static void crash_while_a_file_is_used_again_loses_nothing(void **state)
{
	(void)state;
	for (unsigned call = 1; call <= 24; call++) {
		for (uint64_t seed = 1; seed <= SEEDS; seed++) {
			struct memdisk *m = disk_with(seed, 100);
			struct rlog_log *l = open_log(m);
			uint64_t durable = 100;

			memdisk_power_fail_at(m, call);
			if (take_snapshot(m, l, 100, 1) == 0) {
				rlog_log_compact(l, 0);
				while (!memdisk_is_off(m)) {
					append(l, 1);
					append(l, 1);
					if (try_write_all(m, l) == 0)
						durable = rlog_log_last(l);
				}
			}
			l = crash(m, l);
			assert_true(rlog_log_last(l) >= durable && rlog_log_last(l) <= durable + 2);
			assert_entries(l, rlog_log_first(l), rlog_log_last(l), 1);
			append_many(m, l, 2, 40);
			durable = rlog_log_last(l);
			l = crash(m, l);
			assert_int_equal(rlog_log_last(l), durable);
			assert_entries(l, durable - 39, durable, 2);
			rlog_log_close(l);
			memdisk_free(m);
		}
	}
}

static bool in_mask(void *arg, size_t sector)
{
	return *(uint64_t *)arg >> sector & 1;
}

/* The last write, of three entries over two blocks, is torn in every way, above older entries of the same size. */
static void torn_write_in_a_used_file_is_whole_or_gone(void **state)
{
	(void)state;
	for (uint64_t mask = 0; mask < 256; mask++) {
		uint64_t sectors = mask << 6, last;
		struct rlog_log_write w;
		struct rlog_log *l;
		struct memdisk *m = disk_with_used_files(mask, &l);

		append_many(m, l, 1, 5);
		for (int i = 0; i < 3; i++)
			append(l, 1);
		assert_int_equal(rlog_log_write_begin(l, &w), 1);
		memdisk_write_start(m, &w);
		memdisk_crash_keeping(m, in_mask, &sectors);
		rlog_log_close(l);
		l = open_log(m);
		last = rlog_log_last(l);
		/* They lie in sectors 7 to 11. */
		assert_int_equal(last, (mask & 0x3e) == 0x3e ? 120 : 117);
		assert_entries(l, 97, last, 1);
		append_many(m, l, 2, 30);
		l = crash(m, l);
		assert_int_equal(rlog_log_last(l), last + 30);
		assert_entries(l, last + 1, last + 30, 2);
		rlog_log_close(l);
		memdisk_free(m);
	}
}

static void orderly_end_in_a_used_file_is_no_torn_write(void **state)
{
	struct rlog_log *l;
	struct memdisk *m = disk_with_used_files(1, &l);

	(void)state;
	append_many(m, l, 1, 3);
	rlog_log_close(l);
	last_warning[0] = 0;
	l = open_log(m);
	assert_string_equal(last_warning, "");
	assert_int_equal(rlog_log_last(l), 115);
	rlog_log_close(l);
	memdisk_free(m);
}

/* ---- lost files ---- */

/* Checks the files and leaves a lost tail, as the loop does. Returns whether anything is lost. */
static bool check_files(struct memdisk *m, struct rlog_log *l)
{
	struct rlog_log_check check;
	struct rlog_log_next next;

	assert_int_equal(rlog_log_check_begin(l, &check), 0);
	rlog_log_check_make(memdisk_disk(m), &check);
	rlog_log_check_end(l, &check);
	if (rlog_log_segment_begin(l, &next)) {
		rlog_log_segment_make(memdisk_disk(m), &next);
		rlog_log_segment_end(l, &next);
	}
	return check.has_loss;
}

static void repair_cut_short_at_each_call_forgets_no_entry_and_no_vote(void **state)
{
	static const char *const names[] = {SEGMENT_1, SEGMENT_2, SEGMENT_3, "meta"};
	char errmsg[RLOG_ERRMSG_SIZE];

	for (unsigned round = 0; round < 8; round++) {
		for (unsigned call = 1, is_cut = true; is_cut; call++) {
			struct memdisk *m = disk_with(call, 10);
			struct rlog_log *l = open_log(m);
			uint64_t term, vote;

			assert_int_equal(rlog_log_set_meta(l, 10, 5), 0);
			append_many(m, l, 1, 30);
			assert_false(check_files(m, l));
			if (round % 2)
				memdisk_file_cut(m, names[round / 2], 0);
			else
				memdisk_file_remove(m, names[round / 2]);
			memdisk_power_fail_at(m, call);
			assert_true(check_files(m, l));
			if (rlog_log_wants_snapshot(l) && take_snapshot(m, l, 40, 1) == 0)
				rlog_log_compact(l, UINT64_MAX);
			assert_true(!check_files(m, l) || memdisk_is_off(m));
			is_cut = memdisk_is_off(m);
			memdisk_crash(m);
			rlog_log_close(l);
			if (try_open(m, &l, errmsg) == 0) {
				rlog_log_meta(l, &term, &vote);
				assert_true(term == 10 && vote == 5 && rlog_log_last(l) == 40);
				assert_entries(l, snapshot_index(l) + 1, 40, 1);
				rlog_log_close(l);
			} else {
				assert_true(is_cut);
			}
			memdisk_free(m);
		}
	}
}

static void lost_segment_stays_until_a_snapshot_covers_it(void **state)
{
	struct memdisk *m = disk_with(1, 20);
	struct rlog_log *l = open_log(m);

	memdisk_file_cut(m, SEGMENT_2, 0);
	append_many(m, l, 1, 20); /* which gives the file its size back */
	for (uint64_t index = 25; index <= 35; index += 10) {
		assert_true(check_files(m, l));
		assert_int_equal(take_snapshot(m, l, index, 1), 0);
		rlog_log_compact(l, UINT64_MAX);
		assert_in_range(rlog_log_first(l), 26, index + 1);
	}
	assert_false(check_files(m, l));
	l = crash(m, l);
	assert_entries(l, 36, 40, 1);
	rlog_log_close(l);
	memdisk_free(m);
}

/* Gives the name to a copy of its file, as rsync does. */
static void replace_by_copy(struct memdisk *m, const char *name)
{
	struct rlog_disk *d = memdisk_disk(m);

	assert_int_equal(d->rename(d, name, "aside"), 0);
	memdisk_file_copy(m, "aside", name);
}

static void file_replaced_by_its_copy_costs_no_later_entry_or_vote(void **state)
{
	static const struct {
		const char *name;
		unsigned before, after; /* entries around the replacement */
	} cases[] = {{"meta", 0, 0}, {SEGMENT_2, 0, 0}, {SEGMENT_2, 0, 20}, {SEGMENT_3, 20, 0}};

	for (size_t i = 0; i < sizeof(cases) / sizeof(*cases); i++) {
		const uint64_t last = 20 + cases[i].before + cases[i].after;
		struct memdisk *m = disk_with(1, 20);
		struct rlog_log *l = open_log(m);
		uint64_t term, vote;

		append_many(m, l, 1, cases[i].before);
		assert_false(check_files(m, l));
		replace_by_copy(m, cases[i].name);
		append_many(m, l, 1, cases[i].after);
		assert_true(check_files(m, l));
		assert_int_equal(take_snapshot(m, l, last, 1), 0);
		rlog_log_compact(l, UINT64_MAX);
		assert_false(check_files(m, l));
		assert_int_equal(rlog_log_set_meta(l, 10, 5), 0);
		append_many(m, l, 1, 1);
		l = crash(m, l);
		rlog_log_meta(l, &term, &vote);
		assert_true(term == 10 && vote == 5);
		assert_entries(l, last + 1, last + 1, 1);
		rlog_log_close(l);
		memdisk_free(m);
	}
}

static void crash_before_the_check_forgets_nothing_that_followed_a_copy(void **state)
{
	static const char *const names[] = {"meta", SEGMENT_2};

	for (size_t i = 0; i < sizeof(names) / sizeof(*names); i++) {
		struct memdisk *m = disk_with(1, 20);
		struct rlog_log *l = open_log(m);
		uint64_t term, vote;

		replace_by_copy(m, names[i]);
		assert_int_equal(rlog_log_set_meta(l, 10, 5), 0);
		append_many(m, l, 1, 1);
		l = crash(m, l);
		rlog_log_meta(l, &term, &vote);
		assert_true(term == 10 && vote == 5);
		assert_entries(l, 1, 21, 1);
		rlog_log_close(l);
		memdisk_free(m);
	}
}

static void log_without_its_newest_segment_does_not_open(void **state)
{
	char errmsg[RLOG_ERRMSG_SIZE];

	for (unsigned round = 0; round < 3; round++) {
		struct memdisk *m = disk_with(1, 16);
		struct rlog_log *l = open_log(m);

		append_many(m, l, 1, 1);
		if (round == 1) { /* as release 0.7.0 leaves it */
			memdisk_file_cut(m, "meta", 2 * RLOG_BLOCK);
			l = crash(m, l);
		} else if (round == 2) {
			memdisk_file_remove(m, "meta");
			assert_true(check_files(m, l));
		}
		memdisk_file_remove(m, SEGMENT_2);
		memdisk_crash(m);
		rlog_log_close(l);
		assert_int_equal(try_open(m, &l, errmsg), -EBADMSG);
		assert_non_null(strstr(errmsg, SEGMENT_2));
		memdisk_free(m);
	}
}

static void check_after_a_failed_write_leaves_a_log_that_opens(void **state)
{
	for (unsigned loses_meta = 0; loses_meta < 2; loses_meta++) {
		struct memdisk *m = disk_with(1, 20);
		struct rlog_log *l = open_log(m);
		struct rlog_log_write w;

		append(l, 1);
		assert_int_equal(rlog_log_write_begin(l, &w), 1);
		rlog_log_write_end(l, -EIO);
		if (loses_meta)
			memdisk_file_remove(m, "meta");
		assert_int_equal(check_files(m, l), loses_meta);
		l = crash(m, l);
		assert_entries(l, 1, 20, 1);
		rlog_log_close(l);
		memdisk_free(m);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(compaction_keeps_what_is_behind_the_snapshot),
		cmocka_unit_test(compaction_keeps_as_many_bytes_as_it_is_told),
		cmocka_unit_test(compaction_and_snapshot_cut_short_at_each_call_open_again),
		cmocka_unit_test(segment_left_in_front_is_part_of_the_log_again),
		cmocka_unit_test(snapshot_without_its_log_is_damage),
		cmocka_unit_test(segments_without_their_snapshot_are_damage),
		cmocka_unit_test(truncation_below_the_first_segment_left_begins_the_log),
		cmocka_unit_test(truncation_to_index_0_is_damage),
		cmocka_unit_test(compaction_before_a_truncation_is_durable_waits),
		cmocka_unit_test(replaced_log_begins_behind_the_snapshot),
		cmocka_unit_test(snapshot_that_the_log_does_not_reach_or_contradicts_replaces_it),
		cmocka_unit_test(replaced_log_forgets_what_is_staged),
		cmocka_unit_test(replacing_cut_short_at_each_call_opens_as_the_old_or_the_new),
		cmocka_unit_test(error_at_each_call_of_replacing_is_told_and_opening_goes_on),
		cmocka_unit_test(opening_on_a_full_disk_postpones_the_replacement),
		cmocka_unit_test(segments_left_in_front_of_a_replaced_log_are_removed),
		cmocka_unit_test(segment_that_cannot_be_removed_stays_and_so_do_those_behind_it),
		cmocka_unit_test(surplus_segments_are_left_to_the_maker_of_spares),
		cmocka_unit_test(file_of_a_segment_is_used_again_as_it_is),
		cmocka_unit_test(crash_while_a_file_is_used_again_loses_nothing),
		cmocka_unit_test(torn_write_in_a_used_file_is_whole_or_gone),
		cmocka_unit_test(orderly_end_in_a_used_file_is_no_torn_write),
		cmocka_unit_test(repair_cut_short_at_each_call_forgets_no_entry_and_no_vote),
		cmocka_unit_test(lost_segment_stays_until_a_snapshot_covers_it),
		cmocka_unit_test(file_replaced_by_its_copy_costs_no_later_entry_or_vote),
		cmocka_unit_test(crash_before_the_check_forgets_nothing_that_followed_a_copy),
		cmocka_unit_test(log_without_its_newest_segment_does_not_open),
		cmocka_unit_test(check_after_a_failed_write_leaves_a_log_that_opens),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

/* A property test of the rules for lines, times, restores and expiry.
 *
 * Each seed is a world of clusters that commit, restart their archivers, get wrong clocks, are rebuilt or forked, and archive into
 * one store, which may lose and repeat uploads. The oracle knows the true time, state and ancestry, and parses no name.
 * `test_commands_archive_rules FIRST COUNT` runs other seeds.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "../rig/soak.h"
#include "backup/archive/expiry.h"
#include "backup/choice.h"
#include "bytes.h"

enum { SECONDS = 120, CLUSTERS = 4, INDEXES = 4 * SECONDS, OBJECTS = 4096, KEEP_SECONDS = 40 };
#define ENTRY_BYTES 24 /* of an empty entry of the feed, which begins with its index */
#define BEGIN_MS INT64_C(1800000000000)

/* What really happened in one second of a cluster. Commits and steps of the clock happen at its beginning. */
struct second {
	int64_t label_ms; /* 0: the cluster did not run */
	uint64_t index;
	bool is_watched, has_step, follows_gap;
};

struct cluster {
	uint32_t id;
	struct cluster *parent;
	struct fsd_stamp origin;
	int born;
	bool is_lost, has_blind_step;
	int64_t offset_ms;
	uint64_t index;
	bool is_election[INDEXES];
	struct second seconds[SECONDS];

	/* Its archiver. */
	bool runs, has_base;
	struct fsd_log_part part;
	uint64_t first, taken, last, run;
	int64_t read_ms, elapsed_ms;
	struct fsd_stamp idle;
	struct fsd_ages ages;
};

struct object {
	char name[FSD_ARCHIVED_NAME_SIZE];
	struct cluster *of;
	enum kind { BASE, PART, IDLE, STEP, ORIGIN } kind;
	uint64_t first, last;
	int second;
	bool is_gone;
	struct fsd_log_part part;
};

static struct world {
	uint64_t seed, random;
	bool steps, restarts, forks, loses, expires, is_damaged;
	int now;
	struct cluster clusters[CLUSTERS];
	struct object store[OBJECTS];
	size_t cluster_count, count;
	struct fsd_catalog catalog;
	struct fsd_lines lines;
	struct fsd_choice choice;
	struct fsd_moment moment;
} w;
static unsigned long first_seed = 1, seeds, restored, refused;

/* Prints each second as LABEL=INDEX, with a question mark if no archiver ran. */
static _Noreturn void fail_world(const char *condition)
{
	for (const struct cluster *c = w.clusters; c < w.clusters + w.cluster_count; c++) {
		print_message("\n# line %08x:", c->id);
		for (const struct second *s = c->seconds; s < c->seconds + SECONDS; s++)
			if (s->label_ms)
				print_message(" %" PRId64 "=%" PRIu64 "%s",
					      (s->label_ms - BEGIN_MS) / 1000, s->index,
					      s->is_watched ? "" : "?");
	}
	fail_msg("seed %" PRIu64 ": line %08x at %" PRId64 " ms: index %" PRIu64 " or \"%s\": %s",
		 w.seed, w.moment.line, w.moment.ms - BEGIN_MS, w.choice.index, w.choice.refusal,
		 condition);
	abort();
}

#define CHECK(condition) ((condition) ? (void)0 : fail_world(#condition))

static unsigned below(unsigned limit)
{
	w.random = w.random * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
	return (unsigned)(w.random >> 33) % limit;
}

/* ---- the store ---------------------------------------------------------------------------------- */

static struct object *upload(struct cluster *c, enum kind kind, uint64_t first, uint64_t last)
{
	struct object *o = &w.store[w.count++];

	CHECK(w.count < OBJECTS);
	*o = (struct object){.of = c, .kind = kind, .first = first, .last = last, .second = w.now};
	o->is_gone = w.loses && !below(12);
	w.is_damaged |= o->is_gone;
	return o;
}

static struct object *find(const char *name)
{
	struct object *o = w.store;

	while (o < w.store + w.count && (o->is_gone || strcmp(o->name, name) != 0))
		o++;
	CHECK(o < w.store + w.count);
	return o;
}

static void list(void)
{
	fsd_catalog_clear(&w.catalog);
	free(w.lines.all);
	for (size_t i = w.count; i--;)
		for (unsigned copies = 1 + !below(8); !w.store[i].is_gone && copies--;)
			CHECK(!fsd_catalog_add(&w.catalog, w.store[i].name));
	fsd_catalog_sort(&w.catalog);
	CHECK(!fsd_lines_find(&w.catalog, BEGIN_MS + w.now * INT64_C(1000), &w.lines));
	w.choice = (struct fsd_choice){.catalog = &w.catalog, .lines = &w.lines};
}

static int read_part(void *ctx, const struct fsd_archived *file, const struct fsd_log_part **out)
{
	char name[FSD_ARCHIVED_NAME_SIZE];

	(void)ctx;
	*out = &find(fsd_archived_name(file, name))->part;
	return 0;
}

static int remove_object(void *cluster, const char *name)
{
	CHECK(find(name)->of == cluster);
	find(name)->is_gone = true;
	return 0;
}

/* ---- the oracle --------------------------------------------------------------------------------- */

static uint64_t state_at(const struct cluster *c, uint64_t index)
{
	while (c->is_election[index])
		index--;
	return index;
}

static bool rebuilds(const struct object *base, uint64_t index)
{
	uint64_t last = base->first;

	for (const struct object *o = w.store; o < w.store + w.count; o++)
		if (!o->is_gone && o->of == base->of && o->kind == PART && o->first <= last + 1)
			last = MAX(last, o->last);
	return base->last <= index && index <= last;
}

static bool is_stored(const struct cluster *c, uint64_t index)
{
	for (const struct object *o = w.store; o < w.store + w.count; o++)
		if (!o->is_gone && o->of == c && o->kind == BASE && rebuilds(o, index))
			return true;
	return false;
}

/* The last entry of which the store has a trace, or 0. */
static uint64_t trace_of(const struct cluster *c)
{
	uint64_t last = 0;

	for (const struct object *o = w.store; o < w.store + w.count; o++)
		if (!o->is_gone && o->of == c)
			last = MAX(last, o->last);
	return last;
}

/* Is all that the store has of other clusters in the past of this one? */
static bool is_heir(const struct cluster *heir)
{
	for (const struct object *o = w.store; o < w.store + w.count; o++) {
		const struct cluster *child = heir;

		if (o->is_gone || o->of == heir)
			continue;
		while (child && child->parent != o->of)
			child = child->parent;
		if (!child || o->last > child->origin.fork ||
		    (o->kind == IDLE && o->second >= child->born))
			return false;
	}
	return true;
}

/* ---- restores ----------------------------------------------------------------------------------- */

static const struct fsd_part_reader reader = {read_part, NULL};

/* Returns the chosen cluster, or NULL. Every --to that a refusal offers must work. */
static const struct cluster *restore(struct fsd_moment moment, const struct cluster *named)
{
	const char *text = w.choice.refusal;
	char name[FSD_ARCHIVED_NAME_SIZE];
	int rv;

	moment.has_line = named;
	moment.line = named ? named->id : 0;
	w.moment = moment;
	rv = fsd_choose(&w.choice, &moment, &reader);
	if (!rv) {
		const struct object *base = find(fsd_archived_name(w.choice.base, name));

		CHECK(rebuilds(base, w.choice.index));
		restored++;
		return base->of;
	}
	CHECK(rv == -ENOENT && strstr(text, " --"));
	while ((text = strstr(text + 1, "--to "))) {
		struct fsd_choice other = w.choice;
		const struct fsd_moment offer = {.kind = FSD_MOMENT_INDEX,
						 .index = strtoull(text + 5, NULL, 10),
						 .has_line = w.lines.count > 1,
						 .line = (uint32_t)strtoul(text - 9, NULL, 16)};

		CHECK(!offer.index || !fsd_choose(&other, &offer, &reader));
	}
	refused++;
	return NULL;
}

static void check_last(void)
{
	const struct cluster *got = restore((struct fsd_moment){0}, NULL);

	CHECK(!got || (is_heir(got) && w.choice.index == trace_of(got)));
	for (size_t i = 0; i < w.cluster_count && !w.is_damaged; i++)
		CHECK(got || !trace_of(&w.clusters[i]) || !is_heir(&w.clusters[i]));
}

static void check_indexes(const struct cluster *c)
{
	const struct cluster *got = restore((struct fsd_moment){0}, c);

	CHECK(got ? got == c && w.choice.index == trace_of(c) : !is_stored(c, trace_of(c)));
	for (uint64_t index = 1; index <= c->index + 1; index += 1 + below(4)) {
		got = restore((struct fsd_moment){FSD_MOMENT_INDEX, .index = index}, c);
		CHECK(got ? got == c && w.choice.index == index : !is_stored(c, index));
	}
}

static bool is_on_record(const struct cluster *c, const struct second *s)
{
	// NOLINTNEXTLINE(clang-analyzer-core.NullPointerArithm): every caller has a cluster
	return !w.is_damaged && s->is_watched && s + 1 < c->seconds + SECONDS && s[1].is_watched &&
	       !s[1].has_step && !s[1].follows_gap && is_stored(c, state_at(c, s->index)) &&
	       (!w.expires || s - c->seconds >= SECONDS - KEEP_SECONDS);
}

/* A step hides which times the clock showed in the second around it. */
static bool names_one_point(const struct cluster *c, const struct second *asked)
{
	for (const struct second *s = c->seconds; s < c->seconds + SECONDS; s++)
		if ((s != asked && s->label_ms == asked->label_ms) ||
		    (s->has_step && s > c->seconds &&
		     (llabs(s->label_ms - asked->label_ms) <= 2000 ||
		      llabs(s[-1].label_ms - asked->label_ms) <= 2000)))
			return false;
	return !c->has_blind_step;
}

static void check_time(const struct cluster *c, const struct second *asked, bool names_line)
{
	const struct fsd_moment moment = {FSD_MOMENT_TIME,
					  .ms = asked->label_ms + below(2) * INT64_C(500)};
	const struct cluster *got = restore(moment, names_line ? c : NULL);
	bool is_right = false;

	if (!got) {
		CHECK((!names_line && w.cluster_count > 1) || !is_on_record(c, asked) ||
		      !names_one_point(c, asked));
		return;
	}
	if (is_on_record(c, asked))
		CHECK(got == c && state_at(c, w.choice.index) == state_at(c, asked->index));
	/* Otherwise the clock showed that time in the restored state too, or passed it then. */
	for (const struct second *s = got->seconds; s < got->seconds + SECONDS; s++) {
		const bool is_state = state_at(got, s->index) == state_at(got, w.choice.index);
		const bool passes = s > got->seconds && s->has_step &&
				    MIN(s->label_ms, s[-1].label_ms) <= moment.ms &&
				    moment.ms <= MAX(s->label_ms, s[-1].label_ms);

		is_right |= is_state && (s->label_ms == asked->label_ms || passes);
	}
	CHECK(is_right);
}

/* ---- the archivers ------------------------------------------------------------------------------ */

static void write_part(struct cluster *c)
{
	const struct fsd_archived file = {c->id, false, false, c->first, c->last, 0, c->read_ms};
	struct object *o;

	if (!c->part.bytes)
		return;
	o = upload(c, PART, c->first, c->last);
	fsd_archived_name(&file, o->name);
	o->part = c->part;
	c->part = (struct fsd_log_part){0};
	CHECK(!fsd_log_part_add_mark(&c->part, &o->part.marks[o->part.mark_count - 1]));
	c->first = c->last + 1;
}

static void write_idle_mark(struct cluster *c)
{
	write_part(c);
	c->idle = fsd_stamp_idle(&c->idle, fsd_log_part_last_state(&c->part, c->last));
	fsd_stamp_name(&c->idle, upload(c, IDLE, 0, c->last)->name);
}

static void write_base(struct cluster *c, uint64_t first)
{
	const struct fsd_archived file = {c->id, true, false, first, c->last, 0, c->read_ms};

	write_part(c);
	if (!c->ages.count)
		fsd_stamp_name(&c->origin, upload(c, ORIGIN, 0, 0)->name);
	fsd_archived_name(&file, upload(c, BASE, first, c->last)->name);
	fsd_ages_add(&c->ages, c->last);
	c->has_base = true;
}

static void expire(struct cluster *c)
{
	const int since = MAX(w.now - KEEP_SECONDS, 0);
	bool was_stored[SECONDS] = {0};

	for (int i = since; i <= w.now; i++)
		was_stored[i] = is_stored(c, c->seconds[i].index);
	list();
	CHECK(!fsd_expire(&w.catalog, c->id,
			  fsd_ages_horizon(&c->ages, KEEP_SECONDS * UINT64_C(1000)), remove_object,
			  c));
	for (int i = since; i <= w.now; i++)
		CHECK(was_stored[i] == is_stored(c, c->seconds[i].index));
}

static void poll_node(struct cluster *c, int64_t label_ms)
{
	struct fsd_mark mark = {c->index, label_ms, label_ms, c->run, 0};
	struct fsd_stamp step = {.cluster = c->id, .kind = FSD_STAMP_STEP, .next = c->index};

	if (c->read_ms && fsd_clock_has_stepped(c->read_ms, label_ms, c->elapsed_ms, &step)) {
		step.mark = fsd_log_part_last_state(&c->part, c->last);
		step.mark.run = c->run;
		fsd_stamp_name(&step, upload(c, STEP, 0, 0)->name);
		mark.run = ++c->run;
	}
	CHECK(!fsd_log_part_add_mark(&c->part, &mark));
	c->read_ms = label_ms;
	c->elapsed_ms = 1000;
	c->last = state_at(c, c->index);
	if (!c->has_base) {
		c->taken = c->last;
		c->first = c->last + 1;
		write_base(c, c->last);
	}
	/* A part would grow by megabytes, which takes AddressSanitizer longer than all the rules. */
	if (!c->part.room) {
		c->part.room = INDEXES * ENTRY_BYTES;
		c->part.entries = malloc(c->part.room);
		CHECK(c->part.entries);
	}
	while (c->taken < c->index) {
		uint8_t entry[ENTRY_BYTES] = {0};

		rlog_put64(entry, ++c->taken);
		if (!c->is_election[c->taken])
			CHECK(!fsd_log_part_add_entries(&c->part, entry, sizeof(entry)));
	}
}

static void stop_archiver(struct cluster *c)
{
	if (c->runs && c->has_base)
		write_idle_mark(c);
	c->runs = false;
	c->elapsed_ms = FSD_ELAPSED_UNKNOWN;
}

/* The Raft log may have been compacted meanwhile. */
static void start_archiver(struct cluster *c)
{
	c->runs = true;
	c->part.mark_count = 0;
	if (state_at(c, c->index) > c->last && !below(3))
		c->has_base = false;
	else
		CHECK(!fsd_log_part_add_mark(&c->part, &c->idle.mark));
}

static void archive(struct cluster *c, int64_t label_ms)
{
	if (c->elapsed_ms != FSD_ELAPSED_UNKNOWN)
		fsd_ages_advance(&c->ages, 1000);
	poll_node(c, label_ms);
	if (c->part.bytes && !below(10))
		write_base(c, below(2) ? c->last : c->first - 1);
	if (!below(4))
		(below(2) ? write_part : write_idle_mark)(c);
	if (w.expires && !below(16))
		expire(c);
	if (w.restarts && !below(20))
		stop_archiver(c);
}

/* ---- the world ---------------------------------------------------------------------------------- */

static void live(struct cluster *c)
{
	static const int64_t offsets[] = {0, 0, 0, -10, 10, -30, 30, -31536000, 31536000};
	const int64_t offset_ms = w.steps && !below(25) ? offsets[below(9)] * 1000 : c->offset_ms;
	struct second *s = &c->seconds[w.now];

	s->has_step = offset_ms != c->offset_ms;
	c->has_blind_step |= s->has_step && !c->runs;
	c->offset_ms = offset_ms;
	for (unsigned commits = below(3) ? 0 : 1 + below(3); commits--;)
		c->is_election[++c->index] = !below(8);
	if (!c->runs && !below(6))
		start_archiver(c);
	s->label_ms = BEGIN_MS + w.now * INT64_C(1000) + offset_ms;
	s->index = c->index;
	s->is_watched = c->runs;
	s->follows_gap = !c->has_base;
	if (c->runs)
		archive(c, s->label_ms);
}

/* Restores `parent`, unless that is NULL. The parent may be lost or live on. */
static void add_cluster(struct cluster *parent)
{
	struct cluster *c = &w.clusters[w.cluster_count];
	const uint32_t id = below(1000) * CLUSTERS + (uint32_t)w.cluster_count;
	struct fsd_stamp origin = {.cluster = id, .kind = FSD_STAMP_ORIGIN};

	if (parent) {
		const struct fsd_moment moment = {below(4) ? FSD_MOMENT_LAST : FSD_MOMENT_INDEX,
						  .index = 1 + below((unsigned)parent->index)};

		parent->is_lost |= below(3);
		if (parent->is_lost)
			stop_archiver(parent);
		list();
		if (!restore(moment, parent))
			return;
		origin.parent = parent->id;
		origin.fork = w.choice.index;
		origin.serial = w.choice.line->serial;
	}
	*c = (struct cluster){.id = id,
			      .parent = parent,
			      .origin = origin,
			      .born = w.now + 1,
			      .index = 1 + below(20),
			      .runs = true,
			      .idle.cluster = id};
	w.cluster_count++;
}

static void run_world(uint64_t seed)
{
	memset(&w, 0, sizeof(w));
	w.seed = w.random = seed;
	w.steps = seed & 1;
	w.restarts = seed & 2;
	w.forks = seed & 4;
	w.expires = seed & 8;
	w.loses = seed % 3 == 0;
	add_cluster(NULL);
	for (; w.now < SECONDS; w.now++) {
		for (size_t i = 0; i < w.cluster_count; i++)
			if (!w.clusters[i].is_lost)
				live(&w.clusters[i]);
		if (w.forks && w.cluster_count < CLUSTERS && !below(50))
			add_cluster(below(8) ? &w.clusters[w.cluster_count - 1] : NULL);
	}
	for (size_t i = 0; i < w.cluster_count; i++)
		stop_archiver(&w.clusters[i]);
	list();
}

static void restore_in_any_world_is_exact_or_refused(void **state)
{
	(void)state;
	for (uint64_t seed = first_seed; seed < first_seed + seeds; seed++) {
		run_world(seed);
		check_last();
		for (struct cluster *c = w.clusters; c < w.clusters + w.cluster_count; c++) {
			check_indexes(c);
			for (int i = 0; i < SECONDS; i++)
				if (c->seconds[i].label_ms)
					check_time(c, &c->seconds[i], below(2));
			fsd_log_part_clear(&c->part);
		}
		for (size_t i = 0; i < w.count; i++)
			fsd_log_part_clear(&w.store[i].part);
		fsd_catalog_clear(&w.catalog);
		free(w.lines.all);
	}
	print_message("# %lu restored, %lu refused\n", restored, refused);
}

static int count_name(void *count, const char *name)
{
	(void)name;
	++*(unsigned *)count;
	return 0;
}

static unsigned expired_with(struct fsd_catalog *c, const char *name)
{
	unsigned count = 0;

	assert_int_equal(fsd_catalog_add(c, name), 0);
	fsd_catalog_sort(c);
	assert_int_equal(fsd_expire(c, 1, 9, count_name, &count), 0);
	return count;
}

static void expiry_keeps_the_fork_until_the_child_has_a_base(void **state)
{
	static const struct {
		const char *name;
		unsigned expired;
	} uploads[] = {
		{"00000001-base-000000000003-000000000003-20260101T000000.000Z.tar.zst", 0},
		{"00000001-base-000000000009-000000000009-20260102T000000.000Z.tar.zst", 1},
		{"00000002-000000000005-00000001-000000000003-0-origin.json", 0},
		{"00000002-base-000000000005-000000000005-20260103T000000.000Z.tar.zst", 1},
	};
	struct fsd_catalog c = {0};

	(void)state;
	for (size_t i = 0; i < sizeof(uploads) / sizeof(*uploads); i++)
		assert_int_equal(expired_with(&c, uploads[i].name), uploads[i].expired);
	fsd_catalog_clear(&c);
}

static void full_list_of_ages_delays_expiry_only_a_little(void **state)
{
	struct fsd_ages ages = {0};

	(void)state;
	for (uint64_t index = 1; index <= 10000; index++) {
		fsd_ages_advance(&ages, 1);
		fsd_ages_add(&ages, index);
	}
	assert_in_range(fsd_ages_horizon(&ages, 5000), 4900, 5000);
	assert_true(fsd_ages_add(&ages, 7));
	assert_int_equal(fsd_ages_horizon(&ages, 5000), 0);
}

/* Returns the refusal of a plain restore from an archive with these three names, or "". */
static const char *refusal_of(const char *first, const char *second, const char *third)
{
	memset(&w, 0, sizeof(w));
	snprintf(w.store[w.count++].name, FSD_ARCHIVED_NAME_SIZE, "%s", first);
	snprintf(w.store[w.count++].name, FSD_ARCHIVED_NAME_SIZE, "%s", second);
	snprintf(w.store[w.count++].name, FSD_ARCHIVED_NAME_SIZE, "%s", third);
	list();
	fsd_choose(&w.choice, &w.moment, &reader);
	fsd_catalog_clear(&w.catalog);
	free(w.lines.all);
	return w.choice.refusal;
}

#define BASE_OF(line, year) \
	"0000000" line "-base-000000000003-000000000003-" year "0101T000000.000Z.tar.zst"
#define PART_OF(hash, year) \
	"00000001-log-000000000004-000000000004-0000000" hash "-" year "0101T000000.000Z.tar.zst"

static void lines_without_a_record_are_followed_only_if_their_times_are_plain(void **state)
{
	const char *base = BASE_OF("1", "2020"), *part = PART_OF("a", "2022");

	(void)state;
	assert_string_equal(refusal_of(base, part, BASE_OF("2", "2023")), "");
	assert_int_equal(w.choice.index, 3);
	assert_non_null(strstr(refusal_of(base, part, BASE_OF("2", "2021")), "--line"));
	assert_non_null(strstr(refusal_of(base, part, BASE_OF("2", "2099")), "--line"));
}

static void two_versions_of_an_entry_are_refused(void **state)
{
	const char *base = BASE_OF("1", "2020"), *part = PART_OF("a", "2022");

	(void)state;
	assert_string_equal(refusal_of(base, part, PART_OF("a", "2023")), "");
	assert_non_null(strstr(refusal_of(base, part, PART_OF("b", "2023")), "--to 3 "));
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(restore_in_any_world_is_exact_or_refused),
		cmocka_unit_test(expiry_keeps_the_fork_until_the_child_has_a_base),
		cmocka_unit_test(full_list_of_ages_delays_expiry_only_a_little),
		cmocka_unit_test(lines_without_a_record_are_followed_only_if_their_times_are_plain),
		cmocka_unit_test(two_versions_of_an_entry_are_refused),
	};

	seeds = ROUNDS(150, 1000);
	if (argc == 3) {
		first_seed = strtoul(argv[1], NULL, 10);
		seeds = strtoul(argv[2], NULL, 10);
	}
	return cmocka_run_group_tests(tests, NULL, NULL);
}

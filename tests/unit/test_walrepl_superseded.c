/* The history of page hashes, against whole copies of each version. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <string.h>
#include "../rig/random.h"
#include "pages/superseded.h"

#define PAGES 40
#define CONTENTS 4 /* of a page, so that they come back */
#define VERSIONS 3000

static uint64_t hashes[VERSIONS][PAGES]; /* 0: the page is unwritten, or beyond the end */

static uint64_t hash_of(uint32_t pgno, uint8_t content)
{
	return wrep_page_hash(pgno, &content, 1);
}

static void commit(struct wrep_superseded *s, struct wrep_pagesum *sum, uint64_t base_version)
{
	const uint32_t page_count = random_below(3) ? sum->page_count : 1 + random_below(PAGES);
	struct wrep_page_change changes[PAGES];
	uint32_t count = 0;

	for (uint32_t pgno = 1; pgno <= page_count; pgno++)
		if (!random_below(4))
			changes[count++] =
				(struct wrep_page_change){pgno, hash_of(pgno, (uint8_t)random_below(
										      CONTENTS))};
	wrep_superseded_add(s, sum,
			    &(struct wrep_superseding){base_version, page_count, count, changes});
	assert_int_equal(wrep_pagesum_apply(sum, 512, page_count, changes, count), 0);
	memcpy(hashes[base_version + 1], sum->hash, page_count * sizeof *sum->hash);
}

static bool had(uint64_t first, uint64_t last, uint32_t pgno, uint64_t hash)
{
	for (uint64_t version = first; version <= last; version++)
		if (hashes[version][pgno - 1] == hash)
			return true;
	return false;
}

static void check_page(const struct wrep_superseded *s, uint64_t first, uint64_t last,
		       uint32_t pgno)
{
	const uint64_t newest = hashes[last][pgno - 1];

	if (!newest)
		return;
	assert_int_equal(wrep_superseded_lacks(s, pgno), had(first, last, pgno, 0));
	for (uint8_t content = 0; content < CONTENTS && !had(first, last, pgno, 0); content++) {
		const uint64_t hash = hash_of(pgno, content);

		if (hash != newest)
			assert_int_equal(wrep_superseded_has(s, hash),
					 had(first, last, pgno, hash));
	}
}

static void history_has_exactly_the_versions_that_are_not_retired(void **state)
{
	struct wrep_superseded s = {0};
	struct wrep_pagesum sum = {0};
	uint64_t first = 1;

	(void)state;
	random_begin();
	assert_int_equal(wrep_pagesum_apply(&sum, 512, PAGES, NULL, 0), 0);
	for (uint64_t last = 2; last < VERSIONS; last++) {
		commit(&s, &sum, last - 1);
		if (!random_below(4)) {
			first += random_below((uint32_t)(last - first + 1));
			wrep_superseded_retire(&s, first);
		}
		for (uint32_t pgno = 1; pgno <= PAGES; pgno++)
			check_page(&s, first, last, pgno);
	}
	wrep_superseded_retire(&s, VERSIONS);
	assert_null(s.contents.slots);
	assert_null(s.sizes);
	wrep_pagesum_close(&sum);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(history_has_exactly_the_versions_that_are_not_retired),
	};

	return cmocka_run_group_tests_name("walrepl_superseded", tests, NULL, NULL);
}

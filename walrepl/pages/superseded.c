/* See superseded.h. */
#include "pages/superseded.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "array.h"

#define CUT_PAGES_MAX (1u << 18) /* noted for one commit, because the Raft log waits meanwhile */

void wrep_superseded_clear(struct wrep_superseded *s)
{
	wrep_numbers_clear(&s->contents);
	free(s->sizes);
	memset(s, 0, sizeof *s);
}

static int add_size(struct wrep_superseded *s, uint64_t version, uint32_t page_count)
{
	while (s->size_count > s->first_size &&
	       s->sizes[s->size_count - 1].page_count >= page_count)
		s->size_count--;
	if (rlog_array_reserve(&s->sizes, &s->size_capacity, s->size_count + 1, sizeof *s->sizes))
		return -ENOMEM;
	s->sizes[s->size_count++] = (struct wrep_former_size){version, page_count};
	return 0;
}

/* The key that says that a commit has cut the page off. */
static uint64_t cut_key(uint32_t pgno)
{
	return (uint64_t)pgno << 32;
}

static int add_content(struct wrep_superseded *s, const struct wrep_pagesum *sum, uint32_t pgno)
{
	const uint64_t hash = sum->hash ? sum->hash[pgno - 1] : 0;

	return wrep_numbers_set(&s->contents, hash ? hash : pgno, s->last - 1, s->first);
}

void wrep_superseded_add(struct wrep_superseded *s, const struct wrep_pagesum *sum,
			 const struct wrep_superseding *commit)
{
	const uint64_t version = commit->base_version;
	int rc = 0;

	if (s->last != version) {
		wrep_superseded_clear(s);
		s->first = version;
	}
	s->last = version + 1;
	if (commit->page_count > sum->page_count)
		rc = add_size(s, version, sum->page_count);
	for (uint32_t i = 0; i < commit->change_count && !rc; i++)
		if (commit->changes[i].pgno <= sum->page_count)
			rc = add_content(s, sum, commit->changes[i].pgno);
	for (uint32_t pgno = commit->page_count + 1;
	     sum->hash && pgno <= sum->page_count && pgno - commit->page_count <= CUT_PAGES_MAX &&
	     !rc;
	     pgno++) {
		rc = add_content(s, sum, pgno);
		if (!rc)
			rc = wrep_numbers_set(&s->contents, cut_key(pgno), version, s->first);
	}
	if (rc)
		wrep_superseded_clear(s);
}

void wrep_superseded_retire(struct wrep_superseded *s, uint64_t version)
{
	if (version >= s->last) {
		wrep_superseded_clear(s);
		return;
	}
	if (version > s->first)
		s->first = version;
	while (s->first_size < s->size_count && s->sizes[s->first_size].version < version)
		s->first_size++;
	if (s->first_size > s->size_count / 2) {
		s->size_count -= s->first_size;
		memmove(s->sizes, s->sizes + s->first_size, s->size_count * sizeof *s->sizes);
		s->first_size = 0;
	}
}

bool wrep_superseded_has(const struct wrep_superseded *s, uint64_t hash)
{
	const uint64_t *version = wrep_numbers_find(&s->contents, hash);

	return version && *version >= s->first;
}

bool wrep_superseded_has_cut(const struct wrep_superseded *s, uint32_t pgno)
{
	return wrep_superseded_has(s, cut_key(pgno));
}

bool wrep_superseded_lacks(const struct wrep_superseded *s, uint32_t pgno)
{
	return (s->first_size < s->size_count && pgno > s->sizes[s->first_size].page_count) ||
	       wrep_superseded_has(s, pgno);
}

#include "apply/apply_merge.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>

struct image {
	uint32_t pgno;
	unsigned part;
	const void *bytes;
};

/* A transaction that shrinks the file is left alone: a page that it cuts off must read as zeros if the file grows again. */
bool wrep_merge_allows(const struct wrep_gathered *before, const struct wrep_gathered *next)
{
	return (next->mode == WREP_COMMIT_WAL || next->mode == WREP_COMMIT_ROLLBACK) &&
	       next->mode == before->mode && next->txn.page_size == before->txn.page_size &&
	       next->txn.page_count >= before->txn.page_count;
}

/* By page number, and the newest image of a page first. */
static int compare(const void *one, const void *other)
{
	const struct image *a = one, *b = other;

	if (a->pgno != b->pgno)
		return a->pgno < b->pgno ? -1 : 1;
	return (a->part < b->part) - (a->part > b->part);
}

int wrep_merge(const struct wrep_gathered *const *parts, unsigned count, struct wrep_gathered *out)
{
	size_t total = 0, room = 1;
	struct image *all;
	uint32_t kept = 0;

	for (unsigned p = 0; p < count; p++) {
		assert(!parts[p]->txn.fetch); /* its images are in memory */
		assert(!p || wrep_merge_allows(parts[p - 1], parts[p]));
		room += parts[p]->txn.image_count;
	}
	all = malloc(room * sizeof *all);
	*out = *parts[count - 1];
	out->pgnos = malloc(room * sizeof *out->pgnos);
	out->images = malloc(room * sizeof *out->images);
	if (!all || !out->pgnos || !out->images) {
		free(all);
		free(out->pgnos);
		free(out->images);
		return -ENOMEM;
	}
	for (unsigned p = 0; p < count; p++)
		for (uint32_t i = 0; i < parts[p]->txn.image_count; i++)
			all[total++] = (struct image){parts[p]->pgnos[i], p, parts[p]->images[i]};
	qsort(all, total, sizeof *all, compare);
	for (size_t i = 0; i < total; i++) {
		if (i && all[i].pgno == all[i - 1].pgno)
			continue;
		out->pgnos[kept] = all[i].pgno;
		out->images[kept++] = all[i].bytes;
	}
	free(all);
	out->txn.image_count = kept;
	out->txn.pgnos = out->pgnos;
	out->txn.images = out->images;
	return 0;
}

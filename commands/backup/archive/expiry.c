#include "backup/archive/expiry.h"

#include <string.h>
#include <sys/param.h>

static void forget(struct fsd_ages *ages, size_t at)
{
	memmove(&ages->all[at], &ages->all[at + 1], (--ages->count - at) * sizeof(*ages->all));
}

bool fsd_ages_add(struct fsd_ages *ages, uint64_t index)
{
	const struct fsd_age *all = ages->all;

	while (ages->count && all[ages->count - 1].index > index) /* that base is gone */
		ages->count--;
	if (ages->count && all[ages->count - 1].index == index)
		return false;
	if (ages->count == FSD_AGES_MAX) {
		size_t densest = 1;

		for (size_t i = 2; i + 1 < ages->count; i++)
			if (all[i - 1].ms - all[i + 1].ms <
			    all[densest - 1].ms - all[densest + 1].ms)
				densest = i;
		forget(ages, densest);
	}
	ages->all[ages->count++] = (struct fsd_age){index, 0};
	return true;
}

void fsd_ages_advance(struct fsd_ages *ages, uint64_t elapsed_ms)
{
	for (size_t i = 0; i < ages->count; i++)
		ages->all[i].ms += elapsed_ms;
}

uint64_t fsd_ages_horizon(struct fsd_ages *ages, uint64_t keep_ms)
{
	while (ages->count > 1 && ages->all[1].ms >= keep_ms)
		forget(ages, 0);
	return ages->count && ages->all[0].ms >= keep_ms ? ages->all[0].index : 0;
}

/* Lowers `horizon` to the fork of each child line that has no base of its own yet, and so needs the state from which it
 * began. */
static uint64_t needed_from(const struct fsd_catalog *c, uint32_t cluster, uint64_t horizon)
{
	for (size_t i = 0; i < c->stamp_count; i++) {
		const struct fsd_stamp *s = &c->stamps[i];

		if (s->kind == FSD_STAMP_ORIGIN && s->fork && s->parent == cluster &&
		    !fsd_catalog_whole_base(c, s->cluster, UINT64_MAX))
			horizon = MIN(horizon, s->fork);
	}
	return horizon;
}

/* Removes the idle marks that others supersede. The part after an idle mark begins with that mark. The newest two stay: a
 * listing that runs while one is added and one is removed can miss both of those. */
static int expire_idle_marks(const struct fsd_catalog *c, uint32_t cluster, uint64_t first,
			     fsd_remove_fn *remove, void *ctx)
{
	const struct fsd_mark *later = NULL;
	char name[FSD_ARCHIVED_NAME_SIZE];
	int rv = 0;

	for (size_t i = c->stamp_count, seen = 0; !rv && i--;) {
		const struct fsd_stamp *s = &c->stamps[i];

		if (s->kind != FSD_STAMP_IDLE || s->cluster != cluster)
			continue;
		if (++seen > 2 &&
		    (s->mark.index < first ||
		     (s->mark.from_ms == later->from_ms && s->mark.run == later->run) ||
		     (s->mark.index < later->index &&
		      fsd_catalog_part(c, cluster, s->mark.index + 1))))
			rv = remove(ctx, fsd_stamp_name(s, name));
		later = &s->mark;
	}
	return rv;
}

int fsd_expire(const struct fsd_catalog *c, uint32_t cluster, uint64_t horizon,
	       fsd_remove_fn *remove, void *ctx)
{
	const struct fsd_archived *oldest =
		fsd_catalog_whole_base(c, cluster, needed_from(c, cluster, horizon));
	uint64_t first = oldest ? oldest->first : 0; /* the entries after it stay */
	char name[FSD_ARCHIVED_NAME_SIZE];
	int rv = 0;

	for (size_t i = 0; oldest && !rv && i < c->file_count; i++) {
		const struct fsd_archived *a = &c->files[i];

		if (a->cluster != cluster || !a->is_base)
			continue;
		if (a->last < oldest->last)
			rv = remove(ctx, fsd_archived_name(a, name));
		else
			first = MIN(first, a->first);
	}
	for (size_t i = 0; !rv && i < c->file_count && c->files[i].last <= first; i++)
		if (c->files[i].cluster == cluster && !c->files[i].is_base)
			rv = remove(ctx, fsd_archived_name(&c->files[i], name));
	return rv ? rv : expire_idle_marks(c, cluster, first, remove, ctx);
}

int fsd_expire_sparing(const struct fsd_catalog *c, uint32_t cluster, struct fsd_retention keep,
		       fsd_remove_fn *remove, void *ctx)
{
	const struct fsd_archived *kept = fsd_catalog_whole_base(c, cluster, keep.spared);
	const struct fsd_archived *oldest =
		fsd_catalog_whole_base(c, cluster, needed_from(c, cluster, keep.horizon));
	char name[FSD_ARCHIVED_NAME_SIZE];
	uint64_t reach;
	int rv = 0;

	if (!keep.spared || !kept || !oldest)
		return fsd_expire(c, cluster, keep.horizon, remove, ctx);
	/* A base after a gap may have the last copy of a file that was lost later. */
	reach = fsd_catalog_reach(c, cluster, kept->first);
	for (const struct fsd_archived *a = c->files; !rv && a->last < oldest->last; a++)
		if (a->cluster == cluster && a->is_base && a->last > kept->last && a->last <= reach)
			rv = remove(ctx, fsd_archived_name(a, name));
	return rv ? rv : fsd_expire(c, cluster, MIN(keep.horizon, keep.spared), remove, ctx);
}

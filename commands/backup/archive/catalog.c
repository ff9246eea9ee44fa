#include "backup/archive/catalog.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include "array.h"
#include "backup/tree/walk.h"

#define COMPARE(a, b) (((a) > (b)) - ((a) < (b)))

int fsd_catalog_add_stamp(struct fsd_catalog *c, const struct fsd_stamp *stamp)
{
	if (rlog_array_reserve(&c->stamps, &c->stamp_room, c->stamp_count + 1, sizeof(*c->stamps)))
		return -ENOMEM;
	c->stamps[c->stamp_count++] = *stamp;
	return 0;
}

int fsd_catalog_add(struct fsd_catalog *c, const char *name)
{
	struct fsd_archived file;
	struct fsd_stamp stamp;

	if (fsd_archived_parse(name, &file))
		return fsd_archive_append(&c->files, &c->file_count, &file);
	return fsd_stamp_parse(name, &stamp) ? fsd_catalog_add_stamp(c, &stamp) : 0;
}

static int add_name(void *catalog, const char *name)
{
	return fsd_catalog_add(catalog, name);
}

int fsd_catalog_add_directory(struct fsd_catalog *c, int dir_fd)
{
	return fsd_each_name(dir_fd, add_name, c);
}

static int compare_stamps(const void *left, const void *right)
{
	char one[FSD_ARCHIVED_NAME_SIZE], other[FSD_ARCHIVED_NAME_SIZE];
	const struct fsd_stamp *a = left, *b = right;

	if (a->kind != b->kind)
		return COMPARE(a->kind, b->kind);
	if (a->mark.index != b->mark.index)
		return COMPARE(a->mark.index, b->mark.index);
	if (a->serial != b->serial)
		return COMPARE(a->serial, b->serial);
	if (a->kind == FSD_STAMP_SENT)
		return COMPARE(a->cluster, b->cluster);
	return strcmp(fsd_stamp_name(a, one), fsd_stamp_name(b, other));
}

/* Sorts the array and drops duplicates. Returns the new count. */
static size_t sort_unique(void *array, size_t count, size_t size,
			  int (*compare)(const void *, const void *))
{
	char *items = array;
	size_t kept = 0;

	if (count)
		qsort(items, count, size, compare);
	for (size_t i = 0; i < count; i++)
		if (!kept || compare(items + (kept - 1) * size, items + i * size))
			memmove(items + kept++ * size, items + i * size, size);
	return kept;
}

void fsd_catalog_sort(struct fsd_catalog *c)
{
	c->file_count =
		sort_unique(c->files, c->file_count, sizeof(*c->files), fsd_archived_compare);
	c->stamp_count = sort_unique(c->stamps, c->stamp_count, sizeof(*c->stamps), compare_stamps);
}

void fsd_catalog_drop(struct fsd_catalog *c, uint32_t cluster)
{
	size_t files = 0, stamps = 0;

	for (size_t i = 0; i < c->file_count; i++)
		if (c->files[i].cluster != cluster)
			c->files[files++] = c->files[i];
	for (size_t i = 0; i < c->stamp_count; i++)
		if (c->stamps[i].cluster != cluster)
			c->stamps[stamps++] = c->stamps[i];
	c->file_count = files;
	c->stamp_count = stamps;
}

void fsd_catalog_clear(struct fsd_catalog *c)
{
	free(c->files);
	free(c->stamps);
	*c = (struct fsd_catalog){0};
}

/* The number of files that end at entry `index` or earlier. */
static size_t count_up_to(const struct fsd_catalog *c, uint64_t index)
{
	size_t low = 0, high = c->file_count;

	while (low < high) {
		const size_t middle = low + (high - low) / 2;

		if (c->files[middle].last <= index)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

const struct fsd_archived *fsd_catalog_part(const struct fsd_catalog *c, uint32_t cluster,
					    uint64_t index)
{
	for (size_t i = count_up_to(c, index - 1); i < c->file_count; i++)
		if (!c->files[i].is_base && c->files[i].cluster == cluster &&
		    c->files[i].first <= index)
			return &c->files[i];
	return NULL;
}

const struct fsd_archived *fsd_catalog_base(const struct fsd_catalog *c, uint32_t cluster,
					    uint64_t index)
{
	for (size_t i = count_up_to(c, index); i--;)
		if (c->files[i].is_base && c->files[i].cluster == cluster)
			return &c->files[i];
	return NULL;
}

const struct fsd_stamp *fsd_catalog_stamp(const struct fsd_catalog *c, uint32_t cluster,
					  enum fsd_stamp_kind kind)
{
	for (size_t i = c->stamp_count; i--;)
		if (c->stamps[i].kind == kind && c->stamps[i].cluster == cluster)
			return &c->stamps[i];
	return NULL;
}

uint64_t fsd_catalog_reach(const struct fsd_catalog *c, uint32_t cluster, uint64_t index)
{
	for (size_t i = count_up_to(c, index); i < c->file_count; i++)
		if (!c->files[i].is_base && c->files[i].cluster == cluster &&
		    c->files[i].first <= index + 1)
			index = c->files[i].last;
	return index;
}

const struct fsd_archived *fsd_catalog_whole_base(const struct fsd_catalog *c, uint32_t cluster,
						  uint64_t index)
{
	for (size_t i = count_up_to(c, index); i--;)
		if (c->files[i].is_base && c->files[i].cluster == cluster &&
		    fsd_catalog_reach(c, cluster, c->files[i].first) >= c->files[i].last)
			return &c->files[i];
	return NULL;
}

bool fsd_catalog_restores(const struct fsd_catalog *c, uint32_t cluster, uint64_t index)
{
	const struct fsd_archived *base = fsd_catalog_whole_base(c, cluster, UINT64_MAX);

	return base && fsd_catalog_reach(c, cluster, base->first) >= index;
}

bool fsd_catalog_misses(const struct fsd_catalog *c, const struct fsd_archived *lost)
{
	for (size_t i = 0; !lost->is_base && i < c->file_count; i++) {
		const struct fsd_archived *oldest = &c->files[i];

		if (oldest->is_base && oldest->cluster == lost->cluster)
			return oldest->first < lost->last &&
			       fsd_catalog_reach(c, lost->cluster,
						 MAX(lost->first - 1, oldest->first)) < lost->last;
	}
	return false;
}

uint64_t fsd_catalog_upload_position(const struct fsd_catalog *spool, uint32_t cluster)
{
	uint64_t index = 0;

	for (size_t i = 0; i < spool->file_count; i++) {
		const struct fsd_archived *a = &spool->files[i];

		if (a->cluster == cluster && (a->is_base || a->is_sent))
			index = MAX(index, a->is_base ? a->first : a->last);
	}
	return index;
}

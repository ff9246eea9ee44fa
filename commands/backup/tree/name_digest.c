/* See name_digest.h. */
#include "backup/tree/name_digest.h"

#include <string.h>
#include <xxhash.h>
#include "backup/tree/walk.h"

static bool has_side_suffix(const char *name)
{
	const char *suffix = strrchr(name, '-');

	for (unsigned i = 0; suffix && i < FSD_SIDES; i++)
		if (!strcmp(suffix, fsd_side_suffixes[i]))
			return true;
	return false;
}

static int add_name(void *digest, struct fsd_entry *e)
{
	if (!has_side_suffix(e->name))
		*(uint64_t *)digest += XXH3_64bits_withSeed(e->path, strlen(e->path), e->st.st_ino);
	return 0;
}

static void skip(void *digest, const char *path, int error)
{
}

uint64_t fsd_name_digest(int root_fd)
{
	uint64_t digest = 0;

	fsd_walk(&(struct fsd_walk){.visit = add_name,
				    .fail = skip,
				    .ctx = &digest,
				    .is_brief = true},
		 root_fd);
	return digest;
}

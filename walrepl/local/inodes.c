/* Finds the entry of a local file with several names by the inode number of its backing file. See links.h. */
#include <dirent.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/io.h"
#include "local/inside.h"

static bool has_number(const void *one, const void *number)
{
	return ((const struct wrep_local *)one)->linked_ino == *(const ino_t *)number;
}

/* Is the inode number still this file's? Without a name or a descriptor of the backing file, another may have got it. */
static bool owns_number(const struct wrep_local *one)
{
	return one->file->refs && !one->is_revoked && !one->file->became &&
	       (!one->is_gone || one->anchor_fd >= 0);
}

struct wrep_local *wrep_local_linked(struct wrep_locals *l, ino_t number)
{
	struct wrep_local *one = wrep_map_find(&l->linked, &number, sizeof number, has_number);

	if (!one || owns_number(one))
		return one;
	wrep_local_forget_links(l, one);
	return NULL;
}

void wrep_local_note_links(struct wrep_locals *l, struct wrep_local *one, ino_t number)
{
	if (one->linked_ino || wrep_local_linked(l, number))
		return;
	one->linked_ino = number;
	one->anchor_fd = -1;
	if (wrep_map_add(&l->linked, &number, sizeof number, one))
		abort();
}

void wrep_local_forget_links(struct wrep_locals *l, struct wrep_local *one)
{
	if (!one->linked_ino)
		return;
	wrep_map_remove(&l->linked, &one->linked_ino, sizeof one->linked_ino, one);
	one->linked_ino = 0;
	if (one->anchor_fd >= 0)
		close(one->anchor_fd);
}

nlink_t wrep_local_count_names(const struct wrep_locals *l, const struct stat *st)
{
	DIR *saved = st->st_nlink > 1 ? wrep_opendir_at(l->w->config.state_fd, SAVED) : NULL;
	nlink_t count = st->st_nlink;

	if (!saved)
		return count;
	for (const struct dirent *entry; count > 1 && (entry = readdir(saved));)
		count -= strtoull(entry->d_name, NULL, 10) == st->st_ino;
	closedir(saved);
	return count;
}

/* See hard_links.h. */
#include "backup/tree/hard_links.h"

#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "client/cli.h"

#define KEY_SIZE 40
#define SHOWN 10

static const char *key_of(const struct stat *st, char key[KEY_SIZE])
{
	(void)snprintf(key, KEY_SIZE, "%jx %jx", (uintmax_t)st->st_dev, (uintmax_t)st->st_ino);
	return key;
}

static bool has_several_names(const struct stat *st)
{
	return !S_ISDIR(st->st_mode) && st->st_nlink > 1;
}

int fsd_hard_links_note(json_t **firsts, const char *path, const struct stat *st)
{
	char key[KEY_SIZE];

	if (!has_several_names(st))
		return 0;
	if (!*firsts)
		*firsts = json_object();
	return json_object_set_new(*firsts, key_of(st, key), json_string_nocheck(path)) ? -ENOMEM
											: 0;
}

const char *fsd_hard_links_first(const json_t *firsts, const struct stat *st)
{
	char key[KEY_SIZE];

	if (!has_several_names(st))
		return NULL;
	return json_string_value(json_object_get(firsts, key_of(st, key)));
}

int fsd_hard_link_store(const struct fsd_sink *to, const struct fsd_sink *first)
{
	struct stat st;

	if (fstatat(first->dir_fd, first->name, &st, AT_SYMLINK_NOFOLLOW))
		return -errno;
	if (fsd_name_leads_to(to->dir_fd, to->name, &st))
		return 1;
	if (to->overwrites && unlinkat(to->dir_fd, to->name, 0) && errno != ENOENT)
		return -errno;
	return linkat(first->dir_fd, first->name, to->dir_fd, to->name, 0) ? -errno : 0;
}

bool fsd_hard_link_needs_copy(int result, const char *path)
{
	static unsigned told;

	if (result != -EPERM && result != -EXDEV && result != -EMLINK && result != -EOPNOTSUPP &&
	    result != -ENOSYS)
		return false;
	fsd_sink_note_loss();
	if (told++ < SHOWN)
		fsd_complain(
			"%s becomes a separate copy, because the destination refuses this hard "
			"link: %s",
			path, strerror(-result));
	return true;
}

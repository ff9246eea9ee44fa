/* See writers.h. */
#include "backup/writers.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/json.h"
#include "base/open_files.h"
#include "base/values.h"
#include "client/client.h"
#include "scope.h"

#define KEY_SIZE 24

struct search {
	unsigned device;
	pid_t daemon;
	json_t *inodes; /* a set of key_of()s */
};

static const char *key_of(uint64_t inode, char key[KEY_SIZE])
{
	snprintf(key, KEY_SIZE, "%" PRIx64, inode);
	return key;
}

static void note_file(const struct fsd_open_file *file, void *search)
{
	const struct search *s = search;
	char key[KEY_SIZE];

	if (!file->major && file->device == s->device && file->is_writable)
		json_object_set_new(s->inodes, key_of(file->inode, key), json_true());
}

static int note_process(const struct fsd_process *process, void *search)
{
	const struct search *s = search;

	if (process->pid == s->daemon || process->pid == getpid())
		return 0;
	return fsd_process_descriptors(process, note_file, search);
}

static json_t *inodes_with_writers(const struct fsd_mountinfo *mount)
{
	json_auto_t *daemon = fsd_client_ask(mount->source, json_pack("{s:s}", "command", "pid"));
	struct search s = {mount->device, (pid_t)fsd_number_at(daemon, "pid"), json_object()};

	fsd_process_visit_all(note_process, &s);
	return s.inodes;
}

json_t *fsd_writers_to_spare(const struct fsd_mountinfo *mount, int root_fd, const json_t *listed)
{
	json_auto_t *inodes = NULL;
	json_t *item, *names = json_object();
	size_t i;

	json_array_foreach(listed, i, item)
	{
		AUTO_FREE char *name = fsd_bytes_of(json_object_get(item, "name"));
		char key[KEY_SIZE];
		struct stat st;

		if (!name || fsd_says_at(item, "mode", "wal") || fsd_says_at(item, "mode", "file"))
			continue;
		if (!inodes)
			inodes = inodes_with_writers(mount);
		if (json_object_size(inodes) && !fstatat(root_fd, name, &st, AT_SYMLINK_NOFOLLOW) &&
		    json_object_get(inodes, key_of(st.st_ino, key)))
			json_object_set_new_nocheck(names, name, json_true());
	}
	return names;
}

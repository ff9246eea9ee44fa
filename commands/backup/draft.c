/* See draft.h. */
#include "backup/draft.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include "backup/backup.h"
#include "backup/tree/holes.h"
#include "base/identity.h"
#include "scope.h"

#define PREFIX FSD_RESTORE_MARKER "."

static uint32_t hash_of(const char *key)
{
	uint32_t hash = 2166136261U; /* FNV-1a */

	for (; *key; key++)
		hash = (hash ^ (uint8_t)*key) * 16777619U;
	return hash;
}

int fsd_draft_begin(struct fsd_draft *draft, int top_fd, const char *key, bool is_private)
{
	*draft = (struct fsd_draft){.file.dir_fd = top_fd, .top_fd = top_fd};
	snprintf(draft->name, sizeof(draft->name), PREFIX "%08" PRIx32 "%016" PRIx64, hash_of(key),
		 fsd_identity_random64());
	memcpy(draft->file.name, draft->name, sizeof(draft->name));
	if (!is_private)
		return 0;
	if (mkdirat(top_fd, draft->name, 0700))
		return -errno;
	AUTO_CLOSE int fd = openat(top_fd, draft->name, FSD_OPEN_DIRECTORY);
	struct stat st;

	if (fd < 0 || fstat(fd, &st))
		return -errno;
	/* The mount point's owner may have put another directory in its place. */
	if (st.st_uid != geteuid() || (st.st_mode & 077))
		return -EEXIST;
	draft->file.dir_fd = TAKE_FD(fd);
	return 0;
}

int fsd_draft_rename(const struct fsd_draft *draft, const struct fsd_sink *to)
{
	const struct fsd_sink *from = &draft->file;
	const unsigned flags = to->overwrites ? 0 : RENAME_NOREPLACE;

	return renameat2(from->dir_fd, from->name, to->dir_fd, to->name, flags) ? -errno : 0;
}

int fsd_draft_finish(const struct fsd_draft *draft, const struct fsd_sink *to, int result)
{
	if (!result)
		result = fsd_draft_rename(draft, to);
	if (result)
		fsd_tree_remove(draft->file.dir_fd, draft->file.name);
	return result;
}

void fsd_draft_end(const struct fsd_draft *draft)
{
	if (draft->file.dir_fd == draft->top_fd)
		return;
	close(draft->file.dir_fd);
	unlinkat(draft->top_fd, draft->name, AT_REMOVEDIR);
}

bool fsd_draft_has_key(const char *name, const char *key)
{
	char prefix[sizeof(PREFIX) + 8];

	snprintf(prefix, sizeof(prefix), PREFIX "%08" PRIx32, hash_of(key));
	return !strncmp(name, prefix, strlen(prefix));
}

struct search {
	fsd_draft_filter *is_left;
	const void *ctx;
	int top_fd;
	uint64_t bytes;
};

static bool is_selected(const struct search *s, const char *name)
{
	return !strncmp(name, PREFIX, strlen(PREFIX)) && s->is_left(s->ctx, name);
}

static int add_bytes(void *search, struct fsd_entry *e)
{
	((struct search *)search)->bytes += fsd_holes_stored_bytes(&e->st);
	return 0;
}

static int measure(void *search, const char *name)
{
	struct search *s = search;
	struct stat st;

	if (!is_selected(s, name))
		return 0;
	AUTO_CLOSE const int fd = openat(s->top_fd, name, FSD_OPEN_DIRECTORY);

	if (fd >= 0)
		fsd_walk(&(struct fsd_walk){add_bytes, .ctx = s, .root = name}, fd);
	else if (!fstatat(s->top_fd, name, &st, AT_SYMLINK_NOFOLLOW))
		s->bytes += fsd_holes_stored_bytes(&st);
	return 0;
}

uint64_t fsd_drafts_stored_bytes(const char *data, fsd_draft_filter *is_left, const void *ctx)
{
	AUTO_CLOSE const int fd = open(data, O_PATH | O_CLOEXEC);
	struct search s = {is_left, ctx, .top_fd = fd};

	fsd_each_name(fd, measure, &s);
	return s.bytes;
}

static int remove_selected(void *search, const char *name)
{
	if (is_selected(search, name))
		fsd_tree_remove(((const struct search *)search)->top_fd, name);
	return 0;
}

void fsd_drafts_remove(int top_fd, fsd_draft_filter *is_left, const void *ctx)
{
	fsd_each_name(top_fd, remove_selected, &(struct search){is_left, ctx, .top_fd = top_fd});
}

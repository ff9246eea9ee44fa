/* See growth.h. Each tracked file is read twice, so their number is bounded, and a large one must have changed recently. */
#include "backup/tree/growth.h"

#include <fcntl.h>
#include <openssl/evp.h>
#include <openssl/sha.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>
#include "backup/tree/holes.h"
#include "backup/tree/sink.h"
#include "scope.h"
#include "whole.h"

#define FILES_MAX 256
#define LARGE_BYTES (16 << 20)
#define RECENT_S 3600
#define PIECE_BYTES (1U << 20)

struct fsd_growing {
	char *path;
	struct stat offered;
	off_t read_bytes;
	struct timespec mtime; /* at that size */
	EVP_MD_CTX *read;      /* the digest of those bytes; NULL: the file is not tracked */
	EVP_MD_CTX *stored;    /* the digest of the bytes in the backup */
};

struct fsd_growth {
	int root_fd;
	void (*has_read)(void *ctx, size_t bytes);
	void *ctx;
	size_t count;
	struct fsd_growing files[FILES_MAX];
	char piece[PIECE_BYTES];
};

struct fsd_growth *fsd_growth_new(int root_fd, void (*has_read)(void *ctx, size_t bytes), void *ctx)
{
	struct fsd_growth *g = calloc(1, sizeof(*g));

	if (g) {
		g->root_fd = root_fd;
		g->has_read = has_read;
		g->ctx = ctx;
	}
	return g;
}

static void clear_file(struct fsd_growing *file)
{
	free(file->path);
	EVP_MD_CTX_free(file->read);
	EVP_MD_CTX_free(file->stored);
	*file = (struct fsd_growing){0};
}

void fsd_growth_free(struct fsd_growth *g)
{
	for (size_t i = 0; g && i < g->count; i++)
		clear_file(&g->files[i]);
	free(g);
}

/* Begins a digest. NULL: out of memory. */
static EVP_MD_CTX *new_digest(void)
{
	EVP_MD_CTX *digest = EVP_MD_CTX_new();

	if (digest && EVP_DigestInit_ex(digest, EVP_sha256(), NULL))
		return digest;
	EVP_MD_CTX_free(digest);
	return NULL;
}

static bool is_older(const struct stat *a, const struct stat *b)
{
	return a->st_mtim.tv_sec != b->st_mtim.tv_sec ? a->st_mtim.tv_sec < b->st_mtim.tv_sec
						      : a->st_mtim.tv_nsec < b->st_mtim.tv_nsec;
}

/* An unused place, or else that of the oldest file if `st` is newer; or NULL. */
static struct fsd_growing *place_for(struct fsd_growth *g, const struct stat *st)
{
	struct fsd_growing *oldest = g->files;

	if (g->count < FILES_MAX)
		return &g->files[g->count++];
	for (size_t i = 1; i < FILES_MAX; i++)
		if (is_older(&g->files[i].offered, &oldest->offered))
			oldest = &g->files[i];
	return is_older(&oldest->offered, st) ? oldest : NULL;
}

/* Can the file be one that grows at its end? One that is mostly holes has its size in advance, and is written in place. */
static bool is_worth_reading(const struct stat *st)
{
	return st->st_size < LARGE_BYTES ||
	       (st->st_mtime >= time(NULL) - RECENT_S &&
		fsd_holes_stored_bytes(st) > (uint64_t)st->st_size / 2);
}

void fsd_growth_offer(struct fsd_growth *g, const char *path, const struct stat *st)
{
	struct fsd_growing *file = g && is_worth_reading(st) ? place_for(g, st) : NULL;

	if (!file)
		return;
	clear_file(file);
	file->offered = *st;
	file->path = strdup(path);
	file->read = file->path ? new_digest() : NULL;
}

static bool is_same_file(const struct stat *a, const struct stat *b)
{
	return a->st_dev == b->st_dev && a->st_ino == b->st_ino;
}

/* Reads what a tracked file has gained. False: it cannot be tracked any longer. */
static bool read_end(struct fsd_growth *g, struct fsd_growing *file)
{
	struct stat st;

	if (fstatat(g->root_fd, file->path, &st, AT_SYMLINK_NOFOLLOW) ||
	    !is_same_file(&st, &file->offered) || st.st_size < file->read_bytes)
		return false;
	file->mtime = st.st_mtim;
	if (st.st_size == file->read_bytes)
		return true;
	struct fsd_sink place;
	struct stat opened;
	AUTO_CLOSE const int dir_fd = fsd_sink_find(&place, g->root_fd, file->path, false);
	AUTO_CLOSE const int fd = dir_fd < 0 ? -1 : fsd_name_open_file(dir_fd, place.name, &opened);

	if (fd < 0 || !is_same_file(&opened, &st) || fsd_file_is_database(fd))
		return false;
	while (file->read_bytes < st.st_size) {
		const size_t len = MIN(sizeof(g->piece), (size_t)(st.st_size - file->read_bytes));

		if (rlog_read_exact(fd, g->piece, len, (uint64_t)file->read_bytes))
			return false;
		EVP_DigestUpdate(file->read, g->piece, len);
		file->read_bytes += (off_t)len;
		g->has_read(g->ctx, len);
	}
	return true;
}

void fsd_growth_read(struct fsd_growth *g, const json_t *inventory)
{
	for (size_t i = 0; g && i < g->count; i++) {
		struct fsd_growing *file = &g->files[i];

		if (file->read && (!json_object_get(inventory, file->path) || !read_end(g, file)))
			clear_file(file);
	}
}

struct fsd_growing *fsd_growth_rewind(struct fsd_growth *g, const char *path, struct stat *st)
{
	for (size_t i = 0; g && i < g->count; i++) {
		struct fsd_growing *file = &g->files[i];

		if (!file->read || !is_same_file(st, &file->offered) ||
		    strcmp(file->path, path) != 0)
			continue;
		if (file->stored || st->st_size <= file->offered.st_size ||
		    st->st_size < file->read_bytes)
			return NULL;
		file->stored = new_digest();
		if (!file->stored)
			return NULL;
		st->st_size = file->read_bytes;
		st->st_mtim = file->mtime;
		return file;
	}
	return NULL;
}

void fsd_growing_add(struct fsd_growing *file, const void *bytes, size_t len)
{
	if (file)
		EVP_DigestUpdate(file->stored, bytes, len);
}

bool fsd_growing_is_intact(struct fsd_growing *file)
{
	unsigned char seen[SHA256_DIGEST_LENGTH], stored[SHA256_DIGEST_LENGTH];

	return EVP_DigestFinal_ex(file->read, seen, NULL) &&
	       EVP_DigestFinal_ex(file->stored, stored, NULL) &&
	       !memcmp(seen, stored, sizeof(seen));
}

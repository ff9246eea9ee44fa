/* Directories read. A reader sees the names as of its first read, or of its last rewind.
 *
 * The kernel keeps the listing of a small directory that this node watches (core/name_cache.h). A reader may then begin in one listing and
 * continue in another. So its offsets are hashes of the names, and not positions.
 */
#include "ops/ops.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <xxhash.h>
#include "array.h"
#include "core/admission.h"
#include "core/catch_up.h"
#include "core/handle.h"
#include "core/inode.h"
#include "core/moved.h"
#include "core/request.h"
#include "locals.h"
#include "mount/numbers.h"
#include "mount/session.h"
#include "watched.h"

#define FIRST_HASH 3 /* the offsets below are those of "." and ".." */

struct name {
	char *text;
	mode_t type; /* see wrep_list_fn */
	uint64_t dir_id; /* of a directory that the reader has got; else 0 */
};

/* The names that one reader of the directory sees, as of its first read. */
struct fsd_listing {
	struct name *names;
	size_t count, room;
	uint32_t generation; /* 0: the kernel's cache is not used */
};

static void listing_clear(struct fsd_listing *listing)
{
	for (size_t i = 0; i < listing->count; i++)
		free(listing->names[i].text);
	free(listing->names);
	listing->names = NULL;
	listing->count = listing->room = 0;
}

int fsd_listing_add(void *arg, const char *name, mode_t type)
{
	struct fsd_listing *listing = arg;

	if (rlog_array_reserve(&listing->names, &listing->room, listing->count + 1,
			       sizeof(*listing->names)))
		return -ENOMEM;
	listing->names[listing->count] = (struct name){.text = strdup(name), .type = type};
	if (!listing->names[listing->count].text)
		return -ENOMEM;
	listing->count++;
	return 0;
}

static uint64_t hash_of(const char *name)
{
	if (!strcmp(name, ".") || !strcmp(name, ".."))
		return strlen(name);
	return FIRST_HASH + (XXH3_64bits(name, strlen(name)) >> 2);
}

static int compare_hashes(const void *a, const void *b)
{
	const uint64_t first = hash_of(((const struct name *)a)->text);
	const uint64_t second = hash_of(((const struct name *)b)->text);

	return (first > second) - (first < second);
}

/* The offset at which a reader continues behind name `i`. */
static uint64_t offset_after(const struct fsd_listing *listing, size_t i)
{
	return listing->generation ? hash_of(listing->names[i].text) : i + 1;
}

static size_t position_of(const struct fsd_listing *listing, uint64_t off)
{
	size_t low = 0, high = listing->count;

	while (low < high) {
		const size_t middle = low + (high - low) / 2;

		if (offset_after(listing, middle) <= off)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

static fuse_ino_t number_of(const struct fsd_handle *handle)
{
	return handle->inode ? handle->inode->id : FUSE_ROOT_ID;
}

bool fsd_listing_is_cached(const struct fsd_handle *handle)
{
	return handle->listing->generation;
}

void fsd_listing_each(const struct fsd_handle *handle, wrep_list_fn *each, void *arg)
{
	for (size_t i = 0; i < handle->listing->count; i++)
		each(arg, handle->listing->names[i].text, handle->listing->names[i].type);
}

int fsd_listing_inherit(struct fsd_handle *handle, bool is_cached)
{
	handle->listing = calloc(1, sizeof(*handle->listing));
	if (handle->listing && is_cached)
		handle->listing->generation = fsd_name_cache_listing_inherit(
			number_of(handle), wrep_dir_id(handle->inode ? handle->inode->dir : NULL));
	return handle->listing && is_cached == fsd_listing_is_cached(handle) ? 0 : -ENOMEM;
}

static void close_dir(struct fsd *fs, struct fsd_handle *handle)
{
	if (handle && handle->listing) {
		if (handle->listing->generation)
			fsd_name_cache_listing_closes(number_of(handle), handle->listing->generation);
		listing_clear(handle->listing);
		free(handle->listing);
	}
	fsd_handle_close(fs, handle, NULL);
}

/* 0 or -errno. */
static int open_dir(struct fsd *fs, struct fsd_handle *handle, uint64_t number)
{
	handle->listing = calloc(1, sizeof(*handle->listing));
	if (!handle->listing)
		return -ENOMEM;
	if (number == FUSE_ROOT_ID)
		return 0;
	handle->inode = fsd_inode_find(fs, number);
	if (!handle->inode || !handle->inode->dir || wrep_dir_check(handle->inode->dir) == -ESTALE)
		return -ESTALE;
	return 0;
}

static void describe(struct fsd_handle *handle, struct fuse_file_info *fi)
{
	handle->listing->generation = fsd_name_cache_listing_opens(number_of(handle), fi);
	fsd_handle_describe(handle, fi);
}

static void reply_opendir(struct fsd_pend *pend, int result)
{
	struct fsd_handle *handle = NULL;
	struct fuse_file_info fi = {0};

	if (result == -ETIMEDOUT && wrep_knows_names(pend->fs->wrep))
		result = 0;
	fsd_catch_up_report(pend, NULL, result);
	if (!result) {
		handle = fsd_handle_new(pend->fs, FSD_BY_READER, 0);
		result = handle ? open_dir(pend->fs, handle, pend->ino) : -ENOMEM;
	}
	if (result)
		fuse_reply_err(pend->req, -result);
	else
		describe(handle, &fi);
	if (result || fuse_reply_open(pend->req, &fi))
		close_dir(pend->fs, handle);
}

/* SQLite opens the directory inside a commit, with locks that a snapshot transfer and other nodes wait for. */
static bool is_kept(struct fsd *fs, fuse_ino_t number)
{
	struct fsd_inode *inode = number == FUSE_ROOT_ID ? NULL : fsd_inode_find(fs, number);
	const bool is_there =
		number == FUSE_ROOT_ID || (inode && inode->dir && !wrep_dir_is_gone(inode->dir));

	if (inode)
		fsd_inode_unref(fs, inode);
	return is_there && wrep_in_transfer(fs->wrep);
}

/* Like a lookup: which names there are is known once the node has caught up, and until then as of an earlier
 * time, if at all. */
static int start_opendir(struct fsd_pend *pend)
{
	struct fsd *fs = pend->fs;

	/* `df` opens the top directory, and must not wait. With strict reads the listing itself does. */
	if (fs->strict_reads && pend->ino == FUSE_ROOT_ID)
		return 0;
	/* The daemon opens the root of its own mount for its clone. */
	if (wrep_is_ready(fs->wrep) || pend->tid == getpid() || fsd_is_internal(fs, pend->req) ||
	    is_kept(fs, pend->ino))
		return 0;
	return fsd_catch_up_wait(pend, wrep_knows_names(fs->wrep));
}

void fsd_op_opendir(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	static const struct fsd_request_kind kind = {.enters = FSD_ENTERS_TO_READ,
						     .start = start_opendir,
						     .reply = reply_opendir};

	fsd_moved_walk(fuse_req_ctx(req)->pid, 0, 0, 0);
	fsd_request_begin(req, &kind, &(struct fsd_pend){.ino = ino});
}

void fsd_op_releasedir(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	struct fsd *fs = fsd_of(req);

	/* Else walrepl is closed, and this process soon gone. */
	if (fsd_enter_as(fs, req, true)) {
		close_dir(fs, fsd_handle_of(fs, fi));
		fsd_leave(fs);
	}
	fuse_reply_err(req, 0);
}

static fuse_ino_t number_of_dir(struct fsd *fs, const char *path, uint64_t *dir_id)
{
	struct wrep_dir *dir;
	fuse_ino_t number;

	if (!*path)
		return FUSE_ROOT_ID;
	if (wrep_dir_lookup(fs->wrep, path, &dir))
		return 0;
	number = fsd_inode_number_of_dir(fs, dir);
	*dir_id = wrep_dir_id(dir);
	wrep_dir_unref(dir);
	return number;
}

/* Number and type of `entry` in the directory `path`; false: it is there no more. Clears `*is_watchable` unless
 * a watch covers it. */
static bool look_at(struct fsd *fs, const char *path, struct name *entry, struct stat *st,
		    bool *is_watchable)
{
	const char *name = entry->text;
	char full[FSD_PATH_SIZE];
	struct wrep_file *file;
	const char *slash;

	if (snprintf(full, sizeof(full), "%s%s%s", path, *path ? "/" : "", name) >=
	    (int)sizeof(full))
		return false;
	if (!strcmp(name, "..")) {
		slash = strrchr(path, '/');
		full[slash ? slash - path : 0] = '\0';
	} else if (!strcmp(name, ".")) {
		strcpy(full, path);
	}
	st->st_mode = S_IFDIR;
	st->st_ino = number_of_dir(fs, full, &entry->dir_id);
	if (st->st_ino)
		return true;
	if (wrep_lookup(fs->wrep, full, &file))
		return false;
	st->st_mode = wrep_file_type(file);
	st->st_ino = fsd_inode_number(fs, file);
	*is_watchable = *is_watchable && wrep_file_is_watchable(file);
	wrep_file_unref(file);
	return true;
}

static const char *path_of(const struct fsd_handle *handle)
{
	return handle->inode ? wrep_dir_path(handle->inode->dir) : "";
}

static int listing_fill(struct fsd *fs, const struct fsd_handle *handle)
{
	struct fsd_listing *listing = handle->listing;
	int rv;

	listing_clear(listing);
	if (handle->inode && wrep_dir_is_gone(handle->inode->dir))
		return 0; /* nothing is in it any more */
	rv = fsd_listing_add(listing, ".", S_IFDIR);
	if (!rv)
		rv = fsd_listing_add(listing, "..", S_IFDIR);
	if (!rv)
		rv = wrep_list(fs->wrep, path_of(handle), fsd_listing_add, listing);
	if (!rv && listing->generation)
		qsort(listing->names, listing->count, sizeof(listing->names[0]), compare_hashes);
	return rv;
}

static void drop_and_end(struct fsd_pend *pend, int result)
{
	fsd_session_invalidate(pend->fs->session, pend->ino, 0, 0);
	fuse_reply_buf(pend->req, NULL, 0);
}

/* Ends a listing that the kernel must not keep. */
static void end_unkept(struct fsd *fs, fuse_req_t req, fuse_ino_t directory)
{
	static const struct fsd_request_kind kind = {.enters = FSD_ENTERS_ITSELF,
						     .start = fsd_fresh_start,
						     .reply = drop_and_end};
	struct fsd_pend *pend = fsd_pend_new(req, &(struct fsd_pend){.ino = directory});

	if (pend)
		pend->kind = &kind;
	if (!pend || !fsd_errands_push(fs->caught_up, pend))
		fuse_reply_err(req, pend ? ENOTCONN : ENOMEM);
	if (pend)
		fsd_pend_unref(pend);
}

static void read_after_transfer(fuse_req_t req, struct fsd_handle *handle, size_t size, off_t off);

/* A snapshot transfer hides the files that nobody has open. It does not end during wrep_paths_hold(), so this is asked after
 * the names were read. */
static bool hides_names(struct fsd *fs)
{
	return !wrep_knows_names(fs->wrep) && wrep_in_transfer(fs->wrep);
}

/* `look`: taken before the names are read, if that is from their beginning. */
static void read_names(fuse_req_t req, struct fsd_handle *handle, size_t size, off_t off,
		       const struct fsd_look *look)
{
	bool suits = look->is_watched, is_partial;
	struct fsd *fs = fsd_of(req);
	const struct fsd_listing *listing = handle->listing;
	const bool fills = !off || (listing->generation && !listing->count);
	struct stat st = {0};
	size_t used = 0, i;
	char *buf;
	int rv = 0;

	if (!fsd_enter(fs, req))
		return;
	wrep_paths_hold(fs->wrep);
	buf = malloc(size);
	if (!buf)
		rv = -ENOMEM;
	else if (handle->inode && wrep_dir_check(handle->inode->dir) == -ESTALE)
		rv = -ESTALE; /* a snapshot transfer has taken it away, which need not mean it is empty */
	else if (fills)
		rv = listing_fill(fs, handle);
	for (i = position_of(listing, (uint64_t)off); !rv && i < listing->count; i++) {
		const char *name = listing->names[i].text;
		size_t need;

		if (!look_at(fs, path_of(handle), &listing->names[i], &st, &suits)) {
			if (!fills || !listing->names[i].type)
				continue; /* removed meanwhile */
			/* Another node may just have renamed it, and the listing lacks the new name. */
			st.st_mode = listing->names[i].type;
			st.st_ino = fsd_numbers_next(fs->numbers, false);
			suits = false;
		}
		need = fuse_add_direntry(req, buf + used, size - used, name, &st,
					 (off_t)offset_after(listing, i));
		if (need > size - used)
			break;
		used += need;
	}
	is_partial = hides_names(fs);
	wrep_paths_let_go(fs->wrep);
	for (size_t got = position_of(listing, (uint64_t)off); got < i; got++)
		if (listing->names[got].dir_id)
			fsd_name_cache_expects(fs, listing->names[got].dir_id);
	if (is_partial && fills)
		listing_clear(handle->listing);
	if (!is_partial && used && (!off || listing->generation))
		fsd_name_cache_listed(look, listing->generation, suits && i == listing->count);
	if (is_partial)
		read_after_transfer(req, handle, size, off);
	else if (rv)
		fuse_reply_err(req, -rv);
	else if (!used && listing->generation &&
		 !fsd_name_cache_listing_may_end(number_of(handle), listing->generation))
		end_unkept(fs, req, number_of(handle));
	else
		fuse_reply_buf(req, buf, used);
	free(buf);
	fsd_leave(fs);
}

static void reply_read(struct fsd_pend *pend, int result)
{
	read_names(pend->req, pend->handle, pend->size, pend->off,
		   &(struct fsd_look){.number = number_of(pend->handle)});
}

static void read_fresh(fuse_req_t req, struct fsd_handle *handle, size_t size)
{
	static const struct fsd_request_kind kind = {.enters = FSD_ENTERS_ITSELF,
						     .start = fsd_fresh_start,
						     .reply = reply_read};

	fsd_fresh_names(req, &kind, &(struct fsd_pend){.handle = handle, .size = size});
}

static int start_after_transfer(struct fsd_pend *pend)
{
	return fsd_catch_up_wait(pend, wrep_knows_names(pend->fs->wrep));
}

static void reply_after_transfer(struct fsd_pend *pend, int result)
{
	if (result == -ETIMEDOUT && wrep_knows_names(pend->fs->wrep))
		result = 0;
	fsd_catch_up_report(pend, NULL, result);
	if (result)
		fuse_reply_err(pend->req, -result);
	else if (pend->off)
		reply_read(pend, 0);
	else
		read_fresh(pend->req, pend->handle, pend->size);
}

static void read_after_transfer(fuse_req_t req, struct fsd_handle *handle, size_t size, off_t off)
{
	static const struct fsd_request_kind kind = {.enters = FSD_ENTERS_TO_READ,
						     .start = start_after_transfer,
						     .reply = reply_after_transfer};

	fsd_request_begin(req, &kind,
			  &(struct fsd_pend){.handle = handle, .size = size, .off = off});
}

/* The first read catches up, and not the open: SQLite opens the directory in every commit with journal_mode=DELETE. During
 * a snapshot transfer it would find only the files that are open. */
void fsd_op_readdir(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off,
		    struct fuse_file_info *fi)
{
	struct fsd *fs = fsd_of(req);
	struct fsd_handle *handle = fsd_handle_of(fs, fi);
	struct fsd_look look = {.number = ino};
	bool has_to_wait;

	if (off) {
		read_names(req, handle, size, off, &look);
		return;
	}
	if (!fsd_enter(fs, req))
		return;
	has_to_wait = wrep_in_transfer(fs->wrep);
	look = fsd_name_cache_look(fs, ino);
	fsd_leave(fs);
	if (has_to_wait)
		read_after_transfer(req, handle, size, 0);
	else if (look.is_watched)
		read_names(req, handle, size, 0, &look);
	else
		read_fresh(req, handle, size);
}

/* Replicated names are durable already. After ENOSYS the kernel answers 0 by itself, which saves SQLite a request. */
void fsd_op_fsyncdir(fuse_req_t req, fuse_ino_t ino, int datasync, struct fuse_file_info *fi)
{
	struct fsd *fs = fsd_of(req);
	char path[FSD_PATH_SIZE];

	if (!fsd_enter(fs, req))
		return;
	wrep_paths_hold(fs->wrep);
	snprintf(path, sizeof(path), "%s", path_of(fsd_handle_of(fs, fi)));
	wrep_paths_let_go(fs->wrep);
	fuse_reply_err(req, -wrep_locals_sync(fs->wrep, path));
	fsd_leave(fs);
}

/* The files of databases: incarnations of the four that each has. */
#include "db/files.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <xxhash.h>
#include "base/wrep.h"
#include "db/db.h"
#include "db/local.h"
#include "db/table.h"
#include "pages/capture.h"
#include "record/entry.h"
#include "sqlite/names.h"

void wrep_db_backing_name(const struct wrep_db *db, enum wrep_kind kind,
			  char name[WREP_NAME_MAX + 16])
{
	wrep_names_file(db->name, kind, name);
}

int wrep_dir_fd(const struct wrep *w, enum wrep_kind kind)
{
	return kind == WREP_SHM ? w->config.shm_fd : w->config.data_fd;
}

int wrep_side_files_remove(struct wrep *w, const char *db)
{
	char name[WREP_FILE_NAME_SIZE];
	int rc = 0;

	for (enum wrep_kind kind = WREP_WAL; kind <= WREP_JOURNAL; kind++) {
		wrep_names_file(db, kind, name);
		/* A directory of that name is no side file. */
		if (unlinkat(wrep_dir_fd(w, kind), name, 0) < 0 && errno != ENOENT &&
		    errno != ENOTDIR && errno != EISDIR && errno != ENAMETOOLONG)
			rc = -errno;
	}
	return rc;
}

struct wrep_file *wrep_file_ref(struct wrep_file *f)
{
	atomic_fetch_add_explicit(&f->refs, 1, memory_order_relaxed);
	return f;
}

void wrep_file_unref(struct wrep_file *f)
{
	if (!f || atomic_fetch_sub(&f->refs, 1) != 1)
		return;
	if (f->fd >= 0)
		close(f->fd);
	wrep_db_unref(f->db);
	if (f->freed)
		f->freed(f);
	free(f);
}

enum wrep_kind wrep_file_kind(const struct wrep_file *f)
{
	return wrep_file_now((struct wrep_file *)f)->kind;
}

const char *wrep_file_name(const struct wrep_file *f)
{
	return wrep_file_now((struct wrep_file *)f)->name;
}

_Atomic(void *) *wrep_file_host_data(struct wrep_file *f)
{
	return &wrep_file_now(f)->host_data;
}

int wrep_file_fd(struct wrep_file *f)
{
	return f->fd;
}

int wrep_db_place_file(struct wrep_db *db, enum wrep_kind kind, int fd, ino_t ino)
{
	char name[WREP_NAME_MAX + 16];
	struct wrep_file *f;

	assert(kind < sizeof db->files / sizeof *db->files);
	assert(!db->files[kind]);
	wrep_db_backing_name(db, kind, name);
	f = calloc(1, sizeof *f + (kind == WREP_DB ? 0 : strlen(name) + 1));
	if (!f)
		return -ENOMEM;
	f->name = kind == WREP_DB ? db->name : strcpy(f->own_name, name);
	atomic_init(&f->refs, 1);
	f->kind = kind;
	f->fd = fd;
	f->ino = ino;
	f->db = wrep_db_ref(db);
	if (kind == WREP_WAL && fd >= 0) {
		int rc;

		assert(!db->capture);
		rc = wrep_capture_open(&db->capture, fd);
		if (rc < 0) {
			wrep_db_unref(db);
			free(f);
			return rc;
		}
	}
	db->files[kind] = f;
	return 0;
}

void wrep_db_file_renamed(struct wrep_db *db)
{
	db->files[WREP_DB]->name = db->name;
}

struct wrep_file *wrep_db_file(struct wrep_db *db, enum wrep_kind kind)
{
	struct wrep_file *f = db->files[kind];
	char name[WREP_NAME_MAX + 16];
	struct stat st = {0};
	int fd = -1;

	if (!f && kind != WREP_DB && db->files[WREP_DB] && db->life == WREP_LIVE &&
	    !wrep_db_is_plain(db)) {
		/* The daemon's own SQLite makes -wal and -shm as well. Before the applier has made
		 * the database itself, what lies under the name belonged to a former one. */
		wrep_db_backing_name(db, kind, name);
		if (!db->pins) {
			if (fstatat(wrep_dir_fd(db->w, kind), name, &st, AT_SYMLINK_NOFOLLOW) < 0 ||
			    !S_ISREG(st.st_mode))
				return NULL;
		} else {
			fd = openat(wrep_dir_fd(db->w, kind), name,
				    O_RDWR | O_CLOEXEC | O_NOFOLLOW);
			if (fd < 0)
				return NULL;
		}
		if (wrep_db_place_file(db, kind, fd, st.st_ino) < 0) {
			if (fd >= 0)
				close(fd);
			return NULL;
		}
		f = db->files[kind];
	}
	return f ? wrep_file_ref(f) : NULL;
}

void wrep_db_forget_file(struct wrep_db *db, enum wrep_kind kind)
{
	struct wrep_file *f = db->files[kind];

	assert(!f || (f->db == db && f->kind == kind));
	db->files[kind] = NULL;
	if (kind == WREP_WAL && db->capture) {
		db->up->db_closing(db);
		wrep_capture_close(db->capture);
		db->capture = NULL;
	}
	if (f && !db->pins && f->fd >= 0) { /* else whoever has it open goes on with it */
		close(f->fd);
		f->fd = -1;
	}
	wrep_file_unref(f);
}

void wrep_db_forget_files(struct wrep_db *db)
{
	for (int k = 0; k < 4; k++)
		wrep_db_forget_file(db, k);
}

struct wrep_file *wrep_db_take_file(struct wrep_db *db, enum wrep_kind kind)
{
	struct wrep_file *f = db->files[kind];

	db->files[kind] = NULL;
	return f;
}

int wrep_db_return_file(struct wrep_db *db, struct wrep_file *f)
{
	assert(f->db == db);
	assert(!db->files[f->kind]);
	db->files[f->kind] = f;
	wrep_db_file_renamed(db);
	if (!db->pins || f->fd >= 0)
		return 0;
	f->fd = openat(wrep_dir_fd(db->w, f->kind), f->name, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
	return f->fd < 0 ? -errno : 0;
}

struct wrep_capture *wrep_db_take_capture(struct wrep_db *db)
{
	struct wrep_capture *c = db->capture;

	db->capture = NULL;
	if (c && wrep_db_is_fenced(db)) /* the daemon's SQLite wrote behind its back */
		wrep_capture_forget(c);
	return c;
}

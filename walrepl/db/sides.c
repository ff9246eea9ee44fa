/* Hides the daemon's own side files. See sides.h. */
#include "db/sides.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>
#include "base/report.h"
#include "db/files.h"
#include "db/namesakes.h"
#include "locals.h"
#include "scope.h"
#include "sqlite/names.h"

bool wrep_sides_wal_is_empty(struct wrep_db *db)
{
	char name[WREP_FILE_NAME_SIZE];
	struct stat st;

	wrep_names_file(db->name, WREP_WAL, name);
	if (fstatat(wrep_dir_fd(db->w, WREP_WAL), name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ENOENT;
	return !st.st_size;
}

bool wrep_side_is_known(const struct wrep_file *f)
{
	return f && (f->kind == WREP_JOURNAL || f->is_used || f->was_shown);
}

static bool is_hidden(struct wrep_file *f) REQUIRES(f->db->lock)
{
	struct wrep_db *db = f->db;

	if (f->kind == WREP_DB || wrep_side_is_known(f))
		return false;
	if (f->kind == WREP_SHM || wrep_sides_wal_is_empty(db))
		return true;
	if (db->opens || !db->apply.last_closing || !wrep_db_is_current(db))
		return false;
	f->hid_frames = true;
	return true;
}

bool wrep_side_list(struct wrep_file *f)
{
	f->was_shown = !is_hidden(f);
	return f->was_shown;
}

void wrep_side_keep_name(struct wrep_db *db, enum wrep_kind kind)
{
	struct wrep_file *f = wrep_db_file(db, kind);

	if (f)
		f->was_shown = true;
	wrep_file_unref(f);
}

bool wrep_file_look(struct wrep_file *f)
{
	if (f->kind != WREP_WAL && f->kind != WREP_SHM)
		return true;
	LOCK_SCOPE(f->db->lock);
	if (!f->db->opens)
		return wrep_side_list(f);
	/* The last close may have returned already: the kernel sends RELEASE later. */
	f->was_shown |= f->is_used;
	return true;
}

void wrep_side_opened(struct wrep_file *f, int flags)
{
	if ((flags & O_ACCMODE) != O_RDONLY)
		f->is_used = true;
	else if (f->kind != WREP_JOURNAL) /* SQLite's readers open that to see if it is hot */
		f->was_shown = true;
}

void wrep_sides_closing(struct wrep_db *db)
{
	for (enum wrep_kind kind = WREP_WAL; kind <= WREP_SHM; kind++)
		if (db->files[kind] && db->files[kind]->is_used)
			db->files[kind]->was_shown = false;
}

void wrep_sides_inherit(struct wrep_db *db)
{
	for (enum wrep_kind kind = WREP_WAL; kind <= WREP_SHM; kind++)
		if (db->files[kind])
			db->files[kind]->is_used = false;
}

int wrep_sides_admit(struct wrep_db *db, int flags)
{
	struct wrep_file *wal = db->files[WREP_WAL];

	if (!wal || !wal->hid_frames)
		return 0;
	wal->hid_frames = false;
	if ((flags & O_ACCMODE) != O_RDONLY || wrep_sides_wal_is_empty(db))
		return 0;
	wal->was_shown = true;
	wrep_logf(db->w, 'W',
		  "refused to open a database: its -wal could not be checkpointed, and was missing "
		  "from a listing; repeat the copy database=%s",
		  db->name);
	return -EBUSY;
}

void wrep_sides_remove(struct wrep_db *db)
{
	for (enum wrep_kind kind = WREP_WAL; kind <= WREP_JOURNAL; kind++) {
		if (!db->files[kind] || db->life != WREP_LIVE)
			continue;
		if (!wrep_side_is_taken(db->w, db->name, kind))
			unlinkat(wrep_dir_fd(db->w, kind), db->files[kind]->name, 0);
		wrep_db_forget_file(db, kind);
	}
}

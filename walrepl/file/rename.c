/* An application renames a file or a directory. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include "base/wrep.h"
#include "db/db.h"
#include "db/directory.h"
#include "db/links.h"
#include "db/namesakes.h"
#include "db/naming.h"
#include "db/table.h"
#include "file/exchange.h"
#include "file/file.h"
#include "file/leftover.h"
#include "file/pair.h"
#include "file/special.h"
#include "local/links.h"
#include "local/local.h"
#include "local/undecided.h"
#include "names/names.h"
#include "sqlite/names.h"

/* May the ordinary local file have that name? An empty file may have any. */
static bool may_be_called(struct wrep_file *f, const char *to)
{
	return wrep_name_is_local(f->w, to) || wrep_names_is_side(to) || wrep_local_is_undecided(f);
}

/* Does the ordinary local file become a replicated one by that name? */
static bool is_promoted(struct wrep_file *f, const char *to)
{
	char base[WREP_PATH_MAX + 1];
	struct wrep *w = f->w;
	enum wrep_kind kind;
	struct stat st;

	if (!wrep_name_is_reserved(w, to) && wrep_undecided_needs_database(f, to))
		return true;
	if (!wrep_name_replicates_bytes(w, to) || !wrep_names_split(to, &kind, base) ||
	    wrep_name_is_reserved(w, to) ||
	    (wrep_name_is_for_local(w, to) && wrep_name_may_be_local(w, to)))
		return false;
	return wrep_local_stat(f, &st) == 0 && (S_ISREG(st.st_mode) || S_ISLNK(st.st_mode));
}

/* Can something on all nodes get that name? It stays there, also by the name of a file that would be made as a local one: who
 * renames wants no copy. 0 or -errno. */
static int admit_name(struct wrep *w, const char *to, unsigned flags)
{
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;
	struct wrep_file *f;
	struct wrep_dir *dir;

	if (!wrep_names_split(to, &kind, base))
		return wrep_name_refusal(to);
	if (wrep_name_is_reserved(w, to))
		return -EPERM;
	if (wrep_dir_lookup(w, to, &dir) == 0) {
		wrep_dir_unref(dir);
		return -EISDIR;
	}
	if ((flags & RENAME_NOREPLACE) && wrep_lookup(w, to, &f) == 0) {
		wrep_file_unref(f);
		return -EEXIST;
	}
	return 0;
}

int wrep_name_admit(struct wrep *w, const char *to, unsigned flags)
{
	return admit_name(w, to, flags);
}

/* A database stays one, whatever it is called then. */
static int rename_database(struct wrep_db *db, const char *from, const char *to, unsigned flags,
			   struct wrep_op *op)
{
	struct wrep_entry e;
	int rc = admit_name(db->w, to, flags);

	if (!rc)
		rc = wrep_rename_entry(db->w, from, to, flags, &e);
	return rc ? rc : wrep_db_rename(db, &e, op);
}

/* `from` is any name of `db`. */
static int rename_replicated(struct wrep_db *db, const char *from, const char *to, unsigned flags,
			     struct wrep_op *op)
{
	struct wrep_db *record, *target;
	int rc;

	if (!wrep_db_has_links(db))
		return rename_database(db, from, to, flags, op);
	record = wrep_db_record(db->w, from);
	target = wrep_db_by_name(db->w, to);
	if (wrep_links_follow(record) != db)
		rc = WREP_OUTDATED;
	else
		rc = target == db && !flags ? 0 : rename_database(record, from, to, flags, op);
	wrep_db_unref(target);
	wrep_db_unref(record);
	return rc;
}

static int rename_ordinary(struct wrep_file *f, const char *from, const char *to, unsigned flags,
			   struct wrep_op *op)
{
	if (wrep_local_is_special(f))
		return wrep_special_rename(f, to, flags, op);
	if (is_promoted(f, to)) {
		const int rc = admit_name(f->w, to, flags);

		return rc ? rc : wrep_promote(f, from, to, flags, op);
	}
	if (!wrep_name_may_be_local(f->w, to))
		return -EXDEV; /* the program then copies it */
	return may_be_called(f, to) ? wrep_local_rename(f, to, flags, op) : -EPERM;
}

/* `from` is not the name of a database. */
static int rename_other(struct wrep *w, const char *from, const char *to, unsigned flags,
			struct wrep_op *op)
{
	struct wrep_file *f;
	int rc = wrep_lookup(w, from, &f);

	if (rc)
		return rc == -EAGAIN ? -EROFS : rc; /* the node is not ready */
	if (wrep_undecided_is_replicated(f)) /* the other nodes get it first */
		rc = wrep_become(f, O_RDWR, op);
	else if (wrep_local_is(f, WREP_LOCAL_ORDINARY))
		rc = rename_ordinary(f, from, to, flags, op);
	else if (f->kind == WREP_DB) /* it has become one just now */
		rc = -ENOENT;
	else
		rc = wrep_orphan_rename(w, f, to, flags, op);
	wrep_file_unref(f);
	return rc;
}

static int prepare_pair(struct wrep *w, const char *from, const char *to, struct wrep_op *op)
{
	struct wrep_file *f;
	int rc;

	if (!wrep_pair_concerns_name(w, to) || wrep_lookup(w, from, &f))
		return 0;
	rc = wrep_pair_before_name(w, f, to, op);
	wrep_file_unref(f);
	return rc;
}

int wrep_rename(struct wrep *w, const char *from, const char *to, unsigned flags,
		struct wrep_op *op)
{
	enum wrep_kind kind;
	struct wrep_dir *dir;
	struct wrep_db *db;
	int rc;

	rc = wrep_locals_choose_name(w, to);
	if (!rc)
		rc = wrep_locals_choose_name(w, from);
	if (!rc)
		rc = wrep_pair_before_replace(w, from, op);
	if (!rc && flags != RENAME_NOREPLACE)
		rc = wrep_pair_before_replace(w, to, op);
	if (!rc && !flags)
		rc = wrep_pair_before_rename(w, from, to, op);
	if (!rc && op->notes.joins_id)
		return wrep_unlink(w, from, op);
	if (!rc)
		rc = prepare_pair(w, from, to, op);
	if (!rc && flags == RENAME_EXCHANGE)
		rc = prepare_pair(w, to, from, op);
	if (!rc && !flags)
		rc = wrep_name_vacate(w, from, to, op);
	if (rc)
		return rc;
	if (flags == RENAME_EXCHANGE)
		return wrep_exchange(w, from, to, op);
	if (flags & ~RENAME_NOREPLACE)
		return -EINVAL;
	if (wrep_dir_lookup(w, from, &dir) == 0) {
		rc = wrep_dir_rename(dir, to, flags, op);
		wrep_dir_unref(dir);
		return rc;
	}
	if (wrep_leftover_orphan(w, from, op) || wrep_leftover_remove(w, to, op))
		return WREP_AGAIN;
	kind = wrep_name_resolve(w, from, &db);
	if (kind == WREP_DB && db)
		rc = rename_replicated(db, from, to, flags, op);
	else
		rc = rename_other(w, from, to, flags, op);
	if (rc == -ENOENT && wrep_name_has_changed(w, from, db))
		rc = WREP_OUTDATED;
	wrep_db_unref(db);
	return rc;
}

/* An application renames a database, a directory, or a stray. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include "base/wrep.h"
#include "db/db.h"
#include "db/directory.h"
#include "db/local.h"
#include "db/naming.h"
#include "db/stray.h"
#include "db/table.h"
#include "db/undecided.h"
#include "file/promotion.h"
#include "file/stray.h"
#include "file/undecided.h"
#include "names/dir_rename.h"
#include "names/doubt.h"
#include "names/rename.h"
#include "sqlite/names.h"

static bool is_stray(struct wrep *w, const char *name)
{
	struct wrep_file *f = wrep_stray_find(w, name);

	wrep_file_unref(f);
	return f;
}

/* May what is called `from` have that name? An empty file, a socket and a named pipe may have any. */
static bool may_be_called(struct wrep *w, const char *from, const char *to)
{
	struct wrep_file *f;
	struct stat st;
	bool may;

	if (wrep_name_is_local(w, to) || wrep_names_is_side(to) || wrep_local_find(w, from, &f))
		return true;
	may = wrep_local_is_empty(f) ||
	      (wrep_local_stat(f, &st) == 0 && (S_ISSOCK(st.st_mode) || S_ISFIFO(st.st_mode)));
	wrep_file_unref(f);
	return may;
}

/* What is no database's is renamed here alone. -EXDEV: who moves it copies. */
static int rename_here(struct wrep *w, const char *from, const char *to, unsigned flags)
{
	struct wrep_file *f;

	if (wrep_local_find(w, from, &f))
		return -ENOENT;
	wrep_file_unref(f);
	if (!wrep_name_may_be_local(w, to))
		return -EXDEV;
	return may_be_called(w, from, to) ? wrep_local_rename(w, from, to, flags) : -EPERM;
}

/* Does the local file `from` become one of all nodes by that name? An empty file that is open and undecided does by what
 * is done to it next, unless something is there that it replaces. */
static bool is_promoted(struct wrep *w, const char *from, const char *to)
{
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;
	struct wrep_file *f;
	struct stat st;
	bool is;

	if (!w->config.replicates_files || !wrep_names_split(to, &kind, base) || kind != WREP_DB ||
	    (wrep_name_is_for_local(w, to) && wrep_name_may_be_local(w, to)) ||
	    wrep_local_find(w, from, &f))
		return false;
	is = wrep_local_stat(f, &st) == 0 && (S_ISREG(st.st_mode) || S_ISLNK(st.st_mode)) &&
	     (st.st_size || !wrep_undecided_is_replicated(f) || !wrep_name_may_be_local(w, to));
	wrep_file_unref(f);
	return is;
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
	if (kind != WREP_DB)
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

/* A database stays one, whatever it is called then. */
static int rename_database(struct wrep_db *db, const char *from, const char *to, unsigned flags,
			   struct wrep_op *op)
{
	struct wrep_entry e;
	int rc = admit_name(db->w, to, flags);

	if (!rc)
		rc = wrep_rename_entry(db->w, from, to, flags, &e);
	if (!rc)
		rc = wrep_name_confirm(db, from, op);
	return rc ? rc : wrep_db_rename(db, &e, op);
}

static int rename_local(struct wrep *w, const char *from, const char *to, unsigned flags,
			struct wrep_op *op)
{
	int rc;

	if (!is_promoted(w, from, to))
		return rename_here(w, from, to, flags);
	rc = admit_name(w, to, flags);
	return rc ? rc : wrep_promote(w, from, to, flags, op);
}

int wrep_rename(struct wrep *w, const char *from, const char *to, unsigned flags,
		struct wrep_op *op)
{
	enum wrep_kind kind;
	struct wrep_dir *dir;
	struct wrep_db *db;
	int rc;

	if (flags & ~RENAME_NOREPLACE)
		return -EINVAL;
	if (op->notes.has_renamed)
		return wrep_stray_renamed(w, to, op);
	if (wrep_dir_lookup(w, from, &dir) == 0) {
		rc = wrep_dir_rename(dir, to, flags, op);
		wrep_dir_unref(dir);
		return rc;
	}
	kind = wrep_name_resolve(w, from, &db);
	if (kind == WREP_DB)
		rc = db ? rename_database(db, from, to, flags, op) : -ENOENT;
	else if (kind == WREP_LOCAL && !is_stray(w, from))
		rc = rename_local(w, from, to, flags, op);
	else if (wrep_name_is_local(w, to) && !wrep_names_is_side(to))
		rc = -EXDEV;
	else
		rc = wrep_stray_rename(w, from, to, flags, op);
	if (rc == -ENOENT && wrep_name_has_changed(w, from, db))
		rc = WREP_OUTDATED;
	wrep_db_unref(db);
	return rc;
}

/* Two replicated names are exchanged by one RENAME entry, which names both by their IDs. names/dir_rename.c applies it. Two
 * local names are exchanged on this node alone. One of each is refused, because the other nodes would lose a name. */
#include "file/exchange.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include "apply/idle.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/directory.h"
#include "db/naming.h"
#include "db/table.h"
#include "file/file.h"
#include "local/local.h"
#include "names/names.h"
#include "sqlite/names.h"
#include "txn/proposal.h"

/* A name, and a reference to what it leads to: one of the three. */
struct side {
	const char *path;
	struct wrep_dir *dir;
	struct wrep_db *db;
	struct wrep_file *local;
};

static int resolve(struct wrep *w, struct side *s, struct wrep_op *op)
{
	int rc;

	if (wrep_dir_lookup(w, s->path, &s->dir) == 0)
		return 0;
	s->db = wrep_db_record(w, s->path);
	if (s->db)
		return 0;
	rc = wrep_lookup(w, s->path, &s->local);
	if (rc)
		return rc == -EAGAIN ? -EROFS : rc;   /* the node is not ready */
	if (wrep_undecided_is_replicated(s->local)) { /* the other nodes get it first */
		rc = wrep_become(s->local, O_RDWR, op);
		return rc ? rc : WREP_OUTDATED;
	}
	if (s->local->kind == WREP_DB) /* it has come just now */
		return WREP_OUTDATED;
	return wrep_local_is(s->local, WREP_LOCAL_ORDINARY) ? 0 : -EPERM;
}

static uint64_t id_of(const struct side *s)
{
	return s->dir ? s->dir->id : s->db->id;
}

/* May the replicated file or directory be called `to`? 0 or -errno. */
static int admit_name(struct wrep *w, const struct side *s, const char *to)
{
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;

	if (wrep_path_is_below(to, s->path))
		return -EINVAL;
	if (s->dir)
		return wrep_name_admits_directory(w, to);
	if (!wrep_names_split(to, &kind, base))
		return wrep_name_refusal(to);
	return wrep_name_is_reserved(w, to) ? -EPERM : 0;
}

static int commit_data(const struct side *s, uint64_t *committed_id, struct wrep_op *op)
{
	int rc;

	op->notes.committed_id = *committed_id;
	rc = wrep_commit_data_first(s->db, s->dir, op);
	*committed_id = op->notes.committed_id;
	return rc;
}

static int exchange_replicated(struct wrep *w, const struct side sides[2], struct wrep_op *op)
{
	const struct wrep_move m = {sides[0].path, sides[1].path, true};
	struct wrep_entry e;
	int rc = wrep_writers_may_go_on(w) ? 0 : -EROFS;

	for (int i = 0; i < 2 && !rc; i++) {
		rc = admit_name(w, &sides[i], sides[!i].path);
		if (!rc)
			rc = commit_data(&sides[i], &op->notes.exchanged_ids[i], op);
	}
	if (!rc)
		rc = wrep_idle_check(w, &m, op);
	if (!rc)
		rc = wrep_admit_move(w, m.to, m.from); /* the next call checks the other way */
	if (!rc)
		rc = wrep_rename_entry(w, m.from, m.to, 0, &e);
	if (rc)
		return rc;
	e.exchanges = true;
	e.db_id = id_of(&sides[0]);
	e.condition = (struct wrep_rename_condition){true, id_of(&sides[1]), INT64_MAX};
	e.precondition.replaced_dir = sides[1].dir ? sides[1].dir->id : 0;
	return wrep_propose(w, sides[0].db, &e, O_EXCL, op);
}

static bool stays_local(const struct side *s, const char *to)
{
	return s->local && (wrep_local_is_special(s->local) || wrep_name_is_local(s->local->w, to));
}

static int exchange_sides(struct wrep *w, const struct side sides[2], struct wrep_op *op)
{
	if (!strcmp(sides[0].path, sides[1].path) ||
	    (sides[0].local && sides[0].local == sides[1].local))
		return 0;
	if (!sides[0].local && !sides[1].local)
		return exchange_replicated(w, sides, op);
	if (!stays_local(&sides[0], sides[1].path) || !stays_local(&sides[1], sides[0].path))
		return -EXDEV;
	return wrep_local_exchange(sides[0].local, sides[1].local, op);
}

int wrep_exchange(struct wrep *w, const char *from, const char *to, struct wrep_op *op)
{
	struct side sides[2] = {{.path = from}, {.path = to}};
	int rc = 0;

	for (int i = 0; i < 2 && !rc; i++)
		rc = resolve(w, &sides[i], op);
	if (!rc)
		rc = exchange_sides(w, sides, op);
	for (int i = 0; i < 2; i++) {
		wrep_dir_unref(sides[i].dir);
		wrep_db_unref(sides[i].db);
		wrep_file_unref(sides[i].local);
	}
	return rc;
}

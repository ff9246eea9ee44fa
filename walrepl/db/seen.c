#include "db/seen.h"

#include <stdlib.h>
#include <string.h>
#include "db/files.h"
#include "db/table.h"

void wrep_seen_begin(struct wrep_db *db, const struct wrep_file *former)
{
	struct wrep_seen *seen = calloc(1, sizeof *seen);
	struct wrep_file *f = calloc(1, sizeof *f + strlen(former->name) + 1);

	if (!seen || !f || fstat(former->fd, &seen->st) < 0) {
		free(seen);
		free(f);
		return;
	}
	atomic_init(&f->refs, 1);
	f->name = strcpy(f->own_name, former->name);
	f->kind = WREP_DB;
	f->passing = true;
	f->fd = -1;
	f->db = wrep_db_ref(db);
	seen->file = f;
	wrep_db_extra(db)->seen = seen;
}

void wrep_seen_end(struct wrep_db *db)
{
	struct wrep_seen *seen = db->extra->seen;

	if (!seen)
		return;
	wrep_db_extra(db)->seen = NULL;
	seen->file->revoked = true;
	wrep_file_unref(seen->file);
	free(seen);
}

struct wrep_file *wrep_db_seen(struct wrep_db *db, enum wrep_kind kind)
{
	struct wrep_file *f = wrep_db_file(db, kind);

	return !f && kind == WREP_DB && db->extra->seen ? wrep_file_ref(db->extra->seen->file) : f;
}

/* See links.h. A file without hard links pays no memory for them. */
#include "db/links.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/queue.h>
#include "base/path.h"
#include "base/report.h"
#include "db/inside.h"
#include "scope.h"
#include "sqlite/names.h"

struct hard_link {
	char no_target[1];	       /* first: `db->link` points here, and owns the struct */
	const struct wrep_file *found; /* no reference: it is only compared */
	struct wrep_db *db, *file;
	LIST_ENTRY(hard_link) sibling; /* while it is shown */
};

/* The shown hard links to one file. It exists while there is one. */
struct family {
	uint64_t file_id;
	unsigned count;
	LIST_HEAD(, hard_link) links;
};

static struct hard_link *link_of(const struct wrep_db *db)
{
	return (struct hard_link *)db->link;
}

static bool is_of_file(const void *family, const void *id)
{
	return ((const struct family *)family)->file_id == *(const uint64_t *)id;
}

static struct family *family_of(const struct wrep_db *file) REQUIRES(file->w->lock)
{
	return wrep_map_find(&file->w->tables->links, &file->id, sizeof file->id, is_of_file);
}

void wrep_links_make(struct wrep_db *db, struct wrep_db *file)
{
	struct hard_link *link = malloc(sizeof *link);

	if (!link)
		abort();
	*link = (struct hard_link){.db = db, .file = file};
	file->listing.link_marks++;
	LOCK_SCOPE(db->lock);
	db->link = (char *)link;
}

struct wrep_db *wrep_links_follow(struct wrep_db *db)
{
	return db && wrep_db_is_hard_link(db) ? link_of(db)->file : db;
}

void wrep_links_show(struct wrep_db *db)
{
	struct hard_link *link = link_of(db);
	struct wrep_db *file = link->file;
	struct family *family = family_of(file);

	if (!family) {
		family = calloc(1, sizeof *family);
		if (!family ||
		    wrep_map_add(&db->w->tables->links, &file->id, sizeof file->id, family))
			abort();
		family->file_id = file->id;
	}
	LIST_INSERT_HEAD(&family->links, link, sibling);
	family->count++;
	file->listing.link_marks++;
}

void wrep_links_hide(struct wrep_db *db)
{
	struct hard_link *link = link_of(db);
	struct wrep_db *file = link->file;
	struct family *family = family_of(file);

	LIST_REMOVE(link, sibling);
	file->listing.link_marks--;
	if (--family->count)
		return;
	wrep_map_remove(&db->w->tables->links, &file->id, sizeof file->id, family);
	free(family);
}

void wrep_links_remove(struct wrep_db *db)
{
	link_of(db)->file->listing.link_marks--;
}

unsigned wrep_links_count(struct wrep_db *file)
{
	if (!wrep_db_has_links(file))
		return 0;
	LOCK_SCOPE(file->w->lock);
	const struct family *family = family_of(file);

	return family ? family->count : 0;
}

uint64_t wrep_links_newest(struct wrep_db *file, char path[WREP_PATH_MAX + 1])
{
	LOCK_SCOPE(file->w->lock);
	const struct family *family = family_of(file);
	const struct wrep_db *db = family ? LIST_FIRST(&family->links)->db : NULL;

	if (!db)
		return 0;
	(void)snprintf(path, WREP_PATH_MAX + 1, "%s", db->name);
	return db->id;
}

uint64_t wrep_links_next_side(struct wrep_db *file, uint64_t after_id, char path[WREP_PATH_MAX + 1])
{
	LOCK_SCOPE(file->w->lock);
	const struct family *family = family_of(file);
	const struct wrep_db *next = NULL;
	const struct hard_link *one;

	if (family)
		LIST_FOREACH(one, &family->links, sibling)
			if (one->db->id > after_id && (!next || one->db->id < next->id) &&
			    wrep_names_is_side(one->db->name))
				next = one->db;
	if (!next)
		return 0;
	(void)snprintf(path, WREP_PATH_MAX + 1, "%s", next->name);
	return next->id;
}

bool wrep_links_are_below(struct wrep_db *file, const char *dir)
{
	LOCK_SCOPE(file->w->lock);
	const struct family *family = family_of(file);
	const struct hard_link *link = family ? LIST_FIRST(&family->links) : NULL;

	while (link && !wrep_path_is_below(link->db->name, dir))
		link = LIST_NEXT(link, sibling);
	return link;
}

void wrep_links_note_lookup(struct wrep_db *db, const struct wrep_file *f)
{
	link_of(db)->found = f;
}

bool wrep_links_has_led_to(const struct wrep_db *db, const struct wrep_file *f)
{
	return f && link_of(db)->found == f;
}

void wrep_links_hold(struct wrep_db *file)
{
	file->listing.link_marks++;
}

void wrep_links_release(struct wrep_db *file)
{
	file->listing.link_marks--;
}

int wrep_links_admit_sqlite(struct wrep_db *db)
{
	if (!wrep_db_has_links(db))
		return 0;
	wrep_logf(db->w, 'W',
		  "write refused: the database has several names, which SQLite does not support; "
		  "remove all but one ('find -samefile' lists them) database=%s",
		  db->name);
	return -EMLINK;
}

int wrep_links_admit_side_copy(struct wrep_db *db, const char *name)
{
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;

	if (!wrep_db_has_links(db) || !wrep_names_split(name, &kind, base) ||
	    !strcmp(base, db->name))
		return 0;
	wrep_logf(db->w, 'W',
		  "refused a side file beside a hard link; copy the database instead of linking it "
		  "name=%s database=%s",
		  name, db->name);
	return -EPERM;
}

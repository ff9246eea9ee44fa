/* See namesakes.h. */
#include "db/namesakes.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "db/inside.h"
#include "map.h"
#include "scope.h"
#include "sqlite/names.h"

struct wrep_namesakes {
	pthread_mutex_t lock;
	struct wrep_map paths GUARDED_BY(lock);
	_Atomic unsigned count; /* most mounts have none, and never take the lock */
};

static struct wrep_namesakes *namesakes_of(struct wrep *w) UNCHECKED /* the pointer is constant */
{
	return w->tables->namesakes;
}

int wrep_namesakes_new(struct wrep *w) UNCHECKED /* no other thread runs yet */
{
	w->tables->namesakes = calloc(1, sizeof(struct wrep_namesakes));
	if (!w->tables->namesakes)
		return -ENOMEM;
	pthread_mutex_init(&w->tables->namesakes->lock, NULL);
	return 0;
}

void wrep_namesakes_free(struct wrep *w) UNCHECKED /* no other thread is left */
{
	struct wrep_namesakes *all = w->tables ? w->tables->namesakes : NULL;

	if (!all)
		return;
	wrep_map_clear(&all->paths);
	pthread_mutex_destroy(&all->lock);
	free(all);
}

void wrep_namesakes_add(struct wrep *w, const char *path)
{
	struct wrep_namesakes *all = namesakes_of(w);

	if (!wrep_names_is_side(path))
		return;
	LOCK_SCOPE(all->lock);
	if (wrep_map_add(&all->paths, path, strlen(path), (char *)path))
		abort(); /* as wrep_work_make() */
	all->count++;
}

void wrep_namesakes_remove(struct wrep *w, const char *path)
{
	struct wrep_namesakes *all = namesakes_of(w);

	if (!all->count || !wrep_names_is_side(path))
		return;
	LOCK_SCOPE(all->lock);
	wrep_map_remove(&all->paths, path, strlen(path), path);
	all->count--;
}

static bool is_equal(const void *item, const void *key)
{
	return strcmp(item, key) == 0;
}

bool wrep_is_namesake(struct wrep *w, const char *path)
{
	struct wrep_namesakes *all = namesakes_of(w);

	if (!all->count)
		return false;
	LOCK_SCOPE(all->lock);
	return wrep_map_find(&all->paths, path, strlen(path), is_equal);
}

bool wrep_side_is_taken(struct wrep *w, const char *db, enum wrep_kind kind)
{
	char name[WREP_FILE_NAME_SIZE];

	if (kind == WREP_DB || !namesakes_of(w)->count)
		return false;
	wrep_names_file(db, kind, name);
	return wrep_is_namesake(w, name);
}

bool wrep_any_side_is_taken(struct wrep *w, const char *db)
{
	return wrep_side_is_taken(w, db, WREP_WAL) || wrep_side_is_taken(w, db, WREP_SHM) ||
	       wrep_side_is_taken(w, db, WREP_JOURNAL);
}

/* Asserts a database's invariants at every unlock of its mutex. The world reports each unlock, and a table tells which mutexes
 * are those of databases.
 */
#include "clients/invariants.h"

#include <stdlib.h>
#include <sys/queue.h>
#include "db/table.h"
#include "txn/txn.h"
#include "world/world.h"

#define BUCKETS 1021

struct watched {
	LIST_ENTRY(watched) link;
	struct wrep_db *db;
	/* A daemon that crashes frees nothing, and the next one may get the same addresses. */
	const struct sim_node *node;
	unsigned life;
};

static LIST_HEAD(bucket, watched) buckets[BUCKETS];

struct wrep_db *__real_wrep_db_new(struct wrep *w, const char *name, uint64_t id);
struct wrep_db *__wrap_wrep_db_new(struct wrep *w, const char *name, uint64_t id);
void __real_wrep_version_clear(struct wrep_version *v);
void __wrap_wrep_version_clear(struct wrep_version *v);

static struct bucket *bucket_of(uintptr_t db)
{
	return &buckets[db / 16 % BUCKETS];
}

/* `db` need not be the address of a database. */
static struct watched *find(uintptr_t db)
{
	const struct sim_node *node = sim_fiber_node(sim_self());
	struct watched *each;

	LIST_FOREACH(each, bucket_of(db), link)
		if ((uintptr_t)each->db == db && each->node == node && each->life == node->life)
			break;
	return each;
}

struct wrep_db *__wrap_wrep_db_new(struct wrep *w, const char *name, uint64_t id)
{
	struct wrep_db *db = __real_wrep_db_new(w, name, id);
	const struct sim_node *node = sim_fiber_node(sim_self());
	struct watched *watched;

	if (!db)
		return NULL;
	watched = sim_alloc(sizeof(*watched));
	*watched = (struct watched){.db = db, .node = node, .life = node->life};
	LIST_INSERT_HEAD(bucket_of((uintptr_t)db), watched, link);
	return db;
}

/* A database calls this just before it is freed, and when a snapshot transfer keeps it. */
void __wrap_wrep_version_clear(struct wrep_version *v)
{
	struct watched *watched = find((uintptr_t)v - offsetof(struct wrep_db, state));

	if (watched && !watched->db->refs) {
		LIST_REMOVE(watched, link);
		free(watched);
	}
	__real_wrep_version_clear(v);
}

static void check(void *mutex)
{
	const struct watched *watched = find((uintptr_t)mutex - offsetof(struct wrep_db, lock));

	if (!watched)
		return;
	wrep_db_check(watched->db);
	wrep_txn_check(watched->db);
}

void invariants_begin(void)
{
	sim_before_unlock(check);
}

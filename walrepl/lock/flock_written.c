/* The set of other files that the process of a lock has written. */
#include "lock/flock.h"

#define UNAUDITED_MAX 64

void wrep_flock_note_written(struct wrep_flock *l, uint64_t id, uint64_t since_ns)
{
	struct wrep_written *file;

	HASH_FIND(hh, l->written, &id, sizeof id, file);
	if (file) {
		file->since_ns = since_ns < file->since_ns ? since_ns : file->since_ns;
		return;
	}
	file = malloc(sizeof *file);
	if (!file)
		abort(); /* as wrep_work_make() */
	*file = (struct wrep_written){.id = id, .since_ns = since_ns};
	HASH_ADD(hh, l->written, id, sizeof id, file);
	if (!file->hh.tbl)
		abort();
}

void wrep_written_clear(struct wrep_written **set)
{
	struct wrep_written *file = *set, *next;

	HASH_CLEAR(hh, *set);
	for (; file; file = next) {
		next = file->hh.next;
		free(file);
	}
}

bool wrep_flock_needs_audit(const struct wrep_flock *l)
{
	return HASH_COUNT(l->written) > 2 * l->audited_count + UNAUDITED_MAX;
}

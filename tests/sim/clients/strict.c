/* The requests that wait for a fresh node with --reads=strict, as in fusefs/ops/strict.c. */
#include "clients/kernel.h"
#include "reads.h"
#include "strict_reads.h"

static bool applies(void)
{
	return sim_has_strict_reads() && process_self();
}

static bool is_replicated(const struct inode *inode)
{
	return inode->file && wrep_file_kind(inode->file) == WREP_DB;
}

/* The path walks of a process that has locked a database with a rollback journal do not wait. */
static int admit_walk(struct mount *m)
{
	uint64_t numbers[PROCESS_FDS];
	size_t count = wrep_locks_of(m->wrep, process_visible_tid() ? process_id() : 0, numbers,
				     PROCESS_FDS);

	while (count--) {
		struct inode *inode = inode_find(m, numbers[count]);
		const bool has_journal =
			inode && wrep_file_has_rollback_journal(inode_get(inode)->file);

		inode_put(inode);
		if (has_journal)
			return request_fresh(m, 0);
	}
	return request_fresh(m, WREP_AGAIN);
}

static int admit_other(struct mount *m)
{
	return request_fresh(m, WREP_AGAIN);
}

int strict_admit_name(struct mount *m, const char *path)
{
	int (*admit)(struct mount * m) = admit_other;
	bool is_database = false;
	struct wrep_file *file;
	struct wrep_dir *dir;
	int rv;

	if (!applies())
		return 0;
	if (!wrep_dir_lookup(m->wrep, path, &dir)) {
		wrep_dir_unref(dir);
		return admit_walk(m);
	}
	if (!wrep_name_is_shared(m->wrep, path))
		return 0;
	if (!wrep_lookup(m->wrep, path, &file)) {
		is_database = wrep_file_is_database(file);
		if (!wrep_file_is_regular(file))
			admit = admit_walk;
		wrep_file_unref(file);
	}
	rv = admit(m);
	if (rv || is_database)
		return rv;
	request_catch_up(m, path);
	return admit(m);
}

int strict_admit_listing(struct mount *m)
{
	const int rv = applies() ? admit_other(m) : 0;

	if (rv || !applies())
		return rv;
	request_catch_up(m, "");
	return admit_other(m);
}

int strict_admit_open(struct inode *inode)
{
	int rv;

	if (!applies() || !is_replicated(inode))
		return 0;
	rv = admit_other(inode->mount);
	if (rv)
		return rv;
	request_catch_up_file(inode);
	return admit_other(inode->mount);
}

int strict_admit_read(struct inode *inode)
{
	if (!applies() || !(inode->dir || is_replicated(inode)))
		return 0;
	if (inode->file && wrep_file_is_regular(inode->file))
		return admit_other(inode->mount);
	return inode->file && wrep_file_is_database(inode->file) ? 0 : admit_walk(inode->mount);
}

int strict_admit_lock(struct inode *inode, const struct wrep_lock *lock)
{
	if (!applies() || lock->type != F_RDLCK ||
	    !wrep_lock_begins_read(inode->file, lock->bytes.first))
		return 0;
	return request_fresh(inode->mount, inode->is_shm ? -EAGAIN : WREP_AGAIN);
}

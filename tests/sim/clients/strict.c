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

int strict_admit_name(struct mount *m, const char *path)
{
	struct wrep_file *file;
	struct wrep_dir *dir;
	bool is_database = false;
	int rv;

	if (!applies())
		return 0;
	if (!wrep_dir_lookup(m->wrep, path, &dir)) {
		wrep_dir_unref(dir);
		return request_fresh(m);
	}
	if (!wrep_name_is_shared(m->wrep, path))
		return 0;
	if (!wrep_lookup(m->wrep, path, &file)) {
		is_database = wrep_file_is_database(file);
		wrep_file_unref(file);
	}
	rv = request_fresh(m);
	if (rv || is_database)
		return rv;
	request_catch_up(m, path);
	return request_fresh(m);
}

int strict_admit_listing(struct mount *m)
{
	const int rv = applies() ? request_fresh(m) : 0;

	if (rv || !applies())
		return rv;
	request_catch_up(m, "");
	return request_fresh(m);
}

int strict_admit_open(struct inode *inode)
{
	int rv;

	if (!applies() || !is_replicated(inode))
		return 0;
	rv = request_fresh(inode->mount);
	if (rv)
		return rv;
	request_catch_up_file(inode);
	return request_fresh(inode->mount);
}

int strict_admit_read(struct inode *inode)
{
	if (!applies())
		return 0;
	return inode->dir || (is_replicated(inode) && !wrep_file_is_database(inode->file))
		       ? request_fresh(inode->mount)
		       : 0;
}

int strict_admit_lock(struct inode *inode, const struct wrep_lock *lock)
{
	return applies() && lock->type == F_RDLCK &&
			       wrep_lock_begins_read(inode->file, lock->bytes.first)
		       ? request_fresh(inode->mount)
		       : 0;
}

/* The requests that wait for a fresh node with --reads=strict, as in fusefs/ops/strict.c. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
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

/* Is it a database with a rollback journal at or below `path`? */
static bool has_journal_below(struct inode *inode, const char *path)
{
	struct wrep *w = inode->mount->wrep;
	const size_t len = strlen(path);
	bool is_below;

	wrep_paths_hold(w);
	const char *name = wrep_file_name(inode->file);

	is_below = !len || (!strncmp(name, path, len) && (!name[len] || name[len] == '/'));
	wrep_paths_let_go(w);
	return is_below && wrep_file_has_rollback_journal(inode->file);
}

/* A process's way to a database with a rollback journal that it has locked does not wait. */
static int admit_walk(struct mount *m, const char *path)
{
	uint64_t numbers[PROCESS_FDS];
	size_t count = wrep_locks_of(m->wrep, process_visible_tid() ? process_id() : 0, numbers,
				     PROCESS_FDS);

	while (count--) {
		struct inode *inode = inode_find(m, numbers[count]);
		const bool is_on_the_way = inode && has_journal_below(inode_get(inode), path);

		inode_put(inode);
		if (is_on_the_way)
			return 0;
	}
	return request_fresh(m, WREP_AGAIN);
}

static int admit_other(struct mount *m)
{
	return request_fresh(m, WREP_AGAIN);
}

int strict_admit_name(struct mount *m, const char *path)
{
	bool is_database = false, is_walk = false;
	struct wrep_file *file;
	struct wrep_dir *dir;
	int rv;

	if (!applies())
		return 0;
	if (!wrep_dir_lookup(m->wrep, path, &dir)) {
		wrep_dir_unref(dir);
		return admit_walk(m, path);
	}
	if (!wrep_name_is_shared(m->wrep, path))
		return 0;
	if (!wrep_lookup(m->wrep, path, &file)) {
		is_database = wrep_file_is_database(file);
		is_walk = !wrep_file_is_regular(file);
		wrep_file_unref(file);
	}
	rv = is_walk ? admit_walk(m, path) : admit_other(m);
	if (rv || is_database)
		return rv;
	request_catch_up(m, path);
	return is_walk ? admit_walk(m, path) : admit_other(m);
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

static int admit_inode(struct inode *inode)
{
	struct mount *m = inode->mount;
	char path[PATH_BYTES];

	if (inode->file && wrep_file_is_regular(inode->file))
		return admit_other(m);
	wrep_paths_hold(m->wrep);
	const char *name = inode->dir ? wrep_dir_path(inode->dir) : wrep_file_name(inode->file);

	snprintf(path, sizeof(path), "%s", name ? name : "");
	wrep_paths_let_go(m->wrep);
	return name ? admit_walk(m, path) : admit_other(m);
}

int strict_admit_read(struct inode *inode)
{
	int rv;

	if (!applies() || !(inode->dir || is_replicated(inode)) ||
	    (inode->file && wrep_file_is_database(inode->file)))
		return 0;
	rv = admit_inode(inode);
	if (rv || !inode->file)
		return rv;
	request_catch_up_open_file(inode);
	return admit_inode(inode);
}

int strict_admit_lock(struct inode *inode, const struct wrep_lock_request *call)
{
	const int if_stale = inode->is_shm ? -EAGAIN : WREP_AGAIN;

	if (!applies() || call->lock.type != F_RDLCK ||
	    !wrep_lock_begins_read(inode->file, call->lock.bytes.first))
		return 0;
	return call->command == WREP_LOCK_WAIT ? request_fresh(inode->mount, if_stale)
					       : request_fresh_to_lock(inode->mount, if_stale);
}

/* Names looked up, and forgotten by the kernel.
 *
 * The kernel keeps the names of databases and -wals, once found. A name without a lifetime would be dropped with its
 * last open file, its inode with it, and with that all that was cached of its content. The next program to open
 * the database would read it from the daemon again (ten times the price of a warm point select).
 *
 * A name that another node has changed is expired by moved.c, a moment later: the kernel takes the directory's lock for
 * that, so the applier cannot wait for it. Until then the change is noticed when the name is used: walrepl answers ESTALE
 * for a database that is no longer called so, and the kernel looks the name up again.
 *
 * That cannot work for a renamed directory or regular file, which stays valid, nor for a missing name. The kernel keeps those only
 * in a directory that this node watches (core/name_cache.h). With strict reads, the same holds for the names of databases.
 *
 * With fresh reads, a lookup in any other directory first catches up with the cluster (reads.h). A lookup that finds a directory need not, because
 * other nodes announce its rename beforehand, and their other changes to it return only when this node shows them. SQLite's
 * probes for side files do not wait either.
 *
 * A directory that is renamed keeps its number, so that who has it open, or is in it, goes on. The kernel knows by the
 * answer what a program here has renamed. Of what happened elsewhere it learns when it looks up the new name: it
 * finds there a directory that it knows by another one, and moves it, with all that it keeps of what is in there
 * (d_splice_alias()). So who has seen the new name does not find the old one any more. For those who have not, the daemon
 * looks it up itself (moved.c), on a thread that may wait for the directory's lock.
 */
#include "ops/lookup.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <xxhash.h>
#include "base/process.h"
#include "core/admission.h"
#include "core/caller.h"
#include "core/catch_up.h"
#include "core/handle.h"
#include "core/inode.h"
#include "core/moved.h"
#include "core/own_change.h"
#include "core/recheck.h"
#include "core/reparent.h"
#include "core/request.h"
#include "links.h"
#include "locals.h"
#include "mount/clone.h"
#include "mount/numbers.h"
#include "mount/session.h"
#include "mount/status_socket.h"
#include "ops/ops.h"
#include "reads.h"
#include "unnamed.h"

/* ---- aliases ------------------------------------------------------------------------------------ */

#define UNSEEN_SLOTS 4096
/* The kernel may ask twice for one name: to check the entry that it has, and to replace it. */
#define ALIASES_MAX 2

/* The threads of an unseen PID namespace cannot be told apart, so their lookups are kept by name. */
static struct fsd_last_lookup unseen[UNSEEN_SLOTS];

/* The thread's last lookups. NULL: out of memory; the thread has then found nothing, because fsd_op_lookup() refused it. */
static struct fsd_last_lookup *slot_of(pid_t tid, uint64_t name_hash)
{
	struct fsd_caller *caller;

	if (!tid)
		return &unseen[name_hash % UNSEEN_SLOTS];
	caller = fsd_caller_of(tid);
	return caller ? &caller->lookup : NULL;
}

bool fsd_alias_is_due(pid_t tid, uint64_t parent, const char *name, uint64_t found)
{
	const uint64_t name_hash = fsd_moved_name_hash(parent, name);
	struct fsd_last_lookup *last = slot_of(tid, name_hash);

	if (!last)
		return false;
	if (last->name_hash != name_hash) {
		last->found_before = last->found;
		last->name_hash_before = last->name_hash;
		last->name_hash = name_hash;
		last->aliases = 0;
	}
	last->found = found;
	if (!tid || !found || found != last->found_before || last->aliases == ALIASES_MAX)
		return false;
	last->aliases++;
	return true;
}

uint64_t fsd_alias_found(pid_t tid, uint64_t parent, const char *name)
{
	const uint64_t name_hash = fsd_moved_name_hash(parent, name);
	const struct fsd_last_lookup *last = slot_of(tid, name_hash);

	if (!last)
		return 0;
	if (last->name_hash == name_hash)
		return last->found;
	return last->name_hash_before == name_hash ? last->found_before : 0;
}

static void forget(_Atomic uint64_t *found, uint64_t id)
{
	if (*found == id)
		atomic_compare_exchange_strong(found, &id, 0);
}

/* Forgets that the thread has found the inode `id`, which a program on this node has renamed. [any thread] */
static void alias_forget(struct fsd_caller *caller, uint64_t id)
{
	forget(&caller->lookup.found, id);
	forget(&caller->lookup.found_before, id);
}

void fsd_alias_keeps(struct fsd_inode *inode, uint64_t parent, const char *name)
{
	if (!inode->file || !strcmp(name, ".") || wrep_file_kind(inode->file) != WREP_DB)
		return;
	inode->times_kept++;
	inode->known_as = inode->kept_as = fsd_moved_name_hash(parent, name);
}

/* May the kernel still find the inode by another name, which it has kept for a database? One that is emptied or overwritten
 * keeps its inode in a rename. The expiry of its name waits for a rename that has used that name. */
static bool has_former_name(struct fsd *fs, struct fsd_inode *inode, uint64_t parent,
			    const char *name)
{
	const uint64_t kept_as = inode->kept_as;

	if (!kept_as || !strcmp(name, ".") || kept_as == fsd_moved_name_hash(parent, name))
		return false;
	if (wrep_rename_is_unannounced(fs->wrep) || fsd_moved_is_busy()) /* in this order */
		return true;
	forget(&inode->kept_as, kept_as);
	return false;
}

/* Counts an alias for an inode with a former name. The limit lets the retry of a call succeed that /proc does not show. */
static bool may_alias_renamed(pid_t tid, const struct fsd_inode *inode)
{
	const uint64_t parts[] = {(uint64_t)tid, inode->id, inode->times_kept};
	const uint64_t key = XXH3_64bits(parts, sizeof(parts));
	struct fsd_last_lookup *last = slot_of(tid, 0);

	if (!last)
		return false;
	if (atomic_exchange(&last->renamed, key) != key)
		last->renamed_aliases = 0;
	return last->renamed_aliases++ < ALIASES_MAX;
}

/* Notes that the kernel gets the inode under this name. `reaches_unseen`: an unseen thread may use this answer. */
static void note_name(struct fsd_inode *inode, uint64_t parent, const char *name,
		      bool reaches_unseen)
{
	if (!strcmp(name, ".") || (!reaches_unseen && !inode->known_as))
		return;
	inode->known_as = fsd_moved_name_hash(parent, name);
	inode->unseen_aliases = 0;
}

/* Counts an alias for a thread of an unseen PID namespace. A rename that has found the inode under its previous name holds up
 * the expiry of that name, or of a directory's new one. */
static bool may_alias_unseen(struct fsd *fs, struct fsd_inode *inode, uint64_t parent,
			     const char *name)
{
	const uint64_t previous = inode->known_as, now = fsd_moved_name_hash(parent, name);

	if (inode->file && wrep_file_has_replaced(inode->file))
		return false;
	return previous && previous != now &&
	       (wrep_rename_is_unannounced(fs->wrep) ||
		fsd_moved_expires(inode->dir ? now : previous)) &&
	       inode->unseen_aliases++ < ALIASES_MAX;
}

/* ---- lookups ------------------------------------------------------------------------------------ */

double fsd_directory_moment(const struct fsd *fs, fuse_ino_t directory)
{
	/* The kernel checks a directory's mode right after it has looked it up. This timeout, which is rounded up to one
	 * jiffy, saves that request. Another node's change of the mode ends it sooner (moved.c). */
	return fs->strict_reads || fsd_name_cache_is_barred(directory) ? 0 : 1e-6;
}

/* Seconds for which the kernel may keep the name. */
static double name_timeout(const struct fsd *fs, const struct fsd_inode *inode)
{
	struct wrep_file *file = inode->file;

	if (file && wrep_file_has_links(file))
		return 0;
	if (file && wrep_file_kind(file) == WREP_WAL)
		return FSD_KEPT_S;
	return file && !fs->strict_reads && wrep_file_is_database(file) ? FSD_KEPT_S : 0;
}

static int look_up_path(struct fsd *fs, pid_t tid, fuse_ino_t parent, const char *name,
			struct fsd_inode **out)
{
	char path[FSD_PATH_SIZE];
	struct wrep_file *file;
	struct wrep_dir *dir;
	int rv = fsd_path(fs, parent, name, path);

	if (rv)
		return rv;
	if (wrep_dir_lookup(fs->wrep, path, &dir) == 0) {
		*out = fsd_inode_of_dir(fs, dir);
		return *out ? 0 : -ENOMEM;
	}
	rv = wrep_lookup(fs->wrep, path, &file);
	if (rv)
		return rv;
	/* These unlisted files wait in the top directory, without the protection of the directory that they are meant for. Only
	 * the main thread renames one by its name (daemon/former_locals.h). */
	if (parent == FUSE_ROOT_ID &&
	    (wrep_file_kind(file) == WREP_LOCAL ? wrep_path_is_unnamed(name) && tid != getpid()
						: wrep_path_is_staging(name))) {
		wrep_file_unref(file);
		return -EACCES;
	}
	*out = fsd_inode_of(fs, file);
	return *out ? 0 : -ENOMEM;
}

/* The inode that `name` means now, with a reference. A file's own "." is asked for when it is opened by a
 * file handle and the kernel does not know it. */
static int look_up(struct fsd *fs, pid_t tid, fuse_ino_t parent, const char *name,
		   struct fsd_inode **out)
{
	int rv;

	if (!strcmp(name, ".")) {
		*out = fsd_inode_find(fs, parent);
		return *out ? 0 : -ESTALE;
	}
	wrep_paths_hold(fs->wrep);
	rv = look_up_path(fs, tid, parent, name, out);
	wrep_paths_let_go(fs->wrep);
	return rv;
}

/* Answers a LOOKUP or CREATE with the inode. `entry` has its attributes, and the lifetime of its name. 0 or -errno.
 *
 * The kernel may not keep the attributes of a new inode. Until it has taken the answer in, it does not know the inode and
 * ignores the applier's invalidations of it. It asks again by GETATTR, whose answer an invalidation overrides. */
static int reply_inode(struct fsd *fs, fuse_req_t req, struct fsd_inode *inode,
		       const struct fuse_file_info *fi, struct fuse_entry_param entry)
{
	int rv;

	entry.ino = inode->id;
	if (inode->dir && atomic_load(&inode->is_known))
		entry.attr_timeout = fsd_directory_moment(fs, inode->id);
	inode->owner = entry.attr.st_uid;
	fsd_inode_looked_up(fs, inode);
	if (fi && (fsd_handle_of(fs, fi)->wrep.flags & O_TRUNC))
		entry.attr.st_size = 0; /* the kernel may know the file: see core/size.h */
	if (fi)				/* a reply to CREATE cannot be voided */
		fsd_size_opened(fs, fsd_handle_of(fs, fi), 0, (uint64_t)entry.attr.st_size);
	if (fi ? fsd_cache_holds_open(req, inode, &entry, fi)
	       : fsd_cache_holds_reply(req, inode, &entry, FSD_SIZE_REPORTS))
		return 0;
	rv = fi ? fuse_reply_create(req, &entry, fi) : fuse_reply_entry(req, &entry);
	if (rv)
		fsd_inode_forget(fs, entry.ino, 1);
	return rv;
}

int fsd_entry_reply(struct fsd *fs, fuse_req_t req, struct fsd_inode *inode,
		    const struct fuse_file_info *fi)
{
	struct fuse_entry_param entry = {.entry_timeout = name_timeout(fs, inode)};
	const int rv = fsd_inode_attr(inode, &entry.attr);

	if (rv)
		fuse_reply_err(req, -rv);
	return rv ? rv : reply_inode(fs, req, inode, fi, entry);
}

static void reply_alias(struct fsd *fs, fuse_req_t req, struct fsd_inode *inode)
{
	struct fuse_entry_param entry = {.ino = fsd_numbers_next(fs->numbers, false)};
	const int rv = fsd_inode_attr(inode, &entry.attr);

	if (rv)
		fuse_reply_err(req, -rv);
	else
		fuse_reply_entry(req, &entry);
}

/* Is the lookup to get an alias (lookup.h)? A rename may also have found its source among the names that the kernel keeps. */
static bool needs_alias(struct fsd *fs, pid_t tid, fuse_ino_t parent, const char *name,
			struct fsd_inode *inode)
{
	const bool is_due = fsd_alias_is_due(tid, parent, name, inode ? inode->id : 0) ||
			    (tid && inode && fsd_name_cache_has_other_name(inode, parent, name));

	if (!tid)
		return inode && may_alias_unseen(fs, inode, parent, name);
	if (inode && has_former_name(fs, inode, parent, name))
		return fsd_process_may_be_renaming(tid) &&
		       (may_alias_renamed(tid, inode) || is_due);
	return is_due && fsd_process_may_be_renaming(tid);
}

/* May the kernel have come to `parent` by a lost path? An error of the lookup would not make it walk that again.
 * `waited->flags`: the node was stale when the lookup of the path `new_name` arrived. */
static bool is_misled(struct fsd *fs, pid_t tid, fuse_ino_t parent, const struct fsd_pend *waited)
{
	char path[FSD_PATH_SIZE];

	return fsd_moved_misleads(fs, parent, tid) || fsd_moved_admit_thread(tid, parent) ||
	       (waited && waited->flags && !fsd_path(fs, parent, waited->name, path) &&
		strcmp(path, waited->new_name) != 0);
}

/* Tells moved.h whether the lookup came by a lost path. `found`: NULL if it fails. `moves`: see moved.h. */
static void note_path(fuse_req_t req, fuse_ino_t parent, struct fsd_inode *found,
		      const struct fsd_pend *waited, uint32_t moves)
{
	const pid_t tid = fuse_req_ctx(req)->pid;
	const bool is_lost = is_misled(fsd_of(req), tid, parent, waited);

	if (is_lost)
		fsd_moved_misled(tid, found ? found->id : parent);
	if (!tid && found)
		fsd_moved_found_unseen(found, is_lost, moves);
	if (!tid && is_lost)
		fsd_moved_misled_unseen(fsd_of(req), parent);
}

static void answer_when_ready(fuse_req_t req, fuse_ino_t parent, const char *name);
static void reply_ready(struct fsd_pend *pend, int result);
static void reply_lookup(struct fsd_pend *pend, int result);

#define REPAIR_WAIT_MS 1000 /* short, because the kernel locks the directory meanwhile */

static int start_beside_repair(struct fsd_pend *pend)
{
	struct fsd_inode *inode;
	int rv = 0;

	if (look_up(pend->fs, pend->tid, pend->parent, pend->name, &inode))
		return 0;
	if (inode->file)
		rv = wrep_file_await_repair(inode->file, REPAIR_WAIT_MS, &pend->op);
	fsd_inode_unref(pend->fs, inode);
	return rv;
}

static const struct fsd_request_kind awaits_repair = {.enters = FSD_ENTERS_TO_READ,
						      .start = start_beside_repair,
						      .reply = reply_lookup};

/* Answers a lookup that has found the inode. The kernel judges a chmod, or a removal from a sticky directory, by the owner in
 * this answer. So the lookup of a lost file first waits for its repair, as the request `again` unless that is NULL. If the file
 * stays lost, it counts as root's, who can remove or replace it. */
static void reply_found(fuse_req_t req, struct fsd_inode *inode, bool is_kept,
			const struct fsd_pend *again)
{
	struct fuse_entry_param entry = {0};
	const int rv = fsd_inode_stat(inode, &entry.attr);
	const bool is_lost = fsd_inode_is_lost(rv, &entry.attr);

	entry.entry_timeout = is_kept && !is_lost ? FSD_KEPT_S : 0;
	if (is_lost && again && !fsd_name_cache_is_own(req) && !fsd_recheck_is_own(req))
		fsd_request_begin(req, &awaits_repair, again);
	else if (rv && !is_lost)
		fuse_reply_err(req, -rv);
	else
		reply_inode(fsd_of(req), req, inode, NULL, entry);
}

static int start_reparenting(struct fsd_pend *pend)
{
	const bool waits = fsd_reparent_holds_lookup(pend->fs, pend->ino, pend->tid);

	return waits ? wrep_wait_change(&pend->op, NULL, 0, 1) : 0;
}

/* Parks the lookup of a moved directory; true if so. That of a rename goes on: it may hold the lock that the drop needs. */
static bool waits_for_reparenting(fuse_req_t req, fuse_ino_t parent, const char *name,
				  const struct fsd_inode *inode)
{
	static const struct fsd_request_kind kind = {.enters = FSD_ENTERS_TO_READ,
						     .start = start_reparenting,
						     .reply = reply_ready};
	const pid_t tid = fuse_req_ctx(req)->pid;

	if (!inode->dir || !fsd_reparent_holds_lookup(fsd_of(req), inode->id, tid) ||
	    (tid && fsd_process_may_be_renaming(tid)))
		return false;
	fsd_request_begin(req, &kind,
			  &(struct fsd_pend){.ino = inode->id, .parent = parent, .name = name});
	return true;
}

/* Answers a lookup. `waited`: the request's record if it has waited, else NULL. `look`: NULL unless the answer may be kept. */
static void answer(fuse_req_t req, fuse_ino_t parent, const char *name,
		   const struct fsd_pend *waited, const struct fsd_look *look)
{
	struct fsd *fs = fsd_of(req);
	const uint32_t moves = fsd_moved_count();
	struct fsd_inode *inode = NULL;
	int rv = look_up(fs, fuse_req_ctx(req)->pid, parent, name, &inode);
	bool is_kept;

	/* A snapshot transfer has begun since the lookup was admitted. */
	if (rv == -EAGAIN &&
	    (waited ? !waited->request.reads_names : look && !fsd_name_cache_is_own(req))) {
		answer_when_ready(req, parent, name);
		return;
	}
	if (!rv && waits_for_reparenting(req, parent, name, inode)) {
		fsd_inode_unref(fs, inode);
		return;
	}
	if (!rv && inode->file && strcmp(name, ".") != 0 && !wrep_file_look(inode->file)) {
		fsd_inode_unref(fs, inode);
		rv = -ENOENT;
		look = NULL; /* SQLite must find it once it has opened the database */
	}
	if (rv == -EAGAIN) /* the node does not know the name yet: whoever asks again waits */
		rv = -ETIMEDOUT;
	if (waited)
		fsd_catch_up_report(waited, name, rv);
	if ((waited || look) && rv != -ENOMEM) /* which leaves the entry as it is */
		fsd_name_cache_lookup_ends(parent, name, fuse_req_ctx(req)->pid,
					   fsd_recheck_is_own(req));
	fsd_moved_walk(fuse_req_ctx(req)->pid, parent, rv ? 0 : inode->id, moves);
	if (strcmp(name, ".") != 0)
		note_path(req, parent, rv ? NULL : inode, waited, moves);
	if (!fsd_is_internal(fs, req) && strcmp(name, ".") != 0 &&
	    needs_alias(fs, fuse_req_ctx(req)->pid, parent, name, rv ? NULL : inode) &&
	    (waited || look)) { /* else it answers a call that has made the name */
		reply_alias(fs, req, inode);
		fsd_inode_unref(fs, inode);
		return;
	}
	if (rv == -ENOENT && look &&
	    fsd_name_cache_missed(fs, look, name, fuse_req_ctx(req)->pid)) {
		fuse_reply_entry(req, &(struct fuse_entry_param){.entry_timeout = FSD_KEPT_S});
		return;
	}
	if (rv) {
		fuse_reply_err(req, -rv);
		return;
	}
	fsd_moved_looked_up(inode, fuse_req_ctx(req)->pid, moves);
	if (waited || (look && look->is_watched))
		fsd_fresh_looked_up(fuse_req_ctx(req)->pid, inode->id);
	fsd_name_cache_leads_to(fs, parent, name, inode);
	is_kept = look && fsd_name_cache_found(fs, req, look, name, inode);
	if (!is_kept && name_timeout(fs, inode) > 0 && !has_former_name(fs, inode, parent, name)) {
		fsd_alias_keeps(inode, parent, name);
		is_kept = true;
	}
	note_name(inode, parent, name, is_kept || !fuse_req_ctx(req)->pid);
	reply_found(req, inode, is_kept,
		    (waited ? waited->kind != &awaits_repair : look != NULL)
			    ? &(struct fsd_pend){.parent = parent, .name = name}
			    : NULL);
	fsd_inode_unref(fs, inode);
}

void fsd_lookup_reply(struct fsd *fs, fuse_req_t req, fuse_ino_t parent, const char *name)
{
	answer(req, parent, name, NULL, NULL);
}

void fsd_lookup_renamed(struct fsd *fs, fuse_ino_t parent, const char *name)
{
	struct fsd_inode *inode;

	if (look_up(fs, 0, parent, name, &inode))
		return;
	fsd_callers_visit(alias_forget, inode->id);
	fsd_name_cache_renamed(inode);
	note_name(inode, parent, name, false);
	if (inode->kept_as) /* the kernel moves its entry */
		fsd_alias_keeps(inode, parent, name);
	fsd_inode_unref(fs, inode);
}

/* Answers a lookup that has waited. After a time-out the node answers with what it knows. */
static void reply_lookup(struct fsd_pend *pend, int result)
{
	if (result && result != -ETIMEDOUT)
		fuse_reply_err(pend->req, -result);
	else
		answer(pend->req, pend->parent, pend->name, pend, NULL);
}

bool fsd_is_directory(struct fsd *fs, const char *path)
{
	struct wrep_dir *dir;

	if (wrep_dir_lookup(fs->wrep, path, &dir))
		return false;
	wrep_dir_unref(dir);
	return true;
}

/* Can the file change without a recall of its directory? With strict reads, no lookup waits for the content of a database. */
static bool escapes_watch(struct fsd *fs, const char *path)
{
	struct wrep_file *file;
	bool is;

	if (wrep_lookup(fs->wrep, path, &file))
		return false;
	is = (!fs->strict_reads && wrep_file_is_database(file)) || wrep_file_has_links(file);
	wrep_file_unref(file);
	return is;
}

/* May another node have changed the name, or its file, without waiting for this one? `path` gets its path. */
static bool is_shared(struct fsd *fs, fuse_ino_t parent, const char *name, bool is_watched,
		      char path[FSD_PATH_SIZE])
{
	bool is;

	if (!wrep_catches_up(fs->wrep))
		return false;
	wrep_paths_hold(fs->wrep);
	is = !fsd_path(fs, parent, name, path) && (!is_watched || escapes_watch(fs, path)) &&
	     (fsd_is_directory(fs, path) ? wrep_dir_may_have_moved(fs->wrep, path)
					 : wrep_name_is_shared(fs->wrep, path));
	wrep_paths_let_go(fs->wrep);
	return is;
}

bool fsd_lookup_is_shared(struct fsd *fs, fuse_ino_t parent, const char *name)
{
	char path[FSD_PATH_SIZE];

	return is_shared(fs, parent, name, fsd_name_cache_look(fs, parent).is_watched, path);
}

static void reply_caught_up(struct fsd_pend *pend, int result)
{
	if (!fsd_enter(pend->fs, pend->req))
		return;
	reply_lookup(pend, result);
	fsd_leave(pend->fs);
}

/* Answers a lookup after catching up. False: the name needs none, and the request is still to be answered. */
static bool answer_caught_up(struct fsd *fs, fuse_req_t req, fuse_ino_t parent, const char *name,
			     bool is_watched)
{
	static const struct fsd_request_kind kind = {.enters = FSD_ENTERS_ITSELF,
						     .start = fsd_fresh_start,
						     .reply = reply_caught_up};
	char path[FSD_PATH_SIZE];

	if (!is_shared(fs, parent, name, is_watched, path))
		return false;
	fsd_fresh_names(req, &kind,
			&(struct fsd_pend){.parent = parent,
					   .name = name,
					   .new_name = path,
					   .flags = parent != FUSE_ROOT_ID &&
						    fsd_moved_may_be_late(fs)});
	return true;
}

/* Continues a lookup that has waited for the node to be ready: catches up if the name needs that, and answers. The node is
 * ready as of its first contact with the leader, which may be older than the lookup. */
static void reply_ready(struct fsd_pend *pend, int result)
{
	if (result || !answer_caught_up(pend->fs, pend->req, pend->parent, pend->name, false))
		reply_lookup(pend, result);
}

static int start_waiting(struct fsd_pend *pend)
{
	struct fsd_inode *inode = NULL;
	const bool is_known =
		look_up(pend->fs, pend->tid, pend->parent, pend->name, &inode) != -EAGAIN;

	if (inode)
		fsd_inode_unref(pend->fs, inode);
	return fsd_catch_up_wait(pend, is_known);
}

static void answer_when_ready(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	static const struct fsd_request_kind kind = {.enters = FSD_ENTERS_TO_READ,
						     .start = start_waiting,
						     .reply = reply_ready};

	fsd_request_begin(req, &kind, &(struct fsd_pend){.parent = parent, .name = name});
}

/* Tells walrepl that SQLite looks for the -journal `new_name`, as it does before it writes. That
 * matters where the file is about to become a database, or awaits its first query. */
static int start_asking(struct fsd_pend *pend)
{
	return wrep_side_asked_for(pend->fs->wrep, pend->new_name, &pend->op);
}

static bool may_be_asked_for(struct fsd *fs, fuse_ino_t parent, const char *name,
			     char path[FSD_PATH_SIZE])
{
	bool may;

	wrep_paths_hold(fs->wrep);
	may = !fsd_path(fs, parent, name, path) && wrep_side_may_be_asked_for(fs->wrep, path);
	wrep_paths_let_go(fs->wrep);
	return may;
}

static bool has_to_wait(struct fsd *fs, fuse_ino_t parent, const char *name)
{
	char path[FSD_PATH_SIZE];
	bool is_kept;

	if (wrep_is_ready(fs->wrep))
		return false;
	wrep_paths_hold(fs->wrep);
	is_kept = !fsd_path(fs, parent, name, path) && wrep_name_is_kept(fs->wrep, path);
	wrep_paths_let_go(fs->wrep);
	return !is_kept;
}

/* Answers the lookup of the daemon's own names (mount/clone.h), and of the files in its directory. False: it is neither. */
static bool look_up_by_number(struct fsd *fs, fuse_req_t req, fuse_ino_t parent, const char *name)
{
	static const struct fuse_entry_param directory = {.ino = FSD_BY_NUMBER_ID,
							  .attr = FSD_BY_NUMBER_ATTR};

	if (parent == FUSE_ROOT_ID && !strcmp(name, FSD_BY_NUMBER_NAME) &&
	    fuse_req_ctx(req)->pid == getpid()) {
		fuse_reply_entry(req, &directory);
		return true;
	}
	if (parent == FUSE_ROOT_ID && !strcmp(name, FSD_PROBE_NAME) &&
	    fuse_req_ctx(req)->pid == getpid()) {
		fuse_reply_entry(req, &(struct fuse_entry_param){.entry_timeout = FSD_KEPT_S});
		return true;
	}
	if (parent != FSD_BY_NUMBER_ID)
		return false;
	if (fsd_enter(fs, req)) {
		const uint64_t number = strtoull(name, NULL, 10);

		/* Voids the answer's size: for that, the kernel would wait for a page with this directory locked. */
		fsd_session_invalidate(fs->session, number, FSD_ATTRIBUTES_ONLY, 0);
		fsd_lookup_reply(fs, req, number, ".");
		fsd_leave(fs);
	}
	return true;
}

/* Answers the lookup of an application, or of a worker of the name cache. */
static void answer_or_catch_up(struct fsd *fs, fuse_req_t req, fuse_ino_t parent, const char *name)
{
	const struct fsd_look look =
		strcmp(name, ".") ? fsd_name_cache_look(fs, parent) : (struct fsd_look){0};

	if (fsd_name_cache_is_own(req) || !answer_caught_up(fs, req, parent, name, look.is_watched))
		answer(req, parent, name, NULL, &look);
}

static int start_beside_change(struct fsd_pend *pend)
{
	const enum fsd_own_change_state change = fsd_own_change_of(pend->parent, pend->name);

	if (change == FSD_CHANGE_BEGINS)
		return wrep_wait_change(&pend->op, NULL, 0, 1);
	return change == FSD_CHANGE_SUBMITTED ? -ESTALE : 0;
}

static void serve_application(struct fsd *fs, fuse_req_t req, fuse_ino_t parent, const char *name)
{
	static const struct fsd_request_kind asks = {.enters = FSD_ENTERS_TO_READ,
						     .start = start_asking,
						     .reply = reply_lookup};
	char path[FSD_PATH_SIZE];

	fsd_name_cache_asked(parent, name, fuse_req_ctx(req)->pid);
	if (has_to_wait(fs, parent, name))
		answer_when_ready(req, parent, name);
	else if (may_be_asked_for(fs, parent, name, path))
		fsd_request_begin(req, &asks,
				  &(struct fsd_pend){.parent = parent,
						     .name = name,
						     .new_name = path});
	else
		answer_or_catch_up(fs, req, parent, name);
}

static void reply_beside_change(struct fsd_pend *pend, int result)
{
	if (result)
		fuse_reply_err(pend->req, -result);
	else
		serve_application(pend->fs, pend->req, pend->parent, pend->name);
}

/* Handles LOOKUP. It waits on a node that has not caught up, which does not know yet which names there are: "no such file"
 * would be a wrong answer, on which SQLite makes a new database. */
void fsd_op_lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	static const struct fsd_request_kind meets_change = {.enters = FSD_ENTERS_TO_READ,
							     .start = start_beside_change,
							     .reply = reply_beside_change};
	struct fsd *fs = fsd_of(req);

	if (look_up_by_number(fs, req, parent, name) || fsd_status_socket_lookup(req, parent, name))
		return;
	if (fsd_is_hidden(parent, name)) {
		fuse_reply_err(req, ENOENT);
		return;
	}
	if (!fsd_caller_of(fuse_req_ctx(req)->pid)) {
		fuse_reply_err(req, ENOMEM);
		return;
	}
	if (!fsd_enter(fs, req))
		return;
	if (fsd_is_internal(fs, req)) {
		fsd_lookup_reply(fs, req, parent, name);
	} else if (fsd_name_cache_is_own(req)) {
		answer_or_catch_up(fs, req, parent, name);
	} else if (fsd_recheck_is_own(req)) {
		answer(req, parent, name, NULL, &(struct fsd_look){0});
	} else if (fsd_own_change_of(parent, name) != FSD_UNCHANGED) {
		fsd_request_begin(req, &meets_change,
				  &(struct fsd_pend){.parent = parent, .name = name});
	} else {
		serve_application(fs, req, parent, name);
	}
	fsd_leave(fs);
}

void fsd_op_forget(fuse_req_t req, fuse_ino_t ino, uint64_t lookups)
{
	fsd_op_forget_multi(req, 1, &(struct fuse_forget_data){.ino = ino, .nlookup = lookups});
}

void fsd_op_forget_multi(fuse_req_t req, size_t count, struct fuse_forget_data *forgets)
{
	struct fsd *fs = fsd_of(req);

	if (fsd_enter_as(fs, req, true)) {
		for (size_t i = 0; i < count; i++)
			fsd_inode_forget(fs, forgets[i].ino, forgets[i].nlookup);
		fsd_leave(fs);
	}
	fuse_reply_none(req);
}

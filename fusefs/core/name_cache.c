/* The rules of the name cache. They change the records in name_cache_state.h, and name_cache_kernel.c tells the kernel.
 * Each name that the kernel may keep has a record. When a watch ends, the kernel forgets in two steps:
 *
 *  1. A task drops the attributes of the directory and its files, and its listing. That needs no lock of the kernel's.
 *  2. A worker expires the names one by one, the recalled one first. That takes the directory's lock.
 *
 * A recall is complete after the first step and its own name. The kernel may still use the other names meanwhile, so their files
 * are *in doubt*, and catch up as a lookup would have. FUSE_NOTIFY_INC_EPOCH would need no lock, but it detaches every mount
 * inside this one, and marks all open files as deleted.
 *
 * Bars. An application holds the directory's lock while its own change waits for a recall, so two nodes can wait for each other.
 * An urgent recall therefore *bars* the directory instead of waiting. The kernel checks permissions before it uses a name, and asks
 * for the dropped attributes to do so. That request waits until the name has expired. It may come from a call that has the lock
 * already. So after a while it goes on, and the node is stale. With strict reads it is *sent back* instead (ops/attr.c).
 *
 * Answers in flight. The kernel checks a name that it knows without the directory's lock. The timeout in that answer could
 * take effect after an expiry, and undo it. So only two kinds of answers have a timeout. One is the answer to a first lookup, which
 * holds the lock. The other goes to the directory's worker, which looks up a name that applications keep asking for.
 *
 * Removals and renames. The kernel would use a kept name during its change (own_change.h), and a renamed one would take its timeout
 * along. No worker can expire the name, because the call holds the lock. So the request gets ESTALE, and the kernel repeats it after
 * a lookup, whose answer has no timeout. It does so only once, so the name is not kept again until that *retry* has ended.
 * The same holds for a kept absence when the name is made. But `open` and a directory's rename need their retry for other races.
 * Nothing tells the retry of an unseen thread from another thread's call, so its change waits for a recheck (recheck.h).
 * A recheck takes more requests than the retry, and `rm -r` of a cached tree a fifth longer. With strict reads every caller waits for
 * one all the same, because a bar may need the retry. A bar would send back an unseen thread's retry too, so the first lookup of
 * such a thread ends the keeping of names.
 *
 * Pauses. A refused lookup makes the kernel detach the mounts below a directory, and getcwd fails in there (d_invalidate()). So the
 * rename of a kept directory *pauses* its parent. Paths wait as at a bar, and the expiry gets the lock only when the kernel has moved
 * the entry. A pause may end at any time without making the node stale, because the refusal remains.
 *
 * Listings. The kernel notices its own changes. But it fills its cache from any handle, at any time. So a listing is kept only
 * if it fits into one answer, and while no handle of an earlier *generation* is open.
 */
#include <assert.h>
#include <stdio.h>
#include <string.h>
#include "base/process.h"
#include "core/inode.h"
#include "core/name_cache_state.h"
#include "core/own_change.h"
#include "links.h"
#include "mount/clone.h"
#include "scope.h"

#define ABSENT_MAX 65536U     /* missing names; the kernel does not tell when it drops one */
#define LOOKUPS_BEFORE_KEPT 2 /* a call that removes or renames a name repeats its lookup once */
#define RETRY_AWAITED_MS 60000
#define PAUSE_TAIL_MS 5
#define SUSPEND_MS 1000
#define SUSPEND_LOOK_US 200

/* The record of the name, or NULL if the kernel does not keep it. */
static struct fsd_kept_name *record_of(fuse_ino_t parent, const char *text) REQUIRES(fsd_names.lock)
{
	return fsd_names_find(fsd_names_find_dir(parent), text);
}

static void outdate_listing(struct dir *dir) REQUIRES(fsd_names.lock)
{
	if (dir && dir->listing != LISTING_UNKNOWN)
		fsd_names_outdate_dir(dir);
}

/* ---- recalls ------------------------------------------------------------------------------------ */

static void add_bar(struct dir *dir) REQUIRES(fsd_names.lock)
{
	if (!dir->bars++)
		dir->bar_number = ++fsd_names.last_bar_number;
	fsd_names.bars++;
	fsd_names_drop_attributes(dir->number);
}

/* Makes paths through the name's directory wait until the name has expired. */
static void bar_until_expired(struct fsd_kept_name *name) REQUIRES(fsd_names.lock)
{
	if (name->is_barring)
		return;
	name->is_barring = true;
	add_bar(name->dir);
}

static void bar_until_all_expired(struct dir *dir) REQUIRES(fsd_names.lock)
{
	if (dir->bars_all || !dir->expiring)
		return;
	dir->bars_all = true;
	add_bar(dir);
}

uint64_t fsd_name_cache_sends_back(fuse_ino_t directory)
{
	LOCK_SCOPE(fsd_names.lock);
	struct dir *dir = fsd_names_find_dir(directory);

	if (dir && dir->bars) {
		dir->has_given_up = true;
		bar_until_all_expired(dir);
	}
	return fsd_names.last_bar_number;
}

static void outdate_slot(struct slot *slot) REQUIRES(fsd_names.lock)
{
	struct fsd_kept_name *name;
	struct dir *dir;

	slot->is_used = false;
	LIST_FOREACH(dir, &slot->dirs, in_slot) {
		fsd_names_outdate_dir(dir);
		while ((name = TAILQ_FIRST(&dir->kept)) || (name = TAILQ_FIRST(&dir->wanted)))
			fsd_names_move(name, OUTDATED, false);
	}
}

bool fsd_name_cache_recall(unsigned slot_number, uint64_t hash, bool is_urgent)
{
	struct slot *slot = &fsd_names.slots[slot_number];
	struct fsd_kept_name *name;
	struct dir *dir;
	LOCK_SCOPE(fsd_names.lock);

	slot->recalls++;
	if (slot->is_used)
		outdate_slot(slot);
	if (hash == WREP_ALL_NAMES) {
		LIST_FOREACH(dir, &slot->dirs, in_slot)
			if (is_urgent)
				bar_until_all_expired(dir);
			else if (!TAILQ_EMPTY(&dir->due))
				return false;
		return !slot->outdated;
	}
	name = fsd_names_find_hash(hash);
	if (name && !name->is_awaited) {
		name->is_awaited = true;
		fsd_names_expire_soon(name);
	}
	if (name && is_urgent)
		bar_until_expired(name);
	return !slot->outdated && (!name || name->is_barring);
}

bool fsd_name_cache_suspend(uint64_t dir_id)
{
	const uint64_t until_ms = rlog_clock_ms() + SUSPEND_MS;

	/* The recall voids the earlier looks, and later ones see the suspension. */
	slot_of(dir_id)->suspensions++;
	while (!fsd_name_cache_recall(wrep_watch_slot(dir_id), WREP_ALL_NAMES, false)) {
		if (rlog_clock_ms() >= until_ms)
			return false;
		usleep(SUSPEND_LOOK_US);
	}
	return true;
}

void fsd_name_cache_resume(uint64_t dir_id)
{
	slot_of(dir_id)->suspensions--;
}

void fsd_name_cache_set_emptying(bool on)
{
	LOCK_SCOPE(fsd_names.lock);

	fsd_names.is_emptying = on;
	for (struct slot *slot = fsd_names.slots;
	     on && fsd_names.fs && slot < fsd_names.slots + WREP_WATCH_SLOTS; slot++) {
		slot->recalls++;
		outdate_slot(slot);
	}
}

bool fsd_name_cache_is_empty(void)
{
	LOCK_SCOPE(fsd_names.lock);

	for (unsigned i = 0; i < WREP_WATCH_SLOTS; i++)
		if (fsd_names.slots[i].outdated)
			return false;
	return !fsd_names.names.count;
}

/* ---- names -------------------------------------------------------------------------------------- */

/* Returns a look that has only the directory's number and ID, and says nothing of a watch. Its number is 0 if nothing may be
 * kept. */
static struct fsd_look identify_directory(struct fsd *fs, fuse_ino_t directory)
{
	struct fsd_look look = {
		.number = fsd_names.fs && fsd_clone_expires_names(fs->clone) ? directory : 0};
	struct fsd_inode *inode;

	if (!look.number || directory == FUSE_ROOT_ID)
		return look;
	inode = fsd_inode_find(fs, directory);
	if (inode && inode->dir && !wrep_dir_is_gone(inode->dir))
		look.dir_id = wrep_dir_id(inode->dir);
	else
		look.number = 0;
	if (inode)
		fsd_inode_unref(fs, inode);
	return look;
}

struct fsd_look fsd_name_cache_look(struct fsd *fs, fuse_ino_t directory)
{
	struct fsd_look look = identify_directory(fs, directory);
	enum wrep_watch watch;

	if (!look.number)
		return look;
	look.recalls = slot_of(look.dir_id)->recalls;
	look.side_changes = fsd_names.side_changes;
	if (slot_of(look.dir_id)->suspensions || fsd_names.is_emptying)
		return look;
	watch = wrep_watch_look(fs->wrep, look.dir_id, fs->name_cache_ms);
	look.is_watched = watch != WREP_UNWATCHED;
	look.is_cached = watch == WREP_WATCHED_CACHED;
	return look;
}

/* The record of the directory, if the look's watch allows caching and still lasts; else NULL. */
static struct dir *watched_dir(const struct fsd_look *look) REQUIRES(fsd_names.lock)
{
	struct slot *slot = slot_of(look->dir_id);

	if (!look->is_cached || look->recalls != slot->recalls)
		return NULL;
	slot->is_used = true;
	return fsd_names_add_dir(look);
}

/* The record of the directory, if nothing has happened to a side file since the look; else NULL. */
static struct dir *dir_of_side_file(const struct fsd_look *look) REQUIRES(fsd_names.lock)
{
	return look->side_changes == fsd_names.side_changes ? fsd_names_add_dir(look) : NULL;
}

/* The record of a name that is to be kept, or NULL. */
static struct fsd_kept_name *record_to_keep(struct dir *dir, const char *text)
	REQUIRES(fsd_names.lock)
{
	struct fsd_kept_name *name = dir && !fsd_names.keeps_none && !fsd_names.is_emptying
					     ? fsd_names_add(dir, text)
					     : NULL;

	return name && name->state < OUTDATED ? name : NULL;
}

static bool grant_to_worker(pid_t tid, const struct fsd_look *look, const char *text,
			    const struct fsd_inode *inode)
{
	LOCK_SCOPE(fsd_names.lock);
	struct dir *dir = fsd_names_find_dir(look->number);
	const struct fsd_kept_name *name = fsd_names_find(dir, text);

	if (!name || dir->worker != tid || name != dir->current)
		return false;
	/* If the worker asks again, the kernel has discarded the first answer. */
	dir->has_granted = name->state < OUTDATED && name->inode == inode;
	return dir->has_granted;
}

static bool is_asked_for_again(struct fsd_inode *inode)
{
	LOCK_SCOPE(fsd_names.lock);

	if (++inode->kept.lookups < LOOKUPS_BEFORE_KEPT)
		return false;
	inode->kept.lookups = 0;
	return !inode->kept.name || inode->kept.name->state == KEPT;
}

void fsd_name_cache_renamed(struct fsd_inode *inode)
{
	LOCK_SCOPE(fsd_names.lock);

	inode->kept.lookups = 0;
}

/* The path of the name, to be freed. NULL: out of memory, or the directory is gone. */
static char *path_of(struct fsd *fs, fuse_ino_t parent, const char *name)
{
	char path[FSD_PATH_SIZE];
	int rv;

	wrep_paths_hold(fs->wrep);
	rv = fsd_path(fs, parent, name, path);
	wrep_paths_let_go(fs->wrep);
	return rv ? NULL : strdup(path);
}

static enum wrep_absence absence_of(struct fsd *fs, const struct fsd_look *look, const char *name)
{
	char *path = look->number ? path_of(fs, look->number, name) : NULL;
	const enum wrep_absence absence = path ? wrep_absence_of(fs->wrep, path) : WREP_ABSENT_NOW;

	free(path);
	return absence;
}

static bool is_journal(const struct fsd_inode *inode)
{
	return inode->file && wrep_file_kind(inode->file) == WREP_JOURNAL;
}

/* With strict reads, the kernel keeps the name of a database only here, because a stale node must bar the paths to it. */
static bool is_kept_as_database(const struct fsd *fs, struct wrep_file *file)
{
	return fs->strict_reads && wrep_file_is_database(file) && !wrep_file_has_links(file);
}

/* May the kernel keep the name? SQLite takes an empty -journal, which journal_mode=TRUNCATE leaves, for a missing one. */
static bool may_keep(struct fsd *fs, const struct fsd_look *look, const char *name,
		     struct fsd_inode *inode)
{
	struct stat st;

	if (is_journal(inode))
		return absence_of(fs, look, name) == WREP_ABSENT_BESIDE_DATABASE &&
		       !fsd_inode_attr(inode, &st) && !st.st_size;
	return look->is_cached && (inode->dir || wrep_file_is_watchable(inode->file) ||
				   is_kept_as_database(fs, inode->file));
}

static struct retry *retry_of(fuse_ino_t parent, const char *text) REQUIRES(fsd_names.lock)
{
	return &fsd_names.retries[wrep_watch_name(parent, text) % RETRIES];
}

static bool has_hint(const struct retry_hint hints[RETRIES], uint64_t hash)
{
	return hints[hash % RETRIES].hash == hash &&
	       hints[hash % RETRIES].until_ms > rlog_clock_ms();
}

static bool awaits_retry(fuse_ino_t parent, const char *text) REQUIRES(fsd_names.lock)
{
	const struct retry *retry = retry_of(parent, text);
	const bool is_about_it = !retry->hash || retry->hash == wrep_watch_name(parent, text);

	return is_about_it && retry->until_ms > rlog_clock_ms();
}

static bool is_being_changed(fuse_ino_t parent, const char *text) REQUIRES(fsd_names.lock)
{
	return awaits_retry(parent, text) || fsd_own_change_of(parent, text) != FSD_UNCHANGED;
}

/* Records the name as kept. With a `path`, which it takes, the worker is to look it up. False: it cannot be kept. */
static bool keep_name(const struct fsd_look *look, const char *text, struct fsd_inode *inode,
		      char *path)
{
	const bool is_side_file = is_journal(inode);
	const struct slot *slot = slot_of(look->dir_id);
	struct fsd_kept_name *name = NULL;
	fuse_ino_t before = 0;

	pthread_mutex_lock(&fsd_names.lock);
	if (!is_being_changed(look->number, text) && look->recalls == slot->recalls &&
	    (!inode->kept.name || inode->kept.name == record_of(look->number, text)))
		name = record_to_keep(is_side_file ? dir_of_side_file(look) : watched_dir(look),
				      text);
	if (name)
		before = fsd_names_point_to(name, inode);
	if (name && path) {
		fsd_names_move(name, WANTED, false);
		name->path = path;
	} else {
		free(path);
	}
	pthread_mutex_unlock(&fsd_names.lock);
	if (before)
		fsd_names_drop_attributes(before);
	return name;
}

bool fsd_name_cache_found(struct fsd *fs, fuse_req_t req, const struct fsd_look *look,
			  const char *name, struct fsd_inode *inode)
{
	bool is_first;
	char *path;

	if (!may_keep(fs, look, name, inode))
		return false;
	is_first = !fsd_inode_is_looked_up(fs, inode);
	if (fsd_name_cache_is_own(req))
		return grant_to_worker(fuse_req_ctx(req)->pid, look, name, inode);
	/* In a directory with the sticky bit, a removal relies on its own lookup (ops/name.c). */
	if ((!is_first && !is_asked_for_again(inode)) ||
	    (fsd_directory_mode(fs, look->number, NULL) & S_ISVTX))
		return false;
	if (is_first)
		return keep_name(look, name, inode, NULL);
	path = path_of(fs, look->number, name);
	if (path)
		keep_name(look, name, inode, path);
	return false;
}

/* Was the name missed before? Most are missed once, just before a creation, and most of those ask in spite of a timeout. */
static bool is_missed_again(uint64_t hash) REQUIRES(fsd_names.lock)
{
	const uint32_t mark = (uint32_t)(hash / MISSES);
	const bool is_again = fsd_names.misses[hash % MISSES] == mark;

	fsd_names.misses[hash % MISSES] = is_again ? 0 : mark;
	return is_again;
}

/* Is it the second miss, and of a call that makes the name? If the absence were kept, the call would spend its retry. */
static bool is_missed_by_maker(const struct fsd_look *look, const char *text, pid_t tid)
{
	const uint64_t hash = wrep_watch_name(look->dir_id, text);
	bool is_again;

	pthread_mutex_lock(&fsd_names.lock);
	is_again = fsd_names.misses[hash % MISSES] == (uint32_t)(hash / MISSES);
	pthread_mutex_unlock(&fsd_names.lock);
	return is_again && tid && fsd_process_intent(tid) == FSD_CHANGES_NAME;
}

bool fsd_name_cache_missed(struct fsd *fs, const struct fsd_look *look, const char *text, pid_t tid)
{
	const enum wrep_absence absence = absence_of(fs, look, text);
	const bool saves_retry =
		fs->strict_reads && look->is_cached && is_missed_by_maker(look, text, tid);
	struct fsd_kept_name *name = NULL;
	fuse_ino_t before = 0;
	bool is_full;

	pthread_mutex_lock(&fsd_names.lock);
	is_full = fsd_names.absent >= ABSENT_MAX;
	if (absence == WREP_ABSENT_BESIDE_DATABASE)
		name = record_to_keep(dir_of_side_file(look), text);
	else if (absence == WREP_ABSENT_WHILE_WATCHED && look->is_cached && !is_full &&
		 !saves_retry && !is_being_changed(look->number, text) &&
		 !has_hint(fsd_names.creations, wrep_watch_name(look->number, text)) &&
		 is_missed_again(wrep_watch_name(look->dir_id, text)))
		name = record_to_keep(watched_dir(look), text);
	if (name) {
		before = fsd_names_point_to(name, NULL);
		name->may_lead_on = false;
		name->is_absent = name->may_hide = absence == WREP_ABSENT_WHILE_WATCHED;
		fsd_names.absent += name->is_absent;
	}
	pthread_mutex_unlock(&fsd_names.lock);
	if (before)
		fsd_names_drop_attributes(before);
	if (is_full)
		wrep_watches_recall(fs->wrep);
	return name;
}

bool fsd_name_cache_has_other_name(const struct fsd_inode *inode, fuse_ino_t parent,
				   const char *text)
{
	LOCK_SCOPE(fsd_names.lock);
	const struct fsd_kept_name *name = inode->kept.name;

	return name && (name->dir->number != parent || strcmp(name->text, text) != 0);
}

/* ---- changes on this node ----------------------------------------------------------------------- */

static bool is_being_granted(const struct fsd_kept_name *name) REQUIRES(fsd_names.lock)
{
	return name == name->dir->current && name->dir->has_granted;
}

static void await_retry(fuse_ino_t parent, const char *text, pid_t tid) REQUIRES(fsd_names.lock)
{
	const uint64_t now_ms = rlog_clock_ms(), hash = wrep_watch_name(parent, text);
	struct retry *retry = retry_of(parent, text);
	const bool is_taken = retry->until_ms > now_ms;

	retry->hash = is_taken && retry->hash != hash ? 0 : hash;
	retry->tid = is_taken && retry->tid != tid ? 0 : tid;
	retry->until_ms = now_ms + RETRY_AWAITED_MS;
}

void fsd_name_cache_asked(fuse_ino_t parent, const char *text, pid_t tid)
{
	const uint64_t hash = wrep_watch_name((uint64_t)tid, text);
	const struct fsd *fs = fsd_names.fs;

	if (!tid && fs && fs->strict_reads && !atomic_exchange(&fsd_names.keeps_none, true))
		wrep_watches_recall(fs->wrep);
	LOCK_SCOPE(fsd_names.lock);
	const bool is_retry = has_hint(fsd_names.retriers, hash);
	struct fsd_kept_name *name = record_of(parent, text);

	if (is_retry)
		await_retry(parent, text, tid);
	if (!name)
		return;
	if (is_retry)
		fsd_names_expire_soon(name);
	name->may_hide = false;
}

void fsd_name_cache_lookup_ends(fuse_ino_t parent, const char *text, pid_t tid, bool is_recheck)
{
	LOCK_SCOPE(fsd_names.lock);
	struct fsd_kept_name *name = record_of(parent, text);

	if (!name || name->state < OUTDATED || is_being_granted(name))
		return;
	/* The answer for an outdated name has no timeout. The kernel uses the previous one until the asking thread has run,
	 * which only that thread's next request proves. A retry and a recheck ask while the directory is locked, so no first
	 * lookup sets its timeout later. */
	name->was_asked = true;
	if (is_recheck ||
	    (tid && has_hint(fsd_names.retriers, wrep_watch_name((uint64_t)tid, text))))
		name->asker = tid;
}

/* Has the kernel stopped keeping the name, now that `tid` has returned from its lookups? */
static bool is_withdrawn(struct fsd_kept_name *name, pid_t tid) REQUIRES(fsd_names.lock)
{
	if (name && tid && name->asker == tid)
		name->may_lead_on = false;
	return !name || !name->may_lead_on;
}

bool fsd_name_cache_rechecked(fuse_ino_t parent, const char *text, pid_t tid)
{
	LOCK_SCOPE(fsd_names.lock);

	return is_withdrawn(record_of(parent, text), tid);
}

bool fsd_name_cache_awaits_retry(fuse_ino_t parent, const char *text)
{
	LOCK_SCOPE(fsd_names.lock);

	return awaits_retry(parent, text);
}

bool fsd_name_cache_hides(fuse_ino_t parent, const char *text)
{
	LOCK_SCOPE(fsd_names.lock);
	const struct fsd_kept_name *name = record_of(parent, text);

	return name && name->may_hide;
}

void fsd_name_cache_creation_ends(fuse_ino_t parent, const char *text, int result)
{
	if (result == -ESTALE) {
		const uint64_t hash = wrep_watch_name(parent, text);
		LOCK_SCOPE(fsd_names.lock);

		fsd_names.creations[hash % RETRIES] =
			(struct retry_hint){hash, rlog_clock_ms() + RETRY_AWAITED_MS};
	}
	fsd_name_cache_answers(parent, text, result);
}

int fsd_name_cache_withdraws(fuse_ino_t parent, const char *text, pid_t tid)
{
	LOCK_SCOPE(fsd_names.lock);
	struct fsd_kept_name *name = record_of(parent, text);

	if (name && name->inode)
		fsd_names_drop_attributes(fsd_names_point_to(name, NULL));
	if (is_withdrawn(name, tid))
		return 0;
	fsd_names_expire_soon(name);
	name->was_asked |= is_being_granted(name);
	return !tid || name->was_asked || fsd_names.fs->strict_reads ? -EAGAIN : -ESTALE;
}

void fsd_name_cache_pause(fuse_ino_t parent, const char *text, uint64_t until_ms)
{
	LOCK_SCOPE(fsd_names.lock);
	struct fsd_kept_name *name = record_of(parent, text);

	if (!name || name->state != DUE)
		return;
	fsd_names_pause_for(name->dir, name);
	name->dir->answered_ms = UINT64_MAX;
	name->dir->paused_until_ms = until_ms;
	fsd_names_drop_attributes(parent);
}

void fsd_name_cache_unpause(fuse_ino_t parent)
{
	LOCK_SCOPE(fsd_names.lock);
	struct dir *dir = fsd_names_find_dir(parent);

	if (dir)
		fsd_names_pause_for(dir, NULL);
}

bool fsd_name_cache_is_paused(fuse_ino_t directory, uint64_t arrived_ms)
{
	const uint64_t now_ms = rlog_clock_ms();
	LOCK_SCOPE(fsd_names.lock);
	const struct dir *dir = fsd_names_find_dir(directory);

	/* A request that arrives after the rename's answer may hold the lock that the expiry needs. */
	return dir && dir->paused_for && now_ms < dir->paused_until_ms &&
	       (arrived_ms < dir->answered_ms || now_ms < dir->answered_ms + PAUSE_TAIL_MS);
}

void fsd_name_cache_changed(struct fsd *fs, fuse_ino_t parent)
{
	const struct fsd_look look = identify_directory(fs, parent);

	/* A lookup that has found the previous name may be answered later still. */
	if (look.number)
		slot_of(look.dir_id)->recalls++;
}

void fsd_name_cache_change_ends(fuse_ino_t parent, const char *text, pid_t tid, int result)
{
	const uint64_t hash = wrep_watch_name((uint64_t)tid, text);
	struct retry_hint *retrier;
	struct retry *retry;
	struct dir *dir;

	pthread_mutex_lock(&fsd_names.lock);
	dir = fsd_names_find_dir(parent);
	if (dir && dir->answered_ms == UINT64_MAX)
		dir->answered_ms = rlog_clock_ms();
	retry = retry_of(parent, text);
	retrier = &fsd_names.retriers[hash % RETRIES];
	if (retrier->hash == hash)
		retrier->until_ms = 0;
	if (result == -ESTALE) {
		await_retry(parent, text, tid);
		*retrier = (struct retry_hint){hash, retry->until_ms};
	} else if (tid && retry->tid == tid) {
		retry->until_ms = 0;
	}
	pthread_mutex_unlock(&fsd_names.lock);
	fsd_name_cache_answers(parent, text, result);
}

void fsd_name_cache_answers(fuse_ino_t parent, const char *text, int result)
{
	struct fsd_kept_name *name;
	struct dir *dir;

	/* After the errors that are skipped here, the kernel looks the name up again, or nothing has changed. */
	if (!fsd_names.fs || !result || result == -EEXIST || result == -ENOENT ||
	    result == -ENOTEMPTY)
		return;
	LOCK_SCOPE(fsd_names.lock);
	dir = fsd_names_find_dir(parent);
	name = fsd_names_find(dir, text);
	if (name)
		fsd_names_expire_soon(name);
	outdate_listing(dir);
}

/* ---- side files --------------------------------------------------------------------------------- */

static void expire_side_file(uint64_t dir_id, const char *text, bool is_urgent)
	REQUIRES(fsd_names.lock)
{
	struct fsd_kept_name *name = fsd_names_find_hash(wrep_watch_name(dir_id, text));

	if (name)
		fsd_names_expire_soon(name);
	if (name && is_urgent)
		bar_until_expired(name);
}

static void expire_side_files(uint64_t dir_id, const char *database, bool is_urgent)
{
	static const char *const suffixes[] = {"-journal", "-wal"};
	char text[FSD_PATH_SIZE];
	LOCK_SCOPE(fsd_names.lock);

	for (unsigned i = 0; i < 2; i++) {
		snprintf(text, sizeof text, "%s%s", database, suffixes[i]);
		expire_side_file(dir_id, text, is_urgent);
	}
}

void fsd_name_cache_created(struct fsd *fs, const char *path)
{
	const char *slash = strrchr(path, '/');
	struct wrep_dir *parent = NULL;
	char above[FSD_PATH_SIZE];
	struct dir *dir;
	uint64_t id;

	snprintf(above, sizeof above, "%.*s", slash ? (int)(slash - path) : 0, path);
	if (!fsd_names.fs || (slash && wrep_dir_lookup(fs->wrep, above, &parent)))
		return;
	id = wrep_dir_id(parent);
	wrep_dir_unref(parent);
	LOCK_SCOPE(fsd_names.lock);
	fsd_names.side_changes++;
	expire_side_file(id, slash ? slash + 1 : path, true);
	LIST_FOREACH(dir, &slot_of(id)->dirs, in_slot)
		outdate_listing(dir);
}

void fsd_name_cache_replaced(uint64_t dir_id, const char *name)
{
	fsd_names.side_changes++;
	if (fsd_names.fs)
		expire_side_files(dir_id, name, true);
}

void fsd_name_cache_removes(struct fsd *fs, fuse_ino_t parent, const char *name)
{
	const struct fsd_look look = identify_directory(fs, parent);
	struct fsd_kept_name *kept;

	if (!look.number)
		return;
	expire_side_files(look.dir_id, name, false);
	LOCK_SCOPE(fsd_names.lock);
	kept = record_of(parent, name);
	if (kept && kept->inode && is_journal(kept->inode))
		fsd_names_point_to(kept, NULL); /* its handles go on */
}

void fsd_name_cache_leads_to(struct fsd *fs, fuse_ino_t parent, const char *name,
			     const struct fsd_inode *inode)
{
	struct fsd_look look;

	if (!fsd_names.fs || !inode->file || !wrep_file_is_ordinary(inode->file))
		return;
	look = identify_directory(fs, parent);
	if (look.number)
		expire_side_files(look.dir_id, name, true);
}

/* ---- attributes --------------------------------------------------------------------------------- */

enum fsd_cover fsd_name_cache_cover(const struct fsd_inode *inode)
{
	LOCK_SCOPE(fsd_names.lock);

	if (inode->kept.name && inode->kept.name->state < OUTDATED)
		return FSD_COVERED;
	return inode->kept.doubt ? FSD_IN_DOUBT : FSD_NOT_KEPT;
}

bool fsd_name_cache_doubt_may_end(struct fsd_inode *inode)
{
	LOCK_SCOPE(fsd_names.lock);

	/* A call that has used the name began before the name expired. So it needs nothing that was committed after that. */
	if (!inode->kept.name && inode->kept.doubt)
		inode->kept.doubt = DOUBT_MAY_END;
	return !inode->kept.name;
}

void fsd_name_cache_doubt_ends(struct fsd_inode *inode)
{
	LOCK_SCOPE(fsd_names.lock);

	if (inode->kept.doubt == DOUBT_MAY_END)
		inode->kept.doubt = NO_DOUBT;
}

bool fsd_name_cache_attributes(const struct fsd_look *look)
{
	LOCK_SCOPE(fsd_names.lock);
	struct dir *dir = watched_dir(look);

	/* Most listings suit, so the kernel may try to keep the very first one. */
	if (dir && dir->generation == 1 && dir->listing == LISTING_UNKNOWN)
		dir->listing = LISTING_SUITS;
	return dir;
}

/* ---- listings ----------------------------------------------------------------------------------- */

uint32_t fsd_name_cache_listing_opens(fuse_ino_t directory, struct fuse_file_info *fi)
{
	LOCK_SCOPE(fsd_names.lock);
	struct dir *dir = fsd_names_find_dir(directory);

	/* A recall makes the listing unknown. */
	if (!dir || dir->listing == LISTING_UNKNOWN || dir->old_handles ||
	    fsd_names.fs->strict_reads)
		return 0;
	dir->handles++;
	fi->cache_readdir = 1;
	fi->keep_cache = dir->listing == LISTING_KEPT;
	return dir->generation;
}

uint32_t fsd_name_cache_listing_inherit(fuse_ino_t directory, uint64_t dir_id)
{
	LOCK_SCOPE(fsd_names.lock);
	struct dir *dir =
		fsd_names_add_dir(&(struct fsd_look){.number = directory, .dir_id = dir_id});

	if (!dir)
		return 0;
	dir->old_handles++;
	return UINT32_MAX;
}

void fsd_name_cache_listing_closes(fuse_ino_t directory, uint32_t generation)
{
	LOCK_SCOPE(fsd_names.lock);
	struct dir *dir = fsd_names_find_dir(directory);

	assert(dir); /* the handle has a reference to the inode */
	if (generation == dir->generation)
		dir->handles--;
	else
		dir->old_handles--;
}

/* A walk would leave a small directory before its watch begins, and the kernel would keep none of its names. So the watch begins
 * early, if no other node can write and would have to recall it. */
void fsd_name_cache_expects(struct fsd *fs, uint64_t dir_id)
{
	if (!fsd_names.fs || !fsd_clone_expires_names(fs->clone) || fs->follow_writer ||
	    !wrep_leads(fs->wrep))
		return;
	if (wrep_watch_look(fs->wrep, dir_id, fs->name_cache_ms) == WREP_UNWATCHED)
		wrep_watch_look(fs->wrep, dir_id, fs->name_cache_ms); /* a watch takes two looks */
}

void fsd_name_cache_listed(const struct fsd_look *look, uint32_t generation, bool suits)
{
	LOCK_SCOPE(fsd_names.lock);
	struct dir *dir = suits ? watched_dir(look) : NULL;

	/* The open of a handle has emptied the cache, unless that was current. */
	if (!dir)
		outdate_listing(fsd_names_find_dir(look->number));
	else if (generation == dir->generation)
		dir->listing = LISTING_KEPT;
	else if (dir->listing == LISTING_UNKNOWN)
		dir->listing = LISTING_SUITS;
}

bool fsd_name_cache_listing_may_end(fuse_ino_t directory, uint32_t generation)
{
	LOCK_SCOPE(fsd_names.lock);

	return generation == fsd_names_find_dir(directory)->generation;
}

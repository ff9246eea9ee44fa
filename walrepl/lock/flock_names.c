/* Keeps a late removal or rename from undoing the work of a lock's next holder.
 *
 * The entry of a node that is cut off can reach the log after its process has lost a lock. So while a process holds an exclusive
 * lock, its entries name the versions of the files that they affect. The log refuses an entry whose file has changed, and the
 * request is repeated. The next attempt fails if the lock is lost.
 *
 * With strict reads, a call on such a node waits in its lookups, and its request comes only after the next holder's changes. There
 * is no earlier attempt to compare with, so it waits for a lost lock, and fails if that does not come back.
 */
#include <errno.h>
#include <stdio.h>
#include "db/directory.h"
#include "db/links.h"
#include "db/table.h"
#include "lock/flock.h"
#include "requests.h"

/* A file that changes more often during one request is not guarded by the lock. Its writers could starve a pinned request. */
#define CHANGES_MAX 2

/* About the cluster-wide exclusive locks of a process and its ancestors. flock(1) holds the lock for its child. */
struct standing {
	bool may_hold; /* one is held, or may be regained */
	bool has_lost;
	bool is_awaited; /* a lost one may be regained soon */
};

/* Returns whether another process has such a lock. */
static bool add_standing(struct wrep *w, pid_t process, struct standing *s)
{
	bool has_other = false;

	LOCK_SCOPE(*w->flocks->lock);
	WREP_EACH_FLOCK(l, w->flocks) {
		if (!l->is_reported || !l->claim.is_exclusive || l->claim.is_local)
			continue;
		if (l->claim.process != (uint32_t)process) {
			has_other = true;
			continue;
		}
		s->may_hold |= l->loss != WREP_LOSS_FINAL;
		s->is_awaited |= wrep_flock_is_awaited(w->flocks, l);
		s->has_lost |= l->loss || wrep_flock_claim_is_lost(&w->flocks->claims, &l->claim,
								   rlog_clock_ms());
	}
	return has_other;
}

static struct standing standing_of(struct wrep *w, pid_t tid)
{
	const struct wrep_config *config = &w->config;
	pid_t process = wrep_flock_process_of(w, tid);
	struct standing s = {};

	while (process && add_standing(w, process, &s) && config->host.parent_of)
		process = config->host.parent_of(config->host_ctx, process);
	return s;
}

struct found {
	struct wrep_guarded_name file;
	uint64_t name_id; /* differs from that of the file for a hard link */
	bool is_regular;
};

static struct found look(struct wrep *w, const char *name)
{
	struct wrep_db *record = name ? wrep_db_record(w, name) : nullptr;
	struct wrep_db *db = wrep_links_follow(record);
	struct found found = {};

	if (record) {
		LOCK_SCOPE(db->lock);
		found = (struct found){{db->id, db->state.version, db->local.foreign_version},
				       record->id,
				       db->state.plain};
	}
	wrep_db_unref(record);
	return found;
}

static bool is_directory(struct wrep *w, const char *name)
{
	struct wrep_dir *dir;

	if (!name || wrep_dir_lookup(w, name, &dir))
		return false;
	wrep_dir_unref(dir);
	return true;
}

/* Compares the source and the target with those of the last attempt, and notes them. True: one is another file, or another
 * node has written it. */
static bool note_changes(struct wrep_request *r, const struct found now[2])
{
	bool has_changed = false, is_foreign = false;

	for (int i = 0; i < 2; i++) {
		const struct wrep_guarded_name was = r->guarded[i], is = now[i].file;

		is_foreign |= is.id != was.id || is.foreign_version != was.foreign_version;
		has_changed |= is_foreign || is.version != was.version;
		r->guarded[i] = is;
	}
	r->guarded_changes += r->is_guarded && has_changed;
	return r->is_guarded && is_foreign;
}

/* 0, or WREP_OUTDATED if the name is pinned to another file already. */
static int pin(struct wrep_pinned_name *name, const struct found *found, bool with_version)
{
	if (name->is_set && name->id != found->name_id)
		return WREP_OUTDATED;
	*name = (struct wrep_pinned_name){.is_set = true,
					  .id = found->name_id,
					  .version_below = found->name_id && with_version
								   ? found->file.version + 1
								   : 0};
	return 0;
}

int wrep_flock_guard_names(struct wrep *w, const char *from, const char *to, unsigned flags,
			   struct wrep_op *op)
{
	struct wrep_request *r = op->request;

	if (!w->flocks->count || is_directory(w, from) || is_directory(w, to))
		return 0;
	const bool replaces = to && !(flags & RENAME_NOREPLACE);
	/* First the files: if the locks hold afterwards, no later holder has made these versions. */
	const struct found now[2] = {look(w, from), look(w, replaces ? to : nullptr)};
	const struct standing locks = standing_of(w, op->tid);

	if (locks.has_lost && !r->is_guarded && w->config.cluster_locks)
		return locks.is_awaited && !op->never_waits && wrep_flock_look_again(w, op)
			       ? WREP_AGAIN
			       : -EIO;
	if (!locks.may_hold && !r->is_guarded)
		return 0;
	if (note_changes(r, now) && locks.has_lost)
		return -EIO;
	r->is_guarded = true;
	if (r->guarded_changes > CHANGES_MAX)
		return 0;
	/* The rename of a database may itself commit to it first. */
	const int rc = now[0].name_id ? pin(&op->source, &now[0], !to || now[0].is_regular) : 0;

	return rc || !replaces ? rc : pin(&op->target, &now[1], true);
}

void wrep_flock_note_names(struct wrep *w, const char *from, const char *to, unsigned flags,
			   const struct wrep_op *op)
{
	struct wrep_op unused = {.tid = op->tid, .request = op->request, .never_waits = true};

	if (!op->request->is_guarded) /* a failure notes nothing, and the attempt repeats it */
		wrep_flock_guard_names(w, from, to, flags, &unused);
}

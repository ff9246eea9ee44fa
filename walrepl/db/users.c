/* The applications that have a database open: how many, and their processes. */
#include "db/users.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include "array.h"
#include "base/io.h"
#include "base/report.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/inside.h"
#include "db/permission.h"
#include "db/previous.h"
#include "delegation/delegation.h"
#include "hash.h"
#include "scope.h"
#include "sqlite/formats.h"

#define STRANGER_LOG_MS 10000
#define BYTE_WRITERS_MAX 511 /* further ones count as possible connections */

bool wrep_users_keep(struct wrep_db *db)
{
	bool keep;

	pthread_mutex_lock(&db->lock);
	keep = db->opens > 0 && !wrep_db_keeps_users(db) && !wrep_db_is_uploaded(db);
	pthread_mutex_unlock(&db->lock);
	return keep;
}

bool wrep_users_are_copying(const struct wrep_db *db)
{
	const struct wrep_file *f = db->files[WREP_DB];

	return db->txn.kind || db->users.has_uploader || db->users.byte_writers ||
	       (db->opens && f && f->is_new && !db->state.version);
}

void wrep_users_add(struct wrep_db *db, int flags)
{
	assert(db->pins);
	wrep_delegation_opened(db->w, db->id, wrep_db_use(db, flags), !db->opens);
	if (!db->opens && db->extra->locked_version) /* no cache outlasts the handles */
		wrep_db_extra(db)->locked_version = 0;
	db->opens++;
}

void wrep_users_note_opener(struct wrep_db *db, struct wrep_handle *handle)
{
	struct wrep_openers *o = &wrep_db_extra(db)->openers;

	if (rlog_array_reserve(&o->processes, &o->capacity, o->count + 1, sizeof *o->processes))
		return;
	handle->opener_process = wrep_users_process_of(db, handle->opener);
	if (handle->opener_process)
		o->processes[o->count++] = handle->opener_process;
}

unsigned wrep_users_count_opens(struct wrep_db *db, pid_t tid)
{
	const struct wrep_openers *o = &db->extra->openers;
	const pid_t process = wrep_users_process_of(db, tid);
	unsigned count = 0;

	for (size_t i = 0; i < o->count; i++)
		count += o->processes[i] == process;
	return count;
}

/* One of the process's places among the openers, or NULL. */
static pid_t *find_opener(const struct wrep_db *db, pid_t process) REQUIRES(db->lock)
{
	const struct wrep_openers *o = &db->extra->openers;

	for (size_t i = o->count; i-- > 0;)
		if (o->processes[i] == process)
			return &o->processes[i];
	return NULL;
}

bool wrep_users_remove(struct wrep_db *db, const struct wrep_handle *handle)
{
	pid_t *place = handle ? find_opener(db, handle->opener_process) : NULL;

	assert(db->opens > 0);
	if (place)
		*place = db->extra->openers.processes[--wrep_db_extra(db)->openers.count];
	db->users.tid = 0; /* it may have been the one */
	if (db->opens == 1) {
		wrep_delegation_closed(db->w, db->id);
		db->users.by_sqlite = db->users.wrote_header = db->users.has_uploader = false;
	}
	return --db->opens == 0;
}

void wrep_users_lose(struct wrep_db *db)
{
	if (db->opens)
		wrep_delegation_closed(db->w, db->id);
	db->opens = 0;
	db->users.tid = 0;
	if (db->extra->openers.count)
		wrep_db_extra(db)->openers.count = 0;
	db->users.connections = db->users.byte_writers = 0;
	wrep_users_note_reader(db, NULL, 0);
	db->users.by_sqlite = db->users.wrote_header = db->users.has_uploader = false;
	wrep_db_check(db);
}

void wrep_users_note_header(struct wrep_db *db)
{
	db->users.wrote_header = db->opens > 0;
}

void wrep_users_note_cache(struct wrep_db *db)
{
	wrep_db_extra(db)->locked_version = db->state.version + 1;
}

void wrep_users_note_sqlite(struct wrep_db *db)
{
	db->users.by_sqlite = db->opens > 0;
}

void wrep_users_set_role(struct wrep_db *db, struct wrep_handle *handle, enum wrep_role role,
			 bool has)
{
	if (!handle ||
	    (has && role == WREP_ROLE_BYTE_WRITER && db->users.byte_writers == BYTE_WRITERS_MAX))
		return;
	const unsigned gained = has ? role & ~handle->roles : 0;
	const unsigned ends = !has ? role : role == WREP_ROLE_UPLOADER ? WREP_ROLE_CONNECTION : 0;
	const unsigned lost = ends & handle->roles;

	assert(db->users.connections || !(lost & WREP_ROLE_CONNECTION));
	assert(db->users.byte_writers || !(lost & WREP_ROLE_BYTE_WRITER));
	db->users.connections += (gained == WREP_ROLE_CONNECTION) - (lost == WREP_ROLE_CONNECTION);
	db->users.byte_writers +=
		(gained == WREP_ROLE_BYTE_WRITER) - (lost == WREP_ROLE_BYTE_WRITER);
	db->users.has_uploader |= has && role == WREP_ROLE_UPLOADER;
	handle->roles ^= gained | lost;
}

void wrep_users_note_reader(struct wrep_db *db, const struct wrep_handle *handle, pid_t tid)
{
	if (db->extra->reader == handle)
		return;
	wrep_db_extra(db)->reader = handle;
	wrep_db_extra(db)->reader_tid = tid;
}

bool wrep_users_only_write_bytes(const struct wrep_db *db)
{
	return db->opens && db->opens == db->users.byte_writers;
}

bool wrep_users_have_other_sqlite(const struct wrep_db *db, const struct wrep_handle *own)
{
	return db->users.connections > wrep_has_role(own, WREP_ROLE_CONNECTION) ||
	       (db->users.by_sqlite && db->opens > 1);
}

bool wrep_users_lack_sqlite(const struct wrep_db *db)
{
	return wrep_db_is_plain(db) || (wrep_db_keeps_users(db) && !db->users.by_sqlite);
}

pid_t wrep_users_process_of(struct wrep_db *db, pid_t tid)
{
	return tid ? db->w->config.host.process_of(db->w->config.host_ctx, tid) : 0;
}

enum wrep_hold wrep_hold_of(struct wrep *w, pid_t tid, struct wrep_file *file)
{
	return tid ? w->config.host.hold_of(w->config.host_ctx, tid, file) : WREP_HOLD_UNKNOWN;
}

bool wrep_users_lock_byte(struct wrep_db *db, pid_t tid, uint32_t off)
{
	const struct wrep_bytes byte = {off, off};
	const struct wrep_host *host = &db->w->config.host;
	void *ctx = db->w->config.host_ctx;
	struct wrep_file *f = db->files[WREP_DB];

	return f && host->has_lock(ctx, tid, host->number_of(ctx, f), &byte, true);
}

bool wrep_users_include(struct wrep_db *db, pid_t tid, bool needs_lock)
{
	if (!db->opens || !db->files[WREP_DB])
		return false;
	return needs_lock ? wrep_users_lock_byte(db, tid, WREP_SHARED_FIRST)
			  : wrep_hold_of(db->w, tid, db->files[WREP_DB]) != WREP_HOLD_NONE;
}

void wrep_users_know(struct wrep_db *db, pid_t tid)
{
	db->users.tid = tid;
}

bool wrep_users_is_stranger(struct wrep_db *db, pid_t tid)
{
	pid_t process;

	if (!tid)
		return !db->opens;
	if (tid == db->users.tid)
		return false;
	if (!db->files[WREP_DB])
		return true;
	/* The last check costs a system call for each descriptor. Only a process that has inherited the file needs it. */
	process = wrep_users_process_of(db, tid);
	if (!find_opener(db, process) && process != wrep_users_process_of(db, db->users.tid) &&
	    wrep_hold_of(db->w, tid, db->files[WREP_DB]) == WREP_HOLD_NONE)
		return true;
	db->users.tid = tid;
	return false;
}

bool wrep_users_may_mistake(struct wrep_db *db, pid_t tid)
{
	return wrep_users_is_stranger(db, tid) || wrep_previous_has_writer(db, tid, false);
}

void wrep_users_refuse(struct wrep_db *db, pid_t tid)
{
	wrep_db_extra(db)->refused_tid = tid;
}

bool wrep_users_retries(struct wrep_db *db, pid_t tid)
{
	if (!tid || tid != db->extra->refused_tid)
		return false;
	wrep_db_extra(db)->refused_tid = 0;
	return true;
}

void wrep_users_log_stranger(struct wrep_db *db, pid_t tid, const char *what)
{
	if (!rlog_allowance_take(&wrep_db_extra(db)->stranger_lines, wrep_now_ms(), 1,
				 STRANGER_LOG_MS))
		return;
	wrep_logf(
		db->w, 'W',
		"refused %s to a program whose database was replaced: it must close its connections "
		"to the previous one, and reopen the database process=%d database=%s",
		what, (int)tid, db->name);
}

/* ---- copiers ------------------------------------------------------------------------------------ */

struct wrep_copier {
	struct wrep_copier *next;
	pid_t process;
	uint64_t version; /* that the files showed at its open */
};

/* Forget that process, and those that have ended. */
static void forget(struct wrep_db *db, pid_t process)
{
	const struct wrep_config *config = &db->w->config;

	for (struct wrep_copier **p = &db->users.copiers, *c; (c = *p);) {
		if (c->process != process &&
		    !config->host.has_ended(config->host_ctx, c->process)) {
			p = &c->next;
			continue;
		}
		*p = c->next;
		free(c);
	}
}

int wrep_copiers_note(struct wrep_db *db, pid_t process, uint64_t version)
{
	struct wrep_copier *c = malloc(sizeof *c);

	forget(db, process);
	if (!c)
		return -ENOMEM;
	*c = (struct wrep_copier){db->users.copiers, process, version};
	db->users.copiers = c;
	return 0;
}

int wrep_copiers_open(struct wrep_db *db, pid_t tid, int flags, bool may_lag)
{
	bool copies = (flags & O_ACCMODE) == O_RDONLY && may_lag;
	pid_t process = copies || db->users.copiers ? wrep_users_process_of(db, tid) : 0;

	if (process && !copies)
		forget(db, process);
	return process && copies ? wrep_copiers_note(db, process, db->local.version) : 0;
}

void wrep_copiers_each(struct wrep_db *db,
		       void (*each)(void *arg, uint64_t id, pid_t process, uint64_t version),
		       void *arg)
{
	forget(db, 0);
	for (const struct wrep_copier *c = db->users.copiers; c; c = c->next)
		each(arg, db->id, c->process,
		     c->version < db->local.foreign_version ? c->version : db->state.version);
}

void wrep_copiers_outdate(struct wrep_db *db)
{
	/* The snapshot of a transfer may be older than the files. */
	assert(db->local.foreign_version <= db->state.version || wrep_db_is_kept(db));
	if (db->local.foreign_version < db->state.version)
		db->local.foreign_version = db->state.version;
}

int wrep_copiers_admit_removal(struct wrep_db *db, pid_t tid, uint64_t *version_below)
{
	const pid_t process = db->users.copiers ? wrep_users_process_of(db, tid) : 0;
	const struct wrep_copier *c = db->users.copiers;

	while (c && c->process != process)
		c = c->next;
	if (c)
		*version_below = db->state.version + 1;
	if (!c || c->version >= db->local.foreign_version)
		return 0;
	forget(db, process);
	wrep_logf(db->w, 'W',
		  "refused a removal: another node has committed more than this process has read, "
		  "so the process's copy is incomplete; repeat the move process=%d name=%s",
		  (int)tid, db->name);
	return -EBUSY;
}

static void free_copiers(struct wrep_copier *first)
{
	for (struct wrep_copier *c = first, *next; c; c = next) {
		next = c->next;
		free(c);
	}
}

/* The copiers of a file that a snapshot transfer has retired. */
struct wrep_saved_copiers {
	uint64_t id;
	struct wrep_copier *first;
	UT_hash_handle hh;
};

void wrep_copiers_save(struct wrep_db *db)
{
	struct wrep_saved_copiers *saved;
	struct wrep_copier *first;
	LOCK_SCOPE(db->w->lock);

	pthread_mutex_lock(&db->lock);
	first = db->users.copiers;
	db->users.copiers = NULL;
	pthread_mutex_unlock(&db->lock);
	if (!first)
		return;
	saved = malloc(sizeof *saved);
	if (!saved)
		abort(); /* as wrep_work_make() */
	*saved = (struct wrep_saved_copiers){.id = db->id, .first = first};
	HASH_ADD(hh, db->w->tables->saved_copiers, id, sizeof saved->id, saved);
	if (!saved->hh.tbl)
		abort();
}

void wrep_copiers_inherit(struct wrep_db *db)
{
	struct wrep_saved_copiers *saved;
	struct wrep_copier **end;
	LOCK_SCOPE(db->w->lock);

	HASH_FIND(hh, db->w->tables->saved_copiers, &db->id, sizeof db->id, saved);
	if (!saved)
		return;
	HASH_DEL(db->w->tables->saved_copiers, saved);
	pthread_mutex_lock(&db->lock);
	for (end = &db->users.copiers; *end;)
		end = &(*end)->next;
	*end = saved->first;
	free(saved);
	wrep_copiers_outdate(db); /* a snapshot does not say who has committed */
	pthread_mutex_unlock(&db->lock);
}

void wrep_copiers_drop_saved(struct wrep *w, uint64_t index)
{
	LOCK_SCOPE(w->lock);

	for (struct wrep_saved_copiers *s = w->tables->saved_copiers, *next; s; s = next) {
		next = s->hh.next;
		if (s->id > index)
			continue;
		HASH_DEL(w->tables->saved_copiers, s); // NOLINT(clang-analyzer-*): the table has it
		free_copiers(s->first);
		free(s);
	}
}

void wrep_copiers_free(struct wrep_db *db)
{
	free_copiers(db->users.copiers);
}

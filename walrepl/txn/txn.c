/* See txn.h. */
#include "txn/txn.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include "base/attr.h"
#include "base/io.h"
#include "base/report.h"
#include "db/files.h"
#include "db/users.h"
#include "kind/kind.h"
#include "pages/overlay.h"
#include "txn/inside.h"
#include "txn/lost.h"
#include "txn/sender.h"
#include "txn/streaming.h"
#include "txn/unsynced.h"

#define TO(state) (1u << WREP_TXN_##state)

static const unsigned allowed[] = {
	[WREP_TXN_IDLE] = TO(WRITING),
	[WREP_TXN_WRITING] = TO(IDLE) | TO(COMMITTING) | TO(UNDONE) | TO(ABORTING),
	[WREP_TXN_COMMITTING] = TO(IDLE) | TO(WRITING) | TO(ABORTING),
	[WREP_TXN_UNDONE] = TO(IDLE) | TO(ABORTING),
	[WREP_TXN_ABORTING] = TO(IDLE) | TO(ABORTING),
};

void wrep_txn_enter(struct wrep_db *db, enum wrep_txn_state state)
{
	assert(state != WREP_TXN_COMMITTING || db->overlay);
	assert(state != WREP_TXN_UNDONE || db->txn.kind == WREP_TXN_UNJOURNALED);
	assert(state != WREP_TXN_ABORTING || wrep_txn_lacks_journal(db));
	assert(allowed[db->txn.state] & 1u << state);
	db->txn.state = state;
	if (state == WREP_TXN_ABORTING && db->txn.is_promoted) {
		db->txn.kind = WREP_TXN_PLAIN;
		db->txn.is_promoted = false;
	}
}

bool wrep_txn_is_detached(struct wrep_db *db)
{
	const struct wrep_config *config = &db->w->config;

	if (!config->host.is_detached || !config->host.is_detached(config->host_ctx))
		return false;
	wrep_logf(db->w, 'W',
		  "transaction refused: the directory is unmounted; mount it again, and reopen the "
		  "database database=%s",
		  db->name);
	return true;
}

/* What kind the file is during a transaction of the kind `txn`. */
static enum wrep_content_kind kind_during(const struct wrep_db *db, enum wrep_txn_kind txn)
	REQUIRES(db->lock)
{
	if (txn == WREP_TXN_COPY)
		return WREP_IS_COPY;
	if (txn == WREP_TXN_PLAIN || (!txn && wrep_db_is_plain(db)))
		return WREP_IS_REGULAR;
	return txn || db->state.sum.page_count ? WREP_IS_DATABASE : WREP_IS_EMPTY;
}

int wrep_txn_begin(struct wrep_db *db, enum wrep_txn_kind kind)
{
	struct stat st;
	int rc;

	assert(kind != WREP_TXN_NONE);
	assert(!db->overlay);
	assert(db->txn.state == WREP_TXN_IDLE);
	assert(wrep_kind_may_change(kind_during(db, WREP_TXN_NONE), kind_during(db, kind)));
	if (kind == WREP_TXN_UNJOURNALED && wrep_txn_is_detached(db))
		return -EIO;
	wrep_streaming_forget(db);
	if (fstat(db->files[WREP_DB]->fd, &st) < 0)
		return -errno;
	/* The commit would cut the sound copies of the other nodes too. */
	if (db->local.damaged || wrep_db_is_cut(db, (uint64_t)st.st_size))
		return -EIO;
	if (!db->writing)
		db->writing = calloc(1, sizeof *db->writing);
	if (!db->writing)
		return -ENOMEM;
	rc = wrep_overlay_open(&db->overlay, db->w->config.data_fd, (uint64_t)st.st_size);
	if (rc)
		return rc;
	wrep_overlay_check_base(db->overlay, db->w->up->base_is_sound, db);
	db->txn = (struct wrep_txn){.kind = kind, .since_ms = wrep_now_ms()};
	wrep_txn_enter(db, WREP_TXN_WRITING);
	wrep_txn_check(db);
	return 0;
}

void wrep_txn_leave(struct wrep_db *db, struct wrep_handle *handle)
{
	if (handle && handle->writes) {
		LIST_REMOVE(handle, writers);
		handle->writes = false;
	}
}

void wrep_txn_join(struct wrep_db *db, const struct wrep_op *op)
{
	struct wrep_txn *t = &db->txn;
	struct wrep_handle *handle = op->handle;

	assert(t->state != WREP_TXN_IDLE);
	wrep_txn_check(db);
	t->write_count++;
	if (t->tid != op->tid) {
		t->several |= t->tid != 0;
		t->tid = op->tid;
		/* A journaled transaction needs no process, so it skips the lookup. */
		t->process = t->kind == WREP_TXN_JOURNALED ? 0 : wrep_users_process_of(db, op->tid);
	}
	if (!handle)
		return;
	handle->process =
		!(handle->writes || handle->lost) || handle->process == t->process ? t->process : 0;
	wrep_txn_leave(db, t->kind == WREP_TXN_PLAIN ? handle : wrep_txn_owner(db));
	LIST_INSERT_HEAD(&t->writers, handle, writers);
	handle->writes = true;
}

void wrep_txn_note_journal(struct wrep_db *db, pid_t tid, bool wrote_header)
{
	wrep_db_extra(db)->journal = (struct wrep_journal_use){.file = db->files[WREP_JOURNAL],
							       .tid = tid,
							       .is_open = true,
							       .announces = wrote_header};
}

void wrep_txn_note_journal_closed(const struct wrep_file *f, const struct wrep_handle *handle)
{
	if (handle && !wrep_handle_may_write(handle))
		return;
	if (f->db->extra->journal.file == f)
		wrep_db_extra(f->db)->journal.file = NULL;
	if (f->db->files[WREP_JOURNAL] == f)
		wrep_db_extra(f->db)->journal.is_open = false;
}

void wrep_txn_differs(struct wrep_db *db)
{
	db->txn.differs = true;
	if (db->extra->journal.announces)
		wrep_db_extra(db)->journal.announces = false;
	if (wrep_txn_owner(db))
		wrep_txn_owner(db)->refused = false;
}

void wrep_txn_drop(struct wrep_db *db, enum wrep_txn_state state)
{
	assert(state == WREP_TXN_IDLE || state == WREP_TXN_UNDONE || state == WREP_TXN_ABORTING);
	if (db->txn.kind == WREP_TXN_JOURNALED && !db->pending && wrep_txn_owner(db))
		wrep_lost_part(db);
	if (wrep_txn_is_plain(db) && db->pending)
		wrep_unsynced_remove(db);
	if (db->overlay && wrep_overlay_is_damaged(db->overlay))
		wrep_damagef(db->w, true, "the disk has damaged uncommitted writes name=%s",
			     db->name);
	wrep_streaming_forget(db);
	wrep_overlay_close(db->overlay);
	db->overlay = NULL;
	if (db->writing) {
		wrep_overlay_close(db->writing->progress.replaced);
		db->writing->progress.replaced = NULL;
	}
	if (db->txn.state != WREP_TXN_IDLE)
		wrep_txn_enter(db, state);
	if (state != WREP_TXN_IDLE)
		return;
	while (wrep_txn_owner(db))
		wrep_txn_leave(db, wrep_txn_owner(db));
	db->txn = (struct wrep_txn){0};
	if (db->writing && db->writing->kept.is_due) {
		*db->writing = (struct wrep_writing){.kept = db->writing->kept};
	} else {
		free(db->writing);
		db->writing = NULL;
	}
	wrep_txn_check(db);
	wrep_db_close_unpinned(db);
}

void wrep_plain_let_go(struct wrep_db *db)
{
	struct wrep_file *f = db->files[WREP_DB];
	int rc;

	if (db->txn.kind != WREP_TXN_PLAIN || db->pending || !db->overlay || !f || !db->opens)
		return;
	rc = wrep_overlay_commit(db->overlay, f->fd);
	if (!rc)
		rc = wrep_attr_set(f->fd, &db->writing->kept.attr);
	db->writing->kept.is_due = false;
	if (rc)
		wrep_logf(db->w, 'W',
			  "the last writes to a removed file are lost name=%s error=\"%s\"",
			  db->name, strerror(-rc));
}

void wrep_txn_removed_late(struct wrep_db *db)
{
	struct wrep_handle *writer;

	db->names.is_removal_late = true;
	if (!wrep_txn_is_plain(db))
		return;
	db->names.has_late_writes = LIST_EMPTY(&db->txn.writers); /* truncate(2) has no handle */
	LIST_FOREACH(writer, &db->txn.writers, writers)
		if (writer->may_be_late)
			writer->lost = db->names.has_late_writes = true;
}

void wrep_txn_was_in_time(struct wrep_db *db)
{
	struct wrep_handle *writer;

	LIST_FOREACH(writer, &db->txn.writers, writers)
		writer->may_be_late = false;
}

void wrep_txn_removed(struct wrep_db *db)
{
	const bool has_writer = !db->pending && !wrep_db_is_plain(db) && wrep_txn_owner(db);
	const bool may_be_cached = db->txn.kind == WREP_TXN_UNJOURNALED && db->txn.revokes;
	/* The journal goes too, which has kept readers from the pages. A commit that is still undecided will be refused. */
	const bool is_journaled = db->txn.kind == WREP_TXN_JOURNALED;

	if (db->overlay && (has_writer || may_be_cached || is_journaled) && db->files[WREP_DB])
		db->files[WREP_DB]->lost = true;
}

void wrep_txn_check(const struct wrep_db *db)
{
	const struct wrep_txn *t = &db->txn;
	const struct wrep_handle *owner = wrep_txn_owner(db);

	assert((t->state == WREP_TXN_IDLE) == (t->kind == WREP_TXN_NONE));
	assert(t->state != WREP_TXN_IDLE || (!db->overlay && !owner));
	assert(t->state == WREP_TXN_IDLE || db->writing);
	assert(t->state != WREP_TXN_WRITING || db->overlay);
	assert(t->state != WREP_TXN_COMMITTING || (db->overlay && db->pending));
	assert(t->state != WREP_TXN_UNDONE || (!db->overlay && t->kind == WREP_TXN_UNJOURNALED));
	assert(t->state != WREP_TXN_ABORTING || wrep_txn_lacks_journal(db));
	assert(wrep_txn_is_plain(db) || !owner || !LIST_NEXT(owner, writers));
}

int wrep_txns_new(struct wrep *w)
{
	w->txns = calloc(1, sizeof *w->txns);
	if (!w->txns)
		return -ENOMEM;
	pthread_mutex_init(&w->txns->lost_lock, NULL);
	return 0;
}

void wrep_txns_free(struct wrep *w)
{
	if (!w->txns)
		return;
	wrep_lost_forget(w, NULL);
	wrep_unsynced_free(w);
	wrep_discards_free(w);
	pthread_mutex_destroy(&w->txns->lost_lock);
	free(w->txns);
}

void wrep_txn_inherit_loss(struct wrep_db *db, bool is_unreported, bool bars_rename)
{
	db->sender.unreported_loss = is_unreported;
	db->sender.loss_bars_rename = bars_rename;
}

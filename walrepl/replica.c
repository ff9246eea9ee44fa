/* The replica: put together and taken apart, and what raftlog tells beside entries.
 *
 * Raftlog moves the replicated state entry by entry (deliver.c) and the applier brings the files up to date
 * (apply/). Here is the order in which all of them begin and end, and how a snapshot, a view and a peer find the
 * room that deals with them.
 */
#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>
#include "apply/applier.h"
#include "apply/apply.h"
#include "apply/apply_multi.h"
#include "apply/catch_up.h"
#include "apply/handover.h"
#include "apply/opening.h"
#include "apply/witness.h"
#include "array.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/work.h"
#include "base/wrep.h"
#include "carried.h"
#include "db/backlog.h"
#include "db/db.h"
#include "db/difference.h"
#include "db/directory.h"
#include "db/files.h"
#include "db/long_wal.h"
#include "db/namesakes.h"
#include "db/previous.h"
#include "db/table.h"
#include "db/users.h"
#include "delegation/delegation.h"
#include "deliver.h"
#include "feed.h"
#include "file/pair.h"
#include "file/unqueried.h"
#include "fresh/dormant.h"
#include "fresh/fresh.h"
#include "local/abandoned.h"
#include "local/local.h"
#include "lock/fcntl_state.h"
#include "lock/lock.h"
#include "record/entry.h"
#include "record/manifest.h"
#include "repair/fetch.h"
#include "repair/mender.h"
#include "repair/own_writes.h"
#include "repair/page_check.h"
#include "repair/page_server.h"
#include "repair/scrubber.h"
#include "repair/wal_check.h"
#include "snapshot/current_manifest.h"
#include "snapshot/dir_move.h"
#include "snapshot/restore.h"
#include "snapshot/snapshotter.h"
#include "sqlite/conn.h"
#include "sqlite/names.h"
#include "state/state.h"
#include "txn/abort.h"
#include "txn/encrypted.h"
#include "txn/exclusive.h"
#include "txn/sender.h"
#include "txn/streaming.h"
#include "txn/txn.h"
#include "txn/unjournaled.h"
#include "txn/unsynced.h"
#include "txn/waits.h"
#include "unnamed.h"

#define CLOSE_POINT_MS 2000 /* for a last durable point */

/* ---- snapshots ----------------------------------------------------------------------------------- */

static int on_restore(void *ctx, uint64_t index, struct rlog_buf *payload, uint64_t last_index)
{
	struct wrep *w = ctx;
	struct wrep_manifest m;
	int rc;

	if (wrep_fetch_marked(w))
		return 0; /* the files are not what it says */
	rc = wrep_manifest_decode(payload, &m);
	if (!rc && !m.names_index)
		m.names_index = index; /* of an earlier version */
	w->restart.made_until = last_index;
	if (!rc)
		rc = wrep_restore(w, &m, last_index);
	if (rc) {
		wrep_logf(w, 'E', "cannot load the databases error=\"%s\"", strerror(-rc));
	} else {
		atomic_store(&w->delivery.last, index);
		wrep_current_manifest_adopt(w, &m, index);
		w->restart.restored = true;
	}
	wrep_manifest_clear(&m);
	return rc;
}

static void on_needs_state(void *ctx, uint64_t leader_id, const char *leader_address)
{
	struct wrep *w = ctx;

	(void)leader_address; /* asked for again when it is fetched */
	if (wrep_opened(w))   /* else it is told again */
		wrep_fetch_offered(w, leader_id);
}

static void on_stream(void *ctx, int fd, uint64_t from_id)
{
	wrep_page_server_start(ctx, fd, from_id);
}

void wrep_serve(struct wrep *w, int fd)
{
	wrep_page_server_start(w, fd, w->node_id);
}

/* How far the files are: leadership goes to who can serve. */
static uint64_t on_missing(void *ctx)
{
	struct wrep *w = ctx;

	if (!wrep_is_ready(w) || wrep_fetching(w) || atomic_load(&w->standing.unmounted) ||
	    atomic_load(&w->standing.leads_last) || atomic_load(&w->standing.lacks_database) ||
	    wrep_is_too_full_to_lead(w))
		return 1; /* nothing */
	return wrep_queue_undone_entry(w->queue);
}

static bool on_suits_as_leader(void *ctx, uint64_t id)
{
	const struct wrep *w = ctx;

	return !w->config.host.suits_as_leader || w->config.host.suits_as_leader(w->config.host_ctx, id);
}

void wrep_leads_last(struct wrep *w, bool on)
{
	atomic_store(&w->standing.leads_last, on);
	wrep_delegations_review(w);
}

/* Takes away at once what writers may no longer do. Returns the sequence for wrep_view_queue(). w->lock held. */
static uint64_t restrict_writers(struct wrep *w) REQUIRES(w->lock)
{
	enum wrep_writers most = WREP_WRITERS_WELCOME;

	if (wrep_delegating(w))
		most = wrep_delegations_standing(w);
	else if (w->leadership.view.leader_id && w->leadership.view.leader_id != w->node_id)
		most = WREP_WRITERS_KEPT_OUT;
	else if (w->leadership.view.role != RLOG_LEADER)
		most = WREP_WRITERS_GO_ON;
	if (most == WREP_WRITERS_KEPT_OUT)
		wrep_writers_keep_out(w);
	else if (most == WREP_WRITERS_GO_ON)
		wrep_writers_suspend(w);
	return ++w->leadership.sequence;
}

static void on_standing(struct wrep *w)
{
	uint64_t sequence;

	pthread_mutex_lock(&w->lock);
	sequence = restrict_writers(w);
	pthread_mutex_unlock(&w->lock);
	wrep_view_queue(w, sequence);
}

static void on_delegation(struct wrep *w, uint64_t id)
{
	wrep_handover_look(w, id);
	wrep_opens_answered(w, id);
	if (wrep_dormant_answered(w, id))
		wrep_waits_look(w);
}

static void on_tick(void *ctx)
{
	wrep_delegations_tick(ctx);
	wrep_witness_tick(ctx);
	wrep_fresh_tick(ctx);
	wrep_locks_tick(ctx);
}

/* Unless the node delegates, the view decides who may write here. Losing it to another leader takes effect at once; gaining it
 * only when the applier has come to this point of the queue, so when everything before the barrier
 * is in the files. Without any known leader, so without a majority, nobody begins to write; who has begun goes on,
 * and waits in rlog_submit(). */
static void on_view(void *ctx, const struct rlog_view *view)
{
	struct wrep *w = ctx;
	uint64_t sequence;
	bool other;

	wrep_delegations_viewed(w, view);
	wrep_fresh_viewed(w, view);
	pthread_mutex_lock(&w->lock);
	other = view->term != w->leadership.view.term ||
		(view->role != RLOG_LEADER && !wrep_delegating(w));
	w->leadership.view = *view;
	if (view->leader_id)
		w->leadership.led_term = view->term;
	sequence = restrict_writers(w);
	pthread_mutex_unlock(&w->lock);
	wrep_view_queue(w, sequence);
	if (other)
		wrep_streaming_tick(w, true); /* a COMMIT of this term could not complete them */
	wrep_deliver_discard_dead(w);
	w->config.host.view(w->config.host_ctx, view);
}

static void on_told(void *ctx, uint64_t from, const struct rlog_note *note)
{
	struct wrep *w = ctx;

	if (!wrep_locks_told(w, from, note) && !wrep_delegations_told(w, from, note) &&
	    !wrep_fresh_told(w, from, note) && !wrep_pair_told(w, note) &&
	    !wrep_unqueried_told(w, note) && w->config.host.told)
		w->config.host.told(w->config.host_ctx, from, note);
	wrep_locks_advance(w);
}

/* The applier has taken something from a queue that was full. */
static void on_room(void *ctx)
{
	rlog_resume(((struct wrep *)ctx)->log);
}

static void on_caught_up(void *ctx)
{
	wrep_caught_up_queue(ctx);
}

static int on_admit(void *ctx, uint64_t from, const struct rlog_buf *buf, uint64_t index)
{
	return wrep_delegations_admit(ctx, from, buf, index);
}

/* What the leader sends, and cannot be decoded, must not get into the log: no node could go on behind it. */
static bool on_understands(void *ctx, const struct rlog_buf *buf)
{
	struct wrep_entry e;

	(void)ctx;
	return wrep_entry_decode(buf, &e) == 0;
}

static bool on_is_always_welcome(void *ctx, const struct rlog_buf *buf)
{
	struct wrep_entry e;

	(void)ctx;
	return wrep_entry_decode(buf, &e) == 0 && wrep_entry_is_setting(&e);
}

static void on_fatal(void *ctx, const char *msg)
{
	wrep_fatalf(ctx, "%s", msg);
}

static void on_log(void *ctx, char level, const char *line)
{
	wrep_logf(ctx, level, "%s", line);
}

/* ---- opening and closing ------------------------------------------------------------------------- */

/* Free what never had a thread, or no longer has. */
static void release(struct wrep *w)
{
	wrep_waits_free(w);
	wrep_exclusive_free(w);
	rlog_free(w->log);
	wrep_applier_free(w);
	wrep_fresh_free(w);
	wrep_previous_free(w);
	wrep_pins_free(w);
	wrep_txns_free(w);
	wrep_repair_free(w);
	wrep_snapshotter_free(w);
	wrep_restore_free(w);
	wrep_state_free(w->state);
	wrep_xattr_free(&w->settings);
	pthread_mutex_destroy(&w->delivery.lock);
	wrep_phase_destroy(&w->phase);
	wrep_queue_free(w->queue);
	wrep_locks_free(w);
	wrep_delegations_free(w);
	wrep_tables_free(w);
	wrep_report_free(w);
	pthread_mutex_destroy(&w->lock);
	pthread_rwlock_destroy(&w->paths);
	free((char *)w->config.log.dir);
	free(w);
}

/* Stop everything, in the order of who calls whom. */
static void stop(struct wrep *w)
{
	wrep_writers_keep_out(w);
	wrep_phase_close(w);
	wrep_locks_stop(w);
	wrep_queue_close(w->queue);
	wrep_waits_look(w);
	wrep_witness_stop(w);
	wrep_scrub_stop(w);
	wrep_exclusive_stop(w);
	wrep_page_servers_stop(w);
	wrep_fetch_stop(w);
	wrep_mender_stop(w);
	wrep_snapshotter_stop(w);
	if (w->log)
		rlog_stop(w->log); /* pending commits end as unknown */
	wrep_fresh_stop(w);
	wrep_applier_stop(w);
	wrep_waits_stop(w);
}

static void end(struct wrep *w)
{
	struct wrep_db *db;

	if (wrep_applier_runs(w))
		stop(w);
	wrep_abandoned_note_stop(w);
	wrep_applier_end_rest(w);
	wrep_waits_end_rest(w);
	wrep_locks_clear(w);
	WREP_EACH_DB(db, w) {
		pthread_mutex_lock(&db->lock);
		wrep_txn_drop(db, WREP_TXN_IDLE);
		wrep_db_forget_files(db);
		pthread_mutex_unlock(&db->lock);
		wrep_db_hide(db, 0);
		wrep_db_remove(db);
	}
	wrep_copiers_drop_saved(w, UINT64_MAX);
	wrep_locals_close(w);
	wrep_dirs_leave_state(w);
	wrep_dirs_retire(w, NULL, NULL);
	wrep_dirs_release(w);
	release(w);
}

static void db_freed(struct wrep_db *db) UNCHECKED /* the last reference needs no lock */
{
	wrep_difference_end(db);
	wrep_streaming_forget(db);
	wrep_sender_free(db);
}

static const struct wrep_up up = {
	.damaged = wrep_damage_found,
	.suspected = wrep_scrub_beginning,
	.base_is_sound = wrep_base_is_sound,
	.own_write = wrep_own_write,
	.wal_is_copied = wrep_wal_is_copied,
	.repair_noted = wrep_noted_damage_repair,
	.db_closing = wrep_streaming_forget,
	.db_freed = db_freed,
	.transfer_proved = wrep_apply_differences,
	.transfer_synced = wrep_fetch_synced,
	.housekeeping_due = wrep_snapshotter_wake,
	.delegation_changed = on_delegation,
	.standing_changed = on_standing,
	.holders_lost = wrep_deliver_discard_dead,
	.progress = wrep_progress,
	.leads = wrep_leads,
	.flock_admits_write = wrep_flocks_admit_write,
	.flock_admits_commit = wrep_flocks_admit_commit,
	.held_up = wrep_flocks_break_deadlock,
	.expect_adoption = wrep_flocks_expect_adoption,
	.has_readers = wrep_locks_have_readers,
	.own_lock = wrep_lock_own,
};

/* With everything that cannot fail; NULL: no memory. */
static struct wrep *make(const struct wrep_config *config)
{
	struct wrep *w = calloc(1, sizeof *w);

	if (!w)
		return NULL;
	w->up = &up;
	w->config = *config;
	w->config.log.dir = strdup(config->log.dir); /* the caller's lasts only for wrep_open() */
	if (!w->config.max_transaction_bytes)
		w->config.max_transaction_bytes = WREP_TRANSACTION_BYTES_DEFAULT;
	if (!w->config.max_file_bytes)
		w->config.max_file_bytes = WREP_FILE_BYTES_DEFAULT;
	if (!w->config.reader_limit_ms)
		w->config.reader_limit_ms = WREP_READER_LIMIT_DEFAULT_MS;
	if (!w->config.commit_interval_ms)
		w->config.commit_interval_ms = WREP_COMMIT_INTERVAL_DEFAULT_MS;
	w->node_id = config->log.id;
	pthread_rwlock_init(&w->paths, NULL);
	pthread_mutex_init(&w->lock, NULL);
	wrep_phase_init(&w->phase);
	pthread_mutex_init(&w->delivery.lock, NULL);
	w->state = wrep_state_new();
	w->queue = wrep_queue_new(on_room, w);
	return w;
}

/* Whole segments are let go of: with smaller ones a small log is one. */
static size_t segment_bytes(const struct wrep *w)
{
	const uint64_t smallest = 2u << 20, largest = 8u << 20, eighth = wrep_log_bytes(w) / 8;

	return eighth < smallest ? smallest : eighth > largest ? largest : eighth;
}

/* What raftlog tells may come from now on. */
static int open_log(struct wrep *w, char errmsg[RLOG_ERRMSG_SIZE])
{
	struct rlog_config log = w->config.log;

	log.cb = (struct rlog_callbacks){
		.deliver = wrep_deliver,
		.view = on_view,
		.caught_up = on_caught_up,
		.fatal = on_fatal,
		.log = on_log,
		.restore = on_restore,
		.needs_state = on_needs_state,
		.stream = on_stream,
		.missing = on_missing,
		.suits_as_leader = on_suits_as_leader,
		.told = on_told,
		.tick = on_tick,
		.understands = on_understands,
		.admit = on_admit,
		.timeouts = wrep_delegations_timeouts,
		.is_always_welcome = on_is_always_welcome,
	};
	log.ctx = w;
	log.refuses_forwarded = !w->config.follow_writer;
	if (!log.segment_bytes)
		log.segment_bytes = segment_bytes(w);
	return rlog_open(&w->log, &log, errmsg);
}

/* The log is open, but nothing is delivered yet. `marked`: the files are not what a snapshot says. */
static int start(struct wrep *w, bool marked)
{
	struct rlog_status status;
	int rc = 0;

	rlog_status(w->log, &status);
	w->restart.made_until = status.last_index;
	if (!marked && !w->restart.restored) {
		rc = wrep_restore_spare_foreign(w, &(struct wrep_manifest){0}, NULL);
		rc = rc ? rc : wrep_restore_nothing(w);
	}
	if (!rc)
		rc = wrep_dir_move_finish(w);
	if (!rc)
		rc = wrep_snapshotter_start(w);
	if (!rc)
		rc = wrep_mender_start(w);
	if (!rc)
		rc = w->config.scrub_rate == WREP_NEVER ? 0 : wrep_scrub_start(w);
	if (!rc)
		rc = wrep_exclusive_start(w, wrep_unjournaled_tick);
	if (!rc)
		rc = wrep_witness_start(w);
	return rc;
}

int wrep_open(struct wrep **out, const struct wrep_config *config, char errmsg[RLOG_ERRMSG_SIZE])
{
	static int (*const parts[])(struct wrep *) = {
		wrep_report_new,      wrep_tables_new,	    wrep_pins_new,     wrep_txns_new,
		wrep_repair_new,      wrep_delegations_new, wrep_locks_new,    wrep_applier_new,
		wrep_snapshotter_new, wrep_fresh_new,	    wrep_waits_new,    wrep_previous_new,
		wrep_unsynced_new,    wrep_locks_claim_carried,
	};
	struct wrep *w = make(config);
	bool marked = false;
	int rc;

	assert(config->cluster_locks || !config->follow_writer);
	if (!w)
		return -ENOMEM;
	rc = w->state && w->queue && w->config.log.dir ? wrep_conn_init() : -ENOMEM;
	if (!rc && getrandom(&w->origin, sizeof w->origin, 0) != sizeof w->origin)
		rc = -EIO;
	for (size_t i = 0; i < sizeof parts / sizeof *parts && !rc; i++)
		rc = parts[i](w);
	if (rc) {
		snprintf(errmsg, RLOG_ERRMSG_SIZE, "cannot prepare to replicate: %s",
			 strerror(-rc));
		release(w);
		return rc;
	}
	/* A killed process may have made or removed a note there, and a power cut must not take back what this one finds. */
	rc = fsync(w->config.state_fd) < 0 ? -errno : 0;
	if (!rc)
		rc = wrep_locals_open(w); /* restored databases may have the names of local files */
	if (rc) {
		snprintf(errmsg, RLOG_ERRMSG_SIZE, "cannot prepare the data directory: %s",
			 strerror(-rc));
		release(w);
		return rc;
	}
	wrep_abandoned_remove(w);
	rc = wrep_applier_start(w);
	if (rc) {
		snprintf(errmsg, RLOG_ERRMSG_SIZE, "cannot start a thread: %s", strerror(-rc));
		release(w);
		return rc;
	}
	rc = open_log(w, errmsg);
	if (!rc) {
		marked = wrep_fetch_marked(w);
		rc = start(w, marked);
		if (rc)
			snprintf(errmsg, RLOG_ERRMSG_SIZE, "cannot prepare the data directory: %s",
				 strerror(-rc));
	}
	if (rc) {
		end(w);
		return rc;
	}
	if (marked)
		wrep_fetch_wanted(w, "a snapshot transfer was interrupted", NULL);
	wrep_phase_opened(w);
	wrep_fresh_opened(w);
	rlog_resume(w->log); /* until now nothing was taken */
	*out = w;
	return 0;
}

void wrep_carry_prepare(struct wrep *w)
{
	if (wrep_is_ready(w) && w->standing.frost != WREP_FROZEN)
		wrep_snapshotter_take(w, CLOSE_POINT_MS);
}

void wrep_stop(struct wrep *w)
{
	wrep_txns_hide_uncommitted(w);
	wrep_carry_prepare(w); /* the next start has less to do */
	stop(w);
}

void wrep_close(struct wrep *w)
{
	if (wrep_applier_runs(w))
		wrep_stop(w);
	end(w);
}

void wrep_feed_node_close(struct wrep *w)
{
	end(w);
}

struct rlog *wrep_log(struct wrep *w)
{
	return w->log;
}

/* How long one status looks for processes. Each look reads all locks of the machine, perhaps many times. */
#define HOLDERS_MS 500

/* Who keeps applications, or replication, from what they want? Slow: no lock held. */
static void note_holder(struct wrep_db *db, struct wrep_db_status *s, uint64_t *spent_ms)
{
	const uint64_t began_ms = rlog_clock_ms();
	bool may_be_read;

	pthread_mutex_lock(&db->lock);
	may_be_read = !db->local.wal_mode && db->opens;
	pthread_mutex_unlock(&db->lock);
	s->long_wal_bytes = wrep_long_wal(db, s->held_by);
	if (s->behind && may_be_read && *spent_ms < HOLDERS_MS) {
		wrep_find_holder(db, s->held_by);
		*spent_ms += rlog_clock_ms() - began_ms;
	}
}

/* db->lock held. */
static void fill_status(struct wrep_db *db, struct wrep_db_status *s) REQUIRES(db->lock)
{
	s->name = strdup(db->name); /* until pack_names() */
	s->version = db->state.version;
	s->checksum = db->state.sum.sum;
	s->page_size = db->state.sum.page_size;
	s->page_count = db->state.sum.page_count;
	s->behind = wrep_db_lag(db);
	s->backlog_bytes = wrep_backlog_bytes(db);
	wrep_delegation_describe(db->w, db->id, &s->delegation);
	s->repair = db->local.obstacle;
	if (db->local.damaged && !s->repair)
		s->repair = WREP_REPAIR_RUNNING;
	s->cipher_refusal = wrep_encrypted_refusal(db);
	s->uncommitted = db->txn.kind == WREP_TXN_UNJOURNALED && db->overlay;
	s->mode = !db->state.sum.page_count ? "empty"
		  : db->state.plain	    ? "file"
		  : db->state.wal_mode	    ? "wal"
					    : "delete";
}

/* Is it no database, and is there nothing to be said of it? db->lock held. */
static bool is_sound_file(struct wrep_db *db) REQUIRES(db->lock)
{
	enum wrep_kind kind;

	return !db->local.damaged && !wrep_db_lags(db) && !wrep_encrypted_refusal(db) &&
	       (wrep_db_is_plain(db) ||
		(!db->state.sum.page_count &&
		 (!wrep_names_kind(db->w->config.match, db->name, &kind, NULL) || kind != WREP_DB ||
		  wrep_any_side_is_taken(db->w, db->name))));
}

const struct rlog_delays *wrep_commit_delays(const struct wrep *w)
{
	return &w->delivery.commit_delays;
}

/* Moves the names into the list's own allocation. 0; -ENOMEM: the names are freed. */
static int pack_names(struct wrep_db_status **list, size_t count)
{
	size_t bytes = count * sizeof **list + 1, named = 0;
	struct wrep_db_status *packed;
	char *next = NULL;

	for (; named < count && (*list)[named].name; named++)
		bytes += strlen((*list)[named].name) + 1;
	packed = named == count ? realloc(*list, bytes) : NULL;
	if (packed) {
		*list = packed;
		next = (char *)(packed + count);
	}
	for (size_t i = 0; i < count; i++) {
		char *name = (char *)(*list)[i].name;

		(*list)[i].name = next;
		if (next)
			next = stpcpy(next, name) + 1;
		free(name);
	}
	return packed ? 0 : -ENOMEM;
}

int wrep_databases(struct wrep *w, struct wrep_db_status **out, size_t *count,
		   struct wrep_files_status *files)
{
	struct wrep_db_status *list = NULL;
	uint64_t spent_ms = 0;
	size_t n, living = 0, room = 0;
	struct wrep_db **all;
	int rc = wrep_db_all(w, &all, &n);

	*files = (struct wrep_files_status){0};
	if (rc < 0)
		return rc;
	for (size_t i = 0; i < n; i++) {
		struct wrep_db *db = all[i];
		const size_t listed = living;

		pthread_mutex_lock(&db->lock);
		if (!rc && db->life == WREP_LIVE && is_sound_file(db)) {
			files->count++;
			if (!wrep_path_is_staging(db->name)) /* no data for restore --if-empty */
				files->bytes +=
				(uint64_t)db->state.sum.page_count * db->state.sum.page_size;
		} else if (!rc && db->life == WREP_LIVE) {
			rc = rlog_array_reserve(&list, &room, living + 1, sizeof *list);
			if (!rc) {
				list[living] = (struct wrep_db_status){0};
				fill_status(db, &list[living++]);
			}
		}
		pthread_mutex_unlock(&db->lock);
		if (living > listed)
			note_holder(db, &list[listed], &spent_ms);
		wrep_db_unref(db);
	}
	free(all);
	if (pack_names(&list, living))
		rc = -ENOMEM;
	if (rc) {
		free(list);
		return rc;
	}
	*out = list;
	*count = living;
	return 0;
}

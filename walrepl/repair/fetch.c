/* Getting the databases from the leader, when this node's own are unfit: the log no longer holds what
 * this node lacks (it is new, or was away for long), or a file is damaged.
 *
 * In the good case the applier finds the work in its queue. From wrep_fetch_wanted() on nothing more is
 * delivered, nor applied of what is queued (apply/applier.c). Peers that fetch from here are sent away, and all
 * databases are *retired*: their names lead nowhere, what applications had open answers with errors, new
 * opens wait, and what is still queued for them is dropped (the log has it). Then the leader is asked (repair/page_server.c): for its snapshot, and for each
 * database in it for the hashes of its pages. Before the first file is touched a mark in DATA/.dqlitefs
 * says, also after a crash, that the files are not what the manifest says; until then a restart finds
 * them, and what the -wal files hold, as they were. The pages of the file that lies here are hashed;
 * those that differ are fetched and written in place. A fetch that breaks off starts again and finds
 * most of them equal. At the end everything is synced, raftlog is given the leader's snapshot with a
 * manifest of this node, the mark goes, and the databases are taken up as after a restart.
 *
 * Why that gives the right databases. Every page here is, like every hash, as of the leader's snapshot S
 * or newer, up to the entry R that the leader names at the end. raftlog delivers from S + 1 on. Applying
 * what lies between gives every page and hash that changed after S its last content; those that did not
 * were right from the start. It is the argument of restore.c with R for the end of the redo, and ends in
 * the same proof: no database is shown before its hashes add up to the checksum that its last entry
 * names, and every hash was computed here, from the bytes that were written.
 *
 * A node that leads hands that over first, if another one can serve. Else it goes on, and the damage is found again. One
 * that has no peer cannot be helped: there the damaged database alone is taken out of service, and the others stay as they
 * are.
 */
#include "repair/fetch.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include "base/attr.h"
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/work.h"
#include "base/wrep.h"
#include "bytes.h"
#include "db/announce.h"
#include "db/attach.h"
#include "db/db.h"
#include "db/dir_move.h"
#include "db/directory.h"
#include "db/files.h"
#include "db/shm.h"
#include "db/state_files.h"
#include "db/table.h"
#include "durable.h"
#include "inspect.h"
#include "pages/pagesum.h"
#include "record/manifest.h"
#include "repair/fetch_database.h"
#include "repair/fetch_sync.h"
#include "repair/inside.h"
#include "repair/page_check.h"
#include "repair/page_server.h"
#include "repair/wire.h"
#include "snapshot/current_manifest.h"
#include "snapshot/rename_notes.h"
#include "snapshot/restore.h"
#include "snapshot/retired.h"
#include "snapshot/snapshotter.h"
#include "sqlite/file_format.h"
#include "sqlite/wal_index.h"
#include "txn/abort.h"
#include "txn/sender.h"
#include "txn/streaming.h"
#include "db/local.h"

#define MARK "unfit"
#define DIAL_MS 5000
#define LOOK_MS 1000
#define TRANSFER_MS 5000
#define RETRY_MS 500
#define FULL_TIMES 20 /* each attempt compares everything: with a full disk they are rarer */
#define LOG_MS 10000  /* between two lines about what fails */

static bool stopping(void *arg)
{
	return wrep_stopping(((struct wrep_fetch *)arg)->w);
}

/* ---- the mark -------------------------------------------------------------------------------------- */

bool wrep_is_unfit(int state_fd)
{
	return faccessat(state_fd, MARK, F_OK, 0) == 0;
}

bool wrep_fetch_marked(struct wrep *w)
{
	return wrep_is_unfit(w->config.state_fd);
}

static int set_mark(struct wrep *w)
{
	int fd = openat(w->config.state_fd, MARK, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

	if (fd < 0)
		return -errno;
	close(fd);
	return fsync(w->config.state_fd) < 0 ? -errno : 0;
}

static unsigned voters(const struct rlog_status *status)
{
	unsigned n = 0;

	for (unsigned i = 0; i < status->member_count; i++)
		n += status->members[i].role == RLOG_VOTER;
	return n;
}

/* May it lead in this node's place, as far as this one knows? */
static bool can_lead(const struct wrep *w, const struct rlog_member *m, bool any)
{
	return m->role == RLOG_VOTER && m->id != w->node_id &&
	       (any || (m->connected && m->missing != 1));
}

/* The voter to hand leadership to at the n-th attempt: each in turn, since the one whose log is the
 * newest may be fetching, too. */
static uint64_t successor(const struct wrep *w, const struct rlog_status *status, unsigned n)
{
	uint64_t others[RLOG_MEMBERS_MAX];
	unsigned count = 0;

	for (int any = 0; any < 2 && !count; any++)
		for (unsigned i = 0; i < status->member_count; i++)
			if (can_lead(w, &status->members[i], any))
				others[count++] = status->members[i].id;
	return count ? others[n % count] : 0;
}

static int sync_dirs(struct wrep *w, const struct wrep_manifest *m)
{
	int rc = fsync(w->config.data_fd) < 0 ? -errno : 0;

	for (size_t i = 0; i < m->dir_count && !rc; i++) {
		int fd = openat(w->config.data_fd, m->dirs[i].path,
				O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);

		rc = fd < 0 ? -errno : rlog_sync_and_close(fd, 0);
	}
	return rc;
}

/* ---- all of them --------------------------------------------------------------------------------- */

/* Fetch everything that `m`, the leader's manifest, names. What has been removed there meanwhile is taken
 * up without a file: the log removes it here as well, and until then it has a say in whether transactions
 * over several databases take effect. */
static int fetch_databases(struct wrep_fetch *f, struct wrep_manifest *m)
{
	uint64_t bytes = atomic_load(&f->w->transfer.compared_bytes); /* in earlier attempts */
	int rc = wrep_dirs_prepare(f->w, m, false);
	struct rlog_status status;

	for (size_t i = 0; i < m->count; i++)
		bytes += m->dbs[i].gone ? 0 : (uint64_t)m->dbs[i].page_count * m->dbs[i].page_size;
	atomic_store(&f->w->transfer.bytes_to_compare, bytes);
	atomic_store(&f->w->transfer.fetched_files, 0);
	atomic_store(&f->w->transfer.files_to_fetch, m->count);

	rlog_status(f->w->log, &status);
	f->may_omit_sumfiles = status.format_needed >= WREP_WITHOUT_SUMFILE_LEVEL;
	wrep_fetch_sync_begin(&f->sync, f->w->config.data_fd, m->count);
	if (!rc)
		rc = wrep_fetch_files(f, m->dbs, m->count);
	/* Before the syncs: the leader may not wait for as long as they take. */
	if (!rc)
		rc = wrep_fetch_ask(f, WREP_STREAM_END, "", 0, WREP_STREAM_END);
	if (!rc && f->stream.len != 8)
		rc = -EBADMSG;
	if (!rc) {
		m->redo_until = rlog_get64(f->stream.body);
		rc = wrep_dirs_prepare(f->w, m, true);
	}
	if (!rc)
		rc = wrep_fetch_sync_all(&f->sync);
	wrep_fetch_sync_end(&f->sync);
	if (!rc)
		rc = sync_dirs(f->w, m);
	if (!rc && fsync(f->w->config.state_fd) < 0)
		rc = -errno;
	return rc;
}

static int copy_image(struct wrep_fetch *f, struct rlog_buf **out)
{
	struct rlog_status status;
	uint8_t oldest[8];
	int rc;

	/* The log stays, and must go on from the image without a gap. */
	rlog_status(f->w->log, &status);
	rlog_put64(oldest, status.first_index - 1);
	rc = wrep_fetch_ask(f, WREP_STREAM_OPEN, oldest, sizeof oldest, WREP_STREAM_IMAGE);
	if (rc)
		return rc;
	*out = rlog_buf_new(f->stream.len);
	if (!*out)
		return -ENOMEM;
	memcpy((*out)->data, f->stream.body, f->stream.len);
	return 0;
}

/* A leader that has not caught up itself sends an image and no pages. It may need this node's log for a majority, so that
 * goes on from the image. The mark stays, and a later attempt gets the files. Nothing is at risk: this node never counted
 * for the entries that it lacks, so a majority of the others has them. */
static void resume_log(struct wrep_fetch *f, struct rlog_buf *image, uint64_t index,
		       struct rlog_buf *manifest)
{
	static const char why[] = WREP_REFUSAL_NOT_READY;
	struct rlog_status status;

	rlog_status(f->w->log, &status);
	if (f->stream.type == WREP_STREAM_REFUSED && f->stream.len == sizeof why - 1 &&
	    !memcmp(f->stream.body, why, sizeof why - 1) && status.commit_index < index)
		rlog_install(f->w->log, image, manifest); /* the next attempt repeats a failed one */
}

/* With a connection: fetch, and make it what this node has. */
static int fetch_all(struct wrep_fetch *f)
{
	struct wrep *w = f->w;
	struct rlog_buf *image = NULL, *theirs = NULL, *ours = NULL;
	struct wrep_manifest m = {0};
	uint64_t index, term;
	int rc = copy_image(f, &image);

	if (!rc)
		rc = rlog_image_read(image, w->config.log.cluster_id, &index, &term, &theirs);
	if (!rc)
		rc = wrep_manifest_decode(theirs, &m);
	if (!rc && !m.names_index)
		m.names_index = index; /* of an earlier version */
	if (!rc)
		rc = set_mark(w);
	if (!rc)
		rc = wrep_dir_move_finish(w); /* it was given up */
	if (!rc)
		rc = wrep_rename_notes_discard(w->config.state_fd);
	if (!rc) {
		rc = fetch_databases(f, &m);
		if (rc == -EAGAIN)
			resume_log(f, image, index, theirs);
	}
	if (!rc) {
		ours = wrep_manifest_encode(&m);
		rc = !ours		   ? -ENOMEM
		     : wrep_stopping(f->w) ? -ECANCELED
					   : rlog_install(w->log, image, ours);
	}
	if (!rc)
		rc = rlog_remove_file(w->config.state_fd, MARK);
	if (!rc) {
		rc = wrep_restore(w, &m, m.redo_until);
		if (!rc) {
			atomic_store(&w->delivery.last, index);
			wrep_current_manifest_adopt(w, &m, index);
		} else {
			wrep_fatalf(w,
				    "cannot load the databases of the snapshot transfer "
				    "error=\"%s\"; repair the disk and mount again",
				    strerror(-rc));
		}
	}
	wrep_manifest_clear(&m);
	rlog_buf_unref(image);
	rlog_buf_unref(theirs);
	rlog_buf_unref(ours);
	return rc;
}

/* 0: f->stream leads to the leader, until hang_up(). */
static int call(struct wrep_fetch *f, const struct rlog_status *status, int timeout_ms)
{
	struct wrep *w = f->w;
	char errmsg[RLOG_ERRMSG_SIZE];
	bool stop;
	int fd;

	if (!status->view.leader_id || !status->leader_address[0])
		return -EHOSTUNREACH;
	fd = rlog_dial(w->log, status->view.leader_id, status->leader_address, timeout_ms, errmsg);
	if (fd < 0)
		return fd;
	pthread_mutex_lock(&w->repair->lock);
	stop = wrep_closing(w);
	if (!stop)
		w->repair->fetch_fd = fd;
	pthread_mutex_unlock(&w->repair->lock);
	wrep_wire_init(&f->stream, fd, stopping, f);
	if (!stop)
		return 0;
	close(fd);
	return -ECANCELED;
}

static void hang_up(struct wrep_fetch *f)
{
	pthread_mutex_lock(&f->w->repair->lock);
	f->w->repair->fetch_fd = -1;
	pthread_mutex_unlock(&f->w->repair->lock);
	close(f->stream.fd);
	wrep_wire_clear(&f->stream);
}

/* One attempt. 0, or -errno: try again. */
static int attempt(struct wrep_fetch *f)
{
	struct wrep *w = f->w;
	struct rlog_status status;
	int rc;

	rlog_status(w->log, &status);
	if (status.view.leader_id == w->node_id) {
		if (voters(&status) < 2) {
			wrep_fatalf(
				w, "the databases of this node are half replaced, and there is no "
				   "other node to get them from; restore them from a backup into a "
				   "new data directory");
			return -EIO;
		}
		rc = rlog_transfer(w->log, successor(w, &status, f->transfers++), TRANSFER_MS);
		return rc ? rc : -EAGAIN;
	}
	rc = call(f, &status, DIAL_MS);
	if (rc)
		return rc;
	rc = fetch_all(f);
	if (rc == -EAGAIN && f->stream.type == WREP_STREAM_REFUSED && f->stream.len)
		wrep_logf(w, 'I', "the leader cannot be asked yet: %.*s", (int)f->stream.len,
			  (const char *)f->stream.body);
	hang_up(f);
	return rc;
}

/* ---- retiring -------------------------------------------------------------------------------------- */

/* Nobody sees the files of `db` any more. They stay where they are: what the fetch does not replace goes
 * at its end (restore.c). */
static void retire(struct wrep_db *db)
{
	struct wrep *w = db->w;
	struct wrep_file *file[2];

	wrep_retired_note(w, db->name);
	pthread_mutex_lock(&db->lock);
	wrep_db_end(db, WREP_RETIRED);
	file[0] = db->files[WREP_DB] ? wrep_file_ref(db->files[WREP_DB]) : NULL;
	file[1] = db->files[WREP_WAL] ? wrep_file_ref(db->files[WREP_WAL]) : NULL;
	wrep_shm_spoil(db->files[WREP_SHM]);
	if (!db->pending) {
		wrep_txn_lose(db);
		wrep_db_forget_files(db);
	}
	wrep_streaming_forget(db);
	wrep_txn_unlock(db);
	for (int i = 0; i < 2; i++) {
		if (file[i])
			w->config.host.invalidate(w->config.host_ctx, file[i], 0, 0);
		wrep_file_unref(file[i]);
	}
	wrep_db_detach(db); /* last: what it kept readers out of may be half applied */
	wrep_db_hide(db, 0);
	wrep_announce_name(w, db->name);
	wrep_db_remove(db);
}

static uint64_t shown_index(struct wrep *w)
{
	uint64_t index;

	pthread_mutex_lock(&w->lock);
	index = wrep_names_index(w);
	pthread_mutex_unlock(&w->lock);
	return index;
}

static void retire_all(struct wrep *w)
{
	const uint64_t names_index = shown_index(w);
	struct wrep_db **all;
	size_t count;

	if (wrep_db_all(w, &all, &count) < 0) {
		wrep_fatalf(w, "out of memory");
		return;
	}
	for (size_t i = 0; i < count; i++) {
		retire(all[i]);
		wrep_db_unref(all[i]);
	}
	free(all);
	wrep_locals_remove_super_journals(w);
	wrep_queue_retire(w->queue); /* what is queued for names comes again, too */
	wrep_announce_all_dirs(w); /* lookups wait until the fetch has ended */
	wrep_dirs_retire(w);
	wrep_retired_note_log(w, names_index);
}

/* Try until it is done. 0, or -errno: the node stops. */
static int fetch(struct wrep_fetch *f)
{
	struct wrep *w = f->w;
	uint64_t logged_ms = 0;
	int rc = -ECANCELED;

	while (!wrep_stopping(f->w)) {
		rc = attempt(f);
		if (!rc)
			break;
		if (rc != -EAGAIN && wrep_now_ms() - logged_ms > LOG_MS && !wrep_stopping(f->w)) {
			logged_ms = wrep_now_ms();
			wrep_logf(w, 'W',
				  "cannot get the databases from the leader; trying again "
				  "error=\"%s\"%s",
				  strerror(-rc), rc == -ENOSPC ? "; free some disk space" : "");
		}
		for (int i = 0; i < (rc == -ENOSPC ? FULL_TIMES : 1) && !wrep_stopping(f->w); i++)
			nanosleep(&(struct timespec){.tv_nsec = RETRY_MS * 1000000L}, NULL);
	}
	return rc;
}

static void run(struct wrep *w, struct wrep_work *work)
{
	struct wrep_fetch f = {.w = w, .logged_ms = wrep_now_ms()};
	uint64_t begun_ms = wrep_now_ms();
	int rc;

	(void)work;
	if (!wrep_phase_fetch(w))
		return;
	/* What raftlog's thread was at is done; now it sees that nothing may be delivered. */
	pthread_mutex_lock(&w->delivery.lock);
	pthread_mutex_unlock(&w->delivery.lock);
	atomic_store(&w->transfer.compared_bytes, 0);
	atomic_store(&w->transfer.fetched_bytes, 0);
	atomic_store(&w->transfer.bytes_to_compare, 0);
	atomic_store(&w->transfer.fetched_files, 0);
	atomic_store(&w->transfer.files_to_fetch, 0);
	wrep_snapshotter_void(w);
	wrep_page_servers_stop(w);
	retire_all(w);
	f.pages = malloc(WREP_STREAM_PAGES_BYTES);
	f.question = malloc(WREP_STREAM_PAGES_HEAD + WREP_STREAM_PAGES_BYTES / 512 * 4);
	if (!f.pages || !f.question)
		wrep_fatalf(w, "out of memory");
	rc = fetch(&f);
	free(f.pages);
	free(f.question);
	if (!rc)
		wrep_logf(w, 'I',
			  "the snapshot transfer has finished; applying later entries "
			  "compared_bytes=%llu fetched_bytes=%llu seconds=%.1f",
			  (unsigned long long)atomic_load(&w->transfer.compared_bytes),
			  (unsigned long long)atomic_load(&w->transfer.fetched_bytes),
			  (double)(wrep_now_ms() - begun_ms) / 1000);
	atomic_fetch_add(&w->transfer.fetches, !rc);
	wrep_phase_fetched(w, !rc);
	if (!rc)
		rlog_resume(w->log);
}

static const struct wrep_work_ops ops = {.name = "fetch", .run = run};

static void queue(struct wrep *w)
{
	struct wrep_work *work = wrep_work_make(sizeof *work, &ops);

	wrep_work_is_about_all(work);
	wrep_queue_push(w->queue, work);
}

/* ---- wanting it ------------------------------------------------------------------------------------ */

/* This node leads, and no other could take that over: all of them fetch themselves, or are not there. */
static bool is_last(struct wrep *w)
{
	struct rlog_status status;

	rlog_status(w->log, &status);
	if (status.view.leader_id != w->node_id)
		return false;
	for (unsigned i = 0; i < status.member_count; i++)
		if (can_lead(w, &status.members[i], false))
			return false;
	return true;
}

/* A damaged page is found again at its next use. */
static bool can_wait(struct wrep *w, struct wrep_db *db)
{
	return db && wrep_is_ready(w) && is_last(w);
}

void wrep_fetch_wanted(struct wrep *w, const char *reason, struct wrep_db *db)
{
	const bool is_new = reason;
	bool first, given_up = false;

	if (!reason)
		reason = "the database file is damaged";
	pthread_mutex_lock(&w->lock);
	first = wrep_phase_can_be_unfit(w);
	if (first && db && wrep_has_only_copy(w)) {
		pthread_mutex_lock(&db->lock);
		given_up = !db->local.damaged;
		db->local.damaged = true;
		pthread_mutex_unlock(&db->lock);
		first = false;
	}
	if (first && !can_wait(w, db))
		first = wrep_phase_unfit(w);
	else
		first = false;
	pthread_mutex_unlock(&w->lock);
	if (given_up)
		wrep_damagef(
			w, is_new,
			"%s, and no other node has a copy: check the disk and mount again; if the "
			"damage stays, save a copy of the data directory before you restore a "
			"backup database=%s",
			reason, db->name);
	if (!first)
		return;
	wrep_writers_keep_out(w);
	if (db)
		wrep_damagef(w, is_new, "%s; getting it from the leader database=%s", reason,
			     db->name);
	else
		wrep_logf(w, 'W', "%s; getting the databases from the leader", reason);
	queue(w);
}

/* ---- offered ---------------------------------------------------------------------------------------- */

struct look {
	struct wrep_work work; /* first */
	uint64_t leader;
};

/* The databases go out of service only when the leader has answered: who says that it leads, and is gone, costs
 * nothing then. Meanwhile they are as of before. (Raftlog may not have told yet that another one leads; then the former
 * would answer.) */
static void run_look(struct wrep *w, struct wrep_work *work)
{
	const uint64_t leader = ((struct look *)work)->leader;
	struct wrep_fetch f = {.w = w};
	struct rlog_buf *image = NULL;
	struct rlog_status status;
	int rc;

	rlog_status(w->log, &status);
	rc = status.view.leader_id != leader ? -EALREADY : call(&f, &status, LOOK_MS);
	if (!rc) {
		rc = copy_image(&f, &image);
		rlog_buf_unref(image);
		hang_up(&f);
	}
	atomic_store(&w->repair->looks, false);
	if (!rc)
		wrep_fetch_wanted(w, "the leader's Raft log no longer holds the entries that this "
				     "node lacks",
				  NULL);
}

void wrep_fetch_offered(struct wrep *w, uint64_t leader)
{
	static const struct wrep_work_ops look_ops = {.name = "look", .run = run_look};
	struct look *look;

	if (!wrep_phase_can_be_unfit(w) || atomic_exchange(&w->repair->looks, true))
		return;
	look = wrep_work_make(sizeof *look, &look_ops);
	look->leader = leader;
	wrep_queue_push(w->queue, &look->work);
}

void wrep_fetch_stop(struct wrep *w)
{
	pthread_mutex_lock(&w->repair->lock);
	if (w->repair->fetch_fd >= 0)
		shutdown(w->repair->fetch_fd, SHUT_RDWR);
	pthread_mutex_unlock(&w->repair->lock);
	wrep_phase_wait_fetched(w);
}

int wrep_repair_new(struct wrep *w)
{
	w->repair = malloc(sizeof *w->repair);
	if (!w->repair)
		return -ENOMEM;
	*w->repair = (struct wrep_repair){.fetch_fd = -1};
	pthread_mutex_init(&w->repair->lock, NULL);
	pthread_cond_init(&w->repair->peers_gone, NULL);
	return 0;
}

void wrep_repair_free(struct wrep *w)
{
	if (!w->repair)
		return;
	pthread_cond_destroy(&w->repair->peers_gone);
	pthread_mutex_destroy(&w->repair->lock);
	free(w->repair);
}

/* Serving a peer that fetches this node's databases (fetch.c is the other side).
 *
 * What is served is the state behind the newest snapshot: its image, and of each database the page
 * hashes and the pages that the peer asks for. Nothing is frozen for it: every page is handed out as
 * newly committed as it is at that moment, so never older than the snapshot says, and the index told
 * at the end is one that no page was newer than. The peer gets all pages right by applying the entries
 * between the two again, as after a crash (snapshot/restore.c). So a fetch holds up neither readers nor writers,
 * and keeps nothing but the log's entries from the snapshot on.
 *
 * The peer's appetite is bounded: while applications commit, pauses between the answers leave them
 * the disk and the network.
 */
#include "repair/page_server.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include "array.h"
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/work.h"
#include "base/wrep.h"
#include "bytes.h"
#include "db/db.h"
#include "db/files.h"
#include "db/table.h"
#include "guarded.h"
#include "pages/capture.h"
#include "record/manifest.h"
#include "repair/inside.h"
#include "repair/page_check.h"
#include "repair/scrubber.h"
#include "repair/wire.h"
#include "rest.h"
#include "snapshot/current_manifest.h"
#include "snapshot/snapshotter.h"
#include "txn/commit.h"

/* ---- entries for an archive ---- */

/* Committed entries for an archive, as it asks for them (feed.c is the other side).
 *
 * Nothing is told to it when a commit comes: it looks ten times a second, so no commit does more for it than before, and
 * what came since is read from the disk in one piece, by this thread (rlog_read()).
 */

#define LOOK_MS 100
#define REST_MS 1000 /* between two looks of a node that rests */

struct answer {
	uint8_t *bytes;
	size_t len, room;
};

static int make_room(struct answer *a, size_t len)
{
	return rlog_array_reserve(&a->bytes, &a->room, a->len + len, 1);
}

static int put_entry(void *ctx, const struct rlog_kept *entry)
{
	const size_t padded = (entry->len + 7) / 8 * 8;
	struct answer *a = ctx;
	uint8_t *at;
	int rc = make_room(a, WREP_STREAM_ENTRY_HEAD + padded);

	if (rc)
		return rc;
	at = a->bytes + a->len;
	memset(at, 0, WREP_STREAM_ENTRY_HEAD);
	rlog_put64(at, entry->index);
	rlog_put64(at + 8, entry->term);
	rlog_put32(at + 16, (uint32_t)entry->len);
	memcpy(at + WREP_STREAM_ENTRY_HEAD, entry->bytes, entry->len);
	memset(at + WREP_STREAM_ENTRY_HEAD + entry->len, 0, padded - entry->len);
	a->len += WREP_STREAM_ENTRY_HEAD + padded;
	return 0;
}

/* Waits at most `ms` for the delivery of `entry`. A node that rests delivers nothing. */
static void wait_for(struct wrep *w, uint64_t entry, uint32_t ms)
{
	const struct timespec look = {.tv_nsec = LOOK_MS * 1000000L};
	const uint64_t until_ms = wrep_now_ms() + ms;

	for (uint64_t now_ms; (now_ms = wrep_now_ms()) < until_ms && wrep_goes_on(w);) {
		const unsigned left_ms = (unsigned)(until_ms - now_ms);

		if (atomic_load(&w->delivery.last) >= entry ||
		    !rlog_rests_through(w->log, left_ms < REST_MS ? left_ms : REST_MS))
			nanosleep(&look, NULL);
		if (atomic_load(&w->delivery.last) >= entry)
			return;
	}
}

/* Answers the LOG question that `stream` has received. 0, or -errno: the connection is to end. */
static int log_answer(struct wrep *w, struct wrep_wire *stream)
{
	struct answer a = {.len = WREP_STREAM_LOG_HEAD};
	struct rlog_reading r = {.entry = put_entry, .ctx = &a};
	uint64_t before_ms = 0;
	int rc = stream->len == 12 ? make_room(&a, 0) : -EBADMSG;

	if (!rc) {
		r.next = rlog_get64(stream->body);
		wait_for(w, r.next, rlog_get32(stream->body + 8));
		before_ms = rlog_clock_wall_ms();
		rc = rlog_read(w->log, &r);
	}
	if (rc == -ENOENT) {
		rc = wrep_wire_send(stream, WREP_STREAM_GONE, "", 0);
	} else if (!rc) {
		wrep_snapshotter_archived(w, r.next);
		rlog_put64(a.bytes, r.next);
		rlog_put64(a.bytes + 8, r.delivered);
		rlog_put64(a.bytes + 16, before_ms);
		rlog_put64(a.bytes + 24, rlog_clock_wall_ms());
		rc = wrep_wire_send(stream, WREP_STREAM_LOG, a.bytes, a.len);
	}
	free(a.bytes);
	return rc;
}

/* ---- pages for a peer ---- */

#define OFFERS_MAX 6 /* an archive takes two */
#define LINES_A_MINUTE 5
#define POINT_MS 30000
#define MOVES_MS 5000
#define RETRY_MS 20
#define PAGES_LOCKED 16		 /* pages read under one hold of a database's lock */
#define BUSY_RATE (32u << 20)	 /* bytes a second while applications commit */
#define PAUSE_BYTES (256u << 10) /* between two pauses, at least */

struct wrep_page_server {
	struct wrep *w;
	struct wrep_page_server *next; /* in w->repair->page_servers */
	uint64_t from;
	struct wrep_wire stream;
	uint64_t delivered;  /* when last looked at: have there been commits? */
	bool holds;	     /* the snapshot: it was asked for */
	bool takes_backlogs; /* it reads them in the data directory */
	bool is_complete;    /* the peer has got the answer to END */
	bool image_only;     /* it got an image before this node had caught up, and gets no pages */
	size_t unpaused_bytes; /* of pages, since the last pause */
	uint8_t *answer;
};

static bool closing(void *arg)
{
	return !wrep_goes_on(((struct wrep_page_server *)arg)->w);
}

static int refuse(struct wrep_page_server *o, const char *why)
{
	wrep_wire_send(&o->stream, WREP_STREAM_REFUSED, why, strlen(why));
	return -EAGAIN;
}

static bool is_archive(const struct wrep_page_server *o)
{
	return o->from == o->w->node_id;
}

/* Lets an archive wait for a damaged file. Unlike refuse(), this keeps the connection. */
static int defer(struct wrep_page_server *o)
{
	return wrep_wire_send(&o->stream, WREP_STREAM_REFUSED, WREP_REFUSAL_IN_REPAIR,
			      strlen(WREP_REFUSAL_IN_REPAIR));
}

/* Copies the image of the newest snapshot. 0; -ENOENT if it is older than index `oldest`; -errno. */
static int copy_image(struct wrep *w, uint64_t oldest, struct rlog_buf **out)
{
	struct rlog_buf *payload;
	uint64_t index, term;
	int rc = rlog_snapshot_image(w->log, out);

	if (rc)
		return rc;
	rc = rlog_image_read(*out, w->config.log.cluster_id, &index, &term, &payload);
	if (!rc) {
		rlog_buf_unref(payload);
		rc = index < oldest ? -ENOENT : 0;
	}
	if (rc)
		rlog_buf_unref(*out);
	return rc;
}

/* Does this node lead without a committed barrier, and could the peer's vote commit it? */
static bool waits_for_peer(const struct wrep_page_server *o)
{
	struct rlog_status status;

	rlog_status(o->w->log, &status);
	if (status.view.role != RLOG_LEADER || status.view.ready || wrep_fetching(o->w))
		return false;
	for (unsigned i = 0; i < status.member_count; i++)
		if (status.members[i].id == o->from)
			return status.members[i].role == RLOG_VOTER && o->from != o->w->node_id;
	return false;
}

/* Sends the image without pages, so that a voter whose log ends before the leader's begins can go on (fetch.c). A leader that
 * has just started needs that voter to store its barrier, and the two would otherwise wait for each other. */
static int send_image_only(struct wrep_page_server *o, uint64_t oldest)
{
	struct rlog_buf *image;
	int rc;

	if (!waits_for_peer(o) || copy_image(o->w, oldest, &image))
		return refuse(o, WREP_REFUSAL_NOT_READY);
	o->image_only = true;
	rc = wrep_wire_send(&o->stream, WREP_STREAM_IMAGE, image->data, image->len);
	rlog_buf_unref(image);
	return rc;
}

static bool is_kept_by_backlog(const struct wrep_page_server *o)
{
	return !o->takes_backlogs && wrep_current_manifest_has_backlog(o->w);
}

/* Holds a snapshot of `oldest` or a later index for the peer, and copies it. -EAGAIN: a database is being renamed or repaired,
 * or lags behind a reader; -errno. */
static int hold_image(struct wrep_page_server *o, uint64_t oldest, struct rlog_buf **out)
{
	struct wrep *w = o->w;
	int rc = o->holds ? 0 : wrep_snapshotter_hold(w, POINT_MS);
	const uint64_t until_ms = wrep_now_ms() + MOVES_MS;

	o->holds = true;
	/* The last snapshot will do for a copy, which only has more entries to apply then. */
	if (!rc || (rc == -ENOSPC && o->takes_backlogs))
		rc = copy_image(w, oldest, out);
	/* A snapshot that was taken for other peers may be too old; and a rename takes only a moment. */
	while ((rc == -ENOENT || rc == -EAGAIN) && wrep_is_ready(w) && !is_kept_by_backlog(o) &&
	       wrep_now_ms() < until_ms) {
		if (rc == -EAGAIN)
			usleep(RETRY_MS * 1000);
		rc = wrep_snapshotter_take(w, POINT_MS);
		if (!rc)
			rc = is_kept_by_backlog(o) ? -EAGAIN : copy_image(w, oldest, out);
		if (rc == -ENOENT) /* this node has not come so far */
			break;
	}
	return rc;
}

static int send_image(struct wrep_page_server *o)
{
	struct wrep *w = o->w;
	struct rlog_buf *image;
	char why[128];
	uint64_t oldest;
	int rc;

	if (o->stream.len != 8)
		return -EBADMSG;
	oldest = rlog_get64(o->stream.body);
	o->takes_backlogs = is_archive(o) && oldest == WREP_STREAM_WITH_BACKLOGS;
	if (!wrep_is_ready(w))
		return send_image_only(o, oldest);
	rc = hold_image(o, oldest, &image);
	if (rc) {
		snprintf(why, sizeof why, "the databases cannot be made durable here now: %s",
			 rc == -EAGAIN ? "one is being renamed or repaired, or lags behind a reader"
			 : rc == -ENOENT ? "this node lags"
					 : strerror(-rc));
		return refuse(o, why);
	}
	rc = wrep_wire_send(&o->stream, WREP_STREAM_IMAGE, image->data, image->len);
	rlog_buf_unref(image);
	return rc;
}

/* Waits until the database has its file, which it lacks for a moment while it is renamed. Releases
 * the lock meanwhile. 0; -ENOENT: it is gone; -EAGAIN: it is still being renamed. */
static int await_file(struct wrep_db *db) REQUIRES(db->lock)
{
	const uint64_t until_ms = wrep_now_ms() + MOVES_MS;

	while (db->life == WREP_LIVE && !db->files[WREP_DB] && wrep_now_ms() < until_ms) {
		pthread_mutex_unlock(&db->lock);
		usleep(1000);
		pthread_mutex_lock(&db->lock);
	}
	return db->life != WREP_LIVE ? -ENOENT : db->files[WREP_DB] ? 0 : -EAGAIN;
}

/* Answers a question about a database that has ended with `rc`, or returns `rc` if no answer says that. */
static int send_failure(struct wrep_page_server *o, int rc)
{
	if (rc == -EAGAIN)
		return refuse(o, "a database is being renamed");
	if (rc == -EBADMSG)
		return is_archive(o) ? defer(o) : refuse(o, "a page is damaged here");
	if (rc != -ENOENT && rc != -ESTALE)
		return rc;
	return wrep_wire_send(&o->stream, rc == -ENOENT ? WREP_STREAM_GONE : WREP_STREAM_CHANGED,
			      "", 0);
}

/* Reads the attributes of the backing file, unless it `*is_missing`. 0 or -EIO. */
static int stat_file(struct wrep_db *db, struct stat *st, bool *is_missing) REQUIRES(db->lock)
{
	int rc = wrep_db_pin(db, true);

	*is_missing = rc == -ENOENT && !db->names.renames_pending;
	if (rc)
		return *is_missing ? 0 : -EIO;
	rc = fstat(db->files[WREP_DB]->fd, st) < 0 ? -EIO : 0;
	wrep_db_unpin(db);
	return rc;
}

/* Is `st` of the file that has the database's name, and so not of a substitute? */
static bool is_under_its_name(const struct wrep_db *db, const struct stat *st)
{
	struct stat named;

	return fstatat(db->w->config.data_fd, db->name, &named, AT_SYMLINK_NOFOLLOW) == 0 &&
	       named.st_ino == st->st_ino;
}

/* The entry up to which the file `id` has all changes; 0 during a snapshot transfer. */
static uint64_t applied_index(struct wrep *w, uint64_t id)
{
	const uint64_t last = atomic_load(&w->delivery.last);
	struct rlog_status status; /* it also counts barriers, as a snapshot's index does */
	uint64_t undone;

	rlog_status(w->log, &status);
	undone = wrep_queue_undone_entry_in(w->queue, id);
	if (wrep_fetching(w))
		return 0;
	return undone ? undone - 1 : MAX(last, status.delivered_index);
}

/* Is the repair of a damaged or missing file still to come? A suspect file that is not the mender's needs a snapshot transfer. */
static bool awaits_repair(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->local.damaged ? !db->local.obstacle : !db->local.is_suspect;
}

static int send_sums(struct wrep_page_server *o)
{
	uint32_t first, count = 0;
	uint64_t applied;
	struct wrep_db *db;
	struct stat st = {0};
	uint8_t *a = o->answer;
	bool is_missing = false, is_damaged, has_mode, defers;
	int rc = 0;

	if (o->stream.len != 12)
		return -EBADMSG;
	first = rlog_get32(o->stream.body + 8);
	db = wrep_db_by_id(o->w, rlog_get64(o->stream.body));
	if (!db || !first) {
		wrep_db_unref(db);
		return wrep_wire_send(&o->stream, WREP_STREAM_GONE, "", 0);
	}
	memset(a, 0, WREP_STREAM_SUMS_HEAD);
	applied = first == WREP_STREAM_ATTRIBUTES ? applied_index(o->w, db->id) : 0;
	pthread_mutex_lock(&db->lock);
	rc = await_file(db);
	if (!rc)
		rc = stat_file(db, &st, &is_missing);
	is_damaged = is_missing || db->local.damaged || db->local.lost;
	has_mode = !is_damaged || (!is_missing && !db->state.unverified &&
				   (!db->local.lost || is_under_its_name(db, &st)));
	defers = is_damaged && is_archive(o) && awaits_repair(db);
	rlog_put32(a, db->state.sum.page_size);
	rlog_put32(a + 4, db->state.sum.page_count);
	rlog_put16(a + 20, db->state.tail);
	rlog_put16(a + 22, db->state.plain);
	if (first == WREP_STREAM_ATTRIBUTES) { /* a transfer may have skipped a suspect file */
		rlog_put64(a + WREP_STREAM_SUMS_HEAD, db->local.is_suspect ? 0 : applied);
		count = 1;
	} else if (!rc && first <= db->state.sum.page_count) {
		count = db->state.sum.page_count - first + 1;
		if (count > WREP_STREAM_SUMS_MAX)
			count = WREP_STREAM_SUMS_MAX;
		memcpy(a + WREP_STREAM_SUMS_HEAD, db->state.sum.hash + first - 1,
		       (size_t)count * 8);
	}
	pthread_mutex_unlock(&db->lock);
	if (is_missing)
		wrep_db_missing(db);
	wrep_db_unref(db);
	if (rc || defers)
		return rc ? send_failure(o, rc) : defer(o);
	rlog_put32(a + 8, has_mode ? st.st_mode & 07777 : WREP_STREAM_NO_MODE);
	rlog_put32(a + 12, st.st_uid);
	rlog_put32(a + 16, st.st_gid);
	rlog_put64(a + 24, (uint64_t)st.st_mtim.tv_sec * 1000000000 + (uint64_t)st.st_mtim.tv_nsec);
	return wrep_wire_queue(&o->stream, is_damaged ? WREP_STREAM_DAMAGED : WREP_STREAM_SUMS, a,
			       WREP_STREAM_SUMS_HEAD + (size_t)count * 8);
}

struct wanted {
	uint32_t page_size, count;
	const uint8_t *pgnos; /* 4 bytes each */
	bool takes_damaged;
	bool takes_backlogs; /* then no later checksum covers the pages of a file that lags */
};

/* Reads a page, and checks it. 0; -EBADMSG: it is not the newest content; -EIO. */
static int read_page(struct wrep_db *db, uint32_t pgno, int fd, uint64_t off, uint8_t *out)
	REQUIRES(db->lock)
{
	const uint32_t size = db->state.sum.page_size;
	const ssize_t n = pgno ? pread(fd, out, size, (off_t)off) : 0;

	if (n < 0)
		return -EIO;
	memset(out + n, 0, size - (size_t)n); /* the file has become shorter */
	return !pgno || wrep_page_is_newest(db, pgno, out) ? 0 : -EBADMSG;
}

/* Reads the newest committed pages: from the -wal where it has them, else from the file. 0, -ESTALE
 * (the page size has changed), -EBADMSG (damage), as await_file(), -errno. `*bad`: a page that was found damaged. */
static int read_pages(struct wrep_db *db, const struct wanted *wanted, uint8_t *out, uint32_t *bad)
{
	const uint32_t page_size = wanted->page_size, count = wanted->count;
	uint64_t offset[PAGES_LOCKED];
	uint32_t pgno[PAGES_LOCKED];
	struct wrep_file *wal;
	bool held;
	int rc = 0;

	for (uint32_t i = 0; i < count; i++)
		pgno[i] = rlog_get32(wanted->pgnos + (size_t)i * 4);
	pthread_mutex_lock(&db->lock);
	rc = await_file(db);
	if (!rc && db->state.sum.page_size != page_size)
		rc = -ESTALE;
	if (!rc && ((db->local.damaged && !wanted->takes_damaged) || wrep_db_pin(db, true)))
		rc = -EBADMSG; /* never -ENOENT, for which the peer would drop its copy */
	held = !rc;
	wal = rc ? NULL : wrep_db_file(db, WREP_WAL);
	memset(offset, 0, sizeof offset);
	if (wal) {
		if (wrep_db_is_fenced(db) && !db->pending)
			wrep_capture_forget(db->capture);
		rc = wrep_wal_content_find(db->capture, page_size, pgno, count, offset);
	}
	for (uint32_t i = 0; i < count && !rc; i++) {
		int fd = offset[i] ? wal->fd : db->files[WREP_DB]->fd;
		uint64_t off = offset[i] ? offset[i] : (uint64_t)(pgno[i] - 1) * page_size;

		rc = read_page(db, pgno[i], fd, off, out);
		if (rc) { /* one read proves nothing */
			wrep_page_uncache(fd, off, page_size);
			rc = read_page(db, pgno[i], fd, off, out);
		}
		if (!rc && wanted->takes_backlogs && pgno[i] && !offset[i] && wrep_db_lags(db) &&
		    pgno[i] <= db->state.sum.page_count && wrep_page_is_damaged(db, pgno[i]))
			rc = -EBADMSG;
		if (rc == -EBADMSG)
			*bad = pgno[i];
		if (rc == -EBADMSG && wanted->takes_damaged)
			rc = 0;
		out += page_size;
	}
	if (held)
		wrep_db_unpin(db);
	pthread_mutex_unlock(&db->lock);
	wrep_file_unref(wal);
	return rc;
}

/* Limits the transfer to BUSY_RATE while applications commit. */
static void pause_for(struct wrep_page_server *o, size_t bytes)
{
	uint64_t delivered = atomic_load(&o->w->delivery.last);
	struct timespec t = {0};

	o->unpaused_bytes += bytes;
	if (o->unpaused_bytes < PAUSE_BYTES)
		return;
	t.tv_nsec = (long)((uint64_t)o->unpaused_bytes * 1000000000 / BUSY_RATE);
	if (delivered != o->delivered)
		nanosleep(&t, NULL);
	o->delivered = delivered;
	o->unpaused_bytes = 0;
}

static int send_pages(struct wrep_page_server *o)
{
	const uint8_t *b = o->stream.body;
	uint32_t page_size, count, done = 0, bad = 0;
	struct wrep_db *db;
	int rc = 0;

	if (o->stream.len < WREP_STREAM_PAGES_HEAD + 4)
		return -EBADMSG;
	page_size = rlog_get32(b + 8);
	count = (uint32_t)((o->stream.len - WREP_STREAM_PAGES_HEAD) / 4);
	if (page_size < 512 || page_size > 65536 ||
	    (uint64_t)count * page_size > WREP_STREAM_PAGES_BYTES)
		return -EBADMSG;
	db = wrep_db_by_id(o->w, rlog_get64(b));
	if (!db)
		return wrep_wire_send(&o->stream, WREP_STREAM_GONE, "", 0);
	while (done < count && !rc) {
		const struct wanted wanted = {
			.page_size = page_size,
			.count = count - done < PAGES_LOCKED ? count - done : PAGES_LOCKED,
			.pgnos = b + WREP_STREAM_PAGES_HEAD + (size_t)done * 4,
			.takes_damaged = rlog_get32(b + 12) & WREP_STREAM_UNCHECKED,
			.takes_backlogs = o->takes_backlogs,
		};

		rc = read_pages(db, &wanted, o->answer + (size_t)done * page_size, &bad);
		done += wanted.count;
	}
	if (bad)
		wrep_page_damaged(db, bad);
	wrep_db_unref(db);
	if (rc)
		return send_failure(o, rc);
	rc = wrep_wire_queue(&o->stream, WREP_STREAM_PAGES, o->answer, (size_t)count * page_size);
	pause_for(o, (size_t)count * page_size);
	return rc;
}

static int send_end(struct wrep_page_server *o)
{
	struct wrep_manifest m = {0};
	int rc = wrep_multi_commits_note(o->w, &m);
	/* Hashes and pages that were served are of this entry or earlier ones: the second, while none has been
	 * delivered since the start. */
	const uint64_t delivering = atomic_load(&o->w->delivery.current),
		       delivered = atomic_load(&o->w->delivery.last);

	m.redo_until = delivering > delivered ? delivering : delivered;
	if (!rc)
		rc = wrep_wire_answer_end(&o->stream, &m);
	wrep_manifest_clear(&m);
	return rc;
}

/* Logs an interrupted transfer, at a limited rate: a peer may come again at once. */
static void log_end(struct wrep_page_server *o, int error)
{
	struct wrep *w = o->w;

	/* A peer is silent while it loads the files that it has got. So is a mender, while it compares its pages. */
	if (error == -ETIMEDOUT && (o->is_complete || !o->holds))
		return;
	if (rlog_allowance_take(&w->repair->broken_lines, rlog_clock_ms(), LINES_A_MINUTE,
				RLOG_MINUTE_MS))
		wrep_logf(w, 'W',
			  "a snapshot transfer to a peer was interrupted node=%08llx "
			  "error=\"%s\" held_back=%u",
			  (unsigned long long)o->from, strerror(-error),
			  rlog_allowance_held_back(&w->repair->broken_lines));
}

static void *offer_main(void *arg)
{
	struct wrep_page_server *o = arg, **p;
	struct wrep *w = o->w;
	int rc;

	prctl(PR_SET_NAME, "offer");
	do {
		rc = wrep_wire_receive(&o->stream);
		if (!rc && o->image_only)
			rc = refuse(o, WREP_REFUSAL_NOT_READY);
		if (rc)
			break;
		switch (o->stream.type) {
		case WREP_STREAM_OPEN:
			rc = send_image(o);
			break;
		case WREP_STREAM_SUMS:
			rc = send_sums(o);
			break;
		case WREP_STREAM_PAGES:
			rc = send_pages(o);
			break;
		case WREP_STREAM_END:
			rc = send_end(o);
			o->is_complete = !rc;
			break;
		case WREP_STREAM_VERIFY:
			rc = wrep_verify_answer(w, &o->stream);
			break;
		case WREP_STREAM_LOG:
			rc = log_answer(w, &o->stream);
			break;
		default:
			rc = -EBADMSG;
		}
	} while (!rc);
	/* (An archive that ends says nothing.) */
	if (rc != -ECONNRESET && rc != -ECANCELED && rc != -EAGAIN && !is_archive(o))
		log_end(o, rc);
	if (o->holds)
		wrep_snapshotter_unhold(w, !o->takes_backlogs);
	wrep_wire_clear(&o->stream);
	pthread_mutex_lock(&w->repair->lock);
	for (p = &w->repair->page_servers; *p != o; p = &(*p)->next)
		;
	*p = o->next;
	close(o->stream.fd); /* not before: wrep_page_servers_stop() uses those in the list */
	w->repair->page_server_count--;
	pthread_cond_broadcast(&w->repair->peers_gone);
	pthread_mutex_unlock(&w->repair->lock);
	free(o->answer);
	free(o);
	return NULL;
}

void wrep_page_server_start(struct wrep *w, int fd, uint64_t from_id)
{
	struct wrep_page_server *o = calloc(1, sizeof *o);
	bool go = false;
	pthread_t thread;

	if (o) {
		o->w = w;
		o->from = from_id;
		o->answer = malloc(WREP_STREAM_PAGES_BYTES + WREP_STREAM_SUMS_HEAD);
		wrep_wire_init(&o->stream, fd, closing, o);
		o->stream.most = WREP_STREAM_ASKED_MAX;
	}
	if (o && o->answer) {
		pthread_mutex_lock(&w->repair->lock);
		go = wrep_goes_on(w) && wrep_opened(w) && w->repair->page_server_count < OFFERS_MAX;
		if (go) {
			w->repair->page_server_count++;
			o->next = w->repair->page_servers;
			w->repair->page_servers = o;
			go = pthread_create(&thread, NULL, offer_main, o) == 0;
			if (go) {
				pthread_detach(thread);
			} else {
				w->repair->page_servers = o->next;
				w->repair->page_server_count--;
			}
		}
		pthread_mutex_unlock(&w->repair->lock);
	}
	if (go)
		return;
	close(fd);
	if (o)
		free(o->answer);
	free(o);
}

void wrep_page_servers_stop(struct wrep *w)
{
	pthread_mutex_lock(&w->repair->lock);
	for (struct wrep_page_server *o = w->repair->page_servers; o; o = o->next)
		shutdown(o->stream.fd, SHUT_RDWR);
	while (w->repair->page_server_count)
		pthread_cond_wait(&w->repair->peers_gone, &w->repair->lock);
	pthread_mutex_unlock(&w->repair->lock);
}

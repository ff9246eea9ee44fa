/* See scrubber.h. page_check.c judges each page. */
#include "repair/scrubber.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>
#include "apply/salvage.h"
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/wrep.h"
#include "bytes.h"
#include "db/db.h"
#include "db/files.h"
#include "db/table.h"
#include "repair/inside.h"
#include "repair/page_check.h"
#include "repair/scrub_record.h"
#include "repair/wal_check.h"
#include "repair/wire.h"
#include "scope.h"
#include "sqlite/names.h"
#include "walrepl.h"

#define WREP_SCRUB_CHUNK (256u << 10)
#define SCRUB_RATE (8u << 20)		    /* bytes a second, default of wrep_config.scrub_rate */
#define FILE_BYTES (64ull << 10)	    /* what opening and closing a file counts as */
#define PERIOD_MS (7ull * 24 * 3600 * 1000) /* default of wrep_config.scrub_period_ms */
#define NOT_READY_MS 1000u     /* between looks at a node that is not ready, and between passes */
#define SAVE_MS 60000u	       /* a crash repeats at most this much of a pass */
#define WALL_CLOCK_MS 3600000u /* between looks at the wall clock, which may be set late */
#define BUSY_MS 600000u	       /* a pass waits so long for a file that is being written */
#define RETRY_MAX_MS 1000u

struct wrep_scrub {
	struct wrep *w;
	pthread_t thread;
	pthread_mutex_t lock;
	pthread_cond_t wake;
	bool stop;

	/* Only the thread uses these. */
	uint64_t rate, period_ms;
	struct wrep_scrub_record record;
	uint64_t recorded_ms; /* when the record was read or made */
};

/* Sleeps for `ns`. False: the scrub is to stop. */
static bool rest(struct wrep_scrub *s, uint64_t ns)
{
	const uint64_t until_ns = rlog_clock_ns() + ns;
	bool stop;

	pthread_mutex_lock(&s->lock);
	while (!s->stop && rlog_cond_wait(&s->wake, &s->lock, until_ns) == 0)
		;
	stop = s->stop;
	pthread_mutex_unlock(&s->lock);
	return !stop;
}

enum source { FROM_DISK, FROM_CACHE };

/* Looks at the committed frames of the pinned database's -wal. */
static struct wrep_found scrub_wal(struct wrep_db *db, enum source source, uint8_t *chunk)
{
	struct wrep_found found = {0};
	struct wrep_file *wal;
	uint64_t end;

	pthread_mutex_lock(&db->lock);
	wal = db->extra->wal_frames ? wrep_db_file(db, WREP_WAL) : NULL;
	end = wal ? wrep_wal_frame_offset(db->state.sum.page_size, db->extra->wal_frames) : 0;
	pthread_mutex_unlock(&db->lock);
	if (wal && source == FROM_DISK)
		posix_fadvise(wal->fd, 0, 0, POSIX_FADV_DONTNEED);
	for (uint64_t off = 0; off < end && !found.damaged && !found.in_motion;
	     off += WREP_SCRUB_CHUNK) {
		const ssize_t n = pread(wal->fd, chunk, WREP_SCRUB_CHUNK, (off_t)off);

		found = wrep_frames_look(wal, chunk, n < 0 ? 0 : (size_t)n, WREP_SCRUB_CHUNK, off);
		found.in_motion = found.lacks_memory;
	}
	wrep_file_unref(wal);
	return found;
}

/* Look at some pages from byte `*off` on, read into `chunk`. Returns the bytes read, and
 * moves on; 0: that was the end, or the file is missing; -errno: it cannot be opened. Nothing is done about what is `found`. */
static ssize_t scrub_chunk(struct wrep_db *db, enum source source, uint64_t *off, uint8_t *chunk,
			   struct wrep_found *found)
{
	struct wrep_file *f;
	uint64_t end;
	size_t len = WREP_SCRUB_CHUNK;
	ssize_t n;
	int rc;

	*found = (struct wrep_found){0};
	pthread_mutex_lock(&db->lock);
	end = (uint64_t)db->state.sum.page_count * db->state.sum.page_size;
	f = *off && *off >= end ? NULL : wrep_db_file(db, WREP_DB);
	rc = f ? wrep_db_pin(db, true) : 0;
	pthread_mutex_unlock(&db->lock);
	if (!f || rc) {
		wrep_file_unref(f);
		found->missing = rc == -ENOENT;
		found->in_motion = !rc && *off < end;
		return found->missing ? 0 : rc;
	}
	const bool awaits_name = !*off && wrep_salvage_watch(db);

	if (len > end - *off)
		len = (size_t)(end - *off);
	if (source == FROM_DISK)
		posix_fadvise(f->fd, (off_t)*off, (off_t)len, POSIX_FADV_DONTNEED);
	n = pread(f->fd, chunk, len, (off_t)*off);
	*found = wrep_pages_look(f, chunk, n < 0 ? 0 : (size_t)n, len, *off);
	if (!*off && !found->damaged && !found->in_motion)
		*found = scrub_wal(db, source, chunk);
	pthread_mutex_lock(&db->lock);
	wrep_db_unpin(db);
	pthread_mutex_unlock(&db->lock);
	wrep_file_unref(f);
	found->in_motion = (found->in_motion || awaits_name) && len > 0;
	*off += len;
	return (ssize_t)len;
}

bool wrep_scrub_beginning(struct wrep_db *db)
{
	uint8_t *chunk = malloc(WREP_SCRUB_CHUNK);
	struct wrep_found found = {0};
	uint64_t off = 0;

	if (chunk)
		scrub_chunk(db, FROM_DISK, &off, chunk, &found);
	free(chunk);
	wrep_found_repair(db, &found);
	return found.damaged || found.missing;
}

int wrep_scrub_cached(struct wrep_db *db)
{
	uint8_t *chunk = malloc(WREP_SCRUB_CHUNK);
	struct wrep_found found;
	uint64_t off = 0;
	ssize_t done;

	if (!chunk)
		return -ENOMEM;
	do
		done = scrub_chunk(db, FROM_CACHE, &off, chunk, &found);
	while (done > 0 && !found.damaged && !found.in_motion);
	free(chunk);
	wrep_found_repair(db, &found);
	if (found.damaged || found.missing)
		return -EBADMSG;
	return found.in_motion ? -EAGAIN : (int)done;
}

/* ---- all files, in the background ---- */

/* A pass reads every file once, at the configured rate. The next pass begins one period after this one began, and in between the
 * disk may sleep. A restart continues both the pass and the period (scrub_record.h). */

static uint64_t age_ms(const struct wrep_scrub *s)
{
	return wrep_scrub_age_ms(&s->record, rlog_clock_wall_ms(),
				 rlog_clock_ms() - s->recorded_ms);
}

/* Stores the scrub's progress. After a failure the next start only repeats some reads. */
static void save(struct wrep_scrub *s)
{
	s->record.age_ms = age_ms(s);
	s->record.wall_ms = rlog_clock_wall_ms();
	s->recorded_ms = rlog_clock_ms();
	wrep_scrub_record_write(s->w->config.state_fd, &s->record);
}

static void begin_pass(struct wrep_scrub *s)
{
	s->record = (struct wrep_scrub_record){.wall_ms = rlog_clock_wall_ms()};
	s->recorded_ms = rlog_clock_ms();
}

/* Waits until the node has caught up. False: the scrub is to stop. */
static bool await_ready(struct wrep_scrub *s)
{
	while (!wrep_is_ready(s->w))
		if (!rest(s, NOT_READY_MS * RLOG_NS_PER_MS))
			return false;
	return true;
}

static bool is_damaged(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);
	return db->local.damaged;
}

static void log_unchecked(struct wrep_db *db, const char *cause)
{
	LOCK_SCOPE(db->lock);
	wrep_logf(db->w, 'W',
		  "the scrub could not check all of a file: run 'dqlitefs verify' later name=%s "
		  "cause=\"%s\"",
		  db->name, cause);
}

/* Checks the file from the record's offset to its end. False: the scrub is to stop. */
static bool check_file(struct wrep_scrub *s, struct wrep_db *db, uint8_t *chunk)
{
	uint64_t advanced_ms = rlog_clock_ms();
	unsigned retries = 0;
	bool is_done = false;

	while (!is_done && await_ready(s)) {
		uint64_t next = s->record.offset;
		struct wrep_found found;
		/* The first attempt has brought the pages from the disk. */
		const ssize_t len =
			scrub_chunk(db, retries ? FROM_CACHE : FROM_DISK, &next, chunk, &found);

		wrep_found_repair(db, &found);
		s->record.met_damage |= found.damaged || found.missing || is_damaged(db);
		if (is_damaged(db) || wrep_db_is_removed(db)) {
			is_done = true; /* a repair compares all pages */
		} else if (found.in_motion || wrep_is_shortage((int)len)) {
			/* Pages that are passed over would stay unchecked for a whole period. */
			retries++;
			is_done = rlog_clock_ms() - advanced_ms >= MIN(BUSY_MS, s->period_ms);
			if (is_done)
				log_unchecked(db, len < 0 ? strerror((int)-len) : "it stays busy");
		} else {
			retries = 0;
			advanced_ms = rlog_clock_ms();
			s->record.offset = next;
			is_done = len <= 0;
			if (len < 0)
				log_unchecked(db, strerror((int)-len));
		}
		if (rlog_clock_ms() - s->recorded_ms >= SAVE_MS)
			save(s);
		if (!rest(s, MAX((len > 0 ? (uint64_t)len : FILE_BYTES) * RLOG_NS_PER_S / s->rate,
				 MIN(retries, RETRY_MAX_MS) * RLOG_NS_PER_MS)))
			return false;
	}
	return is_done;
}

static int compare_ids(const void *a, const void *b)
{
	const uint64_t first = (*(struct wrep_db *const *)a)->id;
	const uint64_t second = (*(struct wrep_db *const *)b)->id;

	return (first > second) - (first < second);
}

/* Continues the pass to its end, unless memory is short or the node stops. */
static void check_files(struct wrep_scrub *s)
{
	uint8_t *chunk = malloc(WREP_SCRUB_CHUNK);
	struct wrep_db **all;
	size_t count;
	bool go = true;

	if (!chunk || !await_ready(s) || wrep_db_all(s->w, &all, &count)) {
		free(chunk);
		return;
	}
	qsort(all, count, sizeof(struct wrep_db *), compare_ids);
	for (size_t i = 0; i < count; i++) {
		if (go && all[i]->id > s->record.id) {
			s->record.id = all[i]->id;
			s->record.offset = 0;
		}
		/* A snapshot transfer may have replaced it since. */
		if (go && all[i]->id == s->record.id) {
			struct wrep_db *db = wrep_db_by_id(s->w, s->record.id);

			go = !db || check_file(s, db, chunk);
			wrep_db_unref(db);
		}
		wrep_db_unref(all[i]);
	}
	free(all);
	free(chunk);
	if (!go)
		return;
	s->record.is_complete = true;
	save(s);
	if (count)
		wrep_logf(s->w, 'I', "the scrub has finished a pass files=%zu", count);
}

/* Begins a pass if one is due. Returns the time until the thread has something to do. */
static uint64_t plan_pause_ms(struct wrep_scrub *s)
{
	const uint64_t age = age_ms(s);

	if (s->record.is_complete && age >= s->period_ms)
		begin_pass(s);
	return s->record.is_complete ? MIN(s->period_ms - age, WALL_CLOCK_MS) : NOT_READY_MS;
}

static void *scrub_main(void *arg)
{
	struct wrep_scrub *s = arg;
	struct wrep_db *db;

	prctl(PR_SET_NAME, "scrub");
	s->recorded_ms = rlog_clock_ms();
	if (!wrep_scrub_record_read(s->w->config.state_fd, &s->record))
		begin_pass(s);
	/* A restart forgets which files are damaged. So the next pass is due as soon as this one has ended. */
	if (s->record.met_damage)
		s->record.age_ms = MAX(s->record.age_ms, s->period_ms);
	while (rest(s, plan_pause_ms(s) * RLOG_NS_PER_MS))
		if (!s->record.is_complete)
			check_files(s);
	WREP_EACH_DB(db, s->w) /* applications find damage too */
		s->record.met_damage |= is_damaged(db);
	save(s);
	return NULL;
}

int wrep_scrub_start(struct wrep *w)
{
	struct wrep_scrub *s;
	int rc;

	if (w->config.scrub_period_ms == WREP_NEVER)
		return 0;
	s = calloc(1, sizeof *s);
	if (!s)
		return -ENOMEM;
	s->w = w;
	s->rate = w->config.scrub_rate ? w->config.scrub_rate : SCRUB_RATE;
	s->period_ms = w->config.scrub_period_ms ? w->config.scrub_period_ms : PERIOD_MS;
	pthread_mutex_init(&s->lock, NULL);
	pthread_cond_init(&s->wake, NULL);
	rc = -pthread_create(&s->thread, NULL, scrub_main, s);
	if (rc) {
		pthread_cond_destroy(&s->wake);
		pthread_mutex_destroy(&s->lock);
		free(s);
		return rc;
	}
	w->repair->scrub = s;
	return 0;
}

void wrep_scrub_stop(struct wrep *w)
{
	struct wrep_scrub *s = w->repair->scrub;

	if (!s)
		return;
	pthread_mutex_lock(&s->lock);
	s->stop = true;
	pthread_cond_signal(&s->wake);
	pthread_mutex_unlock(&s->lock);
	pthread_join(s->thread, NULL);
	pthread_cond_destroy(&s->wake);
	pthread_mutex_destroy(&s->lock);
	free(s);
	w->repair->scrub = NULL;
}

/* ---- one database, on request ---- */

/* All pages of a database, read from the disk of the node that is meant, and compared with what was committed.
 *
 * The caller goes from page to page: each question reads for a moment and says how far it came. So it can tell of the
 * progress, and may stop at any time. Another node is asked over a stream (wire.h); it reads and compares by itself, and
 * only numbers come back. What is damaged is repaired as if the scrubber had found it.
 */

#define MOMENT_MS 500
#define AGAIN_US 1000 /* between looks at pages that are being written */
#define DIAL_MS 3000

/* Checks pages from `v->page` on for up to MOMENT_MS, and updates `v`. 0, or -errno: the file cannot be opened. */
static int read_pages(struct wrep_db *db, uint8_t *chunk, struct wrep_verified *v,
		      struct wrep_found *found)
{
	const uint64_t until_ms = rlog_clock_ms() + MOMENT_MS;
	uint32_t page_size;
	uint64_t off;
	bool end = false;

	pthread_mutex_lock(&db->lock);
	page_size = db->state.sum.page_size;
	pthread_mutex_unlock(&db->lock);
	off = (uint64_t)(v->page - 1) * page_size;
	while (!end && !found->damaged && !is_damaged(db) && rlog_clock_ms() < until_ms) {
		const uint64_t from = off;
		const ssize_t done = scrub_chunk(db, FROM_DISK, &off, chunk, found);

		if (done < 0)
			return (int)done;
		end = !done;
		if (end || !found->in_motion || found->damaged)
			continue;
		off = from;
		usleep(AGAIN_US);
	}
	pthread_mutex_lock(&db->lock);
	v->damaged = found->damaged || found->missing || db->local.damaged;
	v->page = end || v->damaged || !page_size || db->state.sum.page_size != page_size
			  ? 0
			  : (uint32_t)(off / page_size + 1);
	v->page_count = db->state.sum.page_count;
	v->version = db->state.version;
	v->checksum = db->state.sum.sum;
	pthread_mutex_unlock(&db->lock);
	return 0;
}

/* Verifies pages on this node. 0, -ENOENT or -errno. Then wrep_found_repair() is due for `*db`, a reference or NULL. */
static int verify_here(struct wrep *w, uint64_t id, struct wrep_verified *v, struct wrep_db **db,
		       struct wrep_found *found)
{
	uint8_t *chunk;
	int rc;

	*db = wrep_db_by_id(w, id);
	if (!*db)
		return -ENOENT;
	chunk = malloc(WREP_SCRUB_CHUNK);
	rc = chunk ? read_pages(*db, chunk, v, found) : -ENOMEM;
	free(chunk);
	if (rc)
		wrep_logf(w, 'W', "cannot verify a file name=%s error=%s", (*db)->name,
			  strerror(-rc));
	return rc;
}

int wrep_verify_answer(struct wrep *w, struct wrep_wire *asked)
{
	struct wrep_verified v = {0};
	uint8_t answer[WREP_VERIFY_ANSWER] = {0};
	struct wrep_found found = {0};
	struct wrep_db *db = NULL;
	int rc;

	if (asked->len != WREP_VERIFY_QUESTION)
		return -EBADMSG;
	v.page = rlog_get32(asked->body + 8);
	rc = v.page ? verify_here(w, rlog_get64(asked->body), &v, &db, &found) : -EBADMSG;
	rlog_put32(answer, v.page);
	rlog_put32(answer + 4, v.page_count);
	rlog_put32(answer + 8, v.damaged ? 1 : 0);
	rlog_put64(answer + 16, v.version);
	rlog_put64(answer + 24, v.checksum);
	if (rc == -ENOENT)
		rc = wrep_wire_send(asked, WREP_STREAM_GONE, "", 0);
	else if (!rc)
		rc = wrep_wire_send(asked, WREP_STREAM_VERIFY, answer, sizeof answer);
	/* A snapshot transfer would end the stream, so the answer goes first. */
	if (db)
		wrep_found_repair(db, &found);
	wrep_db_unref(db);
	return rc;
}

static bool closing(void *arg)
{
	return !wrep_goes_on(arg);
}

static int ask(struct wrep *w, int fd, uint64_t id, struct wrep_verified *v)
{
	uint8_t question[WREP_VERIFY_QUESTION];
	struct wrep_wire wire;
	int rc;

	rlog_put64(question, id);
	rlog_put32(question + 8, v->page);
	wrep_wire_init(&wire, fd, closing, w);
	rc = wrep_wire_send(&wire, WREP_STREAM_VERIFY, question, sizeof question);
	if (!rc)
		rc = wrep_wire_receive(&wire);
	if (!rc && wire.type == WREP_STREAM_GONE)
		rc = -ENOENT;
	else if (!rc && (wire.type != WREP_STREAM_VERIFY || wire.len != WREP_VERIFY_ANSWER))
		rc = -EBADMSG;
	if (!rc) {
		v->page = rlog_get32(wire.body);
		v->page_count = rlog_get32(wire.body + 4);
		v->damaged = rlog_get32(wire.body + 8) != 0;
		v->version = rlog_get64(wire.body + 16);
		v->checksum = rlog_get64(wire.body + 24);
	}
	wrep_wire_clear(&wire);
	return rc;
}

void wrep_verifier_hang_up(struct wrep_verifier *by)
{
	if (by->is_connected)
		close(by->fd);
	by->is_connected = false;
}

/* Does it count as a regular file? An empty file may yet become either, so its name decides. */
static bool is_regular(struct wrep_db *db) REQUIRES(db->lock)
{
	enum wrep_kind kind;

	return wrep_db_is_plain(db) ||
	       (!db->state.sum.page_count &&
		!wrep_names_kind(db->w->config.match, db->name, &kind, NULL));
}

int wrep_verify_pages(struct wrep_verifier *by, const char *name, struct wrep_verified *v,
		      char errmsg[RLOG_ERRMSG_SIZE])
{
	const struct rlog_member *node = by->node;
	struct wrep *w = by->w;
	struct wrep_db *db = wrep_db_by_name(w, name);
	const uint64_t id = db ? db->id : 0;
	struct wrep_found found = {0};
	int rc;

	errmsg[0] = 0;
	v->id = id;
	if (db) {
		pthread_mutex_lock(&db->lock);
		v->plain = is_regular(db);
		pthread_mutex_unlock(&db->lock);
	}
	wrep_db_unref(db);
	if (!id)
		return -ENOENT;
	if (node->id == w->node_id) {
		rc = verify_here(w, id, v, &db, &found);
		if (db)
			wrep_found_repair(db, &found);
		wrep_db_unref(db);
		return rc;
	}
	if (!node->connected && !node->profile.format_reads) { /* this node has not heard of it */
		snprintf(errmsg, RLOG_ERRMSG_SIZE,
			 "the node at %.128s is down, unreachable or still joining: run verify "
			 "again when 'dqlitefs wait' succeeds there",
			 node->address);
		return -ENOTCONN;
	}
	if (!by->is_connected)
		by->fd = rlog_dial(w->log, node->id, node->address, DIAL_MS, errmsg);
	if (by->fd < 0)
		return by->fd;
	by->is_connected = true;
	rc = ask(w, by->fd, id, v);
	if (!rc || rc == -ENOENT)
		return rc;
	wrep_verifier_hang_up(by);
	snprintf(errmsg, RLOG_ERRMSG_SIZE, "the node at %.128s does not answer: %s", node->address,
		 strerror(-rc));
	return rc;
}

/* See round.h. Every step returns 0; -EBUSY: the file is changing; -ENODATA: no member has supplied what it lacks; or
 * -errno. */
#include "repair/round.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>
#include <unistd.h>
#include "apply/fence.h"
#include "apply/salvage.h"
#include "base/attr.h"
#include "base/holes.h"
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/work.h"
#include "bytes.h"
#include "db/attach.h"
#include "db/directory.h"
#include "db/files.h"
#include "db/held.h"
#include "db/state_files.h"
#include "db/sync.h"
#include "db/table.h"
#include "locals.h"
#include "repair/inside.h"
#include "repair/page_check.h"
#include "repair/wal_check.h"
#include "repair/wire.h"
#include "scope.h"
#include "whole.h"

#define DIAL_MS 1000
#define LAG_MS 1000 /* for a member to apply what this node has */
#define PAGE_MAX 65536u
#define WANTED_MAX 256u /* pages in one question */
#define SPOT_PAGES 64u	/* on each side of a damaged page, are repaired first */
#define QUIET_S 2  /* without a change, after which a file that was put back counts as complete */
#define LOOKS 1000 /* at a file that is changing, a millisecond apart */
#define ATTEMPTS 5 /* in a row, at a file that commits change meanwhile */

struct wrep_round {
	struct wrep *w;
	struct rlog_status status;
	struct wrep_wire wires[RLOG_MEMBERS_MAX];
	bool has_timed_out[RLOG_MEMBERS_MAX]; /* so the round does not ask that member again */
	bool lacks_answer;		      /* to a question of the current attempt */
	bool is_interrupted;		      /* a repair waits for that of an urgent file */
	bool is_for_read;
	uint64_t vain_index; /* an entry that the members have not applied within LAG_MS, or 0 */
	uint8_t page[PAGE_MAX];
};

/* The repair of one file. */
struct repair {
	struct wrep_round *round;
	struct wrep_db *db;
	int substitute_fd; /* of one that was kept before this repair, or -1 */
	bool is_isolated;
	bool is_other_left;    /* a file that has interrupted this repair stays damaged */
	bool needs_attributes; /* those of the backing file may be wrong */
	bool has_attributes;   /* `st` has a member's mode, owner and time */
	struct stat st;
	uint32_t page_size, wanted[WANTED_MAX], wanted_count;
	uint32_t spot; /* the page that was reported, while it may be the only damage; else 0 */
	uint64_t fetched_bytes;
};

/* ---- the other members ---- */

static bool has_ended(void *w)
{
	return !wrep_goes_on(w);
}

static void hang_up(struct wrep_wire *wire)
{
	if (wire->fd >= 0)
		close(wire->fd);
	wire->fd = -1;
	wrep_wire_clear(wire);
}

/* Asks the `i`-th member. Returns the connection that holds its answer, or NULL. */
static const struct wrep_wire *ask(struct wrep_round *round, unsigned i, enum wrep_wire_type type,
				   const void *question, size_t len)
{
	const struct rlog_member *member = &round->status.members[i];
	struct wrep_wire *wire = &round->wires[i];
	char errmsg[RLOG_ERRMSG_SIZE];

	if (member->is_self)
		return NULL;
	/* Twice, because a member ends a connection that is idle, or on which it has refused something. */
	for (int tries = 0; tries < 2 && member->connected && !round->has_timed_out[i]; tries++) {
		int rc;

		if (wire->fd < 0)
			wire->fd = rlog_dial(round->w->log, member->id, member->address, DIAL_MS,
					     errmsg);
		rc = wire->fd < 0 ? -ETIMEDOUT : wrep_wire_send(wire, type, question, len);
		if (!rc)
			rc = wrep_wire_receive(wire);
		if (!rc)
			return wire;
		round->has_timed_out[i] = rc == -ETIMEDOUT || rc == -ECANCELED;
		hang_up(wire);
	}
	round->lacks_answer = true;
	return NULL;
}

/* Reads the members again, because a round can take minutes. */
static void update_members(struct wrep_round *round)
{
	struct rlog_status now;

	rlog_status(round->w->log, &now);
	for (unsigned i = 0; i < now.member_count; i++) {
		if (now.members[i].id == round->status.members[i].id)
			continue;
		hang_up(&round->wires[i]);
		round->has_timed_out[i] = false;
	}
	round->status = now;
}

static bool is_alone(const struct wrep_round *round)
{
	return round->status.member_count == 1;
}

/* Asks the `i`-th member for the file's attributes, and its hashes from page `first` on. As ask(). */
static const struct wrep_wire *ask_sums(struct repair *r, unsigned i, uint32_t first)
{
	const struct wrep_wire *answer;
	uint8_t question[12];

	rlog_put64(question, r->db->id);
	rlog_put32(question + 8, first);
	answer = ask(r->round, i, WREP_STREAM_SUMS, question, sizeof question);
	if (!answer || answer->len < WREP_STREAM_SUMS_HEAD)
		return NULL;
	return answer->type == WREP_STREAM_SUMS || answer->type == WREP_STREAM_DAMAGED ? answer
										       : NULL;
}

/* Does an answer about attributes say that the member's file lacks an entry up to `index`? */
static bool lags_behind(const struct wrep_wire *answer, uint64_t index)
{
	return answer->len == WREP_STREAM_SUMS_HEAD + 8 &&
	       rlog_get64(answer->body + WREP_STREAM_SUMS_HEAD) < index;
}

/* Counts the members that have all entries up to `index`, and call their copy sound (WREP_STREAM_SUMS), or damaged or missing
 * (WREP_STREAM_DAMAGED). A member that does not know the file counts as neither: it lags, or gets a snapshot transfer, which
 * may spare a good copy. */
static unsigned count_answers(struct repair *r, enum wrep_wire_type type, uint64_t index)
{
	unsigned count = 0;

	for (unsigned i = 0; i < r->round->status.member_count; i++) {
		const struct wrep_wire *answer = ask_sums(r, i, WREP_STREAM_ATTRIBUTES);

		count += answer && answer->type == type && !lags_behind(answer, index);
	}
	return count;
}

/* Has each member answered all questions of this attempt, and said that it has no sound copy? */
static bool have_all_denied(struct repair *r)
{
	return count_answers(r, WREP_STREAM_DAMAGED, 0) + 1 == r->round->status.member_count &&
	       !r->round->lacks_answer;
}

/* Only a backing file stores mode, owner and time, so they are lost with it. Takes those of a member whose file has all
 * entries up to `index`. Returns whether only members that lag have them. */
static bool fetch_attributes(struct repair *r, uint64_t index)
{
	bool lags = false;

	r->has_attributes = false;
	for (unsigned i = 0; i < r->round->status.member_count; i++) {
		const struct wrep_wire *answer = ask_sums(r, i, WREP_STREAM_ATTRIBUTES);

		if (!answer || rlog_get32(answer->body + 8) == WREP_STREAM_NO_MODE)
			continue;
		if (lags_behind(answer, index)) {
			lags = true;
			continue;
		}
		r->has_attributes = true;
		r->st.st_mode = rlog_get32(answer->body + 8);
		r->st.st_uid = rlog_get32(answer->body + 12);
		r->st.st_gid = rlog_get32(answer->body + 16);
		r->st.st_mtim = wrep_attr_time((int64_t)rlog_get64(answer->body + 24), false);
		if (answer->type == WREP_STREAM_SUMS)
			break;
	}
	return lags && !r->has_attributes;
}

/* As fetch_attributes(), for all entries that this node has delivered. shape() keeps what later ones set. */
static bool await_attributes(struct repair *r)
{
	struct wrep_db *db = r->db;
	const uint64_t until_ms = wrep_now_ms() + LAG_MS;
	uint64_t index;

	pthread_mutex_lock(&db->lock);
	db->local.set_attributes = 0;
	index = MAX(db->w->delivery.current, db->w->delivery.last);
	pthread_mutex_unlock(&db->lock);
	/* No further file waits for the same lag. Followers of a busy leader always trail a little, which is another. */
	if (r->round->vain_index && fetch_attributes(r, r->round->vain_index))
		return true;
	while (fetch_attributes(r, index)) {
		if (wrep_now_ms() >= until_ms) {
			r->round->vain_index = index;
			return true;
		}
		usleep(2000);
	}
	return false;
}

/* ---- steps between two commits ---- */

/* Do the hashes describe what the files should hold now? 0, -EBUSY or -ECANCELED. */
static int check_rest(struct wrep_db *db) REQUIRES(db->lock)
{
	if (db->life != WREP_LIVE || has_ended(db->w))
		return -ECANCELED;
	if (!wrep_db_is_current(db) || db->pending || db->names.renames_pending)
		return -EBUSY;
	return db->files[WREP_DB] ? 0 : -EBUSY;
}

/* Waits for check_rest(), and releases the lock meanwhile. */
static int await_rest(struct wrep_db *db) REQUIRES(db->lock)
{
	for (int i = 0; i < LOOKS && check_rest(db) == -EBUSY; i++) {
		pthread_mutex_unlock(&db->lock);
		usleep(1000);
		pthread_mutex_lock(&db->lock);
	}
	return check_rest(db);
}

struct step_work {
	struct wrep_work work; /* first */
	int (*step)(struct repair *r);
	struct repair *repair; /* valid only after begin_step() */
	struct wrep_repair *shared;
	int result;
};

/* Makes the mender wait for the step's end. False: the node is closing, so the mender may have left. */
static bool begin_step(struct wrep *w)
{
	struct wrep_repair *shared = w->repair;
	LOCK_SCOPE(shared->lock);

	shared->step_runs = !wrep_closing(w);
	return shared->step_runs;
}

static void run_step(struct wrep *w, struct wrep_work *work)
{
	struct step_work *s = (struct step_work *)work;

	if (!begin_step(w))
		return;
	pthread_mutex_lock(&work->db->lock);
	s->result = check_rest(work->db);
	pthread_mutex_unlock(&work->db->lock);
	if (!s->result)
		s->result = s->step(s->repair);
}

static void release_step(struct wrep_work *work)
{
	const struct step_work *s = (struct step_work *)work;
	struct wrep_repair *shared = s->shared;
	LOCK_SCOPE(shared->lock);

	shared->step_result = s->result;
	shared->step_runs = false;
	pthread_cond_broadcast(&shared->wake_mender);
}

/* Runs `step` on the applier while the file is at rest, and waits for its result. */
static int on_applier(struct repair *r, int (*step)(struct repair *r))
{
	static const struct wrep_work_ops ops = {.name = "mend",
						 .run = run_step,
						 .release = release_step,
						 .follows_log = true};
	struct wrep_repair *shared = r->db->w->repair;
	int rc = -EBUSY;

	for (int i = 0; i < LOOKS && rc == -EBUSY; i++) {
		struct step_work *s = wrep_db_work_make(sizeof *s, &ops, r->db);

		if (i)
			usleep(1000);
		s->step = step;
		s->repair = r;
		s->shared = shared;
		s->result = -ECANCELED;
		shared->step_result = WREP_PENDING;
		wrep_queue_push(r->db->w->queue, &s->work);
		LOCK_SCOPE(shared->lock);
		while ((rc = shared->step_result) == WREP_PENDING) {
			if (wrep_closing(r->db->w) && !shared->step_runs)
				return -ECANCELED; /* the applier may have ended */
			pthread_cond_wait(&shared->wake_mender, &shared->lock);
		}
	}
	return rc;
}

static int isolate(struct repair *r)
{
	r->is_isolated = true;
	return wrep_salvage_isolate(r->db);
}

static int replace_missing(struct repair *r)
{
	const int rc = wrep_salvage_adopt(r->db);

	return rc ? rc : isolate(r);
}

/* Reads a page of the pinned file into the round's buffer. What cannot be read is zeros. Returns whether all of it is. */
static bool read_is_blank(struct repair *r, uint32_t pgno) REQUIRES(r->db->lock)
{
	const uint32_t size = r->db->state.sum.page_size;
	uint8_t *page = r->round->page;

	memset(page, 0, size);
	/* The page's hash exposes a failed read. */
	(void)rlog_read_some(r->db->files[WREP_DB]->fd, page, size, (uint64_t)(pgno - 1) * size);
	return !page[0] && !memcmp(page, page + 1, size - 1);
}

/* ---- hashes ---- */

/* Which pages of zeros were never written, and so have no hash? The file does not record that. */
enum unwritten { NO_ZEROS, HOLES, ALL_ZEROS };

static bool has_hashes(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return wrep_version_verify(&db->state);
}

static void hash_file(struct repair *r, enum unwritten unwritten)
{
	struct wrep_db *db = r->db;

	for (uint32_t pgno = 1;; pgno++) {
		LOCK_SCOPE(db->lock);
		uint64_t hash = 0;
		off_t off;

		if (await_rest(db) || pgno > db->state.sum.page_count)
			return;
		off = (off_t)(pgno - 1) * db->state.sum.page_size;
		if (!read_is_blank(r, pgno) || unwritten == NO_ZEROS ||
		    (unwritten == HOLES && lseek(db->files[WREP_DB]->fd, off, SEEK_DATA) == off))
			hash = wrep_page_hash(pgno, r->round->page, db->state.sum.page_size);
		wrep_version_guess(&db->state, pgno, hash);
	}
}

/* Takes the `i`-th member's hashes from page `first` on, except those that a commit sets meanwhile. Returns their count. */
static uint32_t fetch_hashes(struct repair *r, unsigned i, uint32_t first)
{
	struct wrep_db *db = r->db;
	const struct wrep_wire *answer;
	uint32_t count;

	pthread_mutex_lock(&db->lock);
	for (uint32_t k = 0; k < WREP_STREAM_SUMS_MAX && first + k <= db->state.sum.page_count; k++)
		wrep_version_guess(&db->state, first + k, 0);
	pthread_mutex_unlock(&db->lock);
	answer = ask_sums(r, i, first);
	count = answer ? (uint32_t)((answer->len - WREP_STREAM_SUMS_HEAD) / 8) : 0;
	LOCK_SCOPE(db->lock);
	for (uint32_t k = 0; k < count; k++) {
		if (first + k > db->state.sum.page_count)
			return 0;
		if (!db->state.sum.hash[first + k - 1])
			wrep_version_guess(&db->state, first + k,
					   rlog_get64(answer->body + WREP_STREAM_SUMS_HEAD +
						      (size_t)k * 8));
	}
	return count;
}

static int mend_hashes(struct repair *r)
{
	for (unsigned i = 0; i < r->round->status.member_count && !has_hashes(r->db); i++)
		for (uint32_t first = 1, count = 1; count; first += count)
			count = fetch_hashes(r, i, first);
	for (enum unwritten guess = NO_ZEROS; guess <= ALL_ZEROS && !has_hashes(r->db); guess++)
		hash_file(r, guess);
	return has_hashes(r->db) ? 0 : -ENODATA;
}

/* ---- pages ---- */

/* Adds the page to the wanted ones if it is damaged. Also 1: the file has ended; -ESTALE: it must be isolated first. */
static int check_page(struct repair *r, uint32_t pgno)
{
	struct wrep_db *db = r->db;
	LOCK_SCOPE(db->lock);
	const int rc = await_rest(db);
	const uint64_t off = (uint64_t)(pgno - 1) * r->page_size;
	uint64_t hash;
	bool is_blank;

	if (rc || db->state.sum.page_size != r->page_size)
		return rc ? rc : -EBUSY;
	if (pgno > db->state.sum.page_count)
		return 1;
	hash = db->state.sum.hash[pgno - 1];
	is_blank = read_is_blank(r, pgno);
	if (!hash && db->state.plain && !is_blank)
		return wrep_holes_punch(db->files[WREP_DB]->fd, off, off + r->page_size);
	if (!hash || hash == wrep_page_hash(pgno, r->round->page, r->page_size))
		return 0;
	/* SQLite also reads from the file what a checkpoint has copied, and a file that was cut has lost those pages too. */
	if (wrep_page_is_in_wal(db, pgno) && !(is_blank && pgno == 1)) {
		if (!wrep_page_is_damaged(db, pgno))
			return 0;
		/* Readers may need the older content, which no node has any more. The -wal has the newest. */
		if (!wrep_held_is_copied(db, pgno) || is_alone(r->round))
			return r->is_isolated ? -EBUSY : -ESTALE;
	}
	if (is_blank && db->capture && !r->is_isolated)
		return is_alone(r->round) ? -ENODATA : -ESTALE;
	r->wanted[r->wanted_count++] = pgno;
	return 0;
}

/* Writes a member's page if it has the right hash. */
static int store_page(struct repair *r, uint32_t pgno, const uint8_t *page)
{
	struct wrep_db *db = r->db;
	LOCK_SCOPE(db->lock);
	const uint64_t off = (uint64_t)(pgno - 1) * r->page_size;
	int rc = await_rest(db);
	struct stat st;
	int fd;

	if (rc || pgno > db->state.sum.page_count ||
	    (wrep_page_is_in_wal(db, pgno) && !wrep_held_is_copied(db, pgno)))
		return rc;
	if (wrep_page_hash(pgno, page, r->page_size) != db->state.sum.hash[pgno - 1])
		return -ENODATA;
	fd = db->files[WREP_DB]->fd;
	if (fstat(fd, &st) < 0)
		return -errno;
	wrep_db_written(db);
	r->fetched_bytes += r->page_size;
	rc = rlog_write_all(fd, page, MIN(r->page_size, wrep_version_bytes(&db->state) - off), off);
	if (!rc && futimens(fd, (struct timespec[]){st.st_atim, st.st_mtim}) < 0)
		rc = -errno;
	return rc;
}

/* Takes wanted pages from the kept substitute. A file that was put back while the node was down lacks them. */
static int take_from_substitute(struct repair *r)
{
	const uint32_t count = r->wanted_count;
	uint8_t *page = r->round->page;

	r->wanted_count = 0;
	for (uint32_t k = 0; k < count; k++) {
		const uint32_t pgno = r->wanted[k];
		int rc;

		memset(page, 0, r->page_size);
		/* store_page() checks the hash, so a page that cannot be read stays wanted. */
		(void)rlog_read_some(r->substitute_fd, page, r->page_size,
				     (uint64_t)(pgno - 1) * r->page_size);
		rc = store_page(r, pgno, page);
		if (rc == -ENODATA)
			r->wanted[r->wanted_count++] = pgno;
		else if (rc)
			return rc;
	}
	return 0;
}

/* Asks the `i`-th member for the wanted pages. Returns them, unchecked; or NULL. */
static const uint8_t *ask_pages(struct repair *r, unsigned i)
{
	const size_t count = r->wanted_count;
	uint8_t question[WREP_STREAM_PAGES_HEAD + WANTED_MAX * 4];
	const struct wrep_wire *answer;

	rlog_put64(question, r->db->id);
	rlog_put32(question + 8, r->page_size);
	rlog_put32(question + 12, WREP_STREAM_UNCHECKED);
	for (size_t k = 0; k < count; k++)
		rlog_put32(question + WREP_STREAM_PAGES_HEAD + k * 4, r->wanted[k]);
	answer = ask(r->round, i, WREP_STREAM_PAGES, question, WREP_STREAM_PAGES_HEAD + count * 4);
	if (!answer || answer->type != WREP_STREAM_PAGES || answer->len != count * r->page_size)
		return NULL;
	return answer->body;
}

const uint8_t *wrep_round_fetch(struct wrep_round *round, struct wrep_db *db, uint32_t pgno,
				uint32_t size, uint64_t hash)
{
	struct repair r = {.round = round,
			   .db = db,
			   .page_size = size,
			   .wanted = {pgno},
			   .wanted_count = 1};

	for (unsigned i = 0; i < round->status.member_count; i++) {
		const uint8_t *page = ask_pages(&r, i);

		if (page && wrep_page_hash(pgno, page, size) == hash)
			return page;
	}
	return NULL;
}

/* Asks one member after the other for the pages that are still wanted. */
static int fetch_wanted(struct repair *r)
{
	const int taken_rc = r->substitute_fd < 0 ? 0 : take_from_substitute(r);

	if (taken_rc)
		return taken_rc;
	for (unsigned i = 0; i < r->round->status.member_count && r->wanted_count; i++) {
		const size_t count = r->wanted_count;
		const uint8_t *pages = ask_pages(r, i);

		if (!pages)
			continue;
		r->wanted_count = 0;
		for (size_t k = 0; k < count; k++) {
			const int rc = store_page(r, r->wanted[k], pages + k * r->page_size);

			if (rc == -ENODATA)
				r->wanted[r->wanted_count++] = r->wanted[k];
			else if (rc)
				return rc;
		}
	}
	return r->wanted_count ? -ENODATA : 0;
}

static bool is_regular_and_larger(struct wrep_db *db, struct wrep_db *other)
{
	uint64_t bytes;

	pthread_mutex_lock(&other->lock);
	bytes = wrep_version_bytes(&other->state);
	pthread_mutex_unlock(&other->lock);
	LOCK_SCOPE(db->lock);
	return db->state.plain && wrep_version_bytes(&db->state) > bytes;
}

// NOLINTBEGIN(misc-no-recursion): is_interrupted allows one level
/* Repairs the file that a call waits for, if that may interrupt `r` (mender.h). No answer of a member may be in use. */
static void let_urgent_pass(struct repair *r)
{
	struct wrep_round *round = r->round;
	const uint64_t id = atomic_load(&round->w->repair->urgent_id);
	const bool lacks_answer = round->lacks_answer;
	struct wrep_db *urgent;

	if (!id || id == r->db->id || round->is_interrupted)
		return;
	urgent = wrep_db_by_id(round->w, id);
	round->is_interrupted = true;
	if (urgent && is_regular_and_larger(r->db, urgent))
		r->is_other_left |= wrep_round_mend(round, urgent, false);
	round->is_interrupted = false;
	round->lacks_answer = lacks_answer;
	wrep_db_unref(urgent);
}

/* Repairs the pages around the spot, or all if there is none. */
static int mend_pages(struct repair *r)
{
	int rc = 0;

	r->wanted_count = 0;
	for (uint32_t pgno = r->spot > SPOT_PAGES ? r->spot - SPOT_PAGES : 1; !rc; pgno++) {
		rc = r->spot && pgno > r->spot + SPOT_PAGES ? 1 : check_page(r, pgno);
		if (!rc &&
		    r->wanted_count == MIN(WANTED_MAX, WREP_STREAM_PAGES_BYTES / r->page_size))
			rc = fetch_wanted(r);
		if (!rc && pgno % WANTED_MAX == 0)
			let_urgent_pass(r);
	}
	return rc < 0 ? rc : fetch_wanted(r);
}

/* Checks all pages of a file that serves again. Further damage takes it out of service, and gives -EBUSY. */
static int check_beyond_spot(struct repair *r)
{
	struct wrep_db *db = r->db;

	wrep_logf(db->w, 'I', "a file serves again, while its other pages are checked database=%s",
		  db->name);
	r->spot = 0;
	r->is_isolated = false;
	for (uint32_t pgno = 1;; pgno++) {
		if (pgno % WANTED_MAX == 0)
			let_urgent_pass(r);

		const int rc = check_page(r, pgno);
		LOCK_SCOPE(db->lock);

		if (rc == -ECANCELED)
			return rc;
		db->local.damaged |= r->wanted_count || (rc < 0 && rc != -EBUSY);
		if (db->local.damaged)
			return -EBUSY;
		if (rc) /* a file that never rests is left to the scrub */
			return 0;
	}
}

/* ---- one file ---- */

/* Empties a damaged -wal if checkpoints have left nothing to copy. Then isolate() must follow. 1: it has; 0; -EIO. */
static int drop_copied_wal(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);
	const struct wrep_file *f = db->files[WREP_DB];
	struct wrep_wal_position at;

	if (db->pending || !f || !db->extra->wal_frames || !wrep_wal_load(db, &at) ||
	    !wrep_wal_content_copied(db->capture, f->fd, &db->state.sum))
		return 0;
	if (fsync(f->fd) < 0 || ftruncate(db->files[WREP_WAL]->fd, 0) < 0 ||
	    fsync(db->files[WREP_WAL]->fd) < 0)
		return -EIO;
	wrep_capture_forget(db->capture);
	return 1;
}

/* Isolates the file, unless it has connections that can continue after the repair. A single node keeps a -wal that has
 * lost a page, because nothing could replace that. */
static int isolate_unless_usable(struct repair *r)
{
	bool is_open, is_broken, is_emptied, has_newest;
	struct wrep_wal_position at;
	int rc;

	pthread_mutex_lock(&r->db->lock);
	is_open = r->db->opens;
	is_broken = wrep_wal_lacks_frames(r->db) || wrep_wal_is_broken(r->db);
	is_emptied = wrep_wal_is_emptied(r->db);
	has_newest = is_broken && r->db->extra->wal_frames && wrep_wal_load(r->db, &at) &&
		     wrep_wal_content_has_newest(r->db->capture, &r->db->state.sum);
	pthread_mutex_unlock(&r->db->lock);
	if (is_broken)
		r->spot = 0;
	rc = is_alone(r->round) && is_broken ? drop_copied_wal(r->db) : 0;
	if (rc)
		return rc < 0 ? rc : isolate(r);
	if (is_alone(r->round) && has_newest) {
		rc = wrep_salvage_empty_wal(r->db);
		return rc ? rc : isolate(r);
	}
	if (is_alone(r->round) && !is_emptied)
		return is_broken ? -ENODATA : 0;
	return is_open && !is_broken ? 0 : isolate(r);
}

/* Gives the file its size, and the attributes in `r` if it has any. A mode, owner or time that is newer stays. */
static int shape(struct repair *r)
{
	struct wrep_db *db = r->db;
	LOCK_SCOPE(db->lock);
	const off_t size = (off_t)wrep_version_bytes(&db->state);
	const int fd = db->files[WREP_DB]->fd;
	const int rc = check_rest(db);
	const unsigned newer = db->local.set_attributes;
	struct timespec mtime;
	struct stat own;

	if (rc)
		return rc;
	if (fstat(fd, &own) < 0) /* first: a new size changes the time */
		return -errno;
	wrep_db_written(db);
	if ((r->is_isolated || db->state.plain) && lseek(fd, 0, SEEK_END) != size &&
	    ftruncate(fd, size) < 0)
		return -errno;
	if (!r->has_attributes)
		return 0;
	mtime = newer & WREP_ATTR_TIMES ? own.st_mtim : r->st.st_mtim;
	if (futimens(fd, (struct timespec[]){{.tv_nsec = UTIME_OMIT}, mtime}) < 0)
		return -errno;
	return wrep_attr_own(fd, newer & WREP_ATTR_MODE ? own.st_mode : r->st.st_mode,
			     newer & WREP_ATTR_UID ? own.st_uid : r->st.st_uid,
			     newer & WREP_ATTR_GID ? own.st_gid : r->st.st_gid);
}

static int return_to_service(struct repair *r)
{
	struct wrep_db *db = r->db;
	int rc = shape(r);

	if (!rc)
		rc = wrep_salvage_names(db);
	if (rc < 0)
		return rc;
	wrep_db_invalidate(db, WREP_DB, 0, 0);
	wrep_fences_settle_later(db->w);
	LOCK_SCOPE(db->lock);
	db->local.damaged = db->local.lost = db->local.is_suspect = false;
	db->local.obstacle = WREP_REPAIR_NONE;
	wrep_db_check(db);
	return 0;
}

/* Makes the repaired pages durable, so that they can serve as the only copy. */
static int sync_file(struct wrep_db *db)
{
	struct wrep_synced synced = {0};
	int rc;

	pthread_mutex_lock(&db->lock);
	synced.files[0] = wrep_db_file(db, WREP_DB);
	pthread_mutex_unlock(&db->lock);
	rc = synced.files[0] ? wrep_db_sync(db, &synced) : -EBUSY;
	wrep_file_unref(synced.files[0]);
	return rc;
}

/* Stores the hashes, or a restart before the next snapshot would find the repaired file damaged. A failure costs only that second
 * repair, so a full disk does not prevent this one. */
static void store_hashes(struct wrep_db *db)
{
	const int state_fd = db->w->config.state_fd;
	int fd = -1;

	pthread_mutex_lock(&db->lock);
	if (db->life == WREP_LIVE && db->sync.sumfile == WREP_SUMFILE_MADE)
		fd = wrep_sumfile_write_all(state_fd, db->id, &db->state.sum);
	pthread_mutex_unlock(&db->lock);
	if (fd >= 0 && !wrep_sumfile_sync(fd, &db->state.sum, &db->lock))
		fsync(state_fd);
}

static bool has_name(struct wrep_db *db, struct stat *st)
{
	return fstatat(db->w->config.data_fd, db->name, st, AT_SYMLINK_NOFOLLOW) == 0;
}

static bool is_cut(struct wrep_db *db)
{
	struct stat st;

	if (!has_name(db, &st))
		return false;
	LOCK_SCOPE(db->lock);
	return !st.st_size || wrep_db_is_cut(db, (uint64_t)st.st_size);
}

/* Gives a file that all members have lost, but whose content is known, to the owner of its directory. */
static int inherit_attributes(struct repair *r)
{
	struct wrep_db *db = r->db;
	struct wrep_dir *parent;
	char path[WREP_PATH_MAX + 1];
	const char *name = db->name, *slash = strrchr(name, '/');
	int rc;

	if (!have_all_denied(r))
		return -ENODATA;
	*(char *)mempcpy(path, name, slash ? (size_t)(slash - name) : 0) = '\0';
	rc = wrep_dir_lookup(db->w, path, &parent) ? wrep_top_stat(db->w, &r->st)
						   : wrep_dir_stat(parent, &r->st);
	wrep_dir_unref(parent);
	r->st.st_mode = 0600;
	clock_gettime(CLOCK_REALTIME, &r->st.st_mtim); /* an earlier time could get it pruned */
	r->has_attributes = true;
	if (!db->link)
		wrep_logf(db->w, 'W',
			  "no node has the mode and owner of a file: set them again name=%s", name);
	return rc;
}

/* Copies the sound pages of a substitute into `fd`, the file that was put back. It may have the only copy of replayed commits. */
static int rescue_pages(struct repair *r, int fd)
{
	struct wrep_db *db = r->db;
	struct stat named, own;
	int rc = fstat(fd, &named) < 0 ? -errno : 0;

	for (uint32_t pgno = 1; !rc; pgno++) {
		LOCK_SCOPE(db->lock);

		rc = await_rest(db);
		if (!rc && fstat(db->files[WREP_DB]->fd, &own) < 0)
			rc = -errno;
		if (rc || own.st_ino == named.st_ino || pgno > db->state.sum.page_count)
			break;
		read_is_blank(r, pgno);
		if (wrep_page_hash(pgno, r->round->page, r->page_size) !=
		    db->state.sum.hash[pgno - 1])
			continue;
		if (llabs(time(NULL) - named.st_ctime) <
		    QUIET_S) /* `cp` would overwrite the page */
			return -EBUSY;
		rc = rlog_write_all(fd, r->round->page, r->page_size,
				    (uint64_t)(pgno - 1) * r->page_size);
	}
	return rc;
}

/* Isolates a lost file, and uses the file under its name if there is one. */
static int isolate_lost(struct repair *r)
{
	AUTO_CLOSE const int fd =
		openat(r->db->w->config.data_fd, r->db->name, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
	const int rc = fd < 0 ? -errno : rescue_pages(r, fd);

	if (rc && rc != -ENOENT)
		return rc;
	return on_applier(r, rc ? isolate : replace_missing);
}

/* `is_lost`: the backing file is not the one that had the attributes. */
static int mend_pinned(struct repair *r, bool is_lost)
{
	struct stat st;
	int rc;

	/* A restart would otherwise serve a half-repaired file. A full disk must not prevent the repair. */
	if (!is_alone(r->round) && has_name(r->db, &st) &&
	    wrep_damage_mark_set(r->db->w, r->db->id) == -EIO)
		return -EIO;
	r->needs_attributes |= is_lost || !has_hashes(r->db) || is_cut(r->db);
	if (r->needs_attributes)
		r->spot = 0;
	rc = is_lost ? isolate_lost(r) : on_applier(r, isolate_unless_usable);
	if (!rc)
		rc = mend_hashes(r);
	if (!rc)
		rc = mend_pages(r);
	/* So much damage is unlikely to end near the spot. */
	if (rc == -ESTALE ||
	    (!rc && r->spot && r->fetched_bytes > (uint64_t)SPOT_PAGES / 4 * r->page_size)) {
		r->spot = 0;
		rc = rc ? on_applier(r, isolate) : 0;
		if (!rc)
			rc = mend_pages(r);
	}
	if (!rc)
		rc = sync_file(r->db);
	if (!rc && r->needs_attributes) /* always set if the hashes were damaged */
		store_hashes(r->db);
	/* While all members lag, a file keeps its own attributes. A substitute has none, so it waits. */
	if (!rc && r->needs_attributes && await_attributes(r) && is_lost && !has_name(r->db, &st))
		rc = -EAGAIN;
	if (!rc && is_lost && !r->has_attributes && !has_name(r->db, &st))
		rc = inherit_attributes(r);
	return rc ? rc : on_applier(r, return_to_service);
}

/* Gives a missing file a backing file, unless no member could fill it. -EBUSY: the next attempt finds it. */
static int mend_missing(struct repair *r, bool is_empty)
{
	struct stat st;
	int rc;

	fetch_attributes(r, 0);
	if (!r->has_attributes && !is_empty && !has_name(r->db, &st))
		return -ENODATA;
	rc = on_applier(r, replace_missing);
	return rc ? rc : -EBUSY;
}

static int attempt(struct repair *r)
{
	struct wrep_db *db = r->db;
	bool is_lost, is_empty;
	uint64_t version;
	int rc;

	update_members(r->round);
	r->round->lacks_answer = false;
	pthread_mutex_lock(&db->lock);
	rc = await_rest(db);
	if (!rc)
		rc = wrep_db_pin(db, true);
	is_lost = db->local.lost || r->substitute_fd >= 0;
	is_empty = !db->state.sum.page_count;
	version = db->state.version;
	r->page_size = db->state.sum.page_size;
	pthread_mutex_unlock(&db->lock);
	if (rc)
		return rc == -ENOENT ? mend_missing(r, is_empty) : rc;
	rc = mend_pinned(r, is_lost);
	if (!rc && r->spot)
		rc = check_beyond_spot(r);
	LOCK_SCOPE(db->lock);
	wrep_db_unpin(db);
	return rc == -ENODATA && db->state.version != version ? -EBUSY : rc;
}

static int attempt_until_at_rest(struct repair *r)
{
	int rc = -EBUSY;

	for (int i = 0; i < ATTEMPTS && rc == -EBUSY; i++)
		rc = attempt(r);
	return rc;
}

static bool is_disk_full(int rc)
{
	return rc == -ENOSPC || rc == -EDQUOT;
}

static int discard(struct repair *r)
{
	const int rc = wrep_salvage_discard(r->db);
	LOCK_SCOPE(r->db->lock);

	if (!rc)
		r->db->local.obstacle = WREP_REPAIR_NONE;
	return rc;
}

/* Gives up an open file that has no name, to make room for the members' pages. A majority must have a sound and current copy.
 * Those are at least two, because one may hide a bad page. Returns whether it did. */
static bool make_room(struct repair *r)
{
	uint64_t index;

	pthread_mutex_lock(&r->db->lock);
	index = r->db->state.index;
	pthread_mutex_unlock(&r->db->lock);
	return count_answers(r, WREP_STREAM_SUMS, MAX(index, 1)) >
		       r->round->status.member_count / 2 &&
	       !on_applier(r, discard);
}

static enum wrep_repair_state obstacle_of(struct repair *r, int rc)
{
	if (is_disk_full(rc))
		return WREP_REPAIR_DISK_FULL;
	if (rc == -ENODATA && have_all_denied(r))
		return WREP_REPAIR_NO_COPY;
	if (rc == -EBUSY && !is_alone(r->round)) /* the members lag behind the file's commits */
		return WREP_REPAIR_MEMBER_SILENT;
	return rc == -ENODATA || rc == -EAGAIN ? WREP_REPAIR_MEMBER_SILENT : WREP_REPAIR_FAILED;
}

bool wrep_db_needs_other_leader(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return db->life == WREP_LIVE && wrep_db_holds_database(db) &&
	       (db->local.obstacle == WREP_REPAIR_DISK_FULL ||
		db->local.obstacle == WREP_REPAIR_FAILED);
}

/* Notes the obstacle that has ended the repair with `rc`, and logs it unless the last attempt met the same. */
static void note_failure(struct repair *r, int rc)
{
	const enum wrep_repair_state obstacle = obstacle_of(r, rc);
	struct wrep_db *db = r->db;
	bool is_known;

	pthread_mutex_lock(&db->lock);
	is_known = db->local.obstacle == obstacle;
	db->local.obstacle = obstacle;
	pthread_mutex_unlock(&db->lock);
	if (wrep_db_needs_other_leader(db))
		atomic_store(&db->w->standing.lacks_database, true);
	if (is_known)
		return;
	if (obstacle == WREP_REPAIR_NO_COPY)
		wrep_damagef(
			db->w, false,
			"the database file is damaged, and no other node has a copy: check the disk "
			"and mount again; if the damage stays, save a copy of the data directory "
			"before you restore a backup database=%s",
			db->name);
	else if (obstacle == WREP_REPAIR_MEMBER_SILENT)
		wrep_damagef(
			db->w, false,
			"the database file is damaged, and no node that answers has a copy: start "
			"the other nodes, and let them catch up database=%s",
			db->name);
	else
		wrep_damagef(
			db->w, false,
			"cannot repair a damaged file; trying again%s database=%s error=\"%s\"",
			obstacle == WREP_REPAIR_DISK_FULL ? ": free some space" : "", db->name,
			strerror(-rc));
}

/* Returns the page that was last reported as damaged, once, if it is of this file. Otherwise 0. */
static uint32_t take_spot(const struct wrep_db *db)
{
	struct wrep_repair *shared = db->w->repair;
	LOCK_SCOPE(shared->lock);

	if (shared->spot_id != db->id)
		return 0;
	shared->spot_id = 0;
	return shared->spot_page;
}

bool wrep_round_mend(struct wrep_round *round, struct wrep_db *db, bool retries)
{
	struct repair r = {.round = round, .db = db};
	struct wrep_db_local before;
	int rc;

	pthread_mutex_lock(&db->lock);
	before = db->local;
	pthread_mutex_unlock(&db->lock);
	if (!before.damaged || (before.obstacle && !retries))
		return before.damaged;
	r.needs_attributes = before.obstacle || before.is_suspect;
	r.spot = before.is_suspect ? 0 : take_spot(db);
	r.substitute_fd = wrep_substitute_open(db->w, db->id, false);
	rc = attempt_until_at_rest(&r);
	/* Not at the first failure: a leader hands over meanwhile, which is faster than to fetch a large database. */
	if (is_disk_full(rc) && before.obstacle == WREP_REPAIR_DISK_FULL && make_room(&r))
		rc = attempt_until_at_rest(&r);
	if (r.substitute_fd >= 0)
		close(r.substitute_fd);
	if (!rc) {
		wrep_substitute_remove(db->w, db->id);
		wrep_damage_mark_remove(db->w, db->id);
		wrep_logf(db->w, 'I', "a damaged file is repaired database=%s fetched_bytes=%llu",
			  db->name, (unsigned long long)r.fetched_bytes);
		atomic_fetch_add(&db->w->transfer.repairs, 1);
	}
	if (!rc || rc == -ECANCELED)
		return r.is_other_left;
	if (rc == -EIO && !wrep_has_only_copy(db->w)) /* another node has a better disk */
		wrep_fatalf(db->w,
			    "cannot repair a damaged file name=%s error=\"%s\"; %s and mount again",
			    db->name, strerror(-rc), wrep_remedy(rc));
	/* A file that is changing tells nothing new about its obstacle. */
	if (rc != -EBUSY || !before.obstacle)
		note_failure(&r, rc);
	return true;
}
// NOLINTEND(misc-no-recursion)

struct wrep_round *wrep_round_new(struct wrep *w)
{
	struct wrep_round *round = calloc(1, sizeof *round);

	if (!round)
		return NULL;
	round->w = w;
	for (unsigned i = 0; i < RLOG_MEMBERS_MAX; i++)
		wrep_wire_init(&round->wires[i], -1, has_ended, w);
	return round;
}

static bool at_first_silence(void *unused)
{
	return true;
}

struct wrep_round *wrep_round_for_read(struct wrep *w)
{
	struct wrep_round *round = wrep_round_new(w);

	if (!round || atomic_exchange(&w->repair->reader_asks, true)) {
		free(round);
		return NULL;
	}
	round->is_for_read = true;
	for (unsigned i = 0; i < RLOG_MEMBERS_MAX; i++)
		wrep_wire_init(&round->wires[i], -1, at_first_silence, NULL);
	update_members(round);
	return round;
}

void wrep_round_free(struct wrep_round *round)
{
	for (unsigned i = 0; i < RLOG_MEMBERS_MAX; i++)
		hang_up(&round->wires[i]);
	if (round->is_for_read)
		atomic_store(&round->w->repair->reader_asks, false);
	free(round);
}

/* The archiver runs beside a mount, and asks its daemon for the new entries of the Raft log. It writes them into a file of the
 * archive every interval, and now and then writes all files of the mount as a base (archive.h). Any node will do, and another
 * one may continue, because the entries are the same everywhere.
 *
 * Why a restore is correct:
 * - The daemon hands out only committed entries that are on its disk, so no failover rolls them back.
 * - Each file begins with the entry after the previous file's last, and gets its name when it is durable. A start continues
 *   after the newest name, so entries that had not become a file are read again.
 * - If the log was compacted before the next entry was archived, the archiver warns and takes a new base. The names then have a
 *   gap, which no restore crosses.
 * - A base gets its name after the files with the entries that complete it.
 * - The upkeep checks the files again and again (upkeep.h). If they no longer lead to the last entry, a new base is due.
 * - A base waits for the repair of a damaged file. If that fails, the base omits the file, and says so (omissions.h).
 * - A restore applies the log as a node does after a restart. Each database must then have the checksum of its last entry.
 */
#include <assert.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <time.h>
#include "backup/archive/archive.h"
#include "backup/archive/omissions.h"
#include "backup/archive/remote.h"
#include "backup/archive/report.h"
#include "backup/archive/upkeep.h"
#include "backup/backup.h"
#include "backup/staleness.h"
#include "backup/tree/destination.h"
#include "backup/tree/room.h"
#include "backup/tree/tar.h"
#include "backup/tree/top.h"
#include "base/identity.h"
#include "base/log.h"
#include "base/values.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/health.h"
#include "durable.h"
#include "feed.h"
#include "scope.h"

#define PART_BYTES (8u << 20) /* of entries: then it becomes a file */
#define LOCK_LOOKS 20	      /* `restore` takes the lock for a moment, to see whether it is held */
#define SEAM "%08" PRIx32 "-seam"
#define SEAM_REACH 32 /* indexes before a base: elections and joins take some, without an entry */
#define LOOK_MS 1000
#define UPLOADER_MS 200
#define RETRY_MS 1000
#define DAMAGE_LOOK_MS 20 /* between two questions for a file that is being repaired */
#define OMISSIONS_LOGGED 10
#define DISK_RETRY_MS 10000
#define BASE_RETRY_MS 30000 /* the log is kept for ten seconds after each attempt */
#define UNSURE_MS 30000
#define MEMBER_MS 5000
#define CONFIRM_MS 1000		/* between two proofs that the node has every commit */
#define TRUST_MS 3000		/* how long such a proof counts */
#define IDLE_MS 10000		/* between two idle marks, at most */
#define IDLE_UPLOAD_INTERVALS 6 /* between two uploads of the idle mark */
#define ORIGIN_MS 60000		/* between two questions to the other members */
#define UPKEEP_MS 60000u	/* between two looks at the whole archive, at most */
#define LAST_MS 30000		/* for the command, at the end */
/* Between a base and one that repairs the archive, at least. For ten seconds the node would give the same snapshot again, which may
 * need the lost files. The time doubles with each repair that did not help, as when a store drops its uploads. */
#define REPAIR_MS UINT64_C(11000)
#define REPAIR_DOUBLINGS 11
#define LOSS_SHOWN_MS \
	180000 /* after a repair: notifications and alerts wait until a condition has lasted */

/* The result of a write that would use up a reserve (room.h). */
#define NO_ROOM (-EXFULL)
#define ROOM_RETRY_MS 3600000 /* the files may have shrunk */

/* The report names the last one that is present. */
enum trouble { TROUBLE_DAEMON, TROUBLE_BASE, TROUBLE_DISK, TROUBLE_MEMBER, TROUBLES };

/* Where the archive and the node's log meet. After each new connection that entry is compared again before others are
 * taken, because the log may be a different one by then. */
struct seam {
	uint64_t last; /* the last entry that was taken, or 0 */
	uint32_t last_hash;
	uint64_t floor;	    /* the index of a base, up to which no entry is left to take; or 0 */
	bool is_sure;	    /* the node has the same entry */
	uint64_t unsure_ms; /* since when that is not known */
	bool is_parted;	    /* the log is a different one */
};

/* The last reading of the node's clock. */
struct reading {
	int64_t ms;	   /* or 0 */
	uint64_t index;	   /* the node's last entry then */
	uint64_t asked_ms; /* on the monotonic clock; 0 if that is unknown */
};

struct archive {
	const char *data; /* of the node */
	int dir_fd;
	uint64_t interval_ms, base_every_ms;
	struct fsd_upkeep upkeep;
	struct fsd_uploader uploader;
	struct fsd_archive_report report;

	uint64_t cluster_id;
	uint32_t cluster;
	struct wrep_feed *feed; /* NULL: the daemon is away */
	/* The -errno of each trouble that has been logged. */
	int told[TROUBLES];
	char problems[TROUBLES][256];
	bool is_behind; /* the daemon has more entries */

	/* The next file: the entries from `first` to the one before `next`. */
	struct fsd_log_part part;
	uint64_t first, next; /* 0: a base says where it begins */
	uint64_t begun_ms;
	struct reading clock;
	uint64_t run; /* of that clock (stamp.h) */
	struct seam seam;
	uint64_t trusted_ms; /* until then the node's silence means that nothing is committed */
	uint64_t confirm_ms; /* when the next proof of that is due */
	uint64_t idle_ms;    /* when the next idle mark is due */
	struct fsd_stamp idle, previous_idle; /* both stay, so that a listing sees at least one */

	struct fsd_origin origin, recorded; /* as the members have it, and as the archive has it */
	bool has_origin_stamp;
	bool is_inherited; /* an earlier release began the line */
	uint64_t origin_ms,
		members_ms; /* when this node, and all members, are asked for it again */

	struct fsd_archived base; /* the newest; at_ms 0: there is none, or a gap follows it */
	uint64_t member_until_ms; /* not to be looked at again before */
	uint64_t base_not_before_ms;
	/* After a base that did not fit: the spare room that the next attempt waits for, and until when at most. */
	uint64_t awaited_bytes, awaited_until_ms;
	struct fsd_archived last_base;	/* like `base`, but it outlasts a gap */
	struct fsd_omissions omissions; /* of that base */
	uint64_t omissions_ms;		/* when the node is asked for them again */
	bool are_omissions_outdated;
	bool has_awaited_repair; /* for the base that is being written */
	unsigned base_failures;	 /* in a row, of those for which the node may have kept the log */
	unsigned repairs;	 /* bases since the archive was last intact */
	uint64_t repair_not_before_ms;
	uint64_t loss_shown_until_ms;
	sigset_t signals;
	bool is_to_end;
};

static void take_signal(struct archive *a, unsigned ms)
{
	const struct timespec patience = {.tv_sec = ms / 1000, .tv_nsec = ms % 1000 * 1000000L};
	const int signal = sigtimedwait(&a->signals, NULL, &patience);

	a->is_to_end |= signal == SIGTERM || signal == SIGINT;
}

static const char *error_text(int rv)
{
	return rv == NO_ROOM
		       ? "stopped to leave room for commits on the data directory's disk: free "
			 "some space, keep fewer days, or archive to another disk"
		       : strerror(-rv);
}

/* Logs when something begins to fail, and when it works again. */
static int tell_why(struct archive *a, enum trouble trouble, int rv, const char *why)
{
	static const char *const what[] = {[TROUBLE_DAEMON] = "the daemon does not answer",
					   [TROUBLE_DISK] = "cannot write to the archive",
					   [TROUBLE_BASE] = "cannot archive all files now",
					   [TROUBLE_MEMBER] = "nothing can be archived"};

	if (rv && (!a->told[trouble] || (rv == NO_ROOM && a->told[trouble] != rv)))
		fsd_log('W', "%s; trying again error=\"%s\"", what[trouble], why);
	else if (!rv && a->told[trouble])
		fsd_log('I', "archiving has resumed");
	if (rv)
		snprintf(a->problems[trouble], sizeof(a->problems[trouble]), "%s: %s",
			 what[trouble], why);
	a->told[trouble] = rv;
	return rv;
}

static int tell(struct archive *a, enum trouble trouble, int rv)
{
	return tell_why(a, trouble, rv, error_text(rv));
}

/* ---- the report --------------------------------------------------------------------------------- */

/* The last entry that the files hold. */
static uint64_t last_written(const struct archive *a)
{
	return MAX(a->first ? a->first - 1 : 0, a->base.last);
}

static void cover(struct archive *a, int64_t until_ms, uint64_t seen_ms)
{
	if (until_ms && seen_ms > a->report.written.seen_ms)
		a->report.written = (struct fsd_coverage){last_written(a), until_ms, seen_ms};
}

static void report(struct archive *a, bool is_last)
{
	const uint64_t unwritten = a->part.bytes ? a->first : a->next;
	const struct fsd_mark *marks = a->part.marks;

	for (size_t i = 0; a->base.at_ms && i < a->part.mark_count && marks[i].index < unwritten;
	     i++)
		cover(a, marks[i].to_ms, marks[i].seen_ms);
	a->report.line = a->cluster;
	a->report.rivals = a->upkeep.rivals + a->upkeep.is_reset;
	a->report.base_at_ms = a->base.at_ms;
	a->report.is_damaged = a->upkeep.is_damaged;
	a->report.is_unchecked = a->upkeep.is_unchecked;
	a->report.has_lost_history = a->upkeep.has_hole || rlog_clock_ms() < a->loss_shown_until_ms;
	a->report.problem = a->upkeep.is_reset ? FSD_RESET_TEXT : NULL;
	for (int trouble = 0; trouble < TROUBLES; trouble++)
		if (a->told[trouble])
			a->report.problem = a->problems[trouble];
	if (a->seam.is_parted)
		a->report.problem =
			"the cluster is in an earlier state than the archive: archive to "
			"another directory";
	fsd_archive_report_send(&a->report, &a->uploader, is_last);
}

/* ---- stamps -------------------------------------------------------------------------------------- */

/* Asks the node, when that is due, whether it has all of the cluster's commits, and trusts it for a while if so. Knowing a
 * leader is no proof, because the entries that the node has missed may still be on their way. */
static void confirm_node(struct archive *a)
{
	const uint64_t asked_ms = rlog_clock_ms();

	if (a->trusted_ms && asked_ms < a->confirm_ms)
		return;
	a->trusted_ms = fsd_is_current(a->data) ? asked_ms + TRUST_MS : 0;
	a->confirm_ms = rlog_clock_ms() + CONFIRM_MS;
}

/* Makes the mark of time for the daemon's last answer `log`. A node that is cut off or lags may miss commits, so its marks
 * have 0 for TO. */
static struct fsd_mark mark_of(struct archive *a, const struct wrep_feed_log *log)
{
	struct fsd_mark mark = {log->committed, log->after_ms, 0, a->run, rlog_clock_ms()};

	if (!fsd_is_in_touch(a->data))
		a->trusted_ms = 0;
	if (rlog_clock_ms() < a->trusted_ms)
		mark.to_ms = MIN(log->before_ms, log->after_ms);
	return mark;
}

/* Adds the mark for the daemon's last answer to the next part of the log. No mark spans a step of the clock, and the step
 * gets a stamp. 0 or -errno. */
static int add_mark(struct archive *a, const struct wrep_feed_log *log)
{
	struct fsd_stamp step = {.cluster = a->cluster, .kind = FSD_STAMP_STEP};
	struct fsd_mark mark = mark_of(a, log);
	const int64_t elapsed_ms = a->clock.asked_ms ? (int64_t)(mark.seen_ms - a->clock.asked_ms)
						     : FSD_ELAPSED_UNKNOWN;
	int rv;

	if (!a->clock.ms || !fsd_clock_has_stepped(a->clock.ms, log->after_ms, elapsed_ms, &step))
		return fsd_log_part_add_mark(&a->part, &mark);
	step.mark = fsd_log_part_last_state(&a->part, a->clock.index);
	if (!step.mark.from_ms && a->idle.mark.index == a->clock.index &&
	    a->idle.mark.run == a->run)
		step.mark = a->idle.mark; /* no part follows it */
	step.next = mark.index = MAX(mark.index, step.mark.index);
	step.mark.run = a->run;
	mark.to_ms = mark.to_ms ? mark.from_ms : 0;
	rv = tell(a, TROUBLE_DISK, fsd_stamp_write(a->dir_fd, &step));
	if (rv)
		return rv;
	fsd_log('I', "the node's clock was set change_ms=%" PRId64, log->after_ms - a->clock.ms);
	mark.run = ++a->run;
	return fsd_log_part_add_mark(&a->part, &mark);
}

static void rotate_idle_marks(struct archive *a, const struct fsd_stamp *newest)
{
	if (a->previous_idle.kind == FSD_STAMP_IDLE)
		fsd_stamp_remove(a->dir_fd, &a->previous_idle);
	a->previous_idle = a->idle;
	a->idle = *newest;
}

/* Writes a new idle mark, if one is due and the files hold everything. If it cannot be written, the archive only ends
 * sooner. A new mark is a sign of life, so an unchanged one is not written. */
static void write_idle_mark(struct archive *a)
{
	struct fsd_stamp idle;

	if (fsd_uploader_sends_idle_mark(&a->uploader) || a->part.bytes || !a->part.mark_count ||
	    !a->base.at_ms || !a->seam.is_sure || a->is_behind ||
	    (rlog_clock_ms() < a->idle_ms && !a->is_to_end))
		return;
	idle = fsd_stamp_idle(&a->idle, fsd_log_part_last_state(&a->part, last_written(a)));
	if (idle.mark.from_ms &&
	    (idle.mark.index != a->idle.mark.index ||
	     (idle.mark.to_ms && idle.mark.to_ms != a->idle.mark.to_ms)) &&
	    !fsd_stamp_write(a->dir_fd, &idle)) {
		rotate_idle_marks(a, &idle);
		fsd_uploader_offer_idle_mark(&a->uploader, &idle);
	}
	a->idle_ms = rlog_clock_ms() + MIN(a->interval_ms, IDLE_MS);
}

/* Asks the node, and now and then all members, from which state the cluster was restored. A restore can end at any time, and
 * on any member. */
static void ask_for_origin(struct archive *a)
{
	const uint64_t now = rlog_clock_ms();
	const bool asks_all = now >= a->members_ms || a->is_to_end;
	json_auto_t *answer = NULL;
	struct fsd_origin origin;

	if (!a->feed || (now < a->origin_ms && !asks_all))
		return;
	answer = fsd_client_ask(a->data, json_pack("{s:s, s:b}", "command", "origin", "members",
						   (int)asks_all));
	origin = fsd_origin_of(answer);
	if (origin.parent != a->cluster && fsd_origin_supersedes(&origin, &a->origin))
		a->origin = origin;
	a->origin_ms = now + LOOK_MS;
	if (asks_all)
		a->members_ms = now + (a->upkeep.rivals ? MEMBER_MS : ORIGIN_MS);
}

/* Writes the line's origin stamp, if it is missing or outdated. The line continues its parent only once its files hold the
 * whole restore. After a failure, the next call tries again. */
static void write_origin(struct archive *a)
{
	struct fsd_stamp stamp = {.cluster = a->cluster, .kind = FSD_STAMP_ORIGIN};

	if (!a->base.at_ms || a->seam.is_parted)
		return;
	ask_for_origin(a);
	if (fsd_origin_supersedes(&a->origin, &a->recorded) &&
	    (a->part.bytes ? a->first : a->next) > a->origin.index) {
		stamp.mark.index = MIN(last_written(a), a->origin.index);
		stamp.parent = a->origin.parent;
		stamp.fork = a->origin.fork;
		stamp.serial = a->origin.serial;
	} else if (a->has_origin_stamp) {
		return;
	} else {
		stamp.mark.index = a->is_inherited;
	}
	if (fsd_stamp_write(a->dir_fd, &stamp))
		return;
	a->has_origin_stamp = true;
	a->recorded = fsd_stamp_origin(&stamp);
}

/* ---- the log ------------------------------------------------------------------------------------- */

/* Writes the collected entries as a file of the archive, if there are any. 0 or -errno. The file's last mark is also the
 * next file's first, because it holds until the next commit. */
static int finish_part(struct archive *a)
{
	const struct fsd_archived file = {.cluster = a->cluster,
					  .first = a->first,
					  .last = a->seam.last,
					  .last_hash = a->seam.last_hash,
					  .at_ms = a->clock.ms};
	struct fsd_log_part part = a->part;
	size_t keep;
	int rv;

	if (!part.bytes)
		return 0;
	if (fsd_room_spare_bytes(a->dir_fd, FSD_RESERVE_COMMITS) < part.bytes)
		return tell(a, TROUBLE_DISK, NO_ROOM);
	while (part.mark_count && part.marks[part.mark_count - 1].index >= a->next)
		part.mark_count--;
	rv = tell(a, TROUBLE_DISK, fsd_log_part_write(a->dir_fd, &file, &part));
	if (rv)
		return rv;
	keep = part.mark_count ? part.mark_count - 1 : 0;
	a->part.mark_count -= keep;
	memmove(a->part.marks, a->part.marks + keep, a->part.mark_count * sizeof(*a->part.marks));
	a->part.bytes = 0;
	a->first = a->seam.last + 1;
	return 0;
}

/* Would the next file give this archiver its first time to report? After a restart, that file has the commits that the archiver
 * missed, which may have waited for an interval already. */
static bool part_gives_first_coverage(const struct archive *a)
{
	return a->base.at_ms && !a->report.written.until_ms && !a->is_behind &&
	       a->part.mark_count && a->part.marks[a->part.mark_count - 1].to_ms;
}

static bool part_is_due(const struct archive *a)
{
	if (!a->part.bytes)
		return false;
	return a->part.bytes >= PART_BYTES || rlog_clock_ms() - a->begun_ms >= a->interval_ms ||
	       part_gives_first_coverage(a);
}

/* Records a gap, because entries were compacted before they were archived. 0 or -errno. The archive continues with a new
 * base, which is due until it is written, also after a failed attempt or a restart. */
static int miss(struct archive *a)
{
	const struct fsd_stamp gap = {.cluster = a->cluster,
				      .kind = FSD_STAMP_GAP,
				      .mark.index = last_written(a) + 1};
	int rv = finish_part(a);

	if (!rv)
		rv = tell(a, TROUBLE_DISK, fsd_stamp_write(a->dir_fd, &gap));
	if (rv)
		return rv;
	fsd_log('W',
		"the Raft log was compacted before it was archived: no moment before the next base "
		"backup can be restored; mount with a larger --log-size, unless the daemon "
		"logged 'raft log damaged' entry=%" PRIu64,
		a->next);
	assert(!a->part.bytes); /* no file spans the gap */
	a->part.mark_count = 0;
	a->first = a->next = a->seam.last = a->seam.floor = 0;
	a->base = (struct fsd_archived){0};
	a->base_not_before_ms = a->awaited_until_ms = 0;
	return 0;
}

static void hang_up(struct archive *a)
{
	wrep_feed_free(a->feed);
	a->feed = NULL;
	a->trusted_ms = 0;
}

/* Ends the archiver, because the node has a different log. Returns 0. */
static int part_ways(struct archive *a)
{
	fsd_log('E',
		"the cluster was restored to an earlier state than the archive holds: archive to "
		"another directory entry=%" PRIu64,
		a->seam.last);
	a->seam.is_sure = false;
	a->seam.is_parted = a->is_to_end = true;
	return 0;
}

/* Compares the last entry with the node's. They differ if all nodes were reset to an earlier state. 1: they are equal, and `log`
 * continues after that entry; 0: they differ, or the node does not have the entry yet; -errno. */
static int compare_last(struct archive *a, struct wrep_feed_log *log)
{
	struct rlog_kept entry;
	size_t at = 0;
	int rv = wrep_feed_entry(log->entries, log->bytes, &at, &entry);

	if (rv < 0)
		return rv;
	if (!rv && a->seam.unsure_ms && rlog_clock_ms() - a->seam.unsure_ms > UNSURE_MS) {
		a->seam.unsure_ms = 0;
		fsd_log('W',
			"the node is behind the archive, so archiving waits: if the cluster was "
			"restored to an earlier state, archive to another directory entry=%" PRIu64,
			a->seam.last);
	}
	if (!rv)
		return 0;
	a->seam.is_sure =
		entry.index == a->seam.last && fsd_archive_hash(&entry) == a->seam.last_hash;
	log->entries += at;
	log->bytes -= at;
	return a->seam.is_sure ? 1 : part_ways(a);
}

/* Has the node an entry where the base's log had only an election? A restore would skip it. */
static bool is_below_floor(const struct archive *a, const struct wrep_feed_log *log)
{
	struct rlog_kept entry;
	size_t at = 0;

	return wrep_feed_entry(log->entries, log->bytes, &at, &entry) > 0 &&
	       entry.index <= a->seam.floor;
}

static int take(struct archive *a, const struct wrep_feed_log *log, uint64_t asked_ms)
{
	struct rlog_kept entry;
	size_t at = 0;
	int rv;

	assert(a->seam.is_sure); /* no entry of a different log is taken */
	if (!a->part.bytes)
		a->begun_ms = rlog_clock_ms();
	rv = add_mark(a, log);
	if (!rv)
		rv = fsd_log_part_add_entries(&a->part, log->entries, log->bytes);
	if (rv)
		return rv;
	while ((rv = wrep_feed_entry(log->entries, log->bytes, &at, &entry)) > 0)
		if (at == log->bytes) {
			a->seam.last = entry.index;
			a->seam.last_hash = fsd_archive_hash(&entry);
		}
	a->next = log->next;
	a->is_behind = log->next <= log->committed;
	a->clock =
		(struct reading){log->after_ms,
				 a->is_behind ? log->committed : MAX(a->seam.last, last_written(a)),
				 asked_ms};
	return rv;
}

/* Takes the new entries, and waits up to `wait_ms` for some. 0 or -errno: the feed is gone, or the disk is full. */
static int look(struct archive *a, unsigned wait_ms)
{
	struct wrep_feed_log log;
	uint64_t asked_ms;
	int rv;

	confirm_node(a);
	asked_ms = rlog_clock_ms();
	if (part_is_due(a)) {
		rv = finish_part(a);
		if (rv)
			return rv;
	}
	a->seam.is_sure |= !a->seam.last;
	rv = wrep_feed_log(a->feed, a->seam.is_sure ? a->next : a->seam.last, wait_ms, &log);
	if (rv == -ENOENT)
		return miss(a);
	if (!rv)
		rv = a->seam.is_sure ? 1 : compare_last(a, &log);
	if (rv > 0)
		rv = is_below_floor(a, &log) ? part_ways(a) : take(a, &log, asked_ms);
	if (rv) {
		hang_up(a);
		return tell(a, TROUBLE_DAEMON, rv);
	}
	return 0;
}

/* ---- a base -------------------------------------------------------------------------------------- */

/* The free bytes that a new base may take. While the log continues an earlier base, the log is worth more than another base,
 * so the larger reserve applies. */
static uint64_t room_for_base(const struct archive *a)
{
	return fsd_room_spare_bytes(a->dir_fd, a->base.at_ms && !a->upkeep.is_damaged
						       ? FSD_RESERVE_ARCHIVE
						       : FSD_RESERVE_COMMITS);
}

/* Is it time for a new base? A periodic one needs an entry after the last base, because elections change no file. The time
 * of day also counts the time without an archiver. If it is wrong, that costs one base. */
static bool base_is_due(const struct archive *a)
{
	if (rlog_clock_ms() < a->awaited_until_ms && room_for_base(a) < a->awaited_bytes)
		return false;
	if (!a->next || !a->base.at_ms || a->are_omissions_outdated ||
	    (fsd_upkeep_needs_base(&a->upkeep, &a->base) &&
	     rlog_clock_ms() >= a->repair_not_before_ms))
		return rlog_clock_ms() >= a->base_not_before_ms;
	return a->seam.last > a->base.last && rlog_clock_ms() >= a->base_not_before_ms &&
	       (fsd_upkeep_base_age_ms(&a->upkeep) >= a->base_every_ms ||
		a->clock.ms - a->base.at_ms >= (int64_t)a->base_every_ms);
}

/* Was nothing ever written to the mount? Then there is nothing to begin with yet. */
static bool is_empty(const struct archive *a)
{
	struct wrep_feed_log log;

	return !a->base.at_ms && !wrep_feed_log(a->feed, 1, 0, &log) && !log.bytes &&
	       log.next > log.committed;
}

/* Keeps archiving and uploading the log while a base is being read. 0; -ECANCELED: the base is to be given up; -errno. */
static int go_on(struct archive *a, uint64_t *looked_ms)
{
	int rv = a->feed ? 0 : -EIO;

	if (!rv && rlog_clock_ms() - *looked_ms >= UPLOADER_MS) {
		rv = look(a, 0);
		fsd_uploader_turn(&a->uploader);
		report(a, false);
		take_signal(a, 0);
		*looked_ms = rlog_clock_ms();
	}
	return rv ? rv : !a->next || a->is_to_end ? -ECANCELED : 0;
}

/* Pauses while the daemon repairs the file that the base needs next. Returns as go_on(). */
static int await_repair(struct archive *a, uint64_t *looked_ms)
{
	if (!a->has_awaited_repair)
		fsd_log('I', "the base backup is waiting for the repair of a file");
	a->has_awaited_repair = true;
	usleep(DAMAGE_LOOK_MS * 1000);
	return go_on(a, looked_ms);
}

static int write_content(struct archive *a, struct wrep_feed *feed, struct fsd_tar *tar,
			 uint64_t *looked_ms)
{
	const void *bytes;
	size_t len;
	int rv;

	do {
		rv = wrep_feed_read(feed, &bytes, &len);
		if (rv == -EINPROGRESS) {
			len = 1;
			rv = await_repair(a, looked_ms);
			continue;
		}
		if (!rv && len)
			rv = room_for_base(a) < len ? NO_ROOM : fsd_tar_put(tar, bytes, len);
		if (!rv)
			rv = go_on(a, looked_ms);
	} while (!rv && len);
	return rv;
}

static int write_files(struct archive *a, struct wrep_feed *feed, struct fsd_tar *tar)
{
	uint64_t looked_ms = rlog_clock_ms();
	struct wrep_feed_item item;
	int rv = 0;

	a->has_awaited_repair = false;
	while (!rv && (rv = wrep_feed_next(feed, &item))) {
		if (rv < 0) {
			rv = rv == -EINPROGRESS ? await_repair(a, &looked_ms) : rv;
			continue;
		}
		rv = fsd_tar_add(tar, &(struct fsd_entry){.path = item.path, .st = item.st});
		if (!rv)
			rv = write_content(a, feed, tar, &looked_ms);
	}
	return rv;
}

/* Returns a new list for the end of a base, or NULL. */
static json_t *list_of_base(const struct archive *a, const struct wrep_feed_base *base,
			    const struct fsd_omissions *omissions)
{
	json_t *paths = base->omitted_count ? json_array() : NULL;

	for (size_t i = 0; i < base->omitted_count; i++)
		json_array_append_new(paths, fsd_bytes_json(base->omitted[i].path));
	return json_pack("{s:I, s:I, s:o*, s:o*, s:o*}", "index", (json_int_t)base->index, "term",
			 (json_int_t)base->term, FSD_TOP_KEY, fsd_saved_top_json(a->data),
			 FSD_TAR_OMITTED, paths, FSD_BASE_SPARED,
			 paths ? json_integer(omissions->spared_ms) : NULL);
}

/* Takes `omissions` as those of the new base. A record that cannot be removed only costs a base after a restart. */
static void adopt_omissions(struct archive *a, const struct wrep_feed_base *base,
			    struct fsd_omissions *omissions)
{
	if (a->omissions.ids && !omissions->ids)
		fsd_omissions_save(omissions, a->dir_fd, a->cluster);
	fsd_omissions_clear(&a->omissions);
	a->omissions = *omissions;
	*omissions = (struct fsd_omissions){0};
	a->are_omissions_outdated = false;
	for (size_t i = 0; i < MIN(base->omitted_count, OMISSIONS_LOGGED); i++)
		fsd_log('W',
			"the new base backup lacks a file that the node cannot repair now: see "
			"'dqlitefs status' name=%s files=%zu",
			base->omitted[i].path, base->omitted_count);
}

/* Notes the last entry of the newest base, if the node still has it. Without a later file of the log, that is the only seam at
 * which a restarted archiver can continue. After a failure, such an archiver leaves a gap before its first base. */
static void save_seam(const struct archive *a)
{
	const uint64_t index = a->base.first;
	char name[FSD_ARCHIVED_NAME_SIZE];
	struct wrep_feed_log log;
	struct rlog_kept entry;

	snprintf(name, sizeof(name), SEAM, a->cluster);
	for (uint64_t i = index; i && index - i < SEAM_REACH && !wrep_feed_log(a->feed, i, 0, &log);
	     i--) {
		json_auto_t *seam = NULL;
		size_t at = 0;

		if (wrep_feed_entry(log.entries, log.bytes, &at, &entry) <= 0 || entry.index != i)
			continue;
		seam = json_pack("[I, I, I]", (json_int_t)a->base.at_ms, (json_int_t)i,
				 (json_int_t)fsd_archive_hash(&entry));
		fsd_archive_write_json(a->dir_fd, name, seam, true);
		return;
	}
}

static void load_seam(struct archive *a)
{
	char name[FSD_ARCHIVED_NAME_SIZE];
	json_auto_t *seam = NULL;

	snprintf(name, sizeof(name), SEAM, a->cluster);
	seam = fsd_archive_read_json(a->dir_fd, name);
	if (!a->base.at_ms || fsd_number_of(json_array_get(seam, 0)) != (uint64_t)a->base.at_ms)
		return;
	a->seam.floor = a->base.first;
	if (fsd_number_of(json_array_get(seam, 1)) <= a->seam.last)
		return;
	a->seam.last = fsd_number_of(json_array_get(seam, 1));
	a->seam.last_hash = (uint32_t)fsd_number_of(json_array_get(seam, 2));
}

/* Writes the entries that complete the base, and notes a time at which all of them were committed. */
static int complete(struct archive *a, struct fsd_archived *file, uint64_t until)
{
	int rv = 0;

	for (bool waits = false; !rv && a->next && (a->next <= until || !waits); waits = true)
		rv = look(a, waits ? UPLOADER_MS : 0);
	if (!rv)
		rv = !a->next ? -ECANCELED : finish_part(a);
	/* No file holds the indexes of elections after the last entry, so they would look like a gap before this base. */
	file->last = until <= file->first && a->seam.last ? MIN(until, a->seam.last) : until;
	file->at_ms = a->clock.ms;
	return rv;
}

static int write_base(struct archive *a, struct wrep_feed *feed)
{
	struct fsd_archived file = {.cluster = a->cluster, .is_base = true};
	const struct fsd_stamp gap = {.cluster = a->cluster, .kind = FSD_STAMP_GAP};
	struct fsd_omissions omissions = {0};
	struct wrep_feed_base base;
	struct fsd_tar *tar;
	int fd, rv = wrep_feed_begin(feed, a->cluster_id, &base);

	if (rv)
		return rv;
	if (!a->next)
		a->first = a->next = base.index + 1;
	file.first = base.index;
	fd = fsd_archive_begin(a->dir_fd, &file);
	if (fd < 0)
		return fd;
	tar = fsd_tar_write(fd, "");
	rv = tar ? write_files(a, feed, tar) : -EIO;
	if (!rv)
		rv = fsd_omissions_follow(&a->omissions, &a->last_base, &base, &omissions);
	if (!rv)
		rv = fsd_tar_finish(tar, list_of_base(a, &base, &omissions));
	fsd_tar_free(tar);
	if (!rv)
		rv = complete(a, &file, base.until);
	if (!rv && omissions.ids) /* before the base's name, which lets earlier ones expire */
		rv = fsd_omissions_save(&omissions, a->dir_fd, a->cluster);
	rv = fsd_archive_end(a->dir_fd, &file, fd, rv);
	if (!rv) {
		assert(a->next > file.last && !a->part.bytes); /* its entries are in files */
		a->base = a->last_base = file;
		a->seam.floor = file.first;
		adopt_omissions(a, &base, &omissions);
		if (fsd_stamp_gap_index(a->dir_fd, a->cluster) <= file.first)
			fsd_stamp_remove(a->dir_fd, &gap); /* if it stays, it costs a base */
	}
	fsd_omissions_clear(&omissions);
	return rv;
}

static int take_base(struct archive *a)
{
	const int fd = fsd_client_feed(a->data);
	struct wrep_feed *feed = fd < 0 ? NULL : wrep_feed_new(fd);
	char name[FSD_ARCHIVED_NAME_SIZE];
	int rv = fd < 0 ? fd : feed ? write_base(a, feed) : -ENOMEM;
	bool is_away;

	if (!a->is_to_end)
		tell_why(a, TROUBLE_BASE, rv,
			 feed && *wrep_feed_refusal(feed) ? wrep_feed_refusal(feed)
							  : error_text(rv));
	/* A node that is down, or starts, keeps no log for an attempt: the next may follow soon. */
	is_away = !feed || rv == -EPIPE || rv == -ECONNRESET || wrep_feed_came_too_early(feed);
	a->awaited_until_ms = rv == NO_ROOM ? rlog_clock_ms() + ROOM_RETRY_MS : 0;
	if (rv == NO_ROOM)
		a->awaited_bytes = room_for_base(a) / 8 * 9 + (1U << 20);
	a->base_failures = rv && rv != NO_ROOM && !is_away ? a->base_failures + 1 : 0;
	wrep_feed_free(feed);
	/* Before the first base, nothing else notices that the node has ended, or is of another cluster now. */
	if (rv && !a->next)
		hang_up(a);
	a->base_not_before_ms =
		rv ? rlog_clock_ms() + (a->base_failures > 1 ? BASE_RETRY_MS : RETRY_MS) : 0;
	if (!rv) {
		fsd_log('I', "%s file=%s",
			a->uploader.command ? "a base backup is written, and waits for its upload"
			: a->omissions.ids  ? "the other files are archived"
					    : "all files are archived",
			fsd_archived_name(&a->base, name));
		a->repair_not_before_ms =
			rlog_clock_ms() + (REPAIR_MS << MIN(a->repairs, REPAIR_DOUBLINGS));
		if (a->upkeep.is_damaged) { /* the origin stamp may be lost too */
			a->repairs++;
			a->has_origin_stamp = false;
			a->recorded = (struct fsd_origin){0};
		}
		write_origin(a);
		if (a->feed)
			save_seam(a);
	}
	return rv;
}

/* Writes a base, if the node has all of the cluster's commits; otherwise -ESTALE. A base bears the present time, so a node
 * that is cut off must not write one. */
static int take_base_if_fit(struct archive *a)
{
	if (fsd_is_current(a->data))
		return take_base(a);
	if (!a->next) /* as in take_base() */
		hang_up(a);
	a->base_not_before_ms = rlog_clock_ms() + RETRY_MS;
	return tell_why(a, TROUBLE_BASE, -ESTALE, "the node has no leader, or is catching up");
}

/* ---- the loop ------------------------------------------------------------------------------------ */

static void recall_file(struct archive *a, const struct fsd_archived *file)
{
	a->clock = (struct reading){file->at_ms, file->last, 0};
	if (file->is_base) {
		a->base = a->last_base = *file;
	} else {
		a->seam.last = file->last;
		a->seam.last_hash = file->last_hash;
	}
}

static void recall_stamp(struct archive *a, struct fsd_stamp *stamp)
{
	a->run = MAX(a->run, stamp->mark.run + (stamp->kind == FSD_STAMP_STEP));
	if (stamp->kind == FSD_STAMP_ORIGIN) {
		a->has_origin_stamp = true;
		a->origin = a->recorded = fsd_stamp_origin(stamp);
	} else if (stamp->kind == FSD_STAMP_GAP) {
		a->base = (struct fsd_archived){0};
	} else if (stamp->kind == FSD_STAMP_IDLE ||
		   (stamp->kind == FSD_STAMP_OLD_IDLE && fsd_stamp_read(a->dir_fd, stamp))) {
		rotate_idle_marks(a, stamp);
	}
}

/* Continues after this cluster's newest file. */
static int find_position(struct archive *a)
{
	const struct fsd_mark *idle = &a->idle.mark;
	struct fsd_catalog c = {0};
	const int rv = fsd_catalog_add_directory(&c, a->dir_fd);
	uint64_t last;

	a->base = a->last_base = (struct fsd_archived){0};
	a->clock = (struct reading){0};
	a->idle = a->previous_idle = (struct fsd_stamp){.cluster = a->cluster};
	a->origin = a->recorded = (struct fsd_origin){0};
	a->has_origin_stamp = false;
	a->seam.last = a->seam.floor = a->members_ms = 0;
	fsd_catalog_sort(&c);
	for (size_t i = 0; !rv && i < c.file_count; i++)
		if (c.files[i].cluster == a->cluster)
			recall_file(a, &c.files[i]);
	for (size_t i = 0; !rv && i < c.stamp_count; i++)
		if (c.stamps[i].cluster == a->cluster)
			recall_stamp(a, &c.stamps[i]);
	a->is_inherited = !a->has_origin_stamp && fsd_catalog_base(&c, a->cluster, UINT64_MAX);
	a->upkeep.is_damaged = a->has_origin_stamp && !a->last_base.at_ms; /* it follows a base */
	fsd_catalog_clear(&c);
	fsd_omissions_load(&a->omissions, a->dir_fd, a->cluster);
	load_seam(a);
	/* Without a last entry, nothing tells whether the log is that of the base. */
	if (!a->seam.last)
		a->base = (struct fsd_archived){0};
	/* After a first base, the idle marks have its index, which may be that of an election. They must not go back. */
	last = idle->index <= a->seam.floor ? MAX(idle->index, a->seam.last) : a->seam.last;
	a->first = a->next = a->seam.last ? last + 1 : 0;
	if (idle->index && idle->index >= a->clock.index) {
		a->clock.ms = MAX(idle->from_ms, idle->to_ms);
		a->clock.asked_ms = fsd_stamp_seen_ms(a->dir_fd, &a->idle);
	}
	/* The next file keeps what was known of the time after the last one. */
	return a->seam.last && idle->index == last ? fsd_log_part_add_mark(&a->part, idle) : rv;
}

/* Reads the node's cluster ID, and switches to that cluster's files if it has changed: the node may be another one by now. 0
 * or -errno. */
static int find_cluster(struct archive *a)
{
	char path[PATH_MAX + 16], errmsg[FSD_ERRMSG_SIZE];
	struct fsd_identity identity = {0};
	AUTO_CLOSE int fd = -1;
	int rv;

	snprintf(path, sizeof(path), "%s/%s", a->data, FSD_STATE_DIR);
	fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	rv = fd < 0 ? -errno : fsd_identity_read(fd, &identity, errmsg);
	if (rv || identity.cluster == a->cluster_id)
		return rv;
	rv = finish_part(a);
	if (rv)
		return rv;
	assert(!a->part.bytes); /* no entry is dropped, or filed under another cluster */
	fsd_log_part_clear(&a->part);
	a->cluster_id = identity.cluster;
	a->cluster = fsd_archive_cluster(identity.cluster);
	return find_position(a);
}

static int connect_feed(struct archive *a)
{
	AUTO_CLOSE int fd = fsd_client_feed(a->data);
	int rv = fd < 0 ? fd : find_cluster(a);

	if (!rv) {
		a->feed = wrep_feed_new(TAKE_FD(fd));
		rv = a->feed ? 0 : -ENOMEM;
		a->seam.is_sure = false;
		a->seam.unsure_ms = rlog_clock_ms();
	}
	return rv;
}

static unsigned patience(const struct archive *a)
{
	if (a->is_behind)
		return 0;
	if (a->uploader.child.pid)
		return UPLOADER_MS;
	return a->interval_ms < LOOK_MS ? (unsigned)a->interval_ms : LOOK_MS;
}

/* Checks now and then that the node still gets the cluster's commits. 0 or -ESTALE. What is committed without this node is
 * missing from the archive, until it is mounted again as a member. */
static int look_for_membership(struct archive *a)
{
	const uint64_t now = rlog_clock_ms();
	const char *why;

	if (now < a->member_until_ms)
		return a->told[TROUBLE_MEMBER];
	a->member_until_ms = now + MEMBER_MS;
	why = fsd_client_why_outdated(a->data);
	return tell_why(a, TROUBLE_MEMBER, why ? -ESTALE : 0, why);
}

/* Continues in a new directory if the archive's was removed or replaced. If the path leads to another file system now, its disk is
 * not mounted, and the archive stays damaged. */
static void renew_directory(const struct archive *a)
{
	char name[NAME_MAX + 1];
	AUTO_CLOSE const int parent_fd = fsd_parent_open(a->upkeep.dir, name);
	AUTO_CLOSE int fd = -1;
	struct stat own, st;

	if (parent_fd < 0 || fstat(a->dir_fd, &own) || fstat(parent_fd, &st) ||
	    st.st_dev != own.st_dev || (mkdirat(parent_fd, name, 0700) && errno != EEXIST))
		return;
	fd = openat(parent_fd, name, FSD_OPEN_DIRECTORY);
	if (fd < 0 || fstat(fd, &st) || st.st_dev != own.st_dev || flock(fd, LOCK_EX | LOCK_NB))
		return; /* also if it is the same directory, whose lock this process holds */
	if (!rlog_sync_parent(AT_FDCWD, a->upkeep.dir) && dup3(fd, a->dir_fd, O_CLOEXEC) >= 0)
		fsd_log('W', "the archive's directory was removed or replaced; using the new one");
}

/* Gives the upkeep its turn, and follows its findings. */
static void keep_up(struct archive *a)
{
	const bool was_damaged = a->upkeep.is_damaged;

	a->upkeep.spared_last = a->omissions.spared_last;
	a->upkeep.omits_files = a->omissions.ids;
	/* After a gap, only expiry may make room for the next base. */
	if (a->base.at_ms || (a->last_base.at_ms && a->told[TROUBLE_BASE] == NO_ROOM))
		fsd_upkeep_turn(&a->upkeep, &a->last_base, a->base.at_ms ? last_written(a) : 0,
				fsd_uploader_has_place(&a->uploader));
	if (a->upkeep.is_damaged || a->told[TROUBLE_DISK] == -ENOENT)
		renew_directory(a);
	if (was_damaged == a->upkeep.is_damaged)
		return;
	a->awaited_until_ms = 0; /* the reserve for a base has changed */
	if (!was_damaged)
		return;
	if (a->repairs)
		a->loss_shown_until_ms = rlog_clock_ms() + LOSS_SHOWN_MS;
	a->repairs = 0;
	a->repair_not_before_ms = MIN(a->repair_not_before_ms, rlog_clock_ms() + REPAIR_MS);
	tell(a, TROUBLE_BASE, 0); /* if the files came back, no base is due any more */
}

/* Asks the node now and then whether it still lacks all files that the newest base omits. */
static void look_for_omitted(struct archive *a)
{
	if (!a->omissions.ids || rlog_clock_ms() < a->omissions_ms)
		return;
	a->are_omissions_outdated = fsd_omissions_are_outdated(&a->omissions, a->feed);
	a->omissions_ms = rlog_clock_ms() + a->upkeep.every_ms;
}

static void follow(struct archive *a)
{
	while (!a->is_to_end) {
		int rv = a->feed ? 0 : tell(a, TROUBLE_DAEMON, connect_feed(a));

		if (!rv)
			rv = look_for_membership(a);
		if (!rv)
			look_for_omitted(a);
		if (!a->feed && part_is_due(a))
			finish_part(a);
		if (!rv && (a->seam.is_sure || !a->next) && base_is_due(a)) {
			if (!is_empty(a))
				rv = take_base_if_fit(a);
			else if (fsd_is_current(a->data))
				cover(a, fsd_time_now_ms(), rlog_clock_ms());
		}
		if (a->feed && a->next)
			rv = look(a, patience(a));
		write_origin(a);
		write_idle_mark(a);
		fsd_uploader_turn(&a->uploader);
		keep_up(a);
		report(a, false);
		take_signal(a, a->told[TROUBLE_DISK] ? DISK_RETRY_MS
			       : rv || !a->next	     ? RETRY_MS
						     : 0);
	}
}

static void wait_for_uploader(struct archive *a, uint64_t until_ms)
{
	fsd_uploader_hurry(&a->uploader);
	do {
		fsd_uploader_turn(&a->uploader);
		if (!fsd_uploader_is_idle(&a->uploader))
			usleep(10000);
	} while (!fsd_uploader_is_idle(&a->uploader) && rlog_clock_ms() < until_ms);
}

/* Archives the node's remaining entries, for as long as `until_ms` allows. Returns 0 only if the files then hold all that
 * the node has committed. */
static int write_last_commits(struct archive *a, uint64_t until_ms)
{
	int rv = a->feed ? 0 : connect_feed(a);
	int written;

	while (!rv && a->next && !a->seam.is_parted) { /* one look takes only so much */
		rv = look(a, 0);
		if (!a->seam.is_sure || !a->is_behind || rlog_clock_ms() >= until_ms)
			break;
	}
	written = finish_part(a);
	if (rv || written)
		return rv ? rv : written;
	if (!a->base.at_ms)
		return is_empty(a) ? 0 : -ECANCELED;
	return a->seam.is_sure && !a->is_behind ? 0 : -ETIMEDOUT;
}

/* Archives and uploads what the cluster has committed by now. False, after an error message: some of it may be missing. */
static bool end(struct archive *a)
{
	const uint64_t until_ms = rlog_clock_ms() + LAST_MS;
	const bool is_current = !fsd_staleness_ask(a->data).is_stale;
	const int rv = write_last_commits(a, until_ms);
	const bool lacks_files = a->omissions.ids && !a->omissions.spared_ms;
	uint64_t oldest;
	size_t unsent;

	if (rv && !a->seam.is_parted)
		fsd_log('W',
			"the last commits may not be archived%s; the next start continues there",
			a->feed ? "" : ": stop the archiver before its node");
	if (!rv && !is_current)
		fsd_log('W',
			"the last commits may not be archived: the node is cut off from the cluster, or "
			"lags; see 'dqlitefs status', and start the archiver again");
	fsd_upkeep_stop(&a->upkeep);
	write_origin(a);
	if (fsd_uploader_sends_idle_mark(&a->uploader))
		wait_for_uploader(a, until_ms);
	write_idle_mark(a);
	wait_for_uploader(a, until_ms);
	unsent = fsd_uploader_backlog(&a->uploader, &oldest);
	if (unsent)
		fsd_log('W', "files are not uploaded yet; the next start uploads them files=%zu",
			unsent);
	else if (!oldest)
		fsd_log('W', "files may not be uploaded yet: cannot list the archive's directory");
	if (a->upkeep.is_damaged)
		fsd_log('W', FSD_DAMAGED_TEXT "; the next start checks the archive again");
	if (lacks_files)
		fsd_log('W', "the archive lacks files that are damaged: see 'dqlitefs status'");
	report(a, true);
	return !rv && is_current && !lacks_files && !a->upkeep.is_damaged && oldest == UINT64_MAX;
}

static int run(struct archive *a)
{
	int rv;

	if (fsd_client_refuses_old_daemon(a->data))
		return FSD_EXIT_FAILED;
	sigemptyset(&a->signals);
	sigaddset(&a->signals, SIGCHLD);
	sigaddset(&a->signals, SIGTERM);
	sigaddset(&a->signals, SIGINT);
	sigprocmask(SIG_BLOCK, &a->signals, NULL);
	rv = connect_feed(a);
	if (rv == -EACCES || rv == -EPERM) {
		fsd_complain("only root may talk to the daemon: run it with sudo");
		return FSD_EXIT_FAILED;
	}
	fsd_client_keep_connection(a->data);
	report(a, false);
	follow(a);
	return end(a) && !a->seam.is_parted ? 0 : FSD_EXIT_FAILED;
}

/* Returns the locked directory, or -errno after an error message. A missing parent is not made: it may be on a disk that is
 * not mounted. */
static int open_archive(const char *dir, const struct fsd_mountinfo *mount)
{
	char name[NAME_MAX + 1];
	AUTO_CLOSE const int parent_fd = fsd_parent_open(dir, name);
	int fd;

	if (parent_fd == -ENOENT) {
		fsd_complain("the directory above %s does not exist: mount its disk, or make it",
			     dir);
		return parent_fd;
	}
	fd = fsd_destination_open(dir, 0700, mount);
	for (int i = 0; fd >= 0 && flock(fd, LOCK_EX | LOCK_NB); i++) {
		if (i == LOCK_LOOKS) {
			fsd_complain("another 'dqlitefs archive' writes to %s", dir);
			close(fd);
			return -EBUSY;
		}
		usleep(10000);
	}
	return fd;
}

int fsd_archiver_run(const struct fsd_archiver_options *o, const struct fsd_mountinfo *mount,
		     const char *dir)
{
	AUTO_CLOSE const int dir_fd = open_archive(o->dir, mount);
	struct archive a =
		{.data = mount->source,
		 .dir_fd = dir_fd,
		 .interval_ms = o->interval_ms,
		 .base_every_ms = o->base_every_ms,
		 .upkeep = {.data = mount->source,
			    .dir = dir,
			    .dir_fd = dir_fd,
			    .is_uploaded = o->command,
			    .list = o->list,
			    .delete = o->delete,
			    .every_ms = MIN(IDLE_UPLOAD_INTERVALS * o->interval_ms, UPKEEP_MS),
			    .keep_ms = o->keep_ms},
		 .uploader = {.command = o->command,
			      .dir = dir,
			      .dir_fd = dir_fd,
			      .notes_gaps = !o->list,
			      .idle_every_ms = IDLE_UPLOAD_INTERVALS * o->interval_ms},
		 .report = {.data = mount->source, .dir = dir, .interval_ms = o->interval_ms}};
	int code;

	if (dir_fd < 0)
		return FSD_EXIT_FAILED;
	if (o->command && o->keep_ms && !o->delete)
		fsd_log('W',
			"--keep has no effect with --command: uploaded files are never removed "
			"without --list and --delete");
	code = run(&a);
	hang_up(&a);
	fsd_omissions_clear(&a.omissions);
	fsd_log_part_clear(&a.part);
	return code;
}

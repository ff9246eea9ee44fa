#include "backup/archive/upkeep.h"

#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include "backup/archive/ledger.h"
#include "backup/archive/lines.h"
#include "backup/archive/remote.h"
#include "base/log.h"
#include "base/values.h"
#include "client/client.h"

#define AGES "%08" PRIx32 "-ages"
#define SAVE_MS 60000
#define QUICK_MS 5000	/* a look that takes longer delays the next one, */
#define PAUSE_FACTOR 50 /* by this multiple of the excess, up to */
#define PAUSE_MAX_MS 3600000u
#define LOCAL_PAUSE_MAX_MS 20000u /* without a store */
#define READ_MS 20000		  /* for reading files back, in one look */

/* Can the last archived entry be restored? UNPROVEN: the names say so, but files wait to be read back or a base to be uploaded. */
enum verdict { NO_VERDICT, INTACT, UNPROVEN, DAMAGED };

/* The child's results. The parent reads them after the child has exited. */
struct fsd_findings {
	enum verdict verdict;
	bool has_hole, has_unread; /* see ledger.h */
	bool has_audited, has_counted, is_reset;
	unsigned rivals;
};

/* ---- the ages ----------------------------------------------------------------------------------- */

static void load_ages(struct fsd_upkeep *u)
{
	char name[FSD_ARCHIVED_NAME_SIZE];
	json_auto_t *list = NULL;

	snprintf(name, sizeof(name), AGES, u->cluster);
	list = fsd_archive_read_json(u->dir_fd, name);
	u->ages.count = MIN(json_array_size(list) / 2, FSD_AGES_MAX);
	for (size_t i = 0; i < u->ages.count; i++)
		u->ages.all[i] = (struct fsd_age){fsd_number_of(json_array_get(list, 2 * i)),
						  fsd_number_of(json_array_get(list, 2 * i + 1))};
	u->aged_ms = rlog_clock_ms();
}

/* Stores the ages of the bases. After a failure, the older ages only delay an expiry. */
static void save_ages(struct fsd_upkeep *u)
{
	char name[FSD_ARCHIVED_NAME_SIZE];
	json_auto_t *list = json_array();
	int rv = 0;

	for (size_t i = 0; !rv && i < u->ages.count; i++)
		rv = json_array_append_new(list, fsd_number_json(u->ages.all[i].index)) ||
		     json_array_append_new(list, fsd_number_json(u->ages.all[i].ms));
	snprintf(name, sizeof(name), AGES, u->cluster);
	if (!rv)
		fsd_archive_write_json(u->dir_fd, name, list, true);
	u->save_ms = rlog_clock_ms() + SAVE_MS;
}

uint64_t fsd_upkeep_base_age_ms(const struct fsd_upkeep *u)
{
	return u->ages.count ? u->ages.all[u->ages.count - 1].ms : 0;
}

/* ---- the child ---------------------------------------------------------------------------------- */

struct look {
	const struct fsd_upkeep *u;
	int dir_fd;	  /* or -errno */
	uint64_t written; /* see fsd_upkeep_turn() */
	uint64_t horizon; /* see fsd_expire() */
	struct fsd_catalog local, uploaded;
	struct fsd_ledger ledger;
	char why[FSD_FAILURE_SIZE];
};

static int remove_expired(void *look, const char *name)
{
	struct look *l = look;

	fsd_ledger_forget(&l->ledger, name);
	if (l->u->delete)
		return fsd_remote_delete(l->u->delete, name, l->why);
	if (!unlinkat(l->dir_fd, name, 0) || errno == ENOENT)
		return 0;
	snprintf(l->why, sizeof(l->why), "%s", strerror(errno));
	return -EIO;
}

/* Counts the lines in the archive that this cluster's does not continue. Its own origin counts before its upload. */
static void count_rivals(const struct fsd_upkeep *u, struct fsd_catalog *place,
			 const struct fsd_catalog *local, struct fsd_findings *found)
{
	const struct fsd_stamp *origin = fsd_catalog_stamp(local, u->cluster, FSD_STAMP_ORIGIN);
	const struct fsd_line *own = NULL;
	struct fsd_lines lines;

	if (origin && place != local && fsd_catalog_add_stamp(place, origin))
		return;
	fsd_catalog_sort(place);
	if (!fsd_lines_find(place, fsd_time_now_ms(), &lines))
		own = fsd_lines_get(&lines, u->cluster);
	found->has_counted = own;
	found->rivals = own ? (unsigned)fsd_line_rivals(&lines, own) : 0;
	free(lines.all);
}

static uint64_t last_entry(const struct fsd_catalog *c, uint32_t cluster)
{
	for (size_t i = c->file_count; i--;)
		if (c->files[i].cluster == cluster)
			return c->files[i].last;
	return 0;
}

/* Does a majority of the voters lack entry `index`? Then it was never committed here. This node alone may only be behind. */
static bool majority_lacks(const char *data, uint64_t index)
{
	json_auto_t *quorum = fsd_client_ask(data, json_pack("{s:s, s:o}", "command", "quorum",
							     "index", fsd_number_json(index)));
	uint64_t count = 0;

	FSD_EACH(voter, fsd_at(quorum, "unhealthy"))
		count += fsd_says_at(voter, "code", "lacks-entries");
	return count && count >= fsd_number_at(quorum, "needed");
}

/* Does the place have entries that the cluster has not committed? A stamp keeps that finding, because the log will grow past them.
 * An archiver whose own files are ahead of the cluster adds no second history. */
static bool find_reset(const struct look *l, const struct fsd_catalog *place,
		       const struct fsd_catalog *local)
{
	const uint32_t cluster = l->u->cluster;
	const struct fsd_stamp *own = fsd_catalog_stamp(local, cluster, FSD_STAMP_RESET);
	const struct fsd_stamp reset = {.cluster = cluster,
					.kind = FSD_STAMP_RESET,
					.mark.index = last_entry(local, cluster),
					.next = last_entry(place, cluster)};
	json_auto_t *status = NULL;
	uint64_t committed;

	if ((own && !own->is_sent) || fsd_catalog_stamp(place, cluster, FSD_STAMP_RESET))
		return true;
	if (reset.next <= reset.mark.index || !majority_lacks(l->u->data, reset.next))
		return false;
	status = fsd_client_ask(l->u->data, fsd_client_brief_status());
	committed = fsd_number_at(status, "commit_index");
	if (committed < reset.mark.index || committed >= reset.next)
		return false;
	fsd_stamp_write(l->dir_fd, &reset); /* or the next look does */
	return true;
}

/* Lists the archive's files: first the directory, then the remote store, so that a file which is uploaded meanwhile is in at
 * least one listing. A removed directory counts as empty. 0 or -errno. */
static int list(struct look *l)
{
	int rv = l->dir_fd == -ENOENT ? 0
		 : l->dir_fd < 0      ? l->dir_fd
				      : fsd_catalog_add_directory(&l->local, l->dir_fd);

	fsd_catalog_sort(&l->local);
	if (!rv && l->u->list)
		rv = fsd_remote_list(l->u->list, &l->uploaded);
	fsd_catalog_sort(&l->uploaded);
	return rv;
}

/* Without a listing of the store, the directory shows only whether a file was lost before its upload. */
static bool spool_restores(const struct look *l)
{
	const uint32_t cluster = l->u->cluster;
	const struct fsd_archived *base = fsd_catalog_base(&l->local, cluster, UINT64_MAX);
	const uint64_t position = fsd_catalog_upload_position(&l->local, cluster);

	return base && fsd_stamp_gap_index(l->dir_fd, cluster) <= base->first &&
	       fsd_catalog_reach(&l->local, cluster, position) >= l->written;
}

/* Can the uploaded files, together with those that still wait for their upload, restore the cluster up to entry l->written?
 * Returns 1, 0 or -ENOMEM. */
static int store_restores(const struct look *l)
{
	const struct fsd_catalog *const both[] = {&l->uploaded, &l->local};
	struct fsd_catalog all = {0};
	int rv = 0;

	for (size_t k = 0; k < 2; k++)
		for (size_t i = 0; !rv && i < both[k]->file_count; i++)
			if (!both[k]->files[i].is_sent)
				rv = fsd_archive_append(&all.files, &all.file_count,
							&both[k]->files[i]);
	fsd_catalog_sort(&all);
	if (!rv)
		rv = fsd_catalog_restores(&all, l->u->cluster, l->written);
	fsd_catalog_clear(&all);
	return rv;
}

static enum verdict judge(const struct look *l)
{
	const struct fsd_archived *base = fsd_catalog_base(&l->local, l->u->cluster, UINT64_MAX);
	int rv;

	if (!l->written)
		return NO_VERDICT;
	if (!l->u->is_uploaded)
		return !fsd_catalog_restores(&l->local, l->u->cluster, l->written) ? DAMAGED
		       : l->ledger.has_unread					   ? UNPROVEN
										   : INTACT;
	rv = l->u->list ? store_restores(l) : spool_restores(l);
	if (rv <= 0)
		return rv ? NO_VERDICT : DAMAGED;
	return base && !base->is_sent ? UNPROVEN : INTACT;
}

/* A listing can miss a file that an upload or another archiver's expiry moves meanwhile, so a second one must confirm a loss. */
static int audit(struct look *l, struct fsd_catalog *place, struct fsd_findings *found)
{
	int rv = list(l);

	if (!rv && l->u->is_uploaded && judge(l) == DAMAGED) {
		fsd_catalog_clear(&l->local);
		fsd_catalog_clear(&l->uploaded);
		rv = list(l);
	}
	if (!rv && (l->u->list || !l->u->is_uploaded))
		rv = fsd_ledger_compare(&l->ledger, place, READ_MS);
	if (rv)
		return rv;
	found->has_audited = true;
	found->verdict = judge(l);
	found->has_hole = l->ledger.has_hole;
	found->has_unread = l->ledger.has_unread;
	return 0;
}

/* The child process: audits the archive, and expires old files. Only the listing of the place decides an expiry, and only
 * when its files have been read back. So the base that stays is really there, and intact. */
static int look(void *request)
{
	struct look l = *(struct look *)request;
	const struct fsd_upkeep *u = l.u;
	struct fsd_catalog *place = u->list ? &l.uploaded : &l.local;
	struct fsd_findings *found = u->findings;
	int rv;

	closefrom(STDERR_FILENO + 1); /* the archive's lock, and the feed that holds the Raft log */
	l.dir_fd = open(u->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (l.dir_fd < 0)
		l.dir_fd = -errno;
	l.ledger = (struct fsd_ledger){.dir_fd = l.dir_fd,
				       .cluster = u->cluster,
				       .is_remote = u->is_uploaded};
	rv = audit(&l, place, found);
	if (!rv)
		count_rivals(u, place, &l.local, found);
	found->is_reset = found->has_counted && find_reset(&l, place, &l.local);
	if (found->has_counted && !found->is_reset && !found->has_unread &&
	    (u->delete || !u->is_uploaded))
		rv = fsd_expire_sparing(place, u->cluster,
					(struct fsd_retention){l.horizon, u->spared_last},
					remove_expired, &l);
	fsd_ledger_close(&l.ledger);
	if (rv && !u->has_failed)
		fsd_log('W', "cannot %s; trying again error=\"%s\"",
			found->has_counted ? "delete the expired files"
					   : "check the archive's files",
			l.why);
	return rv ? EXIT_FAILURE : EXIT_SUCCESS;
}

/* ---- the parent --------------------------------------------------------------------------------- */

static void take_verdict(struct fsd_upkeep *u, const struct fsd_findings *found)
{
	if (found->verdict == NO_VERDICT)
		return;
	if (found->verdict == DAMAGED && !u->is_damaged)
		fsd_log('W', FSD_DAMAGED_TEXT "; a new base backup follows");
	if (found->verdict == INTACT && u->is_damaged)
		fsd_log('I', "the last commits can be restored again");
	if (found->verdict != UNPROVEN)
		u->is_damaged = found->verdict == DAMAGED;
	u->failed_base_ms = found->verdict == DAMAGED ? u->looked_base_ms : 0;
	u->has_hole = found->has_hole;
}

static void take_result(struct fsd_upkeep *u, uint64_t now)
{
	const struct fsd_findings *found = u->findings;
	const uint64_t excess_ms = MAX(now - u->begun_ms, QUICK_MS) - QUICK_MS;
	const uint64_t pause_ms =
		MIN(excess_ms * PAUSE_FACTOR, u->list ? PAUSE_MAX_MS : LOCAL_PAUSE_MAX_MS);

	if (u->child.code >= 0)
		take_verdict(u, found);
	if (u->child.code >= 0 && found->has_counted) {
		if (found->rivals > u->rivals)
			fsd_log('W', FSD_OTHER_LINES_TEXT " own_line=%08" PRIx32, u->cluster);
		if (found->is_reset && !u->is_reset)
			fsd_log('W', FSD_RESET_TEXT " line=%08" PRIx32, u->cluster);
		u->rivals = found->rivals;
		u->is_reset = found->is_reset;
	}
	u->is_unchecked = u->was_blind && !found->has_audited;
	u->was_blind = !found->has_audited;
	u->has_failed = u->child.code;
	if (!u->has_failed)
		fsd_stall_note_success(&u->stall);
	if (u->due_ms)
		u->due_ms = now + u->every_ms + (u->child.signal ? 0 : pause_ms);
}

/* Forks the child that audits the archive. After a failure, the next period tries again. */
static void start_child(struct fsd_upkeep *u, uint64_t horizon, uint64_t written)
{
	void *shared = u->findings ? u->findings
				   : mmap(NULL, sizeof(*u->findings), PROT_READ | PROT_WRITE,
					  MAP_SHARED | MAP_ANONYMOUS, -1, 0);

	if (shared == MAP_FAILED)
		return;
	u->findings = shared;
	*u->findings = (struct fsd_findings){0};
	u->looked_base_ms = u->base_ms;
	u->child = (struct fsd_child){.prepare = look,
				      .arg = &(struct look){.u = u,
							    .written = written,
							    .horizon = horizon,
							    .why = "the listing failed"},
				      .output_fd = STDOUT_FILENO,
				      .errors_fd = STDERR_FILENO,
				      .timeout_ms = FSD_CHILD_NO_TIMEOUT,
				      .death_signal = SIGTERM};
	fsd_child_start(&u->child);
}

bool fsd_upkeep_needs_base(const struct fsd_upkeep *u, const struct fsd_archived *base)
{
	return u->is_damaged && u->failed_base_ms == base->at_ms;
}

/* Several archivers can share a store, and none knows which bases the others spare. So any base there may have the last copy of
 * an omitted file. */
static bool may_expire(const struct fsd_upkeep *u)
{
	return u->keep_ms && !(u->is_uploaded && u->omits_files);
}

void fsd_upkeep_turn(struct fsd_upkeep *u, const struct fsd_archived *base, uint64_t written,
		     bool may_list)
{
	uint64_t now, horizon;

	if (!u->aged_ms || u->cluster != base->cluster) {
		fsd_upkeep_stop(u);
		u->cluster = base->cluster;
		load_ages(u);
	}
	now = rlog_clock_ms();
	fsd_ages_advance(&u->ages, now - u->aged_ms);
	u->aged_ms = now;
	fsd_ages_add(&u->ages, base->last);
	if (u->base_ms != base->at_ms)
		u->due_ms = 0;
	u->base_ms = base->at_ms;
	horizon = may_expire(u) ? fsd_ages_horizon(&u->ages, u->keep_ms) : 0;
	if (now >= u->save_ms)
		save_ages(u);
	if (u->child.pid && fsd_child_poll(&u->child) != -EINPROGRESS)
		take_result(u, now);
	if (u->child.pid)
		fsd_stall_watch(&u->stall, u->child.pid, "the check of the archive's files");
	if (u->child.pid || now < u->due_ms || !may_list)
		return;
	u->begun_ms = now;
	u->due_ms = now + u->every_ms;
	start_child(u, horizon, written);
}

void fsd_upkeep_stop(struct fsd_upkeep *u)
{
	fsd_child_free(&u->child);
	if (u->aged_ms)
		save_ages(u);
}

#include "backup/upkeep.h"

#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/wait.h>
#include "backup/lines.h"
#include "backup/remote.h"
#include "client/client.h"
#include "node/log.h"
#include "node/values.h"

#define AGES "%08" PRIx32 "-ages"
#define SAVE_MS 60000
#define QUICK_MS 5000	/* a look that takes longer delays the next one, */
#define PAUSE_FACTOR 50 /* by this multiple of the excess, up to */
#define PAUSE_MAX_MS 3600000u

/* The child's exit code is the number of rivals, with these bits. */
enum { RIVALS_MAX = 31, HAS_COUNTED = 32, HAS_FAILED = 64, IS_RESET = 128 };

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

/* After a failure, the older ages only delay an expiry. */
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
	int dir_fd;
	char why[FSD_FAILURE_SIZE];
};

static int remove_expired(void *look, const char *name)
{
	struct look *l = look;

	if (l->u->delete)
		return fsd_remote_delete(l->u->delete, name, l->why);
	if (!unlinkat(l->dir_fd, name, 0) || errno == ENOENT)
		return 0;
	snprintf(l->why, sizeof(l->why), "%s", strerror(errno));
	return -EIO;
}

/* Returns the exit code. The cluster's own origin counts before its upload. */
static int count_rivals(const struct fsd_upkeep *u, struct fsd_catalog *place,
			const struct fsd_catalog *local)
{
	const struct fsd_stamp *origin = fsd_catalog_stamp(local, u->cluster, FSD_STAMP_ORIGIN);
	const struct fsd_line *own = NULL;
	struct fsd_lines lines;
	int code = 0;

	if (origin && place != local && fsd_catalog_add_stamp(place, origin))
		return 0;
	fsd_catalog_sort(place);
	if (!fsd_lines_find(place, fsd_time_now_ms(), &lines))
		own = fsd_lines_get(&lines, u->cluster);
	if (own)
		code = HAS_COUNTED | (int)MIN(fsd_line_rivals(&lines, own), RIVALS_MAX);
	free(lines.all);
	return code;
}

static uint64_t last_entry(const struct fsd_catalog *c, uint32_t cluster)
{
	for (size_t i = c->file_count; i--;)
		if (c->files[i].cluster == cluster)
			return c->files[i].last;
	return 0;
}

/* This node may only be behind that of another archiver. But no majority lacks a committed entry. */
static bool majority_lacks(const char *data, uint64_t index)
{
	json_auto_t *quorum = fsd_client_ask(data, json_pack("{s:s, s:o}", "command", "quorum",
							     "index", fsd_number_json(index)));
	const json_t *voters = json_object_get(quorum, "unhealthy");
	uint64_t count = 0;

	for (size_t i = 0; i < json_array_size(voters); i++)
		count += fsd_client_says(json_array_get(voters, i), "why",
					 "lacks committed entries");
	return count && count >= fsd_client_number(quorum, "needed");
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
	committed = fsd_client_number(status, "commit_index");
	if (committed < reset.mark.index || committed >= reset.next)
		return false;
	fsd_stamp_write(l->dir_fd, &reset); /* or the next look does */
	return true;
}

/* Only the listing of the place decides, so the base that stays is really there. */
static _Noreturn void look(const struct fsd_upkeep *u, uint64_t horizon)
{
	struct fsd_catalog local = {0}, uploaded = {0}, *place = u->list ? &uploaded : &local;
	struct look l = {.u = u, .why = "the listing failed"};
	int code = 0, rv;

	closefrom(STDERR_FILENO + 1); /* the archive's lock, and the feed that holds the Raft log */
	l.dir_fd = open(u->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	rv = fsd_catalog_add_directory(&local, l.dir_fd);
	fsd_catalog_sort(&local);
	if (!rv && u->list)
		rv = fsd_remote_list(u->list, &uploaded);
	if (!rv)
		code = count_rivals(u, place, &local);
	if (code && find_reset(&l, place, &local))
		code |= IS_RESET;
	else if (code && (u->delete || !u->is_uploaded))
		rv = fsd_expire(place, u->cluster, horizon, remove_expired, &l);
	if (rv && !u->has_failed)
		fsd_log('W', "cannot %s; trying again error=\"%s\"",
			u->keep_ms ? "delete the expired files" : "look for other lines of history",
			l.why);
	_exit(rv ? code | HAS_FAILED : code);
}

/* ---- the parent --------------------------------------------------------------------------------- */

static void take_result(struct fsd_upkeep *u, int status, uint64_t now)
{
	const unsigned code = WIFEXITED(status) ? WEXITSTATUS(status) : 0;
	const uint64_t excess_ms = MAX(now - u->begun_ms, QUICK_MS) - QUICK_MS;

	if (code & HAS_COUNTED) {
		if ((code & RIVALS_MAX) > u->rivals)
			fsd_log('W', FSD_RIVALS_TEXT " own_line=%08" PRIx32, u->cluster);
		if ((code & IS_RESET) && !u->is_reset)
			fsd_log('W', FSD_RESET_TEXT " line=%08" PRIx32, u->cluster);
		u->rivals = code & RIVALS_MAX;
		u->is_reset = code & IS_RESET;
	}
	u->has_failed = code & HAS_FAILED;
	u->child = 0;
	if (u->due_ms)
		u->due_ms = now + u->every_ms + MIN(excess_ms * PAUSE_FACTOR, PAUSE_MAX_MS);
}

void fsd_upkeep_turn(struct fsd_upkeep *u, const struct fsd_archived *base, bool may_list)
{
	uint64_t now, horizon;
	int status;

	if (!u->aged_ms || u->cluster != base->cluster) {
		fsd_upkeep_stop(u);
		u->cluster = base->cluster;
		load_ages(u);
	}
	now = rlog_clock_ms();
	fsd_ages_advance(&u->ages, now - u->aged_ms);
	u->aged_ms = now;
	if (fsd_ages_add(&u->ages, base->last))
		u->due_ms = 0;
	horizon = u->keep_ms ? fsd_ages_horizon(&u->ages, u->keep_ms) : 0;
	if (now >= u->save_ms)
		save_ages(u);
	if (u->child > 0 && waitpid(u->child, &status, WNOHANG) == u->child)
		take_result(u, status, now);
	if (u->child > 0 || now < u->due_ms || !may_list)
		return;
	u->begun_ms = now;
	u->due_ms = now + u->every_ms;
	u->child = fsd_remote_fork();
	if (!u->child)
		look(u, horizon);
}

void fsd_upkeep_stop(struct fsd_upkeep *u)
{
	if (u->child > 0 && !kill(u->child, SIGKILL))
		waitpid(u->child, NULL, 0);
	u->child = 0;
	if (u->aged_ms)
		save_ages(u);
}

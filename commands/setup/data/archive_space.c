/* See archive_space.h. The archiver writes one base a day, and keeps one that is older than --archive-keep. */
#include "setup/data/archive_space.h"

#include <fcntl.h>
#include <inttypes.h>
#include "backup/tree/destination.h"
#include "backup/tree/walk.h"
#include "base/parse.h"
#include "raftlog.h"
#include "scope.h"
#include "setup/data/places.h"

#define SAY(format, ...) fsd_setup_say("%-16s " format, __VA_ARGS__)

static int add_size(void *total, struct fsd_entry *e)
{
	*(uint64_t *)total += S_ISREG(e->st.st_mode) ? (uint64_t)e->st.st_size : 0;
	return 0;
}

static void ignore(void *ctx, const char *path, int error)
{
}

static uint64_t tree_mib(const char *path)
{
	AUTO_CLOSE const int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	uint64_t bytes = 0;

	if (fd >= 0)
		fsd_walk(&(struct fsd_walk){add_size, .fail = ignore, .ctx = &bytes}, fd);
	return (bytes + (1U << 20) - 1) >> 20;
}

/* The most base backups that exist at once: when a new one is written, and the oldest has yet to expire. 0: there is no limit. */
static uint64_t count_bases(const char *keep)
{
	uint64_t keep_ms = 0;
	const char *why;

	if (!keep || fsd_duration_parse(keep, FSD_DAY_MS, &keep_ms, &why) || !keep_ms)
		return 0;
	return keep_ms / FSD_DAY_MS + 2;
}

static void report_disk(const char *archive, uint64_t needed_mib)
{
	char missing[PATH_MAX];
	AUTO_CLOSE const int fd = fsd_nearest_directory_open(archive, missing);
	const uint64_t free_bytes = fd < 0 ? UINT64_MAX : rlog_free_bytes(fd);
	const uint64_t free_mib = free_bytes >> 20;

	if (free_bytes == UINT64_MAX)
		return;
	SAY("the disk of %s has %" PRIu64 " MiB free", "", archive, free_mib);
	if (needed_mib > free_mib && needed_mib > free_mib + tree_mib(archive))
		SAY("that may be too little: lower --archive-keep, or put --archive on a larger disk",
		    "");
}

void fsd_archive_space_report(const struct fsd_job *job)
{
	const char *const *of = job->plan.of;
	const uint64_t bases = count_bases(of[FSD_PLAN_ARCHIVE_KEEP]);
	const char *where = of[FSD_PLAN_ARCHIVE_COMMAND] ? " in the store" : "";
	uint64_t base_mib = 0;

	if (!of[FSD_PLAN_ARCHIVE] || fsd_job_is_tiebreaker(job))
		return;
	/* A machine that has yet to join does not know the cluster's files. */
	if (job->stage == FSD_STAGE_MOVED)
		base_mib = tree_mib(job->mountpoint);
	else if (!of[FSD_PLAN_JOIN])
		FSD_EACH_STRING(path, fsd_places_replicated(job))
			base_mib += tree_mib(
				fsd_places_aside(job, path) ? fsd_places_aside(job, path) : path);
	if (bases)
		SAY("up to %" PRIu64 " full copies%s, and all commits between them",
		    "archive needs", bases, where);
	else
		SAY("one more full copy%s every day, and all commits: --archive-keep limits that",
		    "archive needs", where);
	if (base_mib)
		SAY("at today's size, that is %" PRIu64
		    " MiB%s before compression, plus the commits",
		    "", base_mib * (bases ? bases : 1), bases ? "" : " a day");
	report_disk(of[FSD_PLAN_ARCHIVE], bases && !*where ? base_mib * bases : base_mib);
}

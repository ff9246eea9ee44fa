/* The predicates about archives. Each node judges its own, because the same path is another disk on another machine. */
#include <stdio.h>
#include "base/archive.h"
#include "base/escape.h"
#include "base/instance.h"
#include "base/values.h"
#include "conditions/predicates.h"
#include "scope.h"

/* Adds an entry about a stopped archiver. The remedy needs the directory, which only root's status has. */
static void add_stopped(struct fsd_inquiry *q, const json_t *archive, const char *what)
{
	json_t *entry = fsd_found(q, NULL, "the archiver of %s %s",
				  fsd_text_at(archive, "directory"), what);
	AUTO_FREE char *directory = fsd_bytes_of(fsd_at(archive, "directory"));
	char remedy[2 * FSD_SHELL_WORD_SIZE + 128];

	if (!directory || directory[0] != '/')
		return;
	snprintf(remedy, sizeof(remedy),
		 "start the archiver, or end this warning with: dqlitefs archive %s %s --forget",
		 FSD_DIRECTORY_WORD(q->mountpoint), FSD_SHELL_WORD(directory));
	json_object_set_new(entry, "remedy", fsd_bytes_json(remedy));
}

void fsd_find_archive_damaged(struct fsd_inquiry *q)
{
	FSD_EACH(archive, fsd_at(q->status, "archives"))
		if (fsd_flag_at(archive, "running") && fsd_flag_at(archive, "damaged"))
			fsd_found(q, NULL, "the archive %s is damaged: %s",
				  fsd_text_at(archive, "directory"),
				  fsd_text_at(archive, "problem"));
}

void fsd_find_archive_lost_history(struct fsd_inquiry *q)
{
	FSD_EACH(archive, fsd_at(q->status, "archives"))
		if (fsd_flag_at(archive, "running") && fsd_flag_at(archive, "lost_history") &&
		    !fsd_flag_at(archive, "damaged"))
			fsd_found(q, NULL,
				  "the archive %s has lost files, so some earlier moments cannot "
				  "be restored",
				  fsd_text_at(archive, "directory"));
}

void fsd_find_archiver_stopped(struct fsd_inquiry *q)
{
	FSD_EACH(archive, fsd_at(q->status, "archives"))
		if (!fsd_flag_at(archive, "running"))
			add_stopped(q, archive, "has stopped");
}

bool fsd_archive_is_only_shared(const json_t *archive)
{
	return fsd_says_at(archive, "problem_kind", "other-lines");
}

void fsd_find_archiver_failing(struct fsd_inquiry *q)
{
	FSD_EACH(archive, fsd_at(q->status, "archives"))
		if (fsd_flag_at(archive, "running") && fsd_text_at(archive, "problem")[0] &&
		    !fsd_flag_at(archive, "damaged") && !fsd_archive_is_only_shared(archive))
			fsd_found(q, NULL, "the archiver of %s is failing: %s",
				  fsd_text_at(archive, "directory"),
				  fsd_text_at(archive, "problem"));
}

void fsd_find_archive_behind(struct fsd_inquiry *q)
{
	FSD_EACH(archive, fsd_at(q->status, "archives")) {
		const uint64_t lag_s = fsd_number_at(archive, "lag_seconds");

		if (fsd_flag_at(archive, "running") &&
		    lag_s > fsd_number_at(archive, "interval_seconds") + FSD_ARCHIVE_BEHIND_SECONDS)
			fsd_found(q, NULL, "the archive %s lacks the last %" PRIu64 " s",
				  fsd_text_at(archive, "directory"), lag_s);
	}
}

void fsd_find_archive_disk_low(struct fsd_inquiry *q)
{
	FSD_EACH(archive, fsd_at(q->status, "archives"))
		if (fsd_flag_at(archive, "running") && fsd_flag_at(archive, "disk_low"))
			fsd_found(q, NULL, "the disk of the archive %s is nearly full",
				  fsd_text_at(archive, "directory"));
}

void fsd_find_archive_shared(struct fsd_inquiry *q)
{
	FSD_EACH(archive, fsd_at(q->status, "archives"))
		if (fsd_flag_at(archive, "running") && fsd_number_at(archive, "other_lines"))
			fsd_found(
				q, NULL,
				"the archive %s also holds another cluster's history, so a restore needs --line",
				fsd_text_at(archive, "directory"));
}

void fsd_find_archive_unattended(struct fsd_inquiry *q)
{
	FSD_EACH(archiver, fsd_at(q->status, "archivers"))
		if (fsd_says_at(archiver, "state", "stopped"))
			add_stopped(q, archiver, "runs on no connected node");
}

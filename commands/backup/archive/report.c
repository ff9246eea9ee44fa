#include "backup/archive/report.h"

#include <inttypes.h>
#include <sys/statvfs.h>
#include "backup/archive/upkeep.h"
#include "base/space.h"
#include "client/client.h"

#define REPORT_MS 1000

/* Advances `r->safe`, the point up to which everything is uploaded. Under steady writes the uploads never catch up with
 * `written`, so they are measured against an earlier value of it. */
static void advance(struct fsd_archive_report *r, uint64_t oldest_unsent)
{
	if (oldest_unsent > r->uploading.index) {
		r->safe = r->uploading;
		r->uploading = r->written;
	}
	if (oldest_unsent > r->written.index)
		r->safe = r->written;
}

static bool is_disk_low(const char *dir)
{
	struct statvfs disk;

	return !statvfs(dir, &disk) && fsd_space_is_low((uint64_t)disk.f_bavail * disk.f_frsize,
							(uint64_t)disk.f_blocks * disk.f_frsize);
}

void fsd_archive_report_send(struct fsd_archive_report *r, const struct fsd_uploader *uploader,
			     bool is_last)
{
	const char *problem = r->problem ? r->problem : fsd_uploader_problem(uploader);
	const char *kind = NULL;
	uint64_t oldest_unsent;
	json_t *json;
	size_t unsent;

	if (!is_last && rlog_clock_ms() < r->due_ms)
		return;
	if (problem) {
		kind = "failure";
	} else if (r->is_damaged) {
		kind = "damaged";
		problem = FSD_DAMAGED_TEXT;
	} else if (r->rivals) {
		kind = "other-lines";
		problem = FSD_OTHER_LINES_TEXT;
	} else if (r->is_unchecked) {
		kind = "unchecked";
		problem = FSD_UNCHECKED_TEXT;
	}
	unsent = fsd_uploader_backlog(uploader, &oldest_unsent);
	if (!r->is_damaged)
		advance(r, oldest_unsent);
	json = json_pack("{s:s, s:o, s:b, s:o*, s:s*}", "command", "archive", "directory",
			 fsd_bytes_json(r->dir), "running", (int)!is_last, "problem",
			 problem ? fsd_bytes_json(problem) : NULL, "problem_kind", kind);
	json_object_set_new(json, "until", json_integer(r->safe.until_ms / 1000));
	json_object_set_new(json, "lag_ms", fsd_number_json(rlog_clock_ms() - r->safe.seen_ms));
	json_object_set_new(json, "index", fsd_number_json(r->safe.index));
	json_object_set_new(json, "base_at", json_integer(r->base_at_ms / 1000));
	json_object_set_new(json, "interval_seconds",
			    fsd_number_json((r->interval_ms + 999) / 1000));
	json_object_set_new(json, "unsent_files", fsd_number_json(unsent));
	json_object_set_new(json, "line", json_sprintf("%08" PRIx32, r->line));
	json_object_set_new(json, "other_lines", fsd_number_json(r->rivals));
	json_object_set_new(json, "disk_low", json_boolean(is_disk_low(r->dir)));
	json_object_set_new(json, "damaged", json_boolean(r->is_damaged));
	json_object_set_new(json, "lost_history", json_boolean(r->has_lost_history));
	json_decref(fsd_client_ask(r->data, json));
	r->due_ms = rlog_clock_ms() + REPORT_MS;
}

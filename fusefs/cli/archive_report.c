#include "cli/archive_report.h"

#include <errno.h>
#include <stdio.h>
#include "cli/client.h"

#define REPORT_MS 1000
#define BEHIND_SECONDS 60 /* beyond the interval */

/* Under steady writes the uploads never catch up with `written`, so they are measured against an earlier value of it. */
static void advance(struct fsd_archive_report *r, uint64_t oldest_unsent)
{
	if (oldest_unsent > r->uploading.index) {
		r->safe = r->uploading;
		r->uploading = r->written;
	}
	if (oldest_unsent > r->written.index)
		r->safe = r->written;
}

void fsd_archive_report_send(struct fsd_archive_report *r, const struct fsd_courier *courier,
			     bool is_last)
{
	const char *problem = r->problem ? r->problem : fsd_courier_problem(courier);
	uint64_t oldest_unsent;
	size_t unsent;

	if (!is_last && rlog_clock_ms() < r->due_ms)
		return;
	unsent = fsd_courier_backlog(courier, &oldest_unsent);
	advance(r, oldest_unsent);
	json_decref(fsd_client_ask(r->data,
				   json_pack("{s:s, s:o, s:b, s:I, s:o, s:I, s:o, s:o, s:o*}",
					     "command", "archive", "directory",
					     fsd_bytes_json(r->dir), "running", (int)!is_last,
					     "until", (json_int_t)(r->safe.until_ms / 1000),
					     "index", fsd_number_json(r->safe.index), "base_at",
					     (json_int_t)(r->base_at_ms / 1000), "interval_seconds",
					     fsd_number_json((r->interval_ms + 999) / 1000),
					     "unsent_files", fsd_number_json(unsent), "problem",
					     problem ? fsd_bytes_json(problem) : NULL)));
	r->due_ms = rlog_clock_ms() + REPORT_MS;
}

int fsd_archive_report_forget(const char *data, const char *dir)
{
	json_t *answer =
		fsd_client_call(data, json_pack("{s:s, s:o, s:b}", "command", "archive",
						"directory", fsd_bytes_json(dir), "forget", 1));
	const int rv = answer ? 0 : -EIO;

	json_decref(answer);
	return rv;
}

static uint64_t number_of(const json_t *object, const char *key)
{
	return fsd_number_of(json_object_get(object, key));
}

static void print_archive(json_t *archive)
{
	const uint64_t lag = number_of(archive, "lag_seconds");
	const uint64_t unsent = number_of(archive, "unsent_files");
	char text[FSD_SHOWN_SIZE];

	printf("archive  %s: ", fsd_client_text(archive, "directory", text));
	if (!json_is_true(json_object_get(archive, "running")))
		printf("STOPPED, ");
	else if (lag > number_of(archive, "interval_seconds") + BEHIND_SECONDS)
		printf("BEHIND, ");
	if (number_of(archive, "until"))
		printf("complete until %" PRIu64 " s ago, log index %" PRIu64, lag,
		       number_of(archive, "index"));
	else
		printf("nothing can be restored yet");
	if (unsent)
		printf("; %" PRIu64 " file%s to upload", unsent, unsent == 1 ? "" : "s");
	putchar('\n');
	if (json_is_string(json_object_get(archive, "problem")))
		printf("         %s\n", fsd_client_text(archive, "problem", text));
}

void fsd_archive_reports_print(json_t *archives)
{
	for (size_t i = 0; i < json_array_size(archives); i++)
		print_archive(json_array_get(archives, i));
}

/* See summary.h. */
#include "backup/restore/summary.h"

#include <inttypes.h>
#include <stdio.h>
#include "backup/archive/archive.h"
#include "backup/extraneous.h"
#include "client/cli.h"

int fsd_restore_print_extraneous(struct fsd_restore *r)
{
	if (r->is_exact)
		fsd_extraneous_print_removed(&r->extraneous);
	else
		fsd_extraneous_print_remaining(&r->extraneous);
	return fflush(stdout) ? FSD_EXIT_FAILED : 0;
}

int fsd_restore_print_summary(const char *done, size_t databases, size_t files, const char *taken)
{
	printf("%s %zu database%s and %zu other file%s, as of %s\n", done, databases,
	       databases == 1 ? "" : "s", files, files == 1 ? "" : "s", taken);
	return fflush(stdout) ? FSD_EXIT_FAILED : 0;
}

int fsd_restore_print_skipped(const char *why)
{
	printf("restored nothing: %s\n", why);
	return fflush(stdout) ? FSD_EXIT_FAILED : 0;
}

const char *fsd_restore_moment_text(const struct fsd_restored *restored, char out[FSD_SHOWN_SIZE])
{
	char when[FSD_TIME_SIZE];

	snprintf(out, FSD_SHOWN_SIZE, "%s, log index %" PRIu64,
		 fsd_time_text(restored->from_ms, when), restored->index);
	return out;
}

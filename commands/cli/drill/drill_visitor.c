/* Requests the URL by its name in a child, while the drill does other things. See drill.h. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>
#include "cli/drill/drill.h"

#define CACHE_S 30 /* a cache may first wait for the application, and from then on answer at once */

/* Prints the time of its start, and then that of each answer, by rlog_clock_ms(). */
static int keep_asking(void *url)
{
	while (dprintf(STDOUT_FILENO, "%" PRIu64 "\n", rlog_clock_ms()) > 0)
		for (bool has_answered = false; !has_answered;) {
			json_auto_t *cause = NULL;

			usleep(FSD_DRILL_LOOK_MS * 1000);
			cause = fsd_site_request(url, NULL);
			has_answered = !cause;
		}
	return 1;
}

static int ask_patiently(void *url)
{
	return fsd_site_request_within(url, NULL, CACHE_S) != NULL;
}

/* Makes `d->visitor` a child that calls `work` for the URL. */
static bool send_visitor(struct fsd_drill *d, int (*work)(void *url))
{
	fsd_child_free(&d->visitor);
	d->visitor = (struct fsd_child){.prepare = work,
					.arg = &d->url,
					.timeout_ms = FSD_CHILD_NO_TIMEOUT,
					.death_signal = SIGKILL,
					.has_own_session = true};
	return !fsd_child_start(&d->visitor);
}

void fsd_drill_start_visitor(struct fsd_drill *d)
{
	if (d->name >= FSD_NAME_FOLLOWS)
		send_visitor(d, keep_asking);
}

bool fsd_drill_start_patient_visitor(struct fsd_drill *d)
{
	return send_visitor(d, ask_patiently);
}

json_t *fsd_drill_longest_silence(struct fsd_drill *d)
{
	const uint64_t now_ms = rlog_clock_ms();
	uint64_t last_ms = 0, longest_ms = 0, ms;

	if (!d->visitor.pid)
		return NULL;
	kill(d->visitor.pid, SIGKILL);
	fsd_child_wait(&d->visitor);
	for (char *at = (char *)d->visitor.output; (ms = strtoull(at, &at, 10)); last_ms = ms)
		longest_ms = last_ms ? MAX(longest_ms, ms - last_ms) : 0;
	return last_ms ? fsd_number_json(MAX(longest_ms, now_ms - MIN(last_ms, now_ms))) : NULL;
}

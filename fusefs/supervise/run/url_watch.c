/* See url_watch.h. */
#include "supervise/run/url_watch.h"

#include <sys/prctl.h>
#include <unistd.h>
#include "client/client.h"
#include "client/site.h"
#include "node/addr.h"
#include "node/json.h"
#include "node/values.h"
#include "raftlog.h"

#define PERIOD_MS 30000
#define RETRY_MS 10000 /* while the URL fails, although it has answered before */
#define PATIENCE_MS 5000

/* Requests the URL at `host`, or with NULL by its name. Returns the daemon's answer to the report, or NULL. */
static json_t *request(struct fsd_query *query, const struct fsd_url *url, const char *host)
{
	json_auto_t *address = json_sprintf("%s:%u", url->host, url->port);
	char why[FSD_LOOPBACK_WHY_SIZE];
	const uint64_t began_ms = rlog_clock_ms();
	const bool is_local = fsd_addr_is_loopback_here(json_string_value(address), why);
	/* What answers on loopback is this standby's own web server, which no client meets. */
	json_t *cause = is_local && !host ? fsd_bytes_json(why) : fsd_site_request(url, host);
	const uint64_t took_ms = rlog_clock_ms() - began_ms;

	return fsd_query_ask(query, json_pack("{s:s, s:o, s:o, s:b, s:o?, s:o, s:b}", "command",
					      "url", "url", fsd_bytes_json(url->shown), "host",
					      fsd_bytes_json(url->host), "by_name", !host, "cause",
					      cause, "took_ms", fsd_number_json(took_ms),
					      "is_local", (int)is_local));
}

/* The child. Returns its exit code, which is 1 if the next request should come soon. */
static int ask_and_report(const char *mountpoint, const struct fsd_url *url)
{
	json_auto_t *by_name = NULL;
	struct fsd_query query;
	bool is_failing;

	prctl(PR_SET_NAME, "fsd-url");
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	fsd_query_prepare(&query, mountpoint, PATIENCE_MS);
	if (!fsd_query_is_mounted(&query))
		return 1;
	by_name = request(&query, url, NULL);
	is_failing = fsd_flag_at(by_name, "is_failing");
	if (fsd_string_at(by_name, "try")) {
		json_auto_t *by_address = request(&query, url, fsd_text_at(by_name, "try"));

		is_failing = fsd_flag_at(by_address, "is_failing");
	}
	return is_failing;
}

void fsd_url_watch_advance(struct fsd_url_watch *w, struct fsd_run_child *child,
			   const char *mountpoint, bool stands_by)
{
	struct fsd_url url = {0};

	if (!stands_by)
		w->began_ms = 0;
	if (!stands_by || child->pid ||
	    (w->began_ms && rlog_clock_ms() < w->began_ms + (child->code ? RETRY_MS : PERIOD_MS)))
		return;
	w->began_ms = rlog_clock_ms();
	*child = (struct fsd_run_child){0};
	if (fsd_url_of_setup(mountpoint, &url) && url.port && !fsd_run_fork(child))
		_exit(ask_and_report(mountpoint, &url));
}

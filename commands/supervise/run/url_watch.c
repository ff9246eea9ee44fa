/* See url_watch.h. */
#include "supervise/run/url_watch.h"

#include <netdb.h>
#include <sys/prctl.h>
#include <unistd.h>
#include <xxhash.h>
#include "base/addr.h"
#include "base/json.h"
#include "base/values.h"
#include "client/client.h"
#include "client/site.h"
#include "raftlog.h"

#define PERIOD_MS 30000
#define RETRY_MS 10000	/* while the URL fails, although it has answered before */
#define KNOWN_MS 600000 /* on a leader that the name has answered; `setup` may change the URL */
#define PATIENCE_MS 5000

/* When the next request is due. It is the child's exit code. */
enum next { IN_PERIOD, SOON, RARELY };

/* A hash of the addresses that the name of HOST:PORT has on this machine, in any order. */
static json_t *resolved_hash(const char *address)
{
	char host[FSD_ADDRESS_SIZE], port[FSD_ADDRESS_SIZE];
	struct addrinfo *all;
	uint64_t hash = 0;

	if (fsd_addr_split(address, host, port) ||
	    getaddrinfo(host, port, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &all))
		return NULL;
	for (const struct addrinfo *ai = all; ai; ai = ai->ai_next)
		hash += XXH3_64bits(ai->ai_addr, ai->ai_addrlen);
	freeaddrinfo(all);
	return fsd_hex_json(16, hash);
}

/* Requests the URL at `host`, or with NULL by its name. Returns the daemon's answer to the report, or NULL. */
static json_t *request(struct fsd_query *query, const struct fsd_url *url, const char *host,
		       bool leads)
{
	json_auto_t *address = json_sprintf("%s:%u", url->host, url->port);
	const uint64_t began_ms = rlog_clock_ms();
	json_auto_t *local = fsd_url_why_local(url);
	json_t *cause = local && !host ? json_incref(local) : fsd_site_request(url, host);
	const uint64_t took_ms = rlog_clock_ms() - began_ms;

	return fsd_query_ask(query,
			     json_pack("{s:s, s:o, s:o, s:b, s:o?, s:o, s:b, s:b, s:o?}", "command",
				       "url", "url", fsd_bytes_json(url->shown), "host",
				       fsd_bytes_json(url->host), "by_name", !host, "cause", cause,
				       "took_ms", fsd_number_json(took_ms), "is_local",
				       local != NULL, "leads", (int)leads, "resolved",
				       cause || host ? NULL
						     : resolved_hash(json_string_value(address))));
}

/* The child. */
static enum next ask_and_report(const char *mountpoint, const struct fsd_url *url, bool leads)
{
	json_auto_t *by_name = NULL;
	struct fsd_query query;
	bool is_failing;

	prctl(PR_SET_NAME, "fsd-url");
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	fsd_query_prepare(&query, mountpoint, PATIENCE_MS);
	if (!fsd_query_is_mounted(&query))
		return SOON;
	by_name = request(&query, url, NULL, leads);
	is_failing = fsd_flag_at(by_name, "is_failing");
	if (fsd_string_at(by_name, "try")) {
		json_auto_t *by_address = request(&query, url, fsd_text_at(by_name, "try"), leads);

		is_failing = fsd_flag_at(by_address, "is_failing");
	}
	return fsd_flag_at(by_name, "is_known") ? RARELY : is_failing ? SOON : IN_PERIOD;
}

static uint64_t pause_ms(int code)
{
	return code == IN_PERIOD ? PERIOD_MS : code == RARELY ? KNOWN_MS : RETRY_MS;
}

void fsd_url_watch_advance(struct fsd_url_watch *w, struct fsd_run_child *child,
			   const char *mountpoint, enum fsd_url_role role)
{
	struct fsd_url url = {0};

	if (role != w->role)
		*w = (struct fsd_url_watch){.role = role};
	if (role == FSD_URL_IDLE || child->pid ||
	    (w->began_ms && rlog_clock_ms() < w->began_ms + pause_ms(child->code)))
		return;
	w->began_ms = rlog_clock_ms();
	*child = (struct fsd_run_child){0};
	if (fsd_url_of_setup(mountpoint, &url) && url.port && !fsd_run_fork(child))
		_exit(ask_and_report(mountpoint, &url, role == FSD_URL_LEADS));
}

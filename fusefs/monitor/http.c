/* Read-only, for whoever reaches the address. So an answer has only what every user of the machine may see (redact.c).
 *
 *   /          a page for people (page.html), which asks for what follows
 *   /metrics   numbers for Prometheus
 *   /livez     200 unless a request is stuck, which only a restart ends
 *   /readyz    200 when programs can read and write here, and the node is not about to stop, else 503. In the mode single, a
 *              follower need not write. Neither need any node for /readyz/reads.
 *   /leader    200 when they can be opened and this node leads, else 503 with the leader's address between nodes
 *   /status    what `dqlitefs status --json` prints for such a user
 *   /quorum    which voters are healthy, as for `status --check=cluster`; ?after=N: they must have stored entry N
 *   /events    what has happened: events.h; ?after=N: since then
 *   /history   how much was committed: history.c; the same
 *
 * The server runs from before the node looks for its peers. Each connection has a thread, so a probe never waits behind a
 * request that lists the databases. Such requests take turns. The probes take no readings (readings.h), which may wait.
 */
#include <errno.h>
#include <microhttpd.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "base/addr.h"
#include "base/contact.h"
#include "base/dl.h"
#include "monitor/balancers.h"
#include "monitor/internal.h"
#include "scope.h"

#define SONAME "libmicrohttpd.so.12"
#define FUNCTIONS(X)                       \
	X(MHD_add_response_header)         \
	X(MHD_create_response_from_buffer) \
	X(MHD_destroy_response)            \
	X(MHD_get_connection_info)         \
	X(MHD_lookup_connection_value)     \
	X(MHD_queue_response)              \
	X(MHD_start_daemon)                \
	X(MHD_stop_daemon)

FSD_DL_NOTE(SONAME, "The status page, metrics and health checks");

static struct {
	FUNCTIONS(FSD_DL_POINTER)
} mhd;

#define CLIENTS_MAX 256u
#define CLIENTS_MAX_EACH 32u /* from one address: who holds them all keeps nobody else out */
#define CLIENT_SECONDS 10u
#define CLIENT_BYTES 16384u /* of a request */
#define LISTING_PATIENCE_MS 10000
#define LISTING_LOOK_US 2000

struct fsd_http {
	const struct fsd_monitor *monitor;
	struct MHD_Daemon *daemon;
	pthread_mutex_t listing; /* held while an answer with all databases is made */
};

struct answer {
	unsigned code;
	const char *type;
	char *text; /* malloc'd; NULL: out of memory */
};

static struct answer plain(unsigned code, const char *text)
{
	return (struct answer){code, "text/plain; charset=utf-8", strdup(text)};
}

static bool is_ready(const struct fsd_monitor *m, const struct rlog_status *status)
{
	struct fsd_trouble trouble;
	struct wrep_health health;

	if (fsd_monitor_trouble(m, &trouble) || m->fs->removed || m->fs->awaits_mode)
		return false;
	wrep_health(m->fs->wrep, &health);
	return health.state == WREP_SERVING && fsd_contact_has_leader(status);
}

/* The answer's text if programs cannot write here; or NULL. */
static const char *why_unwritable(const struct fsd *fs)
{
	struct wrep_health health;

	wrep_health(fs->wrep, &health);
	if (health.disk_full)
		return "read-only: the disk is full\n";
	if (fs->follow_writer && (fs->read_only || !wrep_may_write(fs->wrep)))
		return "read-only: programs cannot write on this node\n";
	return NULL;
}

static struct answer answer_ready(const struct fsd_monitor *m, bool needs_writes)
{
	const char *why = m->why_leaving(m->fs);
	struct wrep_reads_status reads;
	struct rlog_status status;
	char line[128];

	rlog_status(wrep_log(m->fs->wrep), &status);
	if (why || !is_ready(m, &status))
		return plain(MHD_HTTP_SERVICE_UNAVAILABLE, why ? why : "not ready\n");
	if (m->is_revoked_in_use(m->fs))
		return plain(MHD_HTTP_SERVICE_UNAVAILABLE,
			     "revoked: a process uses revoked file handles or a previous mount\n");
	wrep_reads_status(m->fs->wrep, &reads);
	if (reads.staleness != WREP_NOT_STALE && reads.staleness != WREP_STALE_BY_OPTION) {
		snprintf(line, sizeof(line), "stale: %s\n", fsd_freshness_reason(reads.staleness));
		return plain(MHD_HTTP_SERVICE_UNAVAILABLE, line);
	}
	why = needs_writes && !m->identity->is_tiebreaker ? why_unwritable(m->fs) : NULL;
	return why ? plain(MHD_HTTP_SERVICE_UNAVAILABLE, why) : plain(MHD_HTTP_OK, "ready\n");
}

static struct answer answer_live(struct fsd_http *http)
{
	struct fsd_trouble trouble = {0};

	if (http->monitor->serves)
		fsd_monitor_trouble(http->monitor, &trouble);
	return trouble.stuck_seconds ? plain(MHD_HTTP_SERVICE_UNAVAILABLE, "a request is stuck\n")
				     : plain(MHD_HTTP_OK, "alive\n");
}

static struct answer answer_leader(const struct fsd_monitor *m)
{
	struct rlog_status status;
	char line[RLOG_ADDRESS_MAX + 2];

	rlog_status(wrep_log(m->fs->wrep), &status);
	if (status.view.role == RLOG_LEADER && status.view.ready && is_ready(m, &status) &&
	    !m->identity->is_tiebreaker)
		return plain(MHD_HTTP_OK, "leader\n");
	snprintf(line, sizeof(line), "%s\n", status.leader_address);
	return plain(MHD_HTTP_SERVICE_UNAVAILABLE, line);
}

static struct answer json(char *text)
{
	return (struct answer){MHD_HTTP_OK, "application/json", text};
}

/* An answer with `value` as its JSON body. Consumes `value`. */
static struct answer dumped(json_t *value)
{
	char *text = json_dumps(value, JSON_COMPACT);

	json_decref(value);
	return json(text);
}

static struct answer metrics(char *text)
{
	return (struct answer){MHD_HTTP_OK, "text/plain; version=0.0.4; charset=utf-8", text};
}

static struct answer answer_status(const struct fsd_monitor *m)
{
	json_t *status = fsd_status_answer(m, NULL);
	const struct fsd_user anybody = fsd_anybody(m);

	fsd_redact_status(m->fs, &anybody, NULL, status);
	return dumped(status);
}

static struct answer answer_events(const struct fsd_monitor *m, uint64_t after)
{
	json_t *events = fsd_events_json(m->events, after);
	const struct fsd_user anybody = fsd_anybody(m);

	fsd_redact_events(m->fs, &anybody, events);
	return dumped(events);
}

static struct answer listing(const struct fsd_monitor *m, bool as_metrics)
{
	return as_metrics ? metrics(fsd_metrics(m)) : answer_status(m);
}

static struct answer answer_listing(struct fsd_http *http, bool as_metrics)
{
	const uint64_t until_ms = rlog_clock_ms() + LISTING_PATIENCE_MS;
	struct fsd_trouble trouble;
	struct answer a;

	/* pthread_mutex_timedlock() goes by the time of day, and ThreadSanitizer does not know pthread_mutex_clocklock(). */
	while (pthread_mutex_trylock(&http->listing)) {
		/* The earlier request may wait for a file's mode until the disk is back. */
		if (fsd_monitor_trouble(http->monitor, &trouble) && trouble.disk_hung_seconds)
			return listing(http->monitor, as_metrics);
		if (rlog_clock_ms() >= until_ms)
			return plain(MHD_HTTP_SERVICE_UNAVAILABLE,
				     "busy: an earlier request has not finished\n");
		usleep(LISTING_LOOK_US);
	}
	a = listing(http->monitor, as_metrics);
	pthread_mutex_unlock(&http->listing);
	return a;
}

/* Answers /quorum. That asks the other members, so such requests take turns. */
static struct answer answer_quorum(const struct fsd_monitor *m, uint64_t index)
{
	static pthread_mutex_t asking = PTHREAD_MUTEX_INITIALIZER;
	json_t *quorum;

	pthread_mutex_lock(&asking);
	quorum = m->quorum(m->fs, index);
	pthread_mutex_unlock(&asking);
	return dumped(quorum);
}

static struct answer starting(void)
{
	return (struct answer){MHD_HTTP_SERVICE_UNAVAILABLE, "application/json",
			       strdup("{\"state\":\"starting\"}")};
}

static struct answer answer_to(struct fsd_http *http, struct MHD_Connection *connection,
			       const char *url)
{
	const char *after =
		mhd.MHD_lookup_connection_value(connection, MHD_GET_ARGUMENT_KIND, "after");
	const uint64_t number = after ? strtoull(after, NULL, 10) : 0;
	const bool serves = http->monitor->serves;
	const struct fsd_monitor *m = http->monitor;

	if (!strcmp(url, "/"))
		return (struct answer){MHD_HTTP_OK, "text/html; charset=utf-8", strdup(fsd_page)};
	if (!strcmp(url, "/livez"))
		return answer_live(http);
	if (!strcmp(url, "/readyz") || !strcmp(url, "/readyz/reads")) {
		const union MHD_ConnectionInfo *info =
			mhd.MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CLIENT_ADDRESS);
		const struct answer a = serves ? answer_ready(m, !strcmp(url, "/readyz"))
					       : plain(MHD_HTTP_SERVICE_UNAVAILABLE, "not ready\n");

		fsd_balancers_note(info->client_addr, a.code == MHD_HTTP_OK);
		return a;
	}
	if (!strcmp(url, "/leader"))
		return serves ? answer_leader(m) : plain(MHD_HTTP_SERVICE_UNAVAILABLE, "\n");
	if (!strcmp(url, "/metrics"))
		return serves ? answer_listing(http, true) : metrics(fsd_metrics(NULL));
	if (!strcmp(url, "/status"))
		return serves ? answer_listing(http, false) : starting();
	if (!strcmp(url, "/quorum"))
		return serves ? answer_quorum(m, number) : starting();
	if (!strcmp(url, "/events"))
		return serves ? answer_events(m, number) : starting();
	if (!strcmp(url, "/history"))
		return serves ? json(fsd_history_json(m->history, number)) : starting();
	return plain(MHD_HTTP_NOT_FOUND, "not found: try /, /livez, /readyz, /leader, /metrics, "
					 "/status, /quorum, /events or /history\n");
}

/* Answers one HTTP request: libmicrohttpd's MHD_AccessHandlerCallback. Only GET and HEAD are allowed. */
static enum MHD_Result fsd_http_handle(void *cls, struct MHD_Connection *connection,
				       const char *url, const char *method, const char *version,
				       const char *data, size_t *data_size, void **state)
{
	struct MHD_Response *response;
	enum MHD_Result result;
	struct answer a;

	(void)version, (void)data, (void)data_size, (void)state;
	if (strcmp(method, MHD_HTTP_METHOD_GET) != 0 && strcmp(method, MHD_HTTP_METHOD_HEAD) != 0)
		a = plain(MHD_HTTP_METHOD_NOT_ALLOWED, "only GET and HEAD\n");
	else
		a = answer_to(cls, connection, url);
	if (!a.text)
		return MHD_NO;
	response =
		mhd.MHD_create_response_from_buffer(strlen(a.text), a.text, MHD_RESPMEM_MUST_FREE);
	if (!response) {
		free(a.text);
		return MHD_NO;
	}
	mhd.MHD_add_response_header(response, MHD_HTTP_HEADER_CONTENT_TYPE, a.type);
	mhd.MHD_add_response_header(response, "X-Content-Type-Options", "nosniff");
	mhd.MHD_add_response_header(response, "Content-Security-Policy", fsd_page_policy);
	result = mhd.MHD_queue_response(connection, a.code, response);
	mhd.MHD_destroy_response(response);
	return result;
}

int fsd_http_start(struct fsd_monitor *m, const char *address, int *listen_fd,
		   char errmsg[FSD_ERRMSG_SIZE])
{
	/* Without MHD_USE_ITC, closed connections count against the limits until the next one has been refused. */
	const unsigned flags = MHD_USE_THREAD_PER_CONNECTION | MHD_USE_INTERNAL_POLLING_THREAD |
			       MHD_USE_POLL | MHD_USE_ITC;
	char actual[FSD_ADDRESS_SIZE];
	struct fsd_http *http;
	int error;

	error = fsd_dl_load(SONAME, (const char *[]){FUNCTIONS(FSD_DL_NAME) NULL}, &mhd, errmsg);
	if (error)
		return error;
	if (*listen_fd < 0)
		*listen_fd = fsd_addr_listen("http", address, false, actual, errmsg);
	if (*listen_fd < 0)
		return *listen_fd;
	http = calloc(1, sizeof(*http));
	if (http) {
		http->monitor = m;
		pthread_mutex_init(&http->listing, NULL);
		http->daemon =
			mhd.MHD_start_daemon(flags, 0, NULL, NULL, fsd_http_handle, http,
					     MHD_OPTION_LISTEN_SOCKET, *listen_fd,
					     MHD_OPTION_CONNECTION_LIMIT, CLIENTS_MAX,
					     MHD_OPTION_PER_IP_CONNECTION_LIMIT, CLIENTS_MAX_EACH,
					     MHD_OPTION_CONNECTION_TIMEOUT, CLIENT_SECONDS,
					     MHD_OPTION_CONNECTION_MEMORY_LIMIT,
					     (size_t)CLIENT_BYTES, MHD_OPTION_END);
	}
	if (http && http->daemon) {
		m->http = http;
		return 0;
	}
	error = errno ? errno : ENOMEM;
	close(TAKE_FD(*listen_fd));
	free(http);
	return fsd_fail(errmsg, -error, "cannot serve HTTP at %s: %s", address, strerror(error));
}

bool fsd_http_is_ready(const struct fsd_monitor *m)
{
	const struct answer a = answer_ready(m, false);

	free(a.text);
	return a.code == MHD_HTTP_OK;
}

void fsd_http_note_serving(struct fsd_monitor *m)
{
	m->serves = true;
}

void fsd_http_stop(struct fsd_monitor *m)
{
	if (m->http)
		mhd.MHD_stop_daemon(m->http->daemon); /* and its socket */
	free(TAKE_POINTER(m->http));
}

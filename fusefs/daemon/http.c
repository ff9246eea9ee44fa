/* Read-only, for whoever reaches the address:
 *
 *   /          a page for people (page.html), which asks for what follows
 *   /metrics   numbers for Prometheus
 *   /readyz    200 when databases can be opened here and no request is stuck, else 503
 *   /leader    200 when they can be written here, too, else 503 with the leader's address between nodes
 *   /status    what `dqlitefs status --json` prints
 *   /events    what has happened: events.h; ?after=N: since then
 *   /history   how much was committed: history.h; the same
 */
#include "daemon/http.h"

#include <errno.h>
#include <microhttpd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "daemon/control.h"
#include "daemon/events.h"
#include "daemon/history.h"
#include "daemon/metrics.h"
#include "daemon/page.h"
#include "daemon/vitals.h"
#include "node/log.h"

#define CLIENTS_MAX 256u
#define CLIENTS_MAX_EACH 32u /* from one address: who holds them all keeps nobody else out */
#define CLIENT_SECONDS 10u
#define CLIENT_BYTES 16384u /* of a request */

struct fsd_http {
	struct MHD_Daemon *daemon;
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

/* A node goes on naming a leader for an election timeout after that one has died, or has removed the node. */
static bool has_leader(const struct rlog_status *status)
{
	for (unsigned i = 0; i < status->member_count; i++)
		if (status->members[i].id == status->view.leader_id)
			return status->members[i].connected;
	return status->view.leader_id != 0;
}

static bool is_ready(struct fsd *fs, const struct rlog_status *status)
{
	struct fsd_trouble trouble;
	struct wrep_health health;

	if (fsd_vitals_trouble(fs->vitals, &trouble) || fs->removed)
		return false;
	wrep_health(fs->wrep, &health);
	return health.state == WREP_SERVING && has_leader(status);
}

static struct answer answer_ready(struct fsd *fs)
{
	struct rlog_status status;

	rlog_status(wrep_log(fs->wrep), &status);
	return is_ready(fs, &status) ? plain(MHD_HTTP_OK, "ready\n")
				     : plain(MHD_HTTP_SERVICE_UNAVAILABLE, "not ready\n");
}

static struct answer answer_leader(struct fsd *fs)
{
	struct rlog_status status;
	char line[RLOG_ADDRESS_MAX + 2];

	rlog_status(wrep_log(fs->wrep), &status);
	if (status.view.role == RLOG_LEADER && status.view.ready && is_ready(fs, &status))
		return plain(MHD_HTTP_OK, "leader\n");
	snprintf(line, sizeof(line), "%s\n", status.leader_address);
	return plain(MHD_HTTP_SERVICE_UNAVAILABLE, line);
}

static struct answer json(char *text)
{
	return (struct answer){MHD_HTTP_OK, "application/json", text};
}

static struct answer answer_events(struct fsd *fs, uint64_t after)
{
	json_t *events = fsd_events_json(fs->events, after);
	char *text = json_dumps(events, JSON_COMPACT);

	json_decref(events);
	return json(text);
}

static struct answer answer_to(struct fsd *fs, const char *url, const char *after)
{
	const uint64_t number = after ? strtoull(after, NULL, 10) : 0;

	if (!strcmp(url, "/"))
		return (struct answer){MHD_HTTP_OK, "text/html; charset=utf-8", strdup(fsd_page)};
	if (!strcmp(url, "/metrics"))
		return (struct answer){MHD_HTTP_OK, "text/plain; version=0.0.4; charset=utf-8",
				       fsd_metrics(fs)};
	if (!strcmp(url, "/status"))
		return json(fsd_control_answer(fs, "{\"command\":\"status\"}", -1));
	if (!strcmp(url, "/events"))
		return answer_events(fs, number);
	if (!strcmp(url, "/history"))
		return json(fsd_history_json(fs->history, number));
	if (!strcmp(url, "/readyz"))
		return answer_ready(fs);
	if (!strcmp(url, "/leader"))
		return answer_leader(fs);
	return plain(MHD_HTTP_NOT_FOUND,
		     "ask for /, /metrics, /readyz, /leader, /status, /events or /history\n");
}

/* As MHD_AccessHandlerCallback. */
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
		a = answer_to(cls, url,
			      MHD_lookup_connection_value(connection, MHD_GET_ARGUMENT_KIND,
							  "after"));
	if (!a.text)
		return MHD_NO;
	response = MHD_create_response_from_buffer(strlen(a.text), a.text, MHD_RESPMEM_MUST_FREE);
	if (!response) {
		free(a.text);
		return MHD_NO;
	}
	MHD_add_response_header(response, MHD_HTTP_HEADER_CONTENT_TYPE, a.type);
	MHD_add_response_header(response, "X-Content-Type-Options", "nosniff");
	MHD_add_response_header(response, "Content-Security-Policy", fsd_page_policy);
	result = MHD_queue_response(connection, a.code, response);
	MHD_destroy_response(response);
	return result;
}

struct fsd_http *fsd_http_start(struct fsd *fs, int listen_fd)
{
	struct fsd_http *http = calloc(1, sizeof(*http));

	if (http)
		http->daemon =
			MHD_start_daemon(MHD_USE_INTERNAL_POLLING_THREAD | MHD_USE_POLL, 0, NULL,
					 NULL, fsd_http_handle, fs, MHD_OPTION_LISTEN_SOCKET,
					 listen_fd, MHD_OPTION_CONNECTION_LIMIT, CLIENTS_MAX,
					 MHD_OPTION_PER_IP_CONNECTION_LIMIT, CLIENTS_MAX_EACH,
					 MHD_OPTION_CONNECTION_TIMEOUT, CLIENT_SECONDS,
					 MHD_OPTION_CONNECTION_MEMORY_LIMIT, (size_t)CLIENT_BYTES,
					 MHD_OPTION_END);
	if (http && http->daemon)
		return http;
	fsd_log('E', "cannot serve HTTP error=\"%s\"", strerror(errno));
	close(listen_fd);
	free(http);
	return NULL;
}

void fsd_http_stop(struct fsd_http *http)
{
	if (!http)
		return;
	MHD_stop_daemon(http->daemon); /* and its socket */
	free(http);
}

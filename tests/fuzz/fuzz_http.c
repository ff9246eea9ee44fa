/* The HTTP server of a running node. An input is all that a client sends on one connection. The
 * server answers or hangs up, and what it calls JSON is JSON. */
#include <arpa/inet.h>
#include <errno.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>
#include "fuzz.h"
#include "node.h"

#define ANSWER_MAX (1U << 20)
#define VERSION "HTTP/1."
#define OK "HTTP/1.1 200 "

/* Returns the first bytes that the server sends before it hangs up, until the next call. */
static const char *exchange(const uint8_t *request, size_t len)
{
	static char answer[ANSWER_MAX];
	const struct sockaddr_in address = {.sin_family = AF_INET,
					    .sin_port = htons(NODE_HTTP_PORT),
					    .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	size_t received = 0;
	ssize_t n;

	MUST(fd >= 0);
	MUST(TEMP_FAILURE_RETRY(connect(fd, (const struct sockaddr *)&address, sizeof address)) ==
	     0);
	n = TEMP_FAILURE_RETRY(send(fd, request, len, MSG_NOSIGNAL));
	MUST(n >= 0 || errno == EPIPE || errno == ECONNRESET);
	shutdown(fd, SHUT_WR);
	while ((n = TEMP_FAILURE_RETRY(read(fd, answer + received, ANSWER_MAX - 1 - received))) > 0)
		received += (size_t)n;
	MUST(n == 0 || errno == ECONNRESET);
	close(fd);
	answer[received] = '\0';
	return answer;
}

/* The answer to HEAD has no body, and another answer may follow either. */
static void check_json(const char *answer)
{
	const char *type = strstr(answer, "Content-Type: application/json\r\n");
	const char *body = type ? strstr(type, "\r\n\r\n") : NULL;
	json_t *value;

	if (!body || !body[4] || !strncmp(body + 4, VERSION, strlen(VERSION)))
		return;
	value = json_loads(body + 4, JSON_DISABLE_EOF_CHECK, NULL);
	MUST(value);
	json_decref(value);
}

bool fuzz_one(const uint8_t *input, size_t len)
{
	const char *answer = exchange(input, len);

	MUST(!answer[0] || !strncmp(answer, VERSION, strlen(VERSION)));
	check_json(answer);
	return !strncmp(answer, OK, strlen(OK));
}

void fuzz_seeds(void)
{
	static const char *const requests[] = {
		"GET / HTTP/1.0\r\n\r\n",
		"GET /livez HTTP/1.1\r\nHost: a\r\n\r\nPOST /livez HTTP/1.1\r\nHost: a\r\n\r\n",
		"GET /readyz HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n",
		"HEAD /leader HTTP/1.0\r\nCookie: a=b; c=\"d\"\r\n\r\n",
		"GET /metrics HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\nab",
		"GET /st%61tus HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
		"GET /events?after=1 HTTP/1.0\r\n\r\n",
		"GET /events?a&after=18446744073709551615 HTTP/1.0\r\n\r\n",
		"GET /history?after=1 HTTP/1.0\r\n\r\n",
		"GET /history?after=-9223372036854775808 HTTP/1.0\r\n\r\n",
	};

	fuzz_seed_texts(requests, FUZZ_COUNT(requests));
}

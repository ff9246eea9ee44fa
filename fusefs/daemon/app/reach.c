/* See reach.h. All ports are tried at the same time. */
#include "daemon/app/reach.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <poll.h>
#include <string.h>
#include <sys/param.h>
#include "base/addr.h"
#include "base/reach.h"
#include "base/values.h"
#include "conditions/inquiry.h"
#include "daemon/facts.h"
#include "scope.h"

#define HANG_UP_MS 100 /* a connection that lasts so long is open */

enum host_kind { UNKNOWN_HOST, MEMBER_HOST, FLOATING_HOST };

union address {
	struct sockaddr any;
	struct sockaddr_in v4;
	struct sockaddr_in6 v6;
};

struct attempts {
	size_t count;
	struct pollfd fds[FSD_REACH_PORTS]; /* -1: decided */
	uint64_t until_ms[FSD_REACH_PORTS];
	enum fsd_reach outcomes[FSD_REACH_PORTS]; /* unless more happens until then */
};

static enum host_kind kind_of(struct fsd *fs, const char *host)
{
	char its_host[FSD_ADDRESS_SIZE], port[FSD_ADDRESS_SIZE];
	struct rlog_status status;

	rlog_status(wrep_log(fs->wrep), &status);
	for (unsigned i = 0; i < status.member_count; i++) {
		json_auto_t *facts = fsd_facts_of(&status.members[i]);

		if (!fsd_addr_split(status.members[i].address, its_host, port) &&
		    !strcmp(its_host, host))
			return MEMBER_HOST;
		FSD_EACH(address, fsd_at(facts, "address.addresses"))
			if (json_is_string(address) && !strcmp(json_string_value(address), host))
				return FLOATING_HOST;
	}
	return UNKNOWN_HOST;
}

/* Is it an address of this machine? The route to such an address has that address as its source. */
static bool is_own(const struct addrinfo *ai)
{
	AUTO_CLOSE const int fd = socket(ai->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	union address source = {}, target = {};
	socklen_t size = sizeof(source);

	memcpy(&target, ai->ai_addr, ai->ai_addrlen);
	if (connect(fd, ai->ai_addr, ai->ai_addrlen) || getsockname(fd, &source.any, &size))
		return false;
	return ai->ai_family == AF_INET
		       ? source.v4.sin_addr.s_addr == target.v4.sin_addr.s_addr
		       : IN6_ARE_ADDR_EQUAL(&source.v6.sin6_addr, &target.v6.sin6_addr);
}

static void decide(struct attempts *a, size_t i, enum fsd_reach outcome)
{
	close(a->fds[i].fd);
	a->fds[i].fd = -1;
	a->outcomes[i] = outcome;
}

static enum fsd_reach outcome_of(int error)
{
	if (error == ECONNRESET || error == EPIPE)
		return FSD_REACH_HUNG_UP;
	return error == ECONNREFUSED ? FSD_REACH_REFUSED : FSD_REACH_BLOCKED;
}

static void begin(struct attempts *a, const struct addrinfo *ai, uint16_t port)
{
	const int fd = socket(ai->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	const size_t i = a->count++;
	union address target = {};

	memcpy(&target, ai->ai_addr, ai->ai_addrlen);
	*(ai->ai_family == AF_INET ? &target.v4.sin_port : &target.v6.sin6_port) = htons(port);
	a->fds[i] = (struct pollfd){.fd = fd, .events = POLLOUT};
	a->until_ms[i] = rlog_clock_ms() + FSD_REACH_MS;
	a->outcomes[i] = fd < 0 ? FSD_REACH_UNTRIED : FSD_REACH_BLOCKED;
	if (fd >= 0 && connect(fd, &target.any, ai->ai_addrlen) && errno != EINPROGRESS)
		decide(a, i, outcome_of(errno));
}

/* Handles an event: first the end of connect(), and then a greeting or the peer's close. */
static void advance(struct attempts *a, size_t i)
{
	int error = 0;
	socklen_t size = sizeof(error);
	char byte;

	if (a->outcomes[i] == FSD_REACH_OPEN) {
		decide(a, i,
		       recv(a->fds[i].fd, &byte, 1, 0) > 0 ? FSD_REACH_OPEN : FSD_REACH_HUNG_UP);
	} else if (getsockopt(a->fds[i].fd, SOL_SOCKET, SO_ERROR, &error, &size) || error) {
		decide(a, i, outcome_of(error));
	} else {
		a->outcomes[i] = FSD_REACH_OPEN;
		a->fds[i].events = POLLIN;
		a->until_ms[i] = rlog_clock_ms() + HANG_UP_MS;
	}
}

static void await_all(struct attempts *a)
{
	for (bool waits = true; waits;) {
		waits = false;
		poll(a->fds, a->count, HANG_UP_MS / 4);
		for (size_t i = 0; i < a->count; i++) {
			if (a->fds[i].fd >= 0 && a->fds[i].revents)
				advance(a, i);
			else if (a->fds[i].fd >= 0 && rlog_clock_ms() >= a->until_ms[i])
				decide(a, i, a->outcomes[i]);
			waits |= a->fds[i].fd >= 0;
		}
	}
}

json_t *fsd_reach_perform(struct fsd *fs, const json_t *call)
{
	const char *host = fsd_text_at(call, "host");
	const json_t *ports = fsd_at(call, "ports");
	const size_t count = MIN(json_array_size(ports), FSD_REACH_PORTS);
	const enum host_kind kind = kind_of(fs, host);
	const struct addrinfo hints = {.ai_socktype = SOCK_STREAM,
				       .ai_flags = kind == FLOATING_HOST ? AI_NUMERICHOST : 0};
	json_t *outcomes = json_array();
	struct attempts a = {0};
	struct addrinfo *found;

	if (kind != UNKNOWN_HOST && !getaddrinfo(host, "1", &hints, &found)) {
		const bool may_judge = kind == MEMBER_HOST || !is_own(found);

		for (size_t i = 0; may_judge && i < count; i++)
			begin(&a, found, (uint16_t)fsd_number_of(json_array_get(ports, i)));
		freeaddrinfo(found);
		await_all(&a);
	}
	for (size_t i = 0; i < a.count; i++)
		json_array_append_new(outcomes, json_integer(a.outcomes[i]));
	return json_pack("{s:o}", "outcomes", outcomes);
}

/* What outgoing and incoming connections share: their time limit, log lines, and the format levels in greetings. A node that reads less
 * than the log needs is refused. */
#include "net/inside.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/param.h>
#include <sys/socket.h>

unsigned rlog_net_silence_ms(const struct rlog_net *net)
{
	const unsigned timeout_ms = net->config.election_timeout_ms;

	return MAX(timeout_ms * SILENCE_ELECTIONS, timeout_ms + net->config.held_up_ms);
}

bool rlog_net_is_here(int fd)
{
	union {
		struct sockaddr any;
		struct sockaddr_in v4;
		struct sockaddr_in6 v6;
	} own = {}, other = {};
	socklen_t own_len = sizeof own, other_len = sizeof other;

	if (getsockname(fd, &own.any, &own_len) != 0 ||
	    getpeername(fd, &other.any, &other_len) != 0)
		return false;
	if (own.any.sa_family == AF_INET6)
		return IN6_ARE_ADDR_EQUAL(&own.v6.sin6_addr, &other.v6.sin6_addr);
	return own.any.sa_family == AF_INET &&
	       (own.v4.sin_addr.s_addr == other.v4.sin_addr.s_addr ||
		ntohl(other.v4.sin_addr.s_addr) >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET);
}

void rlog_net_line(const struct rlog_net *net, char level, const char *format, ...)
{
	const struct rlog_net_owner *owner = &net->config.owner;
	char line[512];
	va_list args;

	va_start(args, format);
	vsnprintf(line, sizeof line, format, args);
	va_end(args);
	owner->log(owner->ctx, level, line);
}

bool rlog_net_may_log(const struct rlog_net *net, struct rlog_allowance *lines)
{
	return rlog_allowance_take(lines, net->now, 1, RLOG_MINUTE_MS);
}

/* The IP address of the other end of `fd`; "?" if there is none, as for the signal socket of a handshake. */
static const char *host_of(int fd, char host[INET6_ADDRSTRLEN])
{
	struct sockaddr_storage peer = {0};
	socklen_t len = sizeof peer;
	const void *ip = &((struct sockaddr_in *)&peer)->sin_addr;

	if (getpeername(fd, (struct sockaddr *)&peer, &len) < 0 ||
	    (peer.ss_family != AF_INET && peer.ss_family != AF_INET6))
		return "?";
	if (peer.ss_family == AF_INET6)
		ip = &((struct sockaddr_in6 *)&peer)->sin6_addr;
	return inet_ntop(peer.ss_family, ip, host, INET6_ADDRSTRLEN) != NULL ? host : "?";
}

void rlog_net_refuse(struct rlog_net *net, int fd, uint64_t id, const char *why)
{
	char host[INET6_ADDRSTRLEN];

	net->refusals.count++;
	if (rlog_net_may_log(net, &net->refusals.lines))
		rlog_net_line(net, 'W', "closed a connection: %s host=%s node=%08llx times=%u", why,
			      host_of(fd, host), (unsigned long long)id,
			      rlog_allowance_held_back(&net->refusals.lines) + 1);
}

void rlog_net_refuse_content(struct rlog_net *net, int fd, uint64_t id, int error)
{
	if (error != 0)
		rlog_net_refuse(net, fd, id,
				error == -ENOMEM   ? "out of memory"
				: error == -EPROTO ? "it does not follow the protocol"
						   : "damaged message");
}

/* ---- format levels ---- */

static unsigned needs(const struct rlog_net *net)
{
	return net->config.owner.needs(net->config.owner.ctx);
}

void rlog_net_stamp(const struct rlog_net *net, struct rlog_message *m)
{
	m->reads = net->config.self.format_reads;
	m->needs = needs(net);
}

bool rlog_net_reads_enough(const struct rlog_net *net, const struct rlog_message *m)
{
	return m->reads >= needs(net);
}

void rlog_net_line_older(struct rlog_net *net, uint64_t id, const char *address,
			 const struct rlog_message *m)
{
	if (rlog_net_may_log(net, &net->older_lines))
		rlog_net_line(net, 'W',
			      "refused a node of an older version, which does not read this log: "
			      "upgrade that node%s node=%08llx address=%s reads=%u level=%u",
			      m->reads < RLOG_FORMAT_OLDEST
				      ? ", and run 'dqlitefs upgrade finalize --data DIR' while it "
					"is stopped"
				      : "",
			      (unsigned long long)id, address, m->reads, needs(net));
}

void rlog_net_line_too_old(struct rlog_net *net, uint64_t id, const char *address,
			   const struct rlog_message *m)
{
	if (rlog_net_may_log(net, &net->older_lines))
		rlog_net_line(
			net, 'W',
			"refused by a member: its log has entries of a newer format than this "
			"version reads: upgrade this node node=%08llx address=%s reads=%u "
			"level=%u",
			(unsigned long long)id, address, net->config.self.format_reads, m->needs);
}

/* Parses the addresses of nodes, opens the listening socket, and asks whether a peer is there. */
#include "base/addr.h"

#include <errno.h>
#include <jansson.h>
#include <limits.h>
#include <netdb.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

/* The node's identity holds its addresses as JSON strings without escapes. */
static bool needs_no_escape(const char *host)
{
	json_t *utf8 = json_string(host);
	bool is_plain = utf8;

	json_decref(utf8);
	for (const char *at = host; *at && is_plain; at++)
		is_plain = (unsigned char)*at >= ' ' && *at != '"' && *at != '\\';
	return is_plain;
}

int fsd_addr_split(const char *address, char host[FSD_ADDRESS_SIZE], char port[FSD_ADDRESS_SIZE])
{
	size_t port_len;

	if (rlog_address_split(address, host, port))
		return -EINVAL;
	if (address[0] != '[' && strchr(host, ':'))
		return -EINVAL;
	/* Brackets that are left belong to no pair. */
	if (strpbrk(host, " /@,[]") || !needs_no_escape(host))
		return -EINVAL;
	port_len = strlen(port);
	if (port_len > 5 || strspn(port, "0123456789") != port_len ||
	    strtoul(port, NULL, 10) > 65535)
		return -EINVAL;
	return 0;
}

static int resolve(const char *address, struct addrinfo **list, char errmsg[FSD_ERRMSG_SIZE])
{
	struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
	char host[FSD_ADDRESS_SIZE], port[FSD_ADDRESS_SIZE];
	int rv;

	if (fsd_addr_split(address, host, port))
		return fsd_fail(
			errmsg, -EINVAL,
			"%s is not an address: give HOST:PORT, for example 127.0.0.1:4001 or "
			"[::1]:4001",
			address);
	rv = getaddrinfo(host, port, &hints, list);
	if (rv)
		return fsd_fail(errmsg, -EHOSTUNREACH, "cannot find the host %s: %s", host,
				rv == EAI_SYSTEM ? strerror(errno) : gai_strerror(rv));
	return 0;
}

static bool is_loopback(const struct sockaddr *sa)
{
	const struct in6_addr *six = &((const struct sockaddr_in6 *)sa)->sin6_addr;

	if (sa->sa_family == AF_INET)
		return ntohl(((const struct sockaddr_in *)sa)->sin_addr.s_addr) >> IN_CLASSA_NSHIFT ==
		       IN_LOOPBACKNET;
	return sa->sa_family == AF_INET6 &&
	       (IN6_IS_ADDR_LOOPBACK(six) ||
		(IN6_IS_ADDR_V4MAPPED(six) && six->s6_addr[12] == IN_LOOPBACKNET));
}

/* By the first address of the host, at which a node would listen. `number` gets that address. */
static bool resolves_to_loopback(const char *address, char number[FSD_ADDRESS_SIZE])
{
	char errmsg[FSD_ERRMSG_SIZE];
	struct addrinfo *list;
	bool does;

	if (resolve(address, &list, errmsg))
		return false;
	does = is_loopback(list->ai_addr) &&
	       !getnameinfo(list->ai_addr, list->ai_addrlen, number, FSD_ADDRESS_SIZE, NULL, 0,
			    NI_NUMERICHOST);
	freeaddrinfo(list);
	return does;
}

/* A number, or a name such as localhost or ip6-loopback. Other machines may resolve any other name differently. */
static bool means_the_same_everywhere(const char *host)
{
	return strchr(host, ':') || !host[strspn(host, "0123456789.")] ||
	       strcasestr(host, "localhost") || strcasestr(host, "loopback");
}

bool fsd_addr_is_loopback(const char *address)
{
	char host[FSD_ADDRESS_SIZE], port[FSD_ADDRESS_SIZE], number[FSD_ADDRESS_SIZE];

	return !fsd_addr_split(address, host, port) && means_the_same_everywhere(host) &&
	       resolves_to_loopback(address, number);
}

bool fsd_addr_is_loopback_here(const char *address, char why[FSD_LOOPBACK_WHY_SIZE])
{
	char host[FSD_ADDRESS_SIZE], port[FSD_ADDRESS_SIZE], number[FSD_ADDRESS_SIZE];

	if (fsd_addr_split(address, host, port) || means_the_same_everywhere(host) ||
	    !resolves_to_loopback(address, number))
		return false;
	snprintf(why, FSD_LOOPBACK_WHY_SIZE,
		 "on this machine, %s is the loopback address %s (see /etc/hosts)", host, number);
	return true;
}

bool fsd_addr_listens_on_loopback(int fd)
{
	struct sockaddr_storage own = {0};
	socklen_t len = sizeof(own);

	return !getsockname(fd, (struct sockaddr *)&own, &len) && is_loopback((struct sockaddr *)&own);
}

bool fsd_addr_is_own_name(const char *address, const char *own)
{
	char host[FSD_ADDRESS_SIZE], port[FSD_ADDRESS_SIZE], name[HOST_NAME_MAX + 1] = "";
	char why[FSD_LOOPBACK_WHY_SIZE];

	if (fsd_addr_split(address, host, port) || strcmp(port, strrchr(own, ':') + 1) != 0 ||
	    gethostname(name, sizeof(name) - 1))
		return false;
	host[strcspn(host, ".")] = name[strcspn(name, ".")] = '\0';
	return !strcasecmp(host, name) && fsd_addr_is_loopback_here(address, why);
}

static int is_wildcard(const struct sockaddr *sa)
{
	if (sa->sa_family == AF_INET)
		return ((const struct sockaddr_in *)sa)->sin_addr.s_addr == htonl(INADDR_ANY);
	if (sa->sa_family == AF_INET6)
		return IN6_IS_ADDR_UNSPECIFIED(&((const struct sockaddr_in6 *)sa)->sin6_addr);
	return 0;
}

bool fsd_addr_is_dialable(const char *address)
{
	char host[FSD_ADDRESS_SIZE], port[FSD_ADDRESS_SIZE];

	return !fsd_addr_split(address, host, port) && strcmp(host, "*") != 0 &&
	       strcmp(host, "0.0.0.0") != 0 && strcmp(host, "::") != 0 &&
	       strtoul(port, NULL, 10) != 0;
}

static bool kernel_lacks_ipv6(void)
{
	const int fd = socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0);

	if (fd < 0)
		return errno == EAFNOSUPPORT;
	close(fd);
	return false;
}

int fsd_addr_listen(const char *option, const char *address, bool is_dialled, char *actual,
		    char errmsg[FSD_ERRMSG_SIZE])
{
	struct addrinfo *list;
	struct sockaddr_storage sa;
	socklen_t sa_len = sizeof(sa);
	char service[NI_MAXSERV];
	char everywhere[FSD_ADDRESS_SIZE];
	int fd, one = 1, rv;

	if (address[0] == '*') { /* getaddrinfo() would take it for this machine alone */
		snprintf(everywhere, sizeof(everywhere), "0.0.0.0%s", address + 1);
		address = everywhere;
	} else if (!strncmp(address, "[::]:", strlen("[::]:")) && kernel_lacks_ipv6()) {
		snprintf(everywhere, sizeof(everywhere), "0.0.0.0%s", address + strlen("[::]"));
		address = everywhere;
	}
	rv = resolve(address, &list, errmsg);

	if (rv)
		return rv;
	if (is_dialled && is_wildcard(list->ai_addr)) {
		snprintf(errmsg, FSD_ERRMSG_SIZE,
			 "--%s %s is not an address that other nodes can dial: give one of this "
			 "machine's own, or give the address that they reach with --advertise "
			 "HOST:PORT",
			 option, address);
		rv = -EINVAL;
		goto out;
	}
	fd = socket(list->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (fd < 0) {
		rv = -errno;
		snprintf(errmsg, FSD_ERRMSG_SIZE, "cannot make a socket: %s", strerror(-rv));
		goto out;
	}
	/* A restart must not wait for the connections of the last run to leave TIME_WAIT. */
	setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
	if (bind(fd, list->ai_addr, list->ai_addrlen) || listen(fd, 128) ||
	    getsockname(fd, (struct sockaddr *)&sa, &sa_len)) {
		rv = -errno;
		if (rv == -EADDRINUSE)
			snprintf(errmsg, FSD_ERRMSG_SIZE,
				 "the address %s is in use: give another with --%s HOST:PORT, or "
				 "stop the program that uses it",
				 address, option);
		else if (rv == -EADDRNOTAVAIL)
			snprintf(errmsg, FSD_ERRMSG_SIZE,
				 "%s is not an address of this machine: give one of its own with "
				 "--%s HOST:PORT",
				 address, option);
		else
			snprintf(errmsg, FSD_ERRMSG_SIZE, "cannot listen at %s: %s", address,
				 strerror(-rv));
		close(fd);
		goto out;
	}
	if (getnameinfo((struct sockaddr *)&sa, sa_len, NULL, 0, service, sizeof(service),
			NI_NUMERICSERV)) {
		snprintf(errmsg, FSD_ERRMSG_SIZE, "cannot determine the port of %s", address);
		close(fd);
		rv = -EIO;
		goto out;
	}
	snprintf(actual, FSD_ADDRESS_SIZE, "%.*s:%s", (int)(strrchr(address, ':') - address),
		 address, service);
	rv = fd;
out:
	freeaddrinfo(list);
	return rv;
}

int fsd_addr_probe(const char *address, unsigned timeout_ms, char errmsg[FSD_ERRMSG_SIZE])
{
	char why[FSD_LOOPBACK_WHY_SIZE];
	struct addrinfo *list;
	int rv = resolve(address, &list, errmsg);

	if (rv)
		return rv;
	for (struct addrinfo *ai = list; ai; ai = ai->ai_next) {
		int fd = socket(ai->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
		int soerr = 0;
		socklen_t len = sizeof(soerr);
		struct pollfd pfd = {.fd = fd, .events = POLLOUT};

		if (fd < 0) {
			rv = -errno;
			continue;
		}
		rv = connect(fd, ai->ai_addr, ai->ai_addrlen) ? -errno : 0;
		if (rv == -EINPROGRESS) {
			if (poll(&pfd, 1, (int)timeout_ms) <= 0)
				rv = -ETIMEDOUT;
			else
				rv = getsockopt(fd, SOL_SOCKET, SO_ERROR, &soerr, &len) ? -errno
											: -soerr;
		}
		close(fd);
		if (!rv)
			break;
	}
	freeaddrinfo(list);
	if (rv && fsd_addr_is_loopback_here(address, why))
		return fsd_fail(errmsg, rv,
				"no node answers at --join %s (%s): %s; give the IP address of a "
				"running member",
				address, strerror(-rv), why);
	if (rv)
		return fsd_fail(
			errmsg, rv,
			"no node answers at --join %s (%s): give the address of a running member",
			address, strerror(-rv));
	return 0;
}

/* 1 if this machine has the first address of the host, 0 if not, and -1 if that is unknown. `flags` are for getaddrinfo(). */
static int has_address(const char *address, int flags)
{
	char host[FSD_ADDRESS_SIZE], port[FSD_ADDRESS_SIZE];
	const struct addrinfo hints = {.ai_socktype = SOCK_DGRAM, .ai_flags = flags};
	struct addrinfo *found;
	int fd, has = -1;

	if (fsd_addr_split(address, host, port) || getaddrinfo(host, "0", &hints, &found))
		return -1;
	fd = socket(found->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	if (fd >= 0) {
		has = !bind(fd, found->ai_addr, found->ai_addrlen) ? 1 : errno == EADDRNOTAVAIL ? 0 : -1;
		close(fd);
	}
	freeaddrinfo(found);
	return has;
}

bool fsd_addr_is_own(const char *address)
{
	return has_address(address, 0) == 1;
}

bool fsd_addr_is_foreign(const char *address)
{
	return has_address(address, AI_NUMERICHOST) == 0;
}

bool fsd_addr_same(const char *a, const char *b)
{
	struct addrinfo *of_a, *of_b;
	char errmsg[FSD_ERRMSG_SIZE];
	bool same = false;

	if (!strcmp(a, b))
		return true;
	if (resolve(a, &of_a, errmsg))
		return false;
	if (!resolve(b, &of_b, errmsg)) {
		same = of_a->ai_addrlen == of_b->ai_addrlen &&
		       !memcmp(of_a->ai_addr, of_b->ai_addr, of_a->ai_addrlen);
		freeaddrinfo(of_b);
	}
	freeaddrinfo(of_a);
	return same;
}

#define PREFER_PUBLIC 0x0002 /* IPV6_PREFER_SRC_PUBLIC of <linux/in6.h>, which glibc's headers lack */

bool fsd_addr_seen_from(const char *peer, char host[FSD_ADDRESS_SIZE])
{
	char errmsg[FSD_ERRMSG_SIZE], there[FSD_ADDRESS_SIZE];
	struct sockaddr_storage own = {0};
	socklen_t len = sizeof(own);
	struct addrinfo *list;
	bool is_told;
	int fd;

	if (resolve(peer, &list, errmsg))
		return false;
	/* Nothing is sent: the kernel only looks up the way. */
	fd = socket(list->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	/* A temporary IPv6 address ends within days, or at the next boot. */
	if (list->ai_family == AF_INET6)
		setsockopt(fd, IPPROTO_IPV6, IPV6_ADDR_PREFERENCES, &(int){PREFER_PUBLIC}, sizeof(int));
	is_told = fd >= 0 && !connect(fd, list->ai_addr, list->ai_addrlen) &&
		  !getsockname(fd, (struct sockaddr *)&own, &len) &&
		  !getnameinfo((struct sockaddr *)&own, len, host, FSD_ADDRESS_SIZE, NULL, 0,
			       NI_NUMERICHOST) &&
		  !getnameinfo(list->ai_addr, list->ai_addrlen, there, sizeof(there), NULL, 0,
			       NI_NUMERICHOST) &&
		  strcmp(host, there) != 0 && !is_loopback((struct sockaddr *)&own);
	if (fd >= 0)
		close(fd);
	freeaddrinfo(list);
	return is_told;
}

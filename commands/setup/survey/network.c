/* See network.h. */
#include "setup/survey/network.h"

#include <arpa/inet.h>
#include <fnmatch.h>
#include <net/if.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include "address/address.h"
#include "address/netlink.h"
#include "base/addr.h"
#include "scope.h"
#include "setup/base/say.h"
#include "setup/survey/other_clusters.h"

#define FIRST_PORT 7000
#define PORTS_TRIED 20
#define HTTP_OFFSET 80
#define PROBE_MS 5000
#define HOSTS_MAX 32

static const char *facing_host; /* see fsd_network_face() */

static const char *with_port(const char *host, long port)
{
	return fsd_setup_text(strchr(host, ':') ? "[%s]:%ld" : "%s:%ld", host, port);
}

/* Returns the port, or 0 if `address` has none. */
static long split(const char *address, char host[FSD_ADDRESS_SIZE])
{
	char port[FSD_ADDRESS_SIZE];

	return fsd_addr_split(address, host, port) ? 0 : strtol(port, NULL, 10);
}

static const char *first_of(const char *members)
{
	return fsd_setup_text("%.*s", (int)strcspn(members, ","), members);
}

/* ---- the host ----------------------------------------------------------------------------------- */

/* Might other machines reach this interface? Not if it is down, loopback, or a bridge of a container engine or hypervisor. */
static bool leads_outside(unsigned device)
{
	static const char *const bridges[] = {"docker*", "br-????????????", "podman*", "cni*",
					      "virbr*",	 "lx[cd]br*",	    "incusbr*"};
	char name[IF_NAMESIZE] = "";

	if_indextoname(device, name);
	for (size_t i = 0; i < sizeof(bridges) / sizeof(bridges[0]); i++)
		if (!fnmatch(bridges[i], name, 0))
			return false;
	return (fsd_netlink_link_flags(device) & (IFF_UP | IFF_LOOPBACK)) == IFF_UP;
}

/* Leaves out floating, temporary and link-local addresses. */
static unsigned find_hosts(int family, const char *hosts[HOSTS_MAX])
{
	AUTO_FREE struct fsd_assigned *all = NULL;
	const int all_count = fsd_netlink_addresses(&all);
	char host[INET6_ADDRSTRLEN];
	unsigned count = 0;

	for (int i = 0; i < all_count && count < HOSTS_MAX; i++)
		if (all[i].family == family && !all[i].is_floating &&
		    !(family == AF_INET6 && all[i].is_secondary) &&
		    inet_ntop(family, all[i].ip, host, sizeof(host)) &&
		    fnmatch(family == AF_INET ? "169.254.*" : "fe[89ab]?:*", host, 0) != 0 &&
		    leads_outside(all[i].device))
			hosts[count++] = fsd_setup_text("%s", host);
	return count;
}

void fsd_network_face(const char *peer)
{
	char host[FSD_ADDRESS_SIZE];

	if (!facing_host && fsd_addr_seen_from(with_port(peer, FIRST_PORT), host) &&
	    !strchr(host, '%') && !fsd_address_is_floating(host))
		facing_host = fsd_setup_text("%s", host);
}

static const char *own_host(void)
{
	const char *hosts[HOSTS_MAX], *list = "", *answer = "";
	unsigned count = find_hosts(AF_INET, hosts);

	if (!count)
		count = find_hosts(AF_INET6, hosts);
	if (count == 1)
		return hosts[0];
	if (facing_host)
		return facing_host;
	for (unsigned i = 0; i < count; i++)
		list = fsd_setup_text("%s%s%s", list, i ? ", " : "", hosts[i]);
	if (count && isatty(STDIN_FILENO))
		answer = fsd_setup_ask(
			fsd_setup_text("Which address do the other machines reach (%s)?", list));
	for (unsigned i = 0; i < count; i++)
		if (!strcmp(answer, hosts[i]))
			return hosts[i];
	fsd_setup_fail("this machine has %s%s: give --listen the one that the other machines reach",
		       count ? "several addresses, " : "no network address", list);
	return NULL;
}

static const char *host_toward(const char *members)
{
	char host[FSD_ADDRESS_SIZE];

	FSD_EACH_PART(member, members, ",")
		if (fsd_addr_seen_from(member, host))
			return fsd_address_is_floating(host) ? own_host()
							     : fsd_setup_text("%s", host);
	fsd_setup_fail("this machine has no route to %s, or has that address itself: join on "
		       "another machine of that network, or give --listen",
		       members);
	return NULL;
}

static int try_listen(const char *option, const char *address, bool is_dialled,
		      char errmsg[FSD_ERRMSG_SIZE])
{
	char actual[FSD_ADDRESS_SIZE];
	AUTO_CLOSE const int fd = fsd_addr_listen(option, address, is_dialled, actual, errmsg);

	return fd < 0 ? fd : 0;
}

/* HOST:PORT with the first free port from `first` on. If all are in use, `first` itself, so that the check names it. */
static const char *with_free_port(const char *host, long first)
{
	char errmsg[FSD_ERRMSG_SIZE];

	for (long port = first; port < first + PORTS_TRIED; port++)
		if (!fsd_other_clusters_port_owner(with_port(host, port)) &&
		    try_listen("http", with_port(host, port), false, errmsg) != -EADDRINUSE)
			return with_port(host, port);
	return with_port(host, first);
}

const char *fsd_network_listen(const char *given, const char *members)
{
	char host[FSD_ADDRESS_SIZE];
	struct in6_addr ipv6;
	const bool is_bare_ipv6 = given && inet_pton(AF_INET6, given, &ipv6) == 1;
	const bool is_port =
		given && !is_bare_ipv6 && !given[strspn(given, ":0123456789")]; /* 7000 or :7000 */
	const char *chosen = given;

	if (!given || is_port)
		chosen = members ? host_toward(members) : own_host();
	else if (given[0] == '[' && given[strlen(given) - 1] == ']')
		chosen = fsd_setup_text("%.*s", (int)strlen(given) - 2, given + 1);
	else if (!is_bare_ipv6 && strchr(given, ':'))
		return given;
	if (!chosen)
		return NULL;
	if (is_port)
		return with_port(chosen, strtol(given + (given[0] == ':'), NULL, 10));
	return with_free_port(chosen, members ? split(first_of(members), host) : FIRST_PORT);
}

/* Is the IP address private? That is RFC 1918, RFC 4193, IPv4's loopback, and RFC 6598, which VPNs use. */
static bool is_private(const char *host)
{
	unsigned char b[sizeof(struct in6_addr)];

	if (inet_pton(AF_INET6, host, b) == 1)
		return (b[0] & 0xfe) == 0xfc;
	return inet_pton(AF_INET, host, b) == 1 &&
	       (b[0] == 10 || b[0] == 127 || (b[0] == 172 && (b[1] & 0xf0) == 16) ||
		(b[0] == 192 && b[1] == 168) || (b[0] == 100 && (b[1] & 0xc0) == 64));
}

const char *fsd_network_http(const char *listen, const char *like)
{
	char host[FSD_ADDRESS_SIZE] = "", other[FSD_ADDRESS_SIZE];
	const long own_port = split(listen, host), port = like ? split(like, other) : 0;

	if (port && !fsd_addr_is_dialable(like))
		return like;
	return with_free_port(is_private(host) && !(port && fsd_addr_is_loopback(like))
				      ? host
				      : "127.0.0.1",
			      port ? port : own_port + HTTP_OFFSET);
}

const char *fsd_network_http_moved(const char *http, const char *before, const char *listen,
				   bool is_there)
{
	char own[FSD_ADDRESS_SIZE] = "", old[FSD_ADDRESS_SIZE] = "", host[FSD_ADDRESS_SIZE] = "";
	char errmsg[FSD_ERRMSG_SIZE];
	const long port = split(http, own);

	split(before, old);
	split(listen, host);
	if (strcmp(own, old) != 0 || !strcmp(old, host) || !is_private(old) ||
	    fsd_addr_is_loopback(http))
		return http;
	if (is_there && is_private(host))
		return with_port(host, port);
	return is_private(host) || try_listen("http", http, false, errmsg) == -EADDRNOTAVAIL
		       ? fsd_network_http(listen, http)
		       : http;
}

bool fsd_network_is_free(const char *option, const char *address, bool is_dialled)
{
	char errmsg[FSD_ERRMSG_SIZE];

	return !try_listen(option, address, is_dialled, errmsg) || fsd_setup_fail("%s", errmsg);
}

bool fsd_network_http_is_free(const char *http, const char *before)
{
	char host[FSD_ADDRESS_SIZE], errmsg[FSD_ERRMSG_SIZE];
	const char *hosts[HOSTS_MAX + 1] = {"127.0.0.1"};
	const long port = split(http, host);

	if (!before || split(before, host) != port ||
	    (fsd_addr_is_dialable(http) && fsd_addr_is_dialable(before)) ||
	    try_listen("http", http, false, errmsg) != -EADDRINUSE)
		return fsd_network_is_free("http", http, false);
	if (!fsd_addr_is_dialable(before))
		return true;
	/* The node has the port on one address. Another program may have it on another. */
	for (unsigned i = 1 + find_hosts(AF_INET, hosts + 1); i--;)
		if (!fsd_addr_same(with_port(hosts[i], port), before) &&
		    !fsd_network_is_free("http", with_port(hosts[i], port), false))
			return false;
	return true;
}

bool fsd_network_is_hidden(const char *address)
{
	char host[FSD_ADDRESS_SIZE], errmsg[FSD_ERRMSG_SIZE];
	const int rv = split(address, host) && is_private(host)
			       ? fsd_addr_probe(address, PROBE_MS, errmsg)
			       : 0;

	return rv && rv != -ECONNREFUSED;
}

const char *fsd_network_public(const char *address, const char *destination)
{
	const char *name = strrchr(destination, '@') ? strrchr(destination, '@') + 1 : destination;
	char own[FSD_ADDRESS_SIZE], host[FSD_ADDRESS_SIZE];
	const long port = split(address, own);
	struct addrinfo *found;
	int rv = getaddrinfo(name, NULL,
			     &(struct addrinfo){.ai_family = strchr(own, ':') ? AF_INET6 : AF_INET},
			     &found);

	if (rv)
		return NULL;
	rv = getnameinfo(found->ai_addr, found->ai_addrlen, host, sizeof(host), NULL, 0,
			 NI_NUMERICHOST);
	freeaddrinfo(found);
	return rv || !strcmp(host, own) ? NULL : with_port(host, port);
}

/* ---- the members -------------------------------------------------------------------------------- */

const char *fsd_network_others(const char *members, const char *own)
{
	AUTO_STRV const char **all = fsd_strv_split(members, ",");
	AUTO_STRV const char **others = fsd_strv_difference(all, FSD_STRV(own));

	return fsd_setup_join(others, ",");
}

bool fsd_network_reaches(const char *members)
{
	char errmsg[FSD_ERRMSG_SIZE] = "";

	FSD_EACH_PART(member, members, ",")
		if (!fsd_addr_probe(member, PROBE_MS, errmsg))
			return true;
	return fsd_setup_fail(
		"cannot reach %s (%s): check that the node there runs, and that every "
		"firewall admits that TCP port between the machines; if that machine is behind NAT, give its setup --advertise",
		members, errmsg);
}

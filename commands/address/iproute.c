#include "address/iproute.h"

#include <ifaddrs.h>
#include <jansson.h>
#include <linux/rtnetlink.h>
#include <stdio.h>
#include <string.h>
#include "base/child.h"
#include "client/client.h"
#include "scope.h"

#define ERROR_SIZE 256
#define TIMEOUT_MS 30000
#define WORDS(...) ((const char *const[]){"ip", __VA_ARGS__, NULL})

/* ---- running ip --------------------------------------------------------------------------------- */

/* Runs `words` as fsd_child_run(). The child keeps the blocked signals, so a signal to the group lets it finish. */
static int run(struct fsd_child *child, const char *program, const char *const *words)
{
	*child = (struct fsd_child){.argv = words,
				    .program = program,
				    .timeout_ms = TIMEOUT_MS,
				    .keeps_signal_mask = true};
	return fsd_child_run(child);
}

bool fsd_iproute_is_installed(void)
{
	const char *path = getenv("PATH");
	char program[PATH_MAX];

	for (const char *at = path ? path : "/bin:/usr/bin"; *at; at += strspn(at, ":")) {
		const int length = (int)strcspn(at, ":");

		if (snprintf(program, sizeof(program), "%.*s/ip", length, at) < PATH_MAX &&
		    !access(program, X_OK))
			return true;
		at += length;
	}
	return !access("/sbin/ip", X_OK);
}

/* Runs ip(8). `output`, unless NULL, gets its JSON. Returns 0, -EIO if ip has failed, or -errno; then `error` says why. */
static int run_ip(const char *const *words, json_t **output, char error[ERROR_SIZE])
{
	FSD_AUTO_CHILD struct fsd_child child = {0};
	int rv = run(&child, "ip", words);

	if (rv == -ENOENT) /* the PATH of cron, or of su, has no sbin */
		rv = run(&child, "/sbin/ip", words);
	if (rv == -EIO && child.errors[0])
		(void)snprintf(error, ERROR_SIZE, "%.*s", (int)strcspn(child.errors, "\n"),
			       child.errors);
	else if (rv)
		(void)snprintf(error, ERROR_SIZE, "ip %s%s", child.failure,
			       rv == -ENOENT ? ": install iproute2" : "");
	if (rv || !output)
		return rv;
	*output = json_loads(child.output, 0, NULL);
	if (json_is_array(*output))
		return 0;
	(void)snprintf(error, ERROR_SIZE, "ip prints no JSON: install iproute2 5.0 or later");
	return -EPROTO;
}

/* ---- addresses ---------------------------------------------------------------------------------- */

static unsigned prefix_length(const struct fsd_floating *a)
{
	return a->ip.any.sa_family == AF_INET ? 32 : 128;
}

static void copy_device(const json_t *object, const char *key, char device[IF_NAMESIZE])
{
	const char *name = json_string_value(json_object_get(object, key));

	(void)snprintf(device, IF_NAMESIZE, "%s", name ? name : "");
}

/* Has this element of "addr_info" a floating address's prefix and lifetimes? A permanent address has the greatest lifetime. */
static bool is_floating(const struct fsd_floating *a, const json_t *info)
{
	return fsd_number_at(info, "prefixlen") == prefix_length(a) &&
	       json_object_get(info, "valid_life_time") &&
	       fsd_number_at(info, "valid_life_time") <= FSD_IPROUTE_LIFETIME_S &&
	       !fsd_number_at(info, "preferred_life_time");
}

/* Sets the devices that have the address as a floating one and as their own, or "". Returns as run_ip(). */
static int list_devices(const struct fsd_floating *a, char floating[IF_NAMESIZE],
			char own[IF_NAMESIZE], char error[ERROR_SIZE])
{
	json_auto_t *links = NULL;
	const int rv = run_ip(WORDS("-json", "address", "show", "to", a->text), &links, error);

	floating[0] = own[0] = '\0';
	if (rv)
		return rv;
	FSD_EACH(link, links) {
		const json_t *infos = json_object_get(link, "addr_info");

		FSD_EACH(info, infos) {
			if (json_object_get(info, "local")) /* the filter leaves empty objects */
				copy_device(link, "ifname", is_floating(a, info) ? floating : own);
		}
	}
	return 0;
}

static int look_up(const struct fsd_floating *a, char floating[IF_NAMESIZE], char own[IF_NAMESIZE])
{
	char error[ERROR_SIZE];
	const int rv = list_devices(a, floating, own, error);

	if (rv)
		fsd_complain("cannot list this machine's addresses: %s", error);
	return rv;
}

bool fsd_iproute_is_floating(const struct fsd_floating *a)
{
	char floating[IF_NAMESIZE], own[IF_NAMESIZE], error[ERROR_SIZE];

	return !list_devices(a, floating, own, error) && floating[0];
}

int fsd_iproute_find(const struct fsd_floating *a, char device[IF_NAMESIZE])
{
	char own[IF_NAMESIZE];
	const int rv = look_up(a, device, own);

	if (rv || !own[0])
		return rv;
	fsd_complain(
		"%s is this machine's own address, on %s: %s", a->text, own,
		a->is_routed
			? "if it is the one that the provider moves, take it from the machine and out of its network configuration, because dqlitefs adds it on the leader"
			: "choose a free address of that network, which no machine has in its configuration");
	return -EEXIST;
}

int fsd_iproute_segment(const struct fsd_floating *a, char device[IF_NAMESIZE])
{
	json_auto_t *routes = NULL;
	char error[ERROR_SIZE];
	const int rv = run_ip(WORDS("-json", "route", "get", a->text), &routes, error);
	const json_t *route = json_array_get(routes, 0);

	if (rv && rv != -EIO) {
		fsd_complain("cannot find the route to %s: %s", a->text, error);
		return rv;
	}
	if (fsd_says_at(route, "type", "broadcast")) {
		fsd_complain("%s is the broadcast address of its network: choose another", a->text);
		return -ENETUNREACH;
	}
	/* A holder may have added the address since the caller looked. */
	if (fsd_says_at(route, "type", "local") && !fsd_iproute_find(a, device) && device[0])
		return 0;
	copy_device(route, "dev", device);
	if (device[0] && (a->is_routed ||
			  (!json_object_get(route, "gateway") && !json_object_get(route, "via"))))
		return 0;
	fsd_complain(
		"%s lies in none of this machine's networks: %s", a->text,
		a->is_routed
			? "give the machine a default route for that kind of address"
			: "choose a free address of the nodes' network; one that a provider routes needs 'setup --claim'");
	return -ENETUNREACH;
}

/* Is it the last IPv4 address of its device? False if that is unknown. This starts no program. */
static bool is_listed_last(const struct fsd_floating *a)
{
	const size_t len = strlen(a->device);
	struct ifaddrs *all;
	bool is_last = false;

	if (getifaddrs(&all))
		return false;
	/* An address with a label has that as its name, so any name that is no device's may belong to this one. */
	for (const struct ifaddrs *i = all; i; i = i->ifa_next) {
		if (!i->ifa_addr || i->ifa_addr->sa_family != AF_INET)
			continue;
		if (!strncmp(i->ifa_name, a->device, len) || !if_nametoindex(i->ifa_name))
			is_last = !memcmp(&((const struct sockaddr_in *)i->ifa_addr)->sin_addr,
					  &((const struct sockaddr_in *)&a->ip.any)->sin_addr,
					  sizeof(struct in_addr));
	}
	freeifaddrs(all);
	return is_last;
}

/* Is the IPv4 address listed before one of its device's own, as after a new DHCP lease? */
static bool precedes_own(const struct fsd_floating *a)
{
	json_auto_t *links = NULL;
	char error[ERROR_SIZE];
	const json_t *infos;
	bool is_listed = false;

	if (run_ip(WORDS("-json", "-4", "address", "show", "dev", a->device, "primary"), &links,
		   error))
		return false;
	infos = json_object_get(json_array_get(links, 0), "addr_info");
	FSD_EACH(info, infos) {
		if (is_floating(a, info))
			is_listed |= fsd_says_at(info, "local", a->text);
		else if (is_listed && json_object_get(info, "local"))
			return true;
	}
	return false;
}

/* Renews an IPv4 address as `ip address replace` would, but by rtnetlink(7), without a program. False if that has failed. */
static bool renew_directly(const struct fsd_floating *a)
{
	AUTO_CLOSE const int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_ROUTE);
	const struct {
		struct nlmsghdr head;
		struct ifaddrmsg address;
		struct rtattr ip_head;
		struct in_addr ip;
		struct rtattr lifetimes_head;
		struct ifa_cacheinfo lifetimes;
	} request = {.head = {.nlmsg_len = sizeof(request),
			      .nlmsg_type = RTM_NEWADDR,
			      .nlmsg_flags =
				      NLM_F_REQUEST | NLM_F_ACK | NLM_F_CREATE | NLM_F_REPLACE},
		     .address = {.ifa_family = AF_INET,
				 .ifa_prefixlen = (uint8_t)prefix_length(a),
				 .ifa_index = if_nametoindex(a->device)},
		     .ip_head = {RTA_LENGTH(sizeof(request.ip)), IFA_LOCAL},
		     .ip = ((const struct sockaddr_in *)&a->ip.any)->sin_addr,
		     .lifetimes_head = {RTA_LENGTH(sizeof(request.lifetimes)), IFA_CACHEINFO},
		     .lifetimes.ifa_valid = FSD_IPROUTE_LIFETIME_S};
	struct {
		struct nlmsghdr head;
		struct nlmsgerr result;
	} answer;

	return fd >= 0 && send(fd, &request, sizeof(request), 0) == sizeof(request) &&
	       recv(fd, &answer, sizeof(answer), MSG_DONTWAIT) == sizeof(answer) &&
	       answer.head.nlmsg_type == NLMSG_ERROR && !answer.result.error;
}

int fsd_iproute_renew(const struct fsd_floating *a)
{
	const bool is_v4 = a->ip.any.sa_family == AF_INET;
	char error[ERROR_SIZE], prefix[INET6_ADDRSTRLEN + 8], lifetime[8];
	int rv;

	if (is_v4 && is_listed_last(a) && renew_directly(a))
		return 0;
	(void)snprintf(prefix, sizeof(prefix), "%s/%u", a->text, prefix_length(a));
	(void)snprintf(lifetime, sizeof(lifetime), "%d", FSD_IPROUTE_LIFETIME_S);
	if (is_v4 && precedes_own(a))
		(void)fsd_iproute_remove(a);
	/* Duplicate address detection would take a second, and fail while the previous holder ends. */
	rv = run_ip(WORDS("address", "replace", prefix, "dev", a->device, "valid_lft", lifetime,
			  "preferred_lft", "0", is_v4 ? "scope" : "nodad",
			  is_v4 ? "global" : "noprefixroute"),
		    NULL, error);
	if (rv)
		fsd_complain("cannot add %s to %s, which needs root or CAP_NET_ADMIN%s: %s",
			     a->text, a->device, is_v4 ? "" : ", and IPv6 on that interface",
			     error);
	return rv;
}

bool fsd_iproute_has_connections(const struct fsd_floating *a)
{
	FSD_AUTO_CHILD struct fsd_child child = {0};
	char host[INET6_ADDRSTRLEN + 2];
	const char *const words[] = {"ss",	   "-Htn", "state", "established", "state",
				     "close-wait", "src",  host,    NULL};

	(void)snprintf(host, sizeof(host), a->ip.any.sa_family == AF_INET ? "%s" : "[%s]", a->text);
	return !run(&child, "ss", words) && child.output[0];
}

int fsd_iproute_remove(const struct fsd_floating *a)
{
	char error[ERROR_SIZE], prefix[INET6_ADDRSTRLEN + 8], device[IF_NAMESIZE], own[IF_NAMESIZE];
	int rv = look_up(a, device, own);

	if (rv || !device[0])
		return rv;
	(void)snprintf(prefix, sizeof(prefix), "%s/%u", a->text, prefix_length(a));
	rv = run_ip(WORDS("address", "delete", prefix, "dev", device), NULL, error);
	if (rv)
		fsd_complain("cannot remove %s from %s, where it expires within %d s: %s", a->text,
			     device, FSD_IPROUTE_LIFETIME_S, error);
	return rv;
}

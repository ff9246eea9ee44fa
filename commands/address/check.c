/* May this machine hold an address, and on which device? Nothing here changes the machine. */
#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>
#include "address/address.h"
#include "address/iproute.h"
#include "address/neighbour.h"
#include "address/netlink.h"
#include "base/text.h"
#include "client/cli.h"
#include "scope.h"

#define TEXT_SIZE 128
#define DIGITS "0123456789"

/* Returns the address in `text` without blanks, brackets and a prefix length. */
static const char *strip(char *text)
{
	char *bare = fsd_text_trim(text), *slash = strchr(bare, '/');
	size_t length;

	if (slash && slash[1] && !slash[1 + strspn(slash + 1, DIGITS)])
		*slash = '\0';
	length = strlen(bare);
	if (bare[0] != '[' || bare[length - 1] != ']')
		return bare;
	bare[length - 1] = '\0';
	return bare + 1;
}

/* Could clients reach a machine at this address? */
static bool is_unicast(const struct fsd_floating *a)
{
	const struct in6_addr *v6 = &a->ip.v6.sin6_addr;
	const uint32_t first_byte = ntohl(a->ip.v4.sin_addr.s_addr) >> 24;

	if (a->ip.any.sa_family == AF_INET)
		return first_byte && first_byte != IN_LOOPBACKNET && first_byte < 224;
	return !IN6_IS_ADDR_UNSPECIFIED(v6) && !IN6_IS_ADDR_LOOPBACK(v6) &&
	       !IN6_IS_ADDR_MULTICAST(v6) && !IN6_IS_ADDR_LINKLOCAL(v6) &&
	       !IN6_IS_ADDR_V4MAPPED(v6);
}

/* Fills `out` from a numeric address. False if it is none. */
static bool read_ip(const char *text, struct fsd_floating *out)
{
	const int family = strchr(text, ':') ? AF_INET6 : AF_INET;
	void *bytes = family == AF_INET ? (void *)&out->ip.v4.sin_addr : &out->ip.v6.sin6_addr;

	memset(out, 0, sizeof(*out));
	out->ip.any.sa_family = (sa_family_t)family;
	return inet_pton(family, text, bytes) == 1 &&
	       inet_ntop(family, bytes, out->text, sizeof(out->text));
}

int fsd_address_parse(const char *text, struct fsd_floating *out)
{
	char copy[TEXT_SIZE];
	const bool fits = snprintf(copy, sizeof(copy), "%s", text) < TEXT_SIZE;

	if (!read_ip(strip(copy), out) || !fits) {
		fsd_complain("'%s' is no IP address: give one such as 10.0.0.100 or fd00::100, "
			     "without a port",
			     text);
		return -EINVAL;
	}
	if (is_unicast(out))
		return 0;
	fsd_complain("%s is reserved for a special use, and cannot move between machines: choose "
		     "a free address of the nodes' network",
		     out->text);
	return -EINVAL;
}

static int refuse_device(const char *device, int rv)
{
	if (rv == -EMEDIUMTYPE)
		fsd_complain("%s is no Ethernet interface, so an address cannot move there: let a "
			     "load balancer check /leader instead",
			     device);
	else
		fsd_complain("cannot use the interface '%s': %s: name one that 'ip link' lists",
			     device, strerror(-rv));
	return -ENODEV;
}

/* As fsd_address_place(). `is_held` tells whether this machine has the address now, from a holder that runs or was killed. */
static int place(struct fsd_floating *a, const char *device, bool *is_held)
{
	uint8_t mac[ETH_ALEN];
	int rv = fsd_iproute_find(a, a->device);

	*is_held = a->device[0];
	if (!rv && !device && !*is_held)
		rv = fsd_iproute_segment(a, a->device);
	if (rv)
		return rv;
	if (device && snprintf(a->device, sizeof(a->device), "%s", device) >= IF_NAMESIZE)
		return refuse_device(device, -ENODEV);
	rv = fsd_neighbour_own_mac(a, mac);
	return rv ? refuse_device(a->device, rv) : 0;
}

int fsd_address_place(struct fsd_floating *a, const char *device)
{
	bool is_held;

	return place(a, device, &is_held);
}

bool fsd_address_is_floating(const char *text)
{
	struct fsd_floating a;

	return read_ip(text, &a) && fsd_iproute_is_floating(&a);
}

bool fsd_address_is_on_link(const char *text)
{
	char copy[TEXT_SIZE];
	struct fsd_floating a;

	(void)snprintf(copy, sizeof(copy), "%s", text);
	return read_ip(strip(copy), &a) && fsd_netlink_is_on_link(&a);
}

/* Asks the segment who has the address. 1 if another machine answers, 0, or -errno after an error message. */
static int ask_segment(const struct fsd_floating *a)
{
	AUTO_CLOSE const int fd = fsd_neighbour_open(a);
	const int rv = fd < 0 ? fd : fsd_neighbour_probe(fd, a);

	if (rv < 0)
		fsd_complain("cannot ask whether %s is in use on %s: %s%s", a->text, a->device,
			     strerror(-rv), rv == -EPERM ? ": run this command as root" : "");
	return rv;
}

int fsd_address_locate(const struct fsd_floating *a, enum fsd_holder *out)
{
	char device[IF_NAMESIZE];
	int rv = fsd_iproute_find(a, device);

	*out = FSD_HELD_HERE;
	if (rv || device[0])
		return rv;
	rv = ask_segment(a);
	*out = rv > 0 ? FSD_HELD_ELSEWHERE : FSD_HELD_NOWHERE;
	return rv < 0 ? rv : 0;
}

static int check_unused(const struct fsd_floating *a)
{
	const int rv = ask_segment(a);

	if (rv > 0)
		fsd_complain(
			"another machine on %s has %s already: choose a free address, which no "
			"machine has in its configuration and no DHCP server hands out",
			a->device, a->text);
	return rv > 0 ? -EADDRINUSE : rv;
}

int fsd_address_check(const char *text, const char *device)
{
	struct fsd_floating a;
	bool is_held = false;
	int rv = fsd_address_parse(text, &a);

	if (!rv)
		rv = place(&a, device, &is_held);
	return rv || is_held ? rv : check_unused(&a);
}

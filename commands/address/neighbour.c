#include "address/neighbour.h"

#include <assert.h>
#include <ifaddrs.h>
#include <netinet/icmp6.h>
#include <netinet/if_ether.h>
#include <netpacket/packet.h>
#include <poll.h>
#include <string.h>
#include <sys/ioctl.h>
#include "raftlog.h"
#include "scope.h"

#define PROBES 3
#define PROBE_MS 300
#define HOP_LIMIT 255 /* receivers drop any other */

/* A solicitation and an advertisement have the same layout: RFC 4861, 4.3 and 4.4. */
struct discovery {
	struct nd_neighbor_advert head;
	struct nd_opt_hdr option;
	uint8_t mac[ETH_ALEN];
};

static_assert(sizeof(struct discovery) == 32, "the message has no padding");

enum purpose { ANNOUNCE, PROBE };

static bool is_v4(const struct fsd_floating *a)
{
	return a->ip.any.sa_family == AF_INET;
}

int fsd_neighbour_own_mac(const struct fsd_floating *a, uint8_t mac[ETH_ALEN])
{
	AUTO_CLOSE const int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	struct ifreq request = {0};

	memcpy(request.ifr_name, a->device, sizeof(request.ifr_name));
	if (fd < 0 || ioctl(fd, SIOCGIFHWADDR, &request))
		return -errno;
	memcpy(mac, request.ifr_hwaddr.sa_data, ETH_ALEN);
	return request.ifr_hwaddr.sa_family == ARPHRD_ETHER ? 0 : -EMEDIUMTYPE;
}

int fsd_neighbour_open(const struct fsd_floating *a)
{
	const int flags = SOCK_CLOEXEC | SOCK_NONBLOCK, hops = HOP_LIMIT;
	AUTO_CLOSE int fd = is_v4(a) ? socket(AF_PACKET, SOCK_DGRAM | flags, 0)
				     : socket(AF_INET6, SOCK_RAW | flags, IPPROTO_ICMPV6);
	struct icmp6_filter nothing;
	const int loops = 0;

	if (fd < 0)
		return -errno;
	ICMP6_FILTER_SETBLOCKALL(&nothing);
	/* Until it has sent a message, neither kind of socket receives anything. */
	if (!is_v4(a) &&
	    (setsockopt(fd, IPPROTO_IPV6, IPV6_MULTICAST_HOPS, &hops, sizeof(hops)) ||
	     setsockopt(fd, IPPROTO_IPV6, IPV6_MULTICAST_LOOP, &loops, sizeof(loops)) ||
	     setsockopt(fd, IPPROTO_ICMPV6, ICMP6_FILTER, &nothing, sizeof(nothing))))
		return -errno;
	return TAKE_FD(fd);
}

static struct sockaddr_ll arp_broadcast(const struct fsd_floating *a)
{
	struct sockaddr_ll all = {.sll_family = AF_PACKET,
				  .sll_protocol = htons(ETH_P_ARP),
				  .sll_ifindex = (int)if_nametoindex(a->device),
				  .sll_halen = ETH_ALEN};

	memset(all.sll_addr, 0xff, ETH_ALEN);
	return all;
}

/* Sends an ARP request for the address. An announcement names it as the sender too, and a probe names no sender. */
static int send_arp(int fd, const struct fsd_floating *a, enum purpose purpose)
{
	const struct sockaddr_ll all = arp_broadcast(a);
	struct ether_arp arp = {.ea_hdr = {.ar_hrd = htons(ARPHRD_ETHER),
					   .ar_pro = htons(ETH_P_IP),
					   .ar_hln = ETH_ALEN,
					   .ar_pln = sizeof(arp.arp_spa),
					   .ar_op = htons(ARPOP_REQUEST)}};
	const int rv = fsd_neighbour_own_mac(a, arp.arp_sha);

	if (rv)
		return rv;
	memcpy(arp.arp_tpa, &a->ip.v4.sin_addr, sizeof(arp.arp_tpa));
	if (purpose == ANNOUNCE)
		memcpy(arp.arp_spa, arp.arp_tpa, sizeof(arp.arp_spa));
	if (sendto(fd, &arp, sizeof(arp), 0, (const struct sockaddr *)&all, sizeof(all)) < 0)
		return -errno;
	return 0;
}

/* Sends an IPv6 neighbour advertisement to all nodes, or for a probe a solicitation to the address's solicited-node group.
 * The kernel adds the checksum. */
static int send_discovery(int fd, const struct fsd_floating *a, enum purpose purpose)
{
	struct sockaddr_in6 to = {.sin6_family = AF_INET6,
				  .sin6_addr.s6_addr = {0xff, 0x02, [15] = 1},
				  .sin6_scope_id = if_nametoindex(a->device)};
	struct discovery message = {.head.nd_na_target = a->ip.v6.sin6_addr,
				    .option.nd_opt_len = 1};
	const int rv = fsd_neighbour_own_mac(a, message.mac);

	if (rv)
		return rv;
	if (purpose == ANNOUNCE) {
		message.head.nd_na_type = ND_NEIGHBOR_ADVERT;
		message.head.nd_na_flags_reserved = ND_NA_FLAG_OVERRIDE;
		message.option.nd_opt_type = ND_OPT_TARGET_LINKADDR;
	} else {
		message.head.nd_na_type = ND_NEIGHBOR_SOLICIT;
		message.option.nd_opt_type = ND_OPT_SOURCE_LINKADDR;
		to.sin6_addr.s6_addr[11] = 1;
		to.sin6_addr.s6_addr[12] = 0xff;
		memcpy(&to.sin6_addr.s6_addr[13], &a->ip.v6.sin6_addr.s6_addr[13], 3);
	}
	if (sendto(fd, &message, sizeof(message), 0, (const struct sockaddr *)&to, sizeof(to)) < 0)
		return -errno;
	return 0;
}

static int listen_for_answers(int fd, const struct fsd_floating *a)
{
	const struct sockaddr_ll arp = arp_broadcast(a);
	struct icmp6_filter advertisements;

	if (is_v4(a))
		return bind(fd, (const struct sockaddr *)&arp, sizeof(arp)) ? -errno : 0;
	ICMP6_FILTER_SETBLOCKALL(&advertisements);
	ICMP6_FILTER_SETPASS(ND_NEIGHBOR_ADVERT, &advertisements);
	if (setsockopt(fd, IPPROTO_ICMPV6, ICMP6_FILTER, &advertisements, sizeof(advertisements)))
		return -errno;
	return 0;
}

/* Sends an announcement or a probe. It binds the socket again each time, because the device may have been created again. */
static int send_message(int fd, const struct fsd_floating *a, enum purpose purpose)
{
	const int rv = listen_for_answers(fd, a);

	if (rv)
		return rv;
	return is_v4(a) ? send_arp(fd, a, purpose) : send_discovery(fd, a, purpose);
}

int fsd_neighbour_announce(int fd, const struct fsd_floating *a)
{
	return send_message(fd, a, ANNOUNCE);
}

int fsd_neighbour_ask(int fd, const struct fsd_floating *a)
{
	return send_message(fd, a, PROBE);
}

/* Is it the address of one of this machine's interfaces? With two on the segment, a machine answers its own questions. */
static bool is_of_this_machine(const uint8_t mac[ETH_ALEN])
{
	struct ifaddrs *all;
	bool is_own = false;

	if (getifaddrs(&all))
		return false;
	for (const struct ifaddrs *i = all; i && !is_own; i = i->ifa_next) {
		const struct sockaddr_ll *link = (const void *)i->ifa_addr;

		is_own = link && link->sll_family == AF_PACKET &&
			 !memcmp(link->sll_addr, mac, ETH_ALEN);
	}
	freeifaddrs(all);
	return is_own;
}

bool fsd_neighbour_receives_claim(int fd, const struct fsd_floating *a)
{
	struct discovery message = {0};
	struct ether_arp arp;

	if (is_v4(a))
		return recv(fd, &arp, sizeof(arp), 0) == sizeof(arp) &&
		       !memcmp(arp.arp_spa, &a->ip.v4.sin_addr, sizeof(arp.arp_spa)) &&
		       !is_of_this_machine(arp.arp_sha);
	return recv(fd, &message, sizeof(message), 0) >= (ssize_t)sizeof(message.head) &&
	       IN6_ARE_ADDR_EQUAL(&message.head.nd_na_target, &a->ip.v6.sin6_addr) &&
	       (message.option.nd_opt_type != ND_OPT_TARGET_LINKADDR ||
		!is_of_this_machine(message.mac));
}

int fsd_neighbour_probe(int fd, const struct fsd_floating *a)
{
	struct pollfd answers = {.fd = fd, .events = POLLIN};
	int rv = 0;

	for (unsigned i = 0; !rv && i < PROBES; i++) {
		const uint64_t until_ms = rlog_clock_ms() + PROBE_MS;

		rv = fsd_neighbour_ask(fd, a);
		for (uint64_t now_ms; !rv && (now_ms = rlog_clock_ms()) < until_ms;)
			rv = poll(&answers, 1, (int)(until_ms - now_ms)) > 0 &&
			     fsd_neighbour_receives_claim(fd, a);
	}
	return rv;
}

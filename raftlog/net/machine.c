/* See machine.h. */
#include "net/machine.h"

#include <linux/tcp.h>
#include <netinet/in.h>
#include "net/inside.h"

#define LARGE_PACKET_BYTES 1200 /* less than this fits the MTU of any usual tunnel */

/* Reads the kernel's figures of the connection to node `id`. Returns false if there is none. */
static bool read_info(const struct rlog_net *net, uint64_t id, struct tcp_info *info)
{
	const struct rlog_link *link;
	socklen_t len = sizeof *info;

	SLIST_FOREACH(link, &net->links, entry)
		if (link->id == id && link->up && link->conn != NULL)
			return getsockopt(link->conn->fd, IPPROTO_TCP, TCP_INFO, info, &len) == 0;
	return false;
}

/* Does the peer's kernel keep its receive window closed? It then gets only probes, at growing intervals. One may be under
 * way, and the one before be ignored, because Linux limits the rate of such answers. */
static bool answers_window_probes(const struct tcp_info *info)
{
	return info->tcpi_notsent_bytes > 0 && info->tcpi_unacked == 0 &&
	       info->tcpi_snd_wnd < info->tcpi_snd_mss && info->tcpi_probes <= 2;
}

bool rlog_machine_answers(const struct rlog_net *net, uint64_t id, unsigned within_ms)
{
	struct tcp_info info = {0};

	return read_info(net, id, &info) &&
	       (info.tcpi_last_ack_recv < within_ms || answers_window_probes(&info));
}

uint32_t rlog_machine_packets(const struct rlog_net *net, uint64_t id, uint32_t *retransmitted)
{
	struct tcp_info info = {0};

	read_info(net, id, &info);
	*retransmitted = info.tcpi_total_retrans;
	return info.tcpi_data_segs_out;
}

bool rlog_machine_flows(const struct rlog_net *net, uint64_t id)
{
	struct tcp_info info = {0};

	return read_info(net, id, &info) && info.tcpi_retrans == 0 && info.tcpi_retransmits == 0 &&
	       info.tcpi_probes == 0;
}

bool rlog_machine_misses_large_packet(int fd)
{
	struct tcp_info info = {0};
	socklen_t len = sizeof info;

	return getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) == 0 &&
	       info.tcpi_retransmits > 0 &&
	       info.tcpi_bytes_sent >=
		       info.tcpi_bytes_retrans + info.tcpi_bytes_acked + LARGE_PACKET_BYTES;
}

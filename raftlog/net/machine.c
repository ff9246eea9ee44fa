/* See machine.h. */
#include "net/machine.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include "net/inside.h"

bool rlog_machine_answers(const struct rlog_net *net, uint64_t id, unsigned within_ms)
{
	const struct rlog_link *link;
	struct tcp_info info;
	socklen_t len = sizeof info;

	SLIST_FOREACH(link, &net->links, entry)
		if (link->id == id && link->up && link->conn != NULL)
			return getsockopt(link->conn->fd, IPPROTO_TCP, TCP_INFO, &info, &len) ==
				       0 &&
			       info.tcpi_last_ack_recv < within_ms;
	return false;
}

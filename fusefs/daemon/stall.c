/* A handler never waits, so its age alone decides. A pending request may wait for a majority, or for a large
 * transaction. It is stuck when nothing happens that could end its wait, or when it has outlived every timeout.
 */
#include "daemon/stall.h"

unsigned fsd_stall_seconds(const struct fsd_stall *s)
{
	const bool forgotten = s->pending_s >= FSD_STUCK_SECONDS && s->idle_s >= FSD_STUCK_SECONDS;
	const bool overdue =
		s->serves && s->pending_s >= s->commit_timeout_s + FSD_STUCK_BUSY_SECONDS;

	if (s->handler_s >= FSD_STUCK_SECONDS)
		return s->handler_s;
	return forgotten || overdue ? s->pending_s : 0;
}

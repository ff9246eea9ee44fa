#include "clients/freshness.h"

#include "clients/history.h"

void change_acknowledge(struct change *c)
{
	c->acknowledged_at = history_now();
	c->node = process_node()->index;
	c->readers = 0;
}

bool change_is_due(const struct change *c, uint64_t read_at)
{
	return c->acknowledged_at && c->acknowledged_at < read_at &&
	       c->readers >> process_node()->index & 1;
}

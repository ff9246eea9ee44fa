/* The sending side of a snapshot transfer, and of the stream to an archive. */
#ifndef WALREPL_REPAIR_PAGE_SERVER_H
#define WALREPL_REPAIR_PAGE_SERVER_H

#include "base/wrep.h"

void wrep_page_server_start(struct wrep *w, int fd, uint64_t from_id);
void wrep_page_servers_stop(struct wrep *w); /* ends them, and waits */

#endif

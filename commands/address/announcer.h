/* Decides when a holder announces its addresses. It works in rounds, about one a second.
 *
 * Two machines can have an address at once: a paused leader's `run` needs some seconds to give up on its daemon, and a suspended
 * machine continues where it was. Neighbours believe the last announcement. So only a new holder announces without asking. Later it
 * first asks the segment, and stays silent while another machine answers. That also works if its clock stood still with the machine.
 *
 * An address is announced three times when it is new, when another machine has let it go, and after a pause. RFC 4861, 7.2.6, allows
 * no more for IPv6, whose neighbours notice a wrong entry by themselves. A router may keep an ARP entry for hours, so an IPv4 address
 * is also announced in every second round.
 *
 * A switch that inspects ARP shuts a port down at over 15 packets a second. So addresses take turns, and a round has at most eight.
 * [main thread]
 */
#ifndef COMMANDS_ADDRESS_ANNOUNCER_H
#define COMMANDS_ADDRESS_ANNOUNCER_H

#include <stddef.h>
#include "address/floating.h"

struct fsd_announcer;

/* Borrows 1 to FSD_ADDRESSES_MAX parsed addresses, and `stop_fd`, which ends every wait while it is readable. None of them is
 * announced yet. Returns 0, or -errno after an error message. */
int fsd_announcer_open(const struct fsd_floating *addresses, size_t count, int stop_fd,
		       struct fsd_announcer **out);
void fsd_announcer_close(struct fsd_announcer *announcer);

/* Begins to announce the address with this index, which must be placed. Returns 0, or -errno after an error message. */
int fsd_announcer_begin(struct fsd_announcer *announcer, size_t index);
void fsd_announcer_end(struct fsd_announcer *announcer, size_t index);

/* Waits until the next round is due, and makes it. The first is due at once. The machine must have the begun addresses. A failure is logged,
 * and tried again in a later round. Returns false if `stop_fd` is readable. */
bool fsd_announcer_make_round(struct fsd_announcer *announcer);

/* Has another machine answered for the address with this index too, for longer than a move explains? */
bool fsd_announcer_is_taken(const struct fsd_announcer *announcer, size_t index);

#endif

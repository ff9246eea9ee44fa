/* Leadership goes to another node: when this one ends, and when nobody can see its mount any more.
 *
 * After `umount -l` the applications that still have files open go on, but no new one comes. The node should
 * not lead then: those on other nodes would be writing through it for as long as a forgotten process lives. It
 * stays a voter, and whenever it is elected again it hands leadership over again.
 */
#ifndef FUSEFS_HANDOVER_H
#define FUSEFS_HANDOVER_H

#include <stdint.h>

struct fsd;

/* Does this node lead, beside other voters? [any thread] */
bool fsd_leads_others(struct fsd *fs);

/* Hand it over, if this node leads others. Waits. `why` as in fsd_monitor_gives(). */
void fsd_hand_over(struct fsd *fs, const char *why);

/* The task that hands leadership over after an unmount. Stopping waits for a transfer under way. [main thread] */
void fsd_handover_start(struct fsd *fs);
void fsd_handover_stop(void);
/* The mount is not visible, and this node's role may have changed: hand leadership over if it leads. [any thread] */
void fsd_handover_look(void);

/* As rlog_transfer(), but open transactions get a moment to end. `why` as in fsd_monitor_gives(). */
int fsd_transfer(struct fsd *fs, uint64_t to, unsigned timeout_ms, const char *why);

#endif

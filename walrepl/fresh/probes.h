/* How a leader knows that it has no successor yet.
 *
 * A leader that is cut off or paused does not learn of an election. So it *probes* the members, and each one that follows it in
 * that term echoes the probe. No successor is elected within the shortest election timeout after a probe that a majority has
 * echoed. Raft's acknowledgements cannot serve for this: they carry no time, and may have waited in a socket during a pause.
 *
 * Only raftlog's thread calls these functions.
 */
#ifndef WALREPL_FRESH_PROBES_H
#define WALREPL_FRESH_PROBES_H

#include "base/wrep.h"
#include "fresh/confirmations.h"

/* This flag makes a WREP_FRESH_LEASE a probe, and a WREP_FRESH_RENEW its echo. `subject` is the term, and `version` the leader's
 * clock at the probe. */
#define WREP_FRESH_PROBE 0x80U

/* Flag of a WREP_FRESH_RENEW: the node has strict reads. */
#define WREP_RENEW_STRICT 0x40U

#define WREP_DRIFT_SHARE 16U /* a node counts on another one's time for all but this part */

/* Zero it at the beginning of each term. */
struct wrep_probes {
	uint64_t sent_ms;
	struct wrep_echo {
		uint64_t node, probed_ms;
	} echoes[RLOG_MEMBERS_MAX]; /* the latest of each member */
};

void wrep_probes_send(struct wrep_probes *p, struct wrep *w, uint64_t term);
/* Echoes a probe, or notes an echo. True: wrep_probes_unrivalled_until_ms() has risen. */
bool wrep_probes_told(struct wrep_probes *p, struct wrep *w, const struct rlog_view *view,
		      uint64_t from, const struct wrep_fresh_note *note);
/* Until when this leader has no successor, unless it asks for one; 0: it cannot tell. */
uint64_t wrep_probes_unrivalled_until_ms(const struct wrep_probes *p, struct wrep *w);
/* Are the echoes of `node` more than an election timeout behind the probes? False until its first echo of the term. */
bool wrep_probes_is_overdue(const struct wrep_probes *p, struct wrep *w, uint64_t node);

#endif

/* The messages about fresh reads. They travel as notes of raftlog, from format level 6 on.
 *
 *	0     1      2        10       18
 *	kind  flags  subject  version
 *
 * Numbers are little-endian. A subject is one of:
 *
 *	the ID of a database          its content; `version` is the database's version
 *	WREP_SUBJECT_NAMES            all names and directories; `version` is an index of the Raft log
 *	WREP_SUBJECT_NAMES | an ID    the same, and the attributes of that database
 *	WREP_SUBJECT_FIRST | an ID    all names, and that database's first commit where applications have it open
 *
 * The messages about read leases (stale.h) exist from format level 7 on, and use the two numbers otherwise:
 *
 *	                     subject               version
 *	RENEW                the lease's serial    the sender's clock, in milliseconds
 *	LEASE                the same              the end of the lease, on that clock
 *	SUSPEND, SUSPENDED   the ID of a node      the writer's clock, at its request
 *
 * Pure.
 */
#ifndef WALREPL_FRESH_NOTE_H
#define WALREPL_FRESH_NOTE_H

#include <stdbool.h>
#include <stdint.h>
#include "raftlog.h"

#define WREP_SUBJECT_NAMES (UINT64_C(1) << 63)
#define WREP_SUBJECT_FIRST (UINT64_C(3) << 62) /* includes WREP_SUBJECT_NAMES */

/* The ID in a subject, or 0. */
static inline uint64_t wrep_subject_id(uint64_t subject)
{
	return subject & ~WREP_SUBJECT_FIRST;
}

static inline bool wrep_subject_is_first(uint64_t subject)
{
	return (subject & WREP_SUBJECT_FIRST) == WREP_SUBJECT_FIRST;
}

enum wrep_fresh_kind {
	/* From a writer's node. */
	WREP_FRESH_CONFIRM = 0x60, /* asks for WREP_FRESH_SHOWN */
	/* From a reader's node. */
	WREP_FRESH_SHOWN,     /* no read that begins here from now on sees less than `version` */
	WREP_FRESH_LOCKED,    /* an application's lock on this one database keeps `version` out */
	WREP_FRESH_PROGRESS,  /* the node is applying a large transaction of the subject */
	WREP_FRESH_EVENTUAL,  /* the node does not want to be waited for */
	WREP_FRESH_ASK_AGAIN, /* the node can answer only once `version` is committed */
	WREP_FRESH_HELLO,     /* the node can answer, and wants to be waited for */
	/* To the leader. */
	WREP_FRESH_RENEW,
	WREP_FRESH_SUSPEND, /* a writer wants to stop waiting for a node */
	/* From the leader. */
	WREP_FRESH_LEASE,
	WREP_FRESH_REVOKE,    /* the node is suspended */
	WREP_FRESH_SUSPENDED, /* that node has no lease, and gets none for WREP_SUSPENSION_MS */
	WREP_FRESH_END,
};

/* Flags of WREP_FRESH_CONFIRM. */
#define WREP_CONFIRM_COMMITTED 1U /* otherwise the version is only submitted, and may never come */
#define WREP_CONFIRM_REPEATED 2U
#define WREP_CONFIRM_UNAWAITED 4U /* the writer does not wait, because the node is late */
/* Flags of WREP_FRESH_RENEW. */
#define WREP_RENEW_NEW 1U  /* the node has no lease */
#define WREP_RENEW_NONE 2U /* ... and wants none yet */
/* Flag of WREP_FRESH_SUSPEND. */
#define WREP_SUSPEND_IF_OUT 1U /* only if the node neither has a lease nor asks for one */

struct wrep_fresh_note {
	enum wrep_fresh_kind kind;
	uint8_t flags;
	uint64_t subject, version;
};

/* Does the first byte belong to these messages, also to kinds that a later release adds? */
bool wrep_fresh_note_is_ours(const struct rlog_note *bytes);
void wrep_fresh_note_encode(const struct wrep_fresh_note *note, struct rlog_note *out);
/* False: the bytes are not a message that this release knows. */
bool wrep_fresh_note_decode(const struct rlog_note *bytes, struct wrep_fresh_note *out);

#endif

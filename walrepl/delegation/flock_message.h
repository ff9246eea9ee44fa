/* The messages about flock, inside WREP_MSG_FLOCK_REPORT and WREP_MSG_FLOCK_VERDICT (message.h):
 *
 *	flags       type in the low four bits; 0x10 exclusive, 0x20 LOCK_NB, 0x40 adopted,
 *	            0x80 has lost
 *	id          file
 *	index       ticket
 *	node        value
 *	readers[0]  time_ms
 *	readers[1]  process
 *
 * A clock is only ever compared with itself: a time that comes from the other side is sent back, or added to.
 */
#ifndef WALREPL_DELEGATION_FLOCK_MESSAGE_H
#define WALREPL_DELEGATION_FLOCK_MESSAGE_H

#include "delegation/message.h"

enum wrep_flock_type {
	/* From a node. `time_ms` is its clock. */
	WREP_FLOCK_MSG_BEGIN, /* a CLAIM or an ASK for all that it has follows, and then END */
	WREP_FLOCK_MSG_END,
	WREP_FLOCK_MSG_CLAIM,
	WREP_FLOCK_MSG_ASK, /* `value`: the ticket of the lock that it converts, or 0 */
	WREP_FLOCK_MSG_RELEASE,
	WREP_FLOCK_MSG_KEPT, /* `value`: that of PROBED */
	WREP_FLOCK_MSG_ECHO, /* `value`: `time_ms` of CALL */
	/* From the leader. The first four are in the order of enum wrep_flock_verdict. */
	WREP_FLOCK_MSG_GRANTED, /* `time_ms`: the leader's `doubt` */
	WREP_FLOCK_MSG_DENIED,
	WREP_FLOCK_MSG_DROPPED,
	WREP_FLOCK_MSG_PROBED, /* `value`: a serial number */
	WREP_FLOCK_MSG_CALL,   /* `time_ms`: the leader's clock */
	WREP_FLOCK_MSG_LEASE, /* until `time_ms` of the node's clock; `value`: the length of a full lease */
};

struct wrep_flock_message {
	enum wrep_flock_type type;
	bool is_exclusive, is_try;
	bool is_adopted; /* CLAIM: the lock has held within its node so far */
	bool has_lost;	 /* the node has lost a lock lately */
	uint64_t file, ticket, value, time_ms;
	uint32_t process;
};

static inline struct wrep_message wrep_flock_pack(const struct wrep_flock_message *m)
{
	return (struct wrep_message){
		.kind = m->type < WREP_FLOCK_MSG_GRANTED ? WREP_MSG_FLOCK_REPORT
							 : WREP_MSG_FLOCK_VERDICT,
		.flags = (uint8_t)(m->type | (m->is_exclusive ? 0x10u : 0) |
				   (m->is_try ? 0x20u : 0) | (m->is_adopted ? 0x40u : 0) |
				   (m->has_lost ? 0x80u : 0)),
		.id = m->file,
		.index = m->ticket,
		.node = m->value,
		.reader_count = 2,
		.readers = {m->time_ms, m->process},
	};
}

/* False: it is not a message about flock. */
static inline bool wrep_flock_unpack(const struct wrep_message *m, struct wrep_flock_message *out)
{
	if ((m->kind != WREP_MSG_FLOCK_REPORT && m->kind != WREP_MSG_FLOCK_VERDICT) ||
	    m->reader_count != 2 || (m->flags & 0xfu) > WREP_FLOCK_MSG_LEASE)
		return false;
	*out = (struct wrep_flock_message){
		.type = m->flags & 0xfu,
		.is_exclusive = m->flags & 0x10u,
		.is_try = m->flags & 0x20u,
		.is_adopted = m->flags & 0x40u,
		.has_lost = m->flags & 0x80u,
		.file = m->id,
		.ticket = m->index,
		.value = m->node,
		.time_ms = m->readers[0],
		.process = (uint32_t)m->readers[1],
	};
	return true;
}

#endif

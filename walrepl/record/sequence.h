/* The `sequence` of a transaction's entries. Replication only compares it, and `dqlitefs log` reads the node from it.
 *
 *   bit 63: 1 | bits 31 to 62: the ID of the node that wrote | bits 0 to 30: a count, which wraps around
 *
 * The count only has to tell a transaction from the unfinished one of the same process and database.
 * Up to release 0.10.0 the whole number was a count, so bit 63 was 0.
 */
#ifndef WALREPL_RECORD_SEQUENCE_H
#define WALREPL_RECORD_SEQUENCE_H

#include <stdint.h>

static inline uint64_t wrep_sequence_make(uint32_t node, uint64_t count)
{
	return UINT64_C(1) << 63 | (uint64_t)node << 31 | (count & INT32_MAX);
}

/* Returns 0 if the sequence names no node. */
static inline uint32_t wrep_sequence_node(uint64_t sequence)
{
	return sequence >> 63 ? (uint32_t)(sequence >> 31) : 0;
}

#endif

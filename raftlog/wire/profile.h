/* A node's profile on the wire: its program version, its election timeout and its policy (policy.h). */
#ifndef RAFTLOG_WIRE_PROFILE_H
#define RAFTLOG_WIRE_PROFILE_H

#include "base/policy_file.h"
#include "raftlog.h"

struct rlog_wire_profile {
	char version[RLOG_VERSION_SIZE];
	struct rlog_policy policy;
	bool policy_is_stored;
	bool knows_tokens; /* false: the sender runs 0.10.0, whose policy has no round and no used tokens */
	bool always_open, is_tiebreaker, is_contradicted; /* as in struct rlog_profile */
	bool continues;					  /* see net/split.c */
	/* Its election timeout, and that of its previous run while a lease may rest on it; 0: it tells none. */
	unsigned timeout_ms, previous_timeout_ms;
};

void rlog_profile_write(const struct rlog_wire_profile *profile, struct rlog_note *out);
/* Decodes a note as a profile. Returns false if it is not a sound one. */
bool rlog_profile_read(const struct rlog_note *note, struct rlog_wire_profile *out);

#endif

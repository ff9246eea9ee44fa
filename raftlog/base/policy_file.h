/* The policy (policy.h) as a value, and its file. [any thread] */
#ifndef RAFTLOG_POLICY_FILE_H
#define RAFTLOG_POLICY_FILE_H

#include <stdbool.h>
#include <stdint.h>

#define RLOG_HOLD_SERIAL_MAX ((uint64_t)1 << 62)

/* All zeros: no operator has decided anything. */
struct rlog_policy {
	uint64_t
		hold_serial; /* orders the decisions about the hold; at most RLOG_HOLD_SERIAL_MAX */
	uint16_t hold_level; /* 0: no hold */
	bool closed;	     /* open joining has been ended */
};

/* Returns `policy` with a newer decision about the hold. */
struct rlog_policy rlog_policy_with_hold(struct rlog_policy policy, unsigned level);
/* Combines two policies. The result does not depend on the order in which a node hears of them. */
struct rlog_policy rlog_policy_merge(struct rlog_policy a, struct rlog_policy b);
bool rlog_policy_equal(struct rlog_policy a, struct rlog_policy b);

/* Reads the policy file. A missing file reads as all zeros. Returns 0, -EBADMSG (damaged), or -errno. */
int rlog_policy_read(const char *path, struct rlog_policy *out);
/* Replaces the file atomically. It is durable when this returns 0. Returns -errno otherwise. */
int rlog_policy_write(const char *path, struct rlog_policy policy);

#endif

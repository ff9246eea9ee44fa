/* The policy (policy.h) as a value, and its file. [any thread] */
#ifndef RAFTLOG_POLICY_FILE_H
#define RAFTLOG_POLICY_FILE_H

#include <stdint.h>
#include "token.h"

#define RLOG_HOLD_SERIAL_MAX ((uint64_t)1 << 62)
#define RLOG_USED_TOKENS_MAX 24

struct rlog_used_token {
	uint64_t serial;
	uint64_t
		claim; /* of the node that has used it; 0: two nodes have, under different leaders */
};

/* All zeros: no operator has decided anything. */
struct rlog_policy {
	uint64_t
		hold_serial; /* orders the decisions about the hold; at most RLOG_HOLD_SERIAL_MAX */
	uint16_t hold_level; /* 0: no hold */
	bool closed;	     /* ends the first hour, in which a leader of 0.10.0 admits any node */
	uint32_t round;	     /* of tokens */
	/* The newest first. When the list is full, all older tokens are void. */
	unsigned used_count;
	struct rlog_used_token used[RLOG_USED_TOKENS_MAX];
};

/* Returns `policy` with a newer decision about the hold. */
struct rlog_policy rlog_policy_with_hold(struct rlog_policy policy, unsigned level);
/* Returns `policy` with a new round of tokens. */
struct rlog_policy rlog_policy_with_new_round(struct rlog_policy policy);
/* Returns `policy` with that token among the used ones. */
struct rlog_policy rlog_policy_with_used(struct rlog_policy policy, struct rlog_used_token token);
/* Combines two policies. The result does not depend on the order in which a node hears of them. */
struct rlog_policy rlog_policy_merge(struct rlog_policy a, struct rlog_policy b);
bool rlog_policy_equal(struct rlog_policy a, struct rlog_policy b);

enum rlog_token_state { RLOG_TOKEN_VALID, RLOG_TOKEN_USED, RLOG_TOKEN_EXPIRED, RLOG_TOKEN_VOID };
/* Judges the token of a node with that claim. `now` is in seconds since 1970. */
enum rlog_token_state rlog_policy_judge(const struct rlog_policy *policy,
					const struct rlog_ticket *ticket, uint64_t claim,
					uint64_t now);

/* Reads the policy file. A missing file reads as all zeros. Returns 0, -EBADMSG (damaged), or -errno. */
int rlog_policy_read(const char *path, struct rlog_policy *out);
/* Replaces the file atomically. It is durable when this returns 0. Returns -errno otherwise. */
int rlog_policy_write(const char *path, struct rlog_policy policy);

#endif

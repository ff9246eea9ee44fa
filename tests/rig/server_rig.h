/* One server, one of three voters: the test is its network, its clock and its owner. */
#ifndef SERVER_RIG_H
#define SERVER_RIG_H

#include <setjmp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "../sim/memdisk.h"
#include "log/log.h"
#include "server/inside.h"

enum { CLUSTER = 77, SELF = 1, OTHER = 2, THIRD = 3, SENT_MAX = 1024 };

struct rig {
	struct memdisk *disk;
	struct rlog_log *log;
	struct rlog_server *server;
	uint64_t now;
	bool writing, full;
	bool hangs; /* the disk: no write ends, and no read */
	bool probing;
	/* the indexes of membership changes among the entries sent */
	uint64_t change_at, second_change_at;
	/* what it sent, without payloads */
	struct {
		uint64_t to;
		struct rlog_message m;
	} sent[SENT_MAX];
	unsigned sent_count;
	/* what its owner was told */
	uint64_t applied[512];
	unsigned applied_count, needs_state, refused, unknown, committed, caught_up;
	/* of the others: which answer, as followers, and how often they were told to take over */
	bool lives[THIRD + 1];
	unsigned asked[THIRD + 1];
	bool machines_answer; /* even for a node that does not */
	/* of all: the first entry that the files lack; 0: none */
	uint64_t missing[THIRD + 1];
	uint16_t zone[THIRD + 1]; /* as the others say */
};

/* The three voters, and `standbys` more. */
struct rlog_buf *membership_with(unsigned standbys);
struct rlog_buf *membership(void);

/* A node of the cluster, with an empty log, as a follower at 1000 ms. */
struct rig *rig_new(void);
void rig_free(struct rig *r);
/* Power fails; and comes back. */
void stop(struct rig *r);
void start(struct rig *r);
/* `done` of the requests that a test submits. */
void on_done(struct rlog_request *req, enum rlog_outcome outcome);

/* Turns, until nothing moves. */
void turns(struct rig *r);
/* Time passes, and those of the others that live answer what they are sent. */
void pass(struct rig *r, unsigned ms);
/* Entries [prev + 1, prev + count] of `term` from the leader of `leader_term`, node 2; of 1000 bytes. */
void send_entries(struct rig *r, uint64_t leader_term, uint64_t prev, uint64_t prev_term,
		  uint64_t term, unsigned count, uint64_t commit);
/* The answer to it. */
struct raft_append_entries_result answer(struct rig *r);
/* This server becomes the leader, by the vote of node 2. */
void lead(struct rig *r);

#endif

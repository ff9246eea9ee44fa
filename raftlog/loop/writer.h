/* The log's write. All of it is the loop thread's, but where it says otherwise. */
#ifndef RAFTLOG_WRITER_H
#define RAFTLOG_WRITER_H

#include <stdbool.h>
#include <stdint.h>
#include "delays.h"
#include "log/disk.h"
#include "log/log.h"
#include "ring/helper.h"
#include "ring/ring.h"

struct rlog_writer;

struct rlog_writer_owner {
	void *ctx;
	/* The write is durable (its bytes), or failed (-errno). */
	void (*written)(void *ctx, int64_t result);
	/* rlog_writer_finish() has something to do. [another thread] */
	void (*wake)(void *ctx);
};

/* 0 or -errno. [any thread] */
int rlog_writer_open(struct rlog_writer **out, struct rlog_disk *disk,
		     const struct rlog_writer_owner *owner);
/* Before the first write. */
void rlog_writer_use(struct rlog_writer *w, struct rlog_ring *ring);
/* Nothing is being written, and the loop has ended. NULL is allowed. */
void rlog_writer_close(struct rlog_writer *w);

/* Begin this write, which is the only one. */
void rlog_writer_begin(struct rlog_writer *w, const struct rlog_log_write *write);
/* Runs another short request to the disk on the writer's thread. rlog_writer_finish() calls its `done`. */
void rlog_writer_ask(struct rlog_writer *w, struct rlog_job *job);
bool rlog_writer_has_done(struct rlog_writer *w);
/* Call `written`, if that is due. */
void rlog_writer_finish(struct rlog_writer *w);

/* How long they took. [any thread] */
const struct rlog_delays *rlog_writer_delays(const struct rlog_writer *w);

#endif

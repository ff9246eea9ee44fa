/* The loop thread and what it owns; rlog.c is what others see of it.
 *
 * One thread owns libraft, the log, the ring and the sockets. Other threads come in by one inbox:
 * rlog_submit() pushes on a lock-free stack, threads that wait for the loop are in `calls`; then they wake
 * the loop if it sleeps. Nobody calls out holding a lock.
 */
#ifndef RAFTLOG_LOOP_H
#define RAFTLOG_LOOP_H

#include <pthread.h>
#include "guarded.h"
#include "log/log.h"
#include "loop/calls.h"
#include "loop/writer.h"
#include "net/net.h"
#include "ring/helper.h"
#include "ring/ring.h"
#include "server/server.h"

/* A note of rlog_post(), in the inbox. Only `note.len` of the note's bytes are valid. */
struct rlog_posted {
	struct rlog_posted *next;
	uint64_t id, index; /* as for rlog_post_naming() */
	struct rlog_note note;
};

struct rlog {
	/* const after rlog_open() */
	struct rlog_self self;
	int listen_fd;
	char *policy_file; /* or NULL */
	struct rlog_callbacks cb;
	void *ctx;
	struct rlog_server_config server_config;
	pthread_t thread;
	struct rlog_helper *helper;
	struct rlog_writer *writer;
	struct rlog_calls *calls;
	struct {
		const char *const *peers; /* valid only during the start */
		struct rlog_policy policy;
		enum rlog_backend backend;
		char errmsg[RLOG_ERRMSG_SIZE]; /* the loop writes it before `started` */
	} start;

	/* the loop thread's */
	struct rlog_server *server;
	struct rlog_log *log;
	struct rlog_disk *disk;
	struct rlog_ring *ring;
	struct rlog_net *net;
	uint64_t now;
	uint64_t tick_ms; /* when `tick` is called next */
	uint64_t heartbeat_ms; /* when a heartbeat last made it due */
	bool storing;	  /* a thread is storing a snapshot */
	struct {
		int fd; /* const; any thread writes to it to wake the loop */
		struct rlog_op op;
		uint64_t value;
	} event;
	struct {
		struct rlog_op op;
		struct rlog_job job; /* replaces `op` without io_uring */
		bool job_out;
		int handle; /* of a file that is never written through it; negative: none */
		void *page; /* mapped, so that a late read overwrites no other memory */
	} probe;
	struct {
		struct rlog_job job;
		struct rlog_log_next *next; /* the server's */
	} extension;
	struct {
		uint64_t status_key,
			progress_key; /* rlog_server_moved() and rlog_server_advanced() */
		uint64_t status_ms;   /* until then, new indexes alone cause no whole status */
		bool status_due;
		unsigned status_needs; /* `format_needed` */
	} published;
	struct {
		bool is_out; /* the helper is making one */
		uint64_t retry_ms;
	} spare;
	uint64_t busy_ms; /* when the server last had something to do: rest.h */

	/* any thread's */
	struct {
		_Atomic(struct rlog_request *) submitted; /* newest first */
		_Atomic(struct rlog_posted *) posted;	  /* newest first */
		_Atomic bool post_failed;		  /* a note to this node found no memory */
		_Atomic(struct rlog_sync *) syncs;	  /* newest first */
		_Atomic bool forwards, switched;	  /* rlog_forward(); it has changed that */
		_Atomic bool sleeping;
		_Atomic bool stop;
		_Atomic bool resume;
		_Atomic bool dead; /* the loop has ended */
	} inbox;
	struct {
		_Atomic uint64_t until_ms; /* rlog_server_synced_until(), as last published */
		_Atomic bool may_have_successor;
		_Atomic uint64_t members_index;
		_Atomic uint64_t turn_ms; /* the time of the loop's last turn */
	} sync;
	struct {
		_Atomic bool is_on;		 /* only the loop changes it, under `lock` */
		_Atomic uint64_t awake_until_ms; /* rlog_stay_awake() */
		pthread_cond_t has_ended;
	} rest;

	pthread_mutex_t lock;
	pthread_cond_t has_started;
	bool started GUARDED_BY(lock);
	int start_result GUARDED_BY(lock);
	struct rlog_status status GUARDED_BY(lock);
	bool is_relayed[RLOG_MEMBERS_MAX] GUARDED_BY(lock); /* of each member in `status` */
	char banner[RLOG_BANNER_SIZE] GUARDED_BY(lock);
};

void rlog_loop_log(struct rlog *l, char level, const char *fmt, ...)
	__attribute__((format(printf, 3, 4)));

/* A write has ended; for the writer, with the `struct rlog`. */
void rlog_loop_written(void *ctx, int64_t result);
void rlog_loop_close_probe(struct rlog *l); /* the loop has ended */
/* The loop, on its thread, with its `struct rlog`. */
void *rlog_loop_main(void *arg);
/* Something is in the inbox of the `struct rlog`. [any thread] */
void rlog_loop_wake(void *arg);

#endif

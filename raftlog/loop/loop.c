/* The loop thread: events in, one system call, events in.
 *
 * A turn takes what other threads left in the inbox and what the kernel completed, tells the server,
 * lets it submit everything that waits as one Raft step and one log write, puts the write and all
 * sends into the ring, and enters the kernel once: to start them and to sleep until the next event.
 * Only when committed entries are there to be handed up does it enter before, so that the next write
 * is on its way while they are handled.
 *
 * Others wake it only when it sleeps. It says so in `sleeping` before it looks into the inbox for the
 * last time; a submitter pushes first and looks at `sleeping` after: one of them sees the other.
 */
#include "loop/loop.h"

#include <assert.h>
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>
#include "base/address.h"
#include "joins.h"
#include "log/log.h"
#include "log/meta.h"
#include "net/machine.h"
#include "rest.h"
#include "silence.h"

#define LOOP_NICE (-10)
#define STATUS_MS 10 /* between two whole statuses, while only indexes move */
#define JITTER_SHARE 10 /* the tick waits this part of its period for the next heartbeat */
#define REST_AFTER_MS 1000

void rlog_loop_log(struct rlog *l, char level, const char *fmt, ...)
{
	char line[512];
	va_list ap;

	if (l->cb.log == NULL)
		return;
	va_start(ap, fmt);
	vsnprintf(line, sizeof line, fmt, ap);
	va_end(ap);
	l->cb.log(l->ctx, level, line);
}

void rlog_loop_wake(void *arg)
{
	struct rlog *l = arg;
	uint64_t one = 1;

	if (atomic_exchange(&l->inbox.sleeping, false)) {
		while (write(l->event.fd, &one, sizeof one) < 0 && errno == EINTR)
			;
	}
}

/* ---- the log write ------------------------------------------------------------------------ */

static void start_write(void *ctx, const struct rlog_log_write *w)
{
	rlog_writer_begin(((struct rlog *)ctx)->writer, w);
}

void rlog_loop_written(void *ctx, int64_t result)
{
	rlog_server_written(((struct rlog *)ctx)->server, result);
}

static struct rlog *of_extension_job(struct rlog_job *job)
{
	return (struct rlog *)((char *)job - offsetof(struct rlog, extension.job));
}

static void extension_run(struct rlog_job *job)
{
	struct rlog *l = of_extension_job(job);

	rlog_log_segment_make(l->disk, l->extension.next);
}

static void extension_done(struct rlog_job *job)
{
	rlog_server_extended(of_extension_job(job)->server);
}

static void start_extension(void *ctx, struct rlog_log_next *next)
{
	struct rlog *l = ctx;

	l->extension.next = next;
	l->extension.job = (struct rlog_job){.run = extension_run, .done = extension_done};
	rlog_writer_ask(l->writer, &l->extension.job);
}

/* ---- is the disk there? -------------------------------------------------------------------- */

static void probe_done(struct rlog_op *op, int result)
{
	struct rlog *l = (struct rlog *)((char *)op - offsetof(struct rlog, probe.op));

	(void)result; /* an error is an answer, too */
	rlog_server_probed(l->server);
}

static struct rlog *of_probe_job(struct rlog_job *job)
{
	return (struct rlog *)((char *)job - offsetof(struct rlog, probe.job));
}

static void probe_job_run(struct rlog_job *job)
{
	struct rlog *l = of_probe_job(job);

	l->disk->pread(l->disk, l->probe.handle, l->probe.page, RLOG_BLOCK, 0);
}

static void probe_job_done(struct rlog_job *job)
{
	struct rlog *l = of_probe_job(job);

	l->probe.job_out = false;
	rlog_server_probed(l->server);
}

static void start_probe(void *ctx)
{
	struct rlog *l = ctx;
	const struct rlog_io io = {.kind = RLOG_IO_PREAD,
				   .fd = l->probe.handle,
				   .buf = l->probe.page,
				   .len = RLOG_BLOCK};

	assert(!l->probe.job_out);
	if (rlog_ring_backend(l->ring) == RLOG_BACKEND_IO_URING) {
		rlog_ring_queue(l->ring, &l->probe.op, &io);
		return;
	}
	l->probe.job_out = true;
	rlog_writer_ask(l->writer, &l->probe.job);
}

/* Without it a leader notices later that its disk hangs. */
static void open_probe(struct rlog *l)
{
	void *page =
		mmap(NULL, RLOG_BLOCK, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

	l->probe.page = page == MAP_FAILED ? NULL : page;
	l->probe.handle = page == MAP_FAILED ? -1 : l->disk->open(l->disk, RLOG_META_NAME, false);
	l->probe.op.done = probe_done;
	l->probe.job.run = probe_job_run;
	l->probe.job.done = probe_job_done;
}

void rlog_loop_close_probe(struct rlog *l)
{
	if (l->probe.page != NULL)
		munmap(l->probe.page, RLOG_BLOCK);
	if (l->probe.page != NULL && l->probe.handle >= 0)
		l->disk->close(l->disk, l->probe.handle);
}

/* ---- the next segment ---------------------------------------------------------------------- */

#define SPARE_RETRY_MS 1000 /* after a spare segment could not be made */

struct spare_job {
	struct rlog_job job;
	struct rlog *l;
	struct rlog_disk *disk;
	struct rlog_log_spare spare;
	int result;
};

static void spare_run(struct rlog_job *job)
{
	struct spare_job *j = (struct spare_job *)job;

	j->result = rlog_log_spare_make(j->disk, &j->spare);
}

static void spare_done(struct rlog_job *job)
{
	struct spare_job *j = (struct spare_job *)job;
	struct rlog *l = j->l;

	assert(l->spare.is_out);
	rlog_log_spare_end(l->log, j->result);
	l->spare.is_out = false;
	l->published.status_due = true;
	if (j->result < 0)
		l->spare.retry_ms = l->now + SPARE_RETRY_MS;
	free(j);
}

static void want_spare(struct rlog *l)
{
	struct spare_job *j;

	if (l->spare.is_out)
		return;
	/* Heartbeats see to it that somebody looks. */
	if (l->now >= l->spare.retry_ms)
		rlog_log_spare_again(l->log);
	j = calloc(1, sizeof *j);
	if (j == NULL)
		return;
	if (!rlog_log_spare_begin(l->log, &j->spare)) {
		free(j);
		return;
	}
	l->spare.is_out = true;
	j->job.run = spare_run;
	j->job.done = spare_done;
	j->l = l;
	j->disk = l->disk;
	rlog_helper_ask(l->helper, &j->job);
}

/* ---- the inbox ---------------------------------------------------------------------------- */

static void take_submissions(struct rlog *l)
{
	struct rlog_request *req, *next, *in_order = NULL;

	if (atomic_load_explicit(&l->inbox.submitted, memory_order_relaxed) == NULL)
		return;
	for (req = atomic_exchange(&l->inbox.submitted, NULL); req != NULL; req = next) {
		next = req->next;
		req->next = in_order;
		in_order = req;
	}
	for (req = in_order; req != NULL; req = next) {
		next = req->next;
		rlog_server_submit(l->server, req);
	}
}

static void take_syncs(struct rlog *l)
{
	struct rlog_sync *sync, *next;

	if (atomic_load(&l->inbox.syncs) == NULL)
		return;
	for (sync = atomic_exchange(&l->inbox.syncs, NULL); sync != NULL; sync = next) {
		next = sync->next;
		rlog_server_sync(l->server, sync);
	}
}

static void take_notes(struct rlog *l)
{
	struct rlog_posted *p, *next, *in_order = NULL;

	if (atomic_load_explicit(&l->inbox.post_failed, memory_order_relaxed))
		rlog_server_fail(l->server, "out of memory");
	if (atomic_load(&l->inbox.posted) == NULL)
		return;
	for (p = atomic_exchange(&l->inbox.posted, NULL); p != NULL; p = next) {
		next = p->next;
		p->next = in_order;
		in_order = p;
	}
	for (p = in_order; p != NULL; p = next) {
		next = p->next;
		if (p->id != l->self.id && p->index != 0)
			rlog_server_named(l->server, p->id, p->index);
		if (p->id != l->self.id)
			rlog_server_tell(l->server, p->id, &p->note);
		else if (l->cb.told != NULL && rlog_server_failure(l->server) == NULL)
			l->cb.told(l->ctx, p->id, &p->note);
		free(p);
	}
}

static void event_done(struct rlog_op *op, int result)
{
	struct rlog *l = (struct rlog *)((char *)op - offsetof(struct rlog, event.op));
	const struct rlog_io io = {.kind = RLOG_IO_READ_EVENT,
				   .fd = l->event.fd,
				   .buf = &l->event.value};

	(void)result;
	rlog_ring_queue(l->ring, op, &io);
}

/* ---- the status --------------------------------------------------------------------------- */

static void publish_status(struct rlog *l)
{
	struct rlog_status status;

	rlog_server_status(l->server, &status);
	status.removed = rlog_net_removed(l->net);
	status.refused_connections = rlog_net_refused(l->net);
	rlog_net_review_split(l->net, &status);
	rlog_net_describe(l->net, &status);
	rlog_net_describe_refusals(l->net, &status);
	status.backend = rlog_ring_backend(l->ring);
	l->published.status_needs = status.format_needed;
	/* The room of a log that cannot grow falls with every entry. */
	l->published.status_ms = status.log_room == UINT64_MAX ? l->now + STATUS_MS : 0;
	pthread_mutex_lock(&l->lock);
	l->status = status;
	for (unsigned i = 0; i < status.member_count; i++)
		l->is_relayed[i] = rlog_server_is_relayed(l->server, status.members[i].id);
	pthread_mutex_unlock(&l->lock);
}

/* Indexes move several times for each entry, and a whole status costs far more than they do. */
static void publish_changes(struct rlog *l)
{
	const uint64_t key = rlog_server_moved(l->server);
	const uint64_t progress = rlog_server_advanced(l->server);
	const bool advanced = progress != l->published.progress_key;

	if (key != l->published.status_key || l->published.status_due ||
	    (advanced && l->now >= l->published.status_ms)) {
		publish_status(l);
	} else if (advanced) {
		pthread_mutex_lock(&l->lock);
		rlog_server_progress(l->server, &l->status);
		pthread_mutex_unlock(&l->lock);
	}
	if (advanced || key != l->published.status_key)
		l->busy_ms = l->now;
	l->published.status_key = key;
	l->published.progress_key = progress;
	l->published.status_due = false;
}

/* ---- the loop ----------------------------------------------------------------------------- */

/* The time of this turn. */
static void set_now(struct rlog *l)
{
	l->now = rlog_clock_ms();
	rlog_net_now(l->net, l->now);
}

static void enter(struct rlog *l, uint64_t until_ms)
{
	int rv = rlog_ring_enter(l->ring, until_ms > l->now ? until_ms - l->now : 0);

	if (rv != 0)
		rlog_server_fail(l->server, "%s cannot continue: %s",
				 rlog_backend_name(rlog_ring_backend(l->ring)), strerror(-rv));
}

/* An idle node wakes for each heartbeat anyway. So the owner's tick follows the heartbeats while there are any: that saves a
 * wake-up, and the notes of the tick leave in one packet with the heartbeat or its answer. */
static void note_heartbeat(struct rlog *l, const struct rlog_message *m)
{
	if (m->type != RLOG_MSG_APPEND || m->append.count != 0 ||
	    l->now < l->heartbeat_ms + RLOG_TICK_MS / 2)
		return;
	l->heartbeat_ms = l->tick_ms = l->now;
}

/* What came in from other threads, from the kernel, and with the time. */
static void take_events(struct rlog *l)
{
	set_now(l);
	rlog_server_now(l->server, l->now);
	rlog_ring_complete(l->ring);
	take_submissions(l);
	if (atomic_exchange(&l->inbox.resume, false))
		rlog_server_resume(l->server);
	rlog_writer_finish(l->writer);
	rlog_helper_finish(l->helper);
	if (rlog_server_deadline(l->server) <= l->now) {
		rlog_server_tick(l->server);
		l->published.status_due =
			l->published.status_due || !rlog_server_has_deliveries(l->server);
	}
	if (rlog_net_deadline(l->net) <= l->now)
		rlog_net_tick(l->net);
	if (l->cb.tick != NULL && l->now >= l->tick_ms) {
		const bool rests = atomic_load(&l->rest.is_on);
		const unsigned ms = rests ? rlog_server_rest_period_ms(l->server) : RLOG_TICK_MS;

		if (rests) /* that saves its own periodic wake-up */
			rlog_net_tick(l->net);
		l->tick_ms = l->now + ms + (l->tick_ms == l->heartbeat_ms ? ms / JITTER_SHARE : 0);
		l->cb.tick(l->ctx);
		rlog_buf_trim();
	}
	take_notes(l);
	take_syncs(l);
	/* After the submissions, so that the switch applies to all that followed it. */
	if (atomic_exchange(&l->inbox.switched, false))
		rlog_server_forward(l->server, atomic_load(&l->inbox.forwards));
	rlog_calls_turn(l->calls);
}

static uint64_t earlier(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

/* Until the next event. */
static void sleep_until_event(struct rlog *l)
{
	uint64_t until = earlier(rlog_server_deadline(l->server),
				 earlier(rlog_net_deadline(l->net), rlog_calls_deadline(l->calls)));

	if (l->cb.tick != NULL)
		until = earlier(until, l->tick_ms);
	atomic_store(&l->inbox.sleeping, true);
	if (atomic_load(&l->inbox.posted) != NULL || atomic_load(&l->inbox.syncs) != NULL ||
	    atomic_load(&l->inbox.switched))
		until = 0;
	if (rlog_calls_have_come(l->calls) || rlog_helper_has_done(l->helper) ||
	    rlog_writer_has_done(l->writer))
		until = 0;
	if (atomic_load(&l->inbox.submitted) != NULL || atomic_load(&l->inbox.stop) ||
	    atomic_load(&l->inbox.resume))
		until = 0;
	if (atomic_load(&l->rest.is_on) && l->now < atomic_load(&l->rest.awake_until_ms))
		until = 0;
	enter(l, until);
	atomic_store(&l->inbox.sleeping, false);
}

/* This must precede every message that lets another member deliver an entry. */
static void publish_synced(struct rlog *l)
{
	atomic_store(&l->sync.until_ms, rlog_server_synced_until(l->server));
	atomic_store(&l->sync.may_have_successor, rlog_server_may_have_successor(l->server));
	atomic_store(&l->sync.members_index, rlog_server_members_index(l->server));
	atomic_store(&l->sync.turn_ms, l->now);
}

/* Begins or ends the node's rest (rest.h). At its end, the owner's tick is due at once. */
static void review_rest(struct rlog *l)
{
	const bool rests = l->now >= l->busy_ms + REST_AFTER_MS &&
			   l->now >= atomic_load(&l->rest.awake_until_ms) &&
			   rlog_server_may_rest(l->server);

	if (rests == atomic_load(&l->rest.is_on))
		return;
	rlog_server_rest(l->server, rests);
	if (!rests)
		l->tick_ms = l->now;
	pthread_mutex_lock(&l->lock);
	atomic_store(&l->rest.is_on, rests);
	pthread_cond_broadcast(&l->rest.has_ended);
	pthread_mutex_unlock(&l->lock);
}

static void turn(struct rlog *l)
{
	take_events(l);
	rlog_server_turn(l->server);
	publish_synced(l);
	rlog_net_flush(l->net);
	if (rlog_server_has_deliveries(l->server)) {
		rlog_ring_submit(l->ring);
		/* A submitter that learns of its commit now finds it in the status. */
		publish_changes(l);
	}
	if (rlog_server_needs(l->server) != l->published.status_needs)
		publish_status(l); /* for `view` */
	rlog_server_deliver(l->server);
	publish_synced(l);
	take_notes(l);
	rlog_net_answer_joiners(l->net);
	rlog_net_flush(l->net);
	want_spare(l);
	publish_changes(l);
	rlog_calls_late(l->calls);
	review_rest(l);
	if (rlog_server_failure(l->server) == NULL)
		sleep_until_event(l);
}

/* ---- what the server and the connections call ---------------------------------------------- */

static int64_t server_room(void *ctx, uint64_t id, const char *address)
{
	return rlog_net_room(((struct rlog *)ctx)->net, id, address);
}

static void server_send(void *ctx, uint64_t id, const char *address, const struct rlog_message *m)
{
	note_heartbeat(ctx, m);
	rlog_net_send(((struct rlog *)ctx)->net, id, address, m);
}

static bool server_connected(void *ctx, uint64_t id)
{
	return rlog_net_connected(((struct rlog *)ctx)->net, id);
}

static bool server_machine_answers(void *ctx, uint64_t id, unsigned within_ms)
{
	return rlog_machine_answers(((struct rlog *)ctx)->net, id, within_ms);
}

static uint32_t server_packets(void *ctx, uint64_t id, uint32_t *retransmitted)
{
	return rlog_machine_packets(((struct rlog *)ctx)->net, id, retransmitted);
}

static bool server_flows(void *ctx, uint64_t id)
{
	return rlog_machine_flows(((struct rlog *)ctx)->net, id);
}

static bool server_abstains(void *ctx)
{
	return rlog_net_awaits_operator(((struct rlog *)ctx)->net);
}

static void server_members(void *ctx)
{
	struct rlog *l = ctx;
	struct rlog_member members[RLOG_MEMBERS_MAX];
	const char *address;

	if (l->server == NULL)
		return; /* rlog_server_new() is still at it; called again after */
	rlog_net_set_members(l->net, members, rlog_server_members(l->server, members),
			     rlog_server_leader(l->server, &address));
}

static void net_receive(void *ctx, uint64_t from, const char *address, struct rlog_message *m)
{
	note_heartbeat(ctx, m);
	rlog_server_receive(((struct rlog *)ctx)->server, from, address, m);
}

static void net_hears(void *ctx, uint64_t from, const char *address)
{
	rlog_server_hears(((struct rlog *)ctx)->server, from, address);
}

static void net_reads(void *ctx, uint64_t id, const char *address, unsigned level)
{
	rlog_server_reads(((struct rlog *)ctx)->server, id, address, level);
}

static void net_listens(void *ctx, uint64_t id, const char *address)
{
	rlog_server_listens(((struct rlog *)ctx)->server, id, address);
}

static void net_gone(void *ctx, uint64_t id)
{
	rlog_server_gone(((struct rlog *)ctx)->server, id);
}

static unsigned net_needs(void *ctx)
{
	return rlog_server_needs(((struct rlog *)ctx)->server);
}

static void net_format_limit(void *ctx, unsigned level)
{
	rlog_server_limit_format(((struct rlog *)ctx)->server, level);
}

static void net_timeouts(void *ctx, struct rlog_timeouts range)
{
	struct rlog *l = ctx;

	rlog_server_shortest_timeout(l->server, range.shortest_ms);
	if (l->cb.timeouts != NULL)
		l->cb.timeouts(l->ctx, range);
}

static void net_room(void *ctx, uint64_t id)
{
	rlog_server_room(((struct rlog *)ctx)->server, id);
}

static void net_stream(void *ctx, int fd, uint64_t from)
{
	struct rlog *l = ctx;

	l->cb.stream(l->ctx, fd, from);
}

static void net_changed(void *ctx)
{
	((struct rlog *)ctx)->published.status_due = true;
}

static void net_log(void *ctx, char level, const char *line)
{
	rlog_loop_log(ctx, level, "%s", line);
}

static _Atomic bool defers_joins;

void rlog_joins_defer(bool defers)
{
	defers_joins = defers;
}

static int net_add(void *ctx, uint64_t id, const char *address, uint64_t *index, uint64_t *term)
{
	if (defers_joins)
		return -EAGAIN;
	return rlog_server_add(((struct rlog *)ctx)->server, id, address, index, term);
}

static int net_outcome_of(void *ctx, uint64_t index, uint64_t term)
{
	return rlog_server_outcome_of(((struct rlog *)ctx)->server, index, term);
}

static uint64_t net_leader(void *ctx, const char **address)
{
	return rlog_server_leader(((struct rlog *)ctx)->server, address);
}

static void net_banner(void *ctx, char out[RLOG_BANNER_SIZE])
{
	struct rlog *l = ctx;

	pthread_mutex_lock(&l->lock);
	memcpy(out, l->banner, RLOG_BANNER_SIZE);
	pthread_mutex_unlock(&l->lock);
}

static int make_net(struct rlog *l)
{
	struct rlog_net_config config = {
		.self = l->self,
		.listen_fd = l->listen_fd,
		.peers = l->start.peers,
		.policy_file = l->policy_file,
		.policy = l->start.policy,
		.election_timeout_ms = l->server_config.election_timeout_ms != 0
					       ? l->server_config.election_timeout_ms
					       : RLOG_ELECTION_TIMEOUT_MS,
		.held_up_ms = l->server_config.refuses_forwarded ? RLOG_HELD_UP_MS : 0,
		.owner =
			{
				.ctx = l,
				.receive = net_receive,
				.hears = net_hears,
				.reads = net_reads,
				.listens = net_listens,
				.gone = net_gone,
				.needs = net_needs,
				.format_limit = net_format_limit,
				.timeouts = net_timeouts,
				.room = net_room,
				.stream = l->cb.stream != NULL ? net_stream : NULL,
				.changed = net_changed,
				.log = net_log,
				.add = net_add,
				.outcome_of = net_outcome_of,
				.leader = net_leader,
				.banner = net_banner,
			},
		.ring = l->ring,
		.helper = l->helper,
	};

	l->net = rlog_net_new(&config);
	return l->net != NULL ? 0 : -ENOMEM;
}

/* ---- life --------------------------------------------------------------------------------- */

static void report_start(struct rlog *l, int result)
{
	pthread_mutex_lock(&l->lock);
	l->start_result = result;
	l->started = true;
	pthread_cond_broadcast(&l->has_started);
	pthread_mutex_unlock(&l->lock);
}

static int make_server(struct rlog *l)
{
	l->server_config.io = (struct rlog_server_io){
		.ctx = l,
		.room = server_room,
		.send = server_send,
		.write = start_write,
		.members = server_members,
		.connected = server_connected,
		.probe = l->probe.handle >= 0 ? start_probe : NULL,
		.extend = start_extension,
		.machine_answers = server_machine_answers,
		.packets = server_packets,
		.flows = server_flows,
		.abstains = server_abstains,
	};
	return rlog_server_new(&l->server, &l->server_config, l->log, l->now, l->start.errmsg);
}

static int loop_start(struct rlog *l)
{
	char why[RLOG_ERRMSG_SIZE];
	int rv = rlog_ring_open(&l->ring, l->start.backend, why);

	if (rv != 0) {
		snprintf(l->start.errmsg, sizeof l->start.errmsg, "%s", why);
		return rv;
	}
	if (why[0] != 0)
		rlog_loop_log(l, 'I', "the Raft log and the network use epoll, because %s", why);
	l->event.op.done = event_done;
	rlog_writer_use(l->writer, l->ring);
	rv = make_net(l);
	if (rv != 0) {
		snprintf(l->start.errmsg, sizeof l->start.errmsg, "out of memory");
	} else {
		set_now(l);
		open_probe(l);
		rv = make_server(l);
	}
	if (rv != 0) {
		rlog_ring_close(l->ring);
		return rv;
	}
	event_done(&l->event.op, 0);
	rlog_net_start(l->net, l->now);
	server_members(l);
	publish_status(l);
	publish_synced(l);
	return 0;
}

/* Nothing new is begun; what the kernel still has of ours must come back before its memory goes. The port is
 * closed although the process goes on: so the others know that this node is gone. */
static void loop_stop(struct rlog *l)
{
	uint64_t until = rlog_clock_ms() + 5000;

	shutdown(l->listen_fd, SHUT_RDWR);
	rlog_net_stop(l->net);
	while ((!rlog_net_idle(l->net) || rlog_server_writing(l->server) || l->probe.job_out) &&
	       rlog_clock_ms() < until) {
		set_now(l);
		atomic_store(&l->inbox.sleeping, true); /* the writer's thread wakes the loop */
		enter(l, rlog_writer_has_done(l->writer) ? 0 : l->now + 100);
		rlog_ring_complete(l->ring);
		rlog_writer_finish(l->writer);
	}
	rlog_calls_end(l->calls);
	rlog_ring_close(l->ring);
}

void *rlog_loop_main(void *arg)
{
	struct rlog *l = arg;
	const char *failure = NULL;
	int rv = loop_start(l);

	pthread_setname_np(pthread_self(), "rlog-loop");
	/* This thread's own: heartbeats go out even where applications use up all processors. Without the
	 * right to it nothing is lost but that. */
	setpriority(PRIO_PROCESS, 0, LOOP_NICE);
	report_start(l, rv);
	if (rv != 0)
		return NULL;
	while (!atomic_load(&l->inbox.stop) && failure == NULL) {
		turn(l);
		failure = rlog_server_failure(l->server);
	}
	loop_stop(l);
	if (failure != NULL) {
		rlog_loop_log(l, 'E', "%s", failure);
		if (l->cb.fatal != NULL)
			l->cb.fatal(l->ctx, failure);
	}
	rlog_server_end(l->server);
	publish_synced(l);
	atomic_store(&l->inbox.dead, true);
	/* Whoever came too late to be seen by the loop; rlog_submit() does the same for those who
	 * come after. */
	take_submissions(l);
	take_syncs(l);
	rlog_calls_close(l->calls);
	return NULL;
}

/* The public functions: opening and closing, and the calls that wait for the loop. */
#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/random.h>
#include <unistd.h>
#include <xxhash.h>
#include "log/disk.h"
#include "log/log.h"
#include "log/snapshot.h"
#include "loop/loop.h"
#include "net/dial.h"
#include "rest.h"
#include "silence.h"

static int fail(char errmsg[RLOG_ERRMSG_SIZE], int error, const char *what, const char *path)
{
	snprintf(errmsg, RLOG_ERRMSG_SIZE, "%s %.150s: %s", what, path, strerror(-error));
	return error;
}

/* ---- life --------------------------------------------------------------------------------- */

static void log_line(void *ctx, char level, const char *line)
{
	rlog_loop_log(ctx, level, "%s", line);
}

static void release(struct rlog *l)
{
	/* The disk has not answered, for seconds: whoever writes still has all this, and the process is about to end. */
	if (l->server != NULL && (rlog_server_writing(l->server) || l->probe.job_out))
		return;
	for (struct rlog_posted *p = atomic_load(&l->inbox.posted), *next; p != NULL; p = next) {
		next = p->next;
		free(p);
	}
	rlog_writer_close(l->writer);
	rlog_helper_close(l->helper);
	rlog_server_free(l->server);
	rlog_net_free(l->net);
	rlog_calls_free(l->calls);
	if (l->log != NULL)
		rlog_log_close(l->log);
	rlog_loop_close_probe(l);
	if (l->disk != NULL)
		rlog_disk_close(l->disk);
	if (l->event.fd >= 0)
		close(l->event.fd);
	pthread_cond_destroy(&l->has_started);
	pthread_cond_destroy(&l->rest.has_ended);
	pthread_mutex_destroy(&l->lock);
	free(l->policy_file);
	free(l);
}

/* Hand what the snapshot says to the owner. */
static int restore(struct rlog *l)
{
	const struct rlog_snapshot *snapshot = rlog_log_snapshot(l->log);
	struct rlog_buf *payload;
	int rv;

	if (snapshot == NULL || l->cb.restore == NULL)
		return 0;
	payload = rlog_buf_new(snapshot->payload_len);
	if (payload == NULL)
		return -ENOMEM;
	memcpy(payload->data, snapshot->payload, snapshot->payload_len);
	rv = l->cb.restore(l->ctx, snapshot->index, payload, rlog_log_last(l->log));
	rlog_buf_unref(payload);
	return rv;
}

static int start_threads(struct rlog *l)
{
	int rv = rlog_calls_open(&l->calls, l, rlog_loop_wake);

	if (rv == 0)
		rv = rlog_helper_open(&l->helper, "rlog-helper", false, rlog_loop_wake, l);
	if (rv == 0)
		rv = rlog_writer_open(&l->writer, l->disk,
				      &(struct rlog_writer_owner){
					      .ctx = l,
					      .written = rlog_loop_written,
					      .wake = rlog_loop_wake,
				      });
	if (rv == 0)
		rv = -pthread_create(&l->thread, NULL, rlog_loop_main, l);
	return rv;
}

/* The loop has begun, or has ended with a line in `errmsg`. */
static int wait_for_start(struct rlog *l, char errmsg[RLOG_ERRMSG_SIZE])
{
	int rv;

	pthread_mutex_lock(&l->lock);
	while (!l->started)
		pthread_cond_wait(&l->has_started, &l->lock);
	rv = l->start_result;
	pthread_mutex_unlock(&l->lock);
	if (rv != 0) {
		snprintf(errmsg, RLOG_ERRMSG_SIZE, "%s", l->start.errmsg);
		pthread_join(l->thread, NULL);
	}
	return rv;
}

static int start(struct rlog *l, const char *dir, char errmsg[RLOG_ERRMSG_SIZE])
{
	int rv = start_threads(l);

	return rv != 0 ? fail(errmsg, rv, "cannot start a thread for", dir)
		       : wait_for_start(l, errmsg);
}

static unsigned format_reads(const struct rlog_config *config)
{
	return config->format_reads != 0 ? config->format_reads : RLOG_FORMAT_LEVEL;
}

/* Who decides has to know only which are the same; that two get one number by chance costs no more than a vote in the wrong
 * place. 0 is none. */
static uint16_t zone_number(const char *zone)
{
	if (zone == NULL || zone[0] == 0)
		return 0;
	return (uint16_t)(1 + XXH3_64bits(zone, strlen(zone)) % UINT16_MAX);
}

static void configure_server(struct rlog *l, const struct rlog_config *config, unsigned seed)
{
	l->server_config = (struct rlog_server_config){
		.id = l->self.id,
		.address = l->self.address,
		.format_reads = l->self.format_reads,
		.election_timeout_ms = config->election_timeout_ms,
		.promise_ms = config->promise_ms,
		.heartbeat_ms = config->heartbeat_ms,
		.commit_timeout_ms = config->commit_timeout_ms,
		.stands_by = config->stands_by,
		.is_tiebreaker = config->is_tiebreaker,
		.refuses_forwarded = config->refuses_forwarded,
		.replace_after_ms = config->replace_after_ms,
		.zone = zone_number(config->zone),
		.seed = seed,
		.cb = l->cb,
		.ctx = l->ctx,
	};
}

static int read_profile(struct rlog *l, const struct rlog_config *config,
			char errmsg[RLOG_ERRMSG_SIZE])
{
	int rv;

	if (config->version != NULL)
		snprintf(l->self.version, sizeof l->self.version, "%s", config->version);
	if (config->policy_file == NULL)
		return 0;
	l->policy_file = strdup(config->policy_file);
	rv = l->policy_file != NULL ? rlog_policy_read(l->policy_file, &l->start.policy) : -ENOMEM;
	if (rv != -EBADMSG)
		return rv != 0 ? fail(errmsg, rv, "cannot read", config->policy_file) : 0;
	snprintf(errmsg, RLOG_ERRMSG_SIZE,
		 "%.120s is damaged: remove it; the node then learns a format hold and the used "
		 "tokens from the other members",
		 config->policy_file);
	return -EINVAL;
}

int rlog_open(struct rlog **out, const struct rlog_config *config, char errmsg[RLOG_ERRMSG_SIZE])
{
	struct rlog_log_options options = {.cluster_id = config->cluster_id,
					   .node_id = config->id,
					   .segment_bytes = config->segment_bytes,
					   .owner_removes = true,
					   .is_for_node = true,
					   .log = log_line};
	struct rlog *l;
	unsigned seed;
	int rv;

	errmsg[0] = 0;
	*out = NULL;
	if (strlen(config->address) >= RLOG_ADDRESS_MAX)
		return fail(errmsg, -ENAMETOOLONG, "cannot use the address", config->address);
	l = calloc(1, sizeof *l);
	if (l == NULL)
		return fail(errmsg, -ENOMEM, "cannot open", config->dir);
	l->self.id = config->id;
	l->self.cluster_id = config->cluster_id;
	strcpy(l->self.address, config->address);
	l->self.tls = config->tls;
	l->self.is_tiebreaker = config->is_tiebreaker;
	l->self.previous_timeout_ms = config->previous_timeout_ms;
	l->self.compression = config->compression;
	l->self.format_reads = options.format_reads = format_reads(config);
	l->cb = config->cb;
	l->ctx = config->ctx;
	l->listen_fd = config->listen_fd;
	l->start.peers = config->peers;
	l->start.backend = config->backend;
	pthread_mutex_init(&l->lock, NULL);
	pthread_cond_init(&l->has_started, NULL);
	pthread_cond_init(&l->rest.has_ended, NULL);
	options.ctx = l;
	l->event.fd = eventfd(0, EFD_CLOEXEC);
	rv = l->event.fd < 0 ? -errno : 0;
	if (rv == 0 && getrandom(&seed, sizeof seed, 0) != sizeof seed)
		rv = -EIO;
	if (rv == 0)
		rv = rlog_disk_open(&l->disk, config->dir);
	if (rv != 0) {
		fail(errmsg, rv, "cannot open", config->dir);
		release(l);
		return rv;
	}
	rv = read_profile(l, config, errmsg);
	if (rv == 0)
		rv = rlog_log_open(&l->log, l->disk, &options, errmsg);
	if (rv != 0) {
		release(l);
		return rv;
	}
	*out = l; /* the callbacks may use it */
	rv = restore(l);
	if (rv != 0) {
		*out = NULL;
		snprintf(errmsg, RLOG_ERRMSG_SIZE,
			 "cannot load the state of the snapshot: %s", strerror(-rv));
		release(l);
		return rv;
	}
	configure_server(l, config, seed);
	rv = start(l, config->dir, errmsg);
	if (rv != 0) {
		*out = NULL;
		release(l);
	}
	return rv;
}

void rlog_stop(struct rlog *l)
{
	assert(!pthread_equal(pthread_self(), l->thread));
	atomic_store(&l->inbox.stop, true);
	rlog_loop_wake(l);
	pthread_join(l->thread, NULL);
	rlog_helper_close(l->helper);
	l->helper = NULL;
	close(l->listen_fd);
}

void rlog_free(struct rlog *l)
{
	if (l != NULL)
		release(l);
}

/* ---- calls -------------------------------------------------------------------------------- */

/* Have the loop do it, and wait for the result. Once the loop has ended, another thread may have its number. */
static int call(struct rlog *l, struct rlog_call *call)
{
	assert(atomic_load(&l->inbox.dead) || !pthread_equal(pthread_self(), l->thread));
	return rlog_calls_wait(l->calls, call);
}

struct stand_by_call {
	struct rlog_call call;
	bool stands_by;
};

static int stand_by(struct rlog *l, struct rlog_call *call)
{
	rlog_server_stand_by(l->server, ((struct stand_by_call *)call)->stands_by);
	return 0;
}

int rlog_stand_by(struct rlog *l, bool stands_by)
{
	struct stand_by_call c = {.call.turn = stand_by, .stands_by = stands_by};

	return call(l, &c.call);
}

/* ---- leadership --------------------------------------------------------------------------- */

struct transfer_call {
	struct rlog_call call;
	uint64_t id;
	unsigned timeout_ms;
	bool begun;
};

/* Transfers that several threads ask for begin one after the other. */
static int begin_transfer(struct rlog *l, struct rlog_call *call)
{
	struct transfer_call *c = (struct transfer_call *)call;
	int rv;

	if (call->until_ms == 0)
		call->until_ms = l->now + c->timeout_ms;
	if (c->begun)
		return RLOG_CALL_AGAIN;
	rv = rlog_server_transfer(l->server, c->id,
				  call->until_ms > l->now ? (unsigned)(call->until_ms - l->now)
							  : 0);
	c->begun = rv == 0;
	return rv == 0 || rv == -EBUSY ? RLOG_CALL_AGAIN : rv;
}

static uint64_t published_leader(struct rlog *l)
{
	uint64_t leader;

	pthread_mutex_lock(&l->lock);
	leader = l->status.view.leader_id;
	pthread_mutex_unlock(&l->lock);
	return leader;
}

/* Who is told of a new leader finds it in the status. */
static int end_transfer(struct rlog *l, struct rlog_call *call)
{
	struct transfer_call *c = (struct transfer_call *)call;
	const uint64_t leader = published_leader(l);
	const int result = c->begun ? rlog_server_transfer_result(l->server) : 0;

	if (c->begun && leader != 0 && leader != l->self.id)
		return 0;
	if (result != 0)
		return result;
	return l->now >= call->until_ms ? -ETIMEDOUT : RLOG_CALL_AGAIN;
}

int rlog_transfer(struct rlog *l, uint64_t id, unsigned timeout_ms)
{
	struct transfer_call c = {.call.turn = begin_transfer,
				  .call.late = end_transfer,
				  .id = id,
				  .timeout_ms = timeout_ms};
	int rv = call(l, &c.call);

	if (rv != -EIO)
		return rv;
	/* The loop has ended. */
	return c.call.until_ms == 0 ? -EALREADY : -ETIMEDOUT;
}

/* ---- notes -------------------------------------------------------------------------------- */

struct tell_call {
	struct rlog_call call;
	uint64_t id;
	const struct rlog_note *note;
};

static int tell(struct rlog *l, struct rlog_call *call)
{
	const struct tell_call *c = (struct tell_call *)call;

	return rlog_server_tell(l->server, c->id, c->note);
}

int rlog_tell(struct rlog *l, uint64_t id, const struct rlog_note *note)
{
	struct tell_call c = {.call.turn = tell, .id = id, .note = note};

	return call(l, &c.call);
}

/* ---- members ------------------------------------------------------------------------------ */

struct change_call {
	struct rlog_call call;
	uint64_t id;	      /* who is removed; 0: nobody */
	unsigned voters;      /* else: how many are wanted */
	uint64_t index, term; /* index 0: not submitted yet */
	unsigned timeout_ms;
	struct rlog_quorum *left;
};

static int begin_change(struct rlog *l, struct change_call *c)
{
	return c->id != 0 ? rlog_server_remove(l->server, c->id, c->left, &c->index, &c->term)
			  : rlog_server_want_voters(l->server, c->voters, &c->index, &c->term);
}

static int turn_change(struct rlog *l, struct rlog_call *call)
{
	struct change_call *c = (struct change_call *)call;
	int rv;

	if (call->until_ms == 0)
		call->until_ms = l->now + c->timeout_ms;
	if (c->index == 0) {
		rv = begin_change(l, c);
		if (rv != 0)
			return rv == -EAGAIN && l->now < call->until_ms ? RLOG_CALL_AGAIN : rv;
	}
	rv = rlog_server_outcome_of(l->server, c->index, c->term);
	if (rv != 0)
		return rv > 0 ? 0 : -EAGAIN;
	return l->now < call->until_ms ? RLOG_CALL_AGAIN : -ETIMEDOUT;
}

static int change_members(struct rlog *l, struct change_call *c)
{
	int rv;

	c->call.turn = turn_change;
	rv = call(l, &c->call);
	if (rv != -EIO)
		return rv;
	/* The loop has ended. */
	return c->index == 0 ? -EALREADY : -ETIMEDOUT;
}

int rlog_remove(struct rlog *l, uint64_t id, unsigned timeout_ms, struct rlog_quorum *left)
{
	struct change_call c = {.id = id, .timeout_ms = timeout_ms, .left = left};

	return id == 0 ? -ENOENT : change_members(l, &c);
}

int rlog_want_voters(struct rlog *l, unsigned voters, unsigned timeout_ms)
{
	struct change_call c = {.voters = voters, .timeout_ms = timeout_ms};

	return change_members(l, &c);
}

/* ---- snapshots ---------------------------------------------------------------------------- */

struct snapshot_call {
	struct rlog_call call;
	struct rlog_log_removal removal;
	bool removes;
	uint64_t index, keep_bytes;
	const struct rlog_buf *payload;
	struct rlog_buf *image;
	bool stored;
};

static int begin_snapshot(struct rlog *l, struct rlog_call *call)
{
	struct snapshot_call *c = (struct snapshot_call *)call;
	int rv;

	if (l->storing)
		return RLOG_CALL_AGAIN;
	rv = rlog_server_image(l->server, c->index, c->payload, &c->image);
	l->storing = rv == 0;
	return rv;
}

static int end_snapshot(struct rlog *l, struct rlog_call *call)
{
	struct snapshot_call *c = (struct snapshot_call *)call;
	const int rv = c->stored ? rlog_server_snapshot(l->server, c->image, c->keep_bytes) : 0;

	l->storing = c->removes = rv == 0 && rlog_log_removal_begin(l->log, &c->removal);
	l->published.status_due = true;
	return rv;
}

static int next_removal(struct rlog *l, struct rlog_call *call)
{
	struct snapshot_call *c = (struct snapshot_call *)call;

	rlog_log_removal_end(l->log, &c->removal);
	l->storing = c->removes = rlog_log_removal_begin(l->log, &c->removal);
	l->published.status_due = true;
	return 0;
}

int rlog_snapshot(struct rlog *l, uint64_t index, struct rlog_buf *payload, uint64_t keep_bytes)
{
	struct snapshot_call c = {.call.turn = begin_snapshot,
				  .index = index,
				  .keep_bytes = keep_bytes,
				  .payload = payload};
	int rv = call(l, &c.call), stored;

	if (rv != 0)
		return rv;
	/* Here, so that no commit waits for it. */
	stored = rlog_snapshot_store(l->disk, c.image);
	c.stored = stored == 0;
	c.call.turn = end_snapshot;
	rv = call(l, &c.call);
	rlog_buf_unref(c.image);
	c.call.turn = next_removal;
	while (rv == 0 && c.removes) {
		rlog_log_removal_make(l->disk, &c.removal);
		rv = call(l, &c.call);
	}
	return stored != 0 ? stored : rv;
}

struct image_call {
	struct rlog_call call;
	struct rlog_buf *image, *payload;
};

static int copy_image(struct rlog *l, struct rlog_call *call)
{
	const struct rlog_snapshot *snapshot = rlog_log_snapshot(l->log);

	if (snapshot == NULL)
		return -ENOENT;
	((struct image_call *)call)->image = rlog_buf_ref(snapshot->image);
	return 0;
}

int rlog_snapshot_image(struct rlog *l, struct rlog_buf **out)
{
	struct image_call c = {.call.turn = copy_image};
	int rv = call(l, &c.call);

	*out = c.image;
	return rv;
}

int rlog_image_read(struct rlog_buf *image, uint64_t cluster_id, uint64_t *index, uint64_t *term,
		    struct rlog_buf **payload)
{
	struct rlog_snapshot s;
	int rv = rlog_snapshot_decode(image, cluster_id, &s);

	if (rv != 0)
		return rv == -ENOTSUP ? -EBADMSG : rv;
	*index = s.index;
	*term = s.term;
	*payload = rlog_buf_new(s.payload_len);
	if (*payload != NULL)
		memcpy((*payload)->data, s.payload, s.payload_len);
	rlog_snapshot_clear(&s);
	return *payload != NULL ? 0 : -ENOMEM;
}

static int install(struct rlog *l, struct rlog_call *call)
{
	struct image_call *c = (struct image_call *)call;

	if (l->storing || l->spare.is_out || rlog_server_writing(l->server))
		return RLOG_CALL_AGAIN;
	l->published.status_due = true;
	return rlog_server_install(l->server, l->disk, c->image, c->payload);
}

int rlog_install(struct rlog *l, struct rlog_buf *image, struct rlog_buf *payload)
{
	struct image_call c = {.call.turn = install, .image = image, .payload = payload};

	return call(l, &c.call);
}

int rlog_dial(struct rlog *l, uint64_t id, const char *address, unsigned timeout_ms,
	      char errmsg[RLOG_ERRMSG_SIZE])
{
	return rlog_dial_stream(&l->self, id, address, timeout_ms, errmsg);
}

void rlog_status(struct rlog *l, struct rlog_status *out)
{
	pthread_mutex_lock(&l->lock);
	*out = l->status;
	pthread_mutex_unlock(&l->lock);
}

void rlog_banner_set(struct rlog *l, const char *text)
{
	pthread_mutex_lock(&l->lock);
	snprintf(l->banner, sizeof l->banner, "%s", text);
	pthread_mutex_unlock(&l->lock);
}

bool rlog_rests_through(struct rlog *l, unsigned timeout_ms)
{
	const uint64_t until_ns = rlog_clock_ns() + timeout_ms * RLOG_NS_PER_MS;

	pthread_mutex_lock(&l->lock);
	while (atomic_load(&l->rest.is_on) && rlog_clock_ns() < until_ns)
		rlog_cond_wait(&l->rest.has_ended, &l->lock, until_ns);
	pthread_mutex_unlock(&l->lock);
	return atomic_load(&l->rest.is_on) &&
	       rlog_clock_ms() >= atomic_load(&l->rest.awake_until_ms);
}

bool rlog_is_silent(struct rlog *l)
{
	const unsigned configured_ms = l->server_config.election_timeout_ms;
	const uint64_t election_ms = configured_ms != 0 ? configured_ms : RLOG_ELECTION_TIMEOUT_MS;
	const uint64_t turn_ms = atomic_load(&l->sync.turn_ms);
	struct rlog_contact members[RLOG_MEMBERS_MAX];

	return rlog_clock_ms() - turn_ms > 2 * election_ms + RLOG_HELD_UP_MS &&
	       rlog_contacts(l, members) > 1;
}

unsigned rlog_contacts(struct rlog *l, struct rlog_contact out[RLOG_MEMBERS_MAX])
{
	unsigned count;

	pthread_mutex_lock(&l->lock);
	count = l->status.member_count;
	for (unsigned i = 0; i < count; i++) {
		const struct rlog_member *m = &l->status.members[i];

		out[i] = (struct rlog_contact){m->id, m->role, m->connected || l->is_relayed[i],
					       m->is_gone && !l->is_relayed[i]};
	}
	pthread_mutex_unlock(&l->lock);
	return count;
}

const struct rlog_delays *rlog_write_delays(const struct rlog *l)
{
	return rlog_writer_delays(l->writer);
}

unsigned rlog_format_level(struct rlog *l)
{
	unsigned level;

	pthread_mutex_lock(&l->lock);
	level = l->status.format_level;
	pthread_mutex_unlock(&l->lock);
	return level;
}

unsigned rlog_format_needed(struct rlog *l)
{
	unsigned level;

	pthread_mutex_lock(&l->lock);
	level = l->status.format_needed;
	pthread_mutex_unlock(&l->lock);
	return level;
}

unsigned rlog_format_of(struct rlog *l, uint64_t id)
{
	unsigned level = RLOG_FORMAT_OLDEST;

	pthread_mutex_lock(&l->lock);
	for (unsigned i = 0; i < l->status.member_count; i++)
		if (l->status.members[i].id == id)
			level = l->status.members[i].format_reads;
	pthread_mutex_unlock(&l->lock);
	return level;
}

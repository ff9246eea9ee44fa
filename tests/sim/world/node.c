/* A daemon without its mount. It starts as fusefs/daemon/start.c does, and ends as fusefs/daemon/serve.c does. The `node`
 * file is not simulated: the identity is kept in struct sim_daemon. */
#include "world/node.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "world/descriptor.h"
#include "world/files.h"
#include "world/memory.h"
#include "world/mode.h"
#include "world/nemesis.h"
#include "world/net.h"
#include "world/settings.h"
#include "world/tiebreaker.h"
#include "world/volume.h"
#include "world/witness.h"

#define FIRST_PORT 9000
#define JOIN_MS 5000
#define HAND_OVER_MS 1000
#define KIB 1024u

struct sim_node sim_nodes[SIM_NODES_MAX];
struct sim_daemon sim_daemons[SIM_NODES_MAX];
unsigned sim_node_count;

static struct {
	uint64_t id;
	bool is_founded, gathers, has_names;
	unsigned voters, election_timeout_ms, commit_timeout_ms, replace_after_ms;
	uint64_t log_bytes, scrub_rate;
	size_t segment_bytes;
} cluster;

/* One life of a daemon, on the stack of its main fiber. */
struct life {
	struct sim_node *node;
	struct sim_daemon *daemon;
	struct wrep_config config;
	char addresses[SIM_NODES_MAX][RLOG_ADDRESS_MAX];
	const char *all[SIM_NODES_MAX + 1], *others[SIM_NODES_MAX];
	char errmsg[RLOG_ERRMSG_SIZE];
};

static struct sim_daemon *daemon_of(const struct sim_node *node)
{
	return &sim_daemons[node->index];
}

/* ---- what walrepl tells its host ---- */

static void on_log(void *ctx, char level, const char *line)
{
	sim_trace("%c %s", level, line);
}

static void on_view(void *ctx, const struct rlog_view *view)
{
	struct sim_node *node = sim_machine()->node;

	daemon_of(node)->view = *view;
	sim_witness_view(node, view);
}

/* A daemon may give up only because of a failed call or a damaged log. A full disk is no excuse. */
static void excuse(struct sim_node *node, const char *what, const char *why)
{
	struct sim_daemon *d = daemon_of(node);

	if (!sim_machines[node->index].errors && !d->log_is_damaged)
		sim_finding("%s, although no call has failed: %s", what, why);
	d->refuses_log = d->log_is_damaged;
	sim_trace("world: %s: %s", what, why);
	sim_count("nodes: gave up after a disk error");
}

static void on_fatal(void *ctx, const char *msg)
{
	struct sim_node *node = sim_machine()->node;

	excuse(node, "the daemon gives up", msg);
	daemon_of(node)->must_stop = true;
	sim_wake(daemon_of(node));
}

/* ---- becoming a member ---- */

static int open_directory(const char *path, const char *parent)
{
	int fd;

	if (mkdir(path, 0700) && errno != EEXIST)
		return -1;
	fd = open(parent, O_RDONLY | O_DIRECTORY);
	if (fd < 0 || fsync(fd) || close(fd))
		return -1;
	return open(path, O_RDONLY | O_DIRECTORY);
}

static int open_directories(struct life *l)
{
	struct wrep_config *c = &l->config;

	c->shm_fd = sim_volume_open(&sim_machine()->shm);
	c->data_fd = open_directory(SIM_DATA_DIR, "/");
	c->state_fd = c->data_fd < 0 ? -1 : open_directory(SIM_STATE_DIR, SIM_DATA_DIR);
	if (c->state_fd >= 0)
		return rlog_sectors_check(c->state_fd, l->errmsg);
	snprintf(l->errmsg, sizeof l->errmsg, "cannot make the data directory: %s",
		 strerror(errno));
	return -errno;
}

static int found(struct life *l)
{
	const struct rlog_founder self = {.id = l->node->id,
					  .cluster_id = cluster.id,
					  .address = l->daemon->address,
					  .voters = cluster.voters};

	l->daemon->cluster_id = cluster.id;
	return rlog_bootstrap(SIM_RAFT_DIR, &self, l->errmsg);
}

static int join(struct life *l, const char *peer)
{
	struct rlog_joiner self = {.id = l->node->id,
				   .address = l->daemon->address,
				   .cluster_id = l->daemon->cluster_id};
	const int rv = rlog_join(peer, &self, JOIN_MS, l->errmsg);

	l->daemon->cluster_id = self.cluster_id;
	if (rv)
		return rv;
	sim_count("nodes: joined");
	return rlog_init_member(SIM_RAFT_DIR, self.id, self.cluster_id, l->errmsg);
}

static int make_log(struct life *l)
{
	const struct rlog_gathering gathering = {.id = l->node->id,
						 .address = l->daemon->address,
						 .listen_fd = l->config.log.listen_fd,
						 .all = l->all,
						 .timeout_ms = JOIN_MS};
	const char *peer = NULL;
	int rv = 0;

	if (!access(SIM_RAFT_DIR, F_OK))
		return 0;
	if (cluster.gathers && !cluster.is_founded)
		rv = rlog_gather(&gathering, &peer, l->errmsg);
	else if (cluster.is_founded || l->node->index)
		peer = l->others[sim_below(sim_node_count - 1)];
	return rv ? rv : peer ? join(l, peer) : found(l);
}

/* ---- starting and stopping ---- */

static void list_addresses(struct life *l)
{
	unsigned others = 0;

	for (unsigned i = 0; i < sim_node_count; i++) {
		l->all[i] = strcpy(l->addresses[i], sim_daemons[i].address);
		if (i != l->node->index)
			l->others[others++] = l->all[i];
	}
}

static void configure(struct life *l)
{
	static const char *const zones[] = {"a", "b", "a", "c", "b"};
	struct wrep_config *c = &l->config;

	c->log_bytes = cluster.log_bytes;
	c->scrub_rate = cluster.scrub_rate;
	c->scrub_period_ms = 20000;
	c->is_first_since_boot = !sim_machine()->has_mounted;
	c->log = (struct rlog_config){
		.dir = SIM_RAFT_DIR,
		.id = l->node->id,
		.cluster_id = l->daemon->cluster_id,
		.address = l->daemon->address,
		.listen_fd = c->log.listen_fd,
		.peers = l->others,
		.version = "simulated",
		.election_timeout_ms = cluster.election_timeout_ms,
		.commit_timeout_ms = cluster.commit_timeout_ms,
		.stands_by = l->daemon->stands_by,
		.replace_after_ms = cluster.replace_after_ms,
		.zone = cluster.voters ? zones[l->node->index] : NULL,
		.backend = sim_one_in(2) ? RLOG_BACKEND_EPOLL : RLOG_BACKEND_AUTO,
	};
	sim_mode_configure(l->node, c);
	clients_node_configure(l->node, c);
	if (sim_node_is_tiebreaker(l->node))
		sim_tiebreaker_configure(c);
	c->host.fatal = on_fatal;
	c->host.log = on_log;
	c->host.view = on_view;
	c->host.settings_changed = sim_settings_announced;
}

/* The process ends, in order or not. */
static void go_down(struct sim_node *node, enum sim_crash how)
{
	struct sim_machine *m = &sim_machines[node->index];
	struct sim_daemon *d = daemon_of(node);

	sim_kill_others(node);
	sim_after_steps(node, 0, NULL);
	sim_freeze(node, 0);
	m->crash_trap.left = 0;
	m->ring_has_ended = false;
	if (how == SIM_POWER_CUT) {
		m->has_power = false;
		m->hung_until = 0;
		sim_net_power_cut(m);
	}
	sim_fds_close_all(m);
	sim_volumes_crash(m, how);
	node->wrep = NULL;
	d->state = SIM_DOWN;
	d->view = (struct rlog_view){0};
	d->visitors = 0;
	if (!d->held)
		sim_timer_set(&d->restart, sim_now() + sim_nemesis_downtime());
}

static void stop_in_order(struct life *l, struct wrep *w)
{
	struct sim_node *node = l->node;
	struct sim_daemon *d = l->daemon;
	const struct sim_fiber *left;

	sim_trace("world: the daemon stops");
	d->state = SIM_STOPPING;
	if (!sim_machine()->errors && sim_in_trouble())
		rlog_transfer(wrep_log(w), 0, HAND_OVER_MS);
	while (d->visitors)
		sim_block(d, SIM_NEVER);
	clients_node_stopping(node);
	wrep_stop(w);
	clients_node_stopped(node);
	node->wrep = NULL;
	wrep_close(w);
	close(l->config.data_fd);
	close(l->config.state_fd);
	close(l->config.shm_fd);
	sim_count("nodes: stopped in order");
	/* raftlog abandons its memory and files to a write that does not return. */
	if (d->disk_has_hung)
		return;
	sim_sleep(100 * SIM_MS); /* for detached threads on their way out */
	left = sim_other_thread(node);
	if (left)
		sim_finding("the daemon has leaked its thread \"%s\"", left->name);
	sim_fds_check(sim_machine());
	sim_memory_check(node);
}

static void serve(struct life *l)
{
	struct sim_node *node = l->node;
	struct wrep *w;

	configure(l);
	if (wrep_open(&w, &l->config, l->errmsg)) {
		/* What a power cut has lost cannot be made again without space. */
		if (sim_machine()->lacked_space && strstr(l->errmsg, strerror(ENOSPC)))
			sim_count("nodes: could not start on a full disk");
		else
			excuse(node, "the daemon does not start", l->errmsg);
		clients_node_crashed(node);
		return;
	}
	if (sim_node_is_tiebreaker(node))
		wrep_leads_last(w, true);
	sim_machine()->has_mounted = true;
	node->wrep = w;
	clients_node_up(node);
	l->daemon->state = SIM_UP;
	while (!l->daemon->must_stop)
		sim_block(l->daemon, SIM_NEVER);
	stop_in_order(l, w);
}

static void daemon_main(void *arg)
{
	struct life l = {.node = arg, .daemon = daemon_of(arg)};

	sim_trace("world: the daemon starts: id=%08" PRIx64 " address=%s", l.node->id,
		  l.daemon->address);
	list_addresses(&l);
	l.config.log.listen_fd = sim_net_listen(l.daemon->port);
	if (open_directories(&l) || make_log(&l) || fsync(l.config.state_fd)) {
		sim_trace("world: the node is no member yet: %s", l.errmsg);
	} else {
		cluster.is_founded = true;
		serve(&l);
	}
	sim_trace("world: the daemon has ended");
	go_down(l.node, SIM_KILL);
}

static void start(struct sim_timer *timer)
{
	struct sim_daemon *d = SIM_OWNER(timer, struct sim_daemon, restart);
	struct sim_node *node = &sim_nodes[d - sim_daemons];
	struct sim_machine *m = &sim_machines[node->index];

	if (!m->has_power) {
		m->has_power = true;
		m->has_mounted = false;
		m->monotonic_offset = sim_between(SIM_S, 100000 * SIM_S) - sim_now();
		m->realtime_offset = sim_below(10 * SIM_S);
	}
	sim_volume_format(&m->shm, true);
	sim_volume_format(&m->anonymous, false);
	m->errors = 0;
	m->lacked_space = false;
	node->life++;
	d->state = SIM_STARTING;
	d->must_stop = false;
	d->disk_has_hung = m->hung_until > sim_now();
	sim_spawn(node, "main", daemon_main, node)->is_daemons = true;
	sim_nemesis_node_starts(node);
}

void sim_node_stop(struct sim_node *node)
{
	daemon_of(node)->must_stop = true;
	sim_wake(daemon_of(node));
}

void sim_node_end(struct sim_node *node, enum sim_crash how)
{
	const bool was_running = daemon_of(node)->state != SIM_DOWN;

	if (!was_running && (how == SIM_KILL || !sim_machines[node->index].has_power))
		return;
	sim_trace("world: node %u %s", node->index, how == SIM_KILL ? "is killed" : "loses power");
	sim_count(how == SIM_KILL ? "nodes: killed" : "nodes: power cuts");
	sim_atomic_begin();
	go_down(node, how);
	if (was_running)
		clients_node_crashed(node);
	sim_atomic_end();
	if (sim_self()->node == node)
		sim_kill(sim_self());
}

void sim_node_crash(struct sim_node *node, enum sim_crash how)
{
	if (sim_in_trouble() && sim_node_may_end())
		sim_node_end(node, how);
}

/* ---- what the operator does ---- */

void sim_node_hold(struct sim_node *node)
{
	daemon_of(node)->held = true;
	sim_timer_cancel(&daemon_of(node)->restart);
}

void sim_node_release(struct sim_node *node)
{
	struct sim_daemon *d = daemon_of(node);

	d->held = false;
	if (d->state == SIM_DOWN)
		sim_timer_set(&d->restart, sim_now() + sim_below(50 * SIM_MS));
}

static void set_port(struct sim_node *node, uint16_t port)
{
	struct sim_daemon *d = daemon_of(node);

	d->port = port;
	snprintf(d->address, sizeof d->address, cluster.has_names ? "node%u:%u" : "10.0.0.%u:%u",
		 node->index + !cluster.has_names, port);
}

void sim_node_move(struct sim_node *node)
{
	set_port(node, daemon_of(node)->port + 1);
}

void sim_node_wipe(struct sim_node *node)
{
	struct sim_daemon *d = daemon_of(node);
	static uint64_t generation;

	/* The last digit is the index, for whoever reads a trace. */
	node->id = sim_between(1, 0xffff) << 16 | generation++ << 4 | node->index;
	node->full_since = node->failed_since = node->flipped_since = 0;
	node->skipped_life = 0;
	d->cluster_id = 0;
	d->log_is_damaged = d->refuses_log = false;
	sim_volume_format(&sim_machines[node->index].data, false);
}

struct visit {
	void (*run)(struct sim_node *node, void *arg);
	void *arg;
	bool has_ended;
};

static void visit_main(void *arg)
{
	struct sim_node *node = sim_self()->node;
	struct visit *v = arg;

	v->run(node, v->arg);
	v->has_ended = true;
	daemon_of(node)->visitors--;
	sim_wake(daemon_of(node));
}

bool sim_node_visit(struct sim_node *node, void (*visit)(struct sim_node *node, void *arg),
		    void *arg)
{
	struct visit v = {.run = visit, .arg = arg};

	if (daemon_of(node)->state != SIM_UP)
		return false;
	daemon_of(node)->visitors++;
	sim_join(sim_spawn(node, "control", visit_main, &v));
	return v.has_ended;
}

static void get_status(struct sim_node *node, void *out)
{
	rlog_status(wrep_log(node->wrep), out);
}

bool sim_node_status(struct sim_node *node, struct rlog_status *out)
{
	return sim_node_visit(node, get_status, out);
}

static void get_health(struct sim_node *node, void *out)
{
	wrep_health(node->wrep, out);
}

bool sim_node_serves(struct sim_node *node)
{
	struct wrep_health health;

	return sim_node_visit(node, get_health, &health) && health.state == WREP_SERVING &&
	       !daemon_of(node)->must_stop;
}

struct sim_node *sim_leader(void)
{
	struct sim_node *best = NULL;

	for (struct sim_node *node = sim_nodes; node < sim_nodes + sim_node_count; node++) {
		const struct sim_daemon *d = daemon_of(node);

		if (d->state == SIM_UP && d->view.role == RLOG_LEADER && d->view.ready &&
		    wrep_may_write(node->wrep) &&
		    (!best || d->view.term > daemon_of(best)->view.term))
			best = node;
	}
	return best;
}

/* ---- the cluster ---- */

size_t sim_segment_bytes(void)
{
	return cluster.segment_bytes;
}

/* Logs are far smaller than in production, so that a run sees many snapshots and fetches. */
static void choose_cluster(void)
{
	static const unsigned sizes[] = {1, 2, 3, 3, 3, 3, 3, 4, 5, 5};
	const unsigned drawn = sizes[sim_below(sizeof sizes / sizeof *sizes)];
	const bool needs_three = sim_is_gentle() || sim_setting("tiebreaker", 0);
	const uint64_t size = sim_setting("nodes", needs_three && drawn < 3 ? 3 : drawn);

	if (size < 1 || size > SIM_NODES_MAX)
		sim_finding("--set nodes takes 1 to %d", SIM_NODES_MAX);
	if (size < 3 && sim_setting("tiebreaker", 0))
		sim_finding("--set tiebreaker=1 needs at least three nodes");
	sim_node_count = (unsigned)size;
	cluster.id = sim_random() | 1;
	cluster.gathers = sim_node_count > 1 && sim_one_in(4);
	cluster.has_names = sim_one_in(4);
	cluster.voters = sim_node_count > 3 && sim_one_in(2) ? 3 : 0;
	cluster.election_timeout_ms = sim_one_in(3) ? 0 : (unsigned)sim_between(200, 400);
	cluster.commit_timeout_ms = sim_one_in(4) ? 0 : (unsigned)sim_between(500, 3000);
	cluster.replace_after_ms = sim_one_in(3) ? 0 : (unsigned)sim_between(500, 2000);
	cluster.log_bytes = (uint64_t)128 * KIB << sim_below(6);
	cluster.segment_bytes = cluster.log_bytes / 4;
	cluster.scrub_rate = sim_one_in(3) ? WREP_NEVER : sim_one_in(2) ? 0 : 256 * KIB;
	if (!sim_is_gentle())
		return;
	/* No commit times out, and no node needs a snapshot transfer, during which its writers fail. */
	cluster.voters = cluster.commit_timeout_ms = cluster.replace_after_ms = 0;
	cluster.log_bytes = (uint64_t)64 * KIB * KIB;
}

uint64_t sim_election_ns(void)
{
	return (cluster.election_timeout_ms ? cluster.election_timeout_ms
					    : RLOG_ELECTION_TIMEOUT_MS) *
	       SIM_MS;
}

void sim_nodes_begin(void)
{
	choose_cluster();
	sim_tiebreaker_begin();
	sim_mode_begin();
	if (sim_has_strict_reads() && cluster.election_timeout_ms)
		cluster.election_timeout_ms = 400; /* the least that `mount` accepts */
	sim_trace("world: nodes=%u log_bytes=%" PRIu64 " election_ms=%u commit_timeout_ms=%u",
		  sim_node_count, cluster.log_bytes, cluster.election_timeout_ms,
		  cluster.commit_timeout_ms);
	for (unsigned i = 0; i < sim_node_count; i++) {
		struct sim_node *node = &sim_nodes[i];

		node->index = i;
		sim_machines[i].node = node;
		sim_machines[i].sync_ns = (100 * SIM_US) << sim_below(6);
		sim_daemons[i].restart.fire = start;
		sim_daemons[i].stands_by =
			i >= 3 && i < sim_server_count && !sim_is_gentle() && sim_one_in(3);
		set_port(node, FIRST_PORT);
		sim_node_wipe(node);
		sim_node_release(node);
	}
}

/* The life of a node's mount: from the daemon's start to its stop or crash. */
#include "clients/kernel.h"
#include "clients/workloads.h"

void clients_node_configure(struct sim_node *node, struct wrep_config *config)
{
	struct mount *m = sim_alloc(sizeof(*m));

	m->node = node;
	m->top = (struct inode){.mount = m, .number = ++m->last_number, .refs = 1};
	m->can_trace = sim_setting("lock-tracing", !sim_one_in(4));
	TAILQ_INIT(&m->inodes);
	TAILQ_INIT(&m->own_files);
	TAILQ_INIT(&m->closed_files);
	STAILQ_INIT(&m->traced);
	pthread_mutex_init(&m->trace_reader, NULL);
	node->clients = m;

	config->host = mount_host;
	config->host_ctx = m;
	config->cached_shm = sim_setting("cached-shm", sim_one_in(4));
	workloads_configure(config);
}

void clients_node_up(struct sim_node *node)
{
	struct mount *m = node->clients;

	m->wrep = node->wrep;
	m->state = MOUNT_SERVING;
	sim_spawn(node, "release", files_release, m);
	sim_wake(&m->state);
}

/* As fusefs/ops/admission.c: no change begins any more, and those that have begun leave their handlers. */
void clients_node_stopping(struct sim_node *node)
{
	struct mount *m = node->clients;

	m->state = MOUNT_STOPPING;
	while (m->changing)
		sim_wait(&m->changing, SIM_NEVER);
}

void clients_node_stopped(struct sim_node *node)
{
	struct mount *m = node->clients;
	struct open_file *f;

	processes_kill(m);
	m->state = MOUNT_GONE;
	/* The daemon may close these later. */
	while ((f = TAILQ_FIRST(&m->own_files))) {
		file_put(f);
		f->refs++;
	}
	while (!TAILQ_EMPTY(&m->closed_files))
		sim_wait(&m->closed_files, SIM_NEVER);
	inodes_drop(m);
}

void clients_node_crashed(struct sim_node *node)
{
	struct mount *m = node->clients;

	if (!m)
		return;
	m->state = MOUNT_GONE;
	processes_vanish(m);
}

/* The life of a node's mount: from the daemon's start to its stop or crash. */
#include <dirent.h>
#include <errno.h>
#include <string.h>
#include <unistd.h>
#include "base/work.h"
#include "base/wrep.h"
#include "clients/kernel.h"
#include "clients/workloads.h"

/* A limit of the product (docs/reference/differences.md): a new file is local until its first write or close. If the daemon ends before, the empty file
 * stays on that node for good. This removes and counts such files before each start. `--set leftovers=1` keeps them, which
 * leads to findings. Returns false if a call failed. */
static bool remove_leftovers(int parent_fd, const char *name)
{
	const int fd = openat(parent_fd, name, O_RDONLY | O_DIRECTORY);
	DIR *dir = fd < 0 ? NULL : fdopendir(fd);
	const struct dirent *entry;
	bool is_done = true;
	struct stat st;

	if (!dir)
		return errno == ENOENT;
	while ((entry = readdir(dir))) {
		name = entry->d_name;
		if (!strcmp(name, ".") || !strcmp(name, "..") || is_local_name(name))
			continue;
		if (fstatat(fd, name, &st, AT_SYMLINK_NOFOLLOW)) {
			is_done = false;
		} else if (S_ISDIR(st.st_mode)) {
			is_done &= remove_leftovers(fd, name);
		} else if (S_ISREG(st.st_mode) && !st.st_size) {
			sim_count("empty new files that outlived their daemon");
			is_done &= !unlinkat(fd, name, 0);
		}
	}
	closedir(dir);
	return is_done;
}

static void configure_mount(struct sim_node *node, struct wrep_config *config)
{
	static const unsigned quiet_ms[] = {0, 50, 1000}, drop_odds[] = {0, 10, 100};
	struct mount *m = sim_alloc(sizeof(*m));

	m->node = node;
	m->top = (struct inode){.mount = m, .number = ++m->last_number, .refs = 1};
	m->can_trace = sim_setting("lock-tracing", !sim_one_in(4) || sim_has_sickness());
	m->caches_appends = sim_one_in(3) && !sim_has_strict_reads();
	m->keeps_names = sim_setting("name-cache", !sim_one_in(5));
	m->quiet_ms = ONE_OF(quiet_ms);
	if (workloads_include(&housekeeping_workload))
		m->drop_odds = (unsigned)sim_setting("drop-odds", ONE_OF(drop_odds));
	TAILQ_INIT(&m->inodes);
	TAILQ_INIT(&m->own_files);
	TAILQ_INIT(&m->closed_files);
	STAILQ_INIT(&m->traced);
	pthread_mutex_init(&m->trace_reader, NULL);
	node->clients = m;

	config->host = mount_host;
	config->host_ctx = m;
	config->cached_shm = sim_setting("cached-shm", sim_one_in(4));
	if (config->replicates_files && !sim_setting("leftovers", 0) &&
	    !remove_leftovers(config->state_fd, "local"))
		remove_leftovers(config->state_fd, "local");
}

void clients_node_configure(struct sim_node *node, struct wrep_config *config)
{
	workloads_configure(config);
	if (!sim_node_is_tiebreaker(node))
		configure_mount(node, config);
}

static void pass_barrier(struct wrep *w, struct wrep_work *work)
{
	sim_count("barriers that the applier has passed");
}

/* `--set barriers=1`: the applier often gets a work that waits for all earlier ones, as it does when a node has caught up. */
static void push_barriers(void *mount)
{
	static const struct wrep_work_ops ops = {.name = "barrier", .run = pass_barrier};
	struct mount *m = mount;

	while (m->state == MOUNT_SERVING && sim_in_trouble()) {
		struct wrep_work *work = wrep_work_make(sizeof(*work), &ops);

		m->changing++;
		wrep_work_is_about_all(work);
		wrep_queue_push(m->wrep->queue, work);
		m->changing--;
		sim_wake(&m->changing);
		sim_sleep(sim_below(10 * SIM_MS));
	}
}

void clients_node_up(struct sim_node *node)
{
	struct mount *m = node->clients;

	if (!m)
		return;
	m->wrep = node->wrep;
	m->state = MOUNT_SERVING;
	sim_spawn(node, "release", files_release, m);
	sim_spawn(node, "expiry", names_expire, m);
	if (sim_setting("barriers", 0))
		sim_spawn(node, "barriers", push_barriers, m);
	sim_wake(&m->state);
}

/* As fusefs/core/admission.c: no change begins any more, and those that have begun leave their handlers. */
void clients_node_stopping(struct sim_node *node)
{
	struct mount *m = node->clients;

	if (!m)
		return;
	m->state = MOUNT_STOPPING;
	while (m->changing)
		sim_wait(&m->changing, SIM_NEVER);
	request_check_health(m);
	sim_sleep(sim_below(20 * SIM_MS)); /* applications go on, and are refused */
}

void clients_node_stopped(struct sim_node *node)
{
	struct mount *m = node->clients;
	struct open_file *f;

	if (!m)
		return;
	processes_kill(m);
	m->state = MOUNT_GONE;
	/* The daemon may close these later. */
	while ((f = TAILQ_FIRST(&m->own_files))) {
		file_put(f);
		f->refs++;
	}
	while (!TAILQ_EMPTY(&m->closed_files))
		sim_wait(&m->closed_files, SIM_NEVER);
	names_drop(m);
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

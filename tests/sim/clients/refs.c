/* Programs on all nodes update one file as git updates a branch.
 *
 * A program creates the lock file with O_EXCL, reads the file, writes the next version into the lock file, and renames that
 * over the file. The lock file excludes the programs of all nodes. The file holds the id of its version, and history.c checks that
 * the versions form one chain.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "clients/history.h"
#include "clients/workloads.h"

#define REF "branch"
#define LOCK REF ".lock"

static struct timeline ref;
static struct generation *generation; /* the only one; its first version is the absent file */
static struct version *first;
static const struct process *users[SIM_NODES_MAX], *remover; /* of the lock file */

static int look(struct version **out)
{
	const uint64_t began_at = history_now();
	struct bytes found;
	uint64_t id = 0;
	const int rv = read_file(REF, &found);

	if (rv && rv != -ENOENT)
		return rv;
	if (!first) {
		first = version_begin(generation, NULL, began_at);
		version_end(first, OUTCOME_ACKNOWLEDGED);
	}
	if (!rv && found.len == sizeof(id))
		memcpy(&id, found.data, sizeof(id));
	*out = rv ? first : version_find((int64_t)~id);
	if (!*out || (*out)->generation != generation)
		sim_finding(REF " holds no version on node %u", process_node()->index);
	if (!rv)
		free(found.data);
	version_seen(*out, began_at);
	return 0;
}

static int write_lock_file(int fd, struct version **out)
{
	struct version *base;
	struct bytes content;
	int rv = look(&base);

	if (rv)
		return rv;
	*out = version_begin(generation, base, history_now());
	content = bytes_pattern((*out)->id, sizeof(uint64_t));
	process_sleep(sim_below(sim_one_in(2) ? 1 : 30 * SIM_MS));
	rv = write_all(fd, content, 0);
	free(content.data);
	return rv;
}

/* As an operator would, who knows that no program uses the lock file. Returns false if another program is doing that. */
static bool remove_stale_lock(void)
{
	bool is_used = false;

	if (remover && !process_has_ended(remover))
		return false;
	for (unsigned i = 0; i < sim_node_count; i++)
		is_used |= users[i] && !process_has_ended(users[i]);
	users[process_node()->index] = process_self();
	if (!is_used) {
		remover = process_self();
		sys_unlink(LOCK);
		remover = NULL;
	}
	return true;
}

static int lock_and_update(void)
{
	struct version *v = NULL;
	int fd, rv, closed;

	fd = sys_open(LOCK, O_CREAT | O_EXCL | O_RDWR, 0644);
	if (fd < 0)
		return fd;
	rv = write_lock_file(fd, &v);
	closed = sys_close(fd);
	if (rv || closed)
		return rv ? rv : closed;
	v->outcome = OUTCOME_UNKNOWN;
	rv = sys_rename(LOCK, REF, 0);
	version_end(v, outcome_of_errno(rv));
	if (v->outcome == OUTCOME_UNKNOWN)
		expect_no_error(REF, strerror(-rv));
	sim_count(rv ? "renames of a lock file failed" : "renames of a lock file acknowledged");
	return rv;
}

static int update(void)
{
	const int rv = remove_stale_lock() ? lock_and_update() : -EEXIST;

	users[process_node()->index] = NULL;
	return rv;
}

static void committer_main(void *arg)
{
	const uint64_t pace_ns = sim_one_in(2) ? 1 : 50 * SIM_MS;

	if (!sim_node_delegates(process_node()))
		return;
	for (uint64_t n = sim_between(1, 6); n && !workloads_are_ending(); n--) {
		update();
		process_sleep(sim_below(pace_ns));
	}
}

static const char *takes_an_update(void *arg)
{
	const int rv = sim_node_delegates(process_node()) ? update() : 0;

	return rv ? missing(REF " takes no update: %s", strerror(-rv)) : NULL;
}

static const char *is_current(void *arg)
{
	struct version *v;
	const int rv = look(&v);

	if (rv)
		return missing(REF " cannot be read: %s", strerror(-rv));
	return v == generation->tip ? NULL
				    : missing(REF " has version %u, but %u is committed", v->id,
					      generation->tip->id);
}

static void refs_finish(void)
{
	eventually_on_each_writer(takes_an_update, NULL);
	eventually_on_each_node(is_current, NULL);
}

static void refs_begin(void)
{
	timeline_init(&ref, REF);
	ref.is_regular = true;
	generation = ref.known;
	role_start_on_each_node(&(struct program){.name = "committer", .run = committer_main},
				400 * SIM_MS);
}

const struct workload refs_workload = {"refs", 20, true, refs_begin, refs_finish};

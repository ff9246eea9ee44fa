/* See migration.h. The steps, each of which is durable before the next and can be repeated:
 *
 *   1. local files   side files that awaited their database are saved aside (walrepl's locals.h)
 *   2. identity      a node of the early 0.1.0 gets the default of --follow-writer
 *   3. policy        a hold below RLOG_FORMAT_OLDEST ends
 *   4. Raft log      `meta` gets the level
 *
 * The level comes last, so no daemon opens a directory that lacks a step. The entries stay as they are, also unapplied and
 * uncommitted ones. Members may therefore have stopped at different levels and entries: Raft reconciles them as after any stop.
 */
#include "migrate/migration.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include "base/escape.h"
#include "base/paths.h"
#include "locals.h"
#include "old_log.h"
#include "policy.h"
#include "scope.h"

#define PATH_SIZE (PATH_MAX + 32)

static const char *state_path(const char *data, const char *name, char out[PATH_SIZE])
{
	(void)snprintf(out, PATH_SIZE, "%s/%s/%s", data, FSD_STATE_DIR, name);
	return out;
}

/* ---- the plan ------------------------------------------------------------------------------------ */

struct reading {
	struct fsd_migration *m;
	uint64_t snapshot_index;
};

/* Raft obeys the newest membership in the log, committed or not. If that has this node only, the node's first election
 * commits it. If it has another node, that one may be a member, although this node has not applied the entry. */
static void take_members(struct fsd_migration *m, const struct rlog_member *members, unsigned count)
{
	m->is_alone = count == 1 && members[0].id == m->identity->node;
	m->has_remote_member = false;
	for (unsigned i = 0; i < count; i++)
		m->has_remote_member |= !fsd_addr_is_loopback(members[i].address);
}

static int take_node(void *arg, const struct rlog_dump_node *node)
{
	struct reading *r = arg;

	if (node->id != r->m->identity->node || node->cluster_id != r->m->identity->cluster)
		return -EXDEV;
	r->snapshot_index = node->snapshot_index;
	take_members(r->m, node->snapshot_members, node->snapshot_member_count);
	return 0;
}

static int take_entry(void *arg, const struct rlog_dump_entry *entry)
{
	struct reading *r = arg;

	if (entry->type == RLOG_DUMP_MEMBERS && !entry->dropped && entry->index > r->snapshot_index)
		take_members(r->m, entry->members, entry->member_count);
	return 0;
}

static int read_log(struct fsd_migration *m, char errmsg[FSD_ERRMSG_SIZE])
{
	static const struct rlog_dump_ops ops = {.node = take_node, .entry = take_entry};
	char raft[PATH_SIZE];
	struct rlog_dump_end end;
	const int rv = rlog_dump(state_path(m->data, FSD_LOG_DIR, raft), &ops,
				 &(struct reading){.m = m}, &end, errmsg);

	if (end.damage)
		return fsd_fail(
			errmsg, rv,
			"the raft log is damaged file=%s (%s): keep this directory, and join "
			"the migrated members with a new one; if there are none, mount a new "
			"node, and run 'dqlitefs import %s MOUNTPOINT'",
			end.damage_file, end.damage, FSD_SHELL_WORD(m->data));
	if (rv == -EXDEV)
		return fsd_fail(errmsg, rv,
				"%s/%s and the raft log belong to different nodes: restore the one "
				"that was changed",
				FSD_STATE_DIR, FSD_NODE_FILE);
	return rv ? rv : rlog_format_needed_in(raft, &m->level, errmsg);
}

int fsd_migration_plan(struct fsd_migration *m, char errmsg[FSD_ERRMSG_SIZE])
{
	char policy[PATH_SIZE];
	const int held = rlog_old_hold_read(state_path(m->data, FSD_POLICY_FILE, policy));

	if (held == -EBADMSG)
		return fsd_fail(errmsg, held, "%s is damaged: remove it, and try again", policy);
	if (held < 0)
		return fsd_fail(errmsg, held, "cannot read %s: %s", policy, strerror(-held));
	m->held = (unsigned)held;
	return read_log(m, errmsg);
}

/* ---- carrying it out ----------------------------------------------------------------------------- */

static bool has_old_hold(const struct fsd_migration *m)
{
	return m->held && m->held < RLOG_FORMAT_OLDEST;
}

static int migrate_locals(const struct fsd_migration *m, bool only_checks,
			  char errmsg[FSD_ERRMSG_SIZE])
{
	AUTO_CLOSE const int data_fd = fsd_path_open(m->data, O_RDONLY | O_DIRECTORY);
	const struct wrep_migration locals = {.data_fd = data_fd,
					      .state_fd = m->state_fd,
					      .only_checks = only_checks,
					      .report = m->warn,
					      .arg = m->arg};

	if (data_fd < 0)
		return fsd_fail(errmsg, -errno, "cannot open %s: %s", m->data, strerror(errno));
	return wrep_locals_migrate(&locals, errmsg);
}

static int migrate_identity(const struct fsd_migration *m, char errmsg[FSD_ERRMSG_SIZE])
{
	if (m->level >= RLOG_FORMAT_OLDEST || m->identity->lead_follows)
		return 0;
	m->warn(m->arg, "programs may now write on this node while it is a follower: "
			"--follow-writer=off prevents that");
	m->identity->lead_follows = true;
	return fsd_identity_write(m->state_fd, m->identity, errmsg);
}

int fsd_migration_run(const struct fsd_migration *m, char errmsg[FSD_ERRMSG_SIZE])
{
	char path[PATH_SIZE];
	int rv = migrate_locals(m, true, errmsg);

	if (!rv)
		rv = migrate_locals(m, false, errmsg);
	if (!rv)
		rv = migrate_identity(m, errmsg);
	if (rv)
		return rv;
	if (has_old_hold(m)) {
		rv = rlog_old_hold_end(state_path(m->data, FSD_POLICY_FILE, path));
		if (rv)
			return fsd_fail(errmsg, rv, "cannot write %s: %s", path, strerror(-rv));
	}
	return rlog_old_log_raise(state_path(m->data, FSD_LOG_DIR, path), errmsg);
}

/* ---- refusals ------------------------------------------------------------------------------------ */

bool fsd_migration_is_due(const char *data)
{
	char raft[PATH_SIZE], errmsg[RLOG_ERRMSG_SIZE];
	unsigned level;

	return !rlog_format_needed_in(state_path(data, FSD_LOG_DIR, raft), &level, errmsg) &&
	       level < RLOG_FORMAT_OLDEST;
}

int fsd_migration_require(const char *data, char errmsg[FSD_ERRMSG_SIZE])
{
	if (!fsd_migration_is_due(data))
		return 0;
	return fsd_fail(
		errmsg, -ENOTSUP,
		"this node is below format level %u: migrate it with 'dqlitefs upgrade "
		"finalize --data %s'; other members that run a release before 0.10.0 have to "
		"stop and be migrated too, and those releases cannot open a migrated node",
		RLOG_FORMAT_OLDEST, FSD_SHELL_WORD(data));
}

int fsd_migration_check_start(const char *data, struct fsd_identity *identity,
			      char errmsg[FSD_ERRMSG_SIZE])
{
	struct fsd_migration m = {.data = data, .identity = identity};

	/* A hold is the operator's wish to keep the way back open. The command reports what is wrong with a plan. */
	if (fsd_migration_is_due(data) && !fsd_migration_plan(&m, errmsg) && m.is_alone &&
	    !has_old_hold(&m))
		return 0;
	return fsd_migration_require(data, errmsg);
}

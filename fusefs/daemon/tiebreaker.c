/* See tiebreaker.h. */
#include "daemon/tiebreaker.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "daemon/data_disk.h"
#include "daemon/handover.h"
#include "daemon/questions.h"
#include "node/log.h"
#include "node/paths.h"
#include "node/task.h"
#include "node/values.h"
#include "scope.h"

#define LOOK_MS 1000
#define TRANSFER_MS 2000

/* ---- options ------------------------------------------------------------------------------------ */

static bool was_tiebreaker(const struct fsd_options *options)
{
	char path[PATH_MAX], data[PATH_MAX];

	if (options->data)
		return !fsd_path_resolve(options->data, data) && fsd_data_disk_has_tiebreaker(data);
	return !fsd_path_resolve(options->mountpoint, path) &&
	       fsd_data_disk_find_tiebreaker(path, data) && strcmp(path, data) != 0;
}

void fsd_tiebreaker_settle_options(struct fsd_options *options)
{
	static const char kept[] =
		"this node stays a tiebreaker and mounts nothing: --role=voter makes it a server";

	if (options->member.role == FSD_ROLE_UNSET && was_tiebreaker(options)) {
		options->member.role = FSD_ROLE_TIEBREAKER;
		if (options->tell)
			options->tell("%s", kept);
		else
			fsd_log('I', "%s", kept);
	}
	if (options->member.role != FSD_ROLE_TIEBREAKER)
		return;
	/* Nobody reads here, so no commit, rename or lock waits for this node. */
	options->replica.eventual_reads = true;
	options->replica.strict_reads = false;
	options->replica.cluster_locks = false;
	/* While it leads, each server writes as its own mode allows. */
	options->lead = FSD_LEAD_FOLLOWS;
	options->xattrs = true;
}

/* ---- leadership --------------------------------------------------------------------------------- */

static struct fsd_task task;

bool fsd_member_is_voting_server(const struct rlog_member *member)
{
	return member->role == RLOG_VOTER && !member->profile.is_tiebreaker;
}

/* Returns a voter that could lead but for its drain; 0 if there is none, or if one that is not drained could. */
static uint64_t drained_successor(struct fsd *fs, const struct rlog_status *status)
{
	const uint32_t unfit = FSD_IS_FULL | FSD_IS_STUCK | FSD_IS_CATCHING_UP | FSD_HAS_NO_LEADER;
	struct fsd_member_state states[RLOG_MEMBERS_MAX];
	uint64_t found = 0;

	fsd_ask_states(fs->daemon->questions, status->members, status->member_count, states);
	for (unsigned i = 0; i < status->member_count; i++) {
		if (!fsd_member_is_voting_server(&status->members[i]) || !states[i].replied ||
		    (states[i].bits & unfit))
			continue;
		if (!(states[i].bits & FSD_IS_DRAINED))
			return 0;
		found = status->members[i].id;
	}
	return found;
}

/* Hands over to a drained server if no other server can lead. To raftlog, it looks like one without files. */
static int yield_to_drained(void *arg)
{
	struct fsd *fs = arg;
	struct rlog_status status;
	uint64_t to;

	rlog_status(wrep_log(fs->wrep), &status);
	if (status.view.role != RLOG_LEADER)
		return FSD_TASK_IDLE;
	to = drained_successor(fs, &status);
	if (to)
		fsd_transfer_now(fs, to, TRANSFER_MS,
				 "handed over because this node is a tiebreaker");
	return LOOK_MS;
}

void fsd_tiebreaker_start(struct fsd *fs)
{
	fsd_task_start(&task, FSD_ON_WORKER, yield_to_drained, fs, LOOK_MS);
}

void fsd_tiebreaker_stop(void)
{
	fsd_task_stop(&task);
}

void fsd_tiebreaker_look(void)
{
	fsd_task_schedule(&task, LOOK_MS);
}

/* ---- listing ------------------------------------------------------------------------------------ */

struct listing {
	const struct fsd *fs;
	const char *path;
	json_t *files, *directories;
};

static int list_entry(void *arg, const char *name, mode_t type)
{
	const struct listing *l = arg;
	AUTO_FREE char *path = NULL;
	struct stat st;

	if (type != S_IFDIR && type != S_IFREG)
		return 0;
	if (asprintf(&path, "%s%s%s", l->path, l->path[0] ? "/" : "", name) < 0)
		return -ENOMEM;
	if (type == S_IFDIR)
		return json_array_append_new(l->directories, fsd_bytes_json(path));
	/* A file that the disk has lost is listed too. */
	if (fstatat(l->fs->data_fd, path, &st, AT_SYMLINK_NOFOLLOW))
		st.st_size = 0;
	return json_array_append_new(l->files, json_pack("{s:o, s:I}", "path", fsd_bytes_json(path),
							 "bytes", (json_int_t)st.st_size));
}

json_t *fsd_tiebreaker_list(struct fsd *fs, const char *path)
{
	json_auto_t *files = json_array();
	json_auto_t *directories = json_array();

	if (wrep_list(fs->wrep, path, list_entry, &(struct listing){fs, path, files, directories}))
		return NULL;
	return json_pack("{s:O, s:O}", "files", files, "directories", directories);
}
